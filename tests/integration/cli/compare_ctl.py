"""Runs quoralctl and the reference etcdctl with the same commands against the same server and
compares what they print (stdout and stderr, byte for byte) and their exit codes.

A scenario is a list of steps. Each tool runs the whole scenario on an emptied store; then the
results are compared step by step. What cannot be equal is mapped: revisions become relative to the
scenario's start, lease ids become L1, L2 … in order of appearance, times become TIME, the
program's name becomes CTL. The reference's log lines (zap's JSON on stderr) are left out, and of an
answer to wrong flags only the first line counts, since the help text is our own.
"""

import os
import re
import select
import signal
import subprocess
import time

import grpc

from harness import support
from harness.client import rpc
from harness.ctl_script import growing_timeouts

STEP_TIMEOUT_S = 2 * support.PATIENCE_S
WATCH_TIMEOUT_S = support.PATIENCE_S
# The comparison makes revisions relative; a store at a revision far from small numbers keeps it from taking others for
# revisions.
HEAD_START = 1500
REVISION_WINDOW = 1000  # revisions a scenario may add
# etcdctl prints the raw gRPC error when gRPC or the server notices the deadline before etcdctl's own context does
# (ContextError in clientv3). The description depends on which of them was first.
SERVERS_DEADLINE = re.compile("rpc error: code = DeadlineExceeded desc = "
                              "(stream terminated by RST_STREAM with error code: CANCEL|context deadline exceeded)")

# What quoralctl says besides: which server does not answer and why, and what is expected instead of a wrong value.
HINTS = rb'Warning: ("|--write-out |\S+:\d+: |the transaction |the members |authentication is |the end of )'
# An endpoint that `endpoint status`, `hashkv` or `health` reports as failed.
LATE = rb'127\.0\.0\.1:\d+(?= \(| is unhealthy|","health":false)'


def advance(client):
    put = client.calls.unary("etcdserverpb.KV/Put")
    for _ in range(HEAD_START // 50):
        for future in [put.future(rpc.PutRequest(key=b"start").SerializeToString()) for _ in range(50)]:
            future.result()


class Tool:
    """One of the two programs; knows how to run a step and what to map in its output."""

    def __init__(self, path, endpoint):
        self.path = path
        self.name = os.path.basename(path)
        self.endpoint = endpoint

    def command(self, args, with_endpoint=True, env=None):
        """The default timeout is too short for a busy machine. A step's own flag comes later, and overrides this."""
        endpoint = ["--endpoints", self.endpoint] if with_endpoint else []
        patience = [] if "ETCDCTL_COMMAND_TIMEOUT" in (env or {}) else ["--command-timeout=%ds" % support.PATIENCE_S]
        return [self.path] + endpoint + patience + args

    def environment(self, extra):
        env = {k: v for k, v in os.environ.items() if not re.match("(ETCD|QUORAL)", k)}
        env.update(extra or {}, GOMAXPROCS="1", GOGC="off")  # etcdctl starts faster
        return env

    def run(self, args, stdin=b"", env=None, with_endpoint=True):
        done = subprocess.run(self.command(args, with_endpoint, env), input=stdin, capture_output=True,
                              env=self.environment(env), timeout=STEP_TIMEOUT_S, check=False)
        return done.stdout, done.stderr, done.returncode

    def run_until(self, args, stdin, env, lines, stderr_lines):
        """For watch: ends the program when it has printed so many lines, or has ended by itself."""
        process = subprocess.Popen(self.command(args), stdin=subprocess.PIPE,
                                   stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                   env=self.environment(env))
        if stdin:
            process.stdin.write(stdin)
            process.stdin.flush()
        output = {process.stdout: b"", process.stderr: b""}
        open_streams = set(output)
        deadline = time.monotonic() + WATCH_TIMEOUT_S

        def missing():
            errors = [l for l in output[process.stderr].split(b"\n")[:-1]
                      if not l.startswith(b'{"level"')]
            return output[process.stdout].count(b"\n") < lines or len(errors) < stderr_lines

        while open_streams and missing() and time.monotonic() < deadline:
            ready, _, _ = select.select(list(open_streams), [], [], 0.2)
            for stream in ready:
                data = os.read(stream.fileno(), 65536)
                output[stream] += data
                if not data:
                    open_streams.discard(stream)
        code = None
        if open_streams:
            timed_out = missing()
            process.send_signal(signal.SIGKILL)
            code = "timeout" if timed_out else "killed"
        rest = process.communicate()
        output[process.stdout] += rest[0]
        output[process.stderr] += rest[1]
        return (output[process.stdout], output[process.stderr],
                code if code is not None else process.returncode)


class Mapper:
    """Makes the outputs of one run of a scenario comparable."""

    def __init__(self, base):
        self.base = base
        self.leases = {}
        self.hex = False  # the step has --hex

    def lease(self, value):
        if value == 0:
            return "0"
        if value not in self.leases:
            self.leases[value] = f"L{len(self.leases) + 1}"
        return self.leases[value]

    def relative(self, value):
        return f"R+{value - self.base}" if self.base <= value < self.base + REVISION_WINDOW else \
            str(value)

    def text(self, data, tool_name):
        text = data.decode("utf-8", "backslashreplace").replace(tool_name, "CTL")
        text = SERVERS_DEADLINE.sub("context deadline exceeded", text)
        text = re.sub(r'(?<=AuthRevision: )\d+|(?<="authRevision":)\d+', "AUTH", text)
        text = re.sub(r'(?<=evision":)(\d+)', lambda m: self.relative(int(m.group(1))), text)
        text = re.sub(r'(?<=evision" : )(\d+)', lambda m: self.relative(int(m.group(1))), text)
        text = re.sub(r'(?<=compacted revision )(\d+)',
                      lambda m: self.relative(int(m.group(1))), text)
        text = re.sub(r'(?<=notify: )(\d+)', lambda m: self.relative(int(m.group(1))), text)
        text = re.sub(r'(?<=REVISION=)(\d+)', lambda m: self.relative(int(m.group(1))), text)
        text = re.sub(r'(?<=raftIndex":)\d+|(?<=raftAppliedIndex":)\d+', "INDEX", text)
        # Decimal ids first: a random one may have 16 digits, too.
        decimal = '(?:"lease"|"id"|"ID"):' + ('' if self.hex else '|"Lease" : |"ID" : ')
        text = re.sub(r'(%s)(\d{10,})' % decimal, lambda m: m.group(1) + self.decimal_id(int(m.group(2))), text)
        text = re.sub(r'\b[0-9a-f]{16}\b', lambda m: self.hex_id(m.group(0)), text)
        text = re.sub(r'[0-9.]+(µs|ms|s)(?=["\s)]|$)', "TIME", text)
        text = re.sub(r'(?<=keys\(\[)[^]]*|(?<="keys":\[)[^]]*',
                      lambda m: " ".join(sorted(re.split("[ ,]", m.group(0)))), text)
        text = re.sub(r'remaining\(\d+s\)|"ttl":\d+|(?<="TTL" : )5\d\d', "REMAINING", text)
        return text

    # Ids of members stay as they are: both tools must show the same.
    def hex_id(self, digits):
        value = int(digits, 16)
        return self.lease(value) if value < 1 << 63 else digits

    def decimal_id(self, value):
        return self.lease(value) if value < 1 << 63 else str(value)

    def protobuf(self, data, depth=0):
        """Fields as nested lists; what is no message stays bytes. Revisions (a header's field 3, a key's 2 and 3)
        are relative; an answer's own numbers are not revisions."""
        result, i = [], 0
        while i < len(data):
            key, i = varint(data, i)
            number, kind = key >> 3, key & 7
            if number == 0 or kind not in (0, 2):
                raise ValueError("not a message")
            value, i = varint(data, i)
            if kind == 0:
                result.append((number, self.relative(value) if depth and number in (2, 3) else value))
                continue
            if i + value > len(data):
                raise ValueError("cut off")
            inner, i = data[i:i + value], i + value
            try:
                result.append((number, self.protobuf(inner, depth + 1)))
            except (ValueError, IndexError):
                result.append((number, inner))
        return result


def varint(data, i):
    value = shift = 0
    while True:
        byte = data[i]
        value |= (byte & 127) << shift
        i, shift = i + 1, shift + 7
        if byte < 128:
            return value, i


def without_logs(stderr):
    """Without what the reference logs, and quoralctl's hints."""
    lines = stderr.split(b"\n")
    return b"\n".join(l for l in lines if not re.match(rb'\{"level"|' + HINTS, l))


def empty_store(client):
    """Returns the revision."""
    for lease in client.call("Lease/LeaseLeases", rpc.LeaseLeasesRequest()).leases:
        try:
            client.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease.ID))
        except grpc.RpcError as error:
            assert error.code() == grpc.StatusCode.NOT_FOUND  # it has just expired
    return client.delete("", prefix=True).header.revision


def fill_in(text, base, leases, tool, dead):
    text = re.sub(r"\{rev\+(\d+)\}", lambda m: str(base + int(m.group(1))), text)
    text = re.sub(r"\{lease(\d+)\}", lambda m: leases[int(m.group(1)) - 1], text)
    return text.replace("{endpoint}", tool.endpoint).replace("{dead}", dead)


class Run:
    """One tool going through one scenario."""

    def __init__(self, tool, base, dead):
        self.tool = tool
        self.dead = dead
        self.base = base
        self.mapper = Mapper(base)
        self.leases = []

    def fill(self, text):
        return fill_in(text, self.base, self.leases, self.tool, self.dead)

    def execute(self, step):
        """(stdout, stderr without logs, exit code) as they come."""
        args = [self.fill(a) for a in step["args"]]
        stdin = self.fill(step.get("stdin", "")).encode()
        env = {k: self.fill(v) for k, v in step.get("env", {}).items()}
        if "lines" in step:
            out, err, code = self.tool.run_until(args, stdin, env, step["lines"],
                                                 step.get("stderr_lines", 0))
        elif "answers" in step:
            out, err, code = self.run_with_silent_endpoint(args, step)
        else:
            out, err, code = self.tool.run(args, stdin, env, step.get("endpoint", True))
        return out, without_logs(err), code

    def run_with_silent_endpoint(self, args, step):
        """The command waits out its timeout, so that starts short. It grows if a working endpoint has missed it."""
        for timeout in growing_timeouts():
            out, err, code = self.tool.run(["--command-timeout=" + timeout] + args, b"", {}, step.get("endpoint", True))
            late = set(re.findall(LATE, out + without_logs(err)))
            if not late & {target.encode() for target in self.fill(step["answers"]).split(",")}:
                break
        return out, err, code

    def learn(self, out):
        """Remembers the names of what a step has made."""
        granted = re.search(rb"lease ([0-9a-f]{16}) granted with TTL\(\d+s\)\n", out)
        if granted and "remaining" not in out.decode(errors="replace"):
            self.leases.append(granted.group(1).decode())

    def step(self, step):
        tool, mapper = self.tool, self.mapper
        mapper.hex = "--hex" in step["args"]
        begin = time.monotonic()
        out, err, code = self.execute(step)
        print("%5.2f s %s %.100r: %s %.100r" % (time.monotonic() - begin, tool.name, step["args"], code, err))
        self.learn(out)
        if step.get("usage"):
            err = err.split(b"\n")[0]
        if step.get("protobuf"):
            mapped = repr(mapper.protobuf(out, depth=1 if step["protobuf"] == "header" else 0))
        else:
            mapped = mapper.text(out, tool.name)
        if step.get("any_order"):
            mapped = "\n".join(sorted(mapped.split("\n")))
        return mapped, mapper.text(err, tool.name), code


def in_turn(runs, step):
    """Sizes and log positions can change in the background. A difference counts only if the reference reports the same
    before and after our tool."""
    theirs = runs[1].step(step)
    while True:
        ours = runs[0].step(step)
        if ours == theirs:
            return ours, theirs
        before, theirs = theirs, runs[1].step(step)
        if before == theirs:
            return ours, theirs


def run_both(tools, new_run, scenario):
    """Step by step in turn when nothing is written, so that both see the very same server."""
    if scenario[0].get("in_turn"):
        runs = [new_run(tool) for tool in tools]
        return list(zip(*[in_turn(runs, step) for step in scenario]))
    return [[run.step(step) for step in scenario] for run in map(new_run, tools)]


def is_wanted(step, other, of_quoral):
    """Must the results differ? quoralctl shows what Quoral's members say of themselves, too (see test_ctl_own.py)."""
    is_status = re.search("(^| )en(dpoint)?( --cluster)? s.* (json|table)", " ".join(step.get("args", [])))
    return "differs" in step or bool(of_quoral and is_status and "3.7." in other[0])


def compare(scenario, ours, theirs, of_quoral):
    """Fails the test if steps have different results."""
    report = []
    for step, mine, other in zip(scenario, ours, theirs):
        title = " ".join(step.get("args", ["(no command)"]))
        if "timeout" in (mine[2], other[2]):
            report.append(f"TIMEOUT {title}: {mine}")
        if (mine != other) != is_wanted(step, other, of_quoral):
            report.append(f"DIFFERENT {title}")
            for what, a, b in zip(("stdout", "stderr", "exit"), mine, other):
                if a != b:
                    report.append(f"  {what}  ours: {a!r}\n  {what} etcdctl: {b!r}")
    support.check(not report, "\n".join(report))
