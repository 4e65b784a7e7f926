"""The same requests go to the reference etcd and to the server under test, and every answer is compared.

The named cases are in diff_cases.py, diff_locks.py and diff_members.py. The random script repeats with the same --seed.
"""

import random
import time

import grpc
import pytest

from api import diff_locks  # pylint: disable=unused-import  # adds its cases, as the next one does
from api import diff_members  # pylint: disable=unused-import
from harness import support
from api.diff_canon import rpc
from api.diff_cases import CASES, FRESH_CASES, PROGRESS_FLAG, Both, put, txn
from api.diff_pair import SHORT_TTL, Answer, Pair, error_answer, start_both
from api.diff_script import Script
from api.diff_watch import Recorder, WatchSession, hammer

SMOKE_CASES = {"put_flags", "ends_of_ranges", "old_revisions_after_compaction", "txn_effects_are_seen_in_order",
               "lease_keys_move", "watch_ids_and_intervals", "watch_progress_request", "health_service",
               "locks_are_handed_on_in_order", "elections", "a_learner_comes_and_goes"}
EXPIRY_KEYS = [b"expiring/1", b"expiring/2", b"expiring/3"]


def keep_alive(pair, script):
    """Several ids in one stream; the answers come in order."""
    method = "etcdserverpb.Lease/LeaseKeepAlive"
    ids = [script.lease() for _ in range(script.rng.randint(1, 4))]
    requests = [rpc.LeaseKeepAliveRequest(ID=i) for i in ids]
    calls = (pair.a.stream(method)(iter([r.SerializeToString() for r in requests])),
             pair.b.stream(method)(iter([pair.for_b(r) for r in requests])))
    answers = []
    for call in calls:
        got = []
        try:
            got.extend(Answer("OK", "", data) for data in call)
        except Exception as e:  # pylint: disable=broad-except
            got.append(error_answer(e))
        answers.append(got)
    if len(answers[0]) != len(answers[1]):
        pair.differ("LeaseKeepAlive: number of answers", repr(ids), str(len(answers[0])), str(len(answers[1])))
    for request, a, b in zip(requests, *answers):
        pair.count()
        pair.compare(method, request, a, b)


def grant_and_revoke_short(pair, script):
    """TTLs below the minimum are raised; such leases would end during the run, so they are revoked at once."""
    ttl = script.rng.choice([0, -1, 1, 2, 3, -2 ** 63])
    grant = rpc.LeaseGrantRequest(TTL=ttl, ID=500000 + script.rng.randrange(1000))
    end = time.monotonic() + SHORT_TTL
    pair.call("etcdserverpb.Lease/LeaseGrant", grant)
    pair.call_within(end, "etcdserverpb.Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=grant.ID))


def write(pair, script, session):
    if script.maybe(1):
        grant_and_revoke_short(pair, script)
        return
    method, request = script.write()
    if method.endswith("/Compact"):
        session.settle()
    sent = pair.send(method, request)
    answer, message = pair.receive(sent)
    if method.endswith("/LeaseGrant") and answer.ok and request.ID == 0:
        # The servers chose their own ids: from here on they are one lease to us.
        other = rpc.LeaseGrantResponse.FromString(sent[3].result())
        if other.ID <= 0 or message.ID <= 0:
            pair.differ("a chosen lease id must be positive", request, str(message.ID), str(other.ID))
        pair.lease_ids[message.ID] = other.ID
    script.learn(method, request, message)


def run_script(pair, seed, ops, old):
    """The random part: returns the number of watch events that were compared."""
    rng = random.Random(seed)
    script = Script(rng, old)
    recorder = Recorder(pair.a, pair.canon_a)
    session = WatchSession(pair, script, recorder)
    events = 0
    steps_in_session = 0
    begin = pair.ops
    while pair.ops - begin < ops:
        r = rng.random()
        if r < 0.25:
            sent = [pair.send(*script.read()) for _ in range(rng.randint(4, 16))]
            for one in sent:
                pair.receive(one)
        elif r < 0.85:
            write(pair, script, session)
        elif r < 0.87:
            keep_alive(pair, script)
        elif r < 0.95:
            session.create()
        elif r < 0.975:
            session.cancel()
        elif r < 0.985:
            session.progress()
        elif r < 0.99:
            session.nothing()
        else:
            session.checkpoint()
        steps_in_session += 1
        if steps_in_session > 300 or len(session.watchers) > 16:
            events += session.events()
            session.close()
            session = WatchSession(pair, script, recorder)
            steps_in_session = 0
    events += session.events()
    session.close()
    recorder.stream.close()
    return events


class SharedPair:
    def __init__(self, new_member):
        self.pair = Pair(*start_both(new_member, PROGRESS_FLAG))
        self.is_usable = True  # not after a case has failed: the two stores may differ then


@pytest.fixture(scope="module")
def shared(new_member):
    support.need_current_reference()
    return SharedPair(new_member)


def cases(functions):
    return [pytest.param(f, id=f.__name__, marks=[pytest.mark.smoke] * (f.__name__ in SMOKE_CASES)) for f in functions]


@pytest.mark.asan
@pytest.mark.tsan
@pytest.mark.xdist_group("differential")
@pytest.mark.parametrize("case", cases(f for f in CASES if f not in FRESH_CASES))
def test_case(shared, new_member, case):
    if not shared.is_usable:
        shared = SharedPair(new_member)
    shared.is_usable = False
    case(Both(shared.pair))
    shared.is_usable = True


@pytest.mark.asan
@pytest.mark.tsan
@pytest.mark.parametrize("case", cases(FRESH_CASES))
def test_case_on_fresh_servers(new_member, case):
    support.need_current_reference()
    case(Both(Pair(*start_both(new_member))))


@pytest.mark.asan
@pytest.mark.tsan
def test_random_script(new_member, seed, scale):
    pair = Pair(*start_both(new_member))
    events = run_script(pair, seed, scale(6000, hunt=25000, sanitizer=2500), not support.has_current_reference())
    assert events > 0
    support.count("%d operations, %d watch events" % (pair.ops, events))


@pytest.mark.smoke
@pytest.mark.asan
@pytest.mark.tsan
def test_expired_lease_deletes_its_keys_in_one_revision(new_member):
    pair = Pair(*start_both(new_member))
    lease = 424242
    everything = rpc.RangeRequest(key=b"expiring/", range_end=b"expiring0")

    def call(calls, method, request):
        return calls.unary("etcdserverpb." + method)(request.SerializeToString(), timeout=support.PATIENCE_S)

    def attach_keys(calls):
        """False if the lease has expired before that, which leaves the revision as it was."""
        call(calls, "Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=2, ID=lease))
        try:
            return call(calls, "KV/Txn", txn(success=[put(key, lease=lease) for key in EXPIRY_KEYS]))
        except grpc.RpcError as error:
            assert "lease not found" in error.details()
            return False

    def keys_are_gone(calls):
        left = rpc.RangeResponse.FromString(call(calls, "KV/Range", everything)).count
        assert left in (0, len(EXPIRY_KEYS))
        return left == 0

    for calls in (pair.a, pair.b):
        support.wait_until("the keys are attached to the lease", lambda: attach_keys(calls))
    for calls in (pair.a, pair.b):
        support.wait_until("the keys are deleted", lambda: keys_are_gone(calls))
    assert pair.call("etcdserverpb.KV/Range", everything)[1].header.revision == 3
    pair.call("etcdserverpb.Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=lease, keys=True))


@pytest.mark.asan
@pytest.mark.tsan
def test_watch_from_now_sees_exactly_the_later_puts(new_member, scale):
    pair = Pair(*start_both(new_member))
    rounds = scale(40, hunt=150, sanitizer=20)
    assert hammer(pair.a, pair.canon_a, 4, rounds // 4, "reference") == []
    assert hammer(pair.b, pair.canon_b, 4, rounds, "server") == []
