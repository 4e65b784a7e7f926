"""HTTP callers under `quoralctl service run --upstream`, on a secured member (docs/reference/http_workers.md)."""

import concurrent.futures
import os
import re
import socket
import subprocess
import sys
import urllib.parse

import pytest
import zmq

from harness import resources, support
from harness.setups import Setup
from services.test_http_workers import MIB, SERVER, call, fetch, raw, receive, send, start_worker
from services.world import World, with_stderr

HOST = "self.headers['Host']"
COOKIE = "a=1; Domain=localhost; Path=/api/a"


@pytest.fixture
def world(build, new_member, new_cluster):
    return World(build, Setup(True, new_member, new_cluster).cluster(size=1))


def start_caller(world, *flags, host="127.0.0.1", wrapper=()):
    """Returns the caller, and the URL of its upstream `web`."""
    address = "http://%s:%d" % (host, support.free_ports(1)[0])
    caller = world.run(*with_stderr(*wrapper, world.build.ctl, "service", "run", "--native-endpoints",
                                    world.members.native, "--upstream=web=" + address, *flags, "--", "sh", "-c",
                                    "echo started; echo $QUORAL_URL/; exec cat"))
    caller.expect("^started")
    return caller, urllib.parse.urlsplit(address)


def post(url, body, path="/"):
    """Sends a request without optional headers, and returns its socket."""
    client = socket.create_connection((url.hostname, url.port), support.PATIENCE_S)
    resources.defer(client.close)
    client.sendall(("POST %s HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s" % (path, len(body), body)).encode())
    return client


def request(context, address):
    """Like `post`, for ZeroMQ."""
    client = context.socket(zmq.REQ)
    client.linger = 0
    client.connect(address)
    client.send(b"1")
    return client


def read(client):
    with client.makefile() as response:
        return response.read()


def returned_header(url, name, value):
    return dict(fetch(url, raw("HTTP/1.0 307\n%s: %s\n\n" % (name, value)), None, "/a/b")[1])[name]


def test_the_program_sees_the_upstream_as_its_address(world, quoral):
    port, other_port = support.free_ports(2)
    start_worker(world, mode="proxy", port=port)
    second = urllib.parse.urlsplit("http://127.0.0.2:%d" % other_port)
    caller, url = start_caller(world, "--upstream=web=" + second.geturl())
    own, alias = "localhost:%d" % port, "localhost:%d" % url.port
    for path in "/", "/?a", "/web/a%2Fb?c=%20":
        assert call(url, "self.path", None, path) == call(url, "self.path", None, path, "GET") == path
    assert [call(one, HOST, None, "/") for one in (url, second)] == [url.netloc, second.netloc]
    assert call(url, HOST, {"Host": alias}, "/") == alias
    assert returned_header(url, "Set-Cookie", COOKIE) == COOKIE
    for location in "/c?d", url.geturl() + "/c", "https://example.test/c":
        assert returned_header(url, "Location", location) == location
    assert returned_header(url, "Location", "http://%s/c" % own) == url.geturl() + "/c"

    assert call(urllib.parse.urlsplit(caller.expect(r"^(http://\S+)\n")[1]), HOST, {"Quoral-Host": alias}) == own
    with quoral.Client(world.members.native, support.PATIENCE_S) as client:
        pool = client.pool("web")
        for headers in {"Host": alias}, {"Quoral-Host": "example.test"}:
            assert pool.http("POST", "/", body=HOST.encode(), headers=headers).body.decode() == own


def test_an_absolute_target_and_a_space_before_a_colon_are_accepted(world):
    start_worker(world, mode="proxy")
    _, url = start_caller(world)
    assert read(post(url, "self.path", url.geturl() + "/a?b")).endswith("\n\n/a?b")
    assert read(post(url, "self.path", "http://example.test/a")).startswith("HTTP/1.1 403 ")
    reply = raw("HTTP/1.0 200\nX-Name : a\nQuoral-Code : OK\nContent-Length\t: 2\n\nokay")
    assert fetch(url, reply, None, "/a") == (200, [("X-Name", "a"), ("Content-Length", "2")], b"ok")


def test_redirects_and_cookies_lose_the_path_of_the_proxy(world):
    start_worker(world, mode="proxy", base="/api")
    _, url = start_caller(world)
    assert returned_header(url, "Location", url.geturl() + "/api/c") == url.geturl() + "/c"
    assert returned_header(url, "Location", "/api?c") == "/?c"
    assert returned_header(url, "Set-Cookie", COOKIE) == "a=1; Path=/a"


def test_a_worker_can_relay_its_headers(world):
    address = "127.0.0.1:%d" % support.free_ports(1)[0]
    start_worker(world, "--upstream=web=http://" + address, mode="proxy")
    _, url = start_caller(world)
    relay = ("urllib.request.urlopen(urllib.request.Request('http://%s', b%r, {name: value for name, value in "
             "self.headers.items() if name != 'Content-Length'})).read().decode()" % (address, HOST))
    assert call(url, relay, None, "/") == address


def test_unsupported_traffic_is_refused_with_the_alternative(world):
    caller, url = start_caller(world)
    with socket.create_connection((url.hostname, url.port), support.PATIENCE_S) as client:
        client.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        assert read(client).startswith("HTTP/1.1 505 ")
    caller.expect("Warning: .*gRPC.*nginx")
    for name, value, expected in [("Upgrade", "websocket", "501 .*nginx"), ("Origin", "null", "403 .*nginx"),
                                  ("Sec-Fetch-Site", "none", "403 .*nginx"), ("Host", "example.test", "403 .*Host")]:
        assert re.match(expected, call(url, "1", {name: value}, "/", "GET"))


def test_another_user_is_refused(world):
    support.need_programs("curl")
    if os.geteuid() != 0:
        support.missing("switching users needs root")
    caller, url = start_caller(world, host="127.0.0.2")
    subprocess.run(["curl", "-s", "--noproxy", "*", url.geturl()], user=4242, check=False)
    caller.expect("a connection to %s was refused: only the user" % url.netloc)


def test_the_timeout_is_a_minute_and_names_its_flags(world):
    worker = start_worker(world, "--concurrency=1")
    _, url = start_caller(world)
    _, hasty = start_caller(world, "--command-timeout=300ms")
    busy = post(url, "print('busy') or input() or self.headers['Quoral-Remaining-Ms']")
    worker.expect("busy")
    assert re.search("after 300 ms.*--command-timeout", read(post(hasty, "1")))
    support.wait_until("a request times out in the queue", lambda: re.search(
        "busy.*Quoral-Timeout-Ms.*--concurrency", call(url, "1", {"Quoral-Timeout-Ms": "100"}, "/")))
    worker.say("\n")
    assert 5000 < int(read(busy).split()[-1]) <= 60000


def test_the_request_of_a_client_that_has_left_is_withdrawn(world):
    caller, url = start_caller(world, "--command-timeout=1h")
    shared = urllib.parse.urlsplit(caller.expect(r"^(http://\S+)\n")[1])
    closed, half_closed = (post(url, "print('abandoned')") for _ in range(2))
    kept = post(shared, "6 * 7", shared.path + "web")
    assert call(url, "1", {"Quoral-Timeout-Ms": "1"}, "/").startswith("504 ")  # so the others have been read
    kept.shutdown(socket.SHUT_WR)
    closed.close()
    half_closed.shutdown(socket.SHUT_WR)
    assert re.match("(?s)HTTP/1.1 499 .*Happened: false.*half-closed", read(half_closed))
    worker = start_worker(world, "--concurrency=1")
    assert read(kept).endswith("\n42")
    assert call(url, "1", None, "/") == "1" and "abandoned" not in worker.read()


def test_abandoned_jobs_do_not_use_up_the_connections(world):
    worker = start_worker(world, "--concurrency=60")
    _, url = start_caller(world, "--command-timeout=1h", wrapper=["prlimit", "--nofile=160"])
    for _ in range(45):
        with post(url, r"os.write(1, b'busy\n') and self.rfile.read()"):
            worker.expect("busy")
    worker.process.kill()
    start_worker(world)
    assert call(url, "1", None, "/") == "1"


def test_one_caller_can_use_the_whole_concurrency(world):
    start_worker(world, "--concurrency=100", source="import threading; everyone = threading.Barrier(100)" + SERVER)
    _, url = start_caller(world)
    jobs = [send(url, "everyone.wait()", None, "/") for _ in range(100)]
    assert {receive(job) for job in jobs} == set(map(str, range(100)))


def test_uploads_wait_up_to_the_memory_limit(world):
    _, url = start_caller(world)
    with concurrent.futures.ThreadPoolExecutor(33) as threads:
        jobs = [threads.submit(receive, send(url, bytes(8 * MIB), None, "/")) for _ in range(33)]
        assert re.match("429 .* 256 MiB", next(concurrent.futures.as_completed(jobs)).result())
        start_worker(world, source=SERVER.replace("eval(", "len("), QUORAL_SECURE_WORKERS="false")
        assert [job.result() for job in jobs].count(str(8 * MIB)) == 32
    assert call(url, bytes(MIB), None, "/") == str(MIB)


def test_local_addresses_bypass_a_proxy(world):
    ours, proxy = "127.0.0.2,127.0.0.1", "=http://127.0.0.1:%d" % support.free_ports(1)[0]
    cleared = ["--unset=" + name for name in os.environ if name.lower().endswith("_proxy")]
    for variables, expected in [
            ([], "None None"),
            (["http_proxy" + proxy], ours + " " + ours),
            (["ALL_PROXY" + proxy, "NO_PROXY=a"], "None a," + ours),
            (["HTTP_PROXY" + proxy, "no_proxy=127.0.0.2"], ours + " None"),
            (["http_proxy" + proxy, "no_proxy=*", "NO_PROXY=a"], "* a," + ours),
            (["http_proxy" + proxy, "no_proxy=", "NO_PROXY=a"], "a,%s a,%s" % (ours, ours))]:
        caller = world.run("env", *cleared, *variables, world.build.ctl, "service", "run", "--native-endpoints",
                           world.members.native, "--upstream=web=http://127.0.0.2:%d" % support.free_ports(1)[0], "--",
                           sys.executable, "-c", "import os; print(os.getenv('no_proxy'), os.getenv('NO_PROXY'))")
        assert caller.expect(r"^(.+)\n")[1] == expected


@pytest.mark.parametrize("given, used", [("127.0.0.1", "localhost"), ("localhost", "127.0.0.1")])
def test_both_names_of_an_upstream_bypass_a_proxy(world, given, used):
    support.need_programs("curl")
    port, proxy_port = support.free_ports(2)
    start_worker(world)
    caller = world.run("env", "no_proxy=", "NO_PROXY=", "http_proxy=http://127.0.0.1:%d" % proxy_port, world.build.ctl,
                       "service", "run", "--native-endpoints", world.members.native,
                       "--upstream=web=http://%s:%d" % (given, port), "--", "curl", "-sd6*7", "%s:%d" % (used, port))
    caller.expect("^42")


@pytest.mark.parametrize("scheme", ["http", "tcp"])
def test_the_log_says_why_a_request_waits(world, scheme):
    address = "%s://127.0.0.1:%d" % (scheme, support.free_ports(1)[0])
    caller, _ = start_caller(world, "--command-timeout=1h", "--upstream=typo=" + address)
    with zmq.Context() as context:
        with post(urllib.parse.urlsplit(address), "1") if scheme == "http" else request(context, address):
            caller.expect("--upstream typo: requests are waiting: .*typo")
    caller.expect("--upstream typo: .*the caller stopped waiting: .*typo")


def test_a_zeromq_client_is_told_of_the_wrong_scheme(world):
    caller, url = start_caller(world)
    with zmq.Context() as context, request(context, "tcp://" + url.netloc):
        caller.expect("Warning: .*ZeroMQ client needs .*tcp://")


def test_a_bad_upstream_is_an_error_before_the_program_starts(world):
    port = support.free_ports(1)[0]
    good = "http://127.0.0.1:%d" % port
    for value, flags, expected in [
            (good, [], "NAME=ADDRESS"), ("=" + good, [], "printable"), ("a=%s/a" % good, [], "without a path"),
            ("a=https://127.0.0.1:%d" % port, [], "http://"), ("a=http://0.0.0.0:%d" % port, [], "loopback"),
            ("a=" + good, ["--upstream=b=" + good], "--upstream b="),
            ("a=" + good, ["--concurrency=4"], "need --name"), ("a=" + good, ["--name=a"], "omit --name"),
            ("a=" + good, ["--name=a", "--proxy=" + good], "--proxy")]:
        caller = world.service("run", "--upstream=" + value, *flags, "--", "echo", "started")
        caller.expect("^Error: .*" + expected)
        assert caller.wait() != 0 and "started" not in caller.read()
    world.service("register", "--name=a", "--addr=a", "--upstream=a=" + good).expect("only with service run")
