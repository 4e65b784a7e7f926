"""What quoralctl adds to etcdctl: it reports which server does not answer and why, reads files that editors have saved,
and shows Quoral's own status fields and services."""

import contextlib
import json
import os
import socket
import subprocess
import threading

import pytest

from harness import resources, support
from harness.client import Client
from harness.ctl_script import growing_timeouts
from harness.program import Program
from harness.support import PATIENCE_S, wait_until

LAST = "Error: context deadline exceeded"
OTHER_PORTS = ("Warning: the members reported these addresses; if their ports are mapped to others, as with "
               "containers, pass the mapped addresses with --native-endpoints")
# A member cancels watches after three election timeouts without a leader.
TIMING = ["--heartbeat-interval=100", "--election-timeout=1000"]
WEB = json.dumps({"address": "tcp://w:1", "metadata": {"zone": "a"}})


class Quoralctl:
    """Runs quoralctl without default endpoints, and checks its result."""

    def __init__(self, *command):
        self.command = [*command, "--command-timeout=%ds" % PATIENCE_S]

    def run(self, *arguments, stdin=b"", variables=None, timeout=2 * PATIENCE_S):
        done = subprocess.run([*self.command, *arguments], input=stdin, capture_output=True, timeout=timeout,
                              env={**os.environ, **(variables or {})}, check=False)
        done.stdout, done.stderr = done.stdout.decode(), done.stderr.decode()
        print(done)
        return done

    @staticmethod
    def matches(done, code=0, out=None, err="", last=None):
        """`out` is all of stdout, `err` is a part of stderr, and `last` is the last line of stderr."""
        return (done.returncode == code and out in (None, done.stdout) and err in done.stderr and
                (last is None or done.stderr.splitlines()[-1:] == [last]))

    def expect(self, *arguments, stdin=b"", variables=None, **expected):
        done = self.run(*arguments, stdin=stdin, variables=variables)
        assert self.matches(done, **expected), expected
        return done.stdout

    def times_out(self, *arguments, variables=None, code=1, **expected):
        """For a command that explains a failure and then waits out its timeout. Returns stderr."""
        for timeout in growing_timeouts():
            done = self.run("--command-timeout=" + timeout, *arguments, variables=variables)
            if self.matches(done, code=code, **expected):
                return done.stderr
        return support.fail("%s never reports %s" % (" ".join(arguments), expected))

    def gives_up(self, *arguments, **expected):
        """For a command that must not wait for its timeout. quoralctl allows a port only half a second to identify
        itself, which a busy machine can miss, so this waits for a run in which the port responded in time."""
        def is_explained():
            with contextlib.suppress(subprocess.TimeoutExpired):
                done = self.run("--command-timeout=1h", *arguments, timeout=PATIENCE_S / 3)
                return self.matches(done, code=1, **expected)
            return False

        wait_until("%s reports %s" % (" ".join(arguments), expected), is_explained)


@pytest.fixture
def quoralctl(build):
    return Quoralctl(build.ctl)


def unused_address():
    return "127.0.0.1:%d" % support.free_ports(1)[0]


def mock(answer):
    """Listens until the test ends, and replies to each client's first bytes with answer(bytes). Returns the address."""
    listener = socket.create_server(("127.0.0.1", support.free_ports(1)[0]))

    def serve():
        with listener, contextlib.suppress(OSError):
            while True:
                with listener.accept()[0] as connection, contextlib.suppress(ConnectionError):
                    connection.sendall(answer(connection.recv(4096)))

    thread = threading.Thread(target=serve)
    thread.start()
    resources.defer(thread.join)
    resources.defer(listener.shutdown, socket.SHUT_RDWR)
    return "127.0.0.1:%d" % listener.getsockname()[1]


def http1(_first):
    return b"HTTP/1.1 400 Bad Request\r\n\r\n"


def tls(first):
    """Sends an alert to a TLS client, and closes other connections silently."""
    return b"\x15\x03\x01\x00\x02\x02\x32" if first[:1] == b"\x16" else b""


def port_of(member, kind):
    return {"client": member.target, "peer": "127.0.0.1:%d" % member.peer_port,
            "native": member.native.removeprefix("tcp://"), "publish": member.publish.removeprefix("tcp://")}[kind]


# ---- endpoints that do not answer ----


@pytest.mark.parametrize("endpoint, reason", [
    pytest.param("a..b:2379", "no such host", id="invalid_name"),
    pytest.param("unix:///" + "x" * 200, "the path of the unix socket is too long", id="long_path"),
    pytest.param(http1, "answers, but only with HTTP/1", id="http1"),
    pytest.param(lambda first: b"SSH-2.0-OpenSSH_9.2\r\n", "answers, but not with HTTP/2", id="ssh"),
    pytest.param(tls, "answers, but only with TLS", id="tls"),
])
def test_endpoint_that_can_never_work_fails_early(quoralctl, endpoint, reason):
    endpoint = mock(endpoint) if callable(endpoint) else endpoint
    quoralctl.expect("--command-timeout=1h", "--endpoints", endpoint, "get", "a", code=1,
                     err="Warning: %s: %s" % (endpoint, reason), last=LAST)


@pytest.mark.parametrize("kind", [pytest.param("peer", marks=pytest.mark.smoke), "native", "publish"])
def test_wrong_port_of_a_member_is_identified(quoralctl, member, kind):
    endpoint = port_of(member, kind)
    quoralctl.gives_up("--endpoints", endpoint, "get", "a", last=LAST,
                       err="Warning: %s: answers, but it is a %s port; use the client port (default 2379)" % (
                           endpoint, kind.replace("native", "ZeroMQ")))


def test_dial_timeout_limits_the_wait_for_a_missing_server(quoralctl):
    quoralctl.gives_up("--endpoints", unused_address(), "--dial-timeout=1s", "get", "a", err="connection refused",
                       last=LAST)


def test_unreachable_endpoints_are_explained(quoralctl, directory):
    dead, other = unused_address(), unused_address()
    for endpoint, reason in ((dead, "connection refused"),
                             ("unix://%s/no-socket" % directory, "no such file or directory"),
                             (mock(lambda first: b""), "closes the connection without an answer")):
        quoralctl.times_out("--endpoints", endpoint, "get", "a", err="Warning: %s: %s" % (endpoint, reason), last=LAST)
    quoralctl.times_out("--endpoints", dead + "," + other, "member", "list", last=LAST,
                        err="Warning: %s: connection refused\nWarning: %s: connection refused\n" % (dead, other))
    quoralctl.times_out("--endpoints", dead, "endpoint", "health", err="Warning: %s: connection refused" % dead,
                        last="Error: unhealthy cluster")


def test_unreachable_endpoint_is_skipped(quoralctl, member):
    quoralctl.expect("--endpoints", unused_address() + "," + member.target, "put", "a", "1", out="OK\n")


def test_commands_wait_for_a_server_that_is_starting(quoralctl, new_member):
    server = new_member(zeromq=True, start=False)
    native = port_of(server, "native")
    commands = [(server.target, "OK\n", "--endpoints", server.target, "put", "a", "1"),
                (native, "[]\n", "--native-endpoints", native, "service", "list", "-w", "json"),
                (server.target, "[]\n", "--endpoints", server.target, "service", "list", "-w", "json")]
    waiting = [support.spawn([*quoralctl.command, *arguments], stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                             text=True) for _, _, *arguments in commands]
    for process, (address, *_) in zip(waiting, commands):
        assert process.stderr.readline() == "Warning: %s: connection refused\n" % address
    server.start()
    for process, (_, expected, *_) in zip(waiting, commands):
        out, err = process.communicate(timeout=2 * PATIENCE_S)
        assert (process.returncode, out) == (0, expected), err


def test_watch_reports_a_missing_server_and_keeps_trying(quoralctl):
    dead = unused_address()
    watch = support.spawn([*quoralctl.command, "--endpoints", dead, "watch", "a"], stderr=subprocess.PIPE, text=True)
    with watch.stderr:
        assert watch.stderr.readline() == "Warning: %s: connection refused\n" % dead
        assert watch.poll() is None


# ---- members without a leader ----


def isolate_first_member(cluster):
    for member in cluster.members[1:]:
        member.kill()
    wait_until("it has no leader", lambda: "etcdserver: no leader" in cluster.status(cluster.members[0]).errors)


def test_missing_leader_is_reported(quoralctl, new_cluster):
    cluster = new_cluster(zeromq=True, timing=TIMING)
    isolate_first_member(cluster)
    alone = ("--endpoints", cluster.members[0].target)
    text = "Warning: %s: has no leader" % alone[1]
    quoralctl.times_out(*alone, "get", "a", err=text, last=LAST)
    quoralctl.times_out(*alone, "endpoint", "health", err=text, last="Error: unhealthy cluster")
    quoralctl.times_out(*alone, "watch", "a", code=5, err=text, last="Error: watch is canceled by the server")
    quoralctl.times_out(*alone, "service", "list", err=text)


def check_requests_fail_over(quoralctl, endpoints):
    for arguments, out in ((("put", "moved/2", "v"), "OK\n"), (("get", "moved/2"), "moved/2\nv\n"),
                           (("get", "moved/2", "--stream"), "moved/2\nv\n"), (("del", "moved/2"), "1\n")):
        quoralctl.expect("--endpoints", endpoints, *arguments, out=out)
    quoralctl.expect("--endpoints", endpoints, "txn", stdin=b"\nput b 1\n\n\n", out="SUCCESS\n\nOK\n")


def test_commands_fail_over_to_an_endpoint_with_a_leader(quoralctl, new_cluster, new_member):
    """A separate server with higher revisions stands in for the majority, because a real partition needs root."""
    cluster, other = new_cluster(), new_member(start=False)
    alone = cluster.members[0]
    both = alone.target + "," + other.target
    watch = Program(*quoralctl.command, "--endpoints", both, "watch", "--prefix", "moved", "--rev=1")
    quoralctl.expect("--endpoints", alone.target, "put", "moved/1", "v", out="OK\n")
    watch.expect("^moved/1$")
    observer = Program(*quoralctl.command, "--endpoints", both, "elect", "-l", "boss")
    Program(*quoralctl.command, "--endpoints", alone.target, "elect", "boss", "here")
    observer.expect("^here$")
    client = Client(other.start())
    for _ in range(20):
        client.put("a")
    isolate_first_member(cluster)
    check_requests_fail_over(quoralctl, both)
    watch.expect("^moved/2$")
    Program(*quoralctl.command, "--endpoints", other.target, "elect", "boss", "there")
    observer.expect("^there$")

    # A member that has had no leader since its start holds requests instead of rejecting them.
    alone.kill()
    alone.start(wait=False)
    quoralctl.expect("--endpoints", alone.target, "endpoint", "status")
    check_requests_fail_over(quoralctl, both)


# ---- input and output ----


def test_txn_reads_files_as_editors_save_them(quoralctl, member, client):
    client.put("a")
    txn = ("--endpoints", member.target, "txn")
    text = 'mod("a") > "0"\n\nput b 1\n\n\n'
    for content in (text, text.replace("\n", "\r\n"), "\ufeff" + text):
        quoralctl.expect(*txn, stdin=content.encode(), out="SUCCESS\n\nOK\n")
    quoralctl.expect(*txn, stdin=text.rstrip().encode(), code=3, err="is incomplete", last="Error: EOF")
    quoralctl.expect(*txn, stdin="\nput \u00e9 1\n\n\n".encode("latin-1"), out="SUCCESS\n\nOK\n",
                     err="is not valid UTF-8")
    quoralctl.expect(*txn, stdin=text.encode("utf-16"), code=3, err="if it is UTF-16, save it as UTF-8")


def test_keygen_strips_quotes_and_spaces_from_peer_urls(quoralctl, directory):
    """Members compare a certificate's peer URLs byte by byte."""
    path = os.path.join(directory, "certificate")
    quoralctl.expect("keygen", "--peer-urls", '"http://10.0.0.1:2380, http://10.0.0.2:2380,"', path)
    with open(path, encoding="ascii") as certificate:
        assert 'peer-urls = "http://10.0.0.1:2380,http://10.0.0.2:2380"' in certificate.read()


def test_status_adds_quorals_version_and_quota(member, ctl):
    member.wait_for_log("feature level has risen")
    version = ctl("version").split()[2]
    cells = ctl("endpoint", "status").strip("\n").split(", ")
    assert (len(cells), cells[2], cells[7], cells[-1]) == (16, "3.7.1", "2.1 GB", "false")
    header, row = [[cell.strip() for cell in line.split("\u2502")[1:-1]]
                   for line in ctl("endpoint", "status", "-w", "table").splitlines() if line.startswith("\u2502")]
    assert header[15:] == ["DOWNGRADE ENABLED", "QUORAL VERSION", "QUORAL QUOTA"]
    assert (row[7], row[15:]) == ("2.1 GB", ["false", version, "2.1 GB"])
    answer = json.loads(ctl("endpoint", "status", "-w", "json"))[0]
    assert answer["Status"]["dbSizeQuota"] == 2147483648
    assert list(answer.items())[2:] == [("QuoralVersion", version), ("QuoralQuota", 2147483648)]
    fields = ctl("endpoint", "status", "-w", "fields")
    assert "Quoral" not in fields and '"DBSizeQuota" : 2147483648' in fields


# ---- service commands ----


def test_service_list_escapes_metadata_names(quoralctl, member, client):
    client.put("/services/web/one", json.dumps({"address": "tcp://w:1", "metadata": {'a"b': "c"}}))
    quoralctl.expect("--endpoints", member.target, "service", "list", "web", "-w", "json",
                     out='[{"instance":"one","address":"tcp://w:1","state":"ready","weight":1,'
                     '"metadata":{"a\\"b":"c"}}]\n')


def test_service_commands_need_only_client_endpoints(quoralctl, member, client):
    service = ("--endpoints", member.target, "service")
    client.put("/services/web/one", WEB)
    quoralctl.expect(*service, "list", out="web\n")
    quoralctl.expect(*service, "list", "-w", "json", out='["web"]\n')
    quoralctl.expect(*service, "list", "web", "-w", "json", out='[{"instance":"one","address":"tcp://w:1",'
                     '"state":"ready","weight":1,"metadata":{"zone":"a"}}]\n')
    for form in ("table", "fields", "protobuf"):
        quoralctl.expect(*service, "list", "-w", form, code=4, out="",
                         last="Error: %s not supported as output format" % form)
    watch = Program(*quoralctl.command, *service, "watch", "web", "-w", "json")
    watch.expect('^{"event":"added","instance":"one",')
    listing = " ".join([*quoralctl.command, *service, "list", "web"])
    quoralctl.expect(*service, "run", "--name=web", "--addr=tcp://w:2", "--drain=0s", "-w", "table", "--", "sh", "-c",
                     "until %s | grep -q tcp://w:2; do sleep 0.1; done; exit 7" % listing, code=7,
                     err="Warning: service run has no output, so -w table has no effect\n")
    watch.expect('^{"event":"added","instance":"[^"]*","address":"tcp://w:2"')


def test_service_commands_explain_unreachable_endpoints(quoralctl):
    dead = unused_address()
    quoralctl.times_out("--endpoints", dead, "service", "list", code=2, err="Warning: %s: connection refused" % dead)
    quoralctl.gives_up("service", "list", "--native-endpoints", dead, "--dial-timeout=1s", err="connection refused")
    quoralctl.expect("--endpoints", mock(http1), "service", "list", code=2,
                     err="Error: no member at --endpoints reported a ZeroMQ port")


@pytest.mark.parametrize("kind", ["client", "peer", "publish"])
def test_service_commands_identify_a_wrong_port(quoralctl, member, kind):
    address = port_of(member, kind)
    quoralctl.gives_up("service", "list", "--native-endpoints", address,
                       err="Warning: %s: answers, but it is a %s port" % (address, kind))


def test_service_commands_explain_remapped_ports_once(quoralctl, new_member):
    """Seen from outside a container, a member's ports can differ from those that it reports."""
    server = new_member(zeromq=True, start=False)
    native = port_of(server, "native")
    outside = "127.0.0.2:%d" % server.client_port
    server.extra.append("--listen-client-urls=%s,http://%s" % (server.url, outside))
    server.start()
    printed = quoralctl.times_out("--endpoints", outside + ",http://" + outside, "service", "list", err=OTHER_PORTS)
    refused, on_loopback, mapped, _ = printed.splitlines()
    assert (refused, mapped) == ("Warning: %s: connection refused" % native.replace(".1:", ".2:"), OTHER_PORTS)
    assert "QUORAL_ALLOW_OPEN_MEMBER=true" in on_loopback
    quoralctl.expect("--endpoints", outside, "--native-endpoints=" + native, "service", "list", out="")


def test_service_commands_refuse_a_reported_port_of_another_cluster(quoralctl, new_member):
    server = new_member(zeromq=True, start=False)
    other = new_member("--initial-cluster-token=other", zeromq=True, start=False)
    outside = "127.0.0.2:%d" % server.client_port
    server.extra.append("--listen-client-urls=%s,http://%s" % (server.url, outside))
    other.extra.append("--listen-native-urls=" + server.native.replace(".1:", ".2:"))
    server.start()
    other.start()
    assert OTHER_PORTS in quoralctl.times_out("--endpoints", outside, "service", "list", err="another cluster")


def test_service_commands_use_endpoints_from_the_environment(quoralctl, member, client):
    client.put("/services/web/one", WEB)
    quoralctl.expect("service", "list", variables={"ETCDCTL_ENDPOINTS": unused_address() + "," + member.target},
                     out="web\n")


def test_keep_alive_warns_that_an_unconfirmed_lease_may_still_exist(quoralctl, new_cluster):
    member = new_cluster(size=1).members[0]
    lease = quoralctl.expect("--endpoints", member.target, "lease", "grant", "8").split()[1]
    command = [*quoralctl.command, "--endpoints", member.target, "lease", "keep-alive", lease]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        first = process.stdout.readline()
        member.kill()
        assert "keepalived" in first
        assert "the lease may still exist" in process.communicate(timeout=PATIENCE_S)[1]
