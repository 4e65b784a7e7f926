"""Cancellation, streams, keys and a pool's load, in all languages (docs/reference/pool_protocol.md#controls).

The conventions are those of test_pool_scenarios.py. Workers are secured unless a test opens them. A step that must
happen within a short timeout is repeated until it has, which cannot hide a fault that makes it fail each time.
"""

import hashlib
import itertools
import json
import math
import pathlib
import re
import signal

import pytest
import zmq

from harness.support import wait_until
from services.pool_programs import HOUR_MS, Launcher, new_socket, plain_caller
from services.test_pool_scenarios import (FAILED, HANDLER_ERROR, LOST, NO_DEADLINE, READY, RELEASED, REPLY, REQUEST,
                                          SOCKET, TIMED_OUT, scenario)
from services.test_secured_workers import SecuredService
from services.world import World

CANCELLED = "failed 1"  # a Python future says no more
KIB, MIB = 1 << 10, 1 << 20
NUMBERS = [str(number) for number in range(10_000)]
SHORT_MS = 500
CANCEL, LAST = 8, 4  # a control, and a flag of a request


@pytest.fixture(scope="module")
def launcher(build, new_cluster):
    return Launcher(World(build, new_cluster(size=1, secret=True)))


@pytest.fixture
def service(launcher, request):
    return SecuredService(launcher, *request.param)


secured_and_open = pytest.mark.parametrize("start_worker", [
    pytest.param(SecuredService.secured_worker, id="secured"),
    pytest.param(SecuredService.open_worker, id="open", marks=pytest.mark.hunt)])


def counts(service, *names):
    """These statistics of the service's first worker."""
    _, text = service.members.ctl("service", "stats", service.name, "-w", "json", "--command-timeout=1m")
    return [json.loads(text)[0]["stats"][name] for name in names]


def begun_in_time(caller, job):
    """Returns a stream with a short timeout, whose first piece has been read."""
    def attempt():
        stream = caller.open(job, SHORT_MS)
        return stream.read(1)[1] == "more" and stream

    assert caller.request("hello") == "ok hello"
    return wait_until("a stream begins in time", attempt)


def window(dealer):
    """Asks a worker for its window, as a pool does."""
    dealer.send(REPLY.pack(b"QRP1", READY, 0, 0, 0))
    _, status, _, size, _ = REPLY.unpack(dealer.recv_multipart()[0])
    assert status == READY
    return size


# ---- cancellation ----


@scenario(also_in_ci=[("asyncio", "asyncio")])
def test_a_canceled_job_is_told_if_it_runs_and_never_runs_if_it_waits(service):
    worker, caller = service.secured_worker(), service.caller(in_flight=2)
    caller.send("watch", "sent", "unsent", "kept", idempotent=True)
    worker.wait_for_start("watch")
    caller.cancel(3, 2, 1)
    *canceled, kept = caller.receive(4)
    assert [result.split()[:2] for result in canceled] == [CANCELLED.split()] * 3 and kept == "ok kept"
    assert worker.started() == ["watch", "kept"]
    assert counts(service, "jobs", "cancelled", "errors", "faults", "late") == [2, 1, 0, 0, 0]


@scenario(callers=SOCKET)
@pytest.mark.parametrize("concurrency", [1, 2])
def test_a_last_attempt_that_is_canceled_during_its_delay_never_runs(service, concurrency):
    worker, name, numbers = service.open_worker(concurrency=concurrency), service.name.encode(), itertools.count(1)
    dealer = plain_caller(zmq.DEALER, worker)

    def attempt():
        """The cancellation may also come before the delay, or after it."""
        number = next(numbers)
        header = REQUEST.pack(b"QRP1", 0, LAST, 16, number, NO_DEADLINE, len(name)) + name
        dealer.send_multipart([header, b"", b"job-%d" % number])
        dealer.poll(5)
        dealer.send(REPLY.pack(b"QRP1", CANCEL, 0, 0, number))
        while (reply := REPLY.unpack(dealer.recv_multipart()[0]))[1] == READY:
            pass
        return reply[1:3] == (FAILED, 1) and number

    canceled = wait_until("a job is canceled during its delay", attempt)
    dealer.send_multipart([b"", b"next"])
    worker.wait_for_start("next")
    assert "job-%d" % canceled not in worker.started()


@scenario(only_c_in_ci=True, also_in_ci=[("python", "python")])
@secured_and_open
def test_the_jobs_of_a_caller_that_closes_or_dies_are_canceled_but_no_others(service, start_worker):
    worker = start_worker(service, concurrency=2)
    staying, closing, dying = (service.caller() for _ in range(3))
    staying.send("report")
    worker.wait_for_start("report")
    closing.open("watch")  # a Python pool would wait for the future of `send`
    worker.wait_for_start("watch")
    assert closing.program.end() == 0
    worker.program.expect("^told\n")
    dying.send("watch", "queued")
    worker.wait_for_start("watch")
    dying.program.process.kill()
    worker.program.expect("^told\n")
    worker.release()
    assert int(worker.program.expect(r"^remaining (\d+)\n")[1]) > HOUR_MS / 2
    assert staying.receive() == ["ok report"] and staying.request("next") == "ok next"
    assert worker.started() == ["report", "watch", "watch", "next"]


def check_that_report_continues(service, worker):
    """By the time that the worker notices the end of a later connection, it has noticed that of the first."""
    service.caller_kind = "c"
    later = service.caller()
    later.send("watch")
    worker.wait_for_start("watch")
    later.program.end()
    worker.program.expect("^told\n")
    worker.release()
    assert int(worker.program.expect(r"^remaining (\d+)\n")[1]) > 0


@scenario(callers=SOCKET)
def test_a_plain_caller_cancels_nothing_and_gets_no_piece(service):
    worker = service.open_worker(concurrency=2)
    dealer = plain_caller(zmq.DEALER, worker)
    dealer.send_multipart([b"", b"stream,a,b"])
    worker.program.expect("stream")
    dealer.send_multipart([b"", b"report"])
    dealer.send_multipart([b"", b"next"])
    assert dealer.recv_multipart() == [b"", b"next"]
    worker.wait_for_start("report")
    dealer.close(0)
    check_that_report_continues(service, worker)


@scenario(callers=RELEASED)
def test_a_released_pool_cancels_nothing_and_learns_why_it_gets_no_stream(service):
    worker, caller = service.secured_worker(concurrency=2), service.caller()
    assert re.match("failed 9 1 .*stream", caller.request("stream,a,b"))
    caller.send("report")
    worker.wait_for_start("report")
    caller.program.process.kill()
    caller.program.wait()
    check_that_report_continues(service, worker)


@scenario(workers=RELEASED)
def test_a_released_worker_gets_no_control_and_its_reply_is_a_stream(service):
    worker, caller = service.secured_worker(), service.caller()
    caller.send("report")
    worker.wait_for_start("report")
    caller.cancel(1)
    assert caller.receive()[0].startswith(CANCELLED)
    worker.release()
    assert caller.use(key="k", queue_timeout_ms=HOUR_MS).open("two #0 frames").read() == (["two", "frames"], "ok")
    assert caller.open("fail").read() == ([], HANDLER_ERROR)
    assert worker.started() == ["report", "two", "fail"] and "remaining 0\n" not in worker.program.read()


# ---- streams ----


@scenario(also_in_ci=[("asyncio", "asyncio")])
@secured_and_open
def test_pieces_arrive_at_once_and_in_order_and_end_with_one_result(service, start_worker):
    worker, caller = start_worker(service, concurrency=2), service.caller()
    waiting = caller.open("stream,first,hold,last")
    assert waiting.read(1) == (["first"], "more")
    assert caller.open("stream,100*").read() == (NUMBERS[:100], "ok")
    assert caller.open("stream,a,b,fail").read() == (["a", "b"], HANDLER_ERROR)
    assert caller.open("stream,fail").read() == ([], HANDLER_ERROR)
    assert caller.open("stream,0*").read() == ([], "ok")
    assert caller.open("whole #0 reply").read() == (["whole", "reply"], "ok")
    large = 5 * MIB + 1
    assert caller.open("stream,a,2*%d,z" % large).read() == (["a", "#%d" % large, "#%d" % large, "z"], "ok")
    assert re.match("failed 9 1 .*stream", caller.request("stream,a,b", idempotent=True))
    worker.release()
    assert waiting.read() == (["last"], "ok")
    assert worker.started().count("stream,a,b") == 1


@scenario(only_c_in_ci=True, also_in_ci=[("python", "python")])
def test_closing_a_stream_stops_its_handler_even_while_that_waits_for_credit(service):
    worker, caller = service.secured_worker(), service.caller()
    for job, waits in ("stream,a,watch,b", ""), ("stream,a,1000*65536", "^sending 15\n"):
        stream = caller.open(job)
        assert stream.read(1) == (["a"], "more")
        worker.program.expect(waits)
        stream.close()
        worker.program.expect("^stopped\n")
    assert caller.request("next") == "ok next"
    assert counts(service, "cancelled", "errors", "faults") == [2, 0, 0]


@scenario(only_c_in_ci=True, also_in_ci=[("python", "c")])
def test_a_stream_is_retried_only_before_its_first_piece(service):
    first, caller = service.secured_worker(), service.caller()
    stream = caller.open("stream,hold,a,watch", idempotent=True)
    first.wait_for_start("stream,.*")
    first.program.process.kill()
    second = service.secured_worker()
    second.release()
    assert stream.read(1) == (["a"], "more")
    third = caller.reach(service.secured_worker())
    second.program.process.kill()
    pieces, end = stream.read()
    assert pieces == [] and end.startswith(LOST)
    assert caller.request("next") == "ok next" and third.started() == ["next"]


@scenario(only_c_in_ci=True, also_in_ci=[("python", "python")])
def test_an_unread_stream_stops_at_its_credit_and_delays_no_other(service):
    worker, caller = service.secured_worker(concurrency=2), service.caller()
    unread = caller.open("stream,100*%d" % (64 * KIB))
    worker.program.expect("^sending 15\n")
    assert caller.open("stream,20*%d" % (100 * KIB)).read() == (["#%d" % (100 * KIB)] * 20, "ok")
    assert caller.request("next") == "ok next"
    assert worker.program.read().count("sending ") <= 20 + 17
    assert unread.read() == (["#%d" % (64 * KIB)] * 100, "ok")


@scenario(only_c_in_ci=True, also_in_ci=[("python", "python")])
@pytest.mark.parametrize("pause_ms", [2 * SHORT_MS, pytest.param(4000, marks=pytest.mark.hunt, id="overdue")])
def test_a_stream_that_waits_for_its_reader_has_no_deadline(service, pause_ms):
    worker, caller = service.secured_worker(), service.caller()

    def survives_a_pause():
        stream = begun_in_time(caller, "stream,a,2*%d,z" % MIB)
        caller.request("waits", pause_ms)
        is_failing = worker.registration().get("failing")
        return stream.read() == (["#%d" % MIB] * 2 + ["z"], "ok") and not is_failing

    wait_until("a stream outlasts its timeout", survives_a_pause)


@scenario(only_c_in_ci=True, also_in_ci=[("asyncio", "asyncio")])
def test_open_streams_can_use_all_handlers_whatever_the_pools_in_flight(service):
    service.secured_worker(concurrency=5)
    caller = service.caller(in_flight=2)
    for _ in range(4):
        assert caller.open("stream,a,watch").read(1) == (["a"], "more")
    assert caller.request("hello") == "ok hello"
    assert counts(service, "busy") == [4]


@scenario(only_c_in_ci=True, also_in_ci=[("c", "python")])
def test_a_stream_whose_handler_returns_after_the_deadline_fails(service):
    worker, caller = service.secured_worker(), service.caller()
    pieces, end = begun_in_time(caller, "stream,a,watch").read()
    assert pieces == [] and end.startswith("failed 4 1 ")
    worker.program.expect("^told\n")


@scenario(only_c_in_ci=True, also_in_ci=[("c", "python")])
@secured_and_open
def test_no_piece_is_lost_while_the_caller_is_stopped(service, start_worker, directory):
    """A large reply fills the connection first, so that 10,000 pieces wait in the worker."""
    worker, caller, gate = start_worker(service, concurrency=2), service.caller(), pathlib.Path(directory, "gate")
    stream = caller.open("stream,a,%s,10000*,1*100,10000*" % gate)
    assert stream.read(1) == (["a"], "more")
    caller.send("report #%d" % (12 * MIB))
    worker.wait_for_start("report")
    caller.program.signal(signal.SIGSTOP)
    worker.release()
    worker.program.expect("^remaining ")
    gate.touch()
    worker.program.expect("^sending 0\n")
    caller.program.signal(signal.SIGCONT)
    assert stream.read() == ([*NUMBERS, "#100", *NUMBERS], "ok")
    assert caller.receive() == ["ok report|#%d" % (12 * MIB)]


@scenario(only_c_in_ci=True, also_in_ci=[("c", "python")])
def test_a_drain_lets_a_stream_finish_within_its_timeout(service):
    worker, caller = service.secured_worker(drain=1), service.caller()
    stream = caller.open("stream,a,hold,100*")
    assert stream.read(1) == (["a"], "more")
    service.wait_for_announcement()
    worker.terminate()
    wait_until("the drain starts", lambda: worker.registration().get("state") == "draining")
    assert caller.request("late", 1500).startswith("failed 4 0 ")  # this outlasts the drain window
    worker.release()
    assert stream.read() == (NUMBERS[:100], "ok") and worker.program.wait() == 0


@scenario(only_c_in_ci=True, also_in_ci=[("c", "python")])
def test_a_drain_ends_an_endless_stream_with_an_error(service):
    worker, caller = service.secured_worker(drain=1), service.caller()

    def stalled():
        stream = begun_in_time(caller, "stream,a,1000*%d" % MIB)
        caller.request("late", 2 * SHORT_MS)
        return sample(caller.metrics(), "running_requests") == 1 and stream

    stream = wait_until("a stream has used its credit in time", stalled)
    worker.terminate()
    assert worker.program.wait() == 0 and "stopped\n" in worker.program.read()
    pieces, end = stream.read()
    assert pieces == ["#%d" % MIB] and re.match("failed 14 1 .*drain", end)


# ---- choosing a worker ----


def ranking(key, weights):
    """The instances in their order for a key, as docs/reference/pool_protocol.md defines it."""
    def digest(text):
        return int.from_bytes(hashlib.sha256(text.encode()).digest()[:8], "big")

    def score(instance):
        x = digest(key) ^ digest(instance)
        for factor in 0xff51afd7ed558ccd, 0xc4ceb9fe1a85ec53:
            x = (x ^ x >> 33) * factor % 2**64
        return weights[instance] / -math.log((((x ^ x >> 33) >> 12) + 0.5) / 2**52)

    return sorted(weights, key=score, reverse=True)


def test_the_ranking_of_these_tests_is_that_of_the_manual():
    assert ranking("alice", dict.fromkeys(["w1", "w2", "w3", "w4"], 1)) == ["w4", "w1", "w3", "w2"]


@scenario(workers=SOCKET)
@pytest.mark.parametrize("cycle", [pytest.param([1], marks=pytest.mark.hunt), [1, 2, 10, 1000]],
                         ids=["equal", "weighted"])
def test_keys_follow_the_documented_hash_among_200_workers(service, cycle):
    router, weights = new_socket(zmq.ROUTER), dict(zip(("w%d" % i for i in range(200)), itertools.cycle(cycle)))
    prefix, keys = "/services/%s/" % service.name, ["user-%d" % i for i in range(80)] + ["café"]
    for instance, weight in weights.items():
        router.bind("tcp://127.0.0.1:*")
        service.world.put(prefix + instance, json.dumps({"address": router.last_endpoint.decode(), "weight": weight}))
    caller = service.caller()

    def follows_the_ranking():
        for key in keys:
            caller.use(key=key).start_call("hello")
        for _ in keys:
            router.send_multipart(router.recv_multipart())
        return [caller.called()[0] for _ in keys] == [ranking(key, weights)[0] for key in keys]

    wait_until("every key reaches its worker", follows_the_ranking)  # a request waits only 500 ms for a connection
    gone = ranking(keys[0], weights)[0]
    service.members.ctl("del", prefix + gone)
    del weights[gone]
    wait_until("only the keys of that worker move", follows_the_ranking)


@scenario(workers=["c"])
def test_a_key_goes_to_the_next_worker_while_its_own_is_full(service):
    workers = {worker.instance: worker for worker in (service.secured_worker() for _ in range(3))}
    caller = service.caller()
    for worker in workers.values():
        caller.reach(worker)
    order = ranking("alice", dict.fromkeys(workers, 1))

    def instance_of_next_call():
        caller.start_call("hello")
        return caller.called()[0]

    caller.use(key="alice")
    for instance in order[:2]:
        wait_until("the key reaches " + instance, lambda: instance_of_next_call() == instance)  # noqa: B023
        caller.send("hold")
        workers[instance].wait_for_start("hold")
    assert instance_of_next_call() == order[2]
    workers[order[0]].release()
    assert caller.receive() == ["ok hold"]
    wait_until("the key returns", lambda: instance_of_next_call() == order[0])


@scenario(only_c_in_ci=True, also_in_ci=[("python", "c")])
def test_a_queue_timeout_fails_only_requests_that_no_worker_has_taken(service):
    caller = service.caller().use(queue_timeout_ms=50)
    not_taken = re.compile("failed 4 0 quoral: not sent: .*no worker took it within 50 ms: ").match
    assert not_taken(caller.request("early"))
    worker = caller.use().reach(service.secured_worker())
    caller.use(queue_timeout_ms=SHORT_MS)
    wait_until("a job outlasts its queue timeout", lambda: caller.request("watch", 2 * SHORT_MS)[:9] in (
        "ok watch", TIMED_OUT[:9]) and worker.started())
    caller.use().send("hold")
    worker.wait_for_start("hold")
    assert not_taken(caller.use(queue_timeout_ms=50).request("behind"))
    assert not_taken(caller.open("stream,behind").read()[1])
    worker.release()
    assert caller.receive() == ["ok hold"] and caller.use().request("next") == "ok next"
    assert not [job for job in worker.started() if "behind" in job or job == "early"]


@scenario(workers=["c"])
def test_two_requests_of_40_mb_fit_into_a_pool(service):
    caller = service.caller()
    caller.send("size #40000000", "size #40000001")
    wait_until("both wait", lambda: caller.queued()[0] == 2)
    service.secured_worker()
    assert caller.receive(2) == ["ok 40000000", "ok 40000001"]


@pytest.mark.hunt
@scenario(workers=SOCKET)
def test_a_pool_with_256_mib_refuses_at_once(service):
    caller = service.caller()
    caller.send(*["size #40000000"] * 6)
    assert caller.request("size #40000000").startswith("failed 8 0 ")
    assert 'code="RESOURCE_EXHAUSTED"} 1\n' in caller.metrics()
    caller.cancel(1)
    assert caller.receive()[0].startswith(CANCELLED)
    assert caller.request("size #40000000", 20).startswith("failed 4 0 ")


@scenario(only_c_in_ci=True, also_in_ci=[("python", "c")])
def test_a_large_request_is_uploaded_to_only_one_of_the_busy_workers(service):
    caller = service.caller()
    busy = [service.open_worker() for _ in range(3)]
    for worker in busy:
        caller.reach(worker)
    for worker in busy:
        dealer = plain_caller(zmq.DEALER, worker)
        assert window(dealer) > 0
        dealer.send_multipart([b"", b"hold"])
        worker.wait_for_start("hold")
        wait_until("the worker is full", lambda: window(dealer) == 0)  # noqa: B023
    before = caller.stats().refusals
    caller.send("size #%d" % (2 * MIB))
    caller.wait_for("refusals", before + 1)
    service.secured_worker()
    assert caller.receive() == ["ok %d" % (2 * MIB)] and caller.stats().refusals == before + 1


# ---- seeing the load ----


def sample(text, name):
    return float(re.search(r"^quoral_pool_%s\{.*\} (.*)" % name, text, re.M)[1])


def without_times(text):
    return re.sub(r'^(quoral_pool_(oldest.*|.*_sum.*|.*le="[\d.]+"\})) [\d.]+$', r"\1", text, flags=re.M)


@scenario(workers=["c"])
def test_a_pool_reports_its_load_with_the_same_text_as_in_c(service):
    first = service.caller()
    first.start_call("hello")
    worker = service.secured_worker(version='v"2')
    instance, queue_us = first.called()
    assert instance == worker.instance and 0 < queue_us <= first.stats().queue_us

    def metrics_under_load():
        caller = service.caller(in_flight=1, version='v"2')
        assert caller.request("hello") == "ok hello"
        assert caller.request("fail") == HANDLER_ERROR and caller.open("two pieces").read()[1] == "ok"
        caller.send("hold", "second", "third", "canceled")
        worker.wait_for_start("hold")
        caller.cancel(4)
        assert caller.receive()[0].startswith(CANCELLED) and caller.request("late", 50).startswith("failed 4 0")
        queued, oldest_us = caller.queued()
        text = caller.metrics()
        assert queued == 2 and sample(text, "oldest_queued_seconds") * 1e6 + 1 >= oldest_us >= 45_000
        worker.release()
        assert caller.receive(3) == ["ok hold", "ok second", "ok third"]
        assert caller.queued() == (0, 0)
        return text

    text = metrics_under_load()
    assert [sample(text, name) for name in ("queued_requests", "running_requests", "queue_seconds_count",
                                            "request_seconds_count")] == [2, 1, 5, 5]
    assert sample(text, "request_seconds_sum") >= sample(text, "queue_seconds_sum") >= 0.045
    labels = 'service="%s",metadata="version=v\\"2"' % service.name
    assert re.findall(r'^quoral_pool_requests_total\{%s,code="(\w+)"\} (\d+)' % re.escape(labels), text, re.M) == [
        ("OK", "2"), ("CANCELLED", "1"), ("DEADLINE_EXCEEDED", "1"), ("NOT_FOUND", "1")]
    if service.caller_kind != "c":
        service.caller_kind = "c"
        assert without_times(text) == without_times(metrics_under_load())


@scenario(callers=["c"])
def test_a_worker_is_failing_once_most_of_its_jobs_are_faults(service):
    """No two faults follow each other, and a deliberate error counts neither way."""
    worker, caller = service.secured_worker(), service.caller()
    for job in ["raise", "fail", "hello"] * 10:
        caller.request(job)
    assert counts(service, "errors", "faults") == [20, 10] and not worker.registration().get("failing")
    for job in "raise", "raise":
        caller.request(job)
    wait_until("the worker is failing", lambda: worker.registration().get("failing"))
