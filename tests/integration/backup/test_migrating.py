"""Follows docs/guides/migrating.md on three simulated machines, running its commands exactly as they are printed.

The machines share a network namespace that has the page's addresses. The test stands in for systemctl.
"""

import os
import re
import shlex
import subprocess

import pytest

from harness import support
from harness.cluster import TIMING
from harness.manual import commands, sections
from harness.stores import History

PAGE = os.path.join(support.ROOT, "docs", "guides", "migrating.md")
MEMBERS = ",".join("m%d=http://10.0.0.%d:2380" % (i, i) for i in (1, 2, 3))


class Service(support.Server):
    """etcd or quorald, as a unit file starts it."""

    def __init__(self, machine, binary, data_dir):
        super().__init__(binary, data_dir, label="%s of %s" % (os.path.basename(binary), machine.name))
        self.host, self.client_port, self.peer_port = machine.address, 2379, 2380
        is_etcd = data_dir.endswith("etcd")
        members = ["--initial-cluster=" + MEMBERS] if is_etcd else ["--join=" + MEMBERS, "--allow-open-join"]
        self.extra = ["--name=" + machine.name, *members, "--advertise-client-urls=" + self.url,
                      "--initial-advertise-peer-urls=" + self.peer_url, *TIMING]


class Machine:
    def __init__(self, build, directory, number):
        _, etcd, _ = support.reference()
        self.name, self.address = "m%d" % number, "10.0.0.%d" % number
        self.directory = os.path.join(directory, self.name)
        self.shared = directory
        os.mkdir(self.directory)
        # etcd's tools come first, because the build has programs of the same names.
        path = ":".join([os.path.dirname(etcd), build.programs, os.environ["PATH"]])
        patience = "%ds" % support.PATIENCE_S
        self.environment = dict(os.environ, PATH=path, ETCDCTL_ENDPOINTS=self.address + ":2379",
                                ETCDCTL_COMMAND_TIMEOUT=patience, ETCDCTL_DIAL_TIMEOUT=patience)
        self.services = {"etcd": Service(self, etcd, self.here("/var/lib/etcd")),
                         "quorald": Service(self, build.server, self.here("/var/lib/quoral"))}

    def here(self, text):
        """Maps /var/lib to this machine's directory. /tmp is shared, which replaces copying the snapshot."""
        return re.sub("/var/lib|/tmp", lambda place: self.shared if place.group() == "/tmp" else self.directory, text)

    def run(self, command):
        """Returns the output."""
        own, cluster, others = command.partition(" --initial-cluster ")
        own = re.sub(r"\bm1\b", self.name, own).replace("10.0.0.1", self.address)
        service = re.fullmatch("systemctl (start|stop)(?: --no-block)? (etcd|quorald)", own)
        if service and service.group(1) == "start":
            self.services[service.group(2)].start(wait=False)
            return ""
        if service:
            self.services[service.group(2)].terminate()
            return ""
        line = self.here(own + cluster + others)
        if line.startswith("quorald "):  # the flags stand in for /etc/quoral/quorald.yaml
            line += " " + shlex.join(self.services["quorald"].command()[1:])
        done = subprocess.run(["bash", "-c", line], stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, env=self.environment, check=False)
        assert done.returncode == 0, "%s printed:\n%s" % (command, done.stdout)
        return done.stdout

    def wait_ready(self):
        for service in self.services.values():
            if service.process:
                service.wait_ready(support.PATIENCE_S)


def follow(machines, text):
    """Runs a block of commands on these machines, and returns the output."""
    printed = "".join(machine.run(command) for machine in machines for command in commands(text))
    for machine in machines:
        machine.wait_ready()
    return printed


def hashes(printed):
    """The distinct pairs of hash and revision in the output of any of the tools."""
    return set(re.findall(r"^(?:(?:http://)?10\.0\.0\.\d:2379, )?(\d+), (\d+)(?:, \d+)?$", printed, re.M))


@pytest.mark.long
def test_from_etcd_to_quoral_and_back(network, build, directory, seed):
    support.reference_etcdutl()
    network.add_addresses("10.0.0.1/24", "10.0.0.2/24", "10.0.0.3/24")
    machines = [Machine(build, directory, number) for number in (1, 2, 3)]
    follow(machines, "systemctl start etcd")
    History(machines[0].services["etcd"], seed).write(200)
    for heading in ("Migrate with a snapshot", "Migrate back to etcd"):
        blocks = dict(sections(PAGE))[heading]
        printed = "".join(follow(machines if "each machine" in before.rsplit("\n\n", 2)[-2] else machines[:1], text)
                          for before, _, text in blocks)
        assert len(hashes(printed)) == 1, "%s:\n%s" % (heading, printed)
