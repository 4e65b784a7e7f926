"""quoralctl lock, elect, alarm, defrag and check.

Each command line runs with etcdctl and quoralctl against the reference etcd, and with quoralctl against the server
under test. All three must print the same, apart from ids, revisions and times.
"""

import os
import re
import signal
import subprocess
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import stores, support
from harness.client import Client, Ctl, rpc
from harness.support import PATIENCE_S, wait_until

FORMATS = ("simple", "fields", "json", "protobuf")
SHELL = ("--", "sh", "-c")
NOSPACE = rpc.AlarmRequest(action=rpc.AlarmRequest.ACTIVATE, memberID=7, alarm=1)

shares_servers = pytest.mark.xdist_group("ctl_locks")


def mask(data):
    """Replaces what may differ between runs. Works on bytes because of -w protobuf."""
    data = b"\n".join(line for line in data.split(b"\n") if not line.startswith((b'{"level"', b"Warning: ")))
    data = re.sub(rb"took [0-9.hm]+(\xc2\xb5s|[nmu]?s)", b"took T", data)
    data = re.sub(rb'("Lease" : |"lease":|"\w*(?:[Rr]evision|raft_term|RaftTerm)" ?: ?)\d+', rb"\1N", data)
    data = re.sub(rb'"key":"[^"]*"', b'"key":K', data)  # base64 of an id
    data = re.sub(rb"/[0-9a-f]{12,16}\b", b"/ID", data)
    data = re.sub(rb"127\.0\.0\.1:\d+", b"ENDPOINT", data)
    return re.sub(rb"(memberID:\d+) +", rb"\1 ", data)  # Go's library prints one or two spaces at random


class Tool:
    """etcdctl or quoralctl with one server."""

    def __init__(self, path, server):
        self.command, self.server = Ctl(path, server).command, server

    def start(self, *args, **more):
        return support.spawn([*self.command, *args], bufsize=0, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                             stderr=subprocess.PIPE, **more)

    def run(self, *args, interrupt=None):
        """Returns (exit code, stdout, stderr), masked. The signal `interrupt` is sent after the first output. An
        observer prints nothing, and gets it once its stream is open."""
        observes = interrupt and "-l" in args
        before = self.streams() if observes else 0
        process = self.start(*args)
        first = b""
        if observes:
            wait_until("the observer has opened its stream", lambda: self.streams() > before)
        elif interrupt:
            first = process.stdout.read(65536)
        if interrupt:
            process.send_signal(interrupt)
        out, err = process.communicate(timeout=PATIENCE_S)
        if "protobuf" in args and process.returncode == 0:
            return 0, self.message(args, first + out), mask(err)
        return process.returncode, mask(first + out), mask(err)

    def streams(self):
        """The number of streaming calls that the server has received."""
        with urllib.request.urlopen(self.server.url + "/metrics", timeout=PATIENCE_S) as page:
            lines = page.read().decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines
                   if line.startswith("grpc_server_started_total") and '_stream"' in line)

    @staticmethod
    def message(args, out):
        """The comparable part of protobuf output."""
        if args[0] == "alarm":
            answer = rpc.AlarmResponse.FromString(out)
            answer.ClearField("header")
            return str(answer)
        answer = rpc.RangeResponse.FromString(out)
        return [(kv.key.split(b"/")[0], kv.value, kv.version) for kv in answer.kvs]


@pytest.fixture(scope="module")
def tools(build, new_member, etcd, etcdctl):
    reference = new_member(*stores.QUICK_START, binary=etcd)
    return Tool(etcdctl, reference), Tool(build.ctl, reference), Tool(build.ctl, new_member())


def command_lines():
    """Yields the arguments, and the signal that ends the command."""
    for words in ("lock", "elect", "lock a true", "lock b no-such-program", "lock c /no/such/program",
                  "lock --ttl=0 d true", "elect a", "elect a b c", "elect -l a b", "alarm list x", "alarm disarm x",
                  "alarm list", "defrag", "check perf --load=zz", "check datascale --load=zz"):
        yield pytest.param(words.split(), None, id=words.replace(" ", "_"))
    scripts = {"exit_code": "echo $ETCD_LOCK_KEY; exit 3", "killed": "kill -9 $$",
               "streams": "cat; echo err >&2; test $ETCD_LOCK_REV -gt 1 && echo yes"}
    for name, script in scripts.items():
        yield pytest.param(("lock", name, *SHELL, script), None, id="lock_command_" + name)
    for form in FORMATS:
        yield pytest.param(("lock", "l" + form, "-w", form), signal.SIGINT, id="lock_" + form)
        yield pytest.param(("elect", "e" + form, "v", "-w", form), signal.SIGTERM, id="elect_" + form)
    for form in (*FORMATS, "table"):
        yield pytest.param(("elect", "-l", "nobody", "-w", form), signal.SIGINT, id="observe_" + form)


@shares_servers
@pytest.mark.parametrize("args, interrupt", command_lines())
def test_same_output_as_etcdctl(tools, args, interrupt):
    theirs, ours, ours_with_quorald = [tool.run(*args, interrupt=interrupt) for tool in tools]
    assert ours == theirs
    assert ours_with_quorald == theirs


def test_raised_alarms_are_shown_as_by_etcdctl(build, new_member, etcd, etcdctl):
    server = new_member(*stores.QUICK_START, binary=etcd)
    client = Client(server)
    for form in FORMATS:
        for command in ("list", "disarm"):
            results = []
            for path in (etcdctl, build.ctl):
                client.call("Maintenance/Alarm", NOSPACE)
                results.append(Tool(path, server).run("alarm", command, "-w", form))
            assert results[0] == results[1], (command, form)


@pytest.mark.parametrize("of", ["quorald", pytest.param("etcd", marks=pytest.mark.hunt)])
def test_check_perf_reports_and_cleans_up(build, new_member, etcd, of):
    """Either verdict is accepted, because it depends on the machine."""
    server = new_member(*stores.QUICK_START, binary=etcd if of == "etcd" else None)
    tool, client = Tool(build.ctl, server), Client(server)
    code, out, err = tool.run("check", "perf", "--duration=2s", "--auto-compact", "--auto-defrag")
    report = re.fullmatch(
        r"Compacting with revision \d+\nCompacted with revision \d+\n"
        r'Defragmenting "http://ENDPOINT"\nDefragmented "http://ENDPOINT"\n'
        r"(?:PASS: Throughput is|FAIL: Throughput too low:) (\d+) writes/s\n"
        r"(?:PASS: Slowest request took T|Slowest request took too long: \d+\.\d{6}s)\n"
        r"(?:PASS: Stddev is|Stddev too high:) \d+\.\d{6}s\n(PASS|FAIL)\n", out.decode())
    assert report and not err, (out, err)
    assert code == (report[2] == "FAIL")
    assert 1 < int(report[1]) <= 160
    assert not client.range("/etcdctl-check-perf/", prefix=True).kvs
    client.put("/etcdctl-check-perf/mine")
    code, _, err = tool.run("check", "perf", "--duration=1s")
    assert code == 3 and b"has keys" in err


@pytest.mark.smoke
def test_commands_under_one_lock_never_overlap(build, member, client, directory):
    """etcdctl and quoralctl compete for the lock, and some are killed while they hold it."""
    log = os.path.join(directory, "log")
    begin = "echo begin $$ >> %s; sleep 0.02; " % log
    rounds = 4

    def work(tool):
        for i in range(rounds):
            script = begin + ("echo $ETCD_LOCK_KEY; kill -9 0" if i == 1 else "echo end $$ >> " + log)
            process = tool.start("lock", "--ttl=600", "race", *SHELL, script, start_new_session=True)
            out, err = process.communicate(timeout=4 * PATIENCE_S)
            assert process.returncode == (-signal.SIGKILL if i == 1 else 0), err
            if i == 1:
                client.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=int(out.split(b"/")[1], 16)))

    competitors = [Tool(support.reference()[2], member), Tool(build.ctl, member)] * 3
    with ThreadPoolExecutor(len(competitors)) as pool:
        list(pool.map(work, competitors))
    with open(log, encoding="ascii") as file:
        lines = [line.split() for line in file]
    ends = [i for i, (what, _) in enumerate(lines) if what == "end"]
    assert len(ends) == len(competitors) * (rounds - 1)
    assert all(lines[i - 1] == ["begin", lines[i][1]] for i in ends), lines


def test_killed_holders_and_waiters_lose_their_place(build, member, client, ctl, etcdctl):
    for path in (build.ctl, etcdctl):
        before = client.status().header.revision
        process = Tool(path, member).start("lock", "--ttl=3", "dead")
        wait_until("it has joined the queue",
                   lambda: client.range("dead/", prefix=True, min_create_revision=before + 1).kvs or process.poll())
        process.kill()
        process.communicate()
    assert ctl("lock", "dead", "echo", "free") == "free\n"
