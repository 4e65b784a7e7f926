"""Follows docs/guides/migrating.md with Quoral's packages and Debian's etcd.service, while a client keeps working."""

import os
import re
from typing import Any

import pytest

from deployment import prebuilt_packages
from deployment.docker_engine import docker
from deployment.systemd_site import EVERY, Site, block, shows, steps
from harness import support
from harness.program import Program
from migration.site import PASSWORD
from migration.test_guide import AS_ROOT, COPY_S, FOLLOWING, stop_writers

pytestmark = [pytest.mark.hunt, pytest.mark.long, pytest.mark.timeout(3600), pytest.mark.xdist_group("docker")]

PAGE, SWITCH, MOVE = "migrating.md", "Copy and switch", "Stop etcd and move the clients"
ETCDCTL = "etcdctl --dial-timeout=60s --endpoints 10.0.0.1:2379 "
AS_ALICE = ETCDCTL + "--user alice:wonderland "
START_ETCD = """
systemctl stop etcd
rm -rf /var/lib/etcd/default
cat >>/etc/default/etcd <<END
ETCD_INITIAL_CLUSTER=db1=http://10.0.0.1:2380,db2=http://10.0.0.2:2380,db3=http://10.0.0.3:2380
ETCD_INITIAL_ADVERTISE_PEER_URLS=http://$(hostname -i):2380
ETCD_ADVERTISE_CLIENT_URLS=http://$(hostname -i):2379
ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380
ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379
ETCD_ELECTION_TIMEOUT=3000
ETCD_BCRYPT_COST=4
END
systemctl start etcd
"""


def with_password(code: str) -> str:
    """The reader types the password if a command asks for it."""
    return re.sub(r"\w+ctl (--endpoints \S+ )?(--user root |user add root |migrate )",
                  r"yes %s | \g<0>" % PASSWORD, code)


def replace_etcd(site: Site, etcd: str) -> None:
    """Debian's unit runs another release from its next start."""
    support.reference_etcdutl()
    for machine in site.machines:
        for program in etcd, os.path.join(os.path.dirname(etcd), "etcdutl"), support.reference_programs()["etcdctl"]:
            docker("cp", program, machine.name + ":/usr/bin/")


def start_both(build: Any, etcd: str | None = None) -> Site:
    site = Site(prebuilt_packages.make(build.programs), ["etcd-server", "etcd-client"])
    if etcd:
        replace_etcd(site, etcd)
    site.type(EVERY + START_ETCD)
    for words in ("user add root:" + PASSWORD, "user add alice:wonderland", "role add app",
                  "role grant-permission app readwrite /app/ --prefix", "user grant-role alice app", "auth enable"):
        site.type(ETCDCTL + words)
    printed = site.type(block("production.md", "Install", "apt-get"))
    assert printed.count("such as etcd, uses its default ports") == 3 and "Could not execute" not in printed, printed
    for start in "true", "! systemctl start quorald":  # after the installation, and as at the next boot
        site.type(start)
        assert site.type("systemctl show quorald --value -p SubState") == "failed", "it waits for etcd's ports"
    for code, shown in steps(PAGE, "Start an empty cluster"):
        printed = site.step(with_password(code).replace("\nEND\n", "\nbcrypt-cost: 4\nEND\n"), shown)
        assert "endpoint health" not in code or printed.count(":3379 is healthy") == 3, printed
    return site


def start(site: Site, code: str, until: str, shown: str) -> Program:
    """Starts a command in another terminal. Its first line of output is the ID of its process group."""
    program = Program("docker", "exec", "-e", "ETCDCTL_COMMAND_TIMEOUT=%ds" % support.PATIENCE_S, site.first.name,
                      "setsid", "-w", "bash", "-c", "exec 2>&1; echo $$; " + site.here(with_password(code)))
    assert shows(program.expect(until + ".*\n", COPY_S)[0], shown)
    return program


def start_application(site: Site) -> Program:
    application = Program("docker", "exec", "-i", site.first.name, "/root/client", "application",
                          ",".join(address + ":2379" for address in site.addresses), "", "20")
    application.expect("running")
    return application


def switch(site: Site) -> Program:
    code, shown = steps(PAGE, SWITCH)[-1]
    return start(site, code, "Switched at", shown)


def check_after_reboot(site: Site, active: str, inactive: str) -> None:
    site.reboot()
    site.type(EVERY + "systemctl is-active %s && ! systemctl is-active %s" % (active, inactive))


@pytest.mark.parametrize("release", ["debian", "3.5", "3.6", "reference"])
def test_an_unchanged_client_moves_to_quoral_and_back(go: str, build: Any, release: str) -> None:
    etcd = None
    if release != "debian":
        etcd = support.reference()[1] if release == "reference" else support.older_etcd(release)
    site = start_both(build, etcd)
    docker("cp", go, site.first.name + ":/root/client")
    application = start_application(site)

    (code, shown), disable, _ = steps(PAGE, SWITCH)
    copy = start(site, code, FOLLOWING, shown)
    site.step(*disable)
    site.type("kill -INT -" + copy.text.split()[0])
    copy.wait()
    command = switch(site)
    site.type(block(PAGE, MOVE, "restart quorald"))
    assert command.wait(COPY_S) == 0 and block(PAGE, MOVE, "complete") in command.text, command.text
    support.count("longest pause %.2f s" % stop_writers(application, site, "quoralctl" + AS_ROOT))
    site.type(AS_ALICE + "put /app/greeting hello")

    *back, check = ((with_password(code), shown) for code, shown in steps(PAGE, "Migrate back to etcd"))
    if release == "debian":  # the page's exceptions for etcd 3.4
        back = [(code.replace("etcdutl", "etcdctl"), shown) for code, shown in back if "jwt" not in code]
        assert application.end() == 0, application.text
        site.type("quoralctl%s del --prefix /lock" % AS_ROOT)  # the next process would wait for the lease to expire
    printed = [site.step(*step) for step in back]
    for machine in site.machines:
        machine.wait_until("etcd serves", "systemctl is-active etcd")
    hashes = re.findall(r":[23]379, (\d+)", "\n".join([*printed, site.step(*check)]), re.M)
    assert len(hashes) == 4 and len(set(hashes)) == 1
    if release == "debian":
        application = start_application(site)
    else:
        application.say("\n")
        application.expect("running")
    stop_writers(application, site, ETCDCTL + AS_ROOT)
    assert application.end() == 0, application.text
    check_after_reboot(site, "etcd", "quorald")
    assert "hello" in site.type(AS_ALICE + "get /app/greeting")
    assert "user name is empty" in site.type("! " + ETCDCTL + "put /app/greeting anonymous")


def test_etcd_stays_read_only_if_the_machines_reboot_before_it_is_disabled(build: Any) -> None:
    site = start_both(build)
    switch(site)
    site.reboot()
    assert "corrupt" in site.type("! " + AS_ALICE + "put /app/greeting stale")
    site.type("quoralctl%s --endpoints 10.0.0.1:3379 put /app/greeting hello" % AS_ROOT)
    command = switch(site)
    command.expect("(is still running[^W]*){3}")
    site.type(block(PAGE, SWITCH, "disable") + steps(PAGE, MOVE)[-1][0])
    assert command.wait(COPY_S) == 0, command.text
    check_after_reboot(site, "quorald", "etcd")
