"""Heads and the retry mark in the pools and workers of all languages (docs/reference/pool_protocol.md#heads)."""

import pytest
import zmq

from harness.support import wait_until
from services.pool_programs import Launcher, Service, plain_caller
from services.test_pool_scenarios import FAILED, NO_DEADLINE, OK, REPLY, REQUEST, SOCKET, scenario
from services.world import World

NOT_IDEMPOTENT = 2


@pytest.fixture(scope="module")
def launcher(build, new_cluster):
    return Launcher(World(build, new_cluster(size=1, zeromq=True)))


@pytest.fixture
def service(launcher, request):
    return Service(launcher, *request.param)


def answer(socket, extension=b"", code=0):
    """Echoes the next request, and returns its header from the length of the service name on."""
    route, header, *rest = socket.recv_multipart()
    reply = REPLY.pack(b"QRP1", FAILED if code else OK, code, 16, REQUEST.unpack_from(header)[4])
    socket.send_multipart([route, reply + extension, *rest])
    return header[REQUEST.size - 1:]


def name_of(service):
    return bytes([len(service.name)]) + service.name.encode()


@scenario()
def test_a_handler_reads_headers_but_gets_no_path_or_other_method(service):
    worker, caller = service.worker(), service.caller()
    assert caller.request("trace") == "ok None"
    assert caller.head("POST", "-", "Large", "x" * 20000, "TraceParent", "00-1").request("trace 2") == "ok 200 00-1|2"
    assert caller.request("fail") == "failed 5 1 no such café"
    for head in ("GET -", "POST /", "POST ?a"):
        result = caller.head(head).request("refused")
        assert result.startswith("failed 3 0 quoral: not sent") and "--proxy" in result
    assert caller.head("POST - a:b c").request("refused").startswith("failed 3 0 ")
    assert caller.head("POST -").request("trace") == "ok 200 None"
    assert "refused" not in worker.started()


@scenario(workers=SOCKET)
def test_heads_and_the_retry_mark_have_the_documented_layout(service):
    worker, caller = service.plain_worker(zmq.ROUTER, serves_http=True), service.caller()
    caller.head("GET /a?b A x A y").send("job")
    for extension, code in ((b"LOST", 14), (b"HEAD503\0B\0x\0B\0\0\0", 0)):
        assert answer(worker, extension, code) == b"\5/http" + name_of(service) + b"HEADGET\0/a?b\0A\0x\0A\0y\0\0"
    assert caller.receive() == ["ok 503 B=x B= job"]
    for method, flags, mark, attempts in (("HEAD", 0, b"LOST", 3), ("PUT", 1, b"LOST", 3), ("PUT", 0, b"LOST", 1),
                                          ("GET", NOT_IDEMPOTENT, b"LOST", 1), ("GET", 0, b"", 1)):
        caller.head(method, "/").send("why", idempotent=flags)
        for _ in range(attempts):
            answer(worker, mark, 14)
        assert caller.receive() == ["failed 14 1 why"]
    for invalid in (b"", b"HEAD200\0A\0x\r\n\0\0"):
        caller.send("job")
        answer(worker, invalid)
        assert caller.receive()[0].startswith("failed 13 1 ")


@scenario(workers=SOCKET)
def test_a_mixed_service_routes_each_request_by_its_needs(service):
    old = service.plain_worker(zmq.ROUTER, metadata={"zone": "near"})
    new = service.plain_worker(zmq.ROUTER, metadata={"zone": "far"}, serves_http=True)
    caller = service.caller(zone="near", in_flight=1)
    caller.head("GET /").send("first", "waiting")
    caller.head("POST - A x").send("overtaking")
    assert answer(old) == name_of(service)
    assert caller.receive() == ["ok 200 overtaking"]
    for _ in range(2):
        answer(new, b"HEAD201\0\0")
    assert caller.receive(2) == ["ok 201 first", "ok 201 waiting"]
    caller.send("first", "waiting")
    caller.head("GET /").send("overtaking")
    answer(new, b"HEAD201\0\0")
    assert caller.receive() == ["ok 201 overtaking"]


@scenario(workers=SOCKET, only_c_in_ci=True)
def test_a_request_waits_for_an_http_worker_that_is_not_ready(service):
    service.plain_worker(zmq.ROUTER)
    service.plain_worker(zmq.ROUTER, serves_http=True, state="unready")
    caller = service.caller().head("GET /")
    caller.send("job")
    wait_until("the error gives the reason", lambda: "--proxy is ready" in caller.request("brief", 50))
    answer(service.plain_worker(zmq.ROUTER, serves_http=True), b"HEAD200\0\0")
    assert caller.receive() == ["ok 200 job"]


@scenario(workers=SOCKET)
def test_a_worker_that_responds_with_500_is_avoided_but_not_one_with_404(service):
    statuses = {service.plain_worker(zmq.ROUTER, serves_http=True): status for status in (500, 404)}
    caller, seen = service.caller().head("GET /"), []

    def is_avoided():
        caller.send("job")
        worker = zmq.select(list(statuses), [], [])[0][0]
        answer(worker, b"HEAD%d\0\0" % statuses[worker])
        seen.extend(caller.receive())
        return "ok 500 job" in seen and seen[-10:] == ["ok 404 job"] * 10

    wait_until("the pool stops alternating", is_avoided, interval=0)


@scenario(callers=("c",), workers=("c", "python"), only_c_in_ci=True)
def test_a_stale_registration_leads_no_path_to_a_worker_that_would_ignore_it(service):
    worker = service.worker()
    service.register(worker.address(), serves_http=True)
    caller = service.caller()
    assert caller.head("POST - A x").request("hello") == "ok 200 hello"
    caller.head("DELETE /a").send("job")
    caller.wait_for("refusals", 1)
    assert not worker.started()


@scenario(callers=SOCKET)
def test_a_worker_checks_a_head_and_ignores_other_extensions(service):
    socket = plain_caller(zmq.DEALER, service.worker())
    header = REQUEST.pack(b"QRP1", 0, 0, 16, 1, NO_DEADLINE, len(service.name)) + service.name.encode()
    for extension, result in ((b"HEAD", (FAILED, 3)), (b"HEADPOST\0\0a\0\n\0\0", (FAILED, 3)),
                              (b"HEADGET\0/\0\0", (FAILED, 3)), (b"other", (OK, 0))):
        socket.send_multipart([header + extension, b"", b"job"])
        assert REPLY.unpack(socket.recv_multipart()[0])[1:3] == result
