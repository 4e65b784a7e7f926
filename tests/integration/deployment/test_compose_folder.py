"""Tests the self-contained folder that ./dev image creates: key generation, startup, an upgrade under load, a restore.

The members start on the newest released version (tests/released), with its Compose files. If the git history needed to
build it is missing, they start on the current programs under a different image name. The test is skipped if no Docker
engine responds.
"""

import contextlib
import os
import pathlib
import shutil
import threading
import time

import grpc
import pytest
import zmq
import zmq.auth

from deployment import docker_engine
from deployment.docker_engine import docker, run
from harness import released, resources, support
from harness.client import rpc
from harness.program import Program
from harness.support import wait_until

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("docker")]

PAGE = os.path.join(support.ROOT, "docs", "guides", "containers.md")
BUNDLE = os.path.join(docker_engine.DOCKER_DIR, "bundle")
HEALTHY_S = 300  # health checks can time out on a busy machine
PAUSE_S = 0.02
CALL_S = support.PATIENCE_S
MEMBERS = 3


class Folder:
    """The deployment folder. As for users, the Compose project is named after it."""

    def __init__(self, compose, directory, programs):
        self.name = docker_engine.new_project()
        self.compose = compose
        self.path = os.path.join(directory, self.name)
        self.old, self.new = self.name + ":old", self.name + ":new"  # the images
        docker_engine.image_of_programs(self.new, programs)
        self.ports = support.free_ports(3 * MEMBERS)

    def write_environment(self, **more):
        """Replaces the default ports with free ones."""
        names = ["QUORAL_%sPORT%d" % (kind, i + 1) for kind in ("", "NATIVE_", "PUBLISH_") for i in range(MEMBERS)]
        with open(os.path.join(self.path, ".env"), "a", encoding="utf-8") as f:
            for name, value in [*zip(names, self.ports), *more.items()]:
                f.write("%s=%s\n" % (name, value))

    def say(self, *arguments):
        return run(*self.compose, *arguments, cwd=self.path)[1]

    def manage(self, *arguments, cwd=None):
        """Runs ./quoral-compose with these arguments."""
        return run(os.path.join(self.path, "quoral-compose"), *arguments, cwd=cwd or self.path)[1]

    def containers(self):
        return docker("ps", "-aq", "--filter", "label=com.docker.compose.project=" + self.name).split()

    def make_old_image(self):
        try:
            version = released.version(released.NEWEST)
            run(version.source + "/docker/image", self.old, version.programs, timeout=docker_engine.BUILD_S)
        except pytest.skip.Exception:
            docker_engine.extend_image(self.old, self.new, "LABEL quoral.test=old\n")

    def start_released_version(self):
        """Starts the old image with the Compose files of its release, then restores the current files."""
        self.write_environment(QUORAL_IMAGE=self.old)
        current = {name: self.read(name) for name in os.listdir(self.path) if name.endswith(".yaml")}
        with contextlib.suppress(pytest.skip.Exception):
            for file in pathlib.Path(released.version(released.NEWEST).source, "docker").glob("*.yaml"):
                if file.name in current:
                    shutil.copy(file, self.path)
        self.say("up", "-d", "--no-build")
        for name, content in current.items():
            pathlib.Path(self.path, name).write_bytes(content)
        self.wait_until_healthy()

    def wipe(self, member):
        self.say("rm", "--stop", "--force", member)
        docker("volume", "rm", "%s_%s" % (self.name, member))

    def wait_until_healthy(self, replicas=0):
        words = ["healthy"] * (MEMBERS + replicas)
        wait_until("all are healthy", lambda: docker(
            "inspect", "-f", "{{.State.Health.Status}}", *self.containers()).split() == words, HEALTHY_S, interval=0.5)

    def read(self, *name):
        with open(os.path.join(self.path, *name), "rb") as f:
            return f.read()


class Client(threading.Thread):
    """Writes and reads keys one at a time through any member that responds. Like etcd's clients, it retries reads but
    never writes, because a write without a response may have been applied."""

    def __init__(self, folder):
        super().__init__(daemon=True)
        keys = os.path.join("certificates", "worker")
        credentials = grpc.ssl_channel_credentials(
            folder.read(keys, "ca.crt"), folder.read(keys, "client.key"), folder.read(keys, "client.crt"))
        members = ",".join("127.0.0.1:%d" % port for port in folder.ports[:MEMBERS])
        self.channel = grpc.secure_channel("ipv4:" + members, credentials, options=[
            *support.Calls.OPTIONS, ("grpc.lb_policy_name", "round_robin"),
            ("grpc.ssl_target_name_override", "localhost")])
        resources.defer(self.close)
        self.stop = False
        self.done = self.repeated = 0
        self.unanswered = []
        self.error = None

    def call(self, method, request, answer):
        return answer.FromString(self.channel.unary_unary("/etcdserverpb." + method)(
            request.SerializeToString(), timeout=CALL_S, wait_for_ready=True))

    def put(self, key, value):
        self.call("KV/Put", rpc.PutRequest(key=key, value=value), rpc.PutResponse)

    def get(self, key):
        end = time.monotonic() + CALL_S
        while True:
            try:
                kvs = self.call("KV/Range", rpc.RangeRequest(key=key), rpc.RangeResponse).kvs
                return kvs[0].value if kvs else None
            except grpc.RpcError as error:
                if error.code() != grpc.StatusCode.UNAVAILABLE or time.monotonic() > end:
                    raise
                self.repeated += 1

    def work(self):
        key, value = b"work/%d" % (self.done % 100), b"%d" % self.done
        try:
            self.put(key, value)
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise
            self.unanswered.append(error.details())
        else:
            found = self.get(key)
            if found != value:
                raise ValueError("%r has %r instead of %r" % (key, found, value))
        self.done += 1

    def run(self):
        try:
            while not self.stop:
                self.work()
                time.sleep(PAUSE_S)
        except (grpc.RpcError, ValueError) as error:
            self.error = error

    def close(self):
        self.stop = True
        if self.is_alive():
            self.join()
        self.channel.close()

    def wait_for_progress(self):
        goal = self.done + 20
        wait_until("the client makes progress", lambda: self.done > goal or self.error)


@pytest.fixture(scope="module")
def folder(build):
    """The folder with its keys. No member has been started yet."""
    made = Folder(docker_engine.usable_compose("the folder of ./dev image"), support.scratch("folder"), build.programs)
    run(BUNDLE, made.new, made.path)
    made.write_environment()
    made.manage("keys", "--address", "192.0.2.7", "worker", "a late worker", "root", "alice")
    return made


@pytest.fixture(scope="module")
def upgrade(folder):
    """Starts the old version, and upgrades it from the archive. Returns the client that ran during the upgrade."""
    folder.make_old_image()
    docker("image", "rm", folder.new)
    folder.start_released_version()
    client = Client(folder)
    client.start()
    client.wait_for_progress()
    print(folder.manage("upgrade", folder.new.replace(":", "-") + ".tar.gz"))
    client.wait_for_progress()
    client.close()
    return client


@pytest.fixture(scope="module")
def running(folder):
    """Starts the members, unless the upgrade has."""
    folder.say("up", "-d", "--no-build")
    folder.wait_until_healthy()


def test_bundle_accepts_an_image_name_with_a_registry(directory):
    docker_engine.need_engine("docker/bundle")
    name = "store/%s%d:1" % (docker_engine.PROJECT, os.getpid())  # an empty image; no registry is contacted
    run("tar", "-cf", "empty.tar", "-T", os.devnull, cwd=directory)
    docker("import", "empty.tar", name, cwd=directory)
    resources.defer(docker, "image", "rm", name)
    run(BUNDLE, name, directory)
    assert name.removeprefix("store/").replace(":", "-") + ".tar.gz" in os.listdir(directory)


@pytest.mark.hunt
def test_renewed_keys_keep_their_addresses_and_clients(folder):
    before = folder.read("certificates", "quoral1", "member.crt")
    folder.manage("keys", "worker")
    member = os.path.join(folder.path, "certificates", "quoral1")
    assert folder.read(member, "member.crt") != before
    assert "192.0.2.7" in run("openssl", "x509", "-noout", "-text", "-in", os.path.join(member, "member.crt"))[1]
    assert sorted(os.listdir(os.path.join(member, "native-clients"))) == ["a late worker", "alice", "root", "worker"]


@pytest.mark.hunt
def test_upgrade_does_not_interrupt_a_client(folder, upgrade):
    assert upgrade.error is None
    assert len(upgrade.unanswered) <= MEMBERS
    assert docker("inspect", "-f", "{{.Config.Image}}", *folder.containers()).split() == [folder.new] * MEMBERS
    assert folder.old not in folder.say("config")


@pytest.mark.usefixtures("running")
@pytest.mark.hunt
def test_restore_returns_all_members_to_a_backup(folder):
    client = Client(folder)
    client.put(b"before", b"1")
    elsewhere = os.path.dirname(folder.path)  # file names are relative to the caller's directory
    folder.manage("backup", "now.db", cwd=elsewhere)
    client.put(b"after", b"1")
    # Members that have started without data look again after five minutes.
    wait_until("a member has made a scheduled backup", lambda: "-20" in folder.manage("backups"),
               seconds=300 + support.PATIENCE_S)
    folder.manage("restore", "now.db", cwd=elsewhere)
    folder.wait_until_healthy()
    assert (client.get(b"before"), client.get(b"after")) == (b"1", None)


@pytest.mark.usefixtures("running")
def test_zeromq_port_requires_the_generated_keys(build, folder):
    command = [build.ctl, "service", "list", "--native-endpoints=tcp://127.0.0.1:%d" % folder.ports[MEMBERS]]
    keys = os.path.join(folder.path, "certificates", "worker")
    run(*command, "--command-timeout=%ds" % CALL_S, "--native-curve-secret-key=" + os.path.join(keys, "native_secret"),
        "--native-curve-server-key=" + os.path.join(keys, "native-server"))
    assert run(*command, "--command-timeout=2s", check=False)[0] != 0


def subscribe(folder, prefix):
    """A plain SUB socket on this machine with the keys of alice. It returns once the subscription is active."""
    keys = os.path.join(folder.path, "certificates", "alice")
    socket = zmq.Context.instance().socket(zmq.SUB)
    resources.defer(socket.close)
    socket.linger, socket.rcvtimeo = 0, 1000 * support.PATIENCE_S
    socket.curve_publickey, socket.curve_secretkey = zmq.auth.load_certificate(keys + "/native_secret")
    socket.curve_serverkey, _ = zmq.auth.load_certificate(keys + "/native-server")
    socket.connect("tcp://127.0.0.1:%d" % folder.ports[2 * MEMBERS])
    socket.subscribe("W%s*" % prefix)
    if len(frames := socket.recv_multipart()) < 3:
        support.fail("the subscription is refused: %s" % frames)
    return socket


@pytest.mark.usefixtures("running")
def test_subscribers_see_a_worker_come_and_go(build, folder):
    setup = ["user add root:secret", "user add alice --no-password", "role add workers",
             "role grant-permission workers readwrite /services/resize/ --prefix",
             "role grant-permission workers readwrite /subscribers/resize/ --prefix",
             "user grant-role alice workers", "auth enable"]
    watch = "ctl alice service watch resize".split()
    register = "ctl alice service register --name resize --instance w1 --addr 10.0.0.1:8080".split()
    # Each call of the script starts Compose and a container, so the setup goes to the published ports.
    root = [build.ctl, "--credentials=" + os.path.join(folder.path, "certificates", "root"),
            "--endpoints=https://127.0.0.1:%d" % folder.ports[0], "--command-timeout=%ds" % CALL_S]
    for command in setup:
        run(*root, *command.split())
    resources.defer(run, *root, "auth", "disable")  # for the other tests
    script = os.path.join(folder.path, "quoral-compose")
    plain = subscribe(folder, "/services/resize/")
    subscriber, worker = Program(script, *watch), Program(script, *register)
    for program in (subscriber, worker):  # killing `docker run` would leave its container running
        resources.defer(program.wait)
        resources.defer(program.process.terminate)
    subscriber.expect("^added w1 ")
    wait_until("the SUB socket gets the registration", lambda: b"/services/resize/w1" in plain.recv_multipart())
    worker.process.terminate()
    subscriber.expect("^removed w1")


@pytest.mark.hunt
@pytest.mark.usefixtures("running")
@pytest.mark.parametrize("allowed", ["member.quoral", ""], ids=["generated_settings", "own_certificates"])
def test_secured_cluster_repairs_itself_and_has_replicas(folder, allowed):
    """Users with their own certificates set no allowed host name. Folders of earlier versions lack quoral-replica."""
    shutil.rmtree(os.path.join(folder.path, "certificates", "quoral-replica"))
    folder.manage("keys", "root")
    assert "alice" in os.listdir(os.path.join(folder.path, "certificates", "quoral-replica", "native-clients"))
    if "root" not in folder.manage("ctl", "root", "user", "list").split():
        folder.manage("ctl", "root", "user", "add", "root", "--no-password")
    folder.manage("ctl", "root", "auth", "enable")
    folder.write_environment(QUORAL_PEER_CERT_ALLOWED_HOSTNAME=allowed, QUORAL_REPLICAS=2)
    folder.say("up", "-d")
    folder.wait_until_healthy(replicas=2)
    folder.wipe("quoral2")
    folder.say("up", "-d")
    folder.wait_until_healthy(replicas=2)
    folder.manage("ctl", "root", "auth", "disable")

    folder.manage("backup", "now.db")
    folder.manage("ctl", "root", "put", "lost", "1")
    folder.manage("restore", "now.db")
    folder.wait_until_healthy(replicas=2)
    for container in folder.containers():
        assert docker("exec", container, "quoralctl", "get", "lost", "--command-timeout=%ds" % CALL_S) == ""

    image = "%s:newer%d" % (folder.name, len(allowed))
    docker_engine.extend_image(image, folder.new, "LABEL quoral.test=%s\n" % image)
    folder.manage("upgrade", image)
    assert docker("inspect", "-f", "{{.Config.Image}}", *folder.containers()).split() == [image] * (MEMBERS + 2)
