"""Gap-free caches over ZeroMQ: snapshots, events, marks and repairs, spoken as docs/reference/protocol.md says by a subscriber
written from it alone (native_cache.py), against running members.

Messages are lost on the subscriber's side: at random, and on purpose the last of a revision, and the last of a prefix,
which only a mark can tell. At every mark the cache is compared with Range at its revision.
"""

import collections
import random
import signal
import time

import grpc
import pytest

from harness import support
from harness.cluster import CALM
from harness.native_cache import UNAVAILABLE, Cache, Session, subscription
from harness.native_client import Lost, Refused
from zeromq.store import Store

PROGRESS_S = 0.1
INTERVAL = "--native-progress-interval=%dms" % (PROGRESS_S * 1000)
# More than a leader sends to a member that does not answer: LIMIT_PEER_INFLIGHT_APPENDS and LIMIT_PEER_APPEND_BYTES.
UNHEARD_PUTS, UNHEARD_BYTES = 80, 16 << 10


@pytest.fixture
def member(setup):
    return setup.member(INTERVAL)


@pytest.fixture
def store(member):
    return Store(member)


@pytest.fixture
def cluster(setup):
    return setup.cluster(INTERVAL)


@pytest.fixture
def calm_cluster(setup):
    return setup.cluster(INTERVAL, timing=CALM)


@pytest.mark.smoke
def test_a_cache_equals_the_store(member, store):
    session = Session(member.native)
    store.put(b"/a/1", b"one")
    cache = Cache(session, member.publish, b"/a/")
    assert cache.shown == {b"/a/1": b"one"}, cache.shown
    revision = store.put(b"/a/2", b"two")
    store.expect_fresh(cache, revision)
    revision = store.txn((b"/a/1", None), (b"/a/3", b"three"), (b"/b", b"not ours"), (b"/a/2", b"2"))
    store.expect_fresh(cache, revision)
    assert cache.shown == {b"/a/2": b"2", b"/a/3": b"three"}
    revision = store.delete(b"/a/", prefix=True)
    store.expect_fresh(cache, revision)
    assert cache.shown == {} and cache.snapshots == 1, cache.describe()


@pytest.mark.ci_only("secured")
def test_idle_caches_stay_fresh(member, store):
    begin = time.monotonic()
    cache = Cache(Session(member.native), member.publish, b"/idle/")
    cache.wait("no mark comes", lambda: cache.marks > 0)
    assert cache.interval == PROGRESS_S, cache.interval
    revision = store.put(b"/elsewhere", b"x")
    store.expect_fresh(cache, revision)  # by a mark
    aim = cache.marks + 10
    cache.wait("no more marks come", lambda: cache.marks >= aim)
    assert time.monotonic() - begin > 6 * PROGRESS_S, "they come more often than they should"
    cache.wait("it stays stale", lambda: not cache.is_stale and not cache.leaderless)


@pytest.mark.ci_only("secured")
def test_exact_keys_and_prefixes_differ(member, store):
    session = Session(member.native)
    exact = Cache(session, member.publish, b"/k", exact=True)
    prefix = Cache(session, member.publish, b"/k")
    zero = Cache(session, member.publish, b"/k\0")
    everything = Cache(session, member.publish, b"")
    for key in (b"/k", b"/k\0", b"/k\0\1", b"/kk", b"/k\xff", b"/l", b"\0"):
        revision = store.put(key, b"value of " + key)
    for cache in (exact, prefix, zero, everything):
        store.expect_fresh(cache, revision)
    assert set(exact.shown) == {b"/k"} and set(zero.shown) == {b"/k\0", b"/k\0\1"}
    assert len(prefix.shown) == 5


@pytest.mark.ci_only("secured")
def test_previous_values_come_on_request(member, store):
    store.put(b"/p/a", b"first")
    cache = Cache(Session(member.native), member.publish, b"/p/", previous=True)
    cache.wait("it is not registered", lambda: cache.marks > 0)
    store.put(b"/p/a", b"second")
    store.put(b"/p/b", b"new")
    store.expect_fresh(cache, store.delete(b"/p/a"))
    got = [(key, value, previous) for _, _, key, value, previous in cache.events]
    assert got == [(b"/p/a", b"second", b"first"), (b"/p/b", b"new", None), (b"/p/a", None, b"second")], got


@pytest.mark.asan
@pytest.mark.tsan(tcp=True)
@pytest.mark.ci_only("secured")
def test_large_values_are_fetched(member, store):
    cache = Cache(Session(member.native), member.publish, b"/large/")
    cache.wait("it is not registered", lambda: cache.marks > 0)
    revision = store.put(b"/large/1", b"v" * 1000000)
    store.expect_fresh(cache, revision)
    assert cache.repairs == 1 and cache.snapshots == 1, cache.describe()
    revision = store.put(b"/large/" + b"k" * 20000, b"a key longer than any topic")
    store.expect_fresh(cache, revision)


@pytest.mark.smoke
def test_the_loss_of_a_last_event_shows(member, store):
    """Of a revision: the next event tells. Of the prefix: nothing but a mark does."""
    lose = {"next": None}

    def drop(kind, _, head):
        if kind == "event" and lose["next"] and lose["next"](head):
            lose["next"] = None
            return True
        return False

    cache = Cache(Session(member.native), member.publish, b"/last/", drop=drop)
    cache.wait("it is not registered", lambda: cache.marks > 0)
    repaired = member.metric("quoral_native_gap_repairs_total")
    for i, which in enumerate((lambda head: head[1], lambda head: not head[1], lambda head: True)):
        lose["next"] = which  # the last of its revision, an earlier one, any
        store.txn((b"/last/a%d" % i, b"1"), (b"/other", b"2"), (b"/last/b%d" % i, b"3"), (b"/last/c%d" % i, b"4"))
        revision = store.put(b"/last/d%d" % i, b"5")
        store.expect_fresh(cache, revision)
        assert lose["next"] is None and cache.repairs == i + 1, cache.describe()
    lose["next"] = lambda head: True
    revision = store.put(b"/last/z", b"nothing follows it")
    store.expect_fresh(cache, revision)
    assert cache.repairs == 4 and cache.snapshots == 1 and cache.dropped == 4, cache.describe()
    assert member.metric("quoral_native_gap_repairs_total") == repaired + 4


@pytest.mark.ci_only("secured")
def test_what_is_compacted_takes_a_fresh_snapshot(member, store):
    state = {"deaf": False, "lost": 0}

    def drop(kind, *_):
        state["lost"] += state["deaf"] and kind == "event"
        return state["deaf"]

    cache = Cache(Session(member.native), member.publish, b"/c/", drop=drop)
    cache.wait("it is not registered", lambda: cache.marks > 0)
    before = [member.metric("quoral_native_" + name) for name in ("snapshots_total", "gap_repairs_compacted_total")]
    state["deaf"] = True
    for i in range(5):
        revision = store.put(b"/c/%d" % (i % 3), b"%d" % i)
    store.compact(revision)
    cache.wait("not all events come", lambda: state["lost"] == 5)
    state["deaf"] = False
    store.expect_fresh(cache, store.put(b"/c/9", b"after"))
    assert cache.snapshots == 2, cache.describe()
    after = [member.metric("quoral_native_" + name) for name in ("snapshots_total", "gap_repairs_compacted_total")]
    assert [a - b for a, b in zip(after, before)] == [1, 1], (before, after)


@pytest.mark.ci_only("secured")
def test_bad_requests_are_told(member, store):
    session, native = Session(member.native), support.load_native()
    for text, code in ((b"", 3), (b"X", 3), (b"Ea\0", 3), (b"E" * 5000, 8)):
        for method, request in (("Snapshot", native.SnapshotRequest), ("Events", native.EventsRequest)):
            try:
                list(session.stream("quoral.Native/" + method, request(subscription=text)))
                support.fail("%s of %r is answered" % (method, text[:10]))
            except Refused as e:
                assert e.code == code, e
    try:
        list(session.stream("quoral.Native/Snapshot", native.SnapshotRequest(subscription=b"E", cluster_id=1)))
        support.fail("another cluster's request is answered")
    except Refused as e:
        assert e.code == 9 and "cluster ID mismatch" in e.text, e
    begin = time.monotonic()
    try:
        list(session.stream("quoral.Native/Snapshot", native.SnapshotRequest(subscription=b"E", serializable=True,
                                                                             min_revision=10**9)))
        support.fail("a revision that is not there is answered")
    except Refused as e:
        assert e.code == UNAVAILABLE and "behind" in e.text, e
    assert time.monotonic() - begin > 2
    # Linearizable, the answer is the proof that there is no such revision.
    page = native.SnapshotResponse.FromString(
        session.unary("quoral.Native/Snapshot", native.SnapshotRequest(subscription=b"E/none", min_revision=10**9)))
    assert page.header.revision == store.put(b"/x", b"") - 1


@pytest.mark.ci_only("secured")
def test_both_protocols_answer_the_same(member, store):
    native, session = support.load_native(), Session(member.native)
    before = native.Position(revision=store.put(b"/g/0", b""), sub=0)
    for i in range(50):
        store.put(b"/g/%d" % (i % 7), b"v" * 100000)
    requests = (("Snapshot", native.SnapshotRequest(subscription=subscription(b"/g/"))),
                ("Events", native.EventsRequest(subscription=subscription(b"/g/3", exact=True, previous=True),
                                                after=before)))
    for method, request in requests:
        over_zmq = list(session.stream("quoral.Native/" + method, request))
        over_grpc = list(store.calls.server_stream("quoral.Native/" + method)(request.SerializeToString(), timeout=60))
        assert over_zmq == over_grpc and len(over_zmq) > 0, method


@pytest.mark.ci_only("secured")
def test_who_stops_reading_loses_and_repairs(member, store):
    """More than all queues on the way hold: ZeroMQ drops, and nobody is told. Others are not held up meanwhile."""
    session = Session(member.native)
    stopped = Cache(session, member.publish, b"/q/")
    stopped.wait("it is not registered", lambda: stopped.marks > 0)
    other = Cache(session, member.publish, b"/q/1")
    for i in range(300):
        revision = store.txn(*((b"/q/%d" % ((i * 100 + k) % 5000), b"%d" % i * 700) for k in range(100)))
        other.receive(0)
    store.expect_fresh(other, revision)
    store.expect_fresh(stopped, revision)
    assert stopped.repairs > 0 and stopped.snapshots == 1, stopped.describe()


@pytest.mark.asan
@pytest.mark.tsan(tcp=True)
@pytest.mark.ci_only("secured")
def test_caches_under_load(member, store, seed):
    """Caches of overlapping subscriptions that lose one message in ten; compaction now and then."""
    rng = random.Random(seed)
    session = Session(member.native)
    compared = 0

    def check(cache):
        nonlocal compared
        try:
            content, _ = store.content(cache, cache.revision)
        except grpc.RpcError:
            return  # compacted meanwhile
        compared += 1
        if content != cache.shown:
            support.fail("%r at revision %d: %r, store %r" % (cache.subscription, cache.revision, cache.shown, content))

    caches = [Cache(session, member.publish, key, exact=exact, drop=lambda *_: rng.random() < 0.1)
              for key, exact in ((b"/l/", False), (b"/l/1", False), (b"/l/1", True), (b"/l/2/", False), (b"", False))]
    for cache in caches:
        cache.on_mark = check

    def total(name):
        return sum(getattr(cache, name) for cache in caches)

    end = time.monotonic() + 120
    writes = 0
    compacted = store.put(b"/l/start", b"")
    while total("dropped") < 200 or total("repairs") < 50 or compared < 100:
        if time.monotonic() > end:
            support.fail("too little happens: " + "; ".join(cache.describe() for cache in caches))
        for _ in range(20):
            changes = {}
            for _ in range(rng.randrange(1, 5)):
                key = b"/l/%d" % rng.randrange(4) + (b"/%d" % rng.randrange(5) if rng.random() < 0.7 else b"")
                changes[key] = None if rng.random() < 0.3 else b"%d" % rng.randrange(10**9)
            revision = store.txn(*changes.items())
            writes += 1
        wanted = revision - rng.randrange(300)
        if writes % 200 == 0 and wanted > compacted:
            compacted = wanted
            store.compact(compacted)
        for cache in caches:
            cache.receive(0.01)
    for cache in caches:
        cache.drop = lambda *_: False
        store.expect_fresh(cache, revision)
    support.count("%d transactions, 5 caches: %d messages lost, %d repairs, %d snapshots, compared %d times" % (
        writes, total("dropped"), total("repairs"), total("snapshots"), compared))


@pytest.mark.asan
@pytest.mark.tsan(tcp=True)
@pytest.mark.ci_only("secured")
def test_a_restart_of_the_member(member, store):
    """A cache goes on after it without a snapshot, with what happened meanwhile."""
    cache = Cache(Session(member.native), member.publish, b"/r/")
    cache.wait("it is not registered", lambda: cache.marks > 0)
    store.expect_fresh(cache, store.put(b"/r/1", b"before"))
    member.kill()
    cache.wait("it does not become stale", lambda: cache.is_stale)
    member.start()
    other = Store(member)
    revision = other.put(b"/r/2", b"after")
    cache.attach(Session(member.native), member.publish)
    other.expect_fresh(cache, revision)
    assert cache.snapshots == 1 and cache.shown == {b"/r/1": b"before", b"/r/2": b"after"}, cache.describe()
    cache.wait("it stays stale", lambda: not cache.is_stale)


@pytest.mark.ci_only("open")
def test_a_cluster_that_was_restored(member, store):
    """With another id, or with a lower revision under the same: caches begin anew, and only then go back."""
    content, _ = store.content(Cache(Session(member.native), member.publish, b"/s/"))
    assert content == {}
    for _ in range(20):
        store.put(b"/x", b"")
    data_dir = member.data_dir
    for number in range(2):
        cache = Cache(Session(member.native), member.publish, b"/s/")
        store.put(b"/s/old%d" % number, b"1")
        store.expect_fresh(cache, store.put(b"/s/old%d" % number, b"2"))
        for i in range(10 if number else 0):
            store.expect_fresh(cache, store.put(b"/s/more", b"%d" % i))
        before = (cache.cluster_id, cache.revision)
        member.kill()
        member.data_dir = "%s-%d" % (data_dir, number)
        member.extra.append("--initial-cluster-token=other")  # the second time, too: then the id stays
        member.start()
        store = Store(member)
        new = b"/s/new%d" % number
        store.put(new, b"3")
        cache.attach(Session(member.native), member.publish)
        cache.wait("it does not begin anew", lambda c=cache, key=new: key in c.shown)
        store.expect_equal(cache)
        assert cache.snapshots == 2 and cache.shown == {new: b"3"}, cache.describe()
        assert cache.revision < before[1] and (cache.cluster_id != before[0]) == (number == 0), cache.describe()


# ---- three members ----

@pytest.mark.ci_only("secured")
def test_a_cache_moves_between_members(calm_cluster):
    """To members that are even, behind, and ahead; it neither misses anything nor goes back."""
    m = calm_cluster.members
    stores = [Store(member) for member in m]
    sessions = [Session(member.native) for member in m]
    cache = Cache(sessions[0], m[0].publish, b"/m/")
    highest = 0
    for i in range(12):
        at = i % 3
        revision = stores[(i + 1) % 3].put(b"/m/%d" % (i % 5), b"%d" % i)
        cache.attach(sessions[at], m[at].publish)
        revision = max(revision, stores[(i + 2) % 3].txn((b"/m/x", b"%d" % i), (b"/m/y", b"%d" % i)))
        cache.wait("it does not catch up at %s" % m[at].label, lambda r=revision: cache.revision >= r)
        assert cache.revision >= highest
        highest = cache.revision
        stores[at].expect_equal(cache)
    assert cache.snapshots == 1, cache.describe()
    assert [e[:2] for e in cache.events] == sorted({e[:2] for e in cache.events}), "an event came twice or out of order"


@pytest.mark.ci_only("open")
def test_times_are_the_same_everywhere(calm_cluster):
    """Whichever member tells a revision's time, at once or from history, and whoever leads. It never goes back."""
    cluster = calm_cluster
    members, levels = cluster.members, ['quoral_feature_level{of="%s"}' % of for of in ("process", "cluster")]
    cluster.wait("the feature level has risen", lambda: all(len({m.metric(x) for x in levels}) == 1 for m in members))
    live = [Cache(Session(m.native), m.publish, b"/t/") for m in members]
    late = [Cache(Session(m.native), m.publish, b"/t/", drop=lambda *_: True) for m in members]
    for i in range(12):
        if i % 4 == 0:
            cluster.lead(members[i // 4])
        revision = Store(members[i % 3]).txn((b"/t/a", b"%d" % i), (b"/t/b", b""))
    for cache in live:
        cache.wait("it does not come to revision %d" % revision, lambda c=cache: c.revision >= revision)
    for cache in late:
        cache.repair((revision, 0))
    times = live[0].times
    assert len(times) == 12 and all(cache.times == times for cache in live + late), [c.times for c in live + late]
    if members[0].metric(levels[1]) < 2:
        assert set(times.values()) == {0}, times
    else:
        assert all(abs(t / 1000 - time.time()) < 600 for t in times.values()), times


def put_again(cluster, store, key):
    """After a pause of the leader: whether it still leads, members may find out under the first writes."""
    done = []

    def is_done():
        try:
            done.append(store.put(key, b""))
        except grpc.RpcError:
            return False
        return True

    cluster.wait("the cluster takes a write", is_done)
    return done[0]


@pytest.mark.ci_only("open")
def test_a_member_that_is_behind(cluster):
    """It can't have what its client has seen elsewhere: it says so, and gives it once it can."""
    leader = cluster.leader()
    lagging = [m for m in cluster.members if m is not leader][0]
    store = Store(leader)
    cache = Cache(Session(leader.native), leader.publish, b"/behind/")
    others = [m for m in cluster.members if m is not lagging]
    lagging.pause()
    try:
        for i in range(UNHEARD_PUTS):  # or it would find the rest in its sockets when it goes on
            store.put(b"/unheard/%d" % i, bytes(UNHEARD_BYTES))
        for i in range(20):
            revision = store.put(b"/behind/%d" % i, b"%d" % i)
        store.expect_fresh(cache, revision)
        for m in others:  # what it lacks, nobody can give it now
            m.pause()
    finally:
        lagging.process.send_signal(signal.SIGCONT)
    session = Session(lagging.native)
    behind = Store(lagging)
    _, there = behind.content(cache)
    if there >= revision:
        support.fail("the stopped member has revision %d already" % there)
    shown = dict(cache.shown)
    try:
        cache.attach(session, lagging.publish)
        try:
            cache.snapshot(serializable=True, min_revision=cache.revision)
            support.fail("a snapshot at %d for a cache at %d" % (there, revision))
        except Refused as e:
            assert e.code == UNAVAILABLE and "behind" in e.text, e
        cache.receive(5 * PROGRESS_S)
        assert (cache.shown, cache.revision) == (shown, revision), "it went back"
        assert lagging.metric("quoral_native_behind_total") == 1
    finally:
        for m in cluster.members:
            m.process.send_signal(signal.SIGCONT)
    revision = put_again(cluster, store, b"/behind/new")
    cache.wait("it does not catch up", lambda: cache.revision >= revision)
    behind.expect_equal(cache)
    assert cache.snapshots == 1, cache.describe()


@pytest.mark.ci_only("open")
def test_without_a_leader_marks_say_so(cluster):
    leader = cluster.leader()
    alone = [m for m in cluster.members if m is not leader][0]
    cache = Cache(Session(alone.native), alone.publish, b"/alone/")
    cache.wait("no mark comes", lambda: cache.marks > 0 and not cache.leaderless)
    stopped = [m for m in cluster.members if m is not alone]
    for m in stopped:
        m.process.send_signal(signal.SIGSTOP)
    try:
        cache.wait("marks do not tell", lambda: cache.leaderless)
    finally:
        for m in stopped:
            m.process.send_signal(signal.SIGCONT)
    cache.wait("marks do not tell that there is one again", lambda: not cache.leaderless)


@pytest.mark.hunt
def test_members_die_under_their_caches(cluster, seed, scale):
    """kill -9 and restart, one after the other, while others write; whose member is gone moves to another one."""
    rng = random.Random(seed)
    members = cluster.members
    stores = {member: Store(member) for member in members}
    homes, compared = {}, collections.Counter()

    def settle(cache):
        """At a member that runs; nothing it has is given up."""
        while True:
            home = rng.choice([m for m in members if m.alive()])
            try:
                cache.attach(Session(home.native, timeout=3), home.publish)
                homes[cache] = home
                return
            except Lost:
                pass  # it may be starting

    def check(cache):
        if not homes[cache].alive():
            return
        try:
            content, _ = stores[homes[cache]].content(cache, cache.revision)
        except grpc.RpcError as error:
            assert "future revision" in error.details()
            return  # the cache has moved to a member that is still catching up
        compared[cache] += 1
        if content != cache.shown:
            support.fail("%r at revision %d: %r, store %r" % (cache.subscription, cache.revision, cache.shown, content))

    def turn(cache):
        """Takes what has come. True: its member is gone, it has moved."""
        try:
            cache.receive(0)
        except (Lost, Refused):
            cache.mark_at = 0  # its member does not answer
        if cache.is_stale:
            settle(cache)
            return True
        return False

    def write(member):
        key = b"/d/%d" % rng.randrange(30)
        try:
            return stores[member].txn((key, b"%d" % rng.randrange(10**9)), (key + b"x", b"y"))
        except grpc.RpcError:
            return 0  # no leader now; whether it was written, the store will tell

    caches = [Cache(Session(m.native), m.publish, key) for m, key in zip(members * 2, [b"/d/", b"/d/1"] * 3)]
    for cache, home in zip(caches, members * 2):
        homes[cache], cache.on_mark = home, check
        cache.session.timeout = 3
    moves, revision = 0, 0

    def has_recovered():
        """Each cache has been compared three times since the kill, which takes a live member."""
        nonlocal moves, revision
        revision = max(revision, write(rng.choice([m for m in members if m.alive()])))
        moves += sum(turn(cache) for cache in caches)
        return all(compared[cache] >= 3 and cache.revision > at_kill for cache in caches)

    for victim in members * scale(1, hunt=3):
        victim.kill()
        highest, at_kill = [cache.revision for cache in caches], max(revision, *(c.revision for c in caches))
        compared.clear()
        cluster.wait("all caches follow a live member", has_recovered, interval=0.005)
        assert all(cache.revision >= before for cache, before in zip(caches, highest)), "a cache went back"
        victim.start()
    cluster.wait("the caches have caught up",
                 lambda: [turn(c) for c in caches] and all(c.revision >= revision for c in caches))
    compared.clear()
    for cache in caches:
        cluster.wait("the cache has been compared", lambda c=cache: check(c) or compared[c])
    assert moves >= 6
    assert all(cache.snapshots == 1 for cache in caches), [cache.describe() for cache in caches]
    support.count("6 caches moved %d times from members that died, without a snapshot" % moves)
