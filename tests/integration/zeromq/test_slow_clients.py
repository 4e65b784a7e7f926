"""Slow links, and slow, paused and vanishing ZeroMQ clients, each with and without CURVE.

    slow_clients.py --server build/release/quorald --programs build/release [--full] [--only NAME]

Each case runs in a process and a network namespace of its own, side by side with the others. --full moves 100 MB over
20 Mbit/s with the default heartbeats and TTL, and waits for TCP's timeouts. That takes about two minutes on an idle
machine. Without --full, no heartbeat or lease can expire on a busy one. Needs root and iproute2.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
import time
import urllib.request

import zmq
import zmq.auth

import native_client as nc
from harness import netns
from harness import support
from harness.program import Program, python_program

REQUESTS, EVENTS = "tcp://127.0.0.1:2381", "tcp://127.0.0.1:2382"
METRICS = "http://127.0.0.1:2379/metrics"
MB = 1000000
PART_BYTES = 65536
TXN_KEYS = 100
rpc, _ = support.load_messages()


def run(command):
    return subprocess.run(command.split(), check=True, stdout=subprocess.PIPE, text=True).stdout


def wait_until(what, is_true, seconds=support.PATIENCE_S):
    end = time.monotonic() + seconds
    while not is_true():
        if time.monotonic() > end:
            support.fail("not within %d s: %s" % (seconds, what))
        time.sleep(0.05)


class Member:
    """A single member on the default ports, and credentials for the clients `app` and `other`."""

    def __init__(self, args, directory, has_curve):
        self.args, self.directory, self.has_curve = args, directory, has_curve
        self.command = [args.server, "--data-dir", directory + "/data", "--unsafe-no-fsync", "--log-level=error",
                        "--max-request-bytes=%d" % (12 * MB)]
        self.environment = {}
        if has_curve:
            for name in ("server", "app", "other"):
                os.chmod(zmq.auth.create_certificates(directory, name)[1], 0o600)
            os.mkdir(directory + "/allowed")
            for source, target in (("app.key", "allowed"), ("other.key", "allowed"), ("server.key", "native-server"),
                                   ("app.key_secret", "native_secret")):
                shutil.copy(os.path.join(directory, source), os.path.join(directory, target))
            self.command += ["--native-curve-secret-key", directory + "/server.key_secret",
                             "--native-curve-allowed-keys", directory + "/allowed"]
            self.environment = {"QUORAL_CREDENTIALS": directory}
        self.start()

    def start(self):
        environment = {name: value for name, value in os.environ.items() if name not in support.NATIVE_OFF}
        self.process = subprocess.Popen(support.dying_with_parent(self.command), env=environment)
        self.session().close()

    def kill(self):
        if self.process.poll() is not None:
            support.fail("the member has exited with %d" % self.process.returncode)
        self.process.kill()
        self.process.wait()

    def socket(self, kind, url, name="app", **options):
        socket = zmq.Context.instance().socket(kind)
        if self.has_curve:
            socket.curve_publickey, socket.curve_secretkey = zmq.auth.load_certificate(
                "%s/%s.key_secret" % (self.directory, name))
            socket.curve_serverkey = zmq.auth.load_certificate(self.directory + "/server.key")[0]
        for option, value in dict(options, linger=0).items():
            setattr(socket, option, value)
        socket.connect(url)
        return socket

    def session(self, **options):
        client = nc.Client("inproc://replaced")
        client.socket.close()
        client.socket = self.socket(zmq.DEALER, REQUESTS, **options)
        client.hello()
        return client

    def put(self, items):
        client = self.session()
        for first in range(0, len(items), TXN_KEYS):
            puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value))
                    for key, value in items[first:first + TXN_KEYS]]
            client.finish(client.begin("etcdserverpb.KV/Txn", rpc.TxnRequest(success=puts).SerializeToString()))
        client.close()

    def program(self, language, *arguments):
        path = (python_program("slow_client") if language == "python"
                else os.path.join(self.args.programs, "tests/integration/slow_client"))
        return Program(path, REQUESTS, *map(str, arguments), **self.environment)


def connections(ports="sport = :2381 or sport = :2382"):
    """How many connections the member has open."""
    return len(run("ss -Htn state established ( %s )" % ports).splitlines())


def messages_sent():
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(METRICS) as response:
        return int(re.search(rb"^quoral_native_messages_sent_total (\d+)", response.read(), re.M)[1])


def slow_link(member, language):
    """An upload, a response and a snapshot arrive intact and in parts. With --full, each needs more than three
    heartbeats, and the service stays registered. test_native_parts.c and test_parts.py check that in virtual time."""
    rate_mbit = 20
    upload_mb, others, ttl_s, heartbeat_ms = (10, 90, 10, 0) if member.args.full else (4, 0, 600, nc.PATIENT_MS)
    for i in range(others):
        member.put([(b"/big/%d" % i, (bytes(range(251)) * 4000)[:MB])])
    run("ip link set lo mtu 1500")
    run("tc qdisc add dev lo root tbf rate %dmbit burst 32k latency 50ms" % rate_mbit)
    program = member.program(language, "transfer", upload_mb * MB, others + 1, ttl_s, heartbeat_ms)
    times = [time.monotonic()]
    for step in ("put", "read", r"cached after (\d+) timeouts"):
        line = program.expect(step, 120)
        times.append(time.monotonic())
    if program.end() != 0:
        support.fail("the client has failed")
    if member.args.full and int(line[1]):
        support.fail("the snapshot has timed out")
    # For each 64 KiB of the value: a PONG during the upload, and a PART in each of the two downloads.
    if messages_sent() < 3 * (upload_mb * MB // PART_BYTES):
        support.fail("the value was not sent in parts")
    return "%d MB up in %.1f s, %d MB read in %.1f s and cached in %.1f s, over %d Mbit/s" % (
        upload_mb, times[1] - times[0], upload_mb + others, times[2] - times[1], times[3] - times[2], rate_mbit)


def restart(member):
    """The member restarts while the receive queues of blocked and paused clients are full. All of them catch up."""
    revisions = 60
    keys = revisions * TXN_KEYS  # more than the libraries queue
    blocked = [member.program(language, "block", revisions, keys) for language in ("c", "python")]
    paused = [member.program(language, "block", revisions, keys) for language in ("c", "python")]
    subscriber = member.socket(zmq.SUB, EVENTS, rcvhwm=10, subscribe=b"K/config/*")
    if not subscriber.poll(support.PATIENCE_S * 1000):
        support.fail("the subscriber gets no mark")
    for program in blocked + paused:
        program.expect("ready")
    for program in paused:
        program.signal(signal.SIGSTOP)
    member.put([(b"/config/%d" % i, b"x") for i in range(keys)])
    for program in blocked:
        program.expect("blocked")
    member.kill()
    member.start()
    # With ZMTP heartbeats, one PING would now provoke the reset and the next one would abort the client. Nothing below
    # depends on this time: on a busy machine the test can miss that abort, but it cannot fail a correct client.
    time.sleep(2.5)
    for program in paused:
        program.signal(signal.SIGCONT)
    for program in blocked + paused:
        program.say("\n")
        if program.wait() != 0:
            support.fail("%s has exited with %d" % (program.name, program.process.returncode))
    member.put([(b"/config/last", b"x")])
    last = b"%d" % (revisions + 2)
    wait_until("the subscriber is up to date",
               lambda: any(subscriber.recv_multipart()[2] == last for _ in range(1000) if subscriber.poll(0)))
    subscriber.close()
    wait_until("all connections are closed", lambda: connections() == 0)


def batches(member):
    """Clients with ZMTP heartbeats send a batch and reset their connections without reading the responses."""
    body = rpc.PutRequest(key=b"a", value=b"b").SerializeToString()
    for _ in range(40 if member.args.full else 4):
        clients = [member.session(heartbeat_ivl=1, heartbeat_timeout=600000, sndhwm=0, rcvhwm=0) for _ in range(4)]
        member.process.send_signal(signal.SIGSTOP)  # so that each batch arrives at once, with PINGs inside
        for _ in range(1500):
            for client in clients:
                client.begin("etcdserverpb.KV/Put", body)
        for client in clients:
            client.close(bye=False)
        member.process.send_signal(signal.SIGCONT)
        wait_until("the connections are closed", lambda: connections() == 0)
    member.put([(b"a", b"c")])


def routing_id(member):
    """A client that takes over the routing id of a closed connection gets none of that session's responses."""
    victim = member.session(routing_id=b"victim")
    create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"secret"))
    victim.next_message(victim.begin("etcdserverpb.Watch/Watch", create.SerializeToString(), end=False))
    victim.close(bye=False)
    wait_until("the connection is closed", lambda: connections() == 0)
    member.put([(b"other", b"")])  # a few turns, in which libzmq releases the routing id
    successor = member.socket(zmq.DEALER, REQUESTS, "other", routing_id=b"victim", immediate=1)
    successor.poll(support.PATIENCE_S * 1000, zmq.POLLOUT)
    member.put([(b"other", b"")])
    member.put([(b"secret", b"the value")])
    member.put([(b"other", b"")])
    successor.send(nc.HEADER.pack(b"QL", 1, nc.HELLO, 0, 1, 0, 0))
    while successor.poll(support.PATIENCE_S * 1000):
        message = nc.Message(successor.recv_multipart())
        if message.command == nc.WELCOME:
            return
        if message.command != nc.ERROR:
            support.fail("the successor has received %r" % message.body)
    support.fail("the successor is not welcomed")


def vanishing(member):
    """The member closes the connections of clients whose host has vanished: 15 s for requests, 60 s for events."""
    client = member.session()
    subscriber = member.socket(zmq.SUB, EVENTS, subscribe=b"K*")
    subscriber.poll(support.PATIENCE_S * 1000)
    run("iptables -w -A INPUT -j DROP")
    wait_until("the request connection is closed", lambda: connections("sport = :2381") == 0, 30)
    wait_until("the subscriber's connection is closed", lambda: connections() == 0, 75)
    client.close(bye=False)


CASES = {"slow_link_c": lambda member: slow_link(member, "c"),
         "slow_link_python": lambda member: slow_link(member, "python"),
         "restart": restart, "batches": batches, "routing_id": routing_id, "vanishing": vanishing}


def run_case(args):
    name, security = args.case.split(":")
    support.system_call("unshare", netns.CLONE_NEWNET)
    run("ip link set lo up")
    directory = support.scratch("slow-clients")
    try:
        member = Member(args, directory, security == "curve")
        result = CASES[name](member)
        member.kill()
    finally:
        shutil.rmtree(directory, ignore_errors=True)
    print("%s: %s" % (args.case, result or "passed"), flush=True)


def main():
    parser = support.arguments(__doc__)
    parser.add_argument("--programs", required=True, help="the build directory")
    parser.add_argument("--full", action="store_true")
    parser.add_argument("--only", action="append", choices=CASES)
    parser.add_argument("--case", help="NAME:plain or NAME:curve, in this process")
    args = parser.parse_args()
    if args.case:
        run_case(args)
        return
    reason = netns.why_not()
    if reason:
        support.skip(reason)
    names = args.only or [name for name in CASES if args.full or name != "vanishing"]
    # The cases that need much CPU run after the slow links, so that they cannot delay a lease renewal.
    waiting = [name for name in names if name not in ("restart", "batches")]
    failed = []
    for group in (waiting, [name for name in names if name not in waiting]):
        cases = {case: subprocess.Popen(support.dying_with_parent([sys.executable, *sys.argv, "--case", case]))
                 for case in (name + security for name in group for security in (":plain", ":curve"))}
        failed += [case for case, process in cases.items() if process.wait() != 0]
    if failed:
        support.fail(", ".join(failed))
    support.count("%d cases of slow links and slow clients" % (2 * len(names)))


if __name__ == "__main__":
    main()
