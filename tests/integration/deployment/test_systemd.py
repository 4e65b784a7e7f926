"""Runs a production cluster under systemd after its first day: with faults, a worker's unit and the backup guide."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from deployment import prebuilt_packages
from deployment.debian_machine import Machine
from deployment.systemd_site import EVERY, Site, block, steps
from deployment.test_packages import EXPOSURE_MAX, INSTALL
from harness import support
from harness.program import Program

pytestmark = [pytest.mark.hunt, pytest.mark.long, pytest.mark.timeout(3600), pytest.mark.xdist_group("docker")]

CONFIG = "/etc/quoral/quorald.yaml"
SHOW = "systemctl show quorald --value -p "
REINSTALL = INSTALL + "--reinstall /root/quoral-server_*.deb"
WORKER = ("services.md", "Run a worker under systemd")
# A FUSE mount without a server. It hangs while this program runs, and is dead afterwards.
SHARE = """
import ctypes, os, sys
options = b"fd=%d,rootmode=40000,user_id=0,group_id=0,allow_other" % os.open("/dev/fuse", os.O_RDWR)
assert ctypes.CDLL(None).mount(b"share", b"/var/backups/quoral", b"fuse", 0, options) == 0
print("mounted", flush=True)
sys.stdin.read()
"""
JOB = """
import subprocess

def handle(job):
    subprocess.run("echo busy; until [ -e /run/finish ]; do sleep 0.2; done", shell=True, check=True)
    return b"done"
"""
SERVING_WORKER = JOB + """
import quoral
quoral.Client().serve("resize", handle, drain=3600)
"""
# It knows nothing of Quoral, and SIGTERM ends it at once.
PLAIN_WORKER = JOB + """
import zmq
socket = zmq.Context().socket(zmq.REP)
socket.bind("tcp://127.0.0.1:7000")
while True:
    socket.send(handle(socket.recv()))
"""
# It stays until its input ends, because a worker without an announced caller drains for its whole window.
CALLER = """
import quoral, sys
with quoral.Client(credentials="/root/root.creds") as client:
    workers = client.pool("resize", secure=%s, timeout=600, heartbeat_timeout=600)
    print(workers.request(b"job").decode(), flush=True)
    sys.stdin.read()
"""


@pytest.fixture(scope="module")
def running_site(build: Any) -> Site:
    site = Site(prebuilt_packages.make(build.programs), options=["--device=/dev/fuse"])
    site.start_cluster()
    site.type(EVERY + "cp %s /root" % CONFIG)
    site.ctl("put /app/color blue")
    return site


@pytest.fixture
def site(running_site: Site) -> Iterator[Site]:
    yield running_site
    print(running_site.first.sh("journalctl -n 40 -o cat"))
    running_site.type(EVERY + "cp /root/quorald.yaml %s; systemctl restart quorald" % CONFIG)


def python(machine: Machine, source: str) -> Program:
    return Program("docker", "exec", "-i", machine.name, "python3", "-c", source)


def test_port_53_can_be_granted(site: Site) -> None:
    site.type("systemd-analyze security quorald --threshold=%d" % (10 * EXPOSURE_MAX))
    site.type("echo 1024 >/proc/sys/net/ipv4/ip_unprivileged_port_start")  # Docker sets it to 0
    site.type("echo 'listen-dns: 127.0.0.1:53' >>%s; ! systemctl restart quorald" % CONFIG)
    site.type("mkdir -p /etc/systemd/system/quorald.service.d")
    site.first.write("/etc/systemd/system/quorald.service.d/dns.conf",
                     "[Service]\nAmbientCapabilities=CAP_NET_BIND_SERVICE\n")
    site.type("systemctl daemon-reload; systemctl restart quorald")
    assert "quorald" in site.type("ss -lunp sport 53")


def test_the_member_survives_a_late_address_and_sighup(site: Site) -> None:
    site.first.equal(SHOW + "StartLimitIntervalUSec", "0")  # a slow machine would never reach the limit
    site.type("echo 'listen-metrics-urls: http://192.0.2.1:2390' >>%s; ! systemctl restart quorald" % CONFIG)
    for count in range(6):
        site.first.wait_until("systemd tries again", "[ $(%s NRestarts) -gt %d ]" % (SHOW, count))
    site.type("ip address add 192.0.2.1/32 dev lo")
    site.first.wait_until("the member serves", "systemctl is-active quorald")
    pid = site.first.sh(SHOW + "MainPID")
    site.type("kill -HUP " + pid)
    site.first.wait_until("another process serves",
                          "[ $(%s MainPID) != %s ] && systemctl is-active quorald" % (SHOW, pid))


def test_the_member_is_upgraded_while_its_backup_share_hangs_or_is_dead(site: Site) -> None:
    share = python(site.first, SHARE)
    share.expect("mounted")
    assert "Cannot prepare" in site.type(REINSTALL + "; systemctl is-active quorald")
    share.end()
    assert "Cannot prepare" in site.type(REINSTALL + "; systemctl is-active quorald")
    site.type("umount -l /var/backups/quoral")


def test_backups_follow_a_link_that_existed_before_the_upgrade(site: Site) -> None:
    site.type("mkdir /srv/linked; mv /var/backups/quoral{,.real}; ln -s /srv/linked /var/backups/quoral\n" + REINSTALL)
    site.first.wait_until("there is a backup", "ls /srv/linked/*.db", 400)
    site.type("rm /var/backups/quoral; mv /var/backups/quoral{.real,}\n" + REINSTALL)
    site.first.equal(SHOW + "ReadWritePaths", "-/var/backups")


def test_another_directory_is_explained_and_can_be_allowed(site: Site) -> None:
    site.type("sed -i 's|/var/lib/quoral|/srv/quoral|' %s; ! systemctl restart quorald" % CONFIG)
    site.first.wait_until("the status has the remedy", SHOW + "StatusText | grep 'Read-only.*ReadWritePaths='")
    site.type("cp /root/quorald.yaml %s; systemctl restart quorald" % CONFIG)
    members = site.ctl("member list")
    site.follow("production.md", "Use another directory")
    assert site.ctl("member list") == members
    site.type("systemctl stop quorald; mv /srv/quoral/cluster /var/lib/quoral")


def test_the_status_keeps_the_missing_members(site: Site) -> None:
    site.type(EVERY + "systemctl stop quorald")
    site.type("systemctl start --no-block quorald")
    lists_them = SHOW + "StatusText | grep 'found no leader.*%s'" % site.addresses[2]
    site.first.wait_until("the status lists the missing members", lists_them)
    site.ctl("put key value --endpoints %s:2379 --command-timeout=15s || true" % site.addresses[0])
    site.first.wait_until("the request is logged",
                          "journalctl _SYSTEMD_INVOCATION_ID=$(%s InvocationID) | grep 'request stats'" % SHOW)
    site.first.sh(lists_them)


def check_that_stopping_loses_no_request(site: Site, unit: str, source: str, is_secured: bool) -> None:
    site.first.write("/etc/systemd/system/resize.service", unit)
    site.first.write("/opt/resize/worker.py", source)
    site.type("rm -f /run/finish; systemctl daemon-reload; systemctl restart resize")
    caller = python(site.first, CALLER % is_secured)
    site.first.wait_until("the job runs", "journalctl -o cat _SYSTEMD_INVOCATION_ID=$(systemctl show resize --value "
                          "-p InvocationID) | grep -x busy")
    support.wait_until("the pool has announced itself", lambda: site.ctl("get --prefix /subscribers/resize/"))
    site.type("systemctl stop --no-block resize")
    support.wait_until("the drain has begun", lambda: " ready weight=" not in site.ctl("service list resize"))
    site.type("touch /run/finish")
    caller.expect("^done$")
    site.first.equal("systemctl stop resize; systemctl show resize --value -p Result", "success")
    assert caller.end() == 0


def call_worker(site: Site) -> str:
    caller = python(site.first, CALLER % True)
    assert caller.end() == 0
    return caller.expect(r"^worker \d+ finished job$")[0]


def test_the_worker_is_secured_survives_a_rotation_and_drains(site: Site) -> None:
    unit = block(*WORKER, "[Service]")
    site.type("mkdir /opt/resize")
    site.first.write("/etc/systemd/system/resize.service", unit)
    site.first.write("/opt/resize/worker.py", block("services.md", "Python", "# worker.py"))
    create, start, check = steps(*WORKER)
    old = site.step(*create).split()[2]
    site.step(*start)
    reply = call_worker(site)
    site.step(*check)

    site.ctl("credentials create resizer --replace -o /etc/resize/resizer.creds")
    site.ctl("credentials revoke resizer " + old)
    site.ctl("del --prefix /services/resize/")  # only valid credentials can register again
    assert call_worker(site) == reply

    check_that_stopping_loses_no_request(site, unit, SERVING_WORKER, True)
    wrapper = "ExecStart=/usr/bin/quoralctl service run --name=resize --addr=tcp://127.0.0.1:7000 --drain=1h -- "
    check_that_stopping_loses_no_request(site, unit.replace("ExecStart=", wrapper), PLAIN_WORKER, False)


def test_the_backup_guide_restores_a_scheduled_backup(site: Site) -> None:
    site.ctl("put /app/color saved")
    for code, _ in steps("backup.md", "Take a snapshot"):
        site.type(code)
    assert "can be restored" in site.type(block("backup.md", "Rehearse a restore", "rehearse"))
    site.type("systemctl stop quorald; rm -f backup.db /var/backups/quoral/*.db; sed -i /^backup-/d {0}\n"
              "cat >>{0} <<END\n{1}END\nsystemctl start quorald".format(
                  CONFIG, block("backup.md", "Schedule backups", "backup-keep")))
    site.first.wait_until("there is a backup", "cp /var/backups/quoral/*.db /root/backup.db", 400)
    site.ctl("put /app/color later")
    site.restore()
    assert site.ctl("get /app/color --print-value-only") == "saved"


@pytest.mark.parametrize("is_running", [True, False])
def test_a_removed_member_stays_down(site: Site, is_running: bool) -> None:
    def check_down(status: str) -> None:
        machine.wait_until("systemd has given up", SHOW + "SubState | grep -xE 'dead|failed'")
        machine.equal(SHOW + "ExecMainStatus", status)
        assert "removed" in machine.sh(SHOW + "StatusText")

    def change_members(arguments: str) -> None:
        command = "member %s --endpoints %s:2379 || true" % (arguments, site.addresses[0])
        support.wait_until("the members have been connected for long enough",
                           lambda: "unhealthy cluster" not in site.ctl(command), interval=1)

    def voters() -> dict[str, Any]:
        return {m["name"]: m for m in json.loads(site.ctl("member list -wjson"))["members"] if not m.get("isLearner")}

    machine, member = site.machines[2], voters()["db3"]
    if not is_running:
        machine.sh("systemctl stop quorald")
    change_members("remove %x" % member["ID"])
    if is_running:
        check_down("0")
    for before in "true", "quorald reset":
        machine.sh(before + "; ! systemctl start quorald")
        check_down("78")
    change_members("add db3 --learner --peer-urls=" + member["peerURLs"][0])
    machine.sh("systemctl start quorald")
    support.wait_until("it votes again", lambda: "db3" in voters(), interval=1)
