"""A cluster of members of one program on loopback ports, for tests."""

import os
import shutil
import signal

import grpc

from harness import resources, support

# Long enough that a busy machine does not elect again in the middle of a test.
TIMING = ["--heartbeat-interval=200", "--election-timeout=2000"]
# For tests that fail with any election. Members start as fast, and need two seconds to replace a leader that has ended.
CALM = ["--heartbeat-interval=200", "--election-timeout=10000"]
# For tests that wait until the leader replaces, promotes or removes a member, which takes several election timeouts.
BRISK = ["--heartbeat-interval=50", "--election-timeout=500"]
STEP_S = support.PATIENCE_S  # for what members agree on: a leader, a configuration


class Cluster:
    """Members m0, m1, …: servers of support.Server. start() from the main thread only."""

    def __init__(self, binary, directory, size=3, timing=None, extra=(), make=support.Server, join=False):
        """Each member is make(binary, data_dir, label=name), and gets the flags in `extra`. With `join`, the members
        are the founders of a cluster that uses --join."""
        self.binary, self.directory = binary, directory
        self.timing = (TIMING if timing is None else timing) + list(extra)
        self.make = make
        self.rpc, _ = support.load_messages()
        self.channels = {}
        resources.defer(self.disconnect)
        self.members = [self.new_server("m%d" % i) for i in range(size)]
        self.founders = ",".join("%s=%s" % (m.label, m.peer_url) for m in self.members)
        for member in self.members:
            member.extra += self.joining_flags(member) if join else self.flags(member, self.founders, "new")

    def server_class(self, _name):
        return self.make

    def new_server(self, name):
        return self.server_class(name)(self.binary, os.path.join(self.directory, name), label=name)

    def flags(self, server, initial_cluster, state):
        """Flags given twice: the last ones count."""
        return self.timing + [
            "--name=" + server.label,
            "--advertise-client-urls=" + server.url,
            "--initial-advertise-peer-urls=" + server.peer_url,
            "--initial-cluster=" + initial_cluster,
            "--initial-cluster-state=" + state,
        ]

    def join_flags(self):
        """--join, and --allow-open-join unless the members have a secret, peer certificates or CURVE keys."""
        flags = self.timing + self.members[0].extra
        is_secured = any(flag.startswith(("--secret", "--peer-cert-file", "--peer-curve-secret-key")) for flag in flags)
        return ["--join=" + self.founders] + ([] if is_secured else ["--allow-open-join"])

    def joining_flags(self, server):
        is_relayed = server.peer_url != server.listen_peer_url
        advertised = ["--initial-advertise-peer-urls=" + server.peer_url] if is_relayed else []
        return self.timing + ["--name=" + server.label] + advertised + self.join_flags()

    def add(self, name, *flags, start=True, wait=True):
        """Creates a member that is not a founder and joins with --join."""
        member = self.new_server(name)
        member.extra += self.joining_flags(member) + list(flags)
        self.members.append(member)
        return member.start(wait=wait) if start else member

    def allow_growth(self):
        """Restarts an only founder with a second entry in --join, without which it refuses more voters."""
        founder = self.members[0]
        founder.terminate()
        founder.extra.append("--join=%s,second=%s" % (self.founders, self.new_server("second").peer_url))
        founder.start()
        return self

    def wipe(self, member):
        """Kills the member if it runs, and deletes its data directory."""
        member.stop()
        shutil.rmtree(member.data_dir)

    def start(self):
        for member in self.members:
            member.start(wait=False)
        for member in self.members:
            member.wait_ready(STEP_S)
        return self

    def disconnect(self):
        while self.channels:
            self.channels.popitem()[1].close()

    def stop(self):
        self.disconnect()
        for member in self.members:
            if member.process is not None:
                member.process.send_signal(signal.SIGCONT)
            member.stop()

    # ---- questions, to one member each ----

    def call(self, member, method, request, timeout=STEP_S):
        """The answer's bytes. With the default timeout, the call waits for a member that is still starting."""
        if member.target not in self.channels:
            self.channels[member.target] = support.Calls(member.target)
        return self.channels[member.target].unary("etcdserverpb." + method)(
            request.SerializeToString(), timeout=timeout, wait_for_ready=timeout >= STEP_S and member.alive())

    def status(self, member):
        return self.rpc.StatusResponse.FromString(
            self.call(member, "Maintenance/Status", self.rpc.StatusRequest()))

    def id_of(self, member):
        return self.status(member).header.member_id

    def list(self, member, linearizable=True):
        """What this member says of all members, when it knows all changes so far. Otherwise what it knows; that needs no
        leader."""
        return self.rpc.MemberListResponse.FromString(
            self.call(member, "Cluster/MemberList", self.rpc.MemberListRequest(linearizable=linearizable))).members

    def _names(self, is_learner):
        """Asks the leader, which has applied the most. The read is serializable, so it survives an election."""
        return sorted(m.name for m in self.list(self.leader(), linearizable=False) if m.isLearner == is_learner)

    def voters(self):
        return self._names(is_learner=False)

    def replicas(self):
        return self._names(is_learner=True)

    # ---- what is waited for ----

    wait = staticmethod(support.wait_until)

    def wait_for_voters(self, *names):
        self.wait("the voters are " + ", ".join(names), lambda: self.voters() == sorted(names), interval=0.1)

    def is_led_by(self, leader):
        """All members that run take this one for the leader."""
        wanted = self.id_of(leader)
        return all(self.status(m).leader == wanted for m in self.members if m.alive())

    def agree_on(self, leader):
        self.wait("%s is the leader for all" % leader.label, lambda: self.is_led_by(leader))

    def leader(self):
        """The leader; waits until there is one."""
        found = []

        def there():
            found[:] = [m for m in self.members if m.alive() and self.id_of(m) == self.status(m).leader]
            return len(found) == 1

        self.wait("there is a leader", there)
        return found[0]

    def lead(self, member):
        """Makes this member the leader. A transfer may fail, or somebody else be elected meanwhile: then another try."""
        def leads():
            leader = self.leader()
            if leader is not member:
                request = self.rpc.MoveLeaderRequest(targetID=self.id_of(member))
                try:
                    self.call(leader, "Maintenance/MoveLeader", request)
                except grpc.RpcError:
                    return False
            return self.is_led_by(member)

        self.wait("%s leads" % member.label, leads)
