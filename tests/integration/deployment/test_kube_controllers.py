"""Follows docs/guides/kubernetes.md with the real Helm, kubectl, kube-apiserver and kube-controller-manager.

kubernetes_nodes.py runs the pods. The tests need Go and root, and spend most of their time waiting for DNS caches.
"""

import json
import os
import pathlib
import shlex
import time

import pytest

from deployment.guide_steps import steps
from deployment.kubernetes_nodes import Nodes, api
from deployment.test_kube_apiserver import built, standalone
from deployment.test_kubernetes import CHART
from harness import released, support

pytestmark = [pytest.mark.hunt, pytest.mark.long]

IMAGE = "registry.example/quoral"
UPGRADE = "helm upgrade quoral packaging/helm/quoral "
CONTROLLERS = "statefulset,deployment,replicaset,endpointslice,disruption,serviceaccount,pvc-protection"
KUBECONFIG = """
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://127.0.0.1:6443", insecure-skip-tls-verify: true}}]
users: [{name: test, user: {token: word}}]
contexts: [{name: test, context: {cluster: test, user: test}}]
current-context: test
"""
# The real `exec` and `cp` need a kubelet.
KUBECTL = """
kubectl() {
    case $1 in
        exec) "./enter-$2" "${@:4}" ;;
        cp) "./enter-${3%%:*}" tee "${3#*:}" <"$2" >/dev/null ;;
        *) command kubectl "$@" ;;
    esac
}
"""
HTTPS_CLIENTS = {
    "curl": 'curl -fsS --cacert ca.crt --cert client.crt --key client.key "$@"',
    "python3": """python3 -c 'import ssl, sys, urllib.request
context = ssl.create_default_context(cafile="ca.crt")
context.load_cert_chain("client.crt", "client.key")
for url in sys.argv[1:]: print(urllib.request.urlopen(url, context=context).read())' "$@" """,
    "node": """node -e 'const [ca, cert, key] = ["ca.crt", "client.crt", "client.key"].map(f => fs.readFileSync(f));
for (const url of process.argv.slice(1)) https.get(url, {ca, cert, key}, r => r.on("data", d => console.log(`${d}`)))
' "$@" """}


def guide(heading):
    """The commands of a procedure, without the overview that checks it."""
    return "".join(step.code for step in steps("kubernetes.md", heading) if "endpoint overview" not in step.code)


def check_overview(kube):
    steps("kubernetes.md", "Install")[-1].healthy("quoral-0", "quoral-1", "quoral-2").check(kube.run)


@pytest.fixture(scope="session")
def programs():
    return built("helm", "kube-apiserver", "kube-controller-manager", "kubectl")


@pytest.fixture(scope="session")
def before_secret():
    return released.version("0.14.0")


def image_of(version):
    return [version.server, version.ctl, os.path.join(support.ROOT, "docker", "entrypoint")]


class Kubernetes(Nodes):
    """A control plane with its nodes, and an operator's shell."""

    def __init__(self, programs, network, build):
        support.need_programs(*HTTPS_CLIENTS)
        directory = pathlib.Path(support.scratch("kubernetes", in_memory=True))
        (directory / "packaging").symlink_to(os.path.join(support.ROOT, "packaging"))
        (directory / "kubeconfig").write_text(KUBECONFIG)
        self.environment = {"PATH": ":".join([programs, build.programs, os.environ["PATH"]]), "HOME": str(directory),
                            "KUBECONFIG": str(directory / "kubeconfig")}
        self.apiserver = standalone(programs, str(directory), "--etcd-servers=http://127.0.0.1:2379")
        self.apiserver.popen([build.server], directory / "store.log")
        self.apiserver.start()
        self.apiserver.popen([programs + "/kube-controller-manager", "--kubeconfig=kubeconfig", "--leader-elect=false",
                              "--secure-port=0", "--controllers=" + CONTROLLERS], directory / "controllers.log")
        super().__init__(network, directory, {IMAGE: image_of(build), "quoral": image_of(build)})

    def run(self, script, status=0):
        """Runs shell commands, and returns their output."""
        print(time.strftime("%T"), script)
        with open(self.directory / "output", "w+", encoding="utf-8") as output:
            shell = support.spawn(["bash", "-ec", "set -o pipefail" + KUBECTL + script], cwd=self.directory,
                                  env=self.environment, stdout=output, stderr=output)
            try:
                self.wait_until(script, lambda: shell.poll() is not None)
            finally:  # shows which command hangs
                output.seek(0)
                print(text := output.read())
        assert shell.returncode == status, script + "\n" + text
        return text

    def ctl(self, words, pod="quoral-0"):
        return self.run("kubectl exec %s -- quoralctl --dial-timeout=60s --command-timeout=60s %s" % (pod, words))

    def roll_out(self, script, name="quoral"):
        """Runs the commands, and waits until all pods are up to date and ready."""
        self.run("%s\nkubectl rollout status statefulset/%s" % (script, name))
        # The StatefulSet's status may not show a deleted pod yet.
        for number in range(api("/apis/apps/v1/namespaces/default/statefulsets/" + name)["spec"]["replicas"]):
            self.wait_until("the pods are ready", self.container("%s-%d" % (name, number)).is_ready)

    def members(self):
        return {each["name"]: each for each in json.loads(self.ctl("member list -w json"))["members"]}

    def start_writer(self, pod):
        """From now on, writes must continue whenever a pod stops, before it is replaced or any DNS record expires."""
        log = self.directory / "writes.log"
        self.apiserver.popen([str(pod.enter), "sh", "-c", "while sleep 0.5; do quoralctl put /app/a b; done"], log)

        def check():
            self.dns.is_frozen = True
            began, before = time.monotonic(), log.read_text().count("OK")
            support.wait_until("writes continue", lambda: log.read_text().count("OK") >= before + 2)
            print("a pod stopped, and the next two writes took %.1f s" % (time.monotonic() - began))
            self.dns.is_frozen = False

        self.wait_until("the first write", lambda: "OK" in log.read_text())
        self.after_stop = check

    def start_clients(self, secret):
        """Starts the example's pods in another namespace. `secret` is the command that creates their secret."""
        apply = steps("kubernetes.md", "Connect")[1].code
        self.run("kubectl create namespace shop\n%s -n shop\n%s -n shop" % (secret.strip(), apply.strip()))
        return self.container("worker"), self.container("subscriber")

    def check_https(self, pod, files, hosts):
        """Connects from the pod with each client. `files` has the client's certificate."""
        self.run("cp -r {0} {1}/files; chmod -R a+rX {1}/files".format(files, pod.pod["metadata"]["uid"]))
        for client in HTTPS_CLIENTS.values():
            words = ["sh", "-c", "cd /files; " + client, "sh", *("https://%s:2379/version" % host for host in hosts)]
            assert self.run("kubectl exec %s -- %s" % (pod.name, shlex.join(words))).count("etcdserver") == len(hosts)


@pytest.fixture
def kube(programs, network, build):
    return Kubernetes(programs, network, build)


def test_writes_continue_through_an_update_a_drain_and_a_lost_volume(kube):
    kube.run(guide("Install"))
    check_overview(kube)
    create, _, check = steps("kubernetes.md", "Connect")
    worker, subscriber = kube.start_clients(create.code)
    kube.wait_until("the subscriber sees the worker", lambda: "added " + worker.name in subscriber.tail())
    assert check.shows(kube.run(check.code).replace(worker.name, check.output.split()[0]))
    kube.start_writer(worker)

    # In the worst case, the leader finds the first replaced pod at once, and is the next to stop.
    before = kube.members()
    kube.dns.uncached.add(kube.container("quoral-1").pod["spec"]["nodeName"])
    endpoints = ",".join(each["clientURLs"][0] for each in before.values())
    kube.ctl("move-leader %x --endpoints=%s" % (before["quoral-1"]["ID"], endpoints))
    kube.roll_out(UPGRADE + "--reuse-values --set settings.QUORAL_SNAPSHOT_COUNT=20000")

    nodes = [kube.container(name).pod["spec"]["nodeName"] for name in ("quoral-2", "quoral-1")]
    kube.roll_out("kubectl drain --pod-selector app.kubernetes.io/name=quoral " + " ".join(nodes))
    for command in guide("Scale and repair").splitlines():
        kube.roll_out(command)
    after = kube.members()
    assert len(after) == 5 and {name for name in after if not after[name].get("isLearner")} == set(before)
    assert [name for name in before if after[name]["ID"] != before[name]["ID"]] == ["quoral-1"]

    kube.run("quoralctl credentials export root.creds files")
    kube.check_https(worker, "files", [pod + "quoral.default" + domain for pod in ["", *(name + "." for name in after)]
                                       for domain in ("", ".svc", ".svc.cluster.local")])


def back_up_and_restore(kube):
    kube.ctl("put greeting saved")
    kube.ctl("snapshot save /var/lib/quoral/saved.db")
    kube.run("kubectl exec quoral-0 -- cat /var/lib/quoral/saved.db >backup.db")
    kube.ctl("put greeting later")
    _, stop, restore, _, start, _ = steps("kubernetes.md", "Restore or recover the cluster")
    kube.roll_out(stop.code + restore.code + start.code)
    for name in kube.members():
        assert kube.ctl("get greeting --print-value-only", name) == "saved\n"


def test_failed_install_is_repaired_and_a_backup_is_restored(kube):
    kube.run(guide("Install").replace(IMAGE, "registry.example/typo").split("kubectl rollout")[0])
    kube.wait_until("all pods wait for the image", lambda: len(kube.containers) == 3)
    notes = kube.run(UPGRADE + "--reuse-values --set image.repository=" + IMAGE)
    kube.roll_out(notes.strip().splitlines()[-1])
    assert "Status: true" in kube.ctl("auth status")
    assert "runs with a cluster secret" in kube.run(UPGRADE + "--set image=" + IMAGE, status=1)
    assert "set fullnameOverride=quoral" in kube.run(UPGRADE + "--reuse-values --set nameOverride=db", status=1)
    back_up_and_restore(kube)


def test_install_with_certificate_files(kube):
    create, install, enable, connect, check = (step.code for step in steps("kubernetes.md", "Certificate files"))
    kube.run(create + install)
    check_overview(kube)
    assert all(".svc.cluster.local:" in member["clientURLs"][0] for member in kube.members().values())

    kube.ctl("user add root --no-password")  # as after an interrupted first attempt
    kube.run(enable)
    assert "Authentication Status: true" in kube.ctl("auth status")
    assert kube.ctl("user list").split() == ["app", "quoral", "root"]

    kube.run(connect)
    worker, subscriber = kube.container("worker"), kube.container("subscriber")
    kube.wait_until("the subscriber sees the worker", lambda: "added " + worker.name in subscriber.tail())
    assert kube.run(check).split() == ["/services/resize/" + worker.name]


def test_earlier_release_upgrades_in_place(before_secret, kube):
    kube.images["earlier"] = image_of(before_secret)
    kube.roll_out(guide("Certificate files").split("helm")[0] +
                  "helm install quoral %s/packaging/helm/quoral --set image=earlier" % before_secret.source)
    kube.ctl("put earlier hello")
    before = kube.members()
    kube.roll_out(UPGRADE + "--reuse-values --set image=" + IMAGE)
    assert kube.members() == before
    assert "Status: false" in kube.ctl("auth status")
    assert "limits" not in kube.container("quoral-0").spec["resources"]
    pod, _ = kube.start_clients("kubectl create secret generic quoral-app")
    kube.check_https(pod, "certificates/app", [name + ".quoral.default.svc.cluster.local" for name in before])
    back_up_and_restore(kube)

    kube.run(guide("Install").split("helm")[0] + UPGRADE + "--reuse-values --set clusterSecret=quoral-secret")
    kube.roll_out("kubectl delete pods --wait=false -l app.kubernetes.io/name=quoral")
    assert "Status: true" in kube.ctl("auth status")
    assert kube.ctl("get earlier --print-value-only") == "hello\n"


def test_subchart_installs_and_upgrades_beside_its_parent(before_secret, kube):
    """The parent's pods are not started. A release with the parent's name used to collide with it."""
    kube.run("""helm create shop
        echo 'dependencies: [{name: quoral, version: "*", condition: quoral.enabled}]' >>shop/Chart.yaml
        cp -r %s/packaging/helm/quoral shop/charts
        helm install old shop --set replicaCount=0
        rm -r shop/charts/quoral; cp -r %s shop/charts
        helm upgrade old shop
        helm upgrade old shop --reuse-values""" % (before_secret.source, CHART))
    kube.roll_out(guide("Install").split("helm")[0] + "helm install shop shop --set replicaCount=0,quoral.enabled=true,"
                  "global.imageRegistry=registry.example,quoral.clusterSecret=quoral-secret", "shop-quoral")
    kube.ctl("put greeting hello", "shop-quoral-0")
    assert [each["metadata"]["name"] for each in api("/apis/apps/v1/statefulsets")["items"]] == ["old", "shop-quoral"]
    assert "shop.default.svc.cluster.local" not in kube.dns.records, "the parent's service selects members"
    parent = api("/apis/apps/v1/namespaces/default/deployments/shop")["spec"]["template"]["metadata"]["labels"]
    assert not api("/api/v1/namespaces/default/services/shop-quoral")["spec"]["selector"].items() <= parent.items()
