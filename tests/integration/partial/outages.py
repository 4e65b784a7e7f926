"""Events in which members lose their leader, and what they do to each kind of unary clientv3 call.

An event is a context manager that takes the clients. It yields the Calls that it has begun, and its fault lasts for at
least as long as its block. tests/reference/frameworks/calls.go makes the calls, and prints these records:

    prepared  a case is ready to begin; the revision is the number of cases
    attempt   an attempt has failed, and clientv3 may retry it
    call      a call has ended; the revision is 0 if it failed
"""

import base64
import collections
import contextlib
import functools
import socket
import subprocess
import time

from harness import support
from partial import faults
from partial.clients import Recorded
from partial.members import EtcdMembers
from partial.routine import paused

OUTAGE_S = 20
COPIES = 3  # calls per case, as in calls.go
SHORT_ROUNDS = 4

Case = collections.namedtuple("Case", "endpoints deadline kind")
Result = collections.namedtuple("Result", "has_succeeded name attempts seconds error")


class Calls:
    """A client with one endpoint knows `first`. Set `is_absent` if that member accepts no clients."""

    def __init__(self, clients, first, is_absent=False):
        command = clients.go_command("calls", [first, *clients.members.others(first)])
        self.program = Recorded("clientv3", [], [*command, int(is_absent)], stdin=subprocess.PIPE)
        support.wait_until("the calls are prepared", interval=0.1, condition=lambda: any(
            record.revision == number for number, record in enumerate(self.program.records("prepared"), 1)))
        self.is_absent, self.began = is_absent, None
        self.rounds = {Case(*record.detail.split()): 1 for record in self.program.records("prepared")}

    def begin(self):
        self.began = time.monotonic()
        self.program.process.stdin.write(b"\n")
        return self

    def repeat(self, case):
        self.rounds[case] += 1
        self.program.process.stdin.write(" ".join(case).encode() + b"\n")

    def results(self):
        """Maps each case to a Result for each call that has ended, in that order."""
        found = {case: [] for case in self.rounds}
        for record in self.program.records("call"):
            *case, name, attempts, error = record.detail.split(" ", 5)
            found[Case(*case)].append(
                Result(bool(record.revision), name, int(attempts), record.ended - record.began, error))
        return found

    def pending(self):
        return [case for case, results in self.results().items() if len(results) < COPIES * self.rounds[case]]

    def wait(self, *deadlines):
        support.wait_until("the calls with the deadlines %s end" % (deadlines,), interval=0.2,
                           condition=lambda: not any(case.deadline in deadlines for case in self.pending()))

    def wait_out_outage(self):
        """Returns after OUTAGE_S, as soon as the waiting writes have begun a new attempt. With etcd, a write fails if
        it is sent to the new leader just before it times out."""
        end, put = max(self.began + OUTAGE_S, time.monotonic()), Case("one", "none", "put")

        def is_over():
            if self.is_absent or put not in self.pending():
                return time.monotonic() > end
            return any(each.ended > end and each.detail == " ".join(put) for each in self.program.records("attempt"))

        support.wait_until("the outage has lasted long enough", is_over, interval=0.1)

    def successes(self):
        """Maps each case to the number of calls that have succeeded in its last round."""
        return {case: sum(result.has_succeeded for result in results[-COPIES:])
                for case, results in self.results().items()}


def wait_until_leaderless(member):
    support.wait_until(member.label + " has no leader", lambda: not member.metric("etcd_server_has_leader"),
                       interval=0.1)


@contextlib.contextmanager
def crashed(_clients, member):
    member.kill()
    yield
    member.start(wait=False)


@contextlib.contextmanager
def outage(clients, role, fault):
    survivor = clients.members.in_role(role)
    calls = Calls(clients, survivor)
    with contextlib.ExitStack() as stack:
        for member in clients.members.others(survivor):
            stack.enter_context(fault(clients, member))
        wait_until_leaderless(survivor)
        yield calls.begin()
        calls.wait_out_outage()


def listens(member):
    with socket.socket() as probe:
        return probe.connect_ex((member.host, member.peer_port)) == 0


@contextlib.contextmanager
def restart_in_partition(clients):
    victim = clients.members.in_role("follower")
    with faults.PARTITION.inject(clients, victim):
        wait_until_leaderless(victim)
        victim.kill()
        victim.start(wait=False)
        support.wait_until("the member listens", lambda: listens(victim))
        calls = Calls(clients, victim, is_absent=isinstance(clients.members, EtcdMembers))
        yield calls.begin()
        calls.wait_out_outage()
        # Two members serve, so the clients that know them must not need the end of the partition.
        support.wait_until("the calls with all endpoints end", interval=0.2,
                           condition=lambda: all(case.endpoints == "one" for case in calls.pending()))


@contextlib.contextmanager
def pause_leader(clients, role):
    """On the leader, the calls begin when it has been replaced. On a follower, they begin before the election."""
    leader = clients.members.in_role("leader")
    calls = Calls(clients, clients.members.in_role(role))

    def wait_for_successor():
        support.wait_until("another member leads", interval=0.1, condition=lambda: any(
            member.metric("etcd_server_is_leader") for member in clients.members.others(leader)))

    with paused(leader):
        if role == "leader":
            wait_for_successor()
        yield calls.begin()
        wait_for_successor()


EVENTS = {
    "both followers crash for 20 s": functools.partial(outage, role="leader", fault=crashed),
    "the leader and a follower crash for 20 s": functools.partial(outage, role="follower", fault=crashed),
    "the leader and a follower lose power for 20 s": functools.partial(outage, role="follower", fault=faults.cut_power),
    "a partitioned follower restarts": restart_in_partition,
    "the clients' member is a paused leader": functools.partial(pause_leader, role="leader"),
    "the clients' member follows a paused leader": functools.partial(pause_leader, role="follower"),
}


def add_users(members):
    """Adds the users that log in. etcd gets the authentication that --secret enables in Quoral."""
    # Quoral checks at most ten passwords of one user at once, so each deadline has its own user.
    commands = ["user add %s:password" % name for name in ("short", "long", "none")]
    if isinstance(members, EtcdMembers):
        commands += ["role add root"]
        for name in ("root", "client"):
            commands += ["user add %s --no-password" % name, "user grant-role %s root" % name]
        commands += ["auth enable"]
    for command in commands:
        done = members.ctl(members.in_role("leader"), "--command-timeout=%ds" % support.PATIENCE_S, *command.split())
        assert done.returncode == 0, done.stderr


def check_applied_once(members, results):
    kvs = members.insist(members.all[0], "get", "--prefix", "/new/").get("kvs", [])
    versions = {base64.b64decode(kv["key"]).decode().split("/")[2]: kv["version"] for kv in kvs}
    for case in results:
        for result in results[case]:
            version = versions.get(result.name, 0)
            assert version <= 1 and "applied twice" not in result.error, ("a write was applied twice", case, result)
            if result.has_succeeded and case.kind in ("put", "hasleader-put", "txn", "lock", "campaign"):
                assert version, ("an acknowledged write is missing", case, result)


def run_event(clients, event, goals=None):
    """Starts the cluster, runs the event, and returns its Calls when all have ended.

    `goals` maps cases to numbers of successes. A short deadline leaves only half a second for a failover, which a busy
    machine can miss. So a case with a short deadline gets a few rounds to reach its goal, all during the fault.
    """
    members = clients.members
    for member in members.all:
        member.extra.append("--bcrypt-cost=4")  # on a busy machine, the logins would otherwise time out
    add_users(members.start().wait_ready())
    with event(clients) as calls:
        calls.wait("short")
        for _ in range(SHORT_ROUNDS - 1):
            for case, count in calls.successes().items():
                if case.deadline == "short" and count < (goals or {}).get(case, 0):
                    calls.repeat(case)
            calls.wait("short")
    members.wait_ready()
    calls.wait("long", "none")
    check_applied_once(members, calls.results())
    return calls
