#!/usr/bin/python3
"""Runs the commands of docs/guides/kubernetes.md under a light load: cluster run guide.py [STEP...]

After each step, it checks what the applications saw. The procedures that need a cluster of their own run meanwhile, in
other namespaces.
"""

import concurrent.futures
import json
import os
import pathlib
import re
import subprocess
import sys
import time

import yaml

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[1]
sys.path.insert(0, str(ROOT / "tests/integration"))

from deployment.guide_steps import steps  # noqa: E402

VERSION = yaml.safe_load((ROOT / "packaging/helm/quoral/Chart.yaml").read_text())["version"]
IMAGE = "registry.example/quoral:"
PATIENCE_S = 600
CACHE = "dnsCacheSeconds=5"  # as in the script `cluster`
UPGRADE = "helm upgrade quoral packaging/helm/quoral --reuse-values --set "
ROLLOUT = "kubectl rollout status statefulset/quoral"
MEMBERS = "-l app.kubernetes.io/name=quoral"
CTL = "kubectl exec quoral-0 -- quoralctl --command-timeout=60s "
WRITERS = ["writer", "etcd-members", "etcd-service"]


def guide(heading):
    return [step.code.strip().replace(" --set image.repository", f" --set {CACHE},image.repository")
            for step in steps("kubernetes.md", heading)]


def wait_until(what, condition):
    end = time.monotonic() + PATIENCE_S
    while not (result := condition()):
        assert time.monotonic() < end, "gave up waiting until " + what
        time.sleep(2)
    return result


class Namespace:
    """An operator's shell, whose kubectl and helm use a namespace of their own."""

    def __init__(self, name, policy="restricted"):
        self.name, self.directory = name, pathlib.Path(os.environ["KUBE_STATE"], "work-" + name)
        if not self.directory.exists():
            self.directory.mkdir()
            (self.directory / "packaging").symlink_to(ROOT / "packaging")
            (self.directory / "kubeconfig").write_text(pathlib.Path(os.environ["KUBECONFIG"]).read_text())
            self.run(f"""kubectl config set-context c --namespace {name}
                kubectl create namespace {name}
                kubectl label namespace {name} pod-security.kubernetes.io/enforce={policy}""")

    def attempt(self, script, stdin=""):
        return subprocess.run(["timeout", str(PATIENCE_S), "bash", "-eo", "pipefail", "-c", script], input=stdin,
                              text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, cwd=self.directory,
                              env=os.environ | {"KUBECONFIG": str(self.directory / "kubeconfig")}, check=False)

    def run(self, script, stdin="", fails=False):
        print(time.strftime("%T"), self.name, "$", script, flush=True)
        done = self.attempt(script, stdin)
        print("".join(f"    {self.name}: {line}\n" for line in done.stdout.splitlines()[-25:]), end="", flush=True)
        assert (done.returncode != 0) == fails, f"exit status {done.returncode}: {script}"
        return done.stdout

    def read(self, script):
        done = self.attempt(script)
        assert done.returncode == 0, f"{script}\n{done.stdout}"
        return done.stdout

    def until(self, script, pattern):
        print(time.strftime("%T"), self.name, "waits until", script, "prints", pattern, flush=True)
        return wait_until(f"`{script}` prints {pattern}", lambda: re.search(pattern, self.attempt(script).stdout))

    def settle(self, pods=3):
        """The StatefulSet's status may not show a deleted pod yet, so this looks at the pods."""
        self.until(f"kubectl get pods {MEMBERS} --no-headers", r"\A(\S+ +1/1 +Running.*\n){%d}\Z" % pods)
        self.until(CTL + "endpoint overview", r"(?ms)(^quoral-\d +(leader|follower|replica) .*){%d}" % pods)

    def images(self):
        return self.read(f"kubectl get pods {MEMBERS} -o jsonpath={{..spec.containers..image}}").replace(IMAGE, "")

    def identity(self):
        """Changes whenever Helm changes the settings, the StatefulSet or a pod."""
        return self.read(f"kubectl get configmap,statefulset,pods {MEMBERS} "
                         "-o custom-columns=:.metadata.uid,:.metadata.generation,:.data")

    def leader(self):
        return self.until(CTL + "endpoint overview", r"(quoral-\d) +leader")[1]

    def make_leader(self, name):
        member = re.search(rf"(\w+), started, {name},", self.read(CTL + "member list"))[1]
        if (leader := self.leader()) != name:
            self.run(f"kubectl exec {leader} -- quoralctl move-leader {member}")

    def delete(self):
        self.run(f"kubectl delete namespace {self.name}")


def example_worker():
    return next(yaml.safe_load_all((ROOT / "packaging/kubernetes/secured/clients.yaml").read_text()))


def deployment(name, *command):
    """The image has no Python, so the pod borrows the node's /usr. Nothing stops node1, so the logs are complete."""
    mounts = {"usr": {"hostPath": {"path": "/usr"}}, "programs": {"hostPath": {"path": os.environ["KUBE_BIN"]}},
              "app": {"configMap": {"name": "load"}},
              "credentials": {"secret": {"secretName": "load", "defaultMode": 0o440}}}
    variables = {"QUORAL_CREDENTIALS": "/credentials/load.creds", "QUORAL_SECURE_WORKERS": "true",
                 "PYTHONPATH": "/python", "PYTHONUNBUFFERED": "1", "PATH": "/portable/bin:/usr/bin"}
    container = {"name": "main", "image": IMAGE + VERSION, "command": command,
                 "env": [{"name": key, "value": value} for key, value in variables.items()],
                 "volumeMounts": [{"name": key, "mountPath": "/" + key, "readOnly": True} for key in mounts]}
    if name == "jobs":
        example = example_worker()["spec"]["template"]["spec"]["containers"][0]
        container["readinessProbe"] = json.loads(json.dumps(example["readinessProbe"]).replace("resize", name))
        container["env"] += [variable for variable in example["env"] if variable["name"] == "POD_IP"]
    pod = {"containers": [container], "volumes": [{"name": key, **source} for key, source in mounts.items()],
           "securityContext": {"fsGroup": 2379}, "automountServiceAccountToken": False,
           "nodeSelector": {"kubernetes.io/hostname": "node1"}}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": {
        "selector": {"matchLabels": {"app": name}}, "template": {"metadata": {"labels": {"app": name}}, "spec": pod}}}


class Load(Namespace):
    """Three writers, a subscriber, a worker and its caller."""

    def __init__(self, store):
        super().__init__("load", "privileged")
        self.store = store
        self.checked = {name: len(self.log(name)) for name in [*WRITERS, "caller"]}

    def start(self):
        create = "credentials create load --readwrite /app/ --serve jobs --call jobs --output -"
        self.store.run(f"{CTL}{create} >{self.directory}/load.creds")
        self.run(f"""quoralctl credentials export load.creds load
            kubectl create configmap load --from-file={HERE}/load.py
            kubectl create secret generic load --from-file=load.creds --from-file=load""")
        python, service = ["/usr/bin/python3", "/app/load.py"], f"quoral.{self.store.name}.svc.cluster.local:2379"
        items = [deployment(name, *python, name) for name in ("writer", "follower", "caller")]
        items.append(deployment("jobs", *python, "worker"))
        for name, hosts in (("etcd-members", [f"quoral-{n}.{service}" for n in range(3)]), ("etcd-service", [service])):
            items.append(deployment(name, "/programs/etcd-writer", name, "/credentials",
                                    *("https://" + host for host in hosts)))
        self.run("kubectl apply -f -", json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))

    def log(self, name):
        return re.findall(r"(?m)^(ok|failed) (\d+)(.*)", self.attempt(f"kubectl logs deployment/{name}").stdout)

    def log_after_next_success(self, name):
        known = len(self.log(name))
        return wait_until(name + " succeeds", lambda: len(log := self.log(name)) > known and log[-1][0] == "ok" and log)

    def check(self, may_fail, may_lose):
        """Checks that every application works, and what has happened to its requests."""
        logs = {name: self.log_after_next_success(name) for name in self.checked}
        keys = set(self.store.read(CTL + "get /app/ --prefix --keys-only").split())
        for name, log in logs.items():
            failed = [row for row in log[self.checked[name]:] if row[0] == "failed"]
            lost = [row for row in log if row[0] == "ok" and name in WRITERS and f"/app/{name}/{row[1]}" not in keys]
            print(f"    {name}: {len(log) - self.checked[name]} requests, {len(failed)} failed, {len(lost)} lost")
            assert (may_fail or not failed) and (may_lose or not lost), f"{name}: failed {failed[:5]}, lost {lost[:5]}"
            self.checked[name] = len(log)
        written = {row for row in logs["writer"][-1 if may_lose else 0:] if row[0] == "ok"}
        wait_until("the subscriber has seen every write", lambda: written <= set(self.log("follower")))


# ---- the guide, from start to end ----

def install(store, _):
    """The first attempt has a mistyped image, which the guide says how to correct."""
    secret, chart, overview = guide("Install")
    store.run(secret)
    store.run(chart.splitlines()[0].replace("registry.example/quoral", "registry.example/mistyped"))
    store.until("kubectl get pods", "ErrImagePull|ImagePullBackOff")
    notes = store.run(UPGRADE + "image.repository=registry.example/quoral")
    store.run(notes.strip().splitlines()[-1] + "\n" + chart.splitlines()[1])
    store.settle()
    assert "leader" in store.run(overview)


def connect(store, load):
    create, apply, check = guide("Connect")
    shop = Namespace("shop")
    store.run(create + " -n shop")
    shop.run(apply + "\nkubectl rollout status deployment/worker")
    assert re.search(r"worker-\S+ 10\.244\S+:8080 ready", store.run(check))
    shop.until("kubectl logs deployment/subscriber", "added worker-")
    load.start()


def replace_credentials(store, _):
    create, usage, revoke = guide("Replace credentials")
    old = store.run(usage).split()[1]
    store.run(create.replace("--dry-run", "-n shop --dry-run"))
    store.until(usage, old + r"(?!.*connection).*\n.*connection")
    store.run(revoke.replace("ID", old))
    assert old not in store.run(usage)
    Namespace("shop").run("kubectl exec deployment/worker -- quoralctl put /app/greeting hello")


def slow_worker(_, load):
    """The old worker stays until the new one serves."""
    old = load.read("kubectl get pods -l app=jobs -o name").strip()
    load.run("kubectl set env deployment/jobs SLOW=true")
    new = load.until("kubectl get pods -l app=jobs -o name", rf"(?m)^(?!{old})pod/.*")[0]
    load.until(f"kubectl events --for {new}", "Readiness probe failed")
    assert re.search("1/1 +Running", load.run(f"kubectl get {old}"))
    load.run(f"kubectl exec {new} -- touch /dev/shm/loaded\nkubectl wait --for=delete {old} --timeout=-1s")


def refused_upgrades(store, _):
    upgrade, details, *_ = guide("Upgrade")
    events, log = details.splitlines()
    before = store.identity()
    assert "pull-image not ready. status: Failed" in store.run(upgrade.replace("VERSION", "mistyped"), fails=True)
    assert f'Failed to pull image "{IMAGE}mistyped"' in store.read(events)
    output = store.run(UPGRADE + "settings.QUORAL_ELECTION_TIMEOUT=soon", fails=True)
    assert "check-config not ready. status: Failed" in output
    assert all("for QUORAL_ELECTION_TIMEOUT" in text for text in (output, store.run(log)))
    assert store.identity() == before


def upgrade_and_roll_back(store, _):
    good = max(each["revision"] for each in json.loads(store.read("helm history quoral -o json"))
               if each["description"] == "Upgrade complete")
    store.run(guide("Upgrade")[0].replace("VERSION", "next,settings.QUORAL_SNAPSHOT_COUNT=20000"))
    assert store.images() == "next next next"
    assert not store.read("kubectl get jobs -o name")
    store.run(guide("Upgrade")[2].replace("REVISION", str(good)))
    assert store.images().split() == [VERSION] * 3


def repair_and_scale(store, _):
    repair, _, scale = guide("Scale and repair")
    store.run(repair.replace("quoral-1", store.leader()))
    store.settle()
    store.run(f"{HERE}/cluster start 4\n{HERE}/cluster start 5\n{scale}")
    store.settle(5)
    store.run(scale.replace("=5", "=3"))
    store.settle()


def drain(store, _):
    """The budget lets only one member go at a time."""
    node = store.read("kubectl get pod quoral-0 -o jsonpath={.spec.nodeName}")
    store.run(f"kubectl drain --pod-selector {MEMBERS[3:]} {node}")
    eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "quoral-1"}})
    assert "disruption budget" in store.run(
        f"kubectl create --raw /api/v1/namespaces/{store.name}/pods/quoral-1/eviction -f -", eviction, fails=True)
    store.run("kubectl uncordon " + node)
    store.settle()


def power_cut(store, load):
    """The leader's node loses its power, and the applications continue without it."""
    node, name = max(line.split() for line in store.read(
        f"kubectl get pods {MEMBERS} --no-headers -o custom-columns=:..nodeName,:.metadata.name").splitlines())
    store.make_leader(name)
    store.run(f"{HERE}/cluster stop {node[4:]}")
    for writer in WRITERS:
        load.log_after_next_success(writer)
    store.run(f"{HERE}/cluster start {node[4:]}")
    store.until(f"kubectl get pod {name} -o jsonpath={{..restartCount}}", "[1-9]")
    store.settle()


def recover(store, _):
    """Two of the three volumes are lost. The survivor is the leader, so it has every acknowledged write."""
    index, stop, _, survivor, start, _ = guide("Restore or recover the cluster")
    store.make_leader("quoral-1")
    store.run("kubectl delete pvc/data-quoral-0 pod/quoral-0 pvc/data-quoral-2 pod/quoral-2")
    for script in (index, stop, "kubectl delete --ignore-not-found pvc/data-quoral-{3,4}", survivor, start):
        store.run(script)
    store.settle()


def reinstall(store, _):
    store.run(guide("Uninstall")[0])
    store.until(f"kubectl get pods {MEMBERS}", "No resources")
    store.run(guide("Install")[1])
    store.settle()


def restore(store, _):
    _, stop, copy, _, start, _ = guide("Restore or recover the cluster")
    for script in (CTL + "put /mark saved", *guide("Take a backup"), CTL + "put /mark later", stop, copy, start):
        store.run(script)
    store.settle()
    assert store.run(CTL + "get /mark --print-value-only") == "saved\n"


def uninstall(store, _):
    store.run("\n".join(guide("Uninstall")))
    store.until("kubectl get pods,pvc,secrets,jobs,statefulsets,services,pdb", "No resources")


# ---- procedures with a cluster of their own ----

def earlier_release():
    """An upgrade reuses the values that its chart has stored, and its image serves for a rollback."""
    shell = Namespace("earlier")
    secret, chart, _ = guide("Install")
    shell.run(secret + "\n" + chart.replace("packaging/helm/quoral", os.environ["EARLIER_CHART"]).replace(
        CACHE, CACHE + ",founders=1,replicas=1,settings.QUORAL_MAX_FEATURE_LEVEL=12"))
    earlier = shell.images()
    shell.run(CTL + "put greeting hello")
    for tag in (VERSION, earlier):
        shell.run(guide("Upgrade")[0].replace("VERSION", tag))
        assert shell.images() == tag and "hello" in shell.run(CTL + "get greeting")
    shell.run(guide("Upgrade")[0].replace("VERSION", VERSION))
    shell.run("\n".join(guide("Add voters")))
    assert "target 3" in shell.run(CTL + "member voters")
    shell.delete()


def certificate_files():
    shell = Namespace("files")
    create, chart, enable, clients, check = (
        code.replace(".default.", f".{shell.name}.") for code in guide("Certificate files"))
    shell.run(create + "\n" + chart)
    shell.run(CTL + "user add root --no-password")  # as after an interrupted first attempt
    assert shell.run(enable).endswith("Authentication Enabled\n")
    shell.run(clients + "\nkubectl rollout status deployment/worker")
    assert "/services/resize/worker-" in shell.run(check)
    shell.run(guide("Install")[0] + "\n" + UPGRADE + f"clusterSecret=quoral-secret\nkubectl delete pods {MEMBERS}")
    shell.settle()
    assert "app" in shell.run(CTL + "user list")
    shell.delete()


def plain_manifest():
    """With the partition, a mistyped image stays in one pod, even if another is replaced."""
    shell = Namespace("manifest")
    *_, first, rest = guide("Upgrade")
    shell.run(guide("Install")[0] + f"""
        sed 's|image: "quoral"|image: {IMAGE}{VERSION}|; s/initialDelaySeconds: 40/initialDelaySeconds: 15/' \\
            packaging/kubernetes/secured/quoral.yaml | kubectl apply -f -\n{ROLLOUT}""")
    shell.run(first.replace("VERSION", "mistyped").replace(ROLLOUT, "true"))
    shell.until("kubectl get pod quoral-2", "ErrImagePull|ImagePullBackOff")
    shell.run("kubectl delete pod quoral-1")
    shell.until("kubectl get pod quoral-1", "1/1")
    shell.run(CTL + "put greeting hello")
    shell.run(first.replace("VERSION", "next"))
    assert shell.images().split() == [VERSION, VERSION, "next"]
    shell.run(rest)
    assert shell.images() == "next next next"
    shell.delete()


SEPARATE = [earlier_release, certificate_files, plain_manifest]
IN_ORDER = [install, connect, replace_credentials, slow_worker, refused_upgrades, upgrade_and_roll_back,
            repair_and_scale, drain, power_cut, recover, reinstall, restore, uninstall]
DISRUPTIVE = [connect, power_cut, recover, reinstall, restore]  # requests may fail


def main(names):
    chosen = [step for step in SEPARATE + IN_ORDER if step.__name__ in names or not names]
    assert len(chosen) >= len(names), "unknown step"
    store = Namespace("store")
    load = Load(store)
    with concurrent.futures.ThreadPoolExecutor(1) as background:
        separate = [background.submit(step) for step in chosen if step in SEPARATE]
        for step in (step for step in chosen if step in IN_ORDER):
            for future in separate:
                if future.done() or IN_ORDER.index(step) >= IN_ORDER.index(drain):  # these steps disturb whole nodes
                    future.result()
            start = time.monotonic()
            step(store, load)
            if step not in (install, uninstall):
                load.check(may_fail=step in DISRUPTIVE, may_lose=step is restore)
            print(f"== {step.__name__} passed in {time.monotonic() - start:.0f} s", flush=True)
        for future in separate:
            future.result()


if __name__ == "__main__":
    main(sys.argv[1:])
