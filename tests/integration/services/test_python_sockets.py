"""The Python client's `serve`, `bind` and `connect`, against a real member and plain ZeroMQ sockets."""

import array
import asyncio
import concurrent.futures
import contextlib
import queue
import signal
import subprocess
import sys
import threading
from socket import AF_INET, AF_INET6, gaierror

import pytest
import zmq
import zmq.asyncio

from harness import resources
from harness.program import Program, python_program
from harness.support import PATIENCE_S, wait_until

LONG = 10 * PATIENCE_S  # for drain windows, so that none ends during a test
LOCAL = "tcp://127.0.0.1:*"


@pytest.fixture
def client(member, quoral):
    with quoral.Client(member.native, PATIENCE_S) as client:
        yield client


def new_socket(kind, address=None, **options):
    socket = zmq.Context.instance().socket(kind)
    resources.defer(socket.close, 0)
    for name, value in dict(rcvtimeo=int(PATIENCE_S * 1000), **options).items():
        setattr(socket, name, value)
    if address:
        socket.connect(address)
    return socket


def in_thread(function, *arguments, **options):
    future = concurrent.futures.Future()

    def run():
        try:
            future.set_result(function(*arguments, **options))
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def only_instance(discovery, state="ready"):
    return wait_until("the instance is " + state, lambda: [one for one in discovery if one.state == state])[0]


def serve_async(quoral, member, *arguments, **options):
    async def main():
        async with quoral.aio.Client(member.native, PATIENCE_S) as client:
            await client.serve(*arguments, **options)

    asyncio.run(main())


@pytest.mark.parametrize("flavor", ["threads", "asyncio"])
def test_worker_survives_bad_requests_and_answers_its_backlog(quoral, member, client, flavor, caplog):
    stop, is_busy, gate = (threading.Event() for _ in range(3))

    def handler(body, *more):
        is_busy.set()
        assert gate.wait(PATIENCE_S)
        return {b"none": None, b"half": [b"a", 1]}.get(body, [body.decode("ascii").upper(), *more])

    options = dict(bind=LOCAL, stop=stop, drain=LONG, zone="a", metadata={"version": "2"}, weight=3)
    done = (in_thread(client.serve, "resize", handler, **options) if flavor == "threads"
            else in_thread(serve_async, quoral, member, "resize", handler, **options))
    discovery = client.discover("resize", announce=True)
    instance = only_instance(discovery)
    assert (instance.metadata, instance.weight) == ({"version": "2", "zone": "a"}, 3)
    assert discovery.choose(metadata={"version": "2"}, zone="b") == instance
    assert discovery.choose(metadata={"version": "1"}) is None

    dealer = new_socket(zmq.DEALER, instance.address)
    for frames in ([b"no envelope"], [b"1", b""], [b"2", b"", b"\xff"], [b"3", b"", b"none"], [b"4", b"", b"half"],
                   [b"5", b"", b"a", b"", b"b"], *([b"%d" % i, b"", b"x"] for i in range(100))):
        dealer.send_multipart(frames)
    assert is_busy.wait(PATIENCE_S)
    stop.set()
    gate.set()
    assert dealer.recv_multipart() == [b"5", b"", b"A", b"", b"b"]
    assert [dealer.recv_multipart() for _ in range(100)] == [[b"%d" % i, b"", b"X"] for i in range(100)]
    done.result(PATIENCE_S)
    assert not client.get_all("/services/")
    assert [record.exc_info[0] for record in caplog.records if record.exc_info] == [UnicodeDecodeError, TypeError,
                                                                                    TypeError]


def test_async_handlers_run_concurrently_up_to_the_limit_and_are_cancelled(quoral, member, client):
    async def main():
        started, finish, cancelled = asyncio.Queue(), asyncio.Semaphore(0), []

        async def handler(body):
            started.put_nowait(body)
            try:
                await finish.acquire()
            except asyncio.CancelledError:
                cancelled.append(body)
                raise
            return body

        async with quoral.aio.Client(member.native, PATIENCE_S) as aio:
            task = asyncio.ensure_future(aio.serve("resize", handler, bind=LOCAL, concurrency=2, stop=asyncio.Event()))
            instance = await asyncio.to_thread(only_instance, client.discover("resize"))
            dealer = new_socket(zmq.DEALER, instance.address)
            for body in (b"a", b"b", b"c", b"d"):
                dealer.send_multipart([b"", body])
            assert [await started.get(), await started.get()] == [b"a", b"b"]
            finish.release()
            assert await started.get() == b"c"
            await aio.put("barrier", "")  # gives a fourth handler time to start, if it wrongly could
            task.cancel()
            await asyncio.wait([task])
            assert (sorted(cancelled), dealer.recv_multipart()) == ([b"b", b"c"], [b"", b"a"])
            wait_until("the instance is gone", lambda: not client.get_all("/services/"))

    asyncio.run(asyncio.wait_for(main(), PATIENCE_S))


BUSY_WORKER = """
import quoral, signal, sys

def handler(body):
    print("busy", flush=True)
    return sys.stdin.readline().strip() * 1000000

quoral.Client(sys.argv[1]).serve("resize", handler, bind="tcp://127.0.0.1:*", drain=3600)
print(signal.getsignal(signal.SIGTERM).name, signal.getsignal(signal.SIGINT).__name__)
"""


def test_signals_drain_a_busy_worker_and_its_last_replies_are_flushed(member, client):
    python_program("")  # sets PYTHONPATH
    worker = Program(sys.executable, "-c", "import signal; signal.signal(2, signal.default_int_handler)" + BUSY_WORKER,
                     member.native)
    discovery = client.discover("resize")
    dealer = new_socket(zmq.DEALER, only_instance(discovery).address)
    for _ in range(2):
        dealer.send_multipart([b"", b"x"])
    worker.expect("^busy$")
    worker.signal(signal.SIGTERM)
    only_instance(discovery, "draining")
    worker.signal(signal.SIGINT)
    wait_until("the second signal has deregistered the instance", lambda: not discovery.instances())
    worker.say("first\nsecond\n")
    worker.expect("^SIG_DFL default_int_handler$")
    assert worker.wait() == 0
    assert [dealer.recv_multipart()[1] for _ in range(2)] == [b"first" * 1000000, b"second" * 1000000]


C_CALL_WORKER = """
import ctypes, os, quoral, signal, sys

def handler(body):
    if body == b"fork":
        if not os.fork():
            signal.raise_signal(signal.SIGTERM)
        os.wait()
    else:
        ctypes.CDLL(None).system(b"echo busy; read line")
    return body

quoral.Client(sys.argv[1]).serve("resize", handler, bind="tcp://127.0.0.1:*", drain=3600)
"""


def test_signal_starts_the_drain_during_a_c_call_but_not_from_a_forked_child(member, client):
    python_program("")  # sets PYTHONPATH
    worker = Program(sys.executable, "-c", C_CALL_WORKER, member.native)
    pool = client.pool("resize", heartbeat_timeout=LONG)
    assert pool.request(b"fork") == b"fork"
    future = pool.submit(b"call")
    worker.expect("^busy$")
    discovery = client.discover("resize")
    only_instance(discovery)
    worker.signal(signal.SIGTERM)
    only_instance(discovery, "draining")
    worker.say("done\n")
    assert (future.result(), worker.wait()) == (b"call", 0)


@pytest.mark.parametrize("flavor, concurrency", [("threads", 1), ("threads", 3), ("asyncio", 3)])
def test_errors_deadlines_and_a_drain_while_all_handlers_are_busy(quoral, member, client, flavor, concurrency, caplog):
    stop, gate, started, stats = threading.Event(), threading.Event(), queue.Queue(), quoral.Stats()

    def handler(body):
        if body == b"chosen":
            raise quoral.HandlerError(quoral.Code.NOT_FOUND, "no café")
        if body == b"unexpected":
            raise quoral.Error(quoral.Code.NOT_FOUND, "private")
        if body == b"slow":
            started.put(body)
            assert gate.wait(PATIENCE_S)
        return zmq.Frame(b"%f" % quoral.remaining_time())

    options = dict(bind=LOCAL, stop=stop, drain=LONG, concurrency=concurrency, stats=stats)
    done = (in_thread(client.serve, "resize", handler, **options) if flavor == "threads" else
            in_thread(serve_async, quoral, member, "resize", lambda body: asyncio.to_thread(handler, body), **options))
    pool, other = (client.pool("resize", heartbeat_timeout=LONG) for _ in range(2))
    assert LONG - PATIENCE_S < float(pool.request(array.array("i", [1]), LONG)) < LONG + 1
    assert pool.request(b"", float("inf")) == b"inf"
    assert pool.submit(b"chosen", idempotent=True).exception().args == (quoral.Code.NOT_FOUND, "no café", True)
    error = pool.submit(b"unexpected").exception()
    assert error.code == quoral.Code.UNKNOWN and "private" not in error.text and "private" in caplog.text
    assert (stats.errors, pool.stats.errors, pool.stats.requests) == (2, 2, 4)

    slow = [pool.submit(b"slow") for _ in range(concurrency)]
    for _ in slow:
        started.get(timeout=PATIENCE_S)
    behind = other.submit(b"slow")
    wait_until("the request is handed back", lambda: other.stats.refusals)
    stop.set()
    only_instance(client.discover("resize"), "draining")
    gate.set()
    done.result(PATIENCE_S)
    assert all(future.result() for future in slow)
    if started.empty():  # the only worker also runs its backlog, unless the drain has ended first
        other.close()
        assert not behind.exception().may_have_happened
    else:
        assert behind.result() and started.qsize() == 1


class Abort(BaseException):
    pass


@pytest.mark.parametrize("flavor", ["inline", "threads", "asyncio", "to_thread", "subtask"])
def test_handler_that_exits_fails_only_its_request(quoral, member, client, flavor, caplog):
    errors = {kind.__name__.encode(): kind for kind in (SystemExit, Abort)}
    if flavor != "subtask":  # asyncio ends the loop, as for Ctrl-C
        errors[b"KeyboardInterrupt"] = KeyboardInterrupt
    if flavor not in ("subtask", "to_thread"):
        errors[b"GeneratorExit"] = GeneratorExit

    def handler(body):
        if body in errors:
            raise errors[body]("private")
        return body

    async def subtask(body):
        return await asyncio.gather(asyncio.to_thread(handler, body))

    stop = threading.Event()
    options = dict(bind=LOCAL, stop=stop, drain=LONG, concurrency=1 if flavor == "inline" else 2)
    if flavor in ("inline", "threads"):
        done = in_thread(client.serve, "resize", handler, **options)
    else:
        handlers = {"asyncio": handler, "to_thread": lambda body: asyncio.to_thread(handler, body), "subtask": subtask}
        done = in_thread(serve_async, quoral, member, "resize", handlers[flavor], **options)
    pool = client.pool("resize", heartbeat_timeout=LONG)
    for name in errors:
        error = pool.submit(name).exception()
        assert error.code == quoral.Code.UNKNOWN and "private" not in error.text
        assert ("sys.exit" in error.text) == (name == b"SystemExit")
        assert "%s: private" % name.decode() in caplog.text
    assert pool.request(b"alive") == b"alive"
    stop.set()
    done.result(PATIENCE_S)


INTERRUPTED_WORKER = """
import os, quoral, signal, sys, threading

def handler(body):
    if body == b"fork":
        if not os.fork():
            sys.exit(7)
        return str(os.waitstatus_to_exitcode(os.wait()[1]))
    signal.raise_signal(int(body))

signal.signal(signal.SIGINT, signal.default_int_handler)
signal.signal(signal.SIGTERM, lambda *_: sys.exit(3))
quoral.Client(sys.argv[1]).serve("resize", handler, bind="tcp://127.0.0.1:*", stop=threading.Event())
"""


@pytest.mark.parametrize("number, status", [(signal.SIGTERM, 3), (signal.SIGINT, -signal.SIGINT)])
def test_forked_child_and_signal_handler_can_exit_during_a_request(member, client, number, status):
    python_program("")  # sets PYTHONPATH
    worker = Program(sys.executable, "-c", INTERRUPTED_WORKER, member.native)
    pool = client.pool("resize", heartbeat_timeout=LONG)
    assert pool.request(b"fork") == b"7"
    pool.submit(b"%d" % number)
    assert worker.wait() == status


UNCLOSED_WORKER = """
import asyncio, quoral.aio, sys, zmq.asyncio

async def main():
    async with quoral.aio.Client(sys.argv[1]) as client:
        await client.bind(zmq.asyncio.Context().socket(zmq.PULL), "sink", bind="tcp://127.0.0.1:*")

asyncio.run(main())
"""


def test_program_with_an_unclosed_worker_exits_without_a_traceback(member):
    python_program("")  # sets PYTHONPATH
    done = subprocess.run([sys.executable, "-c", UNCLOSED_WORKER, member.native], capture_output=True, text=True,
                          timeout=PATIENCE_S, check=True)
    assert "Traceback" not in done.stderr


def test_only_allowed_keys_are_served(client):
    (server, secret), friend, stranger = (zmq.curve_keypair() for _ in range(3))
    stop, bodies = threading.Event(), queue.Queue()
    done = in_thread(client.serve, "resize", lambda body: bodies.put(body) or body, bind=LOCAL, stop=stop, drain=0,
                     secret_key=secret, allowed_keys=[friend[0], server.decode()])
    address = only_instance(client.discover("resize")).address
    refused, allowed = (new_socket(zmq.REQ, curve_serverkey=server, curve_publickey=public, curve_secretkey=private)
                        for public, private in (stranger, friend))
    monitor = refused.get_monitor_socket(zmq.EVENT_HANDSHAKE_FAILED_AUTH)
    resources.defer(monitor.close, 0)
    refused.connect(address)
    with contextlib.suppress(zmq.Again):  # once it has been refused, the socket has no peer, and would block forever
        refused.send(b"stranger", zmq.NOBLOCK)
    allowed.connect(address)
    allowed.send(b"friend")
    assert monitor.poll(PATIENCE_S * 1000)
    refused.disable_monitor()
    assert allowed.recv() == b"friend"
    stop.set()
    done.result(PATIENCE_S)
    assert list(bodies.queue) == [b"friend"]


# ---- followed sockets ----

def update_until(follower, *addresses):
    """Polls the follower as a program does, so that it fails if the descriptor is not signaled."""
    poller = zmq.Poller()
    poller.register(follower, zmq.POLLIN)
    while follower.addresses != sorted(addresses):
        assert poller.poll(PATIENCE_S * 1000), follower.addresses
        follower.update()


def test_follower_is_never_writable_and_wakes_a_poller_when_it_closes(client):
    follower = client.connect(new_socket(zmq.SUB), "prices")
    poller = zmq.Poller()
    poller.register(follower)  # POLLIN | POLLOUT
    assert not any(events & zmq.POLLOUT for _, events in poller.poll(0))
    follower.close()
    assert poller.poll(PATIENCE_S * 1000)[0][1] & zmq.POLLIN


def test_ipv6_is_enabled_only_for_names_without_an_ipv4_address(client, monkeypatch):
    answers = {"six.test": [None, [AF_INET6]], "both.test": [[AF_INET6, AF_INET]]}

    def resolve(host, *_, **__):
        families = answers[host].pop(0) if len(answers[host]) > 1 else answers[host][0]
        if families is None:
            raise gaierror("the name does not exist yet")
        return [(family, 0, 0, "", ("::1" if family == AF_INET6 else "127.0.0.1", 0)) for family in families]

    monkeypatch.setattr("socket.getaddrinfo", resolve)
    monkeypatch.setattr("quoral._names.RETRY", 0)
    receiver, connected = new_socket(zmq.PULL), {}
    vars(receiver)["connect"] = lambda address: connected.update({address: receiver.ipv6})
    for host in answers:
        client.put("/services/prices/" + host, '{"address":"tcp://%s:1"}' % host)
    follower = client.connect(receiver, "prices")
    while len(connected) < 2:
        assert zmq.select([follower], [], [], PATIENCE_S)[0]
        follower.update()
    assert (connected, receiver.ipv6) == ({"tcp://[::1]:1": 1, "tcp://127.0.0.1:1": 0}, 0)
    assert follower.addresses == ["tcp://both.test:1", "tcp://six.test:1"]

    for families, is_ipv6 in (([AF_INET6], 1), ([AF_INET6, AF_INET], 0)):
        answers["worker.test"], sender = [families], new_socket(zmq.PUSH)
        vars(sender)["bind"] = lambda _: zmq.Socket.bind(sender, LOCAL)  # keeps the test on loopback
        client.bind(sender, "other", address="tcp://worker.test:*", stop=threading.Event())
        assert (sender.ipv6, sender.tcp_keepalive) == (is_ipv6, 1)


def test_follower_logs_why_no_instance_is_usable(client, monkeypatch, caplog):
    monkeypatch.setattr("quoral._follower.UNUSABLE", 0.01)
    client.put("/services/prices/a", '{"address":"tcp://127.0.0.1:1","weight":0}')
    for name, metadata, why in (("pricse", {}, "the service has no instances"),
                                ("prices", {"version": "2"}, "no instance has the metadata {'version': '2'}"),
                                ("prices", {}, "no instance is ready and has a weight above 0")):
        client.connect(new_socket(zmq.SUB), name, metadata=metadata)
        wait_until(why, lambda: "the socket that follows %s: %s" % (name, why) in caplog.text)


def test_only_serve_and_pools_support_secured_workers(client, caplog):
    client.put("/services/prices/a", '{"address":"tcp://127.0.0.1:1","curve_key":"%s"}' % ("0" * 40))
    client.put("/services/prices/b", '{"address":"tcp://127.0.0.1:2"}')
    update_until(client.connect(new_socket(zmq.SUB), "prices"), "tcp://127.0.0.1:2")
    assert "it is a secured worker; use a pool" in caplog.text
    with pytest.raises(TypeError, match=r"an option of serve\(\) only"):
        client.bind(new_socket(zmq.PUB), "prices", bind=LOCAL, secure=True)


def test_receiver_loses_nothing_that_a_departed_instance_had_sent(client, monkeypatch, caplog):
    monkeypatch.setattr("quoral._follower.CHECK_INTERVAL", 0.001)
    monkeypatch.setattr("quoral._follower.NEGLECT", 0)
    client.put("/services/results/web", '{"address":"http://127.0.0.1:1"}')
    client.put("/services/results/typo", '{"address":"tcp://no such host:1"}')
    sender, receiver, stop = zmq.Context().socket(zmq.PUSH), new_socket(zmq.PULL), threading.Event()
    follower = client.connect(receiver, "results")
    with sender.context, sender, client.bind(sender, "results", bind=LOCAL, stop=stop, drain=LONG) as worker:
        update_until(follower, worker.address)
        for i in range(100):
            sender.send_multipart([b"%d" % i, b"second frame"])
        assert receiver.poll(PATIENCE_S * 1000)
        stop.set()
        wait_until("the drain has ended", lambda: follower.update() or not worker.running())
    checks, poller = 0, zmq.Poller()
    poller.register(follower, zmq.POLLIN)
    while checks < 20:  # far more than an empty socket would need
        checks += len(poller.poll(PATIENCE_S * 1000)) or pytest.fail("the follower has stopped checking")
        follower.update()
    assert [receiver.recv_multipart()[0] for _ in range(100)] == [b"%d" % i for i in range(100)]
    update_until(follower)
    assert caplog.text.count("cannot connect to ") == caplog.text.count("changes have been waiting") == 1


def test_drain_waits_until_the_sender_has_disconnected(quoral, client):
    sender, near, far, old = new_socket(zmq.PUSH, linger=0), *(new_socket(zmq.PULL, rcvhwm=1) for _ in range(3))
    follower = client.connect(sender, "tasks", metadata={"version": "2"}, zone="a")
    workers = [client.bind(socket, "tasks", bind=LOCAL, stop=threading.Event(), zone=zone,
                           metadata={"version": version})
               for socket, zone, version in ((near, "a", "2"), (far, "b", "2"), (old, "a", "1"))]
    assert all(worker.service.wait() for worker in workers)
    update_until(follower, workers[0].address)
    wait_until("the follower has announced itself", lambda: client.get_all("/subscribers/tasks/"))

    for _ in range(500):
        sender.send(bytes(50000))  # more than the kernel buffers, so that some are still queued at the disconnect
    sender.send(b"first frame", zmq.SNDMORE)
    workers[0].service.drain(LONG)
    draining = only_instance(client.discover("tasks"), "draining")
    assert not workers[0].service.wait(quoral.ServiceState.GONE, 0.3)
    assert int(client.get_all("/subscribers/tasks/")[0].value) < draining.revision
    assert zmq.select([follower], [], [], PATIENCE_S)[0]
    sender.send(b"second frame")  # the follower must not disconnect in the middle of a message
    assert follower.addresses == [workers[0].address]
    wait_until("it has moved", lambda: sender.poll(0, zmq.POLLOUT) and follower.addresses == [workers[1].address])
    assert sender.linger == 0
    sender.send(b"next")
    assert [len(near.recv()) for _ in range(500)] == [50000] * 500
    assert near.recv_multipart() == [b"first frame", b"second frame"]
    assert far.recv() == b"next"
    assert workers[0].service.wait(quoral.ServiceState.GONE)


def test_blocking_calls_follow_services_although_the_follower_is_not_kept(client):
    receiver, sender = new_socket(zmq.PULL), new_socket(zmq.PUSH, sndtimeo=int(PATIENCE_S * 1000))
    for socket, name in ((receiver, "first"), (receiver, "second"), (sender, "tasks")):
        client.connect(socket, name)
    for name in ("first", "second"):
        receiving, source = in_thread(receiver.recv_json), new_socket(zmq.PUSH, sndtimeo=int(PATIENCE_S * 1000))
        client.bind(source, name, bind=LOCAL, stop=threading.Event())
        source.send_json(name)
        assert receiving.result(PATIENCE_S) == name
    sending, sink = in_thread(sender.send_multipart, [b"a", b"b"]), new_socket(zmq.PULL)
    client.bind(sink, "tasks", bind=LOCAL, stop=threading.Event())
    assert sink.recv_multipart() == [b"a", b"b"]
    sending.result(PATIENCE_S)

    wait_until("the followers are announced", lambda: len(client.get_all("/subscribers/")) == 3)
    receiver.close(), sender.close()
    wait_until("closing the sockets has withdrawn them", lambda: not client.get_all("/subscribers/"))


def test_event_loop_keeps_a_socket_connected(quoral, member):
    async def main():
        async with quoral.aio.Client(member.native, PATIENCE_S) as client:
            with zmq.asyncio.Context() as context, context.socket(zmq.PUSH) as sender:
                follower = client.connect(sender, "tasks")
                for body in (b"first", b"second"):
                    sending, stop = sender.send(body), asyncio.Event()  # waits, because there is no instance
                    with context.socket(zmq.PULL) as receiver:
                        async with await client.bind(receiver, "tasks", bind=LOCAL, stop=stop, drain=LONG) as worker:
                            await sending
                            assert await receiver.recv() == body
                            stop.set()
                            assert await worker.running()
                            assert await worker.service.wait(quoral.ServiceState.GONE)
                    assert follower.addresses == []

    asyncio.run(asyncio.wait_for(main(), PATIENCE_S))


def test_assigning_a_workers_address_leaves_the_registration_unchanged(quoral, member, client):
    with client.bind(new_socket(zmq.PULL), "sink", bind=LOCAL) as worker:
        registered, worker.address = worker.address, "mine"
        assert worker.service.wait()
        assert worker.address == "mine"
        assert [registered.encode() in kv.value for kv in client.get_all("/services/sink/")] == [True]

    async def main():
        async with quoral.aio.Client(member.native, PATIENCE_S) as aio_client:
            with zmq.asyncio.Context() as context, context.socket(zmq.PULL) as socket:
                async with await aio_client.bind(socket, "sink", bind=LOCAL) as worker:
                    worker.address = "mine"
                    assert worker.address == "mine"

    asyncio.run(main())
