"""The member's side of "State and changes" (docs/reference/protocol.md): frames, permissions and memory. The unit tests
cover slow subscribers and compactions."""

import base64
import collections
import json
import os
import random
import signal
import time

import pytest
import zmq

from conditions import tight_memory
from harness import native_client as nc
from harness import released, support, zmtp
from harness.secret_cluster import curve_keys
from security.test_publish_rights import Site
from zeromq import crowd
from zeromq.store import Store
from zeromq.subscribers import start_without_history, wait_for_history

MB = 1000000
INTERVAL = "--native-progress-interval=100ms"
MARK = "data:;base64,"


@pytest.fixture(params=["W", "J"])
def space(request):
    return request.param.encode()


def bytes_of(text):
    return base64.b64decode(text[len(MARK):], validate=True) if text.startswith(MARK) else text.encode()


def as_frames(frame):
    """Yields the messages of a J frame as W would send them."""
    topic, star, body = frame.partition(b"*")
    messages = json.loads(body.decode())
    assert len(body) < 65 << 10 or [len(message["changes"]) for message in messages] == [1]
    for message in messages:
        frames = [topic + star, *map(str.encode, (message["kind"], message["revision"], " ".join(message["link"])))]
        for key, value in message["changes"]:
            frames += [b"delete" if value is None else b"put", bytes_of(key), bytes_of(value or "")]
        yield frames


class Reader:
    """A subscriber of one member. An XSUB socket does not filter, so it shows everything that the member sends."""

    def __init__(self, member, *subscriptions, curve=None, awaits_history=True):
        if awaits_history:
            wait_for_history(member)
        self.messages = collections.deque()
        self.socket = nc.new_socket(zmq.XSUB, curve)
        self.socket.rcvtimeo = int(support.PATIENCE_S * 1000)
        self.socket.connect(member.publish)
        for subscription in subscriptions:
            self.socket.send(b"\1" + subscription)

    def next(self):
        if not self.messages:
            frames = self.socket.recv_multipart()
            self.messages += as_frames(*frames) if frames[0][:1] == b"J" and len(frames) != 2 else [frames]
        return self.messages.popleft()

    def receive(self):
        """Returns the next message that is no progress notification."""
        end = time.monotonic() + support.PATIENCE_S
        while (frames := self.next())[1] == b"progress":
            assert time.monotonic() < end, "the member sends nothing but progress notifications"
        return frames

    def update(self):
        """Returns the kind, the revision and the changes of the next state or revision, and its number of parts."""
        _, kind, revision, _, *changes = self.receive()
        parts = 1
        while not revision:
            _, later, revision, _, *more = self.receive()
            assert later == b"changes"
            changes += more
            parts += 1
        return kind, int(revision), changes, parts


def test_a_state_and_then_changes_of_any_size(setup, space):
    member = setup.member(INTERVAL)
    store, large = Store(member), os.urandom(1500000)
    keys = [b"/a/%04d" % i for i in range(6000)]
    for first in range(0, len(keys), 100):
        store.txn(*((key, b"v") for key in keys[first:first + 100]))
    revision = store.put(b"/a/large", large)
    reader = Reader(member, space + b"/a/*")
    *state, parts = reader.update()
    puts = [x for key in keys for x in (b"put", key, b"v")]
    assert state == [b"state", revision, [*puts, b"put", b"/a/large", large]]
    assert parts > 2
    store.put(b"/other")
    revision = store.txn((b"/a/large", None), (b"/a/\0*", b""))
    assert reader.update() == (b"changes", revision, [b"delete", b"/a/large", b"", b"put", b"/a/\0*", b""], 1)
    revision = store.put(b"/a/large", large)
    assert reader.update() == (b"changes", revision, [b"put", b"/a/large", large], 1)
    revision = store.delete(b"/a/", prefix=True)
    *changes, parts = reader.update()
    deleted = (b"/a/\0*", *keys, b"/a/large")
    assert changes == [b"changes", revision, [x for key in deleted for x in (b"delete", key, b"")]]
    assert parts > 1
    revision = store.put(b"/other")
    while (frames := reader.next())[2] != b"%d" % revision:
        assert frames[1] == b"progress"
    assert frames[1] == b"progress" and len(frames) == 4


def test_json_has_text_as_text_and_keeps_any_bytes(member, seed):
    store, rng = Store(member), random.Random(seed)
    pieces = [b"a", b'"', b"\\", b"*", b"[", b"\t\r\n", b"\x7f", *map(str.encode, "\u00fc\u2028\ufffd\U0001f600"),
              MARK.encode(), b"\0", b"\x1f", b"\xff", b"\xc3", b"\xc0\x80", b"\xed\xa0\x80", b"\xf4\x90\x80\x80"]

    def spelled(data):
        text = data.decode(errors="ignore")
        is_text = text.encode() == data and all(c >= " " or c in "\t\r\n" for c in text) and not text.startswith(MARK)
        return text if is_text else MARK + base64.b64encode(data).decode()

    for prefix, topic in ((b"/", b"J/*"), (b'*\0\xff"[%', b'J%2A\0\xff"[%25*')):
        reader, other = Reader(member, topic), Reader(member, b"W" + topic[1:])
        assert reader.update() == other.update()
        values = pieces + [b"".join(rng.choices(pieces, k=rng.randrange(5))) for _ in range(100)]
        puts = dict(zip((prefix + key for key in values), rng.sample(values, len(values)))).items()
        store.txn(*puts)
        while not (changes := json.loads((frame := reader.socket.recv()).removeprefix(topic))[0]["changes"]):
            pass
        assert changes == [[spelled(key), spelled(value)] for key, value in puts]
        assert next(as_frames(frame))[4:] == other.receive()[4:]


def test_json_keeps_a_special_byte_at_any_offset(member):
    """The member checks plain text in blocks."""
    store, reader = Store(member), Reader(member, b"J/*")
    reader.update()
    for special in (b'"', b"\\", b"\x1f", b"\x80"):
        values = [(b"a" * at + special).ljust(size, b"a") for size in (16, 17, 32, 50) for at in range(size)]
        store.txn(*((b"/%d" % i, value) for i, value in enumerate(values)))
        assert reader.update()[2][2::3] == values


@pytest.mark.hunt
def test_w_has_the_frames_of_the_last_release(build, new_cluster, seed):
    cluster = new_cluster("--native-progress-interval=1m", binary=released.version(released.NEWEST).server,
                          zeromq=True, start=False)
    cluster.members[0].binary = build.server
    cluster.start().leader()
    store, rng = Store(cluster.members[0]), random.Random(seed)

    def write():
        return store.txn(*((b"/a/" + rng.randbytes(9), rng.randbytes(rng.choice((0, 255, 256, 3000))))
                           for _ in range(100)))

    def compare_through(revision):
        frames = None
        while not frames or frames[2] != b"%d" % revision:
            frames = new.receive()
            assert frames == old.receive()

    state = max(write() for _ in range(5))
    new, old = (Reader(member, b"W/a/*") for member in cluster.members[:2])
    compare_through(state)
    compare_through(write())
    compare_through(store.delete(b"/a/", prefix=True))


def filtered(streams, rng):
    """Interleaves the members' messages at random. Yields those that the reference's filter accepts."""
    at, turns = b"0", [each for stream in streams for each in [iter(stream)] * len(stream)]
    rng.shuffle(turns)
    for _, kind, revision, link, *changes in map(next, turns):
        low, high, after = link.split()
        if low <= at <= high or (kind, at) == (b"state", b"0"):
            at = after
            yield revision, changes


@pytest.mark.hunt
def test_parts_have_at_most_128_changes_and_mix_with_those_of_the_last_release(build, new_cluster, seed):
    cluster = new_cluster(binary=released.version(released.NEWEST).server, zeromq=True, start=False)
    cluster.members[0].binary = build.server
    cluster.start().leader()
    # The deletions need several parts, so a subscriber can switch members within the revision.
    store, keys = Store(cluster.members[0]), [b"/a/%0241d" % i for i in range(700)]
    for first in range(0, len(keys), 100):
        state = store.txn(*((key, b"v") for key in keys[first:first + 100]))
    readers, streams = [Reader(member, b"W/a/*") for member in cluster.members[:2]], [[], []]

    def read_through(revision):
        for reader, stream in zip(readers, streams):
            while not stream or stream[-1][2] != b"%d" % revision:
                stream.append(reader.next())

    read_through(state)
    read_through(store.delete(b"/a/", prefix=True))
    read_through(store.put(b"/a/last", b"v"))
    new, old = (max(len(message[4:]) // 3 for message in stream) for stream in streams)
    assert new == old == 128
    expected = [x for kind, value in ((b"put", b"v"), (b"delete", b"")) for key in keys for x in (kind, key, value)]
    rng = random.Random(seed)
    for _ in range(200):
        received = []
        for revision, changes in filtered(streams, rng):
            received += changes
            assert not revision or len(received) // 3 == (700, 1400, 1401)[int(revision) - state]
        assert received == [*expected, b"put", b"/a/last", b"v"]


def test_a_subscriber_that_comes_before_the_history_id_gets_a_second_state(new_cluster, space):
    member, last = start_without_history(new_cluster)
    early = Reader(member, space + b"/a/*", awaits_history=False)
    messages = [early.receive()]
    last.start(wait=False)
    late = Reader(member, space + b"/a/*")
    assert late.update()[:2] == (b"state", 1)
    messages.append(early.receive())
    assert [message[1:3] for message in messages] == [[b"state", b"1"]] * 2
    Store(member).put(b"/a/k", b"v")
    assert late.update()[:2] == (b"changes", 2)
    messages.append(early.receive())
    assert list(filtered([messages], random.Random(0))) == [(b"1", []), (b"1", []), (b"2", [b"put", b"/a/k", b"v"])]
    # A member that notices the ID later sends revision 2 under the old name. The second state must not undo that.
    at = messages[0][3].split()[2]
    slower = [*messages[2][:3], b" ".join([at, at, at[:-1] + b"2"]), *messages[2][4:]]
    accepted = filtered([[messages[0], slower, messages[1]]], random.Random(0))
    assert [revision for revision, _ in accepted] == [b"1", b"2"]


def test_a_revision_that_is_too_large_for_a_watcher_arrives(new_member, space):
    member = new_member("--max-response-bytes=2000000", zeromq=True)
    store, keys = Store(member), [b"/a/%02d" % i + bytes(100000) for i in range(50)]
    reader = Reader(member, space + b"/a/*")
    assert reader.update()[0] == b"state"
    for key in keys:
        assert store.put(key) == reader.update()[1]
    revision = store.delete(b"/a/", prefix=True)
    assert reader.update()[:3] == (b"changes", revision, [x for key in keys for x in (b"delete", key, b"")])
    assert member.metric("quoral_native_gap_repairs_total") > 0


def test_other_subscriptions_get_what_they_got_before(member, space):
    others = {text: Reader(member, text) for text in (space, space + b"/a/", space + b"/a/*x")}
    for text, other in others.items():
        while (frames := other.receive())[0] != text:
            assert len(frames) == 2
    everything = Reader(member, b"")
    assert len(everything.receive()) == 2
    reader = Reader(member, space + b"/a/*")
    assert reader.update()[0] == b"state"
    Store(member).put(b"/a/k")
    assert reader.update()[0] == b"changes"
    for other in (everything, *others.values()):
        other.socket.send(b"\1marker")
        while (frames := other.receive())[0] != b"marker":
            assert len(frames) == 2


@pytest.mark.parametrize("setup", ["secured"], indirect=True)
def test_a_subscriber_gets_only_what_its_user_may_read_at_the_time(setup, space):
    member = setup.member(INTERVAL)
    store, cluster = Store(member), setup.secured
    store.txn((b"/a/k", b"1"), (b"/b/k", b"secret"))
    keys = curve_keys(cluster.create("ada", "--read=/a/"))
    reader = Reader(member, space + b"/b/*", space + b"*", space + b"/a/*", curve=keys)
    for topic in (space + b"/b/*!", space + b"*!"):
        notice = reader.receive()
        assert len(notice) == 2 and notice[0] == topic and b"permission denied" in notice[1]
    assert reader.update()[::2] == (b"state", [b"put", b"/a/k", b"1"])
    cluster.administer("role", "revoke-permission", "ada", "/a/", "--prefix")
    store.put(b"/a/k", b"secret")
    assert reader.receive()[0] == space + b"/a/*!"
    store.put(b"/a/k", b"2")
    cluster.administer("role", "grant-permission", "ada", "read", "/a/", "--prefix")
    assert reader.update()[::2] == (b"state", [b"put", b"/a/k", b"2"])
    revision = store.txn((b"/a/k", b"3"), (b"/b/k", b"secret"))
    assert reader.update() == (b"changes", revision, [b"put", b"/a/k", b"3"], 1)


def test_authentication_without_curve_sends_only_the_reason(build, directory, space):
    site = Site(build, directory, with_curve=False)
    early = Reader(site.member, space + b"/a/*")
    assert early.update()[0] == b"state"
    site.enable()
    site.put(b"/a/k", b"secret")
    readers = (early, Reader(site.member, space + b"/a/*"))
    for reader in readers * 2:
        topic, reason = reader.receive()
        assert topic == space + b"/a/*" and b"subscribers need a CURVE key" in reason
    site.put(b"/a/k", b"public")
    site.disable()
    for reader in readers:
        while len(frames := reader.receive()) == 2:
            pass
        assert frames[1] == b"state" and frames[4:] == [b"put", b"/a/k", b"public"]


@pytest.mark.ci_only("secured")
@pytest.mark.parametrize("space", ["W", pytest.param("J", marks=pytest.mark.hunt)], indirect=True)
def test_subscribers_that_stop_reading_leave_memory_to_others(setup, space):
    """Each has a state of its own, and they are too few to use up the kernel's buffers."""
    member = setup.member(INTERVAL, "--election-timeout=10000", "--memory-budget-bytes=%d" % (128 << 20))
    store, value, stalled = Store(member), os.urandom(1500000), []
    store.txn((b"/app/a", value))
    store.txn((b"/app/b", value))
    for _ in range(30 if setup.is_secured else 60):  # with CURVE, each also holds an encrypted copy
        store.put(b"/other")
        stalled.append(zmtp.Connection(member.publish, b"SUB", setup.keys, receive_bytes=4096).handshake())
        stalled[-1].command(b"SUBSCRIBE", space + b"/app/*")
        stalled[-1].read()
    kind, _, changes, _ = Reader(member, space + b"/app/*").update()
    assert kind == b"state" and changes == [b"put", b"/app/a", value, b"put", b"/app/b", value]
    store.put(b"/large", value)
    assert b"closed a connection that does not read" in member.log_since_start()


class Counter(zmtp.Connection):
    """Counts the bytes after its handshake. Python would need minutes to parse them."""

    def __init__(self, member, keys):
        super().__init__(member.publish, b"SUB", keys)
        self.bytes = 0

    def read(self, buffer=bytearray(1 << 18)):
        if not self.is_ready:
            super().read()
        elif got := self.socket.recv_into(buffer):
            self.bytes += got
        else:
            self.is_closed = True


@pytest.mark.isolated
@pytest.mark.ci_only("secured")
@pytest.mark.parametrize("values", [1, pytest.param(20, marks=pytest.mark.hunt),
                                    pytest.param(5000, marks=pytest.mark.hunt)])
@pytest.mark.parametrize("space", ["W", pytest.param("J", marks=pytest.mark.hunt)], indirect=True)
def test_a_crowd_gets_its_state_within_a_real_memory_limit(build, many_sockets, setup, quoral, scale, values, space):
    """With CURVE, each connection needs its own copy of a value."""
    if build.sanitizers:
        pytest.skip("sanitizers need more memory than the limit")
    member = setup.member("--election-timeout=10000", wrapper=tight_memory.new_limit().wrapper)

    def new_value():
        """In JSON, each of these characters takes two bytes."""
        size = MB // values
        return os.urandom(size) if space == b"W" else bytes(random.choices(b'"\\\t\n\r', k=size))

    wait_for_history(member)
    total = MB if space == b"W" else 2 * MB
    store, count, subscribers = Store(member), scale(400, hunt=5000), []
    for first in range(0, values, 100):
        store.txn(*((b"/app/%d" % i, new_value()) for i in range(first, min(first + 100, values))))
    for _ in range(count // crowd.BATCH):
        batch = [Counter(member, setup.keys) for _ in range(crowd.BATCH)]
        subscribers += zmtp.read_all(batch, lambda one: one.is_ready)
    with quoral.Client(member.native) as client, client.lease(ttl=scale(60, hunt=5)) as lease:
        client.put("/modest", "", lease=lease)
        member.pause()
        for one in subscribers:
            one.command(b"SUBSCRIBE", space + b"/app/*")
        member.process.send_signal(signal.SIGCONT)
        assert len(zmtp.read_all(subscribers, lambda one: one.bytes >= total, 600)) == count
        for one in subscribers:
            one.bytes = 0
        store.put(b"/app/0", bytes(MB // values))
        assert len(zmtp.read_all(subscribers, lambda one: one.bytes >= MB // values, 600)) == count
        assert store.get(b"/modest") is not None and lease.state.name == "ALIVE"
    assert member.alive()
    with open("/proc/%d/status" % member.process.pid, encoding="ascii") as status:
        peak = next(int(line.split()[1]) for line in status if line.startswith("VmHWM")) << 10
    support.count("%d subscribers of %d values: at most %d MiB resident" % (count, values, peak >> 20))
    assert peak < tight_memory.LIMIT_BYTES * 3 / 4
