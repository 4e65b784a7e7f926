"""What members of this version do by themselves: history ends, stores are compared, a full store refuses writes. All of
it is switched on while members are upgraded. It begins once all of them know it, and not before."""

import time
import urllib.request

import grpc

from harness import support
from harness.cluster_load import until

rpc, kv = support.load_messages()

RETENTION_S = 2
QUOTA_BYTES = 8 << 20
FLAGS = ["--auto-compaction-retention=%ds" % RETENTION_S, "--corrupt-check-time=1s",
         "--feature-gates=InitialCorruptCheck=true", "--quota-backend-bytes=%d" % QUOTA_BYTES]
NO_SPACE = "etcdserver: mvcc: database space exceeded"
CANNOT_COMPARE = b"too few members could be compared"
ARE_EQUAL = b"the members' stores hold the same"
VERDICTS = [b"the members' stores differ", b"store differs from what most members have", b"an alarm has been raised"]


def compacted(server):
    with urllib.request.urlopen(server.url + "/metrics", timeout=20) as page:
        lines = page.read().decode().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("etcd_debugging_mvcc_compact_revision "))


def check_verdicts(world):
    """Nothing is wrong, so nobody may say so."""
    for server in world.servers():
        with open(server.log_path, "rb") as log:
            found = [line for line in log if any(v in line for v in VERDICTS)]
        if found:
            support.fail("%s is mistaken: %s" % (server.label, found[0].decode()))


def check_mixed(world, leader):
    """The leader is of this version, and one of the others is not. Old members lose the history that is compacted, so
    whoever reads it afterwards finds that none is."""
    begin = time.monotonic()
    until("the leader tries to compare the stores", lambda: CANNOT_COMPARE in leader.log_since_start())
    until("history is old enough to end", lambda: time.monotonic() > begin + 2.5 * RETENTION_S)
    if ARE_EQUAL in leader.log_since_start():
        support.fail("%s has compared stores with members that do not know how" % leader.label)
    check_verdicts(world)


def check_state(world, traffic):
    """Every acknowledged write is there. The history that would tell more has ended."""
    expected, unsure = {}, set()
    for writer in traffic.writers:
        unsure.update(key for events in writer.sent.values() for _, key, _ in events)
    for _, events in sorted((a for w in traffic.writers for a in w.acked), key=lambda a: a[0]):
        expected.update({key: value if kind == kv.Event.PUT else None for kind, key, value in events})
    for member in world.members.values():
        for writer in traffic.writers:
            found = member.call("KV/Range", rpc.RangeRequest(key=writer.prefix, range_end=writer.prefix + b"\xff"),
                                rpc.RangeResponse)
            state = {pair.key: pair.value for pair in found.kvs}
            for key, value in expected.items():
                if key.startswith(writer.prefix) and key not in unsure and state.get(key) != value:
                    support.fail("%s has %r at %r, acknowledged was %r" % (member.name, state.get(key), key, value))


def put_error(member, value=b"v"):
    """None, or what the client is told."""
    try:
        member.call("KV/Put", rpc.PutRequest(key=b"large", value=value), rpc.PutResponse, timeout=60)
        return None
    except grpc.RpcError as error:
        return error.details()


def disarm(member):
    """Sooner than it would end by itself."""
    alarms = member.call("Maintenance/Alarm", rpc.AlarmRequest(action=rpc.AlarmRequest.GET), rpc.AlarmResponse).alarms
    for alarm in alarms:
        member.call("Maintenance/Alarm", rpc.AlarmRequest(
            action=rpc.AlarmRequest.DEACTIVATE, memberID=alarm.memberID, alarm=alarm.alarm), rpc.AlarmResponse)


def check_quota(world):
    """One key is written over and over until there is no room. It comes back, since history ends."""
    members = list(world.members.values())
    value = b"v" * (1 << 20)
    errors = []

    def is_refused():
        """History ends meanwhile, so how many writes it takes depends on how fast they are."""
        errors.extend(put_error(members[i % len(members)], value) for i in range(4 * QUOTA_BYTES // len(value)))
        return any(errors)

    until("a store of %d bytes at most refuses to hold more" % QUOTA_BYTES, is_refused)
    if set(errors) - {None} != {NO_SPACE}:
        support.fail("a store of %d bytes at most is told to hold more: %s" % (QUOTA_BYTES, errors))

    def has_room(member):
        """A store that is still full may take a small write after a disarming, and raise the alarm again later."""
        return member.ask("Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse).dbSizeInUse < QUOTA_BYTES // 2

    until("history has ended, and there is room", lambda: all(map(has_room, members)))

    def takes_writes(member):
        disarm(member)
        return put_error(member) is None

    for member in members:
        until("%s takes writes again" % member.name, lambda m=member: takes_writes(m))


def check_all(world, traffic):
    """All members are of this version now, and the traffic has ended."""
    members = list(world.members.values())
    revision = members[0].put(b"large", b"v")
    for server in world.servers():
        until("history ends at %s" % server.label, lambda s=server: compacted(s) >= revision)
    until("the members' stores are compared", lambda: ARE_EQUAL in world.leader().log_since_start())
    check_verdicts(world)
    check_state(world, traffic)
    check_quota(world)
    revision = members[0].put(b"large", b"the last one")
    for member in members:
        until("%s has it" % member.name, lambda m=member: m.get(b"large", serializable=True) == b"the last one")
    hashes = {}

    def is_comparable():
        """History may end at one member after another meanwhile."""
        answers = {member.name: member.hashed(revision) for member in members}
        hashes.update({name: answer.hash for name, answer in answers.items()})
        return len({answer.compact_revision for answer in answers.values()}) == 1

    until("the same history is behind all hashes", is_comparable)
    if len(set(hashes.values())) != 1:
        support.fail("hashes at revision %d differ: %s" % (revision, hashes))
