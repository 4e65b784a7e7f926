"""A member notices that it has lost part of its log, and replays a large log with bounded memory.

    lost_log.py --server build/release/quorald [--part segment|copy|memory] [--megabytes 2000]
"""

import glob
import os
import resource
import shutil

from harness import support
from harness.cluster import CALM, Cluster

rpc, _ = support.load_messages()
VALUE = os.urandom(100000)


def put(cluster, member, key, value=b"v"):
    answer = cluster.call(member, "KV/Put", rpc.PutRequest(key=key, value=value))
    return rpc.PutResponse.FromString(answer).header.revision


def revision(cluster, member):
    """After a linearizable read, so the member has applied every acknowledged write."""
    return rpc.RangeResponse.FromString(cluster.call(member, "KV/Range", rpc.RangeRequest(key=b"x"))).header.revision


def start_again(cluster, member):
    """With a new channel: the old one may not have noticed yet that its connection is gone."""
    cluster.channels.pop(member.target).close()
    member.start()


def expect_exit(member, *texts):
    member.start(wait=False)
    if not member.ends_within(support.PATIENCE_S):
        support.fail("%s keeps running:\n%s" % (member.label, member.tail()))
    code, member.process = member.process.returncode, None
    said = " ".join(member.log_fatal())
    if code != 1 or not all(text in said for text in texts):
        support.fail("%s exits with %d and does not say %s:\n%s" % (member.label, code, texts, member.tail()))


def part_segment(options, directory):
    """A start is refused without the newest segment, and after a clean stop without the last batch."""
    cluster = Cluster(options.server, directory, size=1)
    member = cluster.members[0]
    try:
        cluster.start()
        for _ in range(200):
            last = put(cluster, member, b"k", VALUE)
        member.kill()
        newest = sorted(glob.glob(member.data_dir + "/member/wal/*.wal"))[-1]
        os.rename(newest, directory + "/aside")
        expect_exit(member, os.path.basename(newest) + " is missing")
        os.rename(directory + "/aside", newest)
        start_again(cluster, member)
        if revision(cluster, member) != last:
            support.fail("writes are missing after the segment was put back")
        put(cluster, member, b"k", b"the last write")
        member.terminate()
        with open(newest, "r+b") as f:
            data = f.read()
            f.seek(data.index(b"the last write"))
            f.write(bytes(len(data) - f.tell()))
        expect_exit(member, os.path.basename(newest) + " ends at offset")
    finally:
        cluster.stop()


def part_copy(options, directory):
    """A follower that is started from an old copy exits with the recovery steps, and the others keep serving."""
    cluster = Cluster(options.server, directory, timing=CALM)
    try:
        leader = cluster.start().leader()
        follower, other = [member for member in cluster.members if member is not leader]
        follower.terminate()
        shutil.copytree(follower.data_dir, directory + "/copy")
        follower.start()
        other.terminate()
        put(cluster, leader, b"a")  # commits only with the follower's acknowledgement
        other.start()
        follower.terminate()
        shutil.rmtree(follower.data_dir)
        os.rename(directory + "/copy", follower.data_dir)
        expect_exit(follower, "no longer has it", "member remove", "--initial-cluster-state=existing")
        put(cluster, leader, b"b")
    finally:
        cluster.stop()


def limit_memory():
    resource.setrlimit(resource.RLIMIT_STACK, (1 << 20,) * 2)  # the stacks of threads count in full
    resource.setrlimit(resource.RLIMIT_DATA, (256 << 20,) * 2)


def part_memory(options, directory):
    """A member that runs within 256 MiB also starts within it, although its store lacks nearly all of the log."""
    cluster = Cluster(options.server, directory, size=1)
    member = cluster.members[0]
    member.in_child.append(limit_memory)
    try:
        cluster.start()
        for i in range(options.megabytes * 10):
            last = put(cluster, member, b"k%d" % (i % 10), VALUE)
        member.kill()
        start_again(cluster, member)
        if revision(cluster, member) != last:
            support.fail("writes are missing after the replay")
    finally:
        cluster.stop()


def main():
    parts = {"segment": part_segment, "copy": part_copy, "memory": part_memory}
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--part", action="append", choices=parts)
    parser.add_argument("--megabytes", type=int, default=250, help="written before the restart of the memory part")
    options = support.parse(parser)
    for name in options.part or parts:
        directory = support.scratch("lost-log")
        parts[name](options, directory)
        shutil.rmtree(directory)
        support.count(parts[name].__doc__)


if __name__ == "__main__":
    main()
