"""docs/migrating.md, followed on three machines with an etcd each: its commands are run as they stand there.

    migrating.py --server build/release/quorald --programs build/release

The machines share a network of their own, with the page's addresses. What the page calls a service is started and
stopped by this program.
"""

import os
import re
import shutil
import subprocess
import sys

from harness import support
from backup.test_quoralutl import History
from deployment.test_readme import commands, enter_world, sections

PAGE = os.path.join(support.ROOT, "docs", "migrating.md")
MEMBERS = ",".join("m%d=http://10.0.0.%d:2380" % (i, i) for i in (1, 2, 3))


class Service(support.Server):
    """etcd or quorald, as a unit file starts it."""

    def __init__(self, machine, binary, data_dir):
        super().__init__(binary, data_dir)
        self.host, self.client_port, self.peer_port = machine.address, 2379, 2380
        self.extra = ["--name=" + machine.name, "--initial-cluster=" + MEMBERS, "--advertise-client-urls=" + self.url,
                      "--initial-advertise-peer-urls=" + self.peer_url]


class Machine:
    def __init__(self, options, directory, number):
        _, etcd, _ = support.reference()
        self.name, self.address = "m%d" % number, "10.0.0.%d" % number
        self.directory = os.path.join(directory, self.name)
        self.shared = directory
        os.mkdir(self.directory)
        # etcd's own tools, where both have one of that name.
        path = ":".join([os.path.dirname(etcd), os.path.abspath(options.programs), os.environ["PATH"]])
        self.environment = dict(os.environ, PATH=path, ETCDCTL_ENDPOINTS=self.address + ":2379",
                                ETCDCTL_COMMAND_TIMEOUT="60s")
        self.services = {"etcd": Service(self, etcd, self.here("/var/lib/etcd")),
                         "quorald": Service(self, options.server, self.here("/var/lib/quoral"))}

    def here(self, text):
        """The paths that the machine has for itself, and the one of the file that is copied."""
        return re.sub("/var/lib|/tmp", lambda place: self.shared if place.group() == "/tmp" else self.directory, text)

    def run(self, command):
        """Returns what it prints."""
        own, cluster, others = command.partition(" --initial-cluster ")
        own = re.sub(r"\bm1\b", self.name, own).replace("10.0.0.1", self.address)
        service = re.fullmatch("systemctl (start|stop) (etcd|quorald)", own)
        if service and service.group(1) == "start":
            self.services[service.group(2)].start(wait=False)
            return ""
        if service:
            self.services[service.group(2)].terminate()
            return ""
        done = subprocess.run(["bash", "-c", self.here(own + cluster + others)], stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, env=self.environment, timeout=120, check=False)
        if done.returncode != 0:
            support.fail("%s\nended with %d and printed\n%s" % (command, done.returncode, done.stdout))
        return done.stdout

    def wait_ready(self):
        for service in self.services.values():
            if service.process:
                service.wait_ready(60)


def follow(machines, before, text):
    """A block of commands; returns what they print."""
    printed = []
    where = machines if "each machine" in before.rsplit("\n\n", 2)[-2] else machines[:1]
    for machine in where:
        printed += [machine.run(command) for command in commands(text)]
    for machine in where:
        machine.wait_ready()
    return printed


def hashes(printed):
    """Hash and revision, however they are shown."""
    found = set()
    for line in "".join(printed).splitlines():
        match = re.fullmatch(r"(?:10\.0\.0\.\d:2379, |http://10\.0\.0\.\d:2379, )?(\d+), (\d+)(?:, \d+)?", line)
        if match:
            found.add(match.groups())
    return found


def main():
    parser = support.arguments(__doc__.split("\n\n", maxsplit=1)[0])
    parser.add_argument("--programs", required=True, help="the build directory")
    parser.add_argument("--inside", action="store_true", help="this process is in a network of its own already")
    options = support.parse(parser)
    support.reference_etcdutl()
    if not options.inside:
        enter_world()
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for host in "123":
        subprocess.run(["ip", "address", "add", "10.0.0.%s/24" % host, "dev", "lo"], check=True)
    directory = support.scratch("migrating")
    machines = [Machine(options, directory, number) for number in (1, 2, 3)]
    try:
        for machine in machines:
            machine.run("systemctl start etcd")
        for machine in machines:
            machine.wait_ready()
        History(machines[0].services["etcd"], 1).write(500)
        count = 0
        for heading, blocks in sections(PAGE):
            printed = []
            for before, _, text in blocks:
                printed += follow(machines, before, text)
                count += 1
            if len(hashes(printed)) != 1:
                support.fail("%s: hashes differ:\n%s" % (heading, "".join(printed)))
        support.count("migrating.md: %d pieces do what it says" % count)
    finally:
        for machine in machines:
            for service in machine.services.values():
                service.stop()
        shutil.rmtree(directory)


if __name__ == "__main__":
    sys.exit(main())
