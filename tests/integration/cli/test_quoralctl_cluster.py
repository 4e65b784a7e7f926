"""quoralctl and the reference's etcdctl print the same about a cluster of three members, and both survive its failures.

The scenarios are in ctl_cluster_scenarios.py, the comparison is compare_ctl.py's. What else cannot be equal is mapped:
the ids of added members become NEW1, NEW2 … in order of their appearance. Where a scenario changes something, so that
the tools run one after the other, positions in the Raft log and terms are masked.
"""

import os
import re
import shlex
import signal

import grpc
import pytest

from cli import compare_ctl
from cli import ctl_cluster_scenarios
from harness import stores, support
from harness.client import Client
from harness.cluster import CALM, TIMING
from harness.program import Program

URLS = 42  # that a scenario may use
TTL_S = 15  # keep-alive sends every third of it
SCENARIOS = dict(ctl_cluster_scenarios.scenarios())
# These need the check of reconfigurations, which makes a cluster wait for five seconds after each start of a member.
STRICT = ("member add and remove", "a member without the others")
# The other scenarios run against a cluster of etcd only in ./dev hunt.
ALWAYS_WITH_ETCD = "move-leader"

POSITIONS = re.compile(r'("raft_term"|"raftTerm"|"raftIndex"|"raftAppliedIndex"|"dbSize"|"dbSizeInUse"|"RaftTerm"|'
                       r'"RaftIndex"|"RaftAppliedIndex"|"DBSize"|"DBSizeInUse")( ?: ?)\d+')


class World:
    """The cluster, and what the steps of a scenario do to it."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.client = Client(cluster.members[0])
        self.servers = {m.label: m for m in self.cluster.members}
        self.ids = {name: self.cluster.id_of(server) for name, server in self.servers.items()}
        self.new_ports = []  # for the clients and the peers of the member that is started
        self.dead = "127.0.0.1:%d" % support.free_ports(1)[0]
        self.added = []  # ids, in order of appearance
        self.starts = 0
        self.unused_ports = []

    def wait_healthy(self):
        """Changes of the configuration are refused until all members have been connected for some seconds."""
        request = self.cluster.rpc.MemberAddRequest(peerURLs=[self.cluster.members[1].peer_url])

        def healthy():
            try:
                self.cluster.call(self.cluster.members[0], "Cluster/MemberAdd", request)
            except grpc.RpcError as e:
                return "already exists" in e.details()
            return False

        self.cluster.wait("the cluster is healthy", healthy, interval=0.1)

    def begin(self):
        """Before each run of a scenario: nothing added, m0 leads. Each run has its own URLs: see the scenarios."""
        self.unused_ports = sorted(support.free_ports(URLS))
        self.new_ports = support.free_ports(2)
        self.added = []
        self.cluster.lead(self.cluster.members[0])

    def endpoints(self, names):
        return ",".join(self.dead if n == "dead" else self.servers[n].target for n in names.split(","))

    def fill(self, text):
        for i, member in enumerate(self.cluster.members):
            text = text.replace("{m%d}" % i, "%x" % self.ids[member.label]).replace("{p%d}" % i, member.peer_url)
        text = text.replace("{free}", "http://127.0.0.1:%d" % self.new_ports[1])
        text = re.sub(r"\{x(\d+)\}", lambda m: self.unused_url(int(m.group(1))), text)
        for i, name in enumerate(("{new}", "{new2}")):
            if name in text:
                text = text.replace(name, "%x" % self.added[-1 - i])
        return text

    def unused_url(self, number):
        return "http://127.0.0.1:%d" % self.unused_ports[number]

    def learn(self):
        """From the member that has answered the command: scenarios add so many that there is no leader any more."""
        for member in self.cluster.list(self.cluster.members[0], linearizable=False):
            if member.ID not in self.ids.values() and member.ID not in self.added:
                self.added.append(member.ID)

    def act(self, step, environment):
        """A step without a command."""
        (what, name), = step.items()
        if what == "start":
            self.start_new(environment)
        elif what == "stop":
            self.stop_new()
        elif what == "pause":
            self.servers[name].pause()
        elif what == "resume":
            self.servers[name].process.send_signal(signal.SIGCONT)
        elif what == "kill":
            self.servers[name].kill()
        elif what == "restart":
            self.servers[name].start()
            self.cluster.agree_on(self.cluster.leader())

    def start_new(self, environment):
        self.starts += 1
        server = support.Server(self.cluster.binary, os.path.join(self.cluster.directory, "new%d" % self.starts))
        server.client_port, server.peer_port = self.new_ports
        server.extra = self.cluster.timing + ["--advertise-client-urls=" + server.url] + [
            "--%s=%s" % (name[len("ETCD_"):].lower().replace("_", "-"), value) for name, value in environment.items()]
        self.servers["new"] = server.start()

    def stop_new(self):
        server = self.servers.pop("new", None)
        if server:
            server.stop()


class Mapper(compare_ctl.Mapper):
    def __init__(self, base, world, exact):
        super().__init__(base)
        self.world, self.exact = world, exact
        self.known = set(world.ids.values())

    def names(self, text):
        for i, member in enumerate(self.world.added):
            for form in ("Member %16x", "\u2502 %16x", "%x", "%d"):  # columns are filled with blanks
                text = text.replace(form % member, form.split("%")[0] + "NEW%d" % (i + 1))
        for port, name in zip(self.world.new_ports, ("CLIENTS", "PEERS")):
            text = text.replace("127.0.0.1:%d" % port, name)
        for number in range(URLS):
            text = text.replace(self.world.unused_url(number), "URL%d" % number)
        return text

    def text(self, data, tool_name):
        text = self.names(data.decode("utf-8", "backslashreplace"))
        if not self.exact:
            text = POSITIONS.sub(r"\1\2N", text)
            text = re.sub(r"^([^ ,]+), \d+, \d+$", r"\1, HASH, REVISION", text, flags=re.M)
        text = re.sub(r'(?<=^ETCD_INITIAL_CLUSTER=")[^\n]*(?="$)',
                      lambda m: ",".join(sorted(m.group(0).split(","))), text, flags=re.M)
        text = super().text(text.encode(), tool_name)
        if "TIME" in text and "\u2502" in text:  # a column as wide as its widest time
            text = re.sub("(\u2500)+", "\u2500", re.sub(" +", " ", text))
        return text

    def hex_id(self, digits):
        return digits if int(digits, 16) in self.known else super().hex_id(digits)

    def decimal_id(self, value):
        return str(value) if value in self.known else super().decimal_id(value)

    def protobuf(self, data, depth=0):
        result = super().protobuf(data, depth)
        if depth:
            return result
        text = [self.names(repr(field)) for field in result]
        if not self.exact and text:
            text[0] = re.sub(r"\(4, \d+\)", "(4, TERM)", text[0])  # the header
        return sorted(text)


class Run(compare_ctl.Run):
    def __init__(self, tool, base, world, exact):
        super().__init__(tool, base, world.dead)
        self.world = world
        self.mapper = Mapper(base, world, exact)
        self.environment = {}

    def fill(self, text):
        return self.world.fill(super().fill(text))

    def execute(self, step):
        self.tool.endpoint = self.world.endpoints(step.get("at", "m0"))
        if "answers" in step:
            step = dict(step, answers=self.world.endpoints(step["answers"]))
        result = []

        def done():
            result[:] = super(Run, self).execute(step)
            again = step.get("until", "\0").encode() in result[1] or step.get("until_out", "").encode() not in result[0]
            return not again

        self.world.cluster.wait("%s answers" % step["args"], done, interval=0.2)
        return result

    def learn(self, out):
        super().learn(out)
        if any(a == "member" for a in self.step_args) and self.world.cluster.members[0].alive():
            self.world.learn()
        for line in re.findall(rb"^ETCD_\w+=.*$", out, re.M):
            name, value = shlex.split(line.decode())[0].split("=", 1)
            self.environment[name] = value

    def step(self, step):
        if "args" not in step:
            self.world.act(step, self.environment)
            return "", "", 0
        self.step_args = step["args"]
        mapped, err, code = super().step(step)
        if step.get("members") or step.get("any_order"):
            mapped = sort_objects(mapped)
        return mapped, err, code


def sort_objects(text):
    """Lines, and the objects of a JSON array, in an order of their own."""
    def ordered(match):
        return match.group(1) + "},{".join(sorted(match.group(2).split("},{"))) + match.group(3)

    text = re.sub(r'((?:"members":|^)\[\{)(.*)(\}\])', ordered, text, flags=re.M)
    return "\n".join(sorted(text.split("\n")))


@pytest.mark.parametrize("of, name", [
    pytest.param(of, name, id=of + "-" + name.replace(",", "").replace(" ", "_"),
                 marks=[pytest.mark.hunt] * (of == "etcd" and name != ALWAYS_WITH_ETCD) +
                 [pytest.mark.long] * (name in STRICT))
    for of in ("quorald", "etcd") for name in SCENARIOS])
def test_same_output_as_etcdctl(build, new_cluster, etcd, etcdctl, of, name):
    scenario = [step for step in SCENARIOS[name] if of == "etcd" or not step.get("hunt")]
    cluster = new_cluster("--strict-reconfig-check=%s" % str(name in STRICT).lower(),
                          binary=etcd if of == "etcd" else None,
                          timing=TIMING if name == "a member without the others" else CALM)
    for member in cluster.members:
        stores.wait_for_storage_version(member)
    world = World(cluster)
    if not scenario[0].get("in_turn"):  # otherwise both tools see the same revisions
        compare_ctl.advance(world.client)
    world.wait_healthy()

    def new_run(tool):
        world.begin()
        return Run(tool, compare_ctl.empty_store(world.client), world, bool(scenario[0].get("in_turn")))

    tools = [compare_ctl.Tool(path, None) for path in (build.ctl, etcdctl)]
    compare_ctl.compare(scenario, *compare_ctl.run_both(tools, new_run, scenario), of == "quorald")


@pytest.mark.parametrize("of", ["quorald", pytest.param("etcd", marks=pytest.mark.hunt)])
def test_watch_and_keep_alive_survive_failures(build, new_cluster, etcd, etcdctl, of):
    """A watch and a keep-alive on m1 and m2 go on while one of them after the other is killed."""
    world = World(new_cluster(binary=etcd if of == "etcd" else None, timing=CALM))
    world.begin()
    lease = world.client.grant(TTL_S)
    begin = world.client.status().header.revision + 1
    watches, leases = [], []
    for path in (build.ctl, etcdctl):
        tool = compare_ctl.Tool(path, world.endpoints("m1,m2"))
        watches.append(Program(*tool.command(["watch", "--prefix", "follow/", "--rev=%d" % begin])))
        leases.append(Program(*tool.command(["lease", "keep-alive", "%x" % lease])))
    expected = []

    def put_and_wait(key):
        world.client.put(key, "x")
        expected.extend(["PUT", key, "x"])
        renewed = [len(lines(f)) for f in leases]
        support.wait_until("watches show " + key, lambda: all(len(lines(f)) >= len(expected) for f in watches))
        support.wait_until("leases are renewed after " + key,
                           lambda: all(len(lines(f)) > n for f, n in zip(leases, renewed)))

    put_and_wait("follow/both")
    for name in ("m1", "m2"):
        world.act({"kill": name}, None)
        put_and_wait("follow/without " + name)
        world.act({"restart": name}, None)
    for follower in watches:
        assert lines(follower) == expected
    for follower in leases:
        assert set(lines(follower)) == {"lease %016x keepalived with TTL(%d)" % (lease, TTL_S)}


def lines(program):
    """The complete lines that it has printed."""
    program.read()
    return program.text.split("\n")[:-1]


def test_move_leader_skips_a_default_endpoint_that_is_down(build, new_cluster):
    cluster = new_cluster(timing=CALM)
    leader = cluster.leader()
    stopped, target = (member for member in cluster.members if member is not leader)
    stopped.kill()
    endpoints = ",".join(member.target for member in (stopped, target, leader))
    done = stores.run("env", "QUORAL_ENDPOINTS=" + endpoints, build.ctl, "move-leader", target.label)
    assert done.stdout.endswith(" to %x\n" % cluster.id_of(target))
