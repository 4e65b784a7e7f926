"""Runs members as Kubernetes would, from kubeadm's static pods and from packaging/kubernetes/quoral.yaml.

Commands, environment variables and probes come from the manifests; only the directories differ. Each pod has its own
address (netns.py) and the DNS names that a headless service would give it. Needs root.
"""

import hashlib
import json
import os
import pathlib
import re
import shutil
import subprocess
from typing import Any, Callable, Dict, List, Optional

import pytest
import yaml

from harness import netns, resources, support
from harness.certificates import Authority
from harness.support import wait_until

MANIFEST = os.path.join(support.ROOT, "packaging", "kubernetes", "quoral.yaml")
SECURED = os.path.join(support.ROOT, "packaging", "kubernetes", "secured", "quoral.yaml")
CLIENTS = os.path.join(os.path.dirname(SECURED), "clients.yaml")
CHART = os.path.join(support.ROOT, "packaging", "helm", "quoral")
PAGE = os.path.join(support.ROOT, "docs", "guides", "kubernetes.md")
POLL_S = 0.3  # each poll starts a process
PKI = "/etc/kubernetes/pki/etcd"


class Pod:
    """A pod's container: its command and environment, on a network node of its own."""

    def __init__(self, name: str, node: netns.Node, command: List[str], variables: Dict[str, str],
                 directory: str) -> None:
        self.name, self.node, self.command, self.variables = name, node, command, variables
        self.label, self.log_path = name, os.path.join(directory, name + ".log")
        resources.add_server(self)
        self.process: Optional["subprocess.Popen[bytes]"] = None

    def start(self) -> None:
        clean = {k: v for k, v in os.environ.items() if not k.startswith(("QUORAL", "ETCD"))}
        with open(self.log_path, "ab") as log:
            self.process = support.spawn(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                         env=dict(clean, **self.variables), preexec_fn=self.node.enter)

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            if self.process.wait(support.PATIENCE_S) != 0:
                support.fail("%s ends with %d\n%s" % (self.name, self.process.returncode, self.tail()))
            self.process = None

    def tail(self) -> str:
        with open(self.log_path, encoding="utf-8", errors="replace") as log:
            return "".join(log.readlines()[-12:])

    def answers(self, address: str, path: str) -> bool:
        """Performs a kubelet's HTTP probe, for which any status from 200 to 399 is a success."""
        if self.process and self.process.poll() is not None:
            support.fail("%s has ended with %d\n%s" % (self.name, self.process.returncode, self.tail()))
        try:
            code = self.node.run("curl", "-s", "-o", "/dev/null", "-w", "%{http_code}", "-m", "20",
                                 "http://" + address + path)
        except RuntimeError:  # the port is not open
            return False
        return 200 <= int(code) < 400

    def wait_for_probes(self, address: str, *paths: str) -> None:
        wait_until("%s answers %s" % (self.name, ", ".join(paths)),
                   lambda: all(self.answers(address, path) for path in paths), interval=POLL_S)


def hosts(directory: str, addresses: Dict[str, str]) -> None:
    """Sets the pods' host names for this test and its processes only. They reread the file when it changes."""
    path = os.path.join(directory, "hosts")
    is_new = not os.path.exists(path)
    with open(path, "w", encoding="utf-8") as file:
        file.write("127.0.0.1 localhost\n" + "".join("%s %s\n" % (a, name) for name, a in addresses.items()))
    if is_new:
        support.own_mounts()
        subprocess.run(["mount", "--bind", path, "/etc/hosts"], check=True)


class Client:
    """quoralctl, as it runs in a member's container."""

    def __init__(self, build: Any, pod: Pod, flags: List[str]) -> None:
        self.command = [build.ctl, "--dial-timeout=60s", "--command-timeout=60s", *flags]
        self.pod = pod

    def __call__(self, *words: str) -> str:
        """Returns the command's output. Raises RuntimeError if it fails."""
        return str(self.pod.node.run("env", *("%s=%s" % item for item in self.pod.variables.items()
                                              if item[0].startswith(("ETCDCTL_", "QUORAL_CREDENTIALS"))),
                                     *self.command, *words))

    def changes(self, *words: str) -> str:
        """Retries a membership change, which is refused until all members have been connected for a few seconds."""
        def done() -> str:
            try:
                return self(*words)
            except RuntimeError as error:
                if "unhealthy cluster" in str(error) or "in sync with leader" in str(error):
                    return ""
                raise
        return str(wait_until(" ".join(words), done, interval=POLL_S))

    def id_of(self, peer_url: str) -> str:
        """Finds a member's id by its peer URL, because a member has no name until it has started."""
        return next(line.split(",")[0] for line in self("member", "list").splitlines() if ", %s, " % peer_url in line)


# ---- kubeadm ----

def kubeadm_command(name: str, address: str, cluster: str) -> List[str]:
    """What kubeadm 1.37 writes into /etc/kubernetes/manifests/etcd.yaml."""
    client, peer = "https://%s:2379" % address, "https://%s:2380" % address
    return ["etcd", "--advertise-client-urls=" + client, "--cert-file=%s/server.crt" % PKI, "--client-cert-auth=true",
            "--data-dir=/var/lib/etcd", "--feature-gates=InitialCorruptCheck=true",
            "--initial-advertise-peer-urls=" + peer, "--initial-cluster=" + cluster,
            *(["--initial-cluster-state=existing"] if "," in cluster else []), "--key-file=%s/server.key" % PKI,
            "--listen-client-urls=https://127.0.0.1:2379," + client, "--listen-metrics-urls=http://127.0.0.1:2381",
            "--listen-peer-urls=" + peer, "--name=" + name, "--peer-cert-file=%s/peer.crt" % PKI,
            "--peer-client-cert-auth=true", "--peer-key-file=%s/peer.key" % PKI,
            "--peer-trusted-ca-file=%s/ca.crt" % PKI, "--snapshot-count=10000", "--trusted-ca-file=%s/ca.crt" % PKI,
            "--watch-progress-notify-interval=5s"]


def kubeadm_pod(build: Any, network: netns.Network, authority: Authority, name: str, cluster: str) -> Pod:
    """Returns the pod of a control plane machine, with the certificates that kubeadm would create."""
    node, directory = network.add_node(), authority.directory
    place = os.path.join(directory, name)
    os.mkdir(place)
    for who in ("server", "peer"):
        pair = authority.issue("%s-%s" % (name, who), "DNS:%s,DNS:localhost,IP:%s,IP:127.0.0.1,IP:::1" % (
            name, node.address))
        shutil.copy(pair.cert, "%s/%s.crt" % (place, who))
        shutil.copy(pair.key, "%s/%s.key" % (place, who))
    shutil.copy(authority.cert, place + "/ca.crt")
    cluster += "%s=https://%s:2380" % (name, node.address)
    command = [a.replace(PKI, place).replace("/var/lib/etcd", place + "/data")
               for a in kubeadm_command(name, node.address, cluster)]
    return Pod(name, node, [build.server] + command[1:], {}, directory)


def test_kubeadm_pods_form_a_cluster(network, build):
    """Simulates kubeadm init, and then kubeadm join of a second control plane machine."""
    authority = Authority(support.scratch("kubeadm", in_memory=True), "etcd-ca")
    first = kubeadm_pod(build, network, authority, "control0", "")
    first.start()
    first.wait_for_probes("127.0.0.1:2381", "/livez", "/readyz")
    probe = authority.issue("kube-etcd-healthcheck-client", usage="clientAuth")
    tls = ["--cacert=" + authority.cert, "--cert=" + probe.cert, "--key=" + probe.key]
    client = Client(build, first, ["--endpoints=https://%s:2379" % first.node.address, *tls])
    client("put", "/registry/a", "b")
    with pytest.raises(RuntimeError):  # without a certificate
        Client(build, first, ["--endpoints=https://127.0.0.1:2379", tls[0]])(
            "get", "/registry/a", "--dial-timeout=1s", "--command-timeout=1s")

    one = "%s=https://%s:2380," % (first.name, first.node.address)
    second = kubeadm_pod(build, network, authority, "control1", one)
    url = "https://%s:2380" % second.node.address
    client.changes("member", "add", second.name, "--learner", "--peer-urls=" + url)
    second.start()
    second.wait_for_probes("127.0.0.1:2381", "/livez")
    client.changes("member", "promote", client.id_of(url))
    second.wait_for_probes("127.0.0.1:2381", "/readyz")
    assert "\nb" in Client(build, second, ["--endpoints=https://127.0.0.1:2379", *tls])("get", "/registry/a")
    second.stop()


# ---- the StatefulSet ----

def objects_in(manifest: str) -> Dict[str, Any]:
    """Returns the objects of a manifest by their kind."""
    return {each["kind"]: each for each in yaml.safe_load_all(manifest) if each}


def plain_manifest(replicas: int = 3) -> str:
    return pathlib.Path(MANIFEST).read_text("utf-8").replace("replicas: 3", "replicas: %d" % replicas)


class StatefulSet:
    """Manages its pods as the StatefulSet controller and the kubelet would."""

    def __init__(self, build: Any, network: netns.Network, clients: str, hosts_in_certificate: str = "") -> None:
        """Creates the members' certificate as the manual does, and certificates for the clients."""
        self.build, self.network = build, network
        self.directory = support.scratch("kubernetes", in_memory=True)
        names = hosts_in_certificate or re.findall(r" names='(.*)'", pathlib.Path(PAGE).read_text("utf-8"))[0]
        subprocess.run([build.utl, "certificates", "quoral=" + names, "--dir=" + self.directory + "/certificates",
                        "--clients=" + clients], check=True, stdout=subprocess.DEVNULL)
        self.server = build.server  # stands for the image
        self.objects: Dict[str, Any] = {}
        self.pods: Dict[str, Pod] = {}
        self.addresses: Dict[str, str] = {}

    @property
    def template(self) -> Any:
        return self.objects["StatefulSet"]["spec"]["template"]

    def apply(self, manifest: str) -> None:
        """Scales to the manifest's number of pods, and performs a rolling update if their template has changed."""
        previous = self.template if self.objects else None
        self.objects = objects_in(manifest)
        replicas, running = self.objects["StatefulSet"]["spec"]["replicas"], len(self.pods)
        for number in range(replicas, running):
            self.delete(number)
        for number in range(running, replicas):
            self.start(number)
        self.ready()
        if self.template != previous:
            for number in reversed(range(min(running, replicas))):
                self.recreate(number)

    def name(self, number: int) -> str:
        return "%s-%d" % (self.objects["StatefulSet"]["metadata"]["name"], number)

    def host(self, name: str) -> str:
        """Returns the pod's short and long name."""
        return "{0}.{1} {0}.{1}.default.svc.cluster.local".format(name, self.objects["Service"]["metadata"]["name"])

    def start(self, number: int) -> None:
        self.create(number).start()

    def create(self, number: int) -> Pod:
        """Creates a pod, which gets a new address each time."""
        name, node, container = self.name(number), self.network.add_node(), self.template["spec"]["containers"][0]
        variables = dict(self.objects["ConfigMap"]["data"])
        fields = {"metadata.name": name, "metadata.namespace": "default"}
        for item in container["env"]:
            variables[item["name"]] = item.get("value") or fields[item["valueFrom"]["fieldRef"]["fieldPath"]]
        volumes = {"data": name, "certificates": "certificates/quoral", "secret": "", "backups": "backups"}
        mounts = {m["mountPath"]: os.path.join(self.directory, volumes[m["name"]]) for m in container["volumeMounts"]}
        for path in mounts.values():
            os.makedirs(path, exist_ok=True)

        def expand(value: str) -> str:
            value = re.sub(r"\$\((\w+)\)", lambda m: variables[m[1]], value)
            return re.sub("|".join(mounts), lambda m: mounts[m[0]], value)

        self.pods[name] = Pod(name, node, [self.server] + [expand(a) for a in container["args"]],
                              {key: expand(value) for key, value in variables.items()}, self.directory)
        self.addresses[self.host(name)] = node.address
        hosts(self.directory, self.addresses)
        return self.pods[name]

    def delete(self, number: int) -> None:
        """Deletes a pod and its DNS name, and retains its volume claim."""
        self.pods.pop(self.name(number)).stop()
        del self.addresses[self.host(self.name(number))]
        hosts(self.directory, self.addresses)

    def recreate(self, number: int, keeps_claim: bool = True) -> None:
        self.delete(number)
        if not keeps_claim:
            shutil.rmtree(os.path.join(self.directory, self.name(number)))
        self.start(number)
        self.ready([self.pods[self.name(number)]])

    def ready(self, pods: Optional[List[Pod]] = None) -> None:
        container = self.template["spec"]["containers"][0]
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        for pod in pods or self.pods.values():
            for kind in ("startupProbe", "livenessProbe", "readinessProbe"):
                action = container[kind]["httpGet"]
                pod.wait_for_probes("%s:%d" % (pod.node.address, ports[action["port"]]), action["path"])

    def client(self, number: int) -> Client:
        return Client(self.build, self.pods[self.name(number)], [])

    def members(self) -> Dict[str, Any]:
        """Returns the cluster's members by name."""
        return {each["name"]: each for each in json.loads(self.client(0)("member", "list", "-w", "json"))["members"]}

    def voters(self) -> List[str]:
        return sorted(name for name, each in self.members().items() if not each.get("isLearner"))


def started(build: Any, network: netns.Network, clients: str) -> StatefulSet:
    pods = StatefulSet(build, network, clients)
    pods.apply(plain_manifest())
    return pods


def start_client(pods: StatefulSet, deployment: Any) -> Pod:
    """Starts a pod from clients.yaml, with app.creds as its secret."""
    name, container = deployment["metadata"]["name"], deployment["spec"]["template"]["spec"]["containers"][0]
    node = pods.network.add_node()
    fields = {"metadata.name": name + "-1", "status.podIP": node.address}
    mount, secret = container["volumeMounts"][0]["mountPath"], pods.directory
    variables = {item["name"]: item["value"].replace(mount, secret) if "value" in item
                 else fields[item["valueFrom"]["fieldRef"]["fieldPath"]] for item in container["env"]}
    arguments = [re.sub(r"\$\((\w+)\)", lambda m: variables[m[1]], a) for a in container["args"]]
    pod = Pod(name, node, [os.path.join(pods.build.programs, *container["command"]), *arguments], variables,
              pods.directory)
    pod.start()
    return pod


def passes_probe(build: Any, pod: Pod, deployment: Any) -> bool:
    probe = deployment["spec"]["template"]["spec"]["containers"][0]["readinessProbe"]
    environment = dict(pod.variables, PATH=build.programs + ":" + os.environ["PATH"])
    return not subprocess.run(probe["exec"]["command"], env=environment, preexec_fn=pod.node.enter,
                              check=False).returncode


def test_worker_and_subscriber_pods_find_each_other(network, build):
    pods = StatefulSet(build, network, "root")
    subprocess.run([build.utl, "init"], cwd=pods.directory, check=True, stdout=subprocess.DEVNULL)
    pods.apply(pathlib.Path(SECURED).read_text("utf-8"))
    create = re.findall(r"quoralctl (credentials create .* --output) -", pathlib.Path(PAGE).read_text("utf-8"))[0]
    pods.client(0)(*create.split(), pods.directory + "/app.creds")
    with open(CLIENTS, encoding="utf-8") as file:
        deployments = list(yaml.safe_load_all(file))
    worker, subscriber = [start_client(pods, deployment) for deployment in deployments]
    wait_until("the subscriber sees the worker", lambda: "added worker-1 " + worker.node.address in subscriber.tail())
    wait_until("the worker is ready", lambda: passes_probe(build, worker, deployments[0]))
    worker.stop()
    wait_until("the subscriber sees the worker leave", lambda: "removed worker-1" in subscriber.tail())
    assert not passes_probe(build, worker, deployments[0])
    assert "over the request connection" not in subscriber.tail(), "the subscriber cannot reach the publish port"
    subscriber.stop()


def repair_and_scale(pods: StatefulSet, manifest: Callable[[int], str]) -> None:
    """Forms a cluster, loses a volume, and scales up, down and up again. `manifest` takes the number of pods."""
    pods.apply(manifest(3))
    founders = [pods.name(number) for number in range(3)]
    pods.client(0)("put", "greeting", "hello")

    former = pods.members()[founders[0]]["ID"]
    pods.recreate(0, keeps_claim=False)  # charts for etcd have let an empty first pod start a second cluster
    assert pods.members()[founders[0]]["ID"] != former
    assert pods.voters() == founders, "the disruption budget counts a ready founder as a voter"

    pods.apply(manifest(5))
    assert len(pods.members()) == 5
    pods.apply(manifest(3))
    assert pods.voters() == founders
    pods.client(1)("put", "greeting", "hello again")
    pods.apply(manifest(4))  # with its retained claim, and at a new address
    for number in range(4):
        assert pods.client(number)("get", "greeting", "--print-value-only") == "hello again\n", number
    assert pods.voters() == founders


@pytest.mark.smoke
def test_manifest_follows_the_chart():
    """Needs no Helm. test_helm.py compares the real rendering."""
    files = [*sorted(pathlib.Path(CHART, "templates").iterdir()), pathlib.Path(CHART, "values.yaml")]
    checksum = hashlib.sha256(b"".join(file.read_bytes() for file in files)).hexdigest()[:16]
    for manifest in (MANIFEST, SECURED):
        assert checksum in pathlib.Path(manifest).read_text("utf-8"), "run packaging/helm/write-manifest"
