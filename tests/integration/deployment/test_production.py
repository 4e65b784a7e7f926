"""Follows docs/guides/production.md on three clean Debian 12 machines. Each machine has one shell, and only the
addresses in the commands are replaced.

Needs a Docker engine that lets systemd run in a container.
"""

import os
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from deployment import debian_machine, docker_engine, prebuilt_packages
from deployment.docker_engine import docker
from harness import manual, support

PAGE = os.path.join(support.ROOT, "docs", "guides", "production.md")
CLUSTER_PAGE = os.path.join(support.ROOT, "docs", "guides", "cluster.md")
EVERY, OTHERS = "# on every machine\n", "# on the other machines\n"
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


def blocks_of_page(before="## Install from source"):
    with open(PAGE, encoding="utf-8") as f:
        return re.findall(r"^```sh\n(.*?)^```", f.read().split(before)[0], re.M | re.S)


# One shell runs all code blocks, as in a terminal. Each block is passed as a file, because ssh would otherwise consume
# the following commands from standard input.
TERMINAL = """
cd /root
trap 'echo "$BASH_COMMAND" >> /root/failed' ERR
for block_number in $(seq 100); do
    until [ -e /root/blocks/$block_number ]; do sleep 0.1; done
    . /root/blocks/$block_number </dev/null >/root/blocks/$block_number.log 2>&1
    touch /root/blocks/$block_number.done
done
"""


class Terminal:
    """The administrator's shell session."""

    def __init__(self, machine):
        self.machine = machine
        self.blocks = 0
        machine.sh("mkdir -p /root/blocks")
        machine.write("/root/terminal", TERMINAL)
        docker("exec", "-d", machine.name, "bash", "/root/terminal")

    def type(self, commands):
        """Returns the commands' output. All of them must succeed."""
        self.blocks += 1
        path = "/root/blocks/%d" % self.blocks
        self.machine.write(path, commands)
        printed = self.machine.sh("until [ -e %s.done ]; do sleep 0.2; done; cat %s.log" % (path, path),
                                  timeout=docker_engine.BUILD_S)
        print("$ %s\n%s" % (commands.strip(), printed[-1500:]), flush=True)
        self.machine.equal("touch /root/failed; cat /root/failed", "")
        return printed


class Followed:
    """Runs the page on three machines, and checks the expected state after each section."""

    def __init__(self, project, packages, keeps_alert_delays):
        self.project = project
        self.keeps_alert_delays = keeps_alert_delays
        docker("network", "create", "--label", "com.docker.compose.project=" + project, project)
        debian_machine.build(project, *prebuilt_packages.dependencies(packages))  # once, instead of on each machine
        self.machines = [debian_machine.Machine(project, "db%d" % i, "--network=" + project) for i in (1, 2, 3)]
        if not all(m.booted for m in self.machines):
            support.missing("systemd does not run in a container here")
        self.first = self.machines[0]
        debian_machine.authorize_ssh(self.machines)
        key = self.first.sh("cat /root/.ssh/id_ed25519") + "\n"
        for machine in self.machines:  # the key stands in for the reader's forwarded agent
            machine.write("/root/.ssh/id_ed25519", key)
            machine.sh("cd /root/.ssh; chmod 600 id_ed25519; echo 'StrictHostKeyChecking accept-new' > config")
            for package in packages:
                docker("cp", package, machine.name + ":/root/")
        self.first.write("/root/mail.py", MAIL)
        docker("exec", "-d", self.first.name, "python3", "/root/mail.py")
        self.terminals = [Terminal(m) for m in self.machines]
        self.addresses = [m.address() for m in self.machines]

    def type(self, block, terminals=None):
        block = re.sub(r"10\.0\.0\.([123])", lambda found: self.addresses[int(found[1]) - 1], block)
        named = self.terminals if EVERY in block else self.terminals[1:] if OTHERS in block else self.terminals[:1]
        with ThreadPoolExecutor() as threads:
            list(threads.map(lambda terminal: terminal.type(block), terminals or named))

    def ctl(self, command):
        return self.first.sh("quoralctl --credentials /root/root.creds --command-timeout=60s " + command)


def check_cluster(page):
    if page.ctl("endpoint health 2>&1 | grep -c 'is healthy'") != "3":
        support.fail("not all members are healthy")


def check_application(page):
    page.first.wait_until("the subscriber prints the worker's reply", "grep -q 'resized cat.png' /root/blocks/*.log")
    page.first.equal("stat -c '%U %a' /etc/quoral/cluster.secret /root/app.creds", "quoral 600\nroot 600")
    assert "credential" in page.first.sh("! quoralctl --insecure-skip-tls-verify get /app/image 2>&1")
    page.machines[1].sh("scp root@%s:app.creds /root/" % page.addresses[0])
    page.machines[1].equal("quoralctl --credentials /root/app.creds get /app/image --print-value-only", "cat.png")


def check_alerts(page):
    query = "promtool query instant http://localhost:9090 'sum(up{job=\"%s\"})' | grep '=> 3 '"
    for job in ("quoral-etcd", "quoral-services"):
        page.first.wait_until("Prometheus sees three members in " + job, query % job)
    if not page.keeps_alert_delays:
        page.first.sh(SHORTEN_DELAYS)


def check_lost(page):
    if page.ctl("get /app/greeting --print-value-only") != "again":
        support.fail("two members do not serve")
    page.first.wait_until("a mail about the lost member", "grep -q QuoralMemberDown /root/mails", ALERT_S, 5)


def check_restore(page):
    """The page sends the reader to the backup guide. Here, its procedure runs under systemd with a live application."""
    check_cluster(page)
    page.type("quoralctl snapshot save backup.db\n")
    page.ctl("put /app/greeting later")
    for block in (EVERY + "systemctl stop quorald", "quorald restore backup.db", OTHERS + "quorald reset",
                  EVERY + "systemctl start quorald"):
        page.type(block + "\n")
    check_cluster(page)
    revision = page.ctl("put /app/image dog.png -w fields | sed -n 's/.*Revision.* //p'")
    page.first.wait_until("the application continues", "grep -q 'resized dog.png' /root/blocks/*.log")
    check_cluster(page)  # its linearizable reads make all members apply that revision
    hashes = page.ctl("endpoint hashkv --rev " + revision + " | cut -d, -f2 | sort -u | wc -l")
    if hashes != "1":
        support.fail("the restored members differ")
    if page.ctl("get /app/greeting --print-value-only") != "again":
        support.fail("the restored cluster has other content than the backup")


CHECKS = [("systemctl restart quorald", check_cluster), ("secure=True", check_application),
          ("systemctl restart prometheus", check_alerts), ("systemctl stop quorald\nquoralctl", check_lost),
          ("amtool", check_restore), ("|| break", check_cluster)]


def test_setup_takes_at_most_ten_simple_commands():
    script = re.sub(r"<<END.*?^END$", "", "".join(blocks_of_page(before="## Set up alerts")), flags=re.M | re.S)
    commands = [line for line in script.splitlines() if not line.startswith("#")]
    assert len(commands) <= 10 and not re.search(r"[;|`]|&&|\$\(", script), commands


@pytest.mark.long
@pytest.mark.timeout(3600)
@pytest.mark.xdist_group("docker")
def test_production_guide_works_as_printed(build, scale):
    docker_engine.need_engine("the production guide")
    page = Followed(docker_engine.new_project(), prebuilt_packages.make(build.programs), scale(False, hunt=True))
    left = list(CHECKS)
    for block in blocks_of_page():
        page.type(block)
        if left and left[0][0] in block:
            left.pop(0)[1](page)
    assert not left, "the page has no block with %r" % left[0][0]

    page.machines[2].sh("apt-get purge -y quoral-server; rm -rf /etc/quoral")  # as if the machine were new
    for _, _, block in dict(manual.sections(CLUSTER_PAGE))["Replace a machine"]:
        # The page's new machine is the third one here, and the first one keeps running.
        page.type(block.replace("10.0.0.3", "10.0.0.1").replace("10.0.0.4", "10.0.0.3"), page.terminals[2:])
    check_cluster(page)
