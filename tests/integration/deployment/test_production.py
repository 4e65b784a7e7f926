"""Follows docs/guides/production.md on three clean Debian 12 machines. Its commands run in one shell on the first
machine; only the line that sets the addresses is replaced.

Needs a Docker engine that lets systemd run in a container.
"""

import os
import re
import shutil

import pytest

from deployment import debian_machine, docker_engine
from deployment.docker_engine import docker
from harness import support

pytestmark = [pytest.mark.hunt, pytest.mark.long, pytest.mark.xdist_group("docker")]

PAGE = os.path.join(support.ROOT, "docs", "guides", "production.md")
ADDRESSES = "m1=10.0.0.1 m2=10.0.0.2 m3=10.0.0.3\n"
REPLACEMENT = "scp certificates/m3/"  # identifies the block that replaces a machine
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


def blocks_of_page():
    with open(PAGE, encoding="utf-8") as f:
        return re.findall(r"^```sh\n(.*?)^```", f.read(), re.M | re.S)


# One shell runs all code blocks, as in a terminal. Each block is passed as a file, because ssh would otherwise consume
# the following commands from standard input.
TERMINAL = """
cd /root/packages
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
        """Returns the commands' output. The shell continues after errors, so the caller checks each block's effects."""
        self.blocks += 1
        path = "/root/blocks/%d" % self.blocks
        self.machine.write(path, commands)
        printed = self.machine.sh("until [ -e %s.done ]; do sleep 0.2; done; cat %s.log" % (path, path),
                                  timeout=docker_engine.BUILD_S)
        print("$ %s\n%s" % (commands.strip(), printed[-1500:]), flush=True)
        return printed


class Followed:
    """Runs the page on three machines, and checks the expected state after each section."""

    def __init__(self, project, packages):
        self.project = project
        docker("network", "create", "--label", "com.docker.compose.project=" + project, project)
        debian_machine.build(project, "python3")
        self.machines = [debian_machine.Machine(project, "db%d" % i, "--network=" + project) for i in (1, 2, 3)]
        if not all(m.booted for m in self.machines):
            support.skip("systemd does not run in a container here")
        self.first = self.machines[0]
        debian_machine.authorize_ssh(self.machines)
        docker("cp", packages, self.first.name + ":/root/packages")
        self.first.write("/root/mail.py", MAIL)
        docker("exec", "-d", self.first.name, "python3", "/root/mail.py")
        self.terminal = Terminal(self.first)
        self.addresses = [m.address() for m in self.machines]

    def type(self, block):
        addresses = "m1=%s m2=%s m3=%s\n" % tuple(self.addresses)
        return self.terminal.type(block.replace(ADDRESSES, addresses))

    def ctl(self, command):
        return self.first.sh(". /root/quoral.env; quoralctl --command-timeout=60s " + command)


def check_cluster(page):
    if page.ctl("endpoint health 2>&1 | grep -c 'is healthy'") != "3":
        support.fail("not all members are healthy")


def check_users(page):
    if page.ctl("auth status | head -1") != "Authentication Status: true":
        support.fail("authentication is not enabled")
    page.first.sh(". /root/quoral.env; ca=$QUORAL_CREDENTIALS/ca.crt; unset QUORAL_CREDENTIALS; "
                  "! quoralctl --cacert $ca get /app/greeting 2>/dev/null")


def check_started(page):
    page.first.wait_until("the subscriber gets a progress notification",
                          "grep -q K/app/ /root/packages/subscriber.log")
    page.first.wait_until("the worker is registered",
                          ". /root/quoral.env; quoralctl service list resize | grep -q 'w1.*ready'")


def check_subscriber(page):
    page.first.wait_until("the subscriber gets the change", "grep -q '/app/color.*blue' /root/packages/subscriber.log")


def check_added(page):
    """The key is accepted, although it has no user yet."""
    page.first.wait_until("the members accept the new key",
                          ". /root/quoral.env; quoralctl service list resize --credentials "
                          "/root/packages/certificates/billing "
                          "--native-endpoints $m1:2381 2>&1 | grep -q 'permission denied'")


def check_alerts(page):
    query = "promtool query instant http://localhost:9090 'sum(up{job=\"%s\"})' | grep '=> 3 '"
    for job in ("quoral-etcd", "quoral-services"):
        page.first.wait_until("Prometheus sees three members in " + job, query % job)


def check_lost(page):
    if page.ctl("get /app/greeting --print-value-only") != "again":
        support.fail("two members do not serve")
    page.first.wait_until("a mail about the lost member", "grep -q QuoralMemberDown /root/mails", ALERT_S, 5)


def check_restored(page):
    check_cluster(page)
    hashes = page.ctl("endpoint hashkv | cut -d, -f2 | sort -u | wc -l")
    if hashes != "1":
        support.fail("the restored members differ")
    if page.ctl("get /app/greeting --print-value-only") != "again":
        support.fail("the restored cluster has other content than the backup")


# Checks that the first member presents the certificate that was copied to it.
RENEWED = """python3 -c '
import ssl, sys
shown = ssl.get_server_certificate((sys.argv[1], 2379))
sys.exit(shown.split() != open("/etc/quoral/member.crt").read().split())' """


def check_renewed(page):
    page.first.sh("cmp /etc/quoral/member.crt /root/packages/certificates/m1/member.crt")
    page.first.wait_until("the new certificate counts", RENEWED + page.addresses[0])
    check_cluster(page)


CHECKS = [("> ~/quoral.env", check_cluster), ("quoralctl auth enable", check_users),
          ("worker.py &", check_started), ("tail subscriber.log", check_subscriber),
          ("systemctl restart prometheus", check_alerts), ("systemctl stop quorald\nquoralctl", check_lost),
          ("amtool", check_cluster), ("snapshot restore", check_restored), ("endpoint health ||", check_cluster),
          ("do scp certificates", check_renewed), ("--clients billing", check_added),
          (REPLACEMENT, check_cluster)]


def test_production_guide_works_as_printed(packages, directory):
    for package in packages:
        shutil.copy(package, directory)
    page = Followed(docker_engine.new_project(), directory)
    left = list(CHECKS)
    for block in blocks_of_page():
        if REPLACEMENT in block:  # the replaced machine has lost all its data
            page.machines[2].sh("systemctl stop quorald; rm -r /var/lib/quoral/m3 /etc/quoral/member.*")
        page.type(block)
        if left and left[0][0] in block:
            left.pop(0)[1](page)
    assert not left, "the page has no block with %r" % left[0][0]
