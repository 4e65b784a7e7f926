"""The rows of ./dev bench with a large store of 20 KB values, which are random and so do not compress.

"8 GB" compares Quoral with etcd on one member that may use all of the machine's memory. "30 GB" runs each process in a
memory cgroup of its own, which also limits its page cache, so most reads go to the disk. That group runs only in the
first round, and against etcd only with --system etcd.

Both groups first measure the disk, so that transfers can be reported as a share of its sequential write speed. Neither
keeps more than two copies of the data at a time.
"""

import concurrent.futures
import contextlib
import errno
import mmap
import os
import random
import shutil
import subprocess
import threading
import time

import grpc

from bench_fanout import Broken
from conditions import tight_memory
from harness import cluster, resources, support

GB = 10 ** 9
VALUE_BYTES = 20000
PAGE_KEYS = 500  # of a list, as kube-apiserver asks for them
SAMPLE_KEYS = 200  # whose values are compared after a restart or a copy
DISK_TEST_BYTES = 4 * GB
DISK_BLOCK_BYTES = 4 << 20
TIMEOUT_S = 3600
# The disk space of one copy for each byte of values, and what the write-ahead logs need besides.
COPY_FACTOR = {"quorald": 1.06, "etcd": 1.3}
LOG_BYTES = 2 * GB

GOALS = {
    ("8 GB: fill", "MB/s"): (">=", 3.0),
    ("8 GB: snapshot save", "MB/s"): (">=", 3.0),
    ("8 GB: a new member catches up", "MB/s"): (">=", 2.5),
    ("8 GB: start after kill -9", "s"): ("<=", 1 / 24),
}
# A transfer that misses its goal above still passes if the disk is what limits it.
OWN_GOALS = {(row, "share of disk"): (">=", 0.8) for row in ("8 GB: snapshot save", "8 GB: a new member catches up")}


def add_options(parser):
    parser.add_argument("--large-gb", type=float, help="size of the rows that say 8 GB (--quick: 0.25)")
    parser.add_argument("--limited-gb", type=float, help="size of the rows that say 30 GB (--quick: 0.5)")
    parser.add_argument("--limited-memory-mib", type=int,
                        help="memory limit of the rows that say 30 GB (default 2048; --quick: 256)")


def disk_speed(directory, size):
    """Sequential writes and reads in bytes per second. They bypass the page cache if the file system allows it."""
    path = os.path.join(directory, "disk-test")
    offsets = range(0, int(size), DISK_BLOCK_BYTES)
    try:
        fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_DIRECT)
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        fd = os.open(path, os.O_RDWR | os.O_CREAT)
    try:
        with mmap.mmap(-1, DISK_BLOCK_BYTES) as block:  # aligned, as O_DIRECT requires
            block.write(os.urandom(DISK_BLOCK_BYTES))
            began = time.monotonic()
            size = sum(os.pwrite(fd, block, offset) for offset in offsets)
            os.fsync(fd)
            written = time.monotonic()
            for offset in offsets:
                os.preadv(fd, [block], offset)
            return size / (written - began), size / (time.monotonic() - written)
    finally:
        os.close(fd)
        os.remove(path)


def files_under(path):
    return [os.path.join(parent, name) for parent, _, names in os.walk(path) for name in names]


def evict(paths):
    """Drops files from the page cache, as a reboot would, without touching the cache of other programs."""
    for path in paths:
        fd = os.open(path, os.O_RDONLY)
        os.fdatasync(fd)
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
        os.close(fd)


def status_mib(pid, field):
    """A line of /proc/PID/status, or 0 once the process has exited."""
    with contextlib.suppress(OSError), open("/proc/%d/status" % pid, encoding="utf-8") as status:
        return sum(int(line.split()[1]) for line in status if line.startswith(field + ":")) / 1024
    return 0


class PeakMemory(threading.Thread):
    """Samples the allocated memory of a process during a `with` block."""

    def __init__(self, pid):
        super().__init__(daemon=True)
        self.pid = pid
        self.mib = 0
        self.done = threading.Event()

    def run(self):
        while True:
            self.mib = max(self.mib, status_mib(self.pid, "RssAnon"))
            if self.done.wait(0.05):
                return

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.done.set()
        self.join()


class WrappedServer(support.Server):
    wrapper = ()

    def command(self):
        return [*self.wrapper, *super().command()]


class Store:
    """One member with `size` bytes of values, and the operations that both groups time. Each operation returns the
    values of its row. Create it inside resources.scope(), which stops its processes and removes its files and cgroups.
    """

    def __init__(self, bench, size, write_speed, memory_bytes=None):
        self.bench = bench
        self.keys = max(int(size) // VALUE_BYTES, PAGE_KEYS)
        self.write_speed = write_speed
        self.memory_bytes = memory_bytes
        self.directory = os.path.join(bench.scratch, bench.system + "-large")
        self.backup = os.path.join(self.directory, "backup.db")
        os.makedirs(self.directory)
        resources.defer(shutil.rmtree, self.directory, ignore_errors=True)
        resources.defer(setattr, bench, "server", None)
        self.members = cluster.Cluster(bench.binaries[bench.system], self.directory, size=1, timing=[],
                                       extra=["--quota-backend-bytes=%d" % (2 * size + GB)], make=self.new_server)
        self.rpc = self.members.rpc
        self.member = bench.server = self.members.start().members[0]

    def new_limit(self):
        """The prefix that runs a command in a new cgroup, if memory is limited."""
        try:
            return tight_memory.CgroupLimit(self.memory_bytes).wrapper if self.memory_bytes else []
        except OSError as error:
            raise Broken("cannot create a memory cgroup, which usually needs root: %s" % error) from error

    def new_server(self, binary, data_dir, label):
        wrapper = self.new_limit()  # first, so that the cgroup is removed after the server has stopped
        server = WrappedServer(binary, data_dir, label=label)
        server.wrapper = wrapper
        return server

    def tool(self, suffix):
        """Quoral's or etcd's own "ctl" or "utl". Quoral's come from the directory of the quorald that is measured."""
        if self.bench.system == "etcd":
            return support.reference()[2] if suffix == "ctl" else support.reference_etcdutl()
        return os.path.join(os.path.dirname(self.bench.binaries["quorald"]), "quoral" + suffix)

    def run_tool(self, *command):
        """Returns the seconds that the command took, and its peak allocated memory in MiB."""
        with resources.scope():
            wrapper = self.new_limit()
            began = time.monotonic()
            process = support.spawn([*wrapper, *command], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
            with PeakMemory(process.pid) as peak:
                output = process.communicate()[0]
                seconds = time.monotonic() - began
        if process.returncode != 0:
            raise Broken("%s exited with %d: %s" % (command[0], process.returncode, output[-300:]))
        return seconds, peak.mib

    def load(self, mode, *arguments, keys=None, seconds=None):
        return self.bench.run_load(mode, "--keys", keys or self.keys, "--value-bytes", VALUE_BYTES, *arguments,
                                   seconds=seconds)

    def transfer(self, seconds, peak_mib):
        speed = self.keys * VALUE_BYTES / seconds
        return {"s": seconds, "MB/s": speed / 1e6, "share of disk": speed / self.write_speed, "peak MiB": peak_mib}

    def contents(self, member):
        """The number of keys and a sample of the records, from the member's own store."""
        def read(**fields):
            request = self.rpc.RangeRequest(serializable=True, **fields)
            return self.rpc.RangeResponse.FromString(self.members.call(member, "KV/Range", request))

        numbers = [0, self.keys - 1] + random.Random(1).sample(range(self.keys), SAMPLE_KEYS)
        return (read(key=b"bench/", range_end=b"bench0", count_only=True).count,
                [read(key=b"bench/%010d" % number).kvs[0] for number in numbers])

    def check_contents(self, member, expected):
        if expected[0] != self.keys or self.contents(member) != expected:
            raise Broken("%s does not have the keys that were written" % member.label)

    def timed_put(self):
        """Writes a small value to a key outside the filled range, and returns the milliseconds that it took."""
        began = time.monotonic()
        self.members.call(self.member, "KV/Put", self.rpc.PutRequest(key=b"probe", value=b"x"))
        return (time.monotonic() - began) * 1e3

    # ---- operations ----

    def fill(self):
        with PeakMemory(self.bench.pid) as peak:
            got = self.load("fill", "--order", "random", "--inflight", 256, "--connections", 8, seconds=TIMEOUT_S)
        return {"GB": self.keys * VALUE_BYTES / GB, **self.transfer(got["seconds"], peak.mib),
                "p99": got["p99_us"] / 1e3}

    def restart(self):
        """From exec to the first linearizable read. With a memory limit, the page cache is empty at that point."""
        expected = self.contents(self.member)
        self.member.kill()
        if self.memory_bytes:
            evict(files_under(self.member.data_dir))
        began = time.monotonic()
        self.member.start(wait=False)
        self.bench.run_load("ready", seconds=TIMEOUT_S)
        seconds = time.monotonic() - began
        self.check_contents(self.member, expected)
        return {"s": seconds}

    def footprint(self):
        time.sleep(self.bench.options.settle)
        pid = self.bench.pid
        with open("/proc/%d/maps" % pid, "rb") as maps:
            mappings = len(maps.readlines())
        return {"RssAnon MiB": status_mib(pid, "RssAnon"), "page tables MiB": status_mib(pid, "VmPTE"),
                "mappings": mappings, "descriptors": len(os.listdir("/proc/%d/fd" % pid))}

    def requests(self, mode, *arguments, keys=None):
        with PeakMemory(self.bench.pid) as peak:
            got = self.load(mode, *arguments, keys=keys)
        return {"rate": got["per_second"], "p50": got["p50_us"] / 1e3, "p99": got["p99_us"] / 1e3, "peak MiB": peak.mib}

    def lists(self):
        return self.requests("range", "--range-keys", PAGE_KEYS, "--inflight", 4)

    def cached_gets_during_lists(self):
        """Shows how long reads from the disk delay a client whose key is in the page cache."""
        with concurrent.futures.ThreadPoolExecutor() as pool:
            lists = pool.submit(self.lists)
            values = self.requests("get", "--inflight", 1, "--rate", 200, keys=1)
            lists.result()
        return values

    def overwrite(self):
        """Replaces up to a thirtieth of the keys, so that the store cannot outgrow the disk space that was checked."""
        return self.requests("put", "--inflight", 64, "--connections", 8, "--requests", self.keys // 30, "--seed", 2)

    def compact(self):
        """Compacts the whole history, while another client writes."""
        request = self.rpc.CompactionRequest(revision=self.members.status(self.member).header.revision, physical=True)
        latencies = []
        began = time.monotonic()
        with PeakMemory(self.bench.pid) as peak, concurrent.futures.ThreadPoolExecutor() as pool:
            done = pool.submit(self.members.call, self.member, "KV/Compact", request, timeout=TIMEOUT_S)
            while not latencies or concurrent.futures.wait([done], timeout=0.01).not_done:
                latencies.append(self.timed_put())
            done.result()
        return {"s": time.monotonic() - began, "slowest put ms": max(latencies), "peak MiB": peak.mib}

    def catch_up(self):
        """From the exec of an empty learner until it reports that it has applied all that the leader had. A client
        writes meanwhile, because etcd's learner does not start serving unless an entry follows its snapshot."""
        members = self.members
        latencies = []
        expected = self.contents(self.member)
        with resources.scope():
            resources.defer(shutil.rmtree, os.path.join(self.directory, "m1"), ignore_errors=True)
            learner = members.new_server("m1")
            learner.extra += members.flags(learner, members.founders + ",m1=" + learner.peer_url, "existing")
            request = self.rpc.MemberAddRequest(peerURLs=[learner.peer_url], isLearner=True)
            added = self.rpc.MemberAddResponse.FromString(members.call(self.member, "Cluster/MemberAdd", request))
            index = members.status(self.member).raftAppliedIndex

            def has_caught_up():
                if not learner.alive():
                    raise Broken("the new member has exited:\n" + learner.tail())
                latencies.append(self.timed_put())
                with contextlib.suppress(grpc.RpcError):  # it does not serve yet
                    status = members.call(learner, "Maintenance/Status", self.rpc.StatusRequest(), timeout=0.1)
                    return self.rpc.StatusResponse.FromString(status).raftAppliedIndex >= index
                return False

            began = time.monotonic()
            learner.start(wait=False)
            with PeakMemory(learner.process.pid) as peak:
                members.wait("the new member has caught up", has_caught_up, TIMEOUT_S, interval=0.05)
            seconds = time.monotonic() - began
            self.check_contents(learner, expected)
        members.call(self.member, "Cluster/MemberRemove", self.rpc.MemberRemoveRequest(ID=added.member.ID))
        return {**self.transfer(seconds, peak.mib), "slowest put ms": max(latencies)}

    def save(self, program=None):
        """Both tools sync the file before they exit. The peak memory is the member's."""
        with PeakMemory(self.bench.pid) as peak:
            seconds, _ = self.run_tool(program or self.tool("ctl"), "--endpoints", self.member.url, "snapshot", "save",
                                       self.backup)
        if os.path.getsize(self.backup) < self.keys * VALUE_BYTES:
            raise Broken("the snapshot is smaller than the values")
        return self.transfer(seconds, peak.mib)

    def save_and_discard(self, program=None):
        try:
            return self.save(program)
        finally:
            with contextlib.suppress(FileNotFoundError):
                os.remove(self.backup)

    def restore(self):
        """Replaces the member's data with the backup, and starts the member again."""
        if not os.path.exists(self.backup):
            self.save()
        expected = self.contents(self.member)
        self.members.wipe(self.member)
        evict([self.backup])
        values = self.transfer(*self.run_tool(
            self.tool("utl"), "snapshot", "restore", self.backup, "--data-dir", self.member.data_dir, "--name=m0",
            "--initial-cluster=" + self.members.founders, "--initial-advertise-peer-urls=" + self.member.peer_url))
        os.remove(self.backup)
        self.member.start(TIMEOUT_S)
        self.check_contents(self.member, expected)
        return values


class Group:
    """What the two groups share; `bench` is bench.Bench."""

    NAME = None
    ROWS = ()

    def __init__(self, bench):
        self.bench = bench
        self.current = None

    def wanted(self, *rows):
        return self.bench.wanted(*("%s: %s" % (self.NAME, row) for row in rows))

    def row(self, row, action, is_needed=False):
        """Records the values that action() returns. An action that later rows need runs even if its row is unwanted,
        and its failure ends the group."""
        self.current = "%s: %s" % (self.NAME, row)
        if is_needed or self.wanted(row):
            try:
                values = action()
            except (Broken, grpc.RpcError) as error:
                if is_needed:
                    raise
                self.bench.broken(self.current, error)
                return
            if self.wanted(row):
                self.bench.record(self.current, **values)

    def run_with(self, size, rows):
        """Checks and measures the disk, and then calls rows(size, write speed)."""
        bench = self.bench
        if not self.wanted("disk", *self.ROWS):
            return
        self.current = self.NAME + ": disk"
        try:
            needed, free = 2 * COPY_FACTOR[bench.system] * size + LOG_BYTES, shutil.disk_usage(bench.scratch).free
            if free < needed:
                raise Broken("needs %.0f GB of disk space, but %.0f GB are free; use --dir, or a smaller --large-gb or "
                             "--limited-gb" % (needed / GB, free / GB))
            write, read = disk_speed(bench.scratch, min(size, DISK_TEST_BYTES))
            bench.record(self.current, **{"write MB/s": write / 1e6, "read MB/s": read / 1e6})
            if self.wanted(*self.ROWS):
                rows(size, write)
        except (Broken, grpc.RpcError) as error:
            bench.broken(self.current, error)


class LargeRows(Group):
    NAME = "8 GB"
    ROWS = ("fill", "start after kill -9", "snapshot save", "a new member catches up", "etcdctl snapshot save")

    def run(self):
        options = self.bench.options
        self.run_with((options.large_gb or (0.25 if options.quick else 8)) * GB, self.rows)

    def rows(self, size, write_speed):
        with resources.scope():
            store = Store(self.bench, size, write_speed)
            self.row("fill", store.fill, is_needed=True)
            self.row("start after kill -9", store.restart)
            self.row("snapshot save", store.save_and_discard)
            self.row("a new member catches up", store.catch_up)
            if self.bench.system == "quorald":
                self.row("etcdctl snapshot save", lambda: store.save_and_discard(support.reference()[2]))


class LimitedRows(Group):
    NAME = "30 GB"
    SIZES = {" at 1/16": 1 / 16, " at 1/4": 1 / 4, "": 1}
    AT_EACH_SIZE = ("fill", "memory after the fill", "start after kill -9")
    ROWS = [row + suffix for row in AT_EACH_SIZE for suffix in (" at 1/16", " at 1/4", "")] + [
        "get @1", "get @64", "list", "cached get during lists", "put @64", "compaction", "a new member catches up",
        "snapshot save", "memory after reading everything", "snapshot restore"]

    def run(self):
        bench, options = self.bench, self.bench.options
        has_run = bench.column in bench.results.get(self.NAME + ": disk", {})
        if not has_run and (bench.system == "quorald" or options.system == "etcd"):
            self.run_with((options.limited_gb or (0.5 if options.quick else 30)) * GB, self.rows)

    def rows(self, size, write_speed):
        options = self.bench.options
        memory_bytes = (options.limited_memory_mib or (256 if options.quick else 2048)) << 20
        for suffix, part in self.SIZES.items():
            if suffix and not self.wanted(*(row + suffix for row in self.AT_EACH_SIZE)):
                continue
            with resources.scope():
                store = Store(self.bench, part * size, write_speed, memory_bytes)
                self.row("fill" + suffix, store.fill, is_needed=True)
                self.row("memory after the fill" + suffix, store.footprint)
                self.row("start after kill -9" + suffix, store.restart)
                if not suffix:
                    self.full_size_rows(store)

    def full_size_rows(self, store):
        self.row("get @1", lambda: store.requests("get", "--inflight", 1))
        self.row("get @64", lambda: store.requests("get", "--inflight", 64, "--connections", 8, "--seed", 3))
        self.row("list", store.lists)
        self.row("cached get during lists", store.cached_gets_during_lists)
        self.row("put @64", store.overwrite)
        self.row("compaction", store.compact)
        self.row("a new member catches up", store.catch_up)
        self.row("snapshot save", store.save)
        self.row("memory after reading everything", store.footprint)
        self.row("snapshot restore", store.restore)
