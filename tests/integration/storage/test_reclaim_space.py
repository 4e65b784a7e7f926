"""Deleting and compacting is the way out of a full disk: reclaiming frees the space without using up the reserve.

    reclaim_space.py --server build/release/quorald [--megabytes 270]

The store is on a tmpfs. A ballast file first leaves too little space for any copy, and then a little less than the
reserve. Needs root.
"""

import os
import shutil
import subprocess
import time

from harness import support

rpc, _ = support.load_messages()
MIB = 1 << 20
RESERVE = 128 * MIB
VALUE = os.urandom(MIB)


def call(calls, method, request):
    return calls.unary("etcdserverpb." + method)(request.SerializeToString(), timeout=support.PATIENCE_S)


def check(server, disk, count):
    calls = support.Calls(server.target)
    for i in range(count):
        call(calls, "KV/Put", rpc.PutRequest(key=b"k%05d" % i, value=VALUE))
    for i in range(count):
        if i % 5 < 3:
            answer = call(calls, "KV/DeleteRange", rpc.DeleteRangeRequest(key=b"k%05d" % i))
    with open(disk + "/ballast", "wb") as ballast:
        size = shutil.disk_usage(disk).free - RESERVE // 4
        os.posix_fallocate(ballast.fileno(), 0, size)
        revision = rpc.DeleteRangeResponse.FromString(answer).header.revision
        call(calls, "KV/Compact", rpc.CompactionRequest(revision=revision, physical=True))
        try:
            call(calls, "Maintenance/Defragment", rpc.DefragmentRequest())
            support.fail("defragmenting succeeds with only a quarter of the reserve free")
        except calls.grpc.RpcError as error:
            if "room" not in error.details() and "space" not in error.details():
                raise
        ballast.truncate(size - RESERVE // 2)
    # No further request: the member has to resume on its own.
    first = least = free = RESERVE * 3 // 4
    end = time.monotonic() + support.PATIENCE_S
    while free < first + count * MIB * 4 // 10:
        if not server.alive() or time.monotonic() > end:
            support.fail("only %d MiB are free:\n%s" % (free // MIB, server.tail()))
        time.sleep(0.001)
        free = shutil.disk_usage(disk).free
        least = min(least, free)
    if least < first - 33 * MIB:
        support.fail("reclaiming left only %d MiB free: more than one file was copied at a time" % (least // MIB))
    call(calls, "Maintenance/Defragment", rpc.DefragmentRequest())  # returns when nothing is being copied any more
    with open(disk + "/more", "wb") as ballast:
        os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(disk).free - first)
    call(calls, "Maintenance/Defragment", rpc.DefragmentRequest())  # LevelDB's tables can be merged on a full disk, too
    answer = call(calls, "KV/Range", rpc.RangeRequest(key=b"k%05d" % 3))
    if rpc.RangeResponse.FromString(answer).kvs[0].value != VALUE:
        support.fail("a value has changed")
    calls.close()
    support.count("free space went from %d to %d MiB, at least %d" % (first // MIB, free // MIB, least // MIB))


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--megabytes", type=int, default=270, help="of values; at least 270")
    options = support.parse(parser)
    if os.geteuid() != 0:
        support.skip("mounting a tmpfs needs root")
    support.own_mounts()
    directory = support.scratch("reclaim")
    disk = os.path.join(directory, "disk")
    os.mkdir(disk)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=%dm" % (options.megabytes + 300), "tmpfs", disk], check=True)
    server = support.Server(options.server, disk + "/data",
                            extra=["--wal-dir=" + directory + "/wal", "--quota-backend-bytes=-1"])
    server.log_path = os.path.join(directory, "log")
    try:
        check(server.start(), disk, options.megabytes)
    finally:
        server.stop()
        subprocess.run(["umount", disk], check=False)
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
