"""Adds, removes and kills the members of a Cluster."""

import grpc

from harness import support
from harness.client import rpc

REMOVED = "the member has been permanently removed from the cluster"
# Without it, a change of membership is refused until all members have been connected for five seconds.
NOT_STRICT = "--strict-reconfig-check=false"


def put(cluster, member, key, value=b"v"):
    """Returns the new revision."""
    answer = cluster.call(member, "KV/Put", rpc.PutRequest(key=key, value=value))
    return rpc.PutResponse.FromString(answer).header.revision


def disconnect(cluster, member):
    """Closes the cluster's channel to a member. Otherwise the next call might still use the dead connection."""
    if member.target in cluster.channels:
        cluster.channels.pop(member.target).close()


def kill(cluster, *members):
    for member in members:
        disconnect(cluster, member)
        member.kill()


def log_has(server, text):
    return text.encode() in server.log_since_start()


def ends(server, text, code=None):
    """Waits until the server exits on its own, with this text in its log and `code` as its exit status."""
    assert server.ends_within(support.PATIENCE_S), "%s keeps running" % server.label
    status, server.process = server.process.returncode, None
    assert log_has(server, text), "%s exited with %d and did not log %r" % (server.label, status, text)
    assert code in (None, status), "%s exited with %d" % (server.label, status)


def starts_receiving_snapshot(cluster, server, revision):
    """Starts a member that may be behind. Returns True as soon as a snapshot begins to arrive, or False if the member
    reaches this revision without one."""
    def is_receiving():
        assert server.alive(), server.label + " has exited"
        return log_has(server, "a snapshot is being received")

    def has_caught_up():
        return log_has(server, "ready to serve") and cluster.status(server).header.revision >= revision

    disconnect(cluster, server)
    server.start(wait=False)
    support.wait_until(server.label + " receives a snapshot or has caught up",
                       lambda: is_receiving() or has_caught_up(), interval=0.002)
    return is_receiving()


def synchronize(cluster):
    """Waits until every running member has applied all changes so far."""
    for member in cluster.members:
        if member.alive():
            request = rpc.RangeRequest(key=b"x")
            support.wait_until(member.label + " is up to date", lambda: _succeeds(cluster, member, "KV/Range", request))


def _succeeds(cluster, member, method, request):
    try:
        cluster.call(member, method, request)
        return True
    except grpc.RpcError as error:
        if error.code() != grpc.StatusCode.UNAVAILABLE:
            raise
        return False


def change(cluster, method, request):
    """Calls MemberAdd, MemberPromote or MemberRemove, and retries while the cluster or the learner is not ready.

    After a leader change or a timeout, only a retry shows whether the change was applied.
    """
    may_be_applied = False

    def is_applied():
        nonlocal may_be_applied
        try:
            cluster.call(next(m for m in cluster.members if m.alive()), "Cluster/" + method, request)
            return True
        except grpc.RpcError as error:
            text = error.details()
            is_done = "already exist" in text or "member not found" in text or text.endswith("a learner member")
            if may_be_applied and is_done:
                return True
            may_be_applied = may_be_applied or "leader changed" in text or "timed out" in text
            if not (may_be_applied or "unhealthy" in text or "in sync with leader" in text):
                raise
            return False

    support.wait_until(method + " succeeds", is_applied, interval=0.1)


def initial_cluster(members):
    return ",".join("%s=%s" % (member.label, member.peer_url) for member in members)


def join(cluster, name, learner=False):
    """Adds a member and starts it. A learner is promoted as soon as it has caught up."""
    new = cluster.new_server(name)
    change(cluster, "MemberAdd", rpc.MemberAddRequest(peerURLs=[new.peer_url], isLearner=learner))
    new.extra += cluster.flags(new, initial_cluster(cluster.members + [new]), "existing") + [NOT_STRICT]
    new.start(wait=False)
    if learner:
        new.wait_for_log("initialized a member to join an existing cluster")
        member_id = next(m.ID for m in cluster.list(cluster.leader()) if new.peer_url in m.peerURLs)
        change(cluster, "MemberPromote", rpc.MemberPromoteRequest(ID=member_id))
    new.wait_ready(support.PATIENCE_S)
    cluster.members.append(new)
    return new


def remove(cluster, member):
    """Removes a running member through another one, and waits until it has exited."""
    member_id = cluster.id_of(member)
    cluster.members.remove(member)
    change(cluster, "MemberRemove", rpc.MemberRemoveRequest(ID=member_id))
    ends(member, REMOVED, code=0)
    assert log_has(member, "this member cannot continue") and not log_has(member, "received signal")
    disconnect(cluster, member)
    cluster.leader()
