"""The libraries' watches on a secured cluster: in C with zpoller, zloop and blocking, in Python and in asyncio."""

import asyncio
import pathlib
import random
import re

import pytest

from backup.test_quorald_restore import run
from harness import netns, released, resources
from harness.client import Ctl
from harness.cluster import BRISK
from harness.program import Program, python_program
from harness.support import PATIENCE_S, wait_until
from zeromq.test_watch_only import placed

PREFIX = "/app/"
MODES = ("zpoller", "zloop", "blocking", "python", "asyncio")
CANCELLED, PERMISSION_DENIED, ABORTED, OUT_OF_RANGE, UNAUTHENTICATED = 1, 7, 10, 11, 16
MIB = 1 << 20


class Site:
    """A cluster, and the lines that a reader must print for the writes made here."""

    def __init__(self, build, quoral, cluster):
        self.build, self.quoral, self.cluster = build, quoral, cluster
        self.credentials = cluster.create("app", "--read=" + PREFIX) if hasattr(cluster, "secret") else ""
        self.values, self.lines = {}, []
        self.connect(cluster.members[0])

    def connect(self, member):
        self.root = self.quoral.Client(member.native, 60, credentials=self.credentials and
                                       self.cluster.credentials("root"), learn_endpoints=False)
        resources.defer(self.root.close)
        return self.root.get("key")

    def ctl(self, *arguments):
        flags = ["--credentials=" + self.cluster.credentials("root")] if self.credentials else []
        return Ctl(self.build.ctl, self.cluster.leader(), flags=flags)(*arguments)

    def readers(self, revision=0, member=None, prefix=PREFIX, modes=MODES):
        return [Program(python_program("watch_reader") if mode in ("python", "asyncio")
                        else self.build.test_program("watch_reader"), mode, (member or self.cluster).native, prefix,
                        str(revision), QUORAL_CREDENTIALS=self.credentials) for mode in modes]

    def _record(self, revision, changes):
        def summary(value):
            return "%d:%d" % (len(value), value[-1]) if value else "0:0"

        for i, (key, value) in enumerate(changes.items(), 1):
            self.lines.append("%s %d %s %s %s %s" % ("put" if value else "delete", revision, key, summary(value),
                                                     summary(self.values.pop(key, None)),
                                                     "last" if i == len(changes) else "more"))
            if value:
                self.values[key] = value
        return revision

    def put(self, **values):
        changes = {PREFIX + name: value for name, value in values.items()}
        puts = [self.quoral.put("/other", "unwatched"), *(self.quoral.put(*change) for change in changes.items())]
        return self._record(self.root.txn([], puts).revision, changes)

    def delete_all(self):
        return self._record(self.root.delete_all(PREFIX).revision, dict.fromkeys(sorted(self.values)))

    def fill_pipes(self):
        """Readers block on their output until the test reads it, and receive nothing more once their queue is full."""
        for batch in range(20):
            self.put(**{"%s%d_%d" % ("k" * 40, batch, i): b"v" for i in range(100)})

    def expect(self, readers, first=0, seconds=PATIENCE_S):
        for reader in readers:
            wait_until("the last change arrives", lambda r=reader: self.lines[-1] in r.read() or "ended" in r.text,
                       seconds)
            assert reader.text.splitlines() == ["started", *self.lines[first:]]


def started(readers):
    for reader in readers:
        reader.expect("^started")
    return readers


def expect_end(readers, code, text):
    for reader in readers:
        found = reader.expect(r"^ended (\d+) at \d+: (.*)\n")
        assert int(found[1]) == code and text in found[2], found[0]
        assert reader.end() == 0


@pytest.fixture
def site(build, quoral, new_cluster):
    return Site(build, quoral, new_cluster("--native-progress-interval=100ms", size=1, secret=True, join=True,
                                           timing=BRISK))


def check_past_present_and_future(site):
    site.put(a=b"old")
    past = site.put(a=b"1", b=b"2")
    groups = [started(readers) for readers in [site.readers(revision, modes=modes) for revision, modes in (
        (past, MODES), (0, ("zloop", "python")), (past + 2, ("zpoller", "asyncio")))]]
    site.put(c=b"x" * MIB)
    site.put(c=b"y" * MIB)
    site.expect(groups[0], 1)
    site.cluster.members[0].kill()
    site.cluster.members[0].start()
    site.connect(site.cluster.members[0])
    site.delete_all()
    for readers, first in zip(groups, (1, 3, 4)):
        site.expect(readers, first)
        for reader in readers:
            reader.process.stdin.close()
        expect_end(readers, CANCELLED, "")


def test_from_the_past_from_now_and_from_the_future_through_a_restart(site):
    check_past_present_and_future(site)


@pytest.mark.hunt
@pytest.mark.parametrize("version", released.LIVE)
def test_released_members(build, quoral, new_cluster, version):
    site = Site(build, quoral, new_cluster(binary=released.version(version).server, size=1, zeromq=True))
    check_past_present_and_future(site)
    site.lines.clear()
    check_slow_readers(site)
    check_quiet_watch(site)


def check_quiet_watch(site):
    watch = site.root.watch(PREFIX + "key")
    written = site.root.put(PREFIX + "key", "at once")
    assert watch.next(60)[:4] == (b"/app/key", site.root.get(PREFIX + "key"), None, written.revision)
    last = site.root.put(PREFIX + "key2", "not the watched key").revision
    site.ctl("compact", str(last))
    wait_until("the revision advances", lambda: watch.revision == last)
    assert watch.next(0) is None


def test_a_watch_includes_the_clients_next_write_and_advances_while_it_is_quiet(site, quoral):
    check_quiet_watch(site)

    async def main():
        async with quoral.aio.Client(site.cluster.native, 60, credentials=site.cluster.credentials("root")) as client:
            watch = client.watch("key")  # not even connected yet
            written = await client.put("key", "at once")
            assert (await watch.next()).revision == written.revision

    asyncio.run(main())


def test_an_asyncio_reader_that_is_behind_lets_other_tasks_run(site, quoral):
    first = site.put(**{"k%d" % i: b"v" for i in range(100)})

    async def main():
        async with quoral.aio.Client(site.cluster.native, 60, credentials=site.credentials) as client:
            watch, seen = client.watch_all(PREFIX, first), []

            async def read():
                async for change in watch:
                    seen.append(change.key)

            seen.append((await watch.next()).key)
            task = asyncio.create_task(read())
            while len(seen) < 2:
                await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task])
            assert len(seen) < 100
            seen += [(await watch.next()).key for _ in range(100 - len(seen))]
            assert seen == [b"/app/k%d" % i for i in range(100)]

    asyncio.run(main())


def test_compaction_refusal_and_restore_are_errors(site, directory):
    modes = ("zpoller", "python")
    first = site.put(a=b"1")
    site.put(a=b"2")
    site.ctl("compact", str(first + 1))
    compacted, denied = site.readers(first, modes=modes), site.readers(prefix="/", modes=modes)
    restored = started(site.readers(modes=modes))
    expect_end(compacted, OUT_OF_RANGE, "revision %d has been compacted" % first)
    expect_end(denied, PERMISSION_DENIED, "permission denied")
    site.ctl("snapshot", "save", directory + "/backup.db")
    site.cluster.stop()
    run(site.cluster.members[0], "restore", directory + "/backup.db", "--keep-revision")
    site.cluster.start()
    expect_end(restored, ABORTED, "restored or replaced")
    revoked = started(site.readers(modes=modes))
    site.ctl("credentials", "revoke", "app")
    expect_end(revoked, UNAUTHENTICATED, "credential")


def peak_bytes(reader):
    status = pathlib.Path("/proc/%d/status" % reader.process.pid).read_text(encoding="ascii")
    return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) << 10


def check_slow_readers(site):
    """The last revision deletes 100 MiB of values, and far exceeds a queue."""
    readers = started(site.readers(modes=("zloop", "python")))
    before = [peak_bytes(reader) for reader in readers]
    site.fill_pipes()
    for i in range(100):
        site.put(**{"large%d" % i: bytes([i + 1]) * MIB})
    site.delete_all()
    site.expect(readers, seconds=10 * PATIENCE_S)
    if not site.build.sanitizers:
        assert all(peak_bytes(reader) - peak < 50 * MIB for reader, peak in zip(readers, before))
    for reader in readers:
        assert reader.end() == 0


@pytest.mark.hunt
def test_slow_readers_get_large_values_and_revisions_in_bounded_memory(site):
    check_slow_readers(site)


def test_an_unread_watch_delays_nothing_else_and_reports_a_compaction(site, quoral):
    client = site.root
    with client.watch_all(PREFIX) as watch, client.key("small") as cache, client.lease(60) as lease:
        revisions = [client.put(PREFIX + "a", b"x" * MIB).revision for _ in range(16)]
        wait_until("the queue is full", lambda: watch._part._reader.is_full)
        cache.wait(client.put("small", "1", lease).revision)
        site.ctl("compact", str(revisions[-1]))
        seen = []
        with pytest.raises(quoral.Error, match="has been compacted"):
            seen.extend(change.revision for change in watch)
        assert 8 <= len(seen) < 12 and seen == revisions[:len(seen)] and watch.revision == seen[-1]


@pytest.mark.hunt
def test_kills_and_a_partition(network, build, quoral, new_cluster):
    cluster = new_cluster(secret=True, join=True, timing=BRISK, make=placed(network))
    site, choices = Site(build, quoral, cluster), random.Random(68)
    first, *others = cluster.members
    readers = started(site.readers(member=first))

    def write():
        for _ in range(30):
            site.put(**{"k%d" % choices.randrange(50): choices.randbytes(choices.choice([1, 1, 20000, 200000]))
                        for _ in range(choices.randint(1, 6))})
        site.delete_all()

    write()
    netns.cut([first.node], [member.node for member in others])
    wait_until("the majority has a leader", lambda: cluster.status(others[0]).leader not in (0, cluster.id_of(first)))
    site.connect(others[0])
    write()
    site.expect(readers)
    for member in cluster.members:
        member.node.heal()
    for turn in range(6):
        cluster.lead(cluster.members[(turn + 1) % 3])
        site.connect(cluster.members[(turn + 1) % 3])
        site.fill_pipes()
        write()
        cluster.members[turn % 3].kill()
        write()
        if turn % 2:
            site.expect(readers)
        cluster.members[turn % 3].start()
