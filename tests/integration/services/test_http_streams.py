"""Streams and cancellation through both bridges, on a secured member (docs/reference/http_workers.md#streams)."""

import contextlib
import http.client
import pathlib
import re
import signal
import socket
import urllib.parse
from typing import Any

import pytest

from harness import released, resources, support
from harness.program import Program
from harness.setups import Setup
from harness.support import wait_until
from services.test_http_upstreams import post, read, start_caller
from services.test_http_workers import MIB, PATIENT, SERVER, call, raw, send, start_worker
from services.world import World

Url = urllib.parse.SplitResult
EVENTS = "HTTP/1.0 200\nContent-Type: text/event-stream\n\n"
CHUNKED = "HTTP/1.1 200\nTransfer-Encoding: chunked\n\n"
# Block N of a download is the byte N, 65,536 times.
STREAMING_SERVER = "import time" + SERVER.replace("    def raw(", '''    def download(self, blocks, is_chunked):
        framing = "Transfer-Encoding: chunked" if is_chunked else "Content-Length: %d" % (blocks << 16)
        self.raw("HTTP/1.1 200 OK\\r\\n%s\\r\\n\\r\\n" % framing)
        for number in range(blocks):
            Handler.sent = number
            block = bytes([number % 256]) * 65536
            self.wfile.write(b"10000\\r\\n%s\\r\\n" % block if is_chunked else block)
        self.raw("0\\r\\n\\r\\n" * is_chunked)

    def tick(self):
        while True:
            self.raw("tick\\n")
            time.sleep(0.1)

    def raw(''')
# Closing with unread input resets the connection, which discards the rest of a response.
RESETS_AN_UPLOAD = r"""
import os, socket, sys
input()
server = socket.create_server(("127.0.0.1", int(sys.argv[1])))
while True:
    with server.accept()[0] as connection:
        if connection.recv(1):
            os.write(1, b"unread\n")
            input()
            connection.sendall(b"HTTP/1.0 200 OK\r\n\r\nthe first half")
            connection.close()
            os.write(1, b"reset\n")
"""
# Like Node, it closes the connection at the end of its input.
LEAVES_UNANSWERED = "print('running') or self.rfile.read() or print('told') or None"


@pytest.fixture
def world(build: Any, new_member: Any, new_cluster: Any) -> World:
    return World(build, Setup(True, new_member, new_cluster).cluster(size=1))


@pytest.fixture
def url(world: World) -> Url:
    return start_caller(world)[1]


def begin(url: Url, job: str, timeout_ms: int = 0, method: str = "POST") -> http.client.HTTPResponse:
    connection = send(url, job, {"Quoral-Timeout-Ms": str(timeout_ms)} if timeout_ms else None, "/", method)
    resources.defer(connection.close)
    response = connection.getresponse()
    assert response.status == 200, response.read()
    return response


def chunk(text: str) -> str:
    return "%x\r\n%s\r\n" % (len(text), text)


def stats(world: World) -> dict[str, Any]:
    (worker,) = world.service_json("stats", "web")
    return {"status": worker["status"], **worker["stats"]}


def peak_mib(program: Program) -> float:
    status = pathlib.Path("/proc/%d/status" % program.process.pid).read_text("utf-8")
    return int(re.findall(r"VmHWM:\s+(\d+)", status)[0]) / 1024


@pytest.mark.parametrize("mode", ["proxy", "forward"])
def test_events_and_slow_chunks_arrive_before_the_response_ends(world: World, url: Url, mode: str) -> None:
    worker = start_worker(world, mode=mode)
    for head, frame, end in (EVENTS, str, ""), (CHUNKED, chunk, "0\r\n\r\n"):
        response = begin(url, raw(head + frame("one\n")) + " or input() or " + raw(frame("two\n") + end))
        assert response.readline() == b"one\n"
        worker.say("\n")
        assert response.read() == b"two\n"
    assert stats(world)["errors"] == 0


@pytest.mark.parametrize("is_chunked", [True, False])
def test_a_large_download_waits_for_its_reader_and_needs_little_memory(world: World, is_chunked: bool) -> None:
    worker = start_worker(world, mode="proxy", source=STREAMING_SERVER)
    caller, url = start_caller(world)
    assert call(url, "1", None, "/") == "1"
    before = [peak_mib(worker), peak_mib(caller)]
    blocks = 100 * MIB >> 16
    response = begin(url, "self.download(%d, %s)" % (blocks, is_chunked))
    assert response.length == (None if is_chunked else 100 * MIB)
    seen = [""]
    wait_until("the program waits", lambda: seen.append(call(url, "Handler.sent", None, "/")) or seen[-1] == seen[-2])
    assert int(seen[-1]) < blocks - 1
    for number in range(blocks):
        assert response.read(65536) == bytes([number % 256]) * 65536
    assert response.read() == b""
    if "libasan" not in pathlib.Path("/proc/%d/maps" % worker.process.pid).read_text("utf-8"):
        assert peak_mib(worker) - before[0] < 20 and peak_mib(caller) - before[1] < 20


@pytest.mark.parametrize("start, rest", [
    (CHUNKED + chunk("one\n"), "None"),
    (CHUNKED + chunk("one\n"), raw("no chunk\r\n")),
    ("HTTP/1.1 200\nContent-Length: 67108865\n\none\n", "None"),
    (EVENTS + "one\n", "os._exit(1)"),
], ids=["closed", "malformed", "short", "exited"])
def test_a_response_that_breaks_is_no_success_and_is_not_retried(world: World, url: Url, start: str, rest: str) -> None:
    worker = start_worker(world, mode="proxy")
    response = begin(url, "print('running') or %s or input() or %s" % (raw(start), rest), method="GET")
    assert response.readline() == b"one\n"
    worker.say("\n")
    with pytest.raises(ConnectionResetError):  # neither form of reading would report a missing end
        response.read(65536) if response.length else list(response)
    assert worker.read().count("running") == 1


def test_a_response_that_a_reset_cuts_short_during_the_upload_is_no_success(world: World, url: Url) -> None:
    worker = start_worker(world, source=RESETS_AN_UPLOAD)
    client = post(url, "x" * 32 * MIB)
    worker.expect("^unread")
    worker.signal(signal.SIGSTOP)  # it then finds both a part of the response and the reset
    worker.say("\n")
    worker.expect("^reset")
    worker.signal(signal.SIGCONT)
    assert "without a complete reply" in read(client)


def test_a_silent_stream_times_out_and_counts_as_a_fault(world: World, url: Url) -> None:
    worker = start_worker(world, "--concurrency=1", mode="proxy")
    assert call(url, "1", None, "/") == "1"
    response = begin(url, raw(EVENTS) + " or self.rfile.read() or None", timeout_ms=4000)
    assert response.headers["Content-Type"] == "text/event-stream"
    with pytest.raises((http.client.IncompleteRead, ConnectionResetError)):
        response.read()
    worker.expect("did not continue a stream in time")
    assert call(url, "1", None, "/") == "1"
    assert stats(world)["faults"] == 1


def test_a_stream_ends_when_its_client_leaves(world: World, url: Url) -> None:
    start_worker(world, "--concurrency=1", mode="proxy", source=STREAMING_SERVER)
    for job in raw(EVENTS) + " or input()", "self.download(1 << 30, True)":
        with contextlib.closing(post(url, job)) as client:
            assert client.recv(1)
        assert call(url, "1", None, "/") == "1"
    assert [stats(world)[name] for name in ("cancelled", "errors")] == [2, 0]


def test_a_drain_lets_a_stream_finish(world: World, url: Url) -> None:
    worker = start_worker(world, mode="proxy")
    response = begin(url, raw(CHUNKED) + " or input() or " + raw(chunk("last") + "0\r\n\r\n"))
    worker.signal(signal.SIGTERM)
    worker.expect(" draining$")
    worker.say("\n")
    assert response.read() == b"last"
    assert worker.wait() == 128 + signal.SIGTERM


def test_an_endless_stream_outlasts_its_timeout_but_not_a_drain(world: World, url: Url) -> None:
    worker = start_worker(world, "--drain=100ms", mode="proxy", source=STREAMING_SERVER)
    assert call(url, "1", None, "/") == "1"
    response = begin(url, raw(EVENTS) + " or self.tick()", timeout_ms=3000)
    assert {response.readline() for _ in range(35)} == {b"tick\n"}
    worker.signal(signal.SIGTERM)
    with pytest.raises((http.client.IncompleteRead, ConnectionResetError)):
        response.read()
    assert worker.wait() == 128 + signal.SIGTERM


def test_a_canceled_request_reaches_the_program_whole(world: World, url: Url) -> None:
    counting = SERVER.replace("reply = eval(", "reply = os.write(1, b'head\\n') and os.read(0, 1) and len(")
    worker = start_worker(world, source=counting)
    client = post(url, "x" * 32 * MIB)
    worker.expect("^head")
    client.shutdown(socket.SHUT_WR)
    with contextlib.closing(post(url, "later")) as later:  # it follows the cancellation to the worker
        worker.expect("^head")
        worker.say("\n\n")
        assert read(later).endswith("\n5")
    assert read(client).endswith("\n%d" % (32 * MIB))
    assert stats(world)["cancelled"] == 1


def test_a_canceled_job_is_told_and_keeps_its_slot_until_it_replies(world: World, url: Url) -> None:
    worker = start_worker(world, "--concurrency=1", mode="proxy")
    reply = " or ".join([raw(CHUNKED + chunk("still ")), "print('begun')", "input()", raw(chunk("here") + "0\r\n\r\n")])
    client = post(url, "print('running') or self.rfile.read() or " + reply)
    worker.expect("^running")
    client.shutdown(socket.SHUT_WR)
    worker.expect("^begun")
    assert call(url, "1", {"Quoral-Timeout-Ms": "300"}, "/").startswith("504 ")
    worker.say("\n")
    assert read(client).endswith("\n\nstill here")
    assert [stats(world)[name] for name in ("cancelled", "errors")] == [1, 0]


@pytest.mark.parametrize("rest, faults", [("self.tick()", 0), ("input()", 1)], ids=["ticks", "hangs"])
def test_a_stream_that_is_canceled_before_it_begins_is_a_fault_only_if_it_hangs(world: World, url: Url, rest: str,
                                                                                faults: int) -> None:
    worker = start_worker(world, mode="proxy", source=STREAMING_SERVER)
    assert call(url, "1", None, "/") == "1"
    job = "print('running') or self.rfile.read() or %s or %s" % (raw("HTTP/1.0 200\n\n"), rest)
    with contextlib.closing(send(url, job, {"Quoral-Timeout-Ms": "4000"}, "/")):
        worker.expect("^running")
    wait_until("the job has ended", lambda: stats(world)["jobs"] == 2)
    assert [stats(world)[name] for name in ("faults", "cancelled")] == [faults, 1 - faults]


def test_a_canceled_request_is_not_repeated_and_its_connection_is_not_reused(world: World, url: Url) -> None:
    worker = start_worker(world, "--concurrency=1", "--reuse-connections", mode="proxy")
    count = "vars(self).setdefault('seen', []).append(1) or len(self.seen)"

    def cancel_on_kept_connection() -> bool:
        call(url, count, None, "/")
        with contextlib.closing(send(url, "print('seen', %s) or %s" % (count, LEAVES_UNANSWERED), None, "/", "GET")):
            is_kept = int(worker.expect(r"^seen (\d+)\n")[1]) > 1
        worker.expect("^told")
        assert call(url, count, None, "/") == "1"
        return is_kept

    wait_until("a kept connection is canceled", cancel_on_kept_connection)
    assert worker.read().count("running") == stats(world)["cancelled"]


def test_unanswered_jobs_become_overdue_unless_the_program_answers(world: World, url: Url) -> None:
    worker = start_worker(world, "--concurrency=1", mode="proxy")

    def abandon(timeout_ms: int) -> None:
        with contextlib.closing(send(url, LEAVES_UNANSWERED, {"Quoral-Timeout-Ms": str(timeout_ms)}, "/")):
            worker.expect("^running")
        worker.expect("^told")

    assert call(url, "1", None, "/") == "1"
    abandon(3000)
    assert call(url, "1", None, "/") == "1"
    for _ in range(4):
        abandon(3000)
    wait_until("the worker is failing", lambda: stats(world)["status"] == "failing")
    assert [stats(world)[name] for name in ("cancelled", "faults", "busy")] == [5, 4, 0]


def test_a_program_that_hangs_after_its_headers_is_failing_although_its_clients_leave(world: World, url: Url) -> None:
    worker = start_worker(world, mode="proxy")

    def abandon(data: str) -> None:
        job = raw(EVENTS + data) + " or " + LEAVES_UNANSWERED
        with contextlib.closing(send(url, job, {"Quoral-Timeout-Ms": "3000"}, "/")) as connection:
            response = connection.getresponse()
            assert response.status == 200 and (not data or response.readline().decode() == data)
        worker.expect("^told")

    abandon("")
    abandon(": quiet, but alive\n")
    for _ in range(4):
        abandon("")
    wait_until("the worker is failing", lambda: stats(world)["status"] == "failing")
    assert [stats(world)[name] for name in ("cancelled", "faults", "busy")] == [6, 4, 0]


def test_a_pool_reads_a_stream_and_gets_its_error(world: World, quoral: Any) -> None:
    worker = start_worker(world, mode="proxy")
    with quoral.Client(world.members.native, support.PATIENCE_S) as client:
        pool = client.pool("web")
        with pool.stream((raw(CHUNKED + chunk("one")) + " or input() or None").encode()) as stream:
            assert next(stream) == b"one"
            worker.say("\n")
            with pytest.raises(quoral.Error, match="without a complete reply"):
                next(stream)
        with pytest.raises(quoral.Error, match="an error page"):
            list(pool.stream(raw(EVENTS.replace("200", "404") + "an error page").encode()))


def test_a_released_caller_gets_whole_replies(world: World) -> None:
    worker = start_worker(world, mode="proxy")
    caller = world.run(released.version("0.24.0").ctl, "service", "run", "--native-endpoints=" + world.members.native,
                       "--", "sh", "-c", "echo $QUORAL_URL/; exec cat")
    url = urllib.parse.urlsplit(caller.expect(r"^(http://\S+)\n")[1])
    slow = " or __import__('time').sleep(0.3) or ".join([raw(CHUNKED + chunk("a")), raw(chunk("b") + "0\r\n\r\n")])
    with contextlib.closing(send(url, slow, PATIENT)) as connection:
        response = connection.getresponse()
        assert (response.length, response.read()) == (2, b"ab")
    assert re.match("501 UNIMPLEMENTED true .*upgrade the caller", call(url, raw(EVENTS) + " or input()"))
    assert "in time" not in worker.read()
