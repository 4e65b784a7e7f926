"""A real kube-apiserver 1.37 runs on Quoral, set up as in docs/guides/migrating.md#replace-etcd-in-kubernetes.

tests/kubernetes/build compiles the programs on first use, which needs Go. The tests need root.
"""

import json
import os
import shutil
import subprocess
from typing import Any, List, Optional

import pytest
import yaml

from deployment.test_kubernetes import POLL_S, Client, Pod, StatefulSet, kubeadm_command, started
from harness import netns, resources, support
from harness.support import wait_until

pytestmark = [pytest.mark.hunt, pytest.mark.long]

COMPACTION_S = 5
START_S = 300  # for an apiserver to start on a busy machine
OBJECTS = 5  # written while one member is down
INIT = """
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
nodeRegistration: {name: %(name)s, criSocket: "unix:///none"}
localAPIEndpoint: {advertiseAddress: %(address)s}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.37.3
controlPlaneEndpoint: %(address)s:6443
etcd: {local: {imageRepository: registry.example, imageTag: 3.7.1}}
"""
JOIN = """
apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
nodeRegistration: {name: %(name)s, criSocket: "unix:///none"}
controlPlane: {localAPIEndpoint: {advertiseAddress: %(address)s}}
discovery: {file: {kubeConfigPath: /etc/kubernetes/admin.conf}}
"""


def built(*programs: str) -> str:
    """Returns the directory with these programs. Call it from a session fixture: Go needs the host's network."""
    done = subprocess.run([os.path.join(support.ROOT, "tests", "kubernetes", "build"), *programs], capture_output=True,
                          text=True, check=False)
    if done.returncode == support.SKIPPED:
        support.missing(done.stderr.strip())
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


@pytest.fixture(scope="session")
def kubernetes() -> str:
    return built("kube-apiserver", "kubeadm", "kubectl")


class Apiserver:
    """A kube-apiserver, and a kubectl whose user has all permissions."""

    def __init__(self, directory: str, command: List[str], kubectl: List[str],
                 node: Optional[netns.Node] = None) -> None:
        self.directory, self.label, self.log_path = directory, "kube-apiserver", directory + "/apiserver.log"
        resources.add_server(self)
        self.command, self.kubectl, self.node = command, kubectl, node
        self.process: Any = None

    def popen(self, command: List[str], output: str) -> "subprocess.Popen[bytes]":
        with open(output, "ab") as file:
            return support.spawn(command, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=file, stderr=file,
                                 preexec_fn=self.node.enter if self.node else None)

    def start(self) -> None:
        self.process = self.popen(self.command, self.log_path)
        wait_until("kube-apiserver is ready", lambda: self.process.poll() is not None or
                   self.run("get", "--raw=/readyz").returncode == 0, START_S, interval=2)
        assert self.process.poll() is None

    def run(self, *words: str) -> "subprocess.CompletedProcess[str]":
        return subprocess.run([*self.kubectl, *words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, check=False, cwd=self.directory,
                              preexec_fn=self.node.enter if self.node else None)

    def __call__(self, *words: str) -> str:
        done = self.run(*words)
        if done.returncode != 0:
            support.fail("kubectl %s:\n%s" % (" ".join(words), done.stdout))
        return done.stdout

    def names(self) -> List[str]:
        printed = json.loads(self("get", "configmaps", "-o", "json"))
        return sorted(i["metadata"]["name"] for i in printed["items"] if i["metadata"]["name"] != "kube-root-ca.crt")


# ---- three members ----

def standalone(kubernetes: str, directory: str, *storage_flags: str) -> Apiserver:
    """Returns an apiserver that needs no other part of Kubernetes."""
    for words in (["genrsa", "-out", "sa.key", "2048"], ["rsa", "-in", "sa.key", "-pubout", "-out", "sa.pub"]):
        subprocess.run(["openssl", *words], cwd=directory, check=True, stderr=subprocess.DEVNULL)
    with open(directory + "/tokens", "w", encoding="utf-8") as file:
        file.write("word,admin,1,system:masters\n")
    command = [
        kubernetes + "/kube-apiserver", *storage_flags,
        "--service-cluster-ip-range=10.96.0.0/16", "--service-account-issuer=https://kubernetes.default.svc",
        "--service-account-key-file=sa.pub", "--service-account-signing-key-file=sa.key", "--cert-dir=apiserver",
        "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--token-auth-file=tokens",
        "--authorization-mode=RBAC", "--endpoint-reconciler-type=none"]
    return Apiserver(directory, command, [kubernetes + "/kubectl", "--server=https://127.0.0.1:6443",
                                          "--insecure-skip-tls-verify", "--token=word"])


def on_members(kubernetes: str, directory: str) -> Apiserver:
    """Returns an apiserver with the manual's flags for Quoral."""
    client = "certificates/kube-apiserver/"
    return standalone(
        kubernetes, directory, "--etcd-servers=" + ",".join("https://quoral-%d.quoral:2379" % i for i in range(3)),
        "--etcd-cafile=%sca.crt" % client, "--etcd-certfile=%sclient.crt" % client,
        "--etcd-keyfile=%sclient.key" % client, "--etcd-compaction-interval=%ds" % COMPACTION_S)


def compacted(members: StatefulSet) -> int:
    """Returns the revision up to which the first member has compacted its history."""
    printed = json.loads(members.client(0)("endpoint", "hashkv", "-w", "json"))
    return int(printed[0]["HashKV"].get("compact_revision", 0))


def lose_each_member(kube: Apiserver, members: StatefulSet) -> int:
    """Takes each member down in turn. No write may fail meanwhile."""
    written = 0
    for pod in members.pods.values():
        pod.kill()
        for _ in range(OBJECTS):
            kube("create", "configmap", "object-%d" % written, "--from-literal=a=b")
            written += 1
        pod.start()
        members.ready()
    return written


def restore(members: StatefulSet, backup: str) -> None:
    """Restores all members from the same backup, with the flags from the manual."""
    for pod in members.pods.values():
        pod.stop()
    cluster = ",".join("%s=https://%s.quoral:2380" % (name, name) for name in members.pods)
    for name, pod in members.pods.items():
        data = "%s/%s/data" % (members.directory, name)
        shutil.rmtree(data)
        subprocess.run([members.build.utl, "snapshot", "restore", backup, "--data-dir", data,
                        "--name", name, "--initial-advertise-peer-urls", "https://%s.quoral:2380" % name,
                        "--initial-cluster", cluster,
                        "--bump-revision", "1000000000", "--mark-compacted"], check=True, stdout=subprocess.DEVNULL,
                       stderr=subprocess.DEVNULL)
        pod.start()
    members.ready()


def restore_under_a_watch(kube: Apiserver, members: StatefulSet) -> None:
    """Restores while the apiserver keeps running. Watches are terminated, and clients then read the backup's data."""
    backup, seen = members.directory + "/backup.db", members.directory + "/watch"
    members.client(0)("snapshot", "save", backup)
    before = kube.names()
    watch = kube.popen([*kube.kubectl, "get", "configmaps", "--watch", "--output-watch-events"], seen)
    wait_until("the watch has listed the objects", lambda: os.path.getsize(seen))
    kube("delete", "configmap", "object-0")
    kube("create", "configmap", "late", "--from-literal=a=b")

    def heard() -> bool:
        with open(seen, encoding="utf-8") as file:
            return any(line.split()[:2] == ["ADDED", "late"] for line in file)

    wait_until("the watch reports a new object", heard)
    revision = json.loads(kube("get", "configmap", "late", "-o", "json"))["metadata"]["resourceVersion"]
    if watch.poll() is not None:
        support.fail("the watch ends before the restore")
    restore(members, backup)
    wait_until("the watch ends", lambda: watch.poll() is not None, START_S)
    wait_until("the apiserver lists the objects of the backup", lambda: kube.names() == before, interval=POLL_S)
    printed = kube.run("get", "--raw=/api/v1/configmaps?watch=1&timeoutSeconds=5&resourceVersion=" + revision).stdout
    if '"code":410' not in printed:
        support.fail("a watch from before the restore is not told to read anew:\n" + printed)
    kube("create", "configmap", "late", "--from-literal=a=b")


def test_apiserver_survives_member_failures_and_a_restore(kubernetes, network, build):
    members = started(build, network, "kube-apiserver")
    kube = on_members(kubernetes, members.directory)
    kube.start()
    written = lose_each_member(kube, members)
    assert len(kube.names()) == written
    before = compacted(members)
    wait_until("the apiserver compacts", lambda: compacted(members) > before, interval=POLL_S)
    restore_under_a_watch(kube, members)
    for pod in members.pods.values():
        pod.stop()


# ---- kubeadm ----

class Machine:
    """A control plane machine: the directories that kubeadm fills, and the programs that the kubelet would start."""

    def __init__(self, build: Any, kubernetes: str, node: netns.Node, name: str) -> None:
        self.build, self.kubernetes, self.node, self.name = build, kubernetes, node, name
        self.root = support.scratch(name, in_memory=True)
        self.pki = self.root + "/etc/kubernetes/pki/etcd/"

    def configure(self, text: str) -> None:
        with open(self.root + "/kubeadm.yaml", "w", encoding="utf-8") as file:
            file.write(text % {"name": self.name, "address": self.node.address})

    def kubeadm(self, *words: str) -> "subprocess.Popen[bytes]":
        with open(self.root + "/kubeadm.log", "ab") as log:
            return support.spawn(
                [self.kubernetes + "/kubeadm", *words, "--rootfs=" + self.root, "--config=/kubeadm.yaml"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, preexec_fn=self.node.enter)

    def succeeds(self, kubeadm: "subprocess.Popen[bytes]") -> None:
        if kubeadm.wait(START_S) != 0:
            with open(self.root + "/kubeadm.log", encoding="utf-8") as log:
                support.fail("kubeadm on %s:\n%s" % (self.name, log.read()))

    def command(self, what: str) -> List[str]:
        """Returns the command in a static pod's manifest, or [] if the manifest does not exist yet."""
        path = "%s/etc/kubernetes/manifests/%s.yaml" % (self.root, what)
        if not os.path.exists(path) or not os.path.getsize(path):
            return []
        with open(path, encoding="utf-8") as file:
            spec = yaml.safe_load(file)["spec"]
        if "runAsUser" in json.dumps(spec):
            support.fail("kubeadm sets a user, and docs/guides/migrating.md says that it does not")
        return list(spec["containers"][0]["command"])

    def placed(self, what: str) -> List[str]:
        """Returns the manifest's arguments, with paths mapped to this test's directories."""
        return [a.replace("=/etc/", "=%s/etc/" % self.root).replace("=/var/", "=%s/var/" % self.root)
                for a in self.command(what)[1:]]

    def start_member(self, *machines: "Machine") -> Pod:
        """Starts this machine's member of a cluster on `machines`. kubeadm orders them by their random member ids."""
        command = self.command("etcd")
        written = next(a for a in command if a.startswith("--initial-cluster="))
        peers = sorted(("%s=https://%s:2380" % (m.name, m.node.address) for m in machines), key=written.find)
        if command != kubeadm_command(self.name, self.node.address, ",".join(peers)):
            support.fail("test_kubernetes.py has another command than kubeadm writes:\n" + "\n".join(command))
        pod = Pod(self.name, self.node, [self.build.server] + self.placed("etcd"), {}, self.root)
        pod.start()
        return pod

    def client(self, pod: Pod) -> Client:
        return Client(self.build, pod, ["--endpoints=https://127.0.0.1:2379", "--cacert=%sca.crt" % self.pki,
                                        "--cert=%sserver.crt" % self.pki, "--key=%sserver.key" % self.pki])


def join(kube: Apiserver, first: Machine, second: Machine) -> Pod:
    """Joins a second machine: kubeadm adds its member as a learner, and promotes it once it is running."""
    for phase in ("upload-config all", "bootstrap-token"):
        first.succeeds(first.kubeadm("init", "phase", *phase.split()))
    kube("create", "serviceaccount", "default", "--namespace=kube-system")
    with open(first.root + "/etc/kubernetes/manifests/etcd.yaml", encoding="utf-8") as file:
        pod = yaml.safe_load(file)
    pod["metadata"]["name"] = "etcd-" + first.name  # as the kubelet would report the pod
    with open(first.root + "/pod.json", "w", encoding="utf-8") as file:
        json.dump(pod, file)
    kube("create", "-f", first.root + "/pod.json")

    kubernetes = second.root + "/etc/kubernetes"
    os.makedirs(kubernetes + "/pki/etcd")
    for name in ("pki/ca", "pki/front-proxy-ca", "pki/etcd/ca"):
        for end in (".crt", ".key"):
            shutil.copy("%s/etc/kubernetes/%s" % (first.root, name + end), "%s/%s" % (kubernetes, name + end))
    for end in (".pub", ".key"):
        shutil.copy("%s/etc/kubernetes/pki/sa%s" % (first.root, end), kubernetes + "/pki/sa" + end)
    shutil.copy(first.root + "/etc/kubernetes/super-admin.conf", kubernetes + "/admin.conf")
    second.configure(JOIN)
    second.succeeds(second.kubeadm("join", "phase", "control-plane-prepare", "certs"))
    joining = second.kubeadm("join", "phase", "etcd-join")
    wait_until("kubeadm has written a manifest", lambda: second.command("etcd") or joining.poll() is not None)
    if joining.poll() is not None:
        second.succeeds(joining)
    member = second.start_member(first, second)
    second.succeeds(joining)
    return member


def test_kubeadm_initializes_and_joins_a_control_plane(kubernetes, network, build):
    """Only directories differ from what the kubelet would start."""
    first, second = (Machine(build, kubernetes, network.add_node(), name) for name in ("control0", "control1"))
    first.configure(INIT)
    for phase in ("certs all", "kubeconfig super-admin", "etcd local", "control-plane apiserver"):
        first.succeeds(first.kubeadm("init", "phase", *phase.split()))
    shutil.copy(first.root + "/etc/kubernetes/super-admin.conf", first.root + "/etc/kubernetes/admin.conf")
    pod = first.start_member(first)
    pod.wait_for_probes("127.0.0.1:2381", "/livez", "/readyz")
    kube = Apiserver(first.root, [kubernetes + "/kube-apiserver"] + first.placed("kube-apiserver"),
                     [kubernetes + "/kubectl", "--kubeconfig=%s/etc/kubernetes/admin.conf" % first.root],
                     first.node)
    kube.start()
    kube("create", "configmap", "object", "--from-literal=a=b")
    other = join(kube, first, second)
    assert "/registry/configmaps/default/object" in second.client(other)(
        "get", "/registry/configmaps/", "--prefix", "--keys-only")
    other.stop()
