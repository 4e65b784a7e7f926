"""The folder that ./dev image makes, with nothing else: keys, members, an upgrade while a client works, a restore.

    compose_folder.py --server build/release/quorald

The members begin with the newest released version (tests/released). Without the history that it is built from, they
begin with the same programs in an image of another name. Where no engine answers, the test is skipped and says so.
"""

import os
import re
import shutil
import subprocess
import sys
import threading
import time

import grpc
import zmq
import zmq.auth

from deployment import docker_engine
from harness import support
from harness.cluster_load import rpc, until
from deployment.docker_engine import docker, run
from harness.program import Program

PAGE = os.path.join(support.ROOT, "docs", "containers.md")
HEALTHY_S = 300  # a busy machine answers no health check in time
UPGRADE_S = 300
PAUSE_S = 0.01
CALL_S = 10
MEMBERS = 3


class Folder:
    """The project is called after the folder, as it is for users."""

    def __init__(self, compose, directory):
        self.name = docker_engine.PROJECT + str(os.getpid())
        self.compose = compose
        self.path = os.path.join(directory, self.name)
        self.ports = support.free_ports(3 * MEMBERS)

    def write_environment(self, **more):
        """Ports that are free, in place of the usual ones."""
        names = ["QUORAL_%sPORT%d" % (kind, i + 1) for kind in ("", "NATIVE_", "PUBLISH_") for i in range(MEMBERS)]
        with open(os.path.join(self.path, ".env"), "a", encoding="utf-8") as f:
            for name, value in [*zip(names, self.ports), *more.items()]:
                f.write("%s=%s\n" % (name, value))

    def say(self, *arguments):
        return run(*self.compose, *arguments, cwd=self.path)[1]

    def manage(self, *arguments, cwd=None):
        """./quoral-compose"""
        return run(os.path.join(self.path, "quoral-compose"), *arguments, timeout=UPGRADE_S, cwd=cwd or self.path)[1]

    def containers(self):
        return docker("ps", "-aq", "--filter", "label=com.docker.compose.project=" + self.name).split()

    def wait_until_healthy(self):
        words = ["healthy"] * MEMBERS
        until("all are healthy", lambda: docker(
            "inspect", "-f", "{{.State.Health.Status}}", *self.containers()).split() == words, HEALTHY_S)

    def read(self, *name):
        with open(os.path.join(self.path, *name), "rb") as f:
            return f.read()


class Client(threading.Thread):
    """Writes and reads one key after the other, through whichever member answers. Like etcd's clients it repeats a read
    that was not answered, and never a write: that may have happened."""

    def __init__(self, folder):
        super().__init__(daemon=True)
        keys = os.path.join("certificates", "worker")
        credentials = grpc.ssl_channel_credentials(
            folder.read(keys, "ca.crt"), folder.read(keys, "client.key"), folder.read(keys, "client.crt"))
        members = ",".join("127.0.0.1:%d" % port for port in folder.ports[:MEMBERS])
        self.channel = grpc.secure_channel("ipv4:" + members, credentials, options=[
            *support.Calls.OPTIONS, ("grpc.lb_policy_name", "round_robin"),
            ("grpc.ssl_target_name_override", "localhost")])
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

    def end(self):
        self.stop = True
        self.join()
        if self.error or len(self.unanswered) > MEMBERS:
            support.fail("the client failed after %d writes: %s, %s" % (self.done, self.error, self.unanswered))


def make_images(name, programs):
    """(the image to begin with, the one to upgrade to)"""
    old, new = name + ":old", name + ":new"
    docker_engine.image_of_programs(new, programs)
    built = subprocess.run([os.path.join(support.ROOT, "tests", "released", "build")], stdout=subprocess.PIPE,
                           stderr=subprocess.PIPE, text=True, check=False)
    if built.returncode == 0:
        version, directory = built.stdout.splitlines()[-1].split("=", 1)
        docker_engine.image_of_programs(old, os.path.join(directory, "build"))
        docker_engine.extend_image(old, old, docker_engine.CLIENT_CHECK)
        return old, new, version
    docker_engine.extend_image(old, new, "LABEL quoral.test=old\n")
    return old, new, "the same version"


def check_upgrade(folder, old, new):
    """From an archive, while a client works; then all is in place for the next `up`."""
    client = Client(folder)
    client.start()
    until("the client works", lambda: client.done > 20 or client.error)
    print(folder.manage("upgrade", new.replace(":", "-") + ".tar.gz"), flush=True)
    done = client.done
    until("the client works on", lambda: client.done > done + 20 or client.error)
    client.end()
    images = docker("inspect", "-f", "{{.Config.Image}}", *folder.containers()).split()
    if images != [new] * MEMBERS or old in folder.say("config"):
        support.fail("after the upgrade: %s" % images)
    return client


def check_restore(folder):
    """All members begin anew with a backup, and without what was written after it."""
    client = Client(folder)
    client.put(b"before", b"1")
    elsewhere = os.path.dirname(folder.path)  # that is where the file's name begins
    folder.manage("backup", "now.db", cwd=elsewhere)
    client.put(b"after", b"1")
    if "-20" not in folder.manage("backups"):
        support.fail("no member has made a backup by itself")
    folder.manage("restore", "now.db", cwd=elsewhere)
    folder.wait_until_healthy()
    if (client.get(b"before"), client.get(b"after")) != (b"1", None):
        support.fail("restored: before %s, after %s" % (client.get(b"before"), client.get(b"after")))


def make_keys(folder):
    """Before the first start; and again, which makes new ones of the same kind, for the same addresses."""
    folder.manage("keys", "--address", "192.0.2.7", "worker", "a late worker", "root", "alice")
    before = folder.read("certificates", "quoral1", "member.crt")
    folder.manage("keys", "worker")
    member = os.path.join(folder.path, "certificates", "quoral1")
    if folder.read(member, "member.crt") == before:
        support.fail("there are no new certificates")
    if "192.0.2.7" not in run("openssl", "x509", "-noout", "-text", "-in", os.path.join(member, "member.crt"))[1]:
        support.fail("the second certificate is not for the address that the first one was for")
    known = sorted(os.listdir(os.path.join(member, "native-clients")))
    if known != ["a late worker", "alice", "root", "worker"]:
        support.fail("native clients: %s" % known)


def check_native(folder, programs):
    """A client with the keys that were made gets in, another one does not."""
    command = [os.path.join(programs, "quoralctl"), "service", "list", "--command-timeout=5s",
               "--native-endpoints=tcp://127.0.0.1:%d" % folder.ports[MEMBERS]]
    keys = os.path.join(folder.path, "certificates", "worker")
    run(*command, "--native-curve-secret-key=" + os.path.join(keys, "native_secret"),
        "--native-curve-server-key=" + os.path.join(keys, "native-server"))
    if run(*command, check=False)[0] == 0:
        support.fail("a native client gets in without a key")


def subscribe(folder, prefix):
    """A plain SUB socket on this machine with the keys of alice. It returns once the subscription is active."""
    keys = os.path.join(folder.path, "certificates", "alice")
    socket = zmq.Context.instance().socket(zmq.SUB)
    socket.linger, socket.rcvtimeo = 0, 1000 * support.PATIENCE_S
    socket.curve_publickey, socket.curve_secretkey = zmq.auth.load_certificate(keys + "/native_secret")
    socket.curve_serverkey, _ = zmq.auth.load_certificate(keys + "/native-server")
    socket.connect("tcp://127.0.0.1:%d" % folder.ports[2 * MEMBERS])
    socket.subscribe("K%s*" % prefix)
    if len(frames := socket.recv_multipart()) < 3:
        support.fail("the subscription is refused: %s" % frames)
    return socket


def check_worker_and_subscriber(folder):
    """The commands of the page: authentication is enabled, and subscribers see a worker come and go."""
    with open(PAGE, encoding="utf-8") as f:
        *setup, watch, register = (line.split() for line in re.findall(r"^\./quoral-compose (ctl .*)$", f.read(), re.M))
    for words in setup:
        folder.manage(*words)
    script = os.path.join(folder.path, "quoral-compose")
    with subscribe(folder, "/services/resize/") as plain:
        subscriber, worker = Program(script, *watch), Program(script, *register)
        try:
            subscriber.expect("^added w1 ")
            until("the SUB socket gets the registration", lambda: b"/services/resize/w1" in plain.recv_multipart())
            worker.process.terminate()
            subscriber.expect("^removed w1")
        finally:
            for program in (worker, subscriber):
                program.process.terminate()
                program.wait()


def everything(folder, programs):
    begin = time.monotonic()
    old, new, version = make_images(folder.name, programs)
    bundle = os.path.join(docker_engine.DOCKER_DIR, "bundle")
    stored = "store/" + new  # as for a registry, which is not asked
    docker("tag", new, stored)
    run(bundle, stored, folder.path)
    docker("image", "rm", stored)
    run(bundle, new, folder.path)
    folder.write_environment()
    make_keys(folder)
    folder.write_environment(QUORAL_IMAGE=old)
    docker("image", "rm", new)
    images = time.monotonic()
    folder.say("up", "-d")
    folder.wait_until_healthy()
    up = time.monotonic()
    client = check_upgrade(folder, old, new)
    upgraded = time.monotonic()
    check_restore(folder)
    check_native(folder, programs)
    check_worker_and_subscriber(folder)
    support.count("%s: from %s to this one under %d writes, %d of them without an answer, %d reads repeated; restored; "
                  "%.0f s for images, %.0f to start, %.0f for the upgrade, %.0f for the rest" % (
                      " ".join(folder.compose), version, client.done, len(client.unanswered), client.repeated,
                      images - begin, up - images, upgraded - up, time.monotonic() - upgraded))


def main():
    options = support.parse(support.arguments(__doc__.splitlines()[0]))
    directory = support.scratch("folder")
    folder = Folder(docker_engine.usable_compose("the folder of ./dev image"), directory)
    try:
        everything(folder, os.path.dirname(options.server))
    except SystemExit:
        for container in folder.containers():
            print(docker("logs", "--tail", "20", container), flush=True)
        raise
    finally:
        docker_engine.remove_project(folder.name)
        shutil.rmtree(directory)
    return 0


if __name__ == "__main__":
    sys.exit(main())
