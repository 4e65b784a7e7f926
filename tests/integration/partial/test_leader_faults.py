"""A change of leader fails no write on a healthy member, and applies none twice.

Each writer puts its own key, so the key's version counts how often its writes were applied.
"""

import collections
import itertools
import signal
import subprocess
import time

import pytest

from harness import netns, released, support
from partial import faults, routine
from partial.clients import Recorded

ROAMING_KEY = "/roaming"
FILL_S = 0.2  # lets every writer begin a write


def wait_for_successor(members, leader):
    support.wait_until("another member leads", interval=0.1, condition=lambda: any(
        member.metric("etcd_server_is_leader") for member in members.others(leader)))


def kill(members, leader, healthy):
    leader.process.send_signal(signal.SIGSTOP)
    time.sleep(FILL_S)
    crash(members, leader, healthy)


def crash(members, leader, _healthy):
    leader.kill()
    wait_for_successor(members, leader)
    leader.start(wait=False)


def pause(members, leader, _healthy):
    with routine.paused(leader):
        wait_for_successor(members, leader)


def partition(members, leader, _healthy):
    with faults.partitioned(leader, members.others(leader)):
        wait_for_successor(members, leader)


def reset(_members, leader, healthy):
    for action in (["DROP"], ["REJECT", "--reject-with", "tcp-reset"]):
        leader.node.run("iptables", "-w", "-I", netns.CHAIN, "-s", healthy.host, "-p", "tcp", "-j", *action)
        time.sleep(FILL_S)
    leader.node.heal()


def cut_off_and_crash(members, leader, healthy):
    """The leader commits writes, but their member does not hear of that."""
    healthy.node.run("iptables", "-w", "-I", netns.CHAIN, "-s", leader.host, "-j", "DROP")
    time.sleep(FILL_S)
    crash(members, leader, healthy)
    healthy.node.heal()


FAULTS = [kill, cut_off_and_crash, pause, partition, reset, crash]


class Writers:
    """clientv3 and both libraries on a member that the faults spare, and clientv3 on all members."""

    def __init__(self, clients):
        self.clients, self.members = clients, clients.members
        self.healthy = self.members.start().wait_ready().in_role("follower")
        url = "tcp://%s:2381" % self.healthy.host
        commands = {"/app/" + name.lower(): [path, url, name, clients.ttl_s]
                    for name, path in clients.library_programs().items()}
        commands["/app/go"] = [*clients.go_command("requests", [self.healthy]), "/app/go", 20]
        commands[ROAMING_KEY] = [*clients.go_command("requests"), ROAMING_KEY, 20]
        for key, command in commands.items():
            clients.add(Recorded(key, ["put"], command, QUORAL_CREDENTIALS=str(self.members.credentials),
                                 QUORAL_NATIVE_ENDPOINTS=url, QUORAL_LEARN_ENDPOINTS="false", PUT_INTERVAL_US="20000",
                                 REQUEST_TIMEOUT_S="60"))
        self.recover()

    def recover(self):
        self.members.wait_ready()
        self.clients.wait_until_current(self.healthy)

    def other_leader(self):
        leaders = [member for member in self.members.all if member.metric("etcd_server_is_leader")]
        if leaders == [self.healthy]:
            target = self.members.insist(self.members.others(self.healthy)[0], "get", "/")["header"]["member_id"]
            self.members.ctl(self.healthy, "move-leader", "%x" % target)
            self.recover()
            return None
        return len(leaders) == 1 and leaders[0]

    def suffer(self, sequence):
        for fault in sequence:
            leader = support.wait_until("another member leads", self.other_leader)
            print("%.1f: %s %s" % (time.monotonic(), fault.__name__, leader.label))
            fault(self.members, leader, self.healthy)
            self.recover()

    def check_version(self, writer):
        kv, = self.members.insist(self.healthy, "get", writer.name)["kvs"]

        def count_puts():
            return collections.Counter("acknowledged" if put.revision else "failed" for put in writer.records("put")
                                       if put.revision <= kv["mod_revision"])

        support.wait_until("%s has a put for each of its %d versions" % (writer.name, kv["version"]),
                           lambda: count_puts().total() >= kv["version"])
        print(writer.name, "has version", kv["version"], "after", count_puts())
        assert count_puts()["acknowledged"] <= kv["version"]

    def check_values(self, key):
        """Failed writes could hide a duplicate in the version, but clientv3's values are unique."""
        kv, = self.members.insist(self.healthy, "get", key)["kvs"]
        watch = support.spawn(self.members.ctl_command([self.healthy], "watch", "--rev=1", key),
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
        assert len(set(itertools.islice(watch.stdout, 2, 3 * kv["version"], 3))) == kv["version"]
        watch.kill()

    def check(self, no_failures_since):
        for writer in self.clients.all:
            self.check_version(writer)
        self.check_values("/app/go")
        self.check_values(ROAMING_KEY)
        assert not [(writer.name, put) for writer in self.clients.all if writer.name != ROAMING_KEY
                    for put in writer.records("put", no_failures_since) if not put.revision]


@pytest.mark.parametrize("count", [2, pytest.param(100, marks=pytest.mark.hunt)])
def test_writes_survive_leader_faults(new_clients, count):
    writers = Writers(new_clients())
    began, registrations = time.monotonic(), writers.members.registrations(writers.healthy)
    writers.suffer(itertools.islice(itertools.cycle(FAULTS), count))
    writers.check(began)
    assert writers.members.registrations(writers.healthy) == registrations


@pytest.mark.hunt
@pytest.mark.parametrize("order", [list, reversed], ids=["old_leader", "old_follower"])
def test_no_write_is_applied_twice_during_an_upgrade(new_clients, order):
    clients = new_clients()
    members = clients.members
    for member in members.all:
        member.binary = released.version(released.OLDEST_LIVE).server
    writers = Writers(clients)
    for member in order([writers.healthy, *members.others(writers.healthy)]):
        member.binary = members.binary
        routine.restart(clients, member)
        writers.recover()
        upgraded = time.monotonic()
        writers.suffer(FAULTS)
    writers.check(upgraded)
