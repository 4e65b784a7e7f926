"""`quoralctl service run` when something around it goes wrong: an endpoint is a learner, the runner is killed, a health
check is slow, the program expects no signal, or the cluster is restored."""

import contextlib
import http.server
import os
import pathlib
import re
import shutil
import socket
import socketserver
import ssl
import sys
import threading

import pytest

from harness import resources, support
from harness.certificates import Authority
from harness.client import rpc
from harness.program import python_program
from harness.support import wait_until
from services.world import LONG_TTL_S, NOT_APPLIED, POLL_S, World

SLEEP = ("--", "sleep", "1000000")


@pytest.fixture
def world(build, new_cluster):
    return World(build, new_cluster("--native-progress-interval=100ms", zeromq=True, size=1))


def run(world, name, *arguments, ttl=LONG_TTL_S, **keywords):
    return world.service("run", "--name=run", "--addr=" + name, "--instance=" + name, "--ttl=%d" % ttl, *arguments,
                         **keywords)


def add_learner(members):
    """It is not added to `members.members`, so programs learn of it only from their endpoints."""
    learner = members.new_server("learner")
    members.call(members.members[0], "Cluster/MemberAdd",
                 rpc.MemberAddRequest(peerURLs=[learner.peer_url], isLearner=True))
    initial = ",".join("%s=%s" % (m.label, m.peer_url) for m in members.members + [learner])
    learner.extra = members.flags(learner, initial, "existing") + learner.extra
    return learner.start()


def test_instance_registers_although_an_endpoint_is_a_learner(world):
    learner = add_learner(world.members)
    alone = run(world, "alone", *SLEEP, endpoints=learner.native)
    alone.expect("^instance alone of run is refused: etcdserver: rpc not supported for learner$")
    both = learner.native + "," + world.members.native
    names = ["i%d" % i for i in range(6)]  # each tries a random endpoint first
    runners = [run(world, name, *SLEEP, endpoints=both) for name in names]
    world.run(python_program("service_holder"), both, "run", "py", "1", str(LONG_TTL_S))
    for name, runner in zip(names, runners):
        runner.expect("^%s registered$" % name)
    wait_until("all are registered", lambda: world.names("/services/run/") == {*names, "py-0"})


def test_orphans_are_reaped_in_a_container(world):
    """`kill -0` succeeds for a zombie."""
    script = "orphan=$(sleep 0.2 >&- & echo $!); while kill -0 $orphan 2>/dev/null; do sleep 0.05; done"
    unshare = ["unshare", "--pid", "--fork", "--kill-child"] + (["--map-root-user"] if os.geteuid() else [])
    runner = world.run(*unshare, world.build.ctl, "service", "run", "--native-endpoints=" + world.members.native,
                       "--name=run", "--addr=a", "--", "sh", "-c", script)
    assert runner.wait() == 0


def kill_runner(world, script, ttl):
    """Kills the runner of a script that prints its pid. Returns the runner, and a function that tells if the script's
    process has exited."""
    runner = world.service("run", "--name=run", "--addr=a", "--ttl=%d" % ttl, "--", "sh", "-c", script)
    pid = int(runner.expect(r"^\d+$")[0])
    wait_until("the instance is registered", lambda: " registered\n" in runner.read())
    runner.process.kill()
    return runner, lambda: not support.thread_states(pid) - {"Z", "X"}


def test_program_gets_sigterm_when_its_runner_is_killed(world):
    runner, has_exited = kill_runner(world, "trap 'echo terminated; exit' TERM; echo $$; while sleep 0.1; do :; done",
                                     LONG_TTL_S)
    wait_until("the program has exited", has_exited)
    assert "terminated\n" in runner.read()


def test_program_that_survives_sigterm_is_killed_before_its_lease_expires(world):
    scripts = ["trap '' TERM; echo $$; exec sleep 1000000"]
    if os.geteuid() == 0:  # changing the user clears the signal that the kernel sends when the parent exits
        scripts.append("exec setpriv --reuid=65534 sh -c 'echo $$; exec sleep 1000000'")
    for _, has_exited in [kill_runner(world, script, LONG_TTL_S) for script in scripts]:
        wait_until("the program has exited", has_exited)
    assert len(world.keys("/services/run/")) == len(scripts)


def test_exit_code_is_passed_on_although_sigchld_is_ignored(world):
    runner = world.run("env", "--ignore-signal=CHLD", world.build.ctl, "service", "run",
                       "--native-endpoints=" + world.members.native, "--name=run", "--addr=a", "--",
                       "sh", "-c", "exit 3")
    assert runner.wait() == 3


def test_health_check_is_limited_by_its_timeout_and_not_by_the_interval(world):
    default = run(world, "default", "--health=sleep 1.3", *SLEEP)
    strict = run(world, "strict", "--health=sleep 1.3", "--health-timeout=1s", *SLEEP)
    checks = run(world, "checks", "--health=sleep 0.3; echo checked >&2", "--health-interval=100ms", *SLEEP)
    strict.expect(r"^strict is not registered: the health command fails \(timed out after 1s\)$")
    default.expect("^default registered$")
    checks.expect("^checks registered$")
    for _ in range(2):
        checks.expect("^checked$")
    assert "fails" not in checks.read()


@pytest.mark.smoke
def test_instance_is_unready_after_the_given_number_of_failed_checks(world, directory):
    trouble = pathlib.Path(directory, "trouble")
    runner = run(world, "patient", "--health=test ! -e {0} || {{ echo >> {0}; false; }}".format(trouble),
                 "--health-interval=100ms", "--health-timeout=60s", "--health-retries=5", *SLEEP)
    runner.expect("^patient registered$")
    trouble.touch()
    runner.expect(r"^patient is unready: the health command fails \(exit status 1\)$")
    assert trouble.read_text().count("\n") >= 5
    wait_until("the key says so", lambda: b'"unready"' in world.keys("/services/run/")[0].value)
    # A check that is under way may create the file again.
    wait_until("the instance is ready again", lambda: trouble.unlink(missing_ok=True) or
               "is ready: the health command succeeds\n" in runner.read())


def test_pending_does_not_follow_is_ready(world, directory):
    marker = pathlib.Path(directory, "up")
    runner = run(world, "late", "--health=test -e %s" % marker, "--health-interval=100ms", *SLEEP)
    runner.expect("^late is not registered")
    marker.touch()
    runner.expect("^late is ready: the health command succeeds$")
    assert runner.expect(r"^late (\w+)\n")[1] == "registered"


def test_hanging_health_check_counts_as_failed(world, directory):
    trouble = pathlib.Path(directory, "trouble")
    runner = run(world, "hanging", "--health=test ! -e %s || sleep 100" % trouble, "--health-interval=100ms",
                 "--health-timeout=500ms", *SLEEP)
    runner.expect("^hanging registered$")
    trouble.touch()
    runner.expect(r"^hanging is unready: the health command fails \(timed out after 500ms\)$")
    trouble.unlink()
    runner.expect("is ready: the health command succeeds$")


class HealthHandler(http.server.BaseHTTPRequestHandler):
    """/health redirects to /health/, which does what the server's `mode` says."""

    def do_GET(self):
        mode = self.server.mode if self.path == "/health/" else 302
        with contextlib.suppress(OSError):  # the check closes the connection
            if mode == "hang":
                self.server.is_hanging = True
                self.rfile.read()
                return
            self.send_response(200 if mode == "endless" else mode)
            self.send_header("Location", "health/")
            self.end_headers()
            while mode == "endless":
                self.wfile.write(bytes(1000))

    def log_message(self, *arguments):
        pass


def health_server(mode, family=socket.AF_INET, pair=None):
    class Server(socketserver.ThreadingTCPServer):
        daemon_threads = True
        address_family = family
        is_hanging = False

    server = Server(("::1" if family == socket.AF_INET6 else "127.0.0.1", 0), HealthHandler)
    server.mode, server.port = mode, server.server_address[1]
    if pair:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*pair)
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    resources.defer(server.server_close)
    resources.defer(server.shutdown)
    return server


def run_checked(world, name, check, timeout="1h"):
    return run(world, name, check, "--health-interval=100ms", "--health-timeout=" + timeout, "--drain=0s", *SLEEP)


@pytest.mark.smoke
def test_http_health_check_logs_each_new_reason_and_never_delays_a_signal(world):
    server = health_server(503)
    runner = run_checked(world, "web", "--health-http=http://localhost:%d/health" % server.port)
    runner.expect(r"^web is not registered: the HTTP health check fails \(status 503\)$")
    server.mode = "endless"
    runner.expect("^web registered$")
    for server.mode in 500, 404:
        runner.expect(r"^web is unready: the HTTP health check fails \(status %d\)$" % server.mode)
        registered = b'"state":"unready","health_error":"HTTP health check: status %d"' % server.mode
        wait_until("the key has the reason", lambda text=registered: text in world.keys("/services/run/")[0].value)
    assert world.service_json("list", "run")[0]["health_error"] == "HTTP health check: status 404"
    world.service("list", "run").expect(r'^web .* unready .*health_error="?HTTP health check: status 404')
    server.mode = 204
    runner.expect("^web is ready: the HTTP health check succeeds$")
    wait_until("the reason is gone", lambda: b"health_error" not in world.keys("/services/run/")[0].value)
    server.mode = "hang"
    wait_until("a check hangs", lambda: server.is_hanging)
    runner.process.terminate()
    assert runner.wait() == 143 and runner.read().count(" fails ") == 3


def test_health_checks_over_tcp_tls_and_ipv6(world, directory):
    family, host = socket.AF_INET6, "[::1]"
    try:
        socket.create_server(("::1", 0), family=family).close()
    except OSError:  # containers often have no IPv6
        family, host = socket.AF_INET, "127.0.0.1"
    secure = health_server(200, family, Authority(directory, "ca").issue("unrelated"))
    with socket.socket(family) as silent:
        silent.bind((host.strip("[]"), 0))
        address = "%s:%d" % (host, silent.getsockname()[1])
        tls = run_checked(world, "tls", "--health-http=https://%s:%d/health" % (host, secure.port))
        plain = run_checked(world, "plain", "--health-http=https://127.0.0.1:%d" % health_server(200).port, "1s")
        tcp = run_checked(world, "tcp", "--health-tcp=" + address)
        tcp.expect(r"^tcp is not registered: the TCP health check fails \(cannot connect: Connection refused\)$")
        silent.listen(1000)
        slow = run_checked(world, "slow", "--health-http=http://" + address, "200ms")
        tcp.expect("^tcp registered$")
        tls.expect("^tls registered$")
        slow.expect(r"fails \(timed out after 200ms while waiting for the response\)$")
        plain.expect(r"fails \(.*TLS handshake\)$")
    tcp.expect(r"^tcp is unready: .*\(cannot connect: Connection refused\)$")


def test_ctrl_c_reaches_the_program_after_the_drain_only_with_setsid(world):
    """Either way, the program can read the terminal."""
    script = "trap 'echo interrupted; exit 9' INT; read line; echo \"read $line\"; while :; do sleep 0.05; done"
    for prefix in [], ["setsid"]:
        keyboard, terminal = os.openpty()
        resources.defer(lambda fd=keyboard: os.close(fd))
        runner = world.run(
            "setsid", "sh", "-c", 'exec env --default-signal=INT "$@" <"$0" 2>&1', os.ttyname(terminal),
            world.build.ctl, "service", "run", "--native-endpoints=" + world.members.native, "--name=run", "--addr=a",
            "--instance=a", "--drain=1h", "--", *prefix, "sh", "-c",
            script if prefix else script.replace("; exit 9", ""))
        resources.defer(lambda fd=terminal: os.close(fd))
        runner.expect("^a registered$")
        os.write(keyboard, b"text\n")
        runner.expect("^read text$")
        os.write(keyboard, b"\x03")
        runner.expect("^a draining$")
        if prefix:
            assert "interrupted" not in runner.read() and "Warning" not in runner.read()
            world.put("/subscribers/run/proxy", "1000000")  # ends the drain
            runner.expect("^a gone\ninterrupted$")
            assert runner.wait() == 9
        else:
            wait_until("the program is interrupted", lambda: "interrupted\n" in runner.read())
            assert "Warning: Ctrl-C also reaches the program" in runner.read()
            runner.process.kill()


def test_a_drain_by_an_operator_is_one_change(world):
    watcher = world.service("watch", "run", "--announce")
    wait_until("the watcher is announced", lambda: world.keys("/subscribers/run/"))
    runner = run(world, "w1", "--drain=1h", *SLEEP, ttl=6)
    watcher.expect("^added w1 ")
    world.ctl("service", "drain", "run", "w1")
    watcher.expect(r"^removed w1 .*\(drained\)$")
    assert watcher.read().count(" draining ") == 1 and runner.wait() == 143


def test_shards_signal_does_not_end_a_program_that_ignores_shards(world, directory):
    """With an EXIT trap, bash has a handler for SIGHUP that would end it."""
    script = """trap : EXIT; until [ -s "$QUORAL_SHARDS" ]; do sleep 0.05; done
        sleep 0.5; exec sh -c 'echo alive; exec sleep 1000'"""  # bash can lose a SIGTERM just before its exec
    reader = run(world, "reader", "--shards=4", "--shards-release=1ms", "--drain=0s", "--", "bash", "-c", script,
                 TMPDIR=directory)
    reader.expect("^alive$")
    reader.process.terminate()
    reader.wait()


# These programs keep working with the first value that they have read.
STUBBORN_SHELL = """
"$CTL" get /config/value --command-timeout=60s -w fields | sed -n 's/^"Revision" : //p' > "$QUORAL_APPLIED"
exec sleep 1000000
"""
STUBBORN_PYTHON = """
import sys, time, quoral
client = quoral.Client(sys.argv[1])
config = client.prefix("/config/").wait()
service = client.service("run", "a", instance="py", ttl=5, follows=[config], applies_itself=True)
service.applied(config.revision)
time.sleep(1000000)
"""


def test_reports_from_before_a_restore_do_not_count_for_reused_revisions(world, directory):
    member, backup = world.members.members[0], os.path.join(directory, "backup")

    def advance_revision():
        for i in range(30):
            world.put("other%d" % i, "")

    def wait_for_reports():
        wait_until("both instances have reported", lambda: re.match(
            r"b [1-9]\d*\npy [1-9]\d*\n", world.ctl.run("service", "applied", "run").stdout), interval=POLL_S)

    world.put("/config/value", "0")
    member.kill()
    shutil.copytree(member.data_dir, backup)
    member.start()
    advance_revision()
    run(world, "b", "--follow=/config/", "--", "sh", "-c", STUBBORN_SHELL, ttl=5, CTL=world.build.ctl,
        ETCDCTL_ENDPOINTS=member.url)
    world.run(sys.executable, "-c", STUBBORN_PYTHON, member.native,
              PYTHONPATH=os.path.join(support.ROOT, "client", "python", "src"))
    wait_for_reports()
    member.kill()
    shutil.rmtree(member.data_dir)
    shutil.copytree(backup, member.data_dir)
    member.start()
    wait_for_reports()  # the value is unchanged, so the programs need not report again
    changed = world.ctl.run("put", "/config/value", "1", "--applied-by=run", "--timeout=100ms")
    advance_revision()
    late = world.ctl.run("service", "applied", "run", "--rev=" + changed.stdout.split()[1].rstrip(":"), "--timeout=2s")
    assert late.returncode == NOT_APPLIED and "applied by 0 of 2" in late.stdout
