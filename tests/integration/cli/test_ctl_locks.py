"""quoralctl's commands that hold something or look after a cluster: lock, elect, alarm, defrag, check.

    ctl_locks.py --server build/release/quorald --ctl build/release/quoralctl

Each command line runs with etcdctl and with quoralctl against the reference, and with quoralctl against the server
under test. What all three print must be the same, but for ids, revisions and times. Then both tools compete for one
lock.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
import urllib.request

from harness import support

rpc, _ = support.load_messages()

PATIENCE_S = support.PATIENCE_S
FORMATS = ("simple", "fields", "json", "protobuf")
SHELL = ("--", "sh", "-c")
# What is in the answer of a server that has no alarms yet is the business of other tests.
NOSPACE = rpc.AlarmRequest(action=rpc.AlarmRequest.ACTIVATE, memberID=7, alarm=1)


def mask(data):
    """Bytes, since -w protobuf has them; what may differ is replaced."""
    data = b"\n".join(line for line in data.split(b"\n") if not line.startswith((b'{"level"', b"Warning: ")))
    data = re.sub(rb"took [0-9.]+(\xc2\xb5s|[nmu]?s)", b"took T", data)
    data = re.sub(rb'("Lease" : |"lease":|"\w*(?:[Rr]evision|raft_term|RaftTerm)" ?: ?)\d+', rb"\1N", data)
    data = re.sub(rb'"key":"[^"]*"', b'"key":K', data)  # base64 of an id
    data = re.sub(rb"/[0-9a-f]{12,16}\b", b"/ID", data)
    data = re.sub(rb"127\.0\.0\.1:\d+", b"ENDPOINT", data)
    return re.sub(rb"(memberID:\d+) +", rb"\1 ", data)  # Go's library puts one blank or two


class Tool:
    def __init__(self, path, server):
        self.path, self.server = path, server

    def start(self, *args, **more):
        return subprocess.Popen([self.path, "--endpoints=" + self.server.target, *args], bufsize=0,
                                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, **more)

    def run(self, args, number=None, printed=True):
        """(exit code, stdout, stderr). A signal comes when something has been printed, or else when the command waits
        for what the server streams."""
        before = self.streams()
        process = self.start(*args)
        first = b""
        if number is not None and printed:
            first = process.stdout.read(65536)
        elif number is not None:
            end = time.monotonic() + PATIENCE_S
            while self.streams() == before and time.monotonic() < end:
                time.sleep(0.01)
        if number is not None:
            process.send_signal(number)
        try:
            out, err = process.communicate(timeout=PATIENCE_S)
        except subprocess.TimeoutExpired:
            process.kill()
            support.fail("%s %s does not end" % (self.path, " ".join(args)))
        out = first + out
        if "protobuf" in args and process.returncode == 0:
            return 0, self.message(args, out), mask(err)
        return process.returncode, mask(out), mask(err)

    def streams(self):
        """How many calls with a stream the server has had."""
        with urllib.request.urlopen(self.server.url + "/metrics", timeout=PATIENCE_S) as page:
            lines = page.read().decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines
                   if line.startswith("grpc_server_started_total") and '_stream"' in line)

    @staticmethod
    def message(args, out):
        """Without what differs."""
        if args[0] == "alarm":
            answer = rpc.AlarmResponse.FromString(out)
            answer.ClearField("header")
            return str(answer)
        answer = rpc.RangeResponse.FromString(out)
        return [(kv.key.split(b"/")[0], kv.value, kv.version) for kv in answer.kvs]


def steps():
    """(arguments, signal, whether it comes when something is printed)"""
    yield from (((line,), None, True) for line in ("lock", "elect"))
    for words in ("lock a true", "lock a no-such-program", "lock a /no/such/program", "lock --ttl=0 a true",
                  "elect a", "elect a b c", "elect -l a b", "alarm list x", "alarm disarm x", "alarm list",
                  "defrag", "check perf --load=zz", "check datascale --load=zz"):
        yield words.split(), None, True
    for script in ("echo $ETCD_LOCK_KEY; exit 3", "kill -9 $$",
                   "cat; echo err >&2; test $ETCD_LOCK_REV -gt 1 && echo yes"):
        yield ("lock", "a", *SHELL, script), None, True
    # The command decides when it ends, and the lock is held until then.
    yield ("lock", "a", *SHELL, "echo begun; sleep 0.3; echo goes on"), signal.SIGTERM, True
    for form in FORMATS:
        yield ("lock", "l" + form, "-w", form), signal.SIGINT, True
        yield ("elect", "e" + form, "v", "-w", form), signal.SIGTERM, True
        yield ("elect", "-l", "nobody", "-w", form), signal.SIGINT, False
    yield ("elect", "-l", "nobody", "-w", "table"), signal.SIGINT, False


def compare(name, results):
    if all(result == results[0] for result in results[1:]):
        return 0
    print("DIFFERENT: %s" % (name,))
    for who, result in zip(("etcdctl at etcd", "quoralctl at etcd", "quoralctl at the server"), results):
        print("    %-24s %s" % (who, result))
    return 1


def compare_alarms(reference_tools):
    """With alarms that are raised, which the reference can do."""
    differences = 0
    calls = support.Calls(reference_tools[0].server.target)
    for form in FORMATS:
        for command in ("list", "disarm", "disarm"):
            results = []
            for tool in reference_tools:
                if command == "list" or not results:
                    calls.unary("etcdserverpb.Maintenance/Alarm")(NOSPACE.SerializeToString())
                if command == "disarm" and results:
                    calls.unary("etcdserverpb.Maintenance/Alarm")(NOSPACE.SerializeToString())
                results.append(tool.run(("alarm", command, "-w", form)))
            differences += compare(("alarm", command, form), results)
    calls.close()
    return differences


def check_load(tool, defragments):
    """A short load; whether this machine is fast enough does not matter here."""
    args = ["check", "perf", "--duration=2s", "--auto-compact"] + ["--auto-defrag"] * defragments
    code, out, err = tool.run(args)
    lines = out.decode().splitlines()
    wanted = [r"Compacting with revision \d+", r"Compacted with revision \d+"]
    wanted += [r'Defragmenting "ENDPOINT"', r'Defragmented "ENDPOINT"'] * defragments
    wanted += [r"(PASS: Throughput is|FAIL: Throughput too low:) \d+ writes/s",
               r"PASS: Slowest request took T|Slowest request took too long: \d+\.\d{6}s",
               r"(PASS: Stddev is|Stddev too high:) \d+\.\d{6}s", r"PASS|FAIL"]
    if len(lines) != len(wanted) or not all(re.fullmatch(w, line) for w, line in zip(wanted, lines)) or \
            code != (lines[-1] == "FAIL") or err:
        support.fail("check perf: %s %s %s" % (code, out, err))
    writes = int(re.search(r"(\d+) writes/s", out.decode()).group(1))
    if not 1 < writes <= 160:
        support.fail("check perf --load=s writes %d times a second" % writes)
    left = tool.run(("get", "/etcdctl-check-perf/", "--prefix", "--keys-only"))
    if left[1]:
        support.fail("check perf leaves keys behind: %s" % left[1][:200])
    tool.run(("put", "/etcdctl-check-perf/mine", "x"))
    code, _, err = tool.run(("check", "perf", "--duration=1s"))
    if code != 3 or b"has keys" not in err:
        support.fail("check perf with keys of somebody else: %s %s" % (code, err))


def compete(tools, directory, rounds):
    """Commands that run under one lock never overlap, whichever tool has started them; some of these are killed."""
    log = os.path.join(directory, "log")
    script = "echo begin $$ >> %s; sleep 0.02; echo end $$ >> %s" % (log, log)

    def work(tool, number):
        for i in range(rounds):
            # Long enough that who is kept from working for some seconds still has its lease.
            process = tool.start("lock", "--ttl=5", "race", *SHELL, script, start_new_session=True)
            if i % 4 == 3 and number < 4:  # at about the same time, since each keeps the others waiting
                time.sleep(0.05)
                os.killpg(process.pid, signal.SIGKILL)
            process.communicate(timeout=4 * PATIENCE_S)

    threads = [threading.Thread(target=work, args=(tool, i)) for i, tool in enumerate(tools)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    with open(log, encoding="ascii") as f:
        lines = [line.split() for line in f]
    running = None
    ended = 0
    for what, pid in lines:
        if what == "end" and pid != running:
            support.fail("%s ended while %s held the lock" % (pid, running))
        ended += what == "end"
        running = pid if what == "begin" else None
    if not ended:
        support.fail("nothing has run under the lock")
    return ended


def check_lost(tool, directory):
    """A command goes on when its lease has ended, and quoralctl waits for its end without working."""
    gate = os.path.join(directory, "gate")
    os.mkfifo(gate)
    process = tool.start("lock", "--ttl=2", "lost", *SHELL, "echo $ETCD_LOCK_KEY; cat %s; sleep 3; exit 3" % gate)
    lease = process.stdout.readline().decode().strip().rpartition("/")[2]
    if tool.run(("lease", "revoke", lease))[0] != 0:
        support.fail("the lease of a lock cannot be revoked: %s" % lease)
    with open(gate, "wb"):
        pass
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    worked = usage.ru_utime + usage.ru_stime
    if process.returncode != 3 or worked > 0.3:
        support.fail("a lock that is lost under its command: exit code %d, %g s of CPU" % (process.returncode, worked))
    process.communicate()


STUBBORN = "trap 'echo told' TERM; echo $$ $QUORAL_LOCK_TOKEN; while :; do sleep 0.1; done"
STRICT = ("lock", "--ttl=3", "--stop-when-lost")


def without_its_server(tool):
    """A command is asked to end before its lease may, and ended when it does not listen, after so many seconds; others
    see its --value, and it knows the lock's fencing token."""
    name = "strict%d" % time.monotonic_ns()
    frozen = tool.start(*STRICT, name + "-frozen", *SHELL, STUBBORN)
    of_frozen = int(frozen.stdout.readline().split()[0])
    process = tool.start(*STRICT, "--value=me", name, *SHELL, STUBBORN)
    pid, token = process.stdout.readline().decode().split()
    code, out, _ = tool.run(("get", name + "/", "--prefix", "--print-value-only"))
    created = re.search(r'"CreateRevision" : (\d+)', subprocess.run(
        [tool.path, "--endpoints=" + tool.server.target, "get", name + "/", "--prefix", "-w", "fields"],
        stdout=subprocess.PIPE, text=True, check=True).stdout).group(1)
    if (code, out, token) != (0, b"me\n", created):
        support.fail("lock --value: %s %s, token %s of %s" % (code, out, token, created))
    frozen.send_signal(signal.SIGSTOP)  # as Ctrl-Z does, which does not reach the command
    tool.server.pause()
    begin = time.monotonic()
    if process.stdout.readline() != b"told\n":
        support.fail("a command is not asked to end before its lease does")
    while os.path.exists("/proc/" + pid):
        time.sleep(0.01)
    while support.thread_states(of_frozen) - {"Z"} and time.monotonic() < begin + PATIENCE_S:
        time.sleep(0.01)
    took = time.monotonic() - begin
    tool.server.process.send_signal(signal.SIGCONT)
    frozen.send_signal(signal.SIGCONT)
    if frozen.communicate(timeout=PATIENCE_S)[0] != b"told\n":
        support.fail("a command is not asked to end while quoralctl is stopped")
    _, err = process.communicate(timeout=PATIENCE_S)
    if process.returncode == 0 or b"killed" not in err or b"could not be renewed" not in err:
        support.fail("a command whose lease could not be renewed: %d %s" % (process.returncode, err))
    return took


def without_quoralctl(tool):
    """The same when quoralctl is killed."""
    process = tool.start(*STRICT, "strict%d" % time.monotonic_ns(), *SHELL, STUBBORN)
    pid = int(process.stdout.readline().split()[0])
    process.kill()
    begin = time.monotonic()
    while support.thread_states(pid) - {"Z"}:  # perhaps nobody takes note of its end
        time.sleep(0.01)
    took = time.monotonic() - begin
    if process.stdout.read() != b"told\n":
        support.fail("a command is not asked to end when quoralctl is gone")
    process.communicate()
    return took


def check_stopped(tool):
    """--stop-when-lost"""
    for limit_s, measure in ((3.5, without_its_server), (2, without_quoralctl)):
        took = support.within(limit_s, lambda m=measure: m(tool))
        if took > limit_s:
            support.fail("%s a command goes on for %g s" % (measure.__name__.replace("_", " "), took))


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--ctl", required=True)
    options = support.parse(parser)
    _, etcd, etcdctl = support.reference()
    directory = support.scratch("ctl-locks", in_memory=True)
    servers = [support.Server(binary, os.path.join(directory, label), label=label)
               for label, binary in (("reference", etcd), ("server", options.server))]
    differences = 0
    try:
        for server in servers:
            server.start()
        theirs, ours = Tool(etcdctl, servers[0]), Tool(options.ctl, servers[0])
        ours_here = Tool(options.ctl, servers[1])
        defragments = ours_here.run(("defrag",))[0] == 0
        count = 0
        for args, number, printed in steps():
            tools = [theirs, ours] + [ours_here] * (defragments or args[0] != "defrag")
            differences += compare(args, [tool.run(args, number, printed) for tool in tools])
            count += 1
        differences += compare_alarms((theirs, ours))
        check_lost(ours_here, directory)
        check_stopped(ours_here)
        check_load(ours, True)
        check_load(ours_here, defragments)
        held = compete([Tool(etcdctl, servers[1]), ours_here] * 3, directory, 8)
        support.count("ctl_locks: %d command lines, %d differences; %d commands under one lock" % (
            count, differences, held))
    finally:
        for server in servers:
            server.stop()
        shutil.rmtree(directory)
    sys.exit(1 if differences else 0)


if __name__ == "__main__":
    main()
