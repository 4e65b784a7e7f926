"""Clusters with --join on machines that come and go, and whose names and addresses pass from one machine to another.

An address is a network namespace of netns.py, and a machine runs in the one that it currently holds. The methods of
MachineCluster are the steps that the guides give an operator.
"""

import itertools
import os
import pathlib
import re
import signal
import subprocess
import time
import urllib.parse

import grpc

from harness import netns, support
from harness.client import Client, prefix_end, rpc
from harness.secret_cluster import CredentialCalls

TIMEOUT_S = 1  # the default election timeout
# In election timeouts. This is longer than it takes members to find a conflict and to make it permanent.
CONFLICT_TIMEOUTS = 10
CONFLICT_LINE = re.compile(r'^.*"msg":"[^"]*(?:in conflict|the conflict).*', re.M)
FORCE = "--force-new-cluster"
ONE_FOUNDER = "first list all future voters"


class Site:
    """The network that the clusters of a test share. Its names come only from each cluster's hosts file."""

    def __init__(self, network, build, directory):
        self.network, self.build, self.directory = network, build, pathlib.Path(directory)
        self.numbers = itertools.count()
        support.own_mounts()
        (self.directory / "nsswitch.conf").write_text("passwd: files\nhosts: files\n", encoding="ascii")
        subprocess.run(["mount", "--bind", self.directory / "nsswitch.conf", "/etc/nsswitch.conf"], check=True)

    def new_node(self):
        return self.network.add_node()

    def new_path(self, name):
        return self.directory / ("%d-%s" % (next(self.numbers), name))

    def new_secret(self):
        """Returns the directory with cluster.secret and root.creds."""
        keys = self.new_path("keys")
        subprocess.run([self.build.utl, "init", "--dir=%s" % keys], check=True, stdout=subprocess.DEVNULL)
        return keys


class Machine(support.Server):
    """A name, a disk and a --join list. Its address is that of `node`, which may change while it is off."""

    def __init__(self, cluster, name, node):
        super().__init__(cluster.site.build.server, str(cluster.site.new_path(cluster.label + "-" + name)), label=name)
        self.cluster, self.node, self.join, self.client = cluster, node, cluster.join, None
        self.host, self.client_port, self.peer_port = node.address, 2379, 2380
        self.url_scheme = "https" if cluster.keys else "http"

    def __repr__(self):
        return "%s at %s" % (self.label, self.host)

    def command(self, *words):
        keys = self.cluster.keys
        return ["nsenter", "--net=/proc/%d/fd/%d" % (os.getpid(), self.node.namespace), "unshare", "--mount",
                "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(self.cluster.hosts),
                self.binary, *words, "--name=" + self.label, "--data-dir=" + self.data_dir,
                "--join=" + ",".join(self.join),
                "--secret=%s/cluster.secret" % keys if keys else "--allow-open-join",
                *(["--initial-advertise-peer-urls=" + self.peer_url] if self.cluster.uses_dns else []), *self.extra]

    def run(self, *words):
        """Runs `quorald restore` or `quorald reset` with the member's flags."""
        self.node.run("ip", "link", "set", "eth0", "up")
        netns.Node.run_here(*self.command(*words))

    def start(self, timeout=support.PATIENCE_S, wait=False):
        self.node.run("ip", "link", "set", "eth0", "up")
        keys = self.cluster.keys
        self.client = Client(self, keys and CredentialCalls(self.target, keys / "root.creds"))
        return super().start(timeout, wait)

    def stop(self):
        if self.client:
            self.client.calls.close()  # it would keep connecting to the next holder of the address
        super().stop()

    def shut_down(self):
        assert self.terminate()[0] == 0, self.tail()
        self.stop()

    def power_off(self):
        """The link goes down first, so that the others see no connection close."""
        self.node.run("ip", "link", "set", "eth0", "down")
        self.stop()

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def move_to(self, node):
        self.node, self.host = node, node.address
        self.cluster.publish_names()

    def call(self, method, request):
        """Returns the response, or None if the member does not serve it now."""
        assert self.alive(), "%r has exited with %d:\n%s" % (self, self.process.returncode, self.tail())
        try:
            return self.client.call(method, request, timeout=3 * TIMEOUT_S)
        except grpc.RpcError:
            return None

    def insist(self, method, request):
        return support.wait_until("%r serves %s" % (self, method), lambda: self.call(method, request), interval=0.1)

    def put(self, key):
        self.insist("KV/Put", rpc.PutRequest(key=key))

    def keys(self):
        """All keys, by a linearizable read, except those under /, which belong to applications."""
        kvs = self.insist("KV/Range", rpc.RangeRequest(key=b"\0", range_end=prefix_end(""))).kvs
        return {kv.key for kv in kvs if not kv.key.startswith(b"/")}

    def roster(self):
        """The member list by name, by a linearizable read."""
        return {m.name: m for m in self.insist("Cluster/MemberList", rpc.MemberListRequest(linearizable=True)).members}

    def ctl(self, *words):
        keys = self.cluster.keys
        return subprocess.run([self.cluster.site.build.ctl, "--endpoints=" + self.url, *words,
                               *(["--credentials=%s/root.creds" % keys] if keys else [])],
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)

    def wait_for_report_of(self, *others):
        """Waits until the overview reports a conflict with one of the others."""
        def reports():
            overview = self.ctl("endpoint", "overview").stdout
            return any("%s at %s" % (other.label, other.peer_url) in overview for other in others)

        support.wait_until("%r reports %r" % (self, others), reports, interval=0.5)

    def conflicts(self):
        """The log lines about its own conflicts and those of others, from all its starts."""
        self.await_queued_log()
        return CONFLICT_LINE.findall(pathlib.Path(self.log_path).read_text(encoding="utf-8")) if self.starts else []


class MachineCluster:
    """An operator's view of one cluster: its machines db1, db2 and so on, and the writes that it has acknowledged.

    `keys` comes from Site.new_secret; with None, joining is open. With `uses_dns`, --join lists names that only this
    cluster's machines resolve to its addresses, and the members advertise IP addresses.
    """

    def __init__(self, site, label, size, keys, uses_dns=False):
        self.site, self.label, self.keys, self.uses_dns = site, label, keys, uses_dns
        self.hosts = site.new_path(label + "-hosts")
        self.machines, self.retired, self.join, self.voter_target = [], [], [], size
        self.acknowledged, self.unanswered, self.numbers = set(), set(), itertools.count()
        for number in range(size):
            self.add("db%d" % (number + 1))
        self.set_founders(self.machines)

    def add(self, name, node=None):
        """Returns a new machine with the current --join list. It is not started yet."""
        self.machines.append(Machine(self, name, node or self.site.new_node()))
        self.publish_names()
        return self.machines[-1]

    def retire(self, machine):
        machine.power_off()
        self.machines.remove(machine)
        self.retired.append(machine)
        self.publish_names()

    def publish_names(self):
        lines = ["127.0.0.1 localhost\n"] + ["%s %s\n" % (m.host, m.label) for m in self.machines if self.uses_dns]
        # The file is mounted, and so cannot be replaced. Without truncation, a reader never finds it empty.
        with open(os.open(self.hosts, os.O_WRONLY | os.O_CREAT), "w", encoding="ascii") as file:
            file.write("".join(lines).ljust(1000))

    def join_entry(self, machine):
        return machine.label if self.uses_dns else machine.host

    def founders(self):
        return [m for m in self.machines if self.join_entry(m) in self.join]

    def set_founders(self, founders):
        self.set_join(sorted(map(self.join_entry, founders)))

    def set_join(self, entries):
        """Edits --join on all machines, and restarts the running ones one at a time."""
        self.join = entries
        for machine in self.machines:
            is_changed, machine.join = machine.join != self.join, self.join
            if is_changed and machine.alive():
                machine.shut_down()
                machine.start().keys()

    def start(self):
        """Starts the machines that are off."""
        for machine in self.machines:
            if machine.process is None:
                machine.start()
        return self

    def shut_down(self):
        for machine in self.machines:
            machine.shut_down()

    def administer(self, *words, via=None, done=None):
        """Repeats a command while the cluster refuses it, and returns its output. `done` is an error that ends the
        attempts, usually because it shows that an earlier one worked."""
        outputs = [None]

        def succeeds():
            result = (via or self.machines[0]).ctl(*words)
            if result.stdout != outputs[-1]:
                print("quoralctl %s: %s" % (" ".join(words), result.stdout.strip()))
            outputs.append(result.stdout)
            return result.returncode == 0 or (done and done in result.stdout)

        support.wait_until("quoralctl %s succeeds" % " ".join(words), succeeds, interval=0.5)
        return outputs[-1]

    def set_voters(self, count, via=None):
        """An only founder's --join is extended just for the command, as if an earlier version had let it grow."""
        self.voter_target, entries = count, self.join
        if ONE_FOUNDER in self.administer("member", "voters", str(count), via=via, done=ONE_FOUNDER):
            self.set_founders(self.machines)
            self.administer("member", "voters", str(count), via=via)
            self.set_join(entries)

    def grow(self, size):
        while len(self.machines) < size:
            self.add("db%d" % (len(self.machines) + 1)).start()
        self.set_voters(size)
        return self.check()

    def back_up(self):
        """Returns the file and the keys in it."""
        path = str(self.site.new_path("backup.db"))
        keys = self.machines[0].keys()
        self.administer("snapshot", "save", path)
        return path, keys

    def restore(self, backup, founder, *flags):
        """Stops all members, and prepares their disks for the restored cluster."""
        path, keys = backup
        self.shut_down()
        for machine in self.machines:
            machine.run(*(["restore", path, *flags] if machine is founder else ["reset"]))
        self.acknowledged, self.unanswered, self.voter_target = set(keys), set(), len(self.join)

    def force(self, survivor):
        """Recovers from quorum loss. All members must be stopped."""
        survivor.extra.append(FORCE)
        survivor.start().keys()
        survivor.extra.remove(FORCE)
        survivor.shut_down()
        survivor.start()
        for machine in self.machines:
            if machine is not survivor:
                machine.run("reset")
        self.start()

    # ---- what must hold ----

    def write(self, machine):
        """Tries to write a new key, and returns whether the write was acknowledged."""
        key = b"%s/%d" % (self.label.encode(), next(self.numbers))
        is_acknowledged = machine.call("KV/Put", rpc.PutRequest(key=key)) is not None
        (self.acknowledged if is_acknowledged else self.unanswered).add(key)
        return is_acknowledged

    def wait_for_write(self, machine):
        support.wait_until("%r acknowledges a write" % machine, lambda: self.write(machine), interval=0.05)

    def write_for(self, timeouts, machines=None):
        """Lets this many election timeouts pass, and meanwhile tries to write through the machines in turn."""
        end = time.monotonic() + timeouts * TIMEOUT_S
        targets = itertools.cycle(self.machines if machines is None else machines)
        while time.monotonic() < end:
            for machine in itertools.islice(targets, 1):
                self.write(machine)
            time.sleep(0.2)

    def check_data(self, machines):
        """These machines form one cluster that accepts writes, has lost none, and has none of another cluster."""
        for machine in machines:
            self.wait_for_write(machine)
        for machine in machines:
            keys = machine.keys()
            assert not self.acknowledged - keys, "%r has lost acknowledged writes" % machine
            assert keys <= self.acknowledged | self.unanswered, "%r has another cluster's keys" % machine

    def check_no_conflict(self):
        for machine in self.machines + self.retired:
            assert not machine.conflicts(), "%s: %r reported a conflict" % (self.label, machine)

    def listed_addresses(self):
        return {name: urllib.parse.urlsplit(m.peerURLs[0]).hostname for name, m in self.machines[0].roster().items()}

    def is_settled(self):
        voters = {name for name, member in self.machines[0].roster().items() if not member.isLearner}
        addresses = {m.label: m.host for m in self.machines}
        return (addresses.items() <= self.listed_addresses().items() and voters <= addresses.keys()
                and len(voters) == self.voter_target)

    def check(self, allow_conflicts=False):
        """All machines serve the same data, every vote belongs to one of them, and none has reported a conflict."""
        try:
            self.check_data(self.machines)
            support.wait_until("%r are members, with %d voters" % (self.machines, self.voter_target), self.is_settled,
                               interval=0.2)
        finally:
            if not allow_conflicts:
                self.check_no_conflict()
        return self
