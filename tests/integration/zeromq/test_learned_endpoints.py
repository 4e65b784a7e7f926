"""libquoral and the Python package fail over to members that they were never given, if the cluster uses --join."""

import json
import re
import signal
import subprocess

import pytest

from harness import netns, support
from harness.cluster import BRISK
from harness.program import Program, python_program
from harness.support import equal, wait_until
from services.world import World

PREFIXES = ["/app/", "/services/", "/subscribers/"]


class Clients:
    """learning_client in both languages, each configured with the one endpoint of `member`."""

    def __init__(self, build, cluster, member, *arguments, **environment):
        paths = {"c": build.test_program("learning_client"), "python": python_program("learning_client")}
        self.programs = [Program(path, member.native, name, *arguments, **cluster.environment(), **environment)
                         for name, path in paths.items()]
        self.expect("^ready")

    def expect(self, pattern):
        return [program.expect(pattern) for program in self.programs]

    def ask(self, command):
        for program in self.programs:
            program.say(command + "\n")
        return [match[1] for match in self.expect("^%s (.*)\n" % command)]

    def wait_for_endpoints(self, endpoints):
        wait_until("the clients know exactly %s" % sorted(endpoints), interval=0.1,
                   condition=lambda: all(set(answer.split(",")) == set(endpoints) for answer in self.ask("endpoints")))

    def changes(self):
        """The revisions that each client has seen, in the order in which it saw them."""
        return [[int(revision) for revision in re.findall(r"^change (\d+) /app/n\n", program.read(), re.M)]
                for program in self.programs]

    def end(self):
        for program in self.programs:
            equal(program.end(), 0, "exit code")
        self.expect("^registered again 0 times")


def by_name(member):
    return member.native.replace(member.host, "localhost")


def use_host_name(member):
    """Clients then have to resolve the member's endpoint."""
    member.extra.append("--advertise-client-urls=" + member.url.replace(member.host, "localhost"))


def followers(cluster):
    leader = cluster.leader()
    return [member for member in cluster.members if member is not leader]


@pytest.mark.parametrize("protection", ["password", "curve"])
def test_clients_outlive_their_only_configured_member(build, new_cluster, protection):
    is_curve = protection == "curve"
    cluster = new_cluster("--bcrypt-cost=4", join=True, zeromq=True, secured=PREFIXES if is_curve else None,
                          start=False)
    for member in cluster.members:
        use_host_name(member)
    cluster.start()
    leader, (first, second) = cluster.leader(), followers(cluster)
    first_id = "%x" % cluster.id_of(first)
    credentials = ["--credentials=" + cluster.credentials("root")] if is_curve else []

    def ctl(*words):
        return subprocess.run([build.ctl, "--endpoints=" + leader.url, "--command-timeout=%ds" % support.PATIENCE_S,
                               *credentials, *words], check=True, stdout=subprocess.PIPE).stdout

    def write():
        return json.loads(ctl("put", "/app/n", "x", "-w", "json"))["header"]["revision"]

    clients = Clients(build, cluster, first, *([] if is_curve else ["secret"]))
    if not is_curve:
        for user in ("root", "app"):
            ctl("user", "add", user + ":secret")
            ctl("user", "grant-role", user, "root")
        ctl("auth", "enable")
        credentials.append("--user=root:secret")
    clients.wait_for_endpoints([first.native, *map(by_name, cluster.members)])

    # The clients are stopped so that they certainly miss these writes.
    revisions = [write()]
    for program in clients.programs:
        program.signal(signal.SIGSTOP)
    first.kill()
    revisions += [write(), write()]
    for program in clients.programs:
        program.signal(signal.SIGCONT)
    clients.expect("^connected to tcp://localhost:")
    equal(clients.ask("put"), ["ok", "ok"])
    revisions.append(write())
    wait_until("the clients have seen every write once", lambda: clients.changes() == [revisions] * 2)

    leases = [kv["lease"] for kv in json.loads(ctl("get", "/", "--prefix", "-w", "json"))["kvs"] if kv.get("lease")]
    equal(len(leases), 4, "number of keys with a lease")
    ttls = {lease: [] for lease in leases}

    def are_renewed():
        for lease in leases:
            ttls[lease].append(json.loads(ctl("lease", "timetolive", "%x" % lease, "-w", "json"))["ttl"])
        return all(seen != sorted(seen, reverse=True) for seen in ttls.values())

    wait_until("the remaining TTL of every lease has risen", are_renewed, interval=0.5)

    ctl("member", "remove", first_id)
    clients.wait_for_endpoints([first.native, *map(by_name, [leader, second])])
    clients.end()


@pytest.mark.hunt
def test_clients_of_a_replica_learn_new_members_and_return_to_it(build, new_cluster):
    cluster = new_cluster(join=True, zeromq=True, size=1, timing=BRISK)
    replica = cluster.add("replica", "--replica")
    clients = Clients(build, cluster, replica)
    late = cluster.add("late", "--replica")
    clients.wait_for_endpoints([member.native for member in cluster.members])
    cluster.wipe(replica)
    clients.expect("^connected to (%s|%s)" % (cluster.members[0].native, late.native))
    replica.start()
    clients.expect("^connected to " + replica.native)
    equal(clients.ask("put"), ["ok", "ok"])
    clients.end()


@pytest.mark.hunt
def test_clients_leave_a_partitioned_member_and_return_to_it(network, build, new_cluster):
    cluster = new_cluster(join=True, zeromq=True, timing=BRISK,
                          make=lambda *arguments, label: netns.PlacedServer(network.add_node(), *arguments, label))
    first = followers(cluster)[0]
    others = [member for member in cluster.members if member is not first]
    clients = Clients(build, cluster, first)
    clients.wait_for_endpoints([member.native for member in cluster.members])
    netns.cut([first.node], [member.node for member in others])
    clients.expect("^connected to (%s|%s)" % (others[0].native, others[1].native))
    for member in cluster.members:
        member.node.heal()
    clients.expect("^connected to " + first.native)


@pytest.mark.hunt
def test_learned_names_that_do_not_resolve_are_skipped(build, new_cluster):
    host = "x" * 70  # too long for a DNS label, so the resolver fails without sending a query
    cluster = new_cluster(join=True, secured=PREFIXES, start=False)
    for member in cluster.members:
        member.extra.append("--advertise-client-urls=" + member.url.replace(member.host, host))
    cluster.start()
    first = followers(cluster)[0]
    clients = Clients(build, cluster, first)
    clients.wait_for_endpoints([first.native, *(m.native.replace(m.host, host) for m in cluster.members)])
    first.kill()
    clients.expect("^not connected: " + first.native)
    first.start()
    clients.expect("^connected to " + first.native)
    equal(clients.ask("put"), ["ok", "ok"])
    clients.end()


@pytest.mark.hunt
def test_nothing_is_learned_when_it_is_off_or_until_the_cluster_adopts_join(build, new_cluster):
    cluster = new_cluster(zeromq=True)
    member = cluster.members[0]
    learning = Clients(build, cluster, member)
    equal(learning.ask("endpoints"), [member.native] * 2)
    for other in cluster.members:
        other.terminate()
        other.extra += cluster.join_flags()
        other.start()
    learning.wait_for_endpoints([other.native for other in cluster.members])
    for program in learning.programs:
        program.end()
    fixed = Clients(build, cluster, member, QUORAL_LEARN_ENDPOINTS="false")
    equal(fixed.ask("put"), ["ok", "ok"])
    equal(fixed.ask("endpoints"), [member.native] * 2)


@pytest.mark.hunt
def test_quoralctl_service_watch_outlives_its_member(build, new_cluster):
    cluster = new_cluster(join=True, zeromq=True)
    first, second = followers(cluster)
    clients = Clients(build, cluster, first)
    clients.wait_for_endpoints([member.native for member in cluster.members])
    watch = World(build, cluster).service("watch", "app", endpoints=first.native)
    watch.expect("^added python")
    first.kill()
    clients.expect("^connected to (%s|%s)" % (second.native, cluster.leader().native))
    clients.end()
    watch.expect("^removed python")
