"""The times that the manual states for services."""

import os
import signal
import statistics
import time

from harness import support
from harness.client import rpc
from harness.native_cluster import NativeCluster
from harness.support import wait_until
from services.world import World

ROUNDS = 5
TTL_S = 3


def new_world(build):
    members = NativeCluster(build.server, support.scratch("timing", in_memory=True)).start()
    members.leader()
    return World(build, members)


def seconds_until(what, condition):
    begin = time.monotonic()
    wait_until(what, condition)
    return time.monotonic() - begin


def cpu_seconds(members):
    ticks = 0
    for member in members.members:
        with open("/proc/%d/stat" % member.process.pid, encoding="ascii") as stat:
            ticks += sum(map(int, stat.read().rpartition(")")[2].split()[11:13]))
    return ticks / os.sysconf("SC_CLK_TCK")


def measure_applied_by(build):
    """`quoralctl put --applied-by` for 10,000 instances in 1,000 clients"""
    clients, each = 1000, 10
    world = new_world(build)
    load = world.run(os.path.join(build.programs, "tests", "bench", "applied_load"), world.members.native, "many",
                     str(clients), str(each))
    load.expect("^registered$", 120)
    rounds = []
    for number in range(ROUNDS):
        begin, cpu = time.monotonic(), cpu_seconds(world.members)
        printed = world.ctl("put", "/config/value", str(number), "--applied-by=many", "--timeout=60s")
        rounds.append((time.monotonic() - begin, cpu_seconds(world.members) - cpu))
        assert "applied by {0} of {0}".format(clients * each) in printed
    seconds, cpu = statistics.median_low(rounds)
    return {"s until all have applied it": seconds, "µs of the members' CPU per instance": cpu / clients / each * 1e6}


def measure_registered_again(build):
    """Until 36 instances with a TTL of 3 s have registered again (the manual promises one TTL)"""
    count = 36
    world = new_world(build)
    holder = world.run(build.test_program("service_holder"), world.members.native, "again", "h", str(count), str(TTL_S))
    holder.expect("^registered$")

    def keys():
        return world.keys("/services/again/")

    def delete():
        world.call("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"/services/again/", range_end=b"/services/again0"))

    def revoke():
        for lease in {kv.lease for kv in keys()}:
            world.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease))

    def expire_during_restart():
        holder.signal(signal.SIGSTOP)
        for member in world.members.members:
            member.kill()
        world.members.start()
        wait_until("all leases have expired", lambda: not keys())
        holder.signal(signal.SIGCONT)

    def after(event):
        event()
        return seconds_until("all are registered", lambda: len(keys()) == count)

    return {label: statistics.median(after(event) for _ in range(3)) for label, event in (
        ("s after their keys were deleted", delete), ("s after their leases were revoked", revoke),
        ("s after a pause during which the cluster restarted", expire_during_restart))}


def measure_runner_killed(build):
    """After `service run --ttl 3 --shards 8` is killed (the manual promises a third of the TTL, and one TTL)"""
    world = new_world(build)
    directory = support.scratch("timing", in_memory=True)

    def start(name, script):
        return world.service("run", "--name=work", "--addr=a", "--instance=" + name, "--ttl=%d" % TTL_S, "--shards=8",
                             "--shards-release=1ms", "--", "sh", "-c", script, TMPDIR=directory)

    def owned_by(name):
        return sum(b'"%s"' % name.encode() in kv.value for kv in world.keys("/shards/work/"))

    start("survivor", "exec sleep 1000")
    exits, takeovers = [], []
    for i in range(3):
        runner = start("i%d" % i, "trap '' TERM; echo $$; exec sleep 1000")
        pid = int(runner.expect(r"^\d+$")[0])
        wait_until("the shards are balanced", lambda: owned_by("i%d" % i) == 4)
        runner.process.kill()
        exits.append(seconds_until("the program has exited", lambda: not support.thread_states(pid) - {"Z", "X"}))
        takeovers.append(exits[-1] + seconds_until("the shards have moved", lambda: owned_by("survivor") == 8))
    return {"s until a program that ignores SIGTERM is killed": statistics.median(exits),
            "s until another instance owns its shards": statistics.median(takeovers)}
