"""From etcd to Quoral: a real etcd, `etcdctl snapshot save`, `quoralutl snapshot restore`, quorald.

    snapshot_restore.py --server build/release/quorald --programs build/release [--seed N] [--ops N] [--part PART]

history: after random writes both servers give the same answers at each revision that can be read, the same events,
hashes and leases. back: the same from Quoral to etcd. revisions: an earlier one, and one that is bumped. files: data
directories, and files that are refused. users: there and back. killed: a restore that is killed leaves nothing half
done. members: three restored members are a cluster that others join.
"""

import os
import random
import shutil
import signal
import subprocess
import time

from harness import support
from harness.cluster import Cluster
from backup.test_quoralutl import History, save, start_etcd

EVERYTHING = {"key": b"\0", "range_end": b"\0"}
MEMBER = ["--name=default", "--initial-cluster=default=http://localhost:2380"]


def restore(options, source, data_dir, *flags, expected=0):
    """What it says."""
    command = [os.path.join(options.programs, "quoralutl"), "snapshot", "restore", source, "--data-dir", data_dir]
    run = subprocess.run(command + list(flags), check=False, timeout=300, stdout=subprocess.DEVNULL,
                         stderr=subprocess.PIPE, text=True)
    if run.returncode != expected:
        support.fail("%s ended with %d: %s" % (" ".join(command + list(flags)), run.returncode, run.stderr))
    return run.stderr


def restored(options, source, directory, name, *flags):
    """A server with the data of a file."""
    server = support.Server(options.server, os.path.join(directory, name))
    restore(options, source, server.data_dir, *MEMBER, *flags)
    return server.start()


def body(answer):
    """Without the header, which is the first field and shorter than 128 bytes."""
    assert answer[0] == 0x0a and answer[1] < 128
    return answer[2 + answer[1]:]


class Both:
    """Questions to two servers that must have the same answers."""

    def __init__(self, first, second):
        self.rpc, _ = support.load_messages()
        self.calls = [support.Calls(server.target) for server in (first, second)]
        self.asked = 0

    def ask(self, method, request):
        data = request.SerializeToString()
        answers = [calls.unary("etcdserverpb." + method)(data, timeout=60) for calls in self.calls]
        self.asked += 1
        if body(answers[0]) != body(answers[1]):
            support.fail("%s differs: %s" % (method, request))
        return answers[0]

    def ranges(self, revisions):
        for revision in revisions:
            self.ask("KV/Range", self.rpc.RangeRequest(revision=revision, **EVERYTHING))

    def hashes(self, revisions):
        for revision in revisions:
            self.ask("Maintenance/HashKV", self.rpc.HashKVRequest(revision=revision))

    def leases(self):
        """The time that is left differs."""
        answers = []
        for calls in self.calls:
            listed = self.rpc.LeaseLeasesResponse.FromString(
                calls.unary("etcdserverpb.Lease/LeaseLeases")(b"", timeout=60)).leases
            answer = []
            for lease in sorted(lease.ID for lease in listed):
                request = self.rpc.LeaseTimeToLiveRequest(ID=lease, keys=True).SerializeToString()
                found = self.rpc.LeaseTimeToLiveResponse.FromString(
                    calls.unary("etcdserverpb.Lease/LeaseTimeToLive")(request, timeout=60))
                answer.append((found.ID, found.grantedTTL, sorted(found.keys)))
            answers.append(answer)
        if answers[0] != answers[1] or not answers[0]:
            support.fail("leases differ: %s" % answers)

    def events(self, first, last):
        """A watch that goes on from a revision, at both."""
        seen = [watch(self.rpc, calls, first, last) for calls in self.calls]
        if seen[0] != seen[1]:
            support.fail("events from revision %d differ" % first)
        return len(seen[0])


def watch(rpc, calls, first, last):
    """The events up to a revision."""
    create = rpc.WatchRequest()
    create.create_request.CopyFrom(rpc.WatchCreateRequest(start_revision=first, prev_kv=True, **EVERYTHING))
    stream = calls.stream("etcdserverpb.Watch/Watch")(iter([create.SerializeToString()]), timeout=60)
    events = []
    for data in stream:
        answer = rpc.WatchResponse.FromString(data)
        if answer.canceled:
            return "canceled", answer.compact_revision
        events += [event.SerializeToString() for event in answer.events]
        if answer.events and answer.events[-1].kv.mod_revision >= last:
            break
    stream.cancel()
    return events


def put(server, key):
    """The revision."""
    rpc, _ = support.load_messages()
    answer = support.Calls(server.target).unary("etcdserverpb.KV/Put")(
        rpc.PutRequest(key=key, value=b"new").SerializeToString(), timeout=30)
    return rpc.PutResponse.FromString(answer).header.revision


def write_history(options, directory, steps, compactions, server=None):
    """An etcd, or the given server, with random data."""
    server = server or start_etcd(directory)
    history = History(server, options.seed)
    for _ in range(compactions):
        history.write(steps // (compactions + 1))
        history.compact()
    history.write(steps // (compactions + 1))
    history.call("KV/Put", history.rpc.PutRequest(key=b"last", value=b"one"))
    history.revision += 1
    return server, history


# ---- history ----


def compare_all(first, second, history):
    """All that was written to the first one. Returns the numbers of revisions and events."""
    both = Both(first, second)
    readable = range(history.compacted, history.revision + 1)
    both.ranges(readable)
    # For the compacted revision itself etcd has an older answer, until it is started again.
    both.hashes(history.random.sample(readable[1:], 20) + [history.revision])
    both.leases()
    events = both.events(history.compacted + 1, history.revision)
    for revision in history.random.sample(readable[1:], 10):
        both.events(revision, history.revision)
    if put(second, b"next") != history.revision + 1:
        support.fail("the next write does not get the next revision")
    return len(readable), events


def test_history(options, directory):
    first, history = write_history(options, directory, options.ops, 4)
    second = restored(options, save(first, os.path.join(directory, "backup.db")), directory, "quoral")
    try:
        support.count("%d operations of etcd: %d revisions and %d events are the same after the restore"
                      % ((options.ops,) + compare_all(first, second, history)))
    finally:
        first.stop()
        second.stop()


# ---- back ----


def restored_etcd(source, directory):
    """By etcd's own program."""
    server = support.Server(support.reference()[1], os.path.join(directory, "back"))
    subprocess.run([support.reference_etcdutl(), "snapshot", "restore", source, "--data-dir", server.data_dir],
                   check=True, timeout=300, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    return server.start()


def test_back(options, directory):
    quoral = support.Server(options.server, os.path.join(directory, "quoral")).start()
    etcd = copy = None
    try:
        _, history = write_history(options, directory, 5000, 2, quoral)
        snapshot = save(quoral, os.path.join(directory, "backup.db"))
        etcd = restored_etcd(snapshot, directory)
        revisions, events = compare_all(quoral, etcd, history)
        copy = restored(options, snapshot, directory, "copy")
        compare_all(quoral, copy, history)
        support.count("a snapshot of Quoral: %d revisions and %d events are the same in etcd" % (revisions, events))
    finally:
        for server in (quoral, etcd, copy):
            if server:
                server.stop()


# ---- revisions ----


def test_revisions(options, directory):
    first, history = write_history(options, directory, 1000, 1)
    second = None
    try:
        snapshot = save(first, os.path.join(directory, "backup.db"))
        middle = (history.compacted + history.revision) // 2
        second = restored(options, snapshot, directory, "earlier", "--revision", str(middle))
        both = Both(first, second)
        both.ranges(range(history.compacted, middle + 1))
        if put(second, b"next") != middle + 1:
            support.fail("an earlier revision does not go on from there")
        second.stop()
        for revision, why in ((history.compacted - 1, "compacted"), (history.revision + 1, "future")):
            error = restore(options, snapshot, os.path.join(directory, "none"), "--revision", str(revision), expected=1)
            if why not in error:
                support.fail("revision %d: %s" % (revision, error))
        second = restored(options, snapshot, directory, "bumped", "--bump-revision=1000000", "--mark-compacted")
        bumped = history.revision + 1000000
        calls = support.Calls(second.target)
        both = Both(first, second)
        both.ranges([0])
        for revision in (history.revision + 1, bumped - 1):
            if watch(both.rpc, calls, revision, bumped) != ("canceled", bumped):
                support.fail("a watch goes on from revision %d" % revision)
        if put(second, b"next") != bumped + 1 or len(watch(both.rpc, calls, bumped + 1, bumped + 1)) != 1:
            support.fail("the bumped revision does not go on")
    finally:
        first.stop()
        if second:
            second.stop()


# ---- files ----


def expect_refusal(options, directory, content, error, *flags):
    """A clear error, and nothing is left."""
    path = os.path.join(directory, "refused")
    with open(path, "wb") as file:
        file.write(content)
    before = sorted(os.listdir(directory))
    told = restore(options, path, os.path.join(directory, "none"), *flags, expected=1)
    if error not in told or sorted(os.listdir(directory)) != before:
        support.fail("%s was expected, not %s; there are %s" % (error, told, os.listdir(directory)))


def test_files(options, directory):
    server, history = write_history(options, directory, 300, 1)
    chance = random.Random(options.seed)
    with open(save(server, os.path.join(directory, "backup.db")), "rb") as file:
        content = file.read()
    restore(options, server.data_dir, os.path.join(directory, "none"), "--timeout=100ms", expected=1)  # it runs
    for _ in range(10):
        damaged = bytearray(content)
        damaged[chance.randrange(len(damaged))] ^= 1 << chance.randrange(8)
        expect_refusal(options, directory, damaged, "expected sha256")
    expect_refusal(options, directory, content[:-32], "snapshot missing hash but --skip-hash-check=false")
    expect_refusal(options, directory, content[:8192], "it was cut off", "--skip-hash-check")
    expect_refusal(options, directory, b"some text", "invalid database", "--skip-hash-check")
    expect_refusal(options, directory, b"", "invalid database", "--skip-hash-check")
    server.terminate()
    copy = restored(options, server.data_dir, directory, "copy")
    try:
        server.start()
        Both(server, copy).ranges(range(history.compacted, history.revision + 1))
        history.write(20)
        server.kill()
        told = restore(options, server.data_dir, os.path.join(directory, "none"), expected=1)
        if "Start that etcd once more" not in told:
            support.fail("a log that is ahead: " + told)
    finally:
        copy.stop()
        server.stop()


# ---- users ----


AS_ROOT = "--user=root:secret "


def ctl(server, line):
    """What etcdctl prints."""
    run = subprocess.run([support.reference()[2], "--endpoints", server.target, "--command-timeout=60s"] + line.split(),
                         check=False, timeout=90, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    if run.returncode != 0:
        support.fail("etcdctl %s: %s" % (line, run.stderr))
    return run.stdout


def test_users(options, directory):
    """They go along to Quoral, which asks for them as etcd does, and back."""
    first, second, third = start_etcd(directory), None, None
    snapshot = os.path.join(directory, "backup.db")
    try:
        for line in ("user add root:secret", "user add reader:word", "role add reads", "user grant-role reader reads",
                     "role grant-permission reads --prefix=true read /app/", "put /app/a b", "auth enable"):
            ctl(first, line)
        ctl(first, AS_ROOT + "snapshot save " + snapshot)
        second = restored(options, snapshot, directory, "quoral")
        back = os.path.join(directory, "back.db")
        ctl(second, AS_ROOT + "snapshot save " + back)
        third = restored_etcd(back, directory)
        for question in ("user list", "user get reader", "role get reads", "get /app/a"):
            said = [ctl(server, AS_ROOT + question) for server in (first, second, third)]
            if len(set(said)) > 1:
                support.fail("%s: %s" % (question, said))
    finally:
        for server in (first, second, third):
            if server:
                server.stop()


# ---- killed ----


def test_killed(options, directory):
    server, history = write_history(options, directory, 3000, 0)
    snapshot = save(server, os.path.join(directory, "backup.db"))
    begin = time.monotonic()
    restore(options, snapshot, os.path.join(directory, "whole"))
    took = time.monotonic() - begin
    killed = 0
    for turn in range(20):
        data_dir = os.path.join(directory, "killed")
        command = [os.path.join(options.programs, "quoralutl"), "snapshot", "restore", snapshot, "--data-dir", data_dir]
        process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            process.wait(took * turn / 18)
        except subprocess.TimeoutExpired:
            process.send_signal(signal.SIGKILL)
        killed += process.wait() != 0
        if not os.path.exists(os.path.join(data_dir, "member")):
            restore(options, snapshot, data_dir, *MEMBER)
        copy = support.Server(options.server, data_dir).start()
        try:
            Both(server, copy).ranges([history.revision, history.revision // 2])
        finally:
            copy.stop()
        shutil.rmtree(data_dir)
    server.stop()
    support.count("%d restores killed, and done again" % killed)


# ---- members ----


def test_members(options, directory):
    first, history = write_history(options, directory, 500, 1)
    snapshot = save(first, os.path.join(directory, "backup.db"))
    cluster = Cluster(options.server, directory)
    try:
        for member in cluster.members:
            wanted = ("--name=", "--initial-cluster=", "--initial-advertise-peer-urls=")
            restore(options, snapshot, member.data_dir, *[flag for flag in member.extra if flag.startswith(wanted)])
            member.extra.append("--strict-reconfig-check=false")  # or one could join after five seconds only
        cluster.start()
        for member in cluster.members:
            Both(first, member).ranges(range(history.compacted, history.revision + 1))
        join(cluster)
        newest = cluster.members[-1]
        Both(first, newest).ranges(range(history.compacted, history.revision + 1))
        Both(cluster.members[0], newest).hashes([0])
    finally:
        cluster.stop()
        first.stop()


def join(cluster):
    """A fourth member, which has to get the data from the others."""
    member = cluster.new_server("m3")
    cluster.call(cluster.leader(), "Cluster/MemberAdd", cluster.rpc.MemberAddRequest(peerURLs=[member.peer_url]))
    initial = ",".join("%s=%s" % (m.label, m.peer_url) for m in cluster.members + [member])
    member.extra += cluster.flags(member, initial, "existing")
    cluster.members.append(member)
    member.start()
    put(cluster.members[0], b"all")


PARTS = {"history": test_history, "back": test_back, "revisions": test_revisions, "files": test_files,
         "users": test_users, "killed": test_killed, "members": test_members}


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--programs", required=True, help="the build directory")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--ops", type=int, default=20000)
    parser.add_argument("--part", action="append", choices=list(PARTS))
    options = support.parse(parser)
    for part in options.part or PARTS:
        directory = support.scratch("restore", in_memory=True)  # nobody cuts the power
        try:
            PARTS[part](options, directory)
        finally:
            shutil.rmtree(directory)
        print("passed: " + part, flush=True)


if __name__ == "__main__":
    main()
