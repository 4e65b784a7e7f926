"""Lints and renders the Helm chart, installs it in a real kube-apiserver, and runs its pods' commands.

No controller and no kubelet runs here: test_kubernetes.py plays their part. The tests need Go and root.
"""

import json
import os
import pathlib
import re
import subprocess

import pytest

from deployment.test_kube_apiserver import built, on_members
from deployment.test_kubernetes import (CHART, MANIFEST, POLL_S, StatefulSet, objects_in, plain_manifest,
                                        repair_and_scale, started)
from harness import released
from harness.support import wait_until

pytestmark = [pytest.mark.hunt, pytest.mark.long]

EVERY_VALUE = ["--set=image=registry.example/quoral:1,replicas=6,founders=5,onePerNode=false,secret=keys",
               "--set=storage.size=20Gi,storage.className=fast,backup.claim=shared,backup.interval=6h,backup.keep=0",
               "--set=resources.limits.memory=2Gi", "--set-string=settings.QUORAL_QUOTA_BACKEND_BYTES=8589934592"]


class Helm:
    def __init__(self, directory):
        self.program = os.path.join(directory, "helm")

    def run(self, *words):
        return subprocess.run([self.program, *words], capture_output=True, text=True, check=False)

    def __call__(self, *words):
        done = self.run(*words)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


@pytest.fixture(scope="session")
def helm():
    return Helm(built("helm"))


@pytest.fixture(scope="session")
def apiserver_programs():
    return built("kube-apiserver", "kubectl")


@pytest.fixture(scope="session")
def before_join():
    """The last release whose manifest does not use --join."""
    return released.version("0.9.0")


def manifest_of(version):
    return os.path.join(version.source, "packaging", "kubernetes", "quoral.yaml")


@pytest.mark.parametrize("values", [[], EVERY_VALUE], ids=["defaults", "every_value"])
def test_chart_passes_lint(helm, values):
    helm("lint", "--strict", CHART, *values)


def test_manifest_is_the_default_rendering(helm):
    assert plain_manifest().endswith(helm("template", "quoral", CHART)), "run packaging/helm/write-manifest"


@pytest.mark.parametrize("arguments, error", [
    ("quoral --set=replicas=2", r"replicas \(2\) must be at least founders \(3\)"),
    ("quoral --set=founders=0", "founders.*minimum"),
    ("quoral --set=replicas=many", "replicas.*want integer"),
    ("quoral --set=replicaCount=5", "'replicaCount' not allowed"),
    ("quoral --set=storage.size=8GB", "storage/size"),
    ("quoral --set=backup.interval=1d,backup.claim=shared", "backup/interval"),
    ("quoral --set=backup.keep=3", "no effect without backup.claim"),
    ("quoral --set=settings.QUORAL_SNAPSHOT_COUNT=5", "QUORAL_SNAPSHOT_COUNT.*want string"),
    ("quoral --set=settings.log-level=debug", "'log-level' not allowed"),
    ("my.store", "the release name is used as a host name"),
])
def test_invalid_values_are_refused(helm, arguments, error):
    done = helm.run("template", *arguments.split(), CHART)
    assert done.returncode != 0 and re.search(error, done.stderr), done.stderr


def test_rendered_pods_repair_scale_and_back_up(helm, network, build):
    """Uses another release name, so that a fixed name in the template would show."""
    pods = StatefulSet(build, network, "root", "store,*.store")
    repair_and_scale(pods, lambda replicas: helm(
        "template", "store", CHART, "--set=replicas=%d,backup.claim=shared,backup.interval=5s" % replicas))
    wait_until("a pod has written a backup", lambda: list(pathlib.Path(pods.directory, "backups").glob("*.db")))


def test_founder_regains_its_seat_from_a_replica_that_is_scaled_down(network, build):
    """A replica that has already caught up takes the seat of a founder that has lost its claim."""
    pods = StatefulSet(build, network, "root")
    pods.apply(plain_manifest(5))
    pods.recreate(1, keeps_claim=False)
    pods.apply(plain_manifest(3))
    wait_until("the founders vote", lambda: pods.voters() == ["quoral-0", "quoral-1", "quoral-2"], interval=POLL_S)


def test_expired_replica_returns_with_its_retained_claim(network, build):
    pods = StatefulSet(build, network, "root")

    def manifest(replicas):  # a replica expires after 600 election timeouts
        return plain_manifest(replicas).replace(
            "\ndata:\n", '\ndata:\n  QUORAL_ELECTION_TIMEOUT: "250"\n  QUORAL_HEARTBEAT_INTERVAL: "50"\n')

    pods.apply(manifest(4))
    pods.apply(manifest(3))
    wait_until("the replica is removed", lambda: len(pods.members()) == 3, 800, interval=5)
    pods.client(0)("put", "greeting", "hello")
    pods.apply(manifest(4))
    assert pods.client(3)("get", "greeting", "--print-value-only") == "hello\n"


def has_adopted_join(pods):
    try:
        return "target 3" in pods.client(0)("member", "voters")
    except RuntimeError:
        return False


def test_pods_of_the_earlier_manifest_adopt_join(before_join, network, build):
    """A rolling update keeps the volumes, and the certificate that the earlier manual created."""
    pods = StatefulSet(build, network, "root", ",".join(["quoral"] + ["quoral-%d.quoral" % i for i in range(5)]))
    pods.server = before_join.server
    pods.apply(pathlib.Path(manifest_of(before_join)).read_text("utf-8"))
    pods.client(0)("put", "greeting", "hello")
    pods.server = build.server
    pods.apply(plain_manifest())
    wait_until("the cluster has adopted --join", lambda: has_adopted_join(pods), interval=POLL_S)
    pods.recreate(1, keeps_claim=False)
    pods.apply(plain_manifest(5))
    assert pods.client(4)("get", "greeting", "--print-value-only") == "hello\n"
    wait_until("the founders vote", lambda: pods.voters() == ["quoral-0", "quoral-1", "quoral-2"], interval=POLL_S)


def test_apiserver_accepts_the_chart_and_the_manifest(helm, apiserver_programs, before_join, network, build):
    kube = on_members(apiserver_programs, started(build, network, "kube-apiserver").directory)
    kube.start()

    kube("create", "secret", "generic", "quoral-certificates", "--from-file=certificates/quoral")
    files = json.loads(kube("get", "secret", "quoral-certificates", "-o", "json"))["data"]
    assert set(re.findall(r"=/certificates/(\S+)", plain_manifest())) <= set(files)

    # The API server refuses changes to most fields of a StatefulSet.
    kube("apply", "-f", manifest_of(before_join))
    kube("apply", "-f", MANIFEST)
    assert "INITIAL_CLUSTER" not in kube("get", "configmap", "quoral", "-o", "jsonpath={.data}")
    kube("delete", "-f", MANIFEST)

    def stored():
        return objects_in(kube("get", "statefulset", "quoral", "-o", "yaml"))["StatefulSet"]["spec"]

    server = ["--kube-apiserver=https://127.0.0.1:6443", "--kube-insecure-skip-tls-verify", "--kube-token=word"]
    helm("install", "quoral", CHART, *server)
    installed = stored()
    upgrade = ["upgrade", "quoral", CHART, "--reuse-values", *server]
    helm(*upgrade, "--set=replicas=5")
    assert stored() == dict(installed, replicas=5), "scaling must not restart the pods"
    assert "installed with founders=3" in helm.run(*upgrade, "--set=founders=5").stderr
    helm(*upgrade, "--set=settings.QUORAL_LOG_LEVEL=debug")
    assert stored()["template"] != installed["template"], "a new setting must restart the pods"
    helm(*upgrade, "--set=backup.claim=shared")
    helm("install", "other", CHART, *EVERY_VALUE, *server)
