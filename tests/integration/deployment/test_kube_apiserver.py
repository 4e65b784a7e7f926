"""A real kube-apiserver 1.34 on Quoral, as docs/kubernetes.md has it.

    kube_apiserver.py --server build/release/quorald --programs build/release --kubernetes $(tests/kubernetes/build)

Part "members": three with TLS die in turn while objects are written, the apiserver compacts, and the cluster is
restored from a backup under a running `kubectl get --watch`. Part "kubeadm": members and apiserver start with what
kubeadm writes, and a second machine joins. Needs root.
"""

import json
import os
import re
import shutil
import subprocess
import time
from typing import Any, Callable, Dict, List, Optional

import yaml

from harness import netns
from harness import support
from deployment.test_kubernetes import MANIFEST, Client, Pod, StatefulSet, issue, kubeadm_command, until

COMPACTION_S = 10
START_S = 300  # of an apiserver, on a busy machine
OBJECTS = 10  # while one member is away
INIT = """
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
nodeRegistration: {name: %(name)s, criSocket: "unix:///none"}
localAPIEndpoint: {advertiseAddress: %(address)s}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.34.4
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


class Apiserver:
    """With a kubectl whose user may do everything."""

    def __init__(self, directory: str, command: List[str], kubectl: List[str],
                 node: Optional[netns.Node] = None) -> None:
        self.directory, self.log = directory, directory + "/apiserver.log"
        self.command, self.kubectl, self.node = command, kubectl, node
        self.process: Any = None

    def popen(self, command: List[str], output: str) -> "subprocess.Popen[bytes]":
        with open(output, "ab") as file:
            return subprocess.Popen(support.dying_with_parent(command), cwd=self.directory, stdin=subprocess.DEVNULL,
                                    stdout=file, stderr=file, preexec_fn=self.node.enter if self.node else None)

    def start(self) -> None:
        self.process = self.popen(self.command, self.log)
        end = time.monotonic() + START_S
        while self.run("get", "--raw=/readyz").returncode != 0:
            if self.process.poll() is not None or time.monotonic() > end:
                with open(self.log, encoding="utf-8", errors="replace") as file:
                    support.fail("kube-apiserver does not get ready:\n" + "".join(file.readlines()[-30:]))
            time.sleep(0.5)

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(90)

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
        said = json.loads(self("get", "configmaps", "-o", "json"))
        return sorted(i["metadata"]["name"] for i in said["items"] if i["metadata"]["name"] != "kube-root-ca.crt")


# ---- three members ----

def on_members(options: Any, directory: str) -> Apiserver:
    """The flags for Quoral are those of the page; the others are what an apiserver needs that is alone."""
    for words in (["genrsa", "-out", "sa.key", "2048"], ["rsa", "-in", "sa.key", "-pubout", "-out", "sa.pub"]):
        subprocess.run(["openssl", *words], cwd=directory, check=True, stderr=subprocess.DEVNULL)
    with open(directory + "/tokens", "w", encoding="utf-8") as file:
        file.write("word,admin,1,system:masters\n")
    client = "certificates/kube-apiserver/"
    command = [
        options.kubernetes + "/kube-apiserver",
        "--etcd-servers=" + ",".join("https://quoral-%d.quoral:2379" % i for i in range(3)),
        "--etcd-cafile=%sca.crt" % client, "--etcd-certfile=%sclient.crt" % client,
        "--etcd-keyfile=%sclient.key" % client, "--etcd-compaction-interval=%ds" % COMPACTION_S,
        "--service-cluster-ip-range=10.96.0.0/16", "--service-account-issuer=https://kubernetes.default.svc",
        "--service-account-key-file=sa.pub", "--service-account-signing-key-file=sa.key", "--cert-dir=apiserver",
        "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--token-auth-file=tokens",
        "--authorization-mode=RBAC", "--endpoint-reconciler-type=none"]
    return Apiserver(directory, command, [options.kubernetes + "/kubectl", "--server=https://127.0.0.1:6443",
                                          "--insecure-skip-tls-verify", "--token=word"])


def apply_manifest(kube: Apiserver) -> None:
    """Nobody makes pods of it here. The secret has to have the files that its containers name."""
    if kube("apply", "--dry-run=server", "-f", MANIFEST).count("(server dry run)") != 4:
        support.fail("the manifest is refused")
    kube("create", "secret", "generic", "quoral-certificates", "--from-file=certificates/quoral")
    files = json.loads(kube("get", "secret", "quoral-certificates", "-o", "json"))["data"]
    with open(MANIFEST, encoding="utf-8") as file:
        if missing := set(re.findall(r"=/certificates/(\S+)", file.read())) - set(files):
            support.fail("the secret lacks " + " ".join(missing))
    said = kube("apply", "-f", MANIFEST)
    if said.count(" created\n") != 4:
        support.fail("the manifest is not applied:\n" + said)
    kube("delete", "-f", MANIFEST)


def compacted(members: StatefulSet) -> int:
    """Up to which revision a member has no history any more."""
    said = json.loads(members.client(members.pods["quoral-0"])("endpoint", "hashkv", "-w", "json"))
    return int(said[0]["HashKV"].get("compact_revision", 0))


def lose_each_member(kube: Apiserver, members: StatefulSet) -> int:
    """Nothing that is written meanwhile fails."""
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
    """On all members, from the same file; the flags are those of the page."""
    for pod in members.pods.values():
        pod.stop()
    for name, pod in members.pods.items():
        data = "%s/%s/data" % (members.directory, name)
        shutil.rmtree(data)
        subprocess.run([members.options.programs + "/quoralutl", "snapshot", "restore", backup, "--data-dir", data,
                        "--name", name, "--initial-advertise-peer-urls", "https://%s.quoral:2380" % name,
                        "--initial-cluster", members.configuration["QUORAL_INITIAL_CLUSTER"],
                        "--bump-revision", "1000000000", "--mark-compacted"], check=True, stdout=subprocess.DEVNULL,
                       stderr=subprocess.DEVNULL)
        pod.start()
    members.ready()


def restore_under_a_watch(kube: Apiserver, members: StatefulSet, step: Callable[[str, Callable[[], Any]], Any]) -> None:
    """The apiserver runs on. Who watches is sent away, and reads what the backup has."""
    backup, seen = members.directory + "/backup.db", members.directory + "/watch"
    members.client(members.pods["quoral-0"])("snapshot", "save", backup)
    before = kube.names()
    watch = kube.popen([*kube.kubectl, "get", "configmaps", "--watch", "--output-watch-events"], seen)
    kube("delete", "configmap", "object-0")
    kube("create", "configmap", "late", "--from-literal=a=b")

    def heard() -> bool:
        with open(seen, encoding="utf-8") as file:
            return any(line.split()[:2] == ["ADDED", "late"] for line in file)

    pods = list(members.pods.values())
    until("the watch tells of a new object", heard, pods)
    revision = json.loads(kube("get", "configmap", "late", "-o", "json"))["metadata"]["resourceVersion"]
    if watch.poll() is not None:
        support.fail("the watch ends before the restore")
    step("restored", lambda: restore(members, backup))
    step("the watch ends", lambda: until("the watch notices", lambda: watch.poll() is not None, pods))
    until("the objects of the backup", lambda: kube.names() == before, pods)
    said = kube.run("get", "--raw=/api/v1/configmaps?watch=1&timeoutSeconds=5&resourceVersion=" + revision).stdout
    if '"code":410' not in said:
        support.fail("a watch from before the restore is not told to read anew:\n" + said)
    kube("create", "configmap", "late", "--from-literal=a=b")


def part_members(options: Any, directory: str, step: Callable[[str, Callable[[], Any]], Any]) -> None:
    issue(options, directory, "--clients=kube-apiserver")
    members = StatefulSet(options, directory)
    for number in range(3):
        members.start(number)
    members.ready()
    kube = on_members(options, directory)
    step("the apiserver starts", kube.start)
    apply_manifest(kube)
    written = step("each member dies once", lambda: lose_each_member(kube, members))
    if len(kube.names()) != written:
        support.fail("%d objects, not %d" % (len(kube.names()), written))
    before = compacted(members)
    step("the apiserver compacts", lambda: until("a compaction", lambda: compacted(members) > before,
                                                 list(members.pods.values())))
    restore_under_a_watch(kube, members, step)
    kube.stop()
    for pod in members.pods.values():
        pod.stop()


# ---- kubeadm ----

class Machine:
    """Of the control plane, with the directories that kubeadm fills, and what the kubelet would start from them."""

    def __init__(self, options: Any, directory: str, number: int) -> None:
        self.options, self.node, self.name = options, netns.Node(number), "control%d" % number
        self.root = os.path.join(directory, self.name)
        self.pki = self.root + "/etc/kubernetes/pki/etcd/"
        os.mkdir(self.root)

    def configure(self, text: str) -> None:
        with open(self.root + "/kubeadm.yaml", "w", encoding="utf-8") as file:
            file.write(text % {"name": self.name, "address": self.node.address})

    def kubeadm(self, *words: str) -> "subprocess.Popen[bytes]":
        with open(self.root + "/kubeadm.log", "ab") as log:
            return subprocess.Popen(support.dying_with_parent(
                [self.options.kubernetes + "/kubeadm", *words, "--rootfs=" + self.root, "--config=/kubeadm.yaml"]),
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, preexec_fn=self.node.enter)

    def succeeds(self, kubeadm: "subprocess.Popen[bytes]") -> None:
        if kubeadm.wait(120) != 0:
            with open(self.root + "/kubeadm.log", encoding="utf-8") as log:
                support.fail("kubeadm on %s:\n%s" % (self.name, log.read()))

    def command(self, what: str) -> List[str]:
        """As written; nothing before there is a manifest."""
        path = "%s/etc/kubernetes/manifests/%s.yaml" % (self.root, what)
        if not os.path.exists(path) or not os.path.getsize(path):
            return []
        with open(path, encoding="utf-8") as file:
            spec = yaml.safe_load(file)["spec"]
        if "runAsUser" in json.dumps(spec):
            support.fail("kubeadm sets a user, and docs/kubernetes.md says that it does not")
        return list(spec["containers"][0]["command"])

    def placed(self, what: str) -> List[str]:
        """Its arguments, with the directories of this test."""
        return [a.replace("=/etc/", "=%s/etc/" % self.root).replace("=/var/", "=%s/var/" % self.root)
                for a in self.command(what)[1:]]

    def start_member(self, *machines: "Machine") -> Pod:
        """Of a cluster on these machines, in the order of their members' ids, which are random."""
        command = self.command("etcd")
        written = next(a for a in command if a.startswith("--initial-cluster="))
        peers = sorted(("%s=https://%s:2380" % (m.name, m.node.address) for m in machines), key=written.find)
        if command != kubeadm_command(self.name, self.node.address, ",".join(peers)):
            support.fail("kubernetes.py has another command than kubeadm writes:\n" + "\n".join(command))
        pod = Pod(self.name, self.node, [self.options.server] + self.placed("etcd"), {}, self.root)
        pod.start()
        return pod

    def client(self, pod: Pod) -> Client:
        return Client(self.options, pod, ["--endpoints=https://127.0.0.1:2379", "--cacert=%sca.crt" % self.pki,
                                          "--cert=%sserver.crt" % self.pki, "--key=%sserver.key" % self.pki])


def join(kube: Apiserver, first: Machine, second: Machine) -> Pod:
    """A second machine: kubeadm adds the member as a learner, and promotes it once it runs."""
    for phase in ("upload-config all", "bootstrap-token"):
        first.succeeds(first.kubeadm("init", "phase", *phase.split()))
    kube("create", "serviceaccount", "default", "--namespace=kube-system")
    with open(first.root + "/etc/kubernetes/manifests/etcd.yaml", encoding="utf-8") as file:
        pod = yaml.safe_load(file)
    pod["metadata"]["name"] = "etcd-" + first.name  # what the kubelet tells of it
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
    until("a manifest", lambda: second.command("etcd") or joining.poll() is not None, [])
    if joining.poll() is not None:
        second.succeeds(joining)
    member = second.start_member(first, second)
    second.succeeds(joining)
    return member


def part_kubeadm(options: Any, directory: str, step: Callable[[str, Callable[[], Any]], Any]) -> None:
    """Only directories differ from what the kubelet would start."""
    first, second = Machine(options, directory, 0), Machine(options, directory, 1)
    first.configure(INIT)
    for phase in ("certs all", "kubeconfig super-admin", "etcd local", "control-plane apiserver"):
        first.succeeds(first.kubeadm("init", "phase", *phase.split()))
    shutil.copy(first.root + "/etc/kubernetes/super-admin.conf", first.root + "/etc/kubernetes/admin.conf")
    pod = first.start_member(first)
    until("the probes of kubeadm", lambda: all(pod.answers("127.0.0.1:2381", p) for p in ("/livez", "/readyz")), [pod])
    kube = Apiserver(first.root, [options.kubernetes + "/kube-apiserver"] + first.placed("kube-apiserver"),
                     [options.kubernetes + "/kubectl", "--kubeconfig=%s/etc/kubernetes/admin.conf" % first.root],
                     first.node)
    step("the apiserver starts as kubeadm says", kube.start)
    kube("create", "configmap", "object", "--from-literal=a=b")
    other = step("a second machine joins", lambda: join(kube, first, second))
    if "/registry/configmaps/default/object" not in second.client(other)(
            "get", "/registry/configmaps/", "--prefix", "--keys-only"):
        support.fail("the object is not in the second member")
    kube.stop()
    other.stop()
    pod.kill()


PARTS: Dict[str, Callable[..., None]] = {"members": part_members, "kubeadm": part_kubeadm}


def main() -> None:
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--programs", required=True, help="the directory with quoralctl and quoralutl")
    parser.add_argument("--kubernetes", required=True, help="the directory with kube-apiserver, kubeadm and kubectl")
    parser.add_argument("--part", choices=sorted(PARTS), action="append")
    options = support.parse(parser)
    options.programs, options.kubernetes = os.path.abspath(options.programs), os.path.abspath(options.kubernetes)
    for program in ("kube-apiserver", "kubeadm", "kubectl"):
        if not os.access(os.path.join(options.kubernetes, program), os.X_OK):
            support.skip("%s is missing; tests/kubernetes/build makes it" % program)
    if reason := netns.why_not():
        support.skip(reason)
    support.own_mounts()
    steps: Dict[str, float] = {}

    def step(what: str, work: Callable[[], Any]) -> Any:
        begin = time.monotonic()
        result = work()
        steps[what] = time.monotonic() - begin
        print("%s: %.0f s" % (what, steps[what]), flush=True)
        return result

    for name in options.part or PARTS:
        directory = support.scratch("apiserver")
        netns.enter_hub()
        PARTS[name](options, directory, step)
        shutil.rmtree(directory)
    support.count("kube-apiserver on Quoral: " + ", ".join("%s: %.0f s" % pair for pair in steps.items()))


if __name__ == "__main__":
    main()
