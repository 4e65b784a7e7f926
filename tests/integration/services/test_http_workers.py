"""HTTP programs and signals under `quoralctl service run`, on a secured member (docs/reference/http_workers.md)."""

import concurrent.futures
import contextlib
import http.client
import itertools
import os
import pathlib
import re
import signal
import socket
import subprocess
import sys
import threading
import urllib.parse

import pytest

from harness import resources, support
from harness.program import Program
from harness.setups import Setup
from harness.support import wait_until
from services.world import LONG_TTL_S, World

MIB = 1 << 20
PATIENT = {"Quoral-Timeout-Ms": str(int(support.PATIENCE_S * 1000))}
# It listens after a line of input. A job is an expression, whose value is the reply unless it is None.
SERVER = """
import http.server, os, signal, sys, urllib.request

class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        reply = eval(self.rfile.read(int(self.headers["Content-Length"])))
        self.close_connection = reply is None
        if reply is not None:
            self.raw("HTTP/1.1 200 OK\\r\\nContent-Length: %d\\r\\n\\r\\n%s" % (len(str(reply)), reply))

    do_GET = do_HEAD = do_PUT = do_POST

    def raw(self, text):
        self.wfile.write(text.encode())

signal.signal(signal.SIGHUP, lambda *_: os.write(1, b"reloading\\n"))
input()
http.server.HTTPServer.request_queue_size = 128
http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
"""


@pytest.fixture
def world(build, new_member, new_cluster):
    return World(build, Setup(True, new_member, new_cluster).cluster(size=1))


def start_worker(world, *flags, listens=True, wrapper=(), port=None, source=SERVER, mode="forward", base="",
                 **environment):
    port = port or support.free_ports(1)[0]
    worker = world.service("run", "--name=web", "--%s=http://localhost:%d%s" % (mode, port, base),
                           "--ttl=%d" % LONG_TTL_S, "--drain=1h", *flags, "--", *wrapper, sys.executable, "-uc", source,
                           str(port), QUORAL_WORKER_BIND="tcp://127.0.0.1:*", **environment)
    if listens:
        worker.say("\n")
        worker.expect(" registered$")
    return worker


@pytest.fixture
def url(world):
    caller = world.service("run", "--", "sh", "-c", "echo $QUORAL_URL/; exec cat")
    return urllib.parse.urlsplit(caller.expect(r"^(http://\S+)\n")[1])


def send(url, body, headers=None, service="web", method="POST"):
    connection = http.client.HTTPConnection(url.netloc, timeout=2 * support.PATIENCE_S)
    connection.request(method, url.path + service, body, {**PATIENT, **(headers or {})})
    return connection


def receive(connection):
    """Returns the reply, or a line that describes the error."""
    with contextlib.closing(connection):
        response = connection.getresponse()
        details = [response.status, response.headers["Quoral-Code"], response.headers["Quoral-May-Have-Happened"]]
        return " ".join([*map(str, details * (response.status != 200)), response.read().decode()])


def call(*arguments, **keywords):
    return receive(send(*arguments, **keywords))


def raw(text):
    return "self.raw(%r)" % text


def test_a_program_serves_and_calls_once_it_listens(world, url):
    worker = start_worker(world, "--health=true", "--instance=w%1", listens=False)
    worker.expect("waiting for the program to listen")
    assert call(url, "1", {"Quoral-Timeout-Ms": "300"}).startswith("504 DEADLINE_EXCEEDED false quoral: not sent")
    assert not world.keys("/services/")
    worker.say("\n")
    assert call(url, "self.headers['Quoral-Caller']") == "root"
    assert 3e6 < int(call(url, "self.headers['Quoral-Remaining-Ms']", {"Quoral-Timeout-Ms": "4000000"})) <= 4e6
    assert call(url, "urllib.request.urlopen(os.environ['QUORAL_URL'] + '/web', b'6 * 7').read()") == "b'42'"
    assert call(url, iter([b"1 +", b" 2"])) == "3"
    assert call(url, repr("x" * 8 * MIB)) == "x" * 8 * MIB
    assert call(url, raw("HTTP/1.0 201 Created\r\n\r\nuntil the end")) == "until the end"
    assert call(url, raw("HTTP/1.1 200\nConnection: close\nTransfer-Encoding: chunked\n\n1\r\na\r\n0\r\n\r\n")) == "a"
    assert call(url, raw("hello")).startswith("500 INTERNAL true quoral: the program's reply is invalid")
    assert call(url, "print('dropped')").startswith("502 UNAVAILABLE true ")
    assert worker.read().count("dropped") == 1
    with contextlib.closing(send(url, raw("hello"))) as failed:
        assert failed.getresponse().headers["Quoral-Instance"] == "w%251"


def fetch(*arguments, **keywords):
    with contextlib.closing(send(*arguments, **keywords)) as connection:
        response = connection.getresponse()
        headers = [pair for pair in response.getheaders() if pair[0] not in ("Quoral-Worker", "Quoral-Queue-Ms")]
        return response.status, headers, response.read()


def test_a_proxy_passes_the_whole_request_and_response(world, url):
    start_worker(world, mode="proxy", base="/api")
    headers = {"traceparent": "00-1", "Referer": url.geturl(), "Quoral_Caller": "forged", "X-Forwarded-For": "forged"}
    seen = call(url, "self.requestline + str(self.headers)", headers, "web/a%2Fb?c=%20", "PUT")
    assert seen.startswith("PUT /api/a%2Fb?c=%20 ") and "traceparent: 00-1\n" in seen and "Caller: root\n" in seen
    assert "forged" not in seen and url.path not in seen

    busy = raw("HTTP/1.0 503\nSet-Cookie: a\nSet-Cookie: b\nQuoral-Code: OK\nKeep-Alive: 5\nContent-Length: 4\n\nbusy")
    scope = "; Path=" + url.path + "web"
    passed = [("Set-Cookie", "a" + scope), ("Set-Cookie", "b" + scope), ("Content-Length", "4")]
    assert fetch(url, busy) == (503, passed, b"busy")
    assert fetch(url, busy, method="HEAD") == (503, passed, b"")
    redirect = r"self.raw('HTTP/1.0 307\nLocation: http://%s/api/b?c\n\n' % self.headers['Host'])"
    assert ("Location", url.geturl() + "web/b?c") in fetch(url, redirect)[1]

    assert re.match("501 UNIMPLEMENTED false .*WebSocket", call(url, "1", {"Upgrade": "websocket"}, method="GET"))
    http2_settings = raw("\0\0\0\4\0\0\0\0\0")
    assert re.match("500 INTERNAL true .*gRPC.*--addr with nginx", call(url, http2_settings))


def test_a_proxy_checks_the_requests_of_other_callers(world, quoral):
    start_worker(world, mode="proxy", base="/api")
    with quoral.Client(world.members.native, support.PATIENCE_S) as client:
        pool = client.pool("web")
        with pytest.raises(quoral.Error, match="could leave the path"):
            pool.http("GET", "/%2e%2e/admin")
        assert b"forged" not in pool.http("POST", "/", body=b"self.headers", headers={"Quoral-Caller": "forged"}).body
        assert pool.request(b"self.path + ' ' + self.headers['Content-Type']") == b"/api application/octet-stream"
        with pytest.raises(quoral.Error, match="an error page"):
            pool.request(raw("HTTP/1.0 404\n\nan error page").encode())
        stream = raw("HTTP/1.1 200\nContent-Type: text/event-stream; charset=utf-8\n\n") + " or input()"
        with pytest.raises(quoral.Error, match="event stream, but the caller expects one reply") as refused:
            pool.http("POST", "/", body=stream.encode())
        assert refused.value.code == quoral.Code.UNIMPLEMENTED
        with pytest.raises(quoral.Error, match="larger than 64 MiB"):
            pool.request(raw("HTTP/1.1 200 OK\r\nContent-Length: 67108865\r\n\r\n").encode())


# It reads no body. Since it serves one connection at a time, a reply shows that the earlier ones are finished.
IGNORING_SERVER = """
import http.server, sys

class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        print("handled", self.path)
        self.send_response(%d)
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_GET = do_POST

http.server.HTTPServer.request_queue_size = 128
http.server.HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
"""


@pytest.mark.parametrize("mode, status", [("proxy", 200), ("forward", 403)])
def test_an_unread_body_is_no_request_and_does_not_fail_the_next(world, url, mode, status):
    worker = start_worker(world, source=IGNORING_SERVER % status, mode=mode, base="/api")
    bodies = ["{}", "POST /admin HTTP/1.1\r\n\r\n", "GET /admin\n\n", "GET\xa0/admin\n\n", "GET", ""]
    assert {fetch(url, body)[0] for body in bodies} == {status}
    assert re.findall(r"handled (/\w+)", worker.read()) == ["/api"] * len(bodies)


def test_forward_exposes_one_route_and_no_headers(world, url):
    start_worker(world, base="/job?a")
    assert fetch(url, "self.path + str(self.headers['A'])", {"A": "b"}) == (
        200, [("Content-Type", "application/octet-stream"), ("Content-Length", "10")], b"/job?aNone")
    for service, method in ("web/a", "POST"), ("web?a", "POST"), ("web", "GET"):
        assert call(url, "1", None, service, method).startswith("400 INVALID_ARGUMENT false ")


def test_only_an_idempotent_request_is_retried_after_a_dropped_connection(world, url):
    start_worker(world, mode="proxy")
    for number, (method, idempotent, is_retried) in enumerate([
            ("GET", None, True), ("GET", "false", False), ("PUT", None, False), ("POST", "true", True)]):
        drop_once = "os.environ.get('JOB{0}') or os.environ.update(JOB{0}='again')".format(number)
        reply = call(url, drop_once, idempotent and {"Quoral-Idempotent": idempotent}, method=method)
        assert reply.startswith("again" if is_retried else "502 UNAVAILABLE true ")


CLOSE_PORT = "self.server.shutdown() or self.server.socket.close() or " + raw("HTTP/1.0 200\n\nclosed")


def test_a_request_that_meets_a_closed_port_is_not_sent(world, url):
    serve_again = SERVER.splitlines()[-1]
    worker = start_worker(world, source=SERVER + "while input(): " + serve_again)

    def call_closed_port():
        # Once the worker has noticed the closed port, it is unready, and the message says only that.
        assert call(url, CLOSE_PORT) == "closed"
        reply = call(url, "1", {"Quoral-Timeout-Ms": "1000"})
        worker.say("listen\n")
        assert "UNAVAILABLE" not in reply
        return re.match("504 DEADLINE_EXCEEDED false quoral: not sent: .*cannot connect to its program", reply)

    wait_until("a call reaches the worker", call_closed_port)


@pytest.mark.parametrize("mode", ["proxy", "forward"])
def test_a_request_that_the_program_never_got_goes_to_another_worker(world, url, mode):
    start_worker(world, source=SERVER + "input()", mode=mode)
    assert call(url, CLOSE_PORT) == "closed"
    waiting = send(url, "6 * 7", {"Quoral-Timeout-Ms": "4000000"})
    start_worker(world)
    assert receive(waiting) == "42"


def test_a_caller_is_refused_at_once_until_it_has_the_permission(world):
    start_worker(world, mode="proxy")
    world.members.create("shop", "--call", "other")
    world.members.create("friend", "--call", "web")
    caller = Program(world.build.ctl, "service", "run", "--", "sh", "-c", "echo $QUORAL_URL/; exec cat",
                     **world.members.environment("shop"))
    url = urllib.parse.urlsplit(caller.expect(r"^(http://\S+)\n")[1])
    assert re.match("403 PERMISSION_DENIED false .*--call", call(url, "1", {"Quoral-Timeout-Ms": "4000000"}))
    world.members.administer("user", "grant-role", "shop", "friend")
    wait_until("the call succeeds", lambda: call(url, "1") == "1")


def test_a_hung_program_is_canceled_and_shows_as_failing(world, url):
    worker = start_worker(world)

    def is_failing():
        # Like Node, the handler closes its connection at the end of its input.
        jobs = [send(url, "self.rfile.read() or print('canceled')", {"Quoral-Timeout-Ms": "300"}) for _ in range(4)]
        assert all([receive(job).startswith("50") for job in jobs])
        return world.service_json("stats", "web")[0]["status"] == "failing"

    wait_until("the worker is failing", is_failing)
    worker.expect("canceled")
    worker.expect("miss their deadlines")
    assert re.search("did not reply in time.*--command-timeout.*--concurrency", worker.read())


FAILING_WORKER = """
import quoral, sys

def handle(job):
    raise quoral.HandlerError(quoral.Code(int(job)), "why")

quoral.Client(sys.argv[1]).serve("python", handle, bind="tcp://127.0.0.1:*", secure=True)
"""


def test_statuses_and_codes_follow_the_table(world, url, quoral):
    start_worker(world)
    world.run(sys.executable, "-c", FAILING_WORKER, world.members.native,
              PYTHONPATH=os.path.join(support.ROOT, "client", "python", "src"))
    page = pathlib.Path(support.ROOT, "docs", "reference", "http_workers.md").read_text("utf-8")
    rows = [[re.findall(r"\w+", cell) for cell in row] for row in re.findall(r"^\| (\d.*) \| (.*) \|", page, re.M)]
    assert sum(len(codes) for _, codes in rows) == 16
    for statuses, codes in rows:
        for status in statuses:
            assert call(url, raw("HTTP/1.0 %s\n\nwhy\n" % status)) == "%s %s true why\n" % (statuses[0], codes[0])
            assert call(url, raw("HTTP/1.0 %s\n\n" % status)).startswith("%s %s true " % (statuses[0], codes[0]))
        for code in codes:
            assert call(url, "%d" % quoral.Code[code], service="python") == "%s %s true why\n" % (statuses[0], code)
    with quoral.Client(world.members.native, support.PATIENCE_S) as client:
        with pytest.raises(quoral.Error, match="takes one frame, not 2"):
            client.pool("web").request([b"1", b"2"])


@pytest.mark.hunt
def test_large_bodies_and_slow_readers_get_errors(world, url):
    start_worker(world)
    assert call(url, itertools.repeat(bytes(MIB), 70)).startswith("413 RESOURCE_EXHAUSTED false ")
    endless = raw("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nffffffff\r\n") + " or self.raw('x' * 7 * 10**7)"
    with pytest.raises(ConnectionResetError):  # it is a stream, and its chunk is incomplete
        call(url, endless)
    unread = [send(url, "'x' * (60 << 20)").getresponse()]
    while unread[-1].status == 200 and len(unread) < 20:
        unread.append(send(url, "'x' * (60 << 20)").getresponse())
    assert unread[-1].status == 502 and b"exceed 256 MiB" in unread[-1].read(1000)
    assert call(url, "1") == "1"


@pytest.mark.parametrize("wrapper, last_words", [
    ((), "HTTP/1.0 200 OK\r\n\r\ntruncated"), (("sh", "-c", '"$@"; sleep 0.5; exit 3', "sh"), "")], ids=["alone", "sh"])
def test_a_dead_program_is_a_lost_worker(world, url, wrapper, last_words):
    first = start_worker(world, wrapper=wrapper)
    once = send(url, "print('once') or self.rfile.read()")
    first.expect("once")
    again = send(url, "input() or %s or os._exit(3)" % raw(last_words), {"Quoral-Idempotent": "true"})
    first.say("\n")
    assert first.wait() == 3
    assert re.match("502 UNAVAILABLE true .* was lost", receive(once))
    second = start_worker(world)
    second.say("retried\n")
    assert receive(again) == "retried"
    assert "once" not in second.read()


def test_a_rolling_restart_under_load_fails_no_request(world, url):
    worker, is_done = start_worker(world), threading.Event()

    def load():
        while not is_done.is_set():
            assert call(url, "6 * 7") == "42"

    with concurrent.futures.ThreadPoolExecutor() as threads, contextlib.ExitStack() as stack:
        stack.callback(is_done.set)
        loads = [threads.submit(load) for _ in range(4)]
        for mode in "forward", "proxy":
            slow = send(url, "print('busy') or input()")
            worker.expect("busy")
            wait_until("the pool has announced itself", lambda: world.keys("/subscribers/web/"))
            old, worker = worker, start_worker(world, mode=mode)
            old.signal(signal.SIGTERM)
            old.expect(" draining$")
            old.say("finished\n")
            assert receive(slow) == "finished"
            assert old.wait() == 128 + signal.SIGTERM
    for finished in loads:
        finished.result()


def test_a_job_outlasts_the_drain_window(world, url):
    worker = start_worker(world, "--drain=0s")
    slow = send(url, "print('busy') or input()")
    worker.expect("busy")
    worker.signal(signal.SIGTERM)
    worker.expect(" leaving$")
    listed, = world.service_json("stats", "web")
    assert (listed["status"], listed["stats"]["busy"]) == ("draining", 1) and " gone\n" not in worker.read()
    worker.say("finished\n")
    assert receive(slow) == "finished"
    worker.expect(" gone$")
    assert worker.wait() == 128 + signal.SIGTERM


def test_no_connection_is_reused_after_a_reload_signal(world, url):
    worker = start_worker(world)
    count_requests = "vars(self).setdefault('seen', []).append(1) or len(self.seen)"
    assert call(url, count_requests) == "1"
    worker.signal(signal.SIGHUP)
    wait_until("the program reloads", lambda: "reloading" in worker.read())
    assert call(url, count_requests) == "1"


def test_no_connection_to_gunicorn_is_reused(world, url):
    start_worker(world, source=SERVER.replace("200 OK", r"200 OK\r\nServer: gunicorn/20.1.0"))
    assert {call(url, "vars(self).setdefault('seen', []).append(1) or len(self.seen)") for _ in range(5)} == {"1"}


@pytest.mark.parametrize("mode", ["proxy", "forward"])
def test_each_request_has_its_own_connection_and_leaves_no_port_in_use(world, url, mode):
    port = support.free_ports(1)[0]
    start_worker(world, mode=mode, port=port)  # it ignores the header, so the bridge closes first
    job = "self.headers['Connection'] + str(vars(self).setdefault('seen', []).append(1) or len(self.seen))"
    assert {call(url, job) for _ in range(200)} == {"close1"}
    time_wait = r"0100007F:%04X 06 " % port
    assert pathlib.Path("/proc/net/tcp").read_text("ascii").count(time_wait) < 150  # readiness checks add one a second


UNFINISHED = raw("HTTP/1.0 200\nContent-Length: 9\n\nfirst")


def test_an_abandoned_response_is_closed(world, url):
    worker = start_worker(world, "--concurrency=1", mode="proxy")
    stream = UNFINISHED + " or print('begun') or self.rfile.read() or print('overdue') or input()"
    # On a busy machine, the deadline can pass before the job starts.
    wait_until("a stream begins", lambda: call(url, stream, {"Quoral-Timeout-Ms": "300"}) and "begun" in worker.read())
    worker.expect("overdue")
    assert call(url, "1", {"Quoral-Timeout-Ms": "50000"}) == "1"  # a half-closed job would block it for 60 s
    assert re.search("did not finish a response in time.*--command-timeout", worker.read())


@pytest.mark.hunt
def test_an_abandoned_response_does_not_hold_its_slot_for_twice_the_timeout(world, url):
    start_worker(world, "--concurrency=1", mode="proxy")
    stream = UNFINISHED + " or input()"
    assert call(url, stream, {"Quoral-Timeout-Ms": "40000"}).startswith("504 DEADLINE_EXCEEDED true")
    assert call(url, "1", {"Quoral-Timeout-Ms": "35000"}) == "1"


def test_a_small_listen_backlog_fails_no_request(world, url):
    start_worker(world, source=SERVER.replace("request_queue_size = 128", "request_queue_size = 1"), mode="proxy")
    job = "1 #" + "x" * 100000  # the kernel resets a connection that it has dropped only at the second segment
    with concurrent.futures.ThreadPoolExecutor(16) as threads:
        assert set(threads.map(lambda _: call(url, job), range(400))) == {"1"}


LOADING_SERVER = SERVER.replace("input()", """
http.server.HTTPServer.server_activate = lambda self: self.socket.listen() or print("loading") or input()""")


def test_a_server_is_unready_until_it_reads(world, url):
    worker = start_worker(world, source=LOADING_SERVER, listens=False)
    worker.expect("loading")
    assert call(url, "1", {"Quoral-Timeout-Ms": "700"}).startswith("504 DEADLINE_EXCEEDED false quoral: not sent")
    worker.say("\n")
    assert call(url, "1") == "1"


def test_two_programs_cannot_start_on_one_port(world):
    port = support.free_ports(1)[0]
    start_worker(world, port=port, listens=False).expect("waiting for the program to listen")
    world.service("run", "--name=other", "--forward=http://127.0.0.1:%d" % port, "--", "cat").expect("uses that port")


WRAPPER = "sh", "-c", '"$@"; exit $?', "sh"


@pytest.mark.parametrize("wrapper", [WRAPPER * 2, ("setsid", *WRAPPER)], ids=["nested", "setsid"])
def test_the_server_of_a_wrapper_is_stopped_and_orphans_are_reaped(world, url, wrapper):
    worker = start_worker(world, "--drain=0s", wrapper=wrapper)
    server = call(url, "os.getpid()")
    orphan = call(url, "int(os.popen('sleep 0.1 & echo $!').read())")
    wait_until("the orphan is reaped", lambda: not os.path.exists("/proc/" + orphan))
    worker.signal(signal.SIGTERM)
    assert worker.wait() == 128 + signal.SIGTERM
    assert not os.path.exists("/proc/" + server) and "killing" not in worker.read()


def test_daemons_and_inherited_children_keep_running(world):
    start = "import subprocess; print('child', subprocess.Popen(['sleep', '600'], start_new_session=True).pid)"
    runner = world.run("sh", "-c", 'sleep 600 & echo child $!; exec "$@"', "sh", world.build.ctl, "service", "run",
                       "--native-endpoints", world.members.native, "--name=web",
                       "--forward=http://127.0.0.1:%d" % support.free_ports(1)[0], "--", sys.executable, "-c", start,
                       QUORAL_WORKER_BIND="tcp://127.0.0.1:*")
    children = [int(runner.expect(r"child (\d+)\n")[1]) for _ in range(2)]
    assert runner.wait() == 0
    for child in children:
        os.kill(child, signal.SIGKILL)  # raises if quoralctl has stopped and reaped it


@pytest.mark.hunt
def test_the_waits_for_a_server_to_read_and_to_stop_are_bounded(world):
    source = LOADING_SERVER.replace("SIGHUP", "SIGTERM").replace('"loading"', '"pid %d" % os.getpid()')
    worker = start_worker(world, "--drain=0s", source=source, wrapper=WRAPPER, listens=False)
    server = worker.expect(r"pid (\d+)")[1]
    worker.expect(" registered$")
    worker.signal(signal.SIGTERM)
    worker.expect("killing the program's child processes")
    assert worker.wait() == 128 + signal.SIGTERM
    assert not os.path.exists("/proc/" + server) and worker.read().count("reloading") == 1


def test_stats_show_a_draining_worker(world):
    worker = start_worker(world)
    worker.signal(signal.SIGTERM)
    wait_until("it shows as draining", lambda: world.service_json("stats", "web")[0]["status"] == "draining")


def test_a_canceled_job_does_not_delay_the_drain(world, url):
    worker = start_worker(world, "--drain=0s")
    # On a busy machine, the deadline can pass before the job starts.
    wait_until("a job hangs", lambda: call(url, "print('busy') or input()", {
        "Quoral-Timeout-Ms": "300"}) and "busy" in worker.read())
    worker.signal(signal.SIGTERM)
    assert worker.wait() == 128 + signal.SIGTERM


def test_a_worker_that_cannot_start_says_why(world):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = "127.0.0.1:%d" % taken.getsockname()[1]
        world.service("run", "--name=web", "--forward=http://" + address, "--", "cat").expect("already listens")
        worker = world.service("run", "--name=web", "--forward=http://127.0.0.1:%d" % support.free_ports(1)[0],
                               "--", "cat", QUORAL_WORKER_BIND="tcp://" + address)
        worker.expect("^Error: .*in use")
        assert worker.wait() == 1


def test_a_registered_program_keeps_the_users_own_url(world, url):
    def passed_on(value, *flags):
        return world.service("run", *flags, "--", "printenv", "QUORAL_URL", QUORAL_URL=value).expect(r"(http:\S+)\n")[1]

    own, outer = "http://127.0.0.1:2379/abc", url.geturl().rstrip("/")
    assert passed_on(own, "--name=web", "--addr=a") == own
    assert passed_on(outer, "--name=web", "--addr=a") != outer
    assert passed_on(own) != own


def test_calls_beyond_the_connection_limit_wait(world):
    start_worker(world)
    caller = world.run("prlimit", "--nofile=160", world.build.ctl, "service", "run", "--native-endpoints",
                       world.members.native, "--", "sh", "-c", "echo $QUORAL_URL/; exec cat")
    url = urllib.parse.urlsplit(caller.expect(r"^(http://\S+)\n")[1])
    for _ in range(40):
        resources.defer(socket.create_connection((url.hostname, url.port)).close)
    assert [receive(sent) for sent in [send(url, str(n)) for n in range(60)]] == [str(n) for n in range(60)]


NO_NETLINK = b"""
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>
int socket(int family, int type, int protocol)
{
    return syscall(SYS_socket, family == AF_NETLINK ? -1 : family, type, protocol);
}
"""


@pytest.mark.parametrize("has_netlink", [True, False], ids=["netlink", "proc"])
def test_other_users_and_web_pages_cannot_call(world, tmp_path, has_netlink):
    support.need_programs("cc", "curl", "setpriv")
    if os.geteuid() != 0:
        support.missing("switching users needs root")
    start_worker(world)
    variables = {}
    if not has_netlink:
        variables = {"LD_PRELOAD": str(tmp_path / "no_netlink.so"),
                     "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"}
        subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-o", variables["LD_PRELOAD"], "-"], input=NO_NETLINK,
                       check=True)
    caller = world.service("run", "--", "env", "-u", "LD_PRELOAD", "setpriv", "--reuid=4241", "sh", "-c",
                           "echo $QUORAL_URL/; exec cat", **variables)
    url = urllib.parse.urlsplit(caller.expect(r"^(http://\S+)\n")[1])
    for host in ["127.0.0.1"] + ["[::ffff:127.0.0.1]"] * socket.has_dualstack_ipv6():
        curl = ["curl", "-s", "--noproxy", "*", "-d", "6 * 7", "http://%s:%d%sweb" % (host, url.port, url.path)]
        assert subprocess.check_output(curl) == subprocess.check_output(curl, user=4241) == b"42"
        assert b"only the user who runs quoralctl" in subprocess.check_output(curl, user=4242)
    assert call(url, "1", {"Origin": "http://" + url.netloc}).startswith("403 PERMISSION_DENIED false ")


RELOADING = """
import signal
numbers = {signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2}
signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
print("started")
while True:
    print(signal.sigwait(numbers).name)
"""
SHELL = """
import signal, subprocess, sys
job = subprocess.Popen(sys.argv[1:])
for number in signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2:
    signal.signal(number, lambda number, _: job.send_signal(number))
print("relaying", flush=True)
sys.exit(job.wait())
"""


@pytest.mark.parametrize("shell", [[], [sys.executable, "-c", SHELL]], ids=["kernel", "shell"])
def test_signals_reach_the_program_and_a_hangup_ends_it(build, member, shell):
    master, slave = (os.fdopen(fd, "rb") for fd in os.openpty())
    resources.defer(slave.close)
    with master:
        runner = Program("sh", "-c", 'exec setsid --ctty "$@" <$0', os.ttyname(slave.fileno()), *shell, build.ctl,
                         "service", "run", "--name=web", "--addr=a", "--drain=0s", "--native-endpoints", member.native,
                         "--", sys.executable, "-uc", RELOADING)
        runner.expect("started")
        wait_until("the shell is ready", lambda: not shell or "relaying" in runner.read())
        for number in signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2:
            runner.signal(number)
            runner.expect(number.name)
    assert runner.wait() == 128 + signal.SIGTERM
