"""More ZeroMQ clients than a small member can serve. Its memory limit is real. The clients that came first, and those
that read, must keep working."""

import pytest

from conditions import tight_memory
from harness import support, zmtp
from harness.client import rpc
from zeromq import crowd
from zeromq.native_member import KV
from zeromq.store import Store
from zeromq.subscribers import wait_for_history

pytestmark = pytest.mark.isolated
REFUSALS = ("quoral_native_connections_refused_total", "quoral_native_subscribers_refused_total")


@pytest.fixture
def member(build, many_sockets, setup):
    if build.sanitizers:
        pytest.skip("sanitizers need more memory than the limit")
    member = setup.member("--election-timeout=10000", wrapper=tight_memory.new_limit().wrapper)
    assert member.wait_for_log("from the memory limit")["memory-bytes"] == tight_memory.LIMIT_BYTES
    wait_for_history(member, setup.keys)
    yield member
    assert member.alive()


def check_all_work(member, sessions, subscribers):
    assert sessions[0].call(KV + "Put", rpc.PutRequest(key=b"/large", value=bytes(100000))).argument == 0
    assert len(crowd.responsive(sessions)) == len(sessions)
    assert len(crowd.reached(subscribers, Store(member).put(b"/app/last"))) == len(subscribers)


@pytest.mark.ci_only("secured")
def test_idle_clients_fit(setup, member, scale):
    count = scale(1200, hunt=5000)
    subscribers = crowd.connect(crowd.Subscriber, count, member, setup.keys)
    sessions = crowd.connect(crowd.Session, count, member, setup.keys)
    assert len(sessions) == len(subscribers) == count
    check_all_work(member, sessions, subscribers)


@pytest.mark.hunt
def test_clients_beyond_the_budget_are_refused(setup, member):
    subscribers = crowd.connect(crowd.Subscriber, 7500, member, setup.keys)
    sessions = crowd.connect(crowd.Session, 7500, member, setup.keys)
    assert 5000 <= len(sessions) < 7500
    assert sum(map(member.metric, REFUSALS)) == 15000 - len(sessions) - len(subscribers)
    check_all_work(member, sessions, subscribers)
    for one in sessions[-10:]:
        one.close()
    support.wait_until("a new client is served", lambda: crowd.connect(crowd.Session, 1, member, setup.keys))


@pytest.mark.ci_only("secured")
def test_readers_that_stall_cost_the_others_nothing(setup, member, scale):
    """Unbounded, the kernel would hold 1 MB for each session, and the member 8 MB for each subscriber."""
    store, count = Store(member), scale(400, hunt=2000)
    store.put(b"/value", bytes(50000))
    sessions = crowd.connect(crowd.Session, 5, member, setup.keys)
    subscribers = crowd.connect(crowd.Subscriber, 5, member, setup.keys)
    crowd.connect(crowd.Cache, count, member, setup.keys, prefix=b"/bulk/", receive_bytes=4096)
    for stalled in crowd.connect(crowd.Session, count, member, setup.keys, receive_bytes=4096):
        for _ in range(20):
            stalled.begin(KV + "Range", rpc.RangeRequest(key=b"/value"))
    for step in range(1, 21):
        for _ in range(25):
            store.put(b"/bulk/k", bytes(16000))
        assert sessions[0].call(KV + "Put", rpc.PutRequest(key=b"/app/k")).argument == 0
        assert len(zmtp.read_all(subscribers, lambda one, wanted=step: one.changes == wanted)) == len(subscribers)
    assert crowd.kernel_bytes(member) < tight_memory.LIMIT_BYTES / 4
    check_all_work(member, sessions, subscribers)
