"""What happens to an instance when something beside it does not work: its client knows a learner, its runner is killed,
its health check takes long, its program expects no signal, the cluster is restored.

    service_run.py --server build/release/quorald --programs build/release [--part learner|killed|health|…]
"""

import os
import re
import shutil
import subprocess
import time

from harness import support
from harness.native_cluster import NativeCluster
from harness.program import WAIT_S, python_program
from services.test_services import World

TTL_S = 5
NOT_APPLIED = 7  # exit code


def run(world, name, *arguments, endpoints=None):
    """A `service run` whose errors are read as well."""
    return world.run("/bin/sh", "-c", 'exec "$@" 2>&1', "sh", world.ctl, "service", "run", "--native-endpoints=" +
                     (endpoints or world.members.native), "--name=run", "--addr=" + name, "--instance=" + name,
                     "--ttl=%d" % TTL_S, *arguments)


def names(world):
    return {kv.key.decode().rpartition("/")[2] for kv in world.keys(b"/services/run/")}


# ---- learner ----

def add_learner(members):
    """It is no member of `members`, so nobody is told of it by that."""
    learner = members.new_server("learner")
    rpc = members.rpc
    members.call(members.members[0], "Cluster/MemberAdd",
                 rpc.MemberAddRequest(peerURLs=[learner.peer_url], isLearner=True))
    initial = ",".join("%s=%s" % (m.label, m.peer_url) for m in members.members + [learner])
    learner.extra = members.flags(learner, initial, "existing") + learner.extra
    return learner.start()


def part_learner(world):
    """Whichever member its client tries first, an instance gets registered."""
    learner = add_learner(world.members)
    try:
        alone = run(world, "alone", "--", "sleep", "1000000", endpoints=learner.native)
        alone.expect("^instance alone of run is refused: etcdserver: rpc not supported for learner$")
        first = [run(world, "i%d" % i, "--", "sleep", "1000000", endpoints=learner.native + "," + world.members.native)
                 for i in range(6)]  # one of two endpoints is drawn: all six begin with the voter once in 64 runs
        for i, program in enumerate(first):
            program.expect("^i%d registered$" % i)
        holder = world.run(python_program("service_holder"), learner.native + "," + world.members.native, "run", "py",
                           "1", str(TTL_S))
        world.members.wait("all are registered", lambda: names(world) == {"i%d" % i for i in range(6)} | {"py-0"})
        holder.end()
    finally:
        learner.stop()


# ---- killed ----

def state_of(pid):
    """Of a process: "" if there is none."""
    return "".join(support.thread_states(pid)).replace("Z", "")


def part_killed(world):
    """The program of a runner that is killed ends, whether it wants to or not, before the lease does."""
    programs = {"polite": "echo $$; exec sleep 1000000",
                "deaf": "trap '' TERM; echo $$; exec sleep 1000000",  # it keeps that over exec
                "other user": "echo $$; exec setpriv --reuid=65534 sleep 1000000"}

    def outlives(name, script):
        runner = world.run(world.ctl, "service", "run", "--native-endpoints=" + world.members.native, "--name=run",
                           "--addr=a", "--ttl=%d" % TTL_S, "--", "sh", "-c", script)
        pid = int(runner.expect(r"^\d+$").group(0))
        runner.process.kill()
        begin = time.monotonic()
        world.members.wait("%s has ended" % name, lambda: not state_of(pid))
        return time.monotonic() - begin

    limit_s = TTL_S * 2 / 3
    for name, script in programs.items():
        seconds = support.within(limit_s, lambda n=name, s=script: outlives(n, s))
        if seconds > limit_s:
            support.fail("%s has ended after %.1f s" % (name, seconds))


# ---- health ----

def check_ignored(world):
    """Who starts a runner may ignore SIGCHLD, as `trap '' CHLD` does: it still hears that its program has ended."""
    runner = world.run("env", "--ignore-signal=CHLD", world.ctl, "service", "run", "--native-endpoints=" +
                       world.members.native, "--name=run", "--addr=a", "--", "sh", "-c", "exit 3")
    if runner.wait() != 3:
        support.fail("the exit code of a program is not told:\n" + runner.text)


def part_health(world):
    """A check may take longer than the pause between two; one that hangs has failed, and so has one that fails as often
    as was said."""
    check_ignored(world)

    def start(name, command, *arguments):
        return run(world, name, "--health=" + command, *arguments, "--", "sleep", "1000000")

    slow = start("slow", "sleep 1.3")
    strict = start("strict", "sleep 1.3", "--health-interval=1s")
    trouble = os.path.join(world.directory, "trouble")
    check = "test ! -e " + trouble
    patient = start("patient", check, "--health-interval=200ms", "--health-timeout=60s", "--health-retries=5")
    hanging = start("hanging", check + " || sleep 100", "--health-interval=100ms", "--health-timeout=500ms")
    strict.expect(r"^strict is not registered: the health command fails \(no end within 1s\)$")
    for program in (slow, patient, hanging):
        program.expect("registered$")
    begin = time.monotonic()
    with open(trouble, "w", encoding="ascii"):
        pass
    hanging.expect(r"^hanging is unready: the health command fails \(no end within 500ms\)$")
    patient.expect(r"^patient is unready: the health command fails \(exit status 1\)$")
    if time.monotonic() - begin < 0.8:
        support.fail("one failed check is enough, of five")
    os.unlink(trouble)
    for program in (patient, hanging):
        program.expect("is ready: the health command succeeds$")
    if "unready" in slow.read():
        support.fail("a check of 1.3 s has failed:\n" + slow.text)


# ---- signals ----

def part_signals(world):
    """A program that only reads the file of its shards is not ended by the signal that tells of them. With a trap for
    its end bash has a handler for SIGHUP, which ends it."""
    script = """trap : EXIT; until [ -s "$QUORAL_SHARDS" ]; do sleep 0.05; done
        sleep 0.5; echo alive; exec sleep 1000"""
    reader = run(world, "reader", "--shards=4", "--shards-release=1ms", "--drain=0s", "--", "bash", "-c", script)
    reader.expect("^alive$")
    reader.process.terminate()
    reader.wait()


# ---- restored ----

# Works for ever by what it has read first.
STUBBORN = """
"$CTL" get /config/value -w fields | sed -n 's/^"Revision" : //p' > "$QUORAL_APPLIED"
exec sleep 1000000
"""
STUBBORN_PYTHON = """
import sys, time, quoral
client = quoral.Client(sys.argv[1])
config = client.prefix("/config/").wait()
service = client.service("back", "a", instance="py", ttl=5, follows=[config], applies_itself=True)
service.applied(config.revision)
time.sleep(1000000)
"""


def part_restored(world):
    """The cluster is restored from a backup, whose revisions are lower. What an instance has said of the later ones
    does not count for those that get the same numbers now."""
    member, backup = world.members.members[0], os.path.join(world.directory, "backup")

    def ctl(*arguments):
        return subprocess.run([world.ctl, "--endpoints=" + member.url, *arguments], stdout=subprocess.PIPE, text=True,
                              check=False, timeout=WAIT_S)

    def write_others():
        world.keys(b"/services/back/")  # the channel is there again
        for i in range(30):
            world.members.call(member, "KV/Put", world.members.rpc.PutRequest(key=b"other%d" % i))

    ctl("put", "/config/value", "0")
    member.kill()
    shutil.copytree(member.data_dir, backup)
    member.start()
    write_others()
    program = world.run("env", "CTL=" + world.ctl, "ETCDCTL_ENDPOINTS=" + member.url, world.ctl, "service", "run",
                        "--native-endpoints=" + member.native, "--name=back", "--addr=a", "--instance=b",
                        "--ttl=%d" % TTL_S, "--follow=/config/", "--", "sh", "-c", STUBBORN)
    python_program("")  # it finds the package
    world.run("/usr/bin/python3", "-c", STUBBORN_PYTHON, member.native)
    have_reported = re.compile(r"b [1-9]\d*\npy [1-9]\d*\n")
    NativeCluster.wait("both have reported", lambda: have_reported.match(ctl("service", "applied", "back").stdout))
    member.kill()
    shutil.rmtree(member.data_dir)
    shutil.copytree(backup, member.data_dir)
    member.start()
    world.keys(b"/services/back/")
    # The value is the same, so they need not say anything again.
    NativeCluster.wait("both have reported again",
                       lambda: have_reported.match(ctl("service", "applied", "back").stdout))
    changed = ctl("put", "/config/value", "1", "--applied-by=back", "--timeout=1s")
    write_others()
    revision = changed.stdout.split()[1].rstrip(":")
    late = ctl("service", "applied", "back", "--rev=" + revision, "--timeout=2s")
    if late.returncode != NOT_APPLIED or "applied by 0 of 2" not in late.stdout:
        support.fail("they work by the old value, and have applied the new one: %s, %s" % (changed, late))
    program.process.kill()


PARTS = {"learner": part_learner, "killed": part_killed, "health": part_health, "signals": part_signals,
         "restored": part_restored}


def main():
    parser = support.arguments(__doc__)
    parser.add_argument("--programs", required=True, help="the build directory")
    parser.add_argument("--part", choices=PARTS, action="append", help="all when not given")
    options = support.parse(parser)
    directory = support.scratch("service-run", in_memory=True)
    world = World(options, directory, size=1)
    world.members.members[0].extra.append("--native-progress-interval=100ms")  # caches notice things sooner
    with world:
        for part in options.part or PARTS:
            PARTS[part](world)
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
