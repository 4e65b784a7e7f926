"""Expiring keys have a fixed deadline. These tests step the members' clocks instead of waiting.

The simulator covers wrong clocks, and the order of expiries and requests after an outage.
"""

import base64
import json
import re

import pytest

from backup.test_quorald_restore import run
from harness import membership, released, stores
from harness.client import Client, Ctl
from harness.cluster import BRISK
from harness.support import PATIENCE_S, wait_until
from storage.test_unattended import Clock

HOUR_S = 3600
LEVEL_DEADLINES = 13


def leases(ctl):
    """Returns the lease of each key, as quoralctl takes it."""
    found = json.loads(ctl("get", "/", "--prefix", "-wjson")).get("kvs", [])
    return {base64.b64decode(kv["key"]).decode(): "%x" % kv["lease"] for kv in found}


def hours_left(ctl, lease):
    return round(json.loads(ctl("lease", "timetolive", lease, "-wjson"))["ttl"] / HOUR_S)


def wait_for_deadlines(*members):
    for member in members:
        member.wait_for_log("feature level has risen", lambda entry: entry["to"] >= LEVEL_DEADLINES)


def write_keys(ctl):
    ctl("put", "/code", "v", "--ttl=1h")
    ctl("txn", stdin="\nput /session v --ttl=5h\n\n\n")
    ctl("put", "/worker", "v", "--lease=" + ctl("lease", "grant", str(HOUR_S)).split()[1])
    return leases(ctl)


def check_two_hours_later(ctl, written):
    wait_until("only the overdue key expires", lambda: list(leases(ctl)) == ["/session", "/worker"])
    assert hours_left(ctl, written["/session"]) == 3 and hours_left(ctl, written["/worker"]) == 1
    reported_s = int(re.search(r"TTL\((\d+)\)", ctl("lease", "keep-alive", "--once", written["/session"]))[1])
    assert round(reported_s / HOUR_S) == hours_left(ctl, written["/session"]) == 3


@pytest.mark.parametrize("event", ["restart", "recover", "restore"])
def test_an_outage_extends_only_ordinary_leases(build, new_cluster, tmp_path, event):
    clock = Clock(build, tmp_path)
    cluster = new_cluster(secret=True, join=True, timing=BRISK)
    first, *others = cluster.members
    ctl = Ctl(build.ctl, first, flags=["--credentials=" + cluster.credentials("root")])
    wait_for_deadlines(first)
    written = write_keys(ctl)
    ctl("snapshot", "save", str(tmp_path / "backup.db"))
    membership.kill(cluster, *cluster.members)
    clock.shift(2 * HOUR_S)
    if event != "restart":
        run(first, event, *([str(tmp_path / "backup.db")] if event == "restore" else []))
        for member in others:
            run(member, "reset")
    cluster.start()
    check_two_hours_later(ctl, written)


def test_python_keys_expire_when_a_suspended_machine_wakes(build, new_member, quoral, tmp_path):
    clock = Clock(build, tmp_path)
    member = new_member(zeromq=True)
    with quoral.Client(member.native, timeout=PATIENCE_S) as client:
        client.put("/code", "v", ttl=HOUR_S)  # possibly before the new cluster has its level
        client.put("/session", "v", ttl=5 * HOUR_S)
        clock.shift(2 * HOUR_S)
        wait_until("the overdue key expires", lambda: not client.get("/code"))
        assert client.get("/session")


def test_etcd_grants_and_restores_them_as_ordinary_leases(build, member, ctl, directory):
    written = write_keys(ctl)
    etcd = Ctl(build.ctl, stores.etcd_from(stores.save(member, directory + "/ours.db"), directory))
    assert leases(etcd) == written and hours_left(etcd, written["/session"]) == 5
    etcd("put", "/new", "v", "--ttl=1h")
    assert "TTL(3601)" in etcd("lease", "keep-alive", "--once", leases(etcd)["/new"])


def test_leases_stay_ordinary_until_the_upgrade_is_finished(build, new_cluster, tmp_path):
    old = released.version("0.24.0")
    clock = Clock(build, tmp_path)
    cluster = new_cluster(binary=old.server, timing=BRISK, start=False)
    first = cluster.members[0]
    first.binary = build.server
    cluster.start().leader()
    ctl = Ctl(build.ctl, first)
    ctl("put", "/mixed", "v", "--ttl=1h")
    lease = leases(ctl)["/mixed"]
    membership.kill(cluster, *cluster.members)
    for member in cluster.members:
        member.binary = build.server
    wait_for_deadlines(*cluster.start().members)
    Ctl(old.ctl, first)("put", "/old-tool", "v", "--ttl=1h")
    ctl("put", "/new", "v", "--ttl=1h")
    clock.shift(2 * HOUR_S)
    wait_until("only the new key expires", lambda: list(leases(ctl)) == ["/mixed", "/old-tool"])
    for member in cluster.members:
        cluster.lead(member)
        assert hours_left(ctl, lease) == 1 and Client(member).get("/mixed")
