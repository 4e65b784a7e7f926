"""Checks of automatic compaction, consistency checks and quotas during a rolling upgrade. They are enabled on each
member as it is upgraded, and must take effect once all members support them, but not before."""

import time
import urllib.request

import grpc

from harness import support
from harness.support import PATIENCE_S, wait_until

rpc, kv = support.load_messages()

RETENTION_S = 1
QUOTA_BYTES = 8 << 20
FLAGS = ["--auto-compaction-retention=%ds" % RETENTION_S, "--corrupt-check-time=1s",
         "--feature-gates=InitialCorruptCheck=true", "--quota-backend-bytes=%d" % QUOTA_BYTES]
NO_SPACE = "etcdserver: mvcc: database space exceeded"
CANNOT_COMPARE = b"too few members could be compared"
ARE_EQUAL = b"the members' stores are consistent"
FALSE_ALARMS = [b"the members' stores differ", b"store has diverged from the majority",
                b"store differs from what most members have",  # the text up to version 0.8.0
                b"an alarm has been raised"]


def compacted(server):
    with urllib.request.urlopen(server.url + "/metrics", timeout=PATIENCE_S) as page:
        lines = page.read().decode().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("etcd_debugging_mvcc_compact_revision "))


def check_no_alarms(world):
    for server in world.servers():
        with open(server.log_path, "rb") as log:
            assert not [line for line in log if any(alarm in line for alarm in FALSE_ALARMS)], server.label


def check_mixed(upgrade, leader):
    """`leader` is upgraded and another member is not. The caller reads the whole history afterwards, which shows that
    nothing was compacted."""
    begin = time.monotonic()

    def has_tried():
        upgrade.lead(leader)
        return CANNOT_COMPARE in leader.log_since_start()

    wait_until("the leader tries to compare the stores", has_tried, interval=0.2)
    time.sleep(max(0, begin + 2.5 * RETENTION_S - time.monotonic()))  # the history becomes old enough to be compacted
    assert ARE_EQUAL not in leader.log_since_start(), "stores were compared with a member that cannot do so"
    check_no_alarms(upgrade.world)


def check_keys(world, traffic):
    """Every acknowledged write is there. The history has been compacted, so only the final values can be checked."""
    unanswered = {key for writer in traffic.writers for events in writer.sent.values() for _, key, _ in events}
    expected = {}
    for _, events in sorted((write for writer in traffic.writers for write in writer.acked), key=lambda w: w[0]):
        expected.update({key: value if kind == kv.Event.PUT else None
                         for kind, key, value in events if key not in unanswered})
    for member in world.members.values():
        stored = {}
        for writer in traffic.writers:
            request = rpc.RangeRequest(key=writer.prefix, range_end=writer.prefix + b"\xff")
            stored.update({pair.key: pair.value for pair in member.ask("KV/Range", request, rpc.RangeResponse).kvs})
        assert {key: stored.get(key) for key in expected} == expected, member.name


def put(member, value=b"v"):
    """Returns the new revision. The put is repeated if an election interrupts it."""
    return member.ask("KV/Put", rpc.PutRequest(key=b"large", value=value), rpc.PutResponse).header.revision


def fits(member, value=b"v"):
    try:
        return put(member, value)
    except grpc.RpcError as error:
        assert error.details() == NO_SPACE
        return False


def disarm(member):
    for alarm in member.ask("Maintenance/Alarm", rpc.AlarmRequest(), rpc.AlarmResponse).alarms:
        request = rpc.AlarmRequest(action=rpc.AlarmRequest.DEACTIVATE, memberID=alarm.memberID, alarm=alarm.alarm)
        member.ask("Maintenance/Alarm", request, rpc.AlarmResponse)


def check_quota(world, members):
    """Writes keys until the quota is exceeded, and deletes them. Automatic compaction then frees the space."""
    value = b"v" * (1 << 20)
    for i in range(4 * QUOTA_BYTES // len(value)):
        request = rpc.PutRequest(key=b"ballast/%d" % i, value=value)
        try:
            members[i % len(members)].ask("KV/Put", request, rpc.PutResponse)
        except grpc.RpcError as error:
            assert error.details() == NO_SPACE
            break
    else:
        support.fail("the quota is not enforced")
    # A member adds the reason to its alarm with a second activation, which could arrive just after a disarm.
    world.leader().wait_for_log("largest prefixes")
    members[0].ask("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"ballast/", range_end=b"ballast0"),
                   rpc.DeleteRangeResponse)

    # A store that is still full may accept a small write after the alarm is cleared, and raise the alarm again later.
    wait_until("compaction has freed the space",
               lambda: all(member.status().dbSizeInUse < QUOTA_BYTES // 2 for member in members), interval=0.1)
    for member in members:
        wait_until("%s accepts writes again" % member.name, lambda: disarm(member) or fits(member))


def check_all(world, traffic):
    """All members are upgraded, and the traffic has stopped."""
    members = list(world.members.values())
    revision = put(members[0])
    for server in world.servers():
        wait_until("%s compacts" % server.label, lambda: compacted(server) >= revision, interval=0.1)
    wait_until("the stores are compared", lambda: ARE_EQUAL in world.leader().log_since_start(), interval=0.1)
    check_no_alarms(world)
    check_keys(world, traffic)
    check_quota(world, members)
    revision = put(members[0], b"last")
    for member in members:
        wait_until("%s has the last write" % member.name, lambda: member.get(b"large", serializable=True) == b"last")

    def comparable_hashes():
        """Members may compact between two of these requests."""
        responses = [member.hashed(revision) for member in members]
        return len({each.compact_revision for each in responses}) == 1 and {each.hash for each in responses}

    assert len(wait_until("all members hash the same history", comparable_hashes)) == 1
