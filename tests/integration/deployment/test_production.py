"""Follows docs/guides/production.md on three clean Debian 12 machines.

Needs a Docker engine that lets systemd run in a container.
"""

import re

import pytest

from deployment import prebuilt_packages
from deployment.docker_engine import docker
from deployment.systemd_site import Site, block, section, steps
from harness import support

PAGE = "production.md"
APPLICATION = "Connect an application"
# A worker, and a subscriber that sends it each value under /app/.
PROGRAMS = """
QUORAL_CREDENTIALS=app.creds python3 - <<END &
import quoral

with quoral.Client() as client:
    client.serve("resize", lambda image: b"resized " + image, secure=True)
END
QUORAL_CREDENTIALS=app.creds python3 - <<END &
import queue
import quoral

changes = queue.SimpleQueue()
with quoral.Client() as client, client.prefix("/app/", changes.put):
    workers = client.pool("resize", secure=True, timeout=60)
    while change := changes.get():
        if change.kv:
            print(workers.request(change.kv.value).decode(), flush=True)
END
"""
# A mail server that receives the alerts that the page's configuration sends to this machine.
MAIL = """
import asyncore, smtpd
class Server(smtpd.SMTPServer):
    def process_message(self, *message, **more):
        with open("/root/mails", "ab") as f:
            f.write(message[3] + b"\\n")
Server(("127.0.0.1", 25), None)
asyncore.loop()
"""
ALERT_S = 900  # five minutes, plus the delays of Prometheus and Alertmanager
SHORTEN_DELAYS = """
cd /etc/prometheus
sed -i '/alert: QuoralMemberDown/,/for:/s/for: 5m/for: 0s/' quoral/cluster.rules.yml
sed -i 's/^route: {/&group_wait: 1s, group_interval: 1s, /' alertmanager.yml
systemctl restart prometheus prometheus-alertmanager
"""


def check_cluster(page):
    if page.ctl("endpoint health 2>&1 | grep -c 'is healthy'") != "3":
        support.fail("not all members are healthy")


def check_application(page):
    page.follow(PAGE, APPLICATION)
    assert page.ctl("get /app/greeting --print-value-only") == "hello"
    page.type(PROGRAMS)
    page.ctl("put /app/image cat.png")
    page.first.wait_until("the subscriber prints the worker's reply", "grep -q 'resized cat.png' /root/blocks/*.log")
    page.first.equal("stat -c '%U %a' /etc/quoral/cluster.secret /root/app.creds", "quoral 600\nroot 600")
    assert "credential" in page.first.sh("! quoralctl --insecure-skip-tls-verify get /app/image 2>&1")
    page.machines[1].sh("scp root@%s:app.creds /root/" % page.addresses[0])
    page.machines[1].equal("quoralctl --credentials /root/app.creds get /app/image --print-value-only", "cat.png")


def check_alerts(page):
    page.first.write("/root/mail.py", MAIL)
    docker("exec", "-d", page.first.name, "python3", "/root/mail.py")
    *setup, check = steps(PAGE, "Set up alerts")
    for step in setup:
        page.step(*step)
    query = "promtool query instant http://localhost:9090 'sum(up{job=\"%s\"})' | grep '=> 3 '"
    for job in ("quoral-etcd", "quoral-services"):
        page.first.wait_until("Prometheus sees three members in " + job, query % job)
    page.step(*check)


def check_failover(page):
    stop, query, start, check = steps(PAGE, "Test a failover")
    page.step(*stop)
    if page.ctl("get /app/greeting --print-value-only") != "again":
        support.fail("two members do not serve")
    page.first.wait_until("a mail about the lost member", "grep -q QuoralMemberDown /root/mails", ALERT_S, 5)
    assert "QuoralMemberDown" in page.step(*query)
    page.step(*start)
    page.step(*check)


def check_restore(page):
    """The page sends the reader to the backup guide. Here, its procedure runs under systemd with a live application."""
    check_cluster(page)
    page.type("quoralctl --credentials root.creds snapshot save backup.db\n")
    page.ctl("put /app/greeting later")
    page.restore()
    check_cluster(page)
    revision = page.ctl("put /app/image dog.png -w fields | sed -n 's/.*Revision.* //p'")
    page.first.wait_until("the application continues", "grep -q 'resized dog.png' /root/blocks/*.log")
    check_cluster(page)  # its linearizable reads make all members apply that revision
    hashes = page.ctl("endpoint hashkv --rev " + revision + " | cut -d, -f2 | sort -u | wc -l")
    if hashes != "1":
        support.fail("the restored members differ")
    if page.ctl("get /app/greeting --print-value-only") != "again":
        support.fail("the restored cluster has other content than the backup")


def check_upgrade(page):
    """Installs the same version again. upgrade/ starts from older ones."""
    (health, _), (install, _), (overview, _), (hashes, _) = steps("upgrading.md", "Perform a rolling upgrade")
    for terminal in page.terminals:
        assert page.type(health, [terminal]).count(" is healthy") == 3
        page.type(install, [terminal])
    version = page.first.sh("quorald --version | sed -n 's/^quorald Version: //p'")
    assert page.type(overview).count(" %s " % version) == 3
    check_cluster(page)
    assert len({line.split(", ")[1] for line in page.type(hashes).splitlines()}) == 1


def check_uninstall(machine):
    machine.sh("touch /var/backups/quoral/kept.db\n" + block(PAGE, "Uninstall", "apt-get remove"))
    machine.sh("ls /var/lib/quoral/cluster/member /etc/quoral/{cluster.secret,quorald.yaml}")
    machine.sh(block(PAGE, "Uninstall", "apt-get purge") + block(PAGE, "Uninstall", "rm -rf /var/lib"))
    machine.equal(block(PAGE, "Uninstall", "command -v"), "uninstalled")
    machine.equal("rm /var/backups/quoral/kept.db; find /etc /var/lib -maxdepth 4 -name 'quoral*'", "")


def test_setup_takes_at_most_ten_simple_commands():
    """The optional checks do not count."""
    script = "".join(code for heading in ("Install", "Start the cluster", APPLICATION)
                     for before, language, code in section(PAGE, heading)
                     if language == "sh" and not re.search(r"\d\. Check ", before))
    script = re.sub(r"<<END.*?^END$", "", script, flags=re.M | re.S)
    commands = [line for line in script.splitlines() if not line.startswith("#")]
    assert len(commands) <= 10 and not re.search(r"[;|`]|&&|\$\(", script), commands


@pytest.mark.long
@pytest.mark.timeout(3600)
@pytest.mark.xdist_group("docker")
def test_production_guide_works_as_printed(build, scale):
    page = Site(prebuilt_packages.make(build.programs), downloads=True)
    page.start_cluster()
    check_cluster(page)
    check_application(page)
    check_alerts(page)
    if scale(True, hunt=False):
        page.first.sh(SHORTEN_DELAYS)
    check_failover(page)
    check_restore(page)
    check_upgrade(page)

    check_uninstall(page.machines[2])  # as if the machine were new
    for code, _ in steps("cluster.md", "Add or replace a machine"):
        # The page's new machine is the third one here, and the first one keeps running.
        page.type(code.replace("10.0.0.3", "10.0.0.1").replace("10.0.0.4", "10.0.0.3"), page.terminals[2:])
    check_cluster(page)
