"""What the integration tests share: servers on loopback ports, the API's messages, plain gRPC calls.

Needs python3 with grpc and protobuf (Debian: python3-grpcio, python3-protobuf; both come with python3-etcd3) and
protoc. The server under test is a parameter (--server), so that tests can also be run against etcd
itself; the reference comes from tests/reference/build.
"""

import collections
import ctypes
import fcntl
import functools
import glob
import hashlib
import importlib
import json
import os
import random
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request

import pytest

from harness import resources

HERE = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))  # tests/integration
ROOT = os.path.dirname(os.path.dirname(HERE))
MESSAGES = os.path.join(ROOT, "messages")
# The exit code of a build script whose prerequisites are missing.
SKIPPED = 77
# The bound of a wait is there for hopeless cases alone. A busy machine may take ten times as long as an idle one.
PATIENCE_S = 60
keep_scratch = False  # --keep

# grpc waits for its threads before a fork; servers are started in a process of their own at once.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "false")

# Without clients of its own protocol a server needs no ports beside those that a test has chosen.
NATIVE_OFF = {"QUORAL_LISTEN_NATIVE_URLS": "none", "QUORAL_LISTEN_PUBLISH_URLS": "none"}
for _name, _value in NATIVE_OFF.items():
    os.environ.setdefault(_name, _value)

# The second one is what etcd 3.4 says.
READY = (b"ready to serve client requests", b"serving client traffic insecurely")

CRASH_SIGNALS = (signal.SIGABRT, signal.SIGSEGV, signal.SIGBUS, signal.SIGILL, signal.SIGFPE)
ERROR_REPORT = re.compile(rb"(?:(?:WARNING|ERROR): \w+Sanitizer|:\d+: runtime error:|: Assertion `).{0,8000}", re.S)


def fail(text):
    """Ends the test as failed."""
    __tracebackhide__ = True
    pytest.fail(text)


def skip(text):
    """Skips a test that does not apply to this build or kernel. See also missing()."""
    __tracebackhide__ = True
    pytest.skip(text)


def missing(text):
    """Ends a test whose prerequisite is missing: as skipped, or with CI=true as failed."""
    __tracebackhide__ = True
    if os.environ.get("CI") == "true":
        fail("CI=true requires every prerequisite: " + text)
    skip(text)


def need_root(purpose):
    if os.geteuid() != 0:
        missing("root is needed for " + purpose)


def need_programs(*names):
    for name in names:
        if not shutil.which(name):
            missing(name + " is not installed")


def need_module(name):
    try:
        return importlib.import_module(name)
    except ImportError as error:
        return missing(str(error))


def check(condition, text):
    __tracebackhide__ = True
    if not condition:
        fail(text)


def equal(got, expected, text="value"):
    __tracebackhide__ = True
    assert got == expected, text


def wait_until(what, condition, seconds=PATIENCE_S, interval=0.02):
    """Polls the condition and returns its first true value. Fails the test if there is none in time."""
    __tracebackhide__ = True
    end = time.monotonic() + seconds
    while True:
        is_last = time.monotonic() > end
        value = condition()
        if value:
            return value
        if is_last:
            fail("timed out after %g s waiting until: %s" % (seconds, what))
        time.sleep(interval)


def count(text):
    """The line with what a test has done; pytest -rP shows it."""
    print("COUNT: " + text, flush=True)


def cache_dir():
    base = os.environ.get("XDG_CACHE_HOME") or os.path.join(os.path.expanduser("~"), ".cache")
    return os.environ.get("QUORAL_CACHE") or os.path.join(base, "quoral")


def load_messages():
    """Generates the Python form of the clients' messages (once per content) and returns the modules (rpc, kv)."""
    names = ["etcd/" + n for n in sorted(os.listdir(os.path.join(MESSAGES, "etcd"))) if n.endswith(".proto")]
    names.append("native.proto")
    digest = hashlib.sha256()
    for name in names:
        with open(os.path.join(MESSAGES, name), "rb") as f:
            digest.update(name.encode() + b"\0" + f.read())
    out = os.path.join(cache_dir(), "python-" + digest.hexdigest()[:16])
    if not os.path.isdir(out):
        os.makedirs(cache_dir(), exist_ok=True)
        new = tempfile.mkdtemp(dir=cache_dir())
        subprocess.run(["protoc", "-I", MESSAGES, "--python_out=" + new] + names, check=True)
        try:
            os.rename(new, out)
        except OSError:  # another test was faster
            shutil.rmtree(new)
    # Without this another package of that name, such as Debian's python3-etcd, would come first.
    with open(os.path.join(out, "etcd", "__init__.py"), "ab"):
        pass
    sys.path.insert(0, out)
    # pylint: disable=import-error,import-outside-toplevel
    from etcd import kv_pb2, rpc_pb2

    return rpc_pb2, kv_pb2


def load_native():
    """The messages of the native protocol."""
    load_messages()
    # pylint: disable=import-error,import-outside-toplevel
    import native_pb2

    return native_pb2


# Not the ports that the kernel hands out itself, to connections and to who asks for any: between choosing one of those and
# listening on it somebody else may get it. Nor those of the Procfile.
PORTS = range(13000, 22000)


def _take_port(port, directory):
    """A lock on the port, which goes with this process; None if it is another's."""
    lock = os.open(os.path.join(directory, str(port)), os.O_RDWR | os.O_CREAT, 0o600)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        with socket.socket() as s:
            s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            s.bind(("127.0.0.1", port))
    except OSError:
        os.close(lock)
        return None
    return lock


def _port_directory():
    """The same for all tests, so not below $TMPDIR: some have one of their own."""
    directory = "/tmp/quoral-ports-%d" % os.getuid()
    os.makedirs(directory, mode=0o700, exist_ok=True)
    return directory


def free_ports(count):
    """Ports of 127.0.0.1 that nobody listens on, and no other test will, as long as this test runs."""
    directory = _port_directory()
    ports = []
    for port in random.Random().sample(PORTS, count + 500):  # not the generator that the tests seed
        lock = _take_port(port, directory)
        if lock is not None:
            resources.defer(os.close, lock)
            ports.append(port)
        if len(ports) == count:
            return ports
    fail("too many ports from %d to %d are taken" % (PORTS[0], PORTS[-1]))


def free_port_row(count):
    """So many such ports, each one above the other."""
    while True:
        first = free_ports(1)[0]
        locks = [_take_port(first + i, _port_directory()) for i in range(1, count)]
        if None not in locks:
            for lock in locks:
                resources.defer(os.close, lock)
            return list(range(first, first + count))
        for lock in locks:
            if lock is not None:
                os.close(lock)


def scratch(prefix, in_memory=False):
    """A new directory; in memory where durability is not what is tested. It is removed after the test."""
    base = os.environ.get("QUORAL_SCRATCH")
    if not base and in_memory and os.access("/dev/shm", os.W_OK):
        base = "/dev/shm"
    path = tempfile.mkdtemp(prefix="quoral-" + prefix + "-", dir=base)
    if keep_scratch:
        print("keeping " + path)
    else:
        resources.defer(shutil.rmtree, path, ignore_errors=True)
    return path


@functools.cache
def reference_programs():
    """What tests/reference/build prints, as a dictionary."""
    out = subprocess.run([os.path.join(ROOT, "tests", "reference", "build")], check=True,
                         stdout=subprocess.PIPE, text=True).stdout
    return dict(line.split("=", 1) for line in out.splitlines())


def reference():
    """The reference's (version, etcd, etcdctl)."""
    if os.environ.get("QUORAL_REFERENCE_ETCD"):
        etcd = os.environ["QUORAL_REFERENCE_ETCD"]
        out = subprocess.run([etcd, "--version"], check=True, stdout=subprocess.PIPE, text=True).stdout
        version = out.split("etcd Version: ", 1)[1].split()[0]
        return version, etcd, os.environ.get("QUORAL_REFERENCE_ETCDCTL", "etcdctl")
    values = reference_programs()
    return values["reference"], values["etcd"], values["etcdctl"]


def debian_etcd():
    """Debian's etcd 3.4, which ./dev hunt unpacks. The test is skipped without it."""
    for program in (os.path.join(ROOT, "build", "debian-etcd", "usr", "bin", "etcd"), "/usr/bin/etcd"):
        if os.path.exists(program):
            return program
    return skip("needs Debian's etcd-server")


@functools.cache
def older_etcd(series: str) -> str:
    """Builds etcd "3.5" or "3.6" once, and returns its path. Its etcdutl is in the same directory."""
    done = subprocess.run([os.path.join(ROOT, "tests", "reference", "older", "build"), series],
                          capture_output=True, text=True, check=False)
    if done.returncode == SKIPPED:
        skip(done.stderr.splitlines()[-1])
    assert done.returncode == 0, done.stderr
    return os.path.join(done.stdout.strip(), "etcd")


def has_current_reference():
    return not reference()[0].startswith(("3.4", "3.5", "3.6"))


def need_current_reference():
    """Skips a test whose comparisons do not hold for Debian's etcd, the reference on machines without Go."""
    if not has_current_reference():
        missing("the reference is etcd %s; Go 1.27 builds a current one" % reference()[0])


def without_patch_release(text: str) -> str:
    """The reference may be a later patch release than Quoral reports. Cluster and storage versions end in 0."""
    return re.sub(r"\b3\.7\.[1-9]\d*\b", "3.7.x", text)


def need_go() -> None:
    """Skips a test that builds one of the repository's Go modules, unless Go is new enough for them."""
    done = subprocess.run([os.path.join(ROOT, "tests", "need_go"), "the test"], capture_output=True, text=True,
                          check=False)
    if done.returncode:
        missing(done.stderr.strip())


def reference_etcdutl():
    """The reference's etcdutl; the test is skipped without one."""
    if os.environ.get("QUORAL_REFERENCE_ETCD"):
        program = os.environ.get("QUORAL_REFERENCE_ETCDUTL", "")
    else:
        program = reference_programs()["etcdutl"]
    if not program:
        missing("the reference has no etcdutl; Go 1.27 builds one")
    return program


def unwatched(server):
    """The same server, built so that it does not see its disks fill up (unwatched_disks.c)."""
    program = os.path.join(os.path.dirname(server), "tests", "integration", "quorald_unwatched")
    if not os.access(program, os.X_OK):
        fail("no such program: %s; it is built with the tests" % program)
    return program


def system_call(name, *arguments):
    """One of the C library's, for the calling thread."""
    libc = ctypes.CDLL(None, use_errno=True)
    if getattr(libc, name)(*arguments) != 0:
        code = ctypes.get_errno()
        raise OSError(code, "%s: %s" % (name, os.strerror(code)))


def own_mounts():
    """What the calling thread and its children mount from now on goes when they do, however they end. Needs root, and
    a test marked `isolated`."""
    system_call("unshare", 0x00020000)  # CLONE_NEWNS
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)


def dying_with_parent(command):
    """The command, such that a test that is killed (a timeout) leaves no process behind. Not with preexec_fn:
    that forks, and gRPC's fork handler aborts the program if a channel is being closed meanwhile."""
    return ["setpriv", "--pdeathsig", "KILL", "--", *command]


def spawn(command, **keywords):
    """subprocess.Popen, for a process that is killed after the test at the latest."""
    process = subprocess.Popen(dying_with_parent(command), **keywords)
    resources.defer(process.wait)
    resources.defer(process.kill)
    return process


def thread_states(pid):
    """As proc(5) has them: "T" is stopped."""
    states = set()
    for path in glob.glob("/proc/%d/task/*/stat" % pid):
        try:
            with open(path) as stat:
                states.add(stat.read().rpartition(")")[2].split()[0])
        except (FileNotFoundError, ProcessLookupError):
            pass  # that thread has ended
    return states


def is_writing_log(pid):
    """Whether quorald has queued log lines that it can write. Its first threads write them, and sleep otherwise."""
    try:
        for thread in os.listdir("/proc/%d/task" % pid)[1:4]:
            with open("/proc/%d/task/%s/stat" % (pid, thread)) as stat:
                if re.search(r"\(log-writer\) [RD]", stat.read()):
                    return True
    except (FileNotFoundError, ProcessLookupError):
        pass  # it has exited
    return False


_starts = collections.Counter()  # how often a server was started at each client address


gateways = {}  # by the path of a server: its --gateways in the current test module, unless a test sets the flag


class Server:
    """One member on free loopback ports. The advertised URLs are etcd's defaults, so that two servers have equal
    member and cluster ids. start() from the main thread only (the child dies with the thread that made it)."""

    url_scheme = "http"  # for clients and peers
    metrics_url = None  # by default, the client URL

    def __init__(self, binary, data_dir, extra=(), label=None):
        self.binary = binary
        self.data_dir = data_dir
        self.extra = list(extra)
        self.label = label or os.path.basename(binary)
        self.client_port, self.peer_port = free_ports(2)
        self.host = "127.0.0.1"
        self.in_child = []  # called in the process that is to become the server
        self.log_path = data_dir.rstrip("/") + ".log"
        self.process = None
        self.starts = 0
        self.crash_signal = None
        resources.add_server(self)
        resources.defer(self.clean_up)

    def enable_zeromq(self):
        """Adds ZeroMQ ports, whose endpoints become `native` and `publish`. Call it before start()."""
        self.native, self.publish = ("tcp://%s:%d" % (self.host, port) for port in free_ports(2))
        self.extra += ["--listen-native-urls=" + self.native, "--listen-publish-urls=" + self.publish]
        return self

    def clean_up(self):
        """Fails the test if the server has crashed unnoticed, or if a sanitizer or an assertion has reported an error.
        The log is searched because a test may have killed or restarted the server since."""
        self.stop()
        if self.crash_signal:
            fail("%s crashed with %s:\n%s" % (self.label, self.crash_signal.name, self.tail()))
        if os.path.isfile(self.log_path):
            with open(self.log_path, "rb") as log:
                report = ERROR_REPORT.search(log.read())
            if report:
                fail("%s: %s" % (self.label, report[0].decode("utf-8", "replace")))

    @property
    def target(self):
        return "%s:%d" % (self.host, self.client_port)

    @property
    def url(self):
        return self.url_scheme + "://" + self.target

    @property
    def listen_peer_url(self):
        return "%s://%s:%d" % (self.url_scheme, self.host, self.peer_port)

    @property
    def peer_url(self):
        """What the others are told."""
        return self.listen_peer_url

    def calls(self):
        return Calls(self.target)

    def prepare_child(self):
        for function in self.in_child:
            function()

    def command(self):
        joins = any(flag.startswith("--join=") for flag in self.extra)  # such a member works out its own URLs
        bootstrap = [] if joins else ["--advertise-client-urls=http://localhost:2379",
                                      "--initial-advertise-peer-urls=http://localhost:2380",
                                      "--initial-cluster=default=http://localhost:2380"]
        return shlex.split(os.environ.get("QUORAL_WRAP", "")) + [
            self.binary,
            "--name=default",
            "--data-dir=" + self.data_dir,
            "--listen-client-urls=" + self.url,
            "--listen-peer-urls=" + self.listen_peer_url,
            "--logger=zap",
            "--log-outputs=stderr",
        ] + bootstrap + self.extra

    def environment(self):
        """A flag and a variable that say the same are an error."""
        given = [name for name in NATIVE_OFF
                 if any(a.startswith("--" + name[7:].lower().replace("_", "-")) for a in self.extra)]
        environment = {name: value for name, value in os.environ.items() if name not in given}
        if self.binary in gateways and not any(a.startswith("--gateways") for a in self.extra):
            environment["QUORAL_GATEWAYS"] = str(gateways[self.binary])
        return environment

    def start(self, timeout=PATIENCE_S, wait=True):
        assert self.process is None
        self.starts += 1
        _starts[self.target] += 1
        with open(self.log_path, "ab") as log:
            self.log_from = log.tell()
            self.process = subprocess.Popen(dying_with_parent(self.command()), stdin=subprocess.DEVNULL, stdout=log,
                                            stderr=log, env=self.environment(),
                                            preexec_fn=self.prepare_child if self.in_child else None)
        if wait:
            self.wait_ready(timeout)
        return self

    def await_queued_log(self):
        """Lets the lines that have been logged so far reach the file, unless its disk hangs."""
        process, end = self.process, time.monotonic() + 5
        while process and is_writing_log(process.pid) and time.monotonic() < end:
            time.sleep(0.001)

    def log_since_start(self):
        self.await_queued_log()
        with open(self.log_path, "rb") as log:
            log.seek(self.log_from)
            return log.read()

    def wait_ready(self, timeout):
        end = time.monotonic() + timeout
        while True:
            log = self.log_since_start()
            if any(r in log for r in READY):
                return
            if self.process.poll() is not None:
                fail("%s ended with %d before it was ready:\n%s" % (self.label, self.process.returncode, self.tail()))
            if time.monotonic() > end:
                fail("%s is not ready after %g s:\n%s" % (self.label, timeout, self.tail()))
            time.sleep(0.005)

    def log_entries(self, text=""):
        """The parsed log lines since the start that contain this text."""
        lines = self.log_since_start().splitlines()
        return [json.loads(line) for line in lines
                if text.encode() in line and line.startswith(b"{") and line.endswith(b"}")]

    def wait_for_log(self, text, holds=lambda entry: True):
        """Waits for a log line that contains the text and satisfies `holds`, and returns the last one, parsed."""
        return wait_until("%s logs %r" % (self.label, text), lambda: list(filter(holds, self.log_entries(text))))[-1]

    def metric(self, name):
        """The value of one series on the plain HTTP /metrics page. The name includes its labels."""
        with urllib.request.urlopen((self.metrics_url or self.url) + "/metrics", timeout=PATIENCE_S) as page:
            lines = [line for line in page.read().decode().splitlines() if line.startswith(name + " ")]
        assert lines, "%s has no metric %s" % (self.label, name)
        return float(lines[0].split()[-1])

    def tail(self, lines=15):
        return b"\n".join(self.log_since_start().splitlines()[-lines:]).decode("utf-8", "replace")

    def alive(self):
        """Threads may ask while the main one ends it."""
        process = self.process
        return process is not None and process.poll() is None

    def ends_within(self, seconds):
        """Whether it ends by itself. Its clients lose their connections a moment before that."""
        try:
            self.process.wait(seconds)
        except subprocess.TimeoutExpired:
            return False
        return True

    def kill(self):
        """kill -9, and wait for the end."""
        self.await_queued_log()
        self.process.send_signal(signal.SIGKILL)
        code = self.process.wait()
        if -code in CRASH_SIGNALS:
            self.crash_signal = signal.Signals(-code)
        self.process = None
        return code

    def pause(self):
        """SIGSTOP, and wait until no thread runs any more."""
        self.process.send_signal(signal.SIGSTOP)
        while thread_states(self.process.pid) != {"T"}:
            if not self.alive():
                fail("%s has ended with %d:\n%s" % (self.label, self.process.returncode, self.tail()))
            time.sleep(0.001)

    def terminate(self, timeout=PATIENCE_S):
        """SIGTERM; returns (exit code, seconds it took). Fails the test if it takes longer than the timeout."""
        begin = time.monotonic()
        self.process.send_signal(signal.SIGTERM)
        try:
            code = self.process.wait(timeout)
        except subprocess.TimeoutExpired:
            text = self.tail()
            self.kill()
            fail("%s does not end within %g s after SIGTERM:\n%s" % (self.label, timeout, text))
        self.process = None
        return code, time.monotonic() - begin

    def stop(self):
        """For the end of a test, whatever the state."""
        if self.process is not None:
            self.kill()

    def log_fatal(self):
        """The messages of the log's lines of level fatal, error or panic since the start."""
        found = []
        for line in self.log_since_start().splitlines():
            try:
                entry = json.loads(line)
            except ValueError:
                continue
            if entry.get("level") in ("fatal", "panic", "error"):
                found.append(entry.get("msg", "") + " " + str(entry.get("error", "")))
        return found


class Calls:
    """Unary and stream calls over one channel, with the messages as bytes."""

    OPTIONS = [
        ("grpc.max_receive_message_length", -1),
        ("grpc.max_send_message_length", -1),
        ("grpc.enable_retries", 0),
        # A server that is started again is found again at once.
        ("grpc.initial_reconnect_backoff_ms", 100),
        ("grpc.max_reconnect_backoff_ms", 200),
        ("grpc.use_local_subchannel_pool", 1),  # a channel of its own connection, not a shared one
    ]

    def __init__(self, target):
        import grpc  # pylint: disable=import-outside-toplevel

        self.grpc = grpc
        self.target = target
        self.channels = {}  # by the number of times that the server had been started
        self.is_closed = False
        self.lock = threading.Lock()

    def connect(self):
        return self.grpc.insecure_channel(self.target, options=self.OPTIONS)

    @property
    def channel(self):
        """A new channel after each restart of the server. An idle channel does not notice that its connection was
        closed, so its next call would fail."""
        with self.lock:
            if self.is_closed:
                raise ValueError("the channel to %s is closed" % self.target)
            starts = _starts[self.target]
            if starts not in self.channels:
                self.channels[starts] = self.connect()
            return self.channels[starts]

    def unary(self, method):
        """The callable of a method given as Service/Method, e.g. etcdserverpb.KV/Put."""
        return self.channel.unary_unary("/" + method)

    def server_stream(self, method):
        return self.channel.unary_stream("/" + method)

    def stream(self, method):
        return self.channel.stream_stream("/" + method)

    def close(self):
        with self.lock:
            self.is_closed = True
        for channel in self.channels.values():
            channel.close()
