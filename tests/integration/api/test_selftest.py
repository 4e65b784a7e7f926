"""The tests' own test: each of these lies must be caught. Everything runs against the reference, which does not lie;
the lie is told between it and the checker.
"""

import copy
import random
import types

import pytest

from api import diff_watch
from harness import support
from api.diff_canon import rpc
from api.diff_cases import Both
from api.diff_pair import Answer, Diverged, Pair
from api.diff_script import Script
from api.selftest_history import ORDER_LIES, WATCHES, Story
from harness.cluster_history import Watcher
from harness.cluster_load import Member
from harness.load import Ledger, Load

pytestmark = pytest.mark.xdist_group("selftest")


def each_lie(lies):
    return pytest.mark.parametrize("lie", lies, ids=lambda lie: lie.__name__)


# ---- the ledger of the crash tests: what the load remembers is changed, as if the server had done otherwise ----


def plain_puts(w):
    return [i for i, (_, events) in enumerate(w.acked) if len(events) == 1 and events[0][0] == 0]


def lie_revision(w, rng):
    i = rng.choice(plain_puts(w)[:-1])
    w.acked[i] = (w.acked[i][0] + 100000, w.acked[i][1])


def lie_swapped(w, rng):
    i, j = rng.sample(plain_puts(w), 2)
    (r, a), (s, b) = w.acked[i], w.acked[j]
    w.acked[i], w.acked[j] = (s, a), (r, b)


def lie_value(w, rng):
    i = rng.choice(plain_puts(w))
    kind, key, value = w.acked[i][1][0]
    w.acked[i] = (w.acked[i][0], [(kind, key, value + b"x")])


def lie_twice(w, rng):
    i = rng.choice(plain_puts(w))
    w.acked.append(w.acked[i])


def lie_lost(w, _):
    w.acked.append((w.acked[-1][0] + 10 ** 6, [(0, b"lost", b"")]))


def lie_never_sent(w, rng):
    del w.acked[rng.randrange(len(w.acked))]


def lie_half_txn(w, rng):
    i = rng.choice([i for i, (_, events) in enumerate(w.acked) if len(events) == 3])
    w.acked[i] = (w.acked[i][0], w.acked[i][1] + [(0, b"the fourth", b"")])


def lie_old_revision(w, rng):
    i = rng.randrange(len(w.acked))
    w.acked[i] = (1, w.acked[i][1])


def lie_delete(w, rng):
    i = rng.choice([i for i, (_, events) in enumerate(w.acked) if events[0][0] == 1])
    w.acked[i] = (w.acked[i][0], [(0, w.acked[i][1][0][1], b"")])


LEDGER_LIES = [lie_revision, lie_swapped, lie_value, lie_twice, lie_lost, lie_never_sent, lie_half_txn, lie_old_revision,
               lie_delete]


@pytest.fixture(scope="module")
def loaded(new_member):
    """A reference server, and the load that has written to it."""
    server = new_member(binary=support.reference()[1])
    work = Load(server.client_port, "s", 1, writers=1).start()
    work.wait_for(600)
    work.stop()
    work.join()
    return server, work


def test_ledger_accepts_the_truth(loaded):
    server, work = loaded
    Ledger().check(server.target, work)


@each_lie(LEDGER_LIES)
def test_ledger_catches(loaded, seed, lie):
    server, work = loaded
    writer = copy.copy(work.writers[0])
    writer.acked = list(writer.acked)
    lie(writer, random.Random(seed))
    with pytest.raises(pytest.fail.Exception, match="revision|acknowledged"):
        Ledger().check(server.target, types.SimpleNamespace(writers=[writer]))


# ---- the comparison: one answer of the second server is changed on its way ----


def decoded(kind):
    def change(function):
        def lie(answer):
            m = kind.FromString(answer.data)
            return Answer("OK", "", m.SerializeToString()) if function(m) else None
        lie.__name__ = function.__name__
        return lie
    return change


@decoded(rpc.RangeResponse)
def drop_a_record(m):
    if not m.kvs:
        return False
    del m.kvs[0]
    return True


@decoded(rpc.RangeResponse)
def change_a_value(m):
    if not m.kvs or not m.kvs[-1].value:
        return False
    m.kvs[-1].value += b"x"
    return True


@decoded(rpc.RangeResponse)
def swap_two_records(m):
    if len(m.kvs) < 2 or m.kvs[0].mod_revision == m.kvs[1].mod_revision:
        return False
    a, b = rpc.RangeResponse.FromString(m.SerializeToString()).kvs[:2]
    m.kvs[0].CopyFrom(b)
    m.kvs[1].CopyFrom(a)
    return True


@decoded(rpc.RangeResponse)
def change_the_count(m):
    m.count += 1
    return True


@decoded(rpc.RangeResponse)
def flip_more(m):
    m.more = not m.more
    return True


@decoded(rpc.RangeResponse)
def change_the_header(m):
    m.header.revision -= 1
    return True


@decoded(rpc.RangeResponse)
def another_member(m):
    m.header.member_id += 1
    return True


def another_text(answer):
    return Answer(answer.code, answer.text + ".", b"") if not answer.ok else None


def another_code(answer):
    return Answer("UNKNOWN", answer.text, b"") if not answer.ok else None


ANSWER_LIES = [drop_a_record, change_a_value, swap_two_records, change_the_count, flip_more, change_the_header,
               another_member, another_text, another_code]


@pytest.fixture(scope="module")
def references(new_member):
    return [new_member(binary=support.reference()[1]) for _ in range(2)]


@pytest.fixture
def pair(references):
    return Pair(*references)


@each_lie(ANSWER_LIES)
def test_comparison_catches(pair, lie):
    both = Both(pair)
    both.put(b"a")
    both.put(b"b")
    key = b"" if lie in (another_text, another_code) else b"a"  # an empty key is an error
    both.get(key, b"c")
    compare = pair.compare
    pair.compare = lambda method, request, a, b: compare(method, request, a, lie(b))
    with pytest.raises(Diverged):
        both.get(key, b"c")


# ---- watches: one response of the second server is changed on its way ----


def lose_an_event(m):
    del m.events[0]


def double_an_event(m):
    m.events.add().CopyFrom(m.events[-1])


def change_an_event(m):
    m.events[0].kv.value += b"x"


def header_too_small(m):
    m.header.revision = m.events[-1].kv.mod_revision - 1


def put_is_delete(m):
    m.events[0].type = 1 - m.events[0].type


def wrong_watcher(m):
    m.watch_id += 1000


def marked_as_fragment(m):
    m.fragment = True


WATCH_LIES = [lose_an_event, double_an_event, change_an_event, header_too_small, put_is_delete, wrong_watcher,
              marked_as_fragment]


@each_lie(WATCH_LIES)
def test_watch_comparison_catches(pair, monkeypatch, lie):
    script = Script(None)
    session = diff_watch.WatchSession(pair, script, diff_watch.Recorder(pair.a, pair.canon_a))
    session.create(rpc.WatchCreateRequest(key=b"watched"))

    def write():
        script.revision = Both(pair).put(b"watched").header.revision

    write()
    session.checkpoint()
    told = []
    take = session.b.take

    def take_a_lie(m):
        lie(m)
        take(m)
        told.append(m)

    session.b.take = take_a_lie
    write()
    assert session.b.wait(lambda: told)
    assert session.a.wait(lambda: len(session.a.events[0]) == 2)
    session.recorder.upto(script.revision)
    monkeypatch.setattr(diff_watch, "PATIENCE", 0.01)  # everything has arrived, and some lies show as a missing event
    with pytest.raises(Diverged):
        session.checkpoint()


# ---- the history of a cluster ----


def test_order_check_accepts_the_truth(seed):
    rng = random.Random(seed)
    for _ in range(10):
        assert not Story(rng).check()


@each_lie(ORDER_LIES)
def test_order_check_catches(lie):
    rng = random.Random(1)
    for _ in range(10):
        story = Story(rng)
        lie(story, rng)
        assert story.check()


@pytest.mark.parametrize("responses, is_right", WATCHES, ids=str)
def test_watcher_notices_gaps_and_duplicates(responses, is_right):
    watcher = Watcher(Member("m", 1))
    for revisions in responses:
        message = rpc.WatchResponse()
        for revision in revisions:
            message.events.add().kv.mod_revision = revision
        if not watcher.take(message):
            break
    assert (watcher.error is None) == is_right, watcher.error
