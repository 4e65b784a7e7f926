"""docker/compose.yaml with the real engine: three members, and what happens to containers.

The image is made of the programs under test, by docker/image; test_compose_dockerfile.py compiles them again. With
--server the reference can take quorald's place. Where no engine answers, the tests are skipped and say so.
"""

import contextlib
import os
import random

import pytest
import yaml

from deployment import docker_engine
from deployment.docker_engine import docker, run
from harness import resources, stores, support
from harness.client import rpc
from harness.cluster_load import Agreement, ClusterLoad, Member, leader_of
from harness.native_cache import Cache, Session
from harness.support import wait_until as until

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("docker")]

BACK_S = 120
HEALTHY_S = 300  # a busy machine answers no health check in time
POLL_S = 0.5  # each look starts a program
COMPOSE_STOP_S = 10
UNDO = {"stop": "start", "kill": "start", "restart": None, "pause": "unpause", "disconnect": "connect"}


class Containers:
    """The members, and what can be done to each. What undoes it is beside it."""

    def __init__(self, project):
        self.project = project
        self.members = [Member(name, port) for name, port in project.ports.items()]
        self.agreement = Agreement(self.members)
        self.loads = 0

    def stop(self, name):
        docker("stop", "-t", str(COMPOSE_STOP_S), self.project.container(name))

    def kill(self, name):
        docker("kill", self.project.container(name))

    def start(self, name):
        docker("start", self.project.container(name))

    def restart(self, name):
        docker("restart", "-t", str(COMPOSE_STOP_S), self.project.container(name))

    def pause(self, name):
        docker("pause", self.project.container(name))

    def unpause(self, name):
        docker("unpause", self.project.container(name))

    def disconnect(self, name):
        docker("network", "disconnect", self.project.network(), self.project.container(name))

    def connect(self, name):
        docker("network", "connect", "--alias", name, self.project.network(), self.project.container(name))

    def load(self):
        self.loads += 1
        return ClusterLoad(self.members, "l%d" % self.loads, self.loads)

    def serving(self):
        for member in self.members:
            until("%s serves" % member.name, member.serves, BACK_S)

    def healthy(self):
        """The engine's own word."""
        for member in self.members:
            until("%s is healthy" % member.name,
                  lambda m=member: self.project.health(m.name) == "healthy", HEALTHY_S, POLL_S)


def check_image(project):
    """What an image promises, of the container of a member."""
    container = project.container("quoral1")
    if docker("exec", container, "id", "-u") == "0":
        support.fail("the image runs as root")
    state = project.inspect("quoral1")
    if state["HostConfig"]["ReadonlyRootfs"] is not True:
        support.fail("the root file system can be written")
    for service, port in project.ports.items():
        bound = project.inspect(service)["HostConfig"]["PortBindings"]["2379/tcp"]
        if bound != [{"HostIp": "127.0.0.1", "HostPort": str(port)}]:
            support.fail("%s is published as %s" % (service, bound))
    listed = docker("exec", container, "quoralctl", "member", "list")
    if listed.count(", started, ") != 3:
        support.fail("member list inside a container:\n" + listed)
    # The names that health checks made for etcd call.
    docker("exec", container, "etcdctl", "endpoint", "health")


def check_single(image):
    """`docker run` of the image alone, with variables and flags of etcd."""
    if "etcd Version: 3.7" not in docker("run", "--rm", image, "etcd", "--version"):
        support.fail("etcd --version")
    name = image + "-single"
    resources.defer(run, "docker", "rm", "-f", "-v", name, check=False)
    docker("run", "-d", "--name", name, "-e", "ETCD_NAME=solo", "-e", "QUORAL_ALLOW_OPEN_MEMBER=true", "-e",
           "QUORAL_INITIAL_CLUSTER=solo=http://127.0.0.1:2380", "--health-interval=1s", image,
           "--initial-advertise-peer-urls=http://127.0.0.1:2380")
    until("a member alone is healthy",
          lambda: docker("inspect", "-f", "{{.State.Health.Status}}", name) == "healthy", HEALTHY_S, POLL_S)
    if ", started, solo, " not in docker("exec", name, "quoralctl", "member", "list"):
        support.fail("the name came through no variable")
    docker("stop", name)


def native_cache(project, service, prefix):
    """A native client of this machine, with events from where the member says that they are."""
    url = "tcp://127.0.0.1:%d"
    session = Session(url % project.native_ports[service])
    resources.defer(session.client.close)
    welcome = support.load_native().Welcome.FromString(session.client.hello())
    if welcome.publish_urls or welcome.publish_port != project.publish_ports[service]:
        support.fail("%s says that it publishes at %s" % (service, welcome))
    cache = Cache(session, url % welcome.publish_port, prefix)
    resources.defer(cache.detach)
    return cache


def check_native(project, agreement):
    """Through each member: a snapshot before there is anything, an event for each change, a snapshot with all of it."""
    before = [native_cache(project, service, b"first-") for service in project.SERVICES]
    for service, early in zip(project.SERVICES, before):
        early.wait("no mark through %s: is the subscription there?" % service, lambda c=early: c.marks)
    agreement.exchange("first")
    content = {b"first-" + s.encode(): b"through " + s.encode() for s in project.SERVICES}
    for service, early in zip(project.SERVICES, before):
        early.wait("events through " + service, lambda c=early: c.shown == content)
        late = native_cache(project, service, b"first-")
        if len(early.events) != len(content) or early.repairs or late.shown != content or late.events:
            support.fail("%s: %s; %s" % (service, early.describe(), late.describe()))


def trouble(containers, kind, role):
    """One kind of failure under load: of the leader or of a follower."""
    with containers.load() as load:
        load.progress(containers.members)
        leader = leader_of(containers.members)
        victim = leader if role == "leader" else random.choice([m for m in containers.members if m is not leader])
        with contextlib.ExitStack() as undo:  # the next test needs all three members
            getattr(containers, kind)(victim.name)
            if UNDO[kind]:
                undo.callback(getattr(containers, UNDO[kind]), victim.name)
            load.progress([m for m in containers.members if m is not victim])
            if kind == "disconnect":
                alone(containers, victim)
        load.progress(containers.members)
    containers.agreement.check(load)


def alone(containers, member):
    """Cut off from everybody, a member answers no linearizable read; what it has stored it still shows."""
    container = containers.project.container(member.name)
    if run("docker", "exec", container, "quoralctl", "get", "x", "--command-timeout=2s", check=False)[0] == 0:
        support.fail("%s answers a linearizable read though it is cut off" % member.name)
    docker("exec", container, "quoralctl", "get", "x", "--consistency=s", "--command-timeout=60s")


@pytest.mark.hunt
def test_cluster_survives_kill_of_all_members(containers):
    with containers.load() as load:
        load.progress(containers.members)
        docker("kill", *[containers.project.container(m.name) for m in containers.members])
    docker("start", *[containers.project.container(m.name) for m in containers.members])
    containers.serving()
    containers.agreement.check(load)


def replace(containers):
    """A volume is lost. The member rejoins at the next `up`, while the others keep serving."""
    project = containers.project
    victim = random.choice(containers.members)
    others = [m for m in containers.members if m is not victim]
    with containers.load() as load:
        load.progress(containers.members)
        volume = project.volume(victim.name)
        docker("rm", "-f", project.container(victim.name))
        docker("volume", "rm", volume)
        load.progress(others)
        project.say("up", "-d", "--no-build")
        until("%s votes" % victim.name, lambda: victim.serves() and names(victim)[0] == project.SERVICES, BACK_S)
        load.progress(containers.members)
    containers.agreement.forget(victim)
    containers.agreement.check(load)


def names(member):
    """Returns the names of the voters, and those of the read replicas."""
    listed = member.list()
    return sorted(m.name for m in listed if not m.isLearner), sorted(m.name for m in listed if m.isLearner)


def scale_replicas(containers, count, *flags):
    """Starts read replicas, and checks that each serves the data under its container's name."""
    project = containers.project
    containers.agreement.exchange("scaled")
    project.say("up", "-d", "--no-build", "--scale", "replica=%d" % count, *flags, "replica")
    replicas = [Member(docker("inspect", "-f", "{{.Name}}", each).lstrip("/"),
                       int(docker("port", each, "2379").split(":")[1])) for each in project.containers("replica")]
    assert len(replicas) == count
    for replica in replicas:
        until("%s serves" % replica.name, replica.serves, BACK_S)
        assert replica.get(b"scaled-quoral1") == b"through quoral1"
    assert names(replicas[0]) == (project.SERVICES, sorted(replica.name for replica in replicas))


def test_data_survives_down_and_up(containers):
    """Compose removes the containers and the network and makes them again: the volumes are the cluster."""
    project = containers.project
    project.say("down", "-t", str(COMPOSE_STOP_S))
    if docker("ps", "-aq", "--filter", "label=com.docker.compose.project=" + project.name):
        support.fail("down leaves containers")
    project.say("up", "-d", "--no-build")
    containers.serving()
    containers.agreement.compare()
    containers.agreement.exchange("again")
    with containers.load() as load:
        load.progress(containers.members)
    containers.agreement.check(load)
    containers.healthy()


def up(project):
    project.say("up", "-d", "--no-build")
    started = Containers(project)
    started.serving()
    return started


@pytest.fixture(scope="module")
def containers(build):
    project = docker_engine.project_of("compose.yaml")
    if os.path.basename(build.server) == "quorald":
        docker_engine.image_of_programs(project.name, os.path.dirname(build.server))
    else:
        docker_engine.image_of_reference(project.name, build.programs, build.server, support.reference()[2])
    return up(project)


@pytest.mark.parametrize("files", ["compose.yaml compose.tls.yaml compose.native.yaml", "compose.discovery.yaml"])
def test_compose_files_build_each_image_once(files):
    """Since v2, Compose runs the builds of all services at once, unless one depends on the other."""
    docker_engine.usable_compose("the Compose files")
    for compose in docker_engine.composes():
        flags = ["-f" + os.path.join(docker_engine.DOCKER_DIR, file) for file in files.split()]
        services = yaml.safe_load(stores.run(*compose, *flags, "config").stdout)["services"].values()
        builders = [service for service in services if "build" in service]
        assert sorted(service["image"] for service in builders) == sorted({service["image"] for service in services})
        assert sum("depends_on" not in service for service in builders) == 1


def test_image_runs_a_single_member(containers):
    check_single(containers.project.name)


def test_containers_are_healthy_and_locked_down(containers):
    containers.healthy()
    check_image(containers.project)


def test_zeromq_clients_reach_every_member(build, containers):
    if os.path.basename(build.server) != "quorald":
        support.skip("only quorald has ZeroMQ ports")
    check_native(containers.project, containers.agreement)
    for service in containers.project.SERVICES:  # inside the network, pub/sub also has its usual port
        docker("exec", containers.project.container("quoral1"), "nc", service, "2382", "-e", "true")


def test_cluster_survives_a_disconnected_leader(containers):
    """test_compose_dockerfile.py has every kind of failure, also of a follower."""
    trouble(containers, "disconnect", "leader")


@pytest.fixture
def needs_join(build):
    if os.path.basename(build.server) != "quorald":
        support.skip("only quorald has --join")


@pytest.mark.hunt
@pytest.mark.usefixtures("needs_join")
def test_scale_adds_read_replicas_that_keep_their_names(containers):
    scale_replicas(containers, 2)
    scale_replicas(containers, 2, "--force-recreate")
    scale_replicas(containers, 2, "--force-recreate", "--renew-anon-volumes")


@pytest.mark.hunt
@pytest.mark.usefixtures("needs_join")
def test_member_with_lost_volume_is_replaced(containers):
    replace(containers)


@pytest.mark.hunt
@pytest.mark.usefixtures("needs_join")
def test_damaged_member_replaces_itself_without_a_restart_of_its_container(containers):
    """The server finds the damage while it runs, and then re-executes itself as process 1."""
    project = containers.project
    victim, witness = containers.members[:2]
    container = project.container(victim.name)
    former_id = victim.status().header.member_id
    containers.agreement.exchange("damaged")
    docker("exec", container, "sh", "-ec", 'for file in member/store/*/records-*; do : >"$file"; done')
    assert victim.tries("Maintenance/HashKV", rpc.HashKVRequest(), rpc.HashKVResponse, support.PATIENCE_S) is None
    until("%s votes under a new ID" % victim.name,
          lambda: any(m.name == victim.name and m.ID != former_id and not m.isLearner for m in witness.list()), BACK_S)
    assert victim.get(b"damaged-quoral1") == b"through quoral1"
    containers.agreement.forget(victim)
    docker("exec", container, "rm", "-r", "set-aside")
    assert project.inspect(victim.name)["RestartCount"] == 0
