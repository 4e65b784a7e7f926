"""Compose files for Bitnami's or etcd's image, in which only `image:` has changed, and quorald in Bitnami's image."""

import os
import pathlib
import re
import subprocess
from typing import Any

import pytest

from harness import manual, support
from harness.client import Client

ENTRYPOINT = pathlib.Path(support.ROOT, "docker", "entrypoint")
PASSWORD = "hunter2"
REFUSED = {
    "ETCD_ROOT_PASSWORD=" + PASSWORD: "--allow-password-login",
    "ETCD_ROOT_PASSWORD_FILE=/run/secrets/root": "--allow-password-login",
    "ALLOW_NONE_AUTHENTICATION=no": "quoralctl auth enable",
    "ETCD_START_FROM_SNAPSHOT=Yes": "quorald restore",
    "ETCD_DISASTER_RECOVERY=1": "quorald restore",
    "ETCD_CLIENT_CERT_AUTH_FILE=/run/secrets/auth": "in ETCD_CLIENT_CERT_AUTH",
    "ETCD_CFG_CLIENT_CERT_AUTH=true": "in ETCD_CLIENT_CERT_AUTH",
    "ETCD_CFG_CLIENT_CERT_FILE=/tls/member.crt": "in ETCD_CERT_FILE",
}
# Runs the entry point in a root directory that has only the programs, and the path in $1.
CONTAINER = """set -e
mkdir -p root/usr "root$1"
mount --rbind /usr root/usr
for name in bin lib lib64; do ln -s usr/$name root/$name; done
cp "$2" root/entrypoint
cp quorald root
echo 'name: a' >root/plain.yaml
echo 'data-dir: /var/lib/etcd' >root/in-use.yaml
shift 2
PATH=/:/usr/bin:/usr/sbin exec chroot root sh /entrypoint "$@"
"""


def start_new(build: Any, directory: str, setting: str) -> str:
    """Returns the last line of the log of a member that must refuse to start."""
    name, value = setting.split("=", 1)
    environment = os.environ | {name: value, "PATH": build.programs + ":" + os.environ["PATH"],
                                "QUORAL_ALLOW_OPEN_MEMBER": "true"}
    done = subprocess.run(["sh", ENTRYPOINT, "--data-dir=data"], cwd=directory, env=environment, capture_output=True,
                          text=True, check=False, timeout=support.PATIENCE_S)
    assert done.returncode == 1 and PASSWORD not in done.stderr
    return done.stderr.splitlines()[-1]


def test_a_new_member_refuses_what_it_would_ignore(network: Any, build: Any, directory: str) -> None:
    for setting, remedy in REFUSED.items():  # an earlier attempt must not count as data
        line = start_new(build, directory, setting)
        assert setting.split("=")[0] in line and remedy in line
    assert "/bitnami is mounted" in start_new(build, directory, "IGNORED_MOUNT=/bitnami is mounted")


def test_a_new_member_starts_under_bitnamis_own_entry_point(new_member: Any) -> None:
    """That script acts on the variables itself, and leaves them in the member's environment."""
    os.environ.update(setting.split("=", 1) for setting in REFUSED)
    member = new_member()
    Client(member).put("k")
    assert not member.log_entries("is not supported")
    assert PASSWORD.encode() not in member.log_since_start()


def test_a_member_with_data_only_warns(new_member: Any) -> None:
    os.environ.update(ALLOW_NONE_AUTHENTICATION="yes", ETCD_ROOT_PASSWORD="", ETCD_START_FROM_SNAPSHOT="no",
                      ETCD_CFG_DIR="/etc/etcd", NO_BITNAMI_SCRIPTS="true")
    member = new_member()
    assert not member.log_entries("is not supported")
    Client(member).put("k")
    member.stop()
    os.environ.update(setting.split("=", 1) for setting in REFUSED)
    member.start()
    assert Client(member).get("k") == b"v"
    warned = {re.split("[ =]", entry["msg"])[0] for entry in member.log_entries("is not supported")}
    assert warned == {setting.split("=")[0] for setting in REFUSED}
    assert PASSWORD.encode() not in member.log_since_start()


def test_a_secret_satisfies_the_demand_for_authentication(new_cluster: Any) -> None:
    os.environ.update(ALLOW_NONE_AUTHENTICATION="no", NO_BITNAMI_SCRIPTS="true")
    new_cluster(size=1, secret=True)


@pytest.mark.parametrize("path, flags, problem", [
    ("/bitnami/etcd", [], "/bitnami/etcd is mounted, but the data directory is /var/lib/quoral, so the data"),
    ("/bitnami", [], "/bitnami is mounted"),
    ("/bitnami/etcd", ["--data-dir=/bitnami/etcd/data"], ""),
    ("/opt/bitnami/etcd/conf/etcd.yaml", ["--data-dir=/data"], "set QUORAL_CONFIG_FILE"),
    ("/opt/bitnami/etcd/conf/etcd.yaml", ["--config-file=/opt/bitnami/etcd/conf/etcd.yaml"], ""),
    ("/opt/bitnami/etcd/certs", [], ""),
    ("/var/lib/etcd", [], "/var/lib/etcd is mounted, but the data directory is /var/lib/quoral, so the data"),
    ("/var/lib/etcd", ["--data-dir", "data"], "/var/lib/etcd is mounted, but the data directory is data,"),
    ("/var/lib/etcd", ["--config-file=/plain.yaml"], "set data-dir in /plain.yaml"),
    ("/var/lib/etcd", ["--config-file", "/in-use.yaml"], ""),
    ("/var/lib/etcd", ["--data-dir=/var/lib/etcd/data"], ""),
    ("/var/lib/etcd", ["--data-dir=/data", "--wal-dir=/var/lib/etcd"], ""),
])
def test_the_entry_point_reports_ignored_mounts(directory: str, path: str, flags: list[str], problem: str) -> None:
    support.need_root("a mount namespace")
    manual.save(os.path.join(directory, "quorald"), '#!/bin/sh\nprintf %s "${IGNORED_MOUNT:-}"\n')
    reported = subprocess.check_output(["unshare", "--mount", "sh", "-c", CONTAINER, "sh", path, ENTRYPOINT, *flags],
                                       cwd=directory, text=True)
    assert problem in reported and bool(reported) == bool(problem)
