"""`--applied-by`: when it ends well, no instance works by anything older, nor will one that comes back; with a leader
that is killed, and instances that are stopped for so long that their leases end.

    applied.py --server build/release/quorald --programs build/release
    … --many 10000      # only measures how long so many take, and what that costs the members
"""

import json
import os
import re
import shutil
import signal
import subprocess
import time

from harness import support
from harness.native_cluster import NativeCluster
from harness.program import Program, python_program

TTL_S = 5
PROCESSES, EACH = 3, 10
ROUNDS = 5  # of --many
NOT_APPLIED = 7  # exit code: written, and not applied by all
# A program that knows nothing of Quoral but how to read a key. It reports the revision that it has read.
SHELL = """
while value=$("$CTL" get /config/value -w fields); do
    echo "$value" | sed -n 's/^"Revision" : //p' > "$QUORAL_APPLIED"
    echo "$value" | sed -n 's/^"Value" : "\\(.*\\)"/shell \\1/p'
    sleep 0.2
done
"""


class World:
    """A cluster, and a service whose instances work by the number in /config/value."""

    def __init__(self, options, directory):
        self.options = options
        self.members = NativeCluster(options.server, directory).start()
        self.members.leader()
        self.ctl = os.path.join(options.programs, "quoralctl")
        self.number = 0
        self.expect_ctl(0, "put", "/config/value", "0")
        follower = os.path.join(options.programs, "tests/integration/service_follower")
        follower = python_program("service_follower") if options.python else follower
        self.followers = [Program(follower, self.members.native, "work", "f%d" % i, str(EACH), str(TTL_S))
                          for i in range(PROCESSES)]
        self.shell = Program(self.ctl, "service", "run", "--native-endpoints=" + self.members.native, "--name=work",
                             "--addr=s:1", "--instance=shell", "--ttl=%d" % TTL_S, "--follow=/config/", "--drain=0s",
                             "--", "setpriv", "--pdeathsig", "KILL", "sh", "-c", SHELL,
                             CTL=self.ctl, ETCDCTL_ENDPOINTS=self.endpoints)

    @property
    def endpoints(self):
        return ",".join(m.url for m in self.members.members)

    def run(self, *arguments):
        return self.expect_ctl(0, *arguments)

    def expect_ctl(self, code, *arguments, said=""):
        done = subprocess.run([self.ctl, "--endpoints=" + self.endpoints, *arguments], stdout=subprocess.PIPE,
                              input=said, text=True, check=False, timeout=60)
        if done.returncode != code:
            support.fail("%s: exit code %d instead of %d: %s" % (arguments, done.returncode, code, done.stdout))
        return done.stdout

    def change(self, code=0, timeout="40s"):
        """Writes the next number and waits for everybody."""
        self.number += 1
        return self.expect_ctl(code, "put", "/config/value", str(self.number), "--applied-by=work",
                               "--timeout=" + timeout)

    def check(self, followers):
        """None of these may work by an older number."""
        for program in followers:
            program.say("\n")
        for program in followers:
            number = int(program.expect(r"^works by (\d+)$").group(1))
            if number < self.number:
                support.fail("%d was applied by all, and somebody works by %d" % (self.number, number))

    def ready(self):
        request = self.members.rpc.RangeRequest(key=b"/services/work/", range_end=b"/services/work0")
        member = next(m for m in self.members.members if m.alive())
        answer = self.members.rpc.RangeResponse.FromString(self.members.call(member, "KV/Range", request))
        return sum(json.loads(kv.value)["state"] == "ready" for kv in answer.kvs)

    def leads(self, member):
        return member.alive() and self.members.status(member).leader == self.members.id_of(member)

    def stop(self):
        for program in [*self.followers, self.shell]:
            program.process.kill()
            program.process.wait()
        self.members.stop()


def equal(got, expected):
    if not re.fullmatch(expected, got):
        support.fail("got %r, expected %r" % (got, expected))


def test_changes(world):
    everybody = PROCESSES * EACH + 1
    NativeCluster.wait("all are registered", lambda: world.ready() == everybody)
    slowest = 0
    for _ in range(3):
        begin = time.monotonic()
        equal(world.change(), r"revision \d+: applied by %d of %d\n" % (everybody, everybody))
        slowest = max(slowest, time.monotonic() - begin)
        world.check(world.followers)
        world.shell.expect("^shell %d$" % world.number)
    equal(world.expect_ctl(NOT_APPLIED, "put", "/other", "x", "--applied-by=work"),
          r"revision \d+: applied by 0 of %d; f0-0 does not follow what has changed, .* and %d more\n" % (
              everybody, everybody - 5))
    return slowest


def test_other_writes(world):
    """Transactions and deletions are waited for as well, and a revision alone."""
    world.number += 1
    equal(world.expect_ctl(0, "txn", "--applied-by=work", said="\nput /config/value %d\n\n\n" % world.number),
          r"SUCCESS\n\nOK\nrevision \d+: applied by (\d+) of \1\n")
    world.check(world.followers)
    equal(world.expect_ctl(0, "del", "--prefix", "/config/none", "--applied-by=work"),
          r"0\nrevision \d+: applied by (\d+) of \1\n")
    revision = int(re.search('"Revision" : ([0-9]+)', world.run("get", "x", "-w=fields")).group(1))
    said = json.loads(world.run("service", "applied", "work", "--rev=%d" % revision, "-w=json"))
    if not said["applied"] or min(one["revision"] for one in said["instances"]) < revision:
        support.fail("not applied by all: %s" % said)


def test_unfinished(world):
    """A number without an end may be the beginning of another one. It does not count, and that is said."""
    program = Program("sh", "-c", 'exec "$@" 2>&1', "sh", world.ctl, "service", "run", "--name=unfinished",
                      "--native-endpoints=" + world.members.native, "--addr=s:1", "--drain=0s", "--follow=/config/",
                      "--", "setpriv", "--pdeathsig", "KILL", "sh", "-c",
                      "printf 7 > \"$QUORAL_APPLIED\"; exec sleep 60")
    program.expect('has written "7" into QUORAL_APPLIED without a line break')
    program.process.kill()
    program.process.wait()


def test_leader_killed(world):
    """While everybody reports."""
    leader = world.members.leader()
    world.followers[0].signal(signal.SIGSTOP)  # so that it cannot end before
    waiting = subprocess.Popen(
        [world.ctl, "--endpoints=" + leader.url + "," + world.endpoints, "put", "/config/value",
         str(world.number + 1), "--applied-by=work", "--timeout=40s"], stdout=subprocess.PIPE, text=True)
    NativeCluster.wait("it is written", lambda: '"Value" : "%d"' % (world.number + 1) in world.run(
        "get", "/config/value", "-w=fields"))
    leader.kill()
    NativeCluster.wait("another one leads", lambda: any(
        world.leads(m) for m in world.members.members if m is not leader))
    world.followers[0].signal(signal.SIGCONT)
    output, _ = waiting.communicate(timeout=60)
    equal(output, r"revision \d+: applied by (\d+) of \1\n")
    world.number += 1
    world.check(world.followers)
    leader.start()
    world.change()
    world.check(world.followers)


def test_paused(world):
    """It is waited for until its lease has ended. When it comes back, it begins with what is newer."""
    NativeCluster.wait("all are registered", lambda: world.ready() == PROCESSES * EACH + 1)
    paused, others = world.followers[0], world.followers[1:]
    paused.read()
    paused.seen = len(paused.text)
    paused.signal(signal.SIGSTOP)
    equal(world.change(NOT_APPLIED, "2s"),
          r"revision \d+: applied by \d+ of \d+; f0-0 (is still at \d+|has expired lately), .*\n")
    equal(world.change(), r"revision \d+: applied by (\d+) of \1\n")
    world.check(others)
    paused.signal(signal.SIGCONT)
    for _ in range(EACH):
        number = int(paused.expect(r"^registered \S+ (\d+)$").group(1))
        if number < world.number:
            support.fail("%d was applied by all, and an instance comes back with %d" % (world.number, number))


def test_most_paused(world):
    """Those are suspect, and given work again as soon as they go on: that is no yes."""
    paused = world.followers[1:]
    for program in paused:
        program.signal(signal.SIGSTOP)
    NativeCluster.wait("their leases have ended", lambda: world.ready() == EACH + 1)
    said = world.change(NOT_APPLIED, "2s")
    equal(said, r"revision \d+: applied by \d+ of %d; .* and \d+ more\n" % (PROCESSES * EACH + 1))
    # Only the first few are named, and those that run may take longer than two seconds.
    again = ("service", "applied", "work", "--rev=" + said.split()[1].rstrip(":"), "--timeout=100ms")
    NativeCluster.wait("only the paused ones are missing", lambda: "applied by %d of %d; f1-0 has expired lately, " % (
        EACH + 1, PROCESSES * EACH + 1) in world.expect_ctl(NOT_APPLIED, *again))
    for program in paused:
        program.signal(signal.SIGCONT)
    equal(world.change(), r"revision \d+: applied by %d of %d\n" % ((PROCESSES * EACH + 1,) * 2))
    world.check(world.followers)


def test_compacted(world):
    """Somebody may have expired in what is compacted, and still be given work: that is no yes either."""
    said = world.run("put", "/other", "x", "-w=json")
    revision = json.loads(said)["header"]["revision"]
    world.run("compaction", str(revision))
    equal(world.change(NOT_APPLIED, "2s"),
          r"revision \d+: applied by .*; it is not known who has expired lately, as revision %d is compacted\n"
          % revision)


def test_no_instances(world):
    """A mistyped name is no yes."""
    equal(world.expect_ctl(NOT_APPLIED, "put", "/other", "x", "--applied-by=wrok"),
          r"revision \d+: written, but service wrok has no instances\n")
    equal(world.expect_ctl(NOT_APPLIED, "service", "applied", "wrok", "--rev=1"),
          r"revision 1: service wrok has no instances\n")
    world.expect_ctl(0, "put", "/other", "x", "--applied-by=wrok", "--allow-no-instances")


def cpu_s(members):
    """That the processes of these members have used."""
    ticks = 0
    for member in members:
        with open("/proc/%d/stat" % member.process.pid, encoding="ascii") as stat:
            ticks += sum(int(n) for n in stat.read().rsplit(")", 1)[1].split()[11:13])
    return ticks / os.sysconf("SC_CLK_TCK")


def measure(options, directory):
    """A change that many instances follow: the median of some rounds, on an idle machine."""
    members = NativeCluster(options.server, directory).start()
    load = Program(os.path.join(options.programs, "tests/bench/applied_load"), members.native, "many",
                   str(options.many // EACH), str(EACH))
    try:
        load.expect("^registered$", 120)
        rounds = []
        for number in range(ROUNDS):
            begin, before = time.monotonic(), cpu_s(members.members)
            done = subprocess.run([os.path.join(options.programs, "quoralctl"), "--endpoints=" + members.members[0].url,
                                   "put", "/config/value", str(number), "--applied-by=many", "--timeout=60s"],
                                  stdout=subprocess.PIPE, text=True, check=False)
            equal(done.stdout, r"revision \d+: applied by %d of %d\n" % (options.many, options.many))
            rounds.append((time.monotonic() - begin, cpu_s(members.members) - before))
        took, cpu = sorted(rounds)[ROUNDS // 2]
        print("%d instances: applied by all after %.2f s, %.0f us of the members' CPU for each" % (
            options.many, took, cpu / options.many * 1e6))
    finally:
        load.process.kill()
        load.process.wait()
        members.stop()


def main():
    parser = support.arguments(__doc__.split("\n\n")[0])
    parser.add_argument("--programs", required=True, help="the build directory")
    parser.add_argument("--python", action="store_true", help="the instances are of the Python client")
    parser.add_argument("--many", type=int, help="measure with so many instances, a multiple of %d" % EACH)
    options = support.parse(parser)
    directory = support.scratch("applied", in_memory=True)
    if options.many:
        measure(options, directory)
        shutil.rmtree(directory, ignore_errors=True)
        return
    world = World(options, directory)
    try:
        slowest = test_changes(world)
        test_other_writes(world)
        test_unfinished(world)
        test_paused(world)
        test_most_paused(world)
        test_no_instances(world)
        test_leader_killed(world)
        test_compacted(world)
    finally:
        world.stop()
        shutil.rmtree(directory, ignore_errors=True)
    support.count("%d instances follow a key: all had applied each change after %.2f s at most; a leader was killed, "
                  "and some instances, then most, were paused for longer than their leases" % (
                      PROCESSES * EACH + 1, slowest))


if __name__ == "__main__":
    main()
