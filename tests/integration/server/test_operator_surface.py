"""What operators meet: ports for HTTP and metrics, the log's rotation, slow requests in the log, etcd's sample file.

    operator_surface.py --server build/release/quorald [--part ports]

Where etcd's behaviour is the measure, the reference gets the same flags and requests, and the answers are compared.
"""

import collections
import glob
import gzip
import http.client
import json
import os
import re
import shutil
import socket
import sys
import time

from harness import support

rpc, _ = support.load_messages()
CHECKS = [0]


def check(condition, text):
    CHECKS[0] += 1
    if not condition:
        support.fail(text)


def call(target, method, request, response=None, timeout=60):
    """A unary call; the answer as bytes, or decoded."""
    calls = support.Calls(target)
    try:
        answer = calls.unary("etcdserverpb." + method)(request.SerializeToString(), timeout=timeout)
        return response.FromString(answer) if response else answer
    finally:
        calls.close()


def wait_until(condition, what, seconds=60.0):
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            support.fail("not within %g s: %s" % (seconds, what))
        time.sleep(0.02)


# ---- ports ----

PAGES = [("GET", "/health"), ("GET", "/livez"), ("GET", "/readyz?verbose"), ("GET", "/readyz/serializable_read"),
         ("GET", "/metrics"), ("POST", "/metrics"), ("GET", "/version"), ("GET", "/debug/vars"), ("GET", "/v2/keys"),
         ("POST", "/health"), ("HEAD", "/livez"), ("OPTIONS", "/health"), ("OPTIONS", "/nothing")]
HEADERS = ("Content-Type", "Allow", "X-Content-Type-Options", "Access-Control-Allow-Origin")


def ask(port, method, path):
    """What the page is, as far as two servers can agree on it; None = no HTTP there."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request(method, path)
        answer = connection.getresponse()
        body = answer.read().decode()
        if answer.status == 200 and path in ("/metrics", "/debug/vars"):
            body = "etcd_server_has_leader 1" in body
        elif path == "/readyz?verbose":
            body = sorted(body.splitlines())
        return answer.status, [answer.getheader(name) for name in HEADERS], body
    except (http.client.HTTPException, ConnectionError):
        return None
    finally:
        connection.close()


def answer_to_grpc(port):
    """HTTP/2 is for gRPC alone: how does the server answer the beginning of a connection?"""
    with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0")
        try:
            answer = connection.recv(1000)
        except ConnectionError:
            return None
    return "settings" if answer[3:4] == b"\4" else answer.split(b"\r\n")[0].decode()


def part_ports(options, directory):
    """gRPC, HTTP and metrics on ports of their own: each serves what it serves in etcd, and nothing else."""
    version, etcd, _ = support.reference()
    found = []

    def has_settled(port):
        """A fresh etcd serves before it has settled the version of its storage, and until then shows an older one."""
        versions = json.loads(ask(port, "GET", "/version")[2])
        return versions["storage"] == versions["etcdcluster"]

    for i, binary in enumerate((options.server, etcd)):
        if i == 1 and version.startswith("3.4"):
            break  # it has no --listen-client-http-urls
        http_port, metrics_port = support.free_ports(2)
        server = support.Server(binary, "%s/%d" % (directory, i), extra=[
            "--listen-client-http-urls=http://127.0.0.1:%d" % http_port,
            "--listen-metrics-urls=http://127.0.0.1:%d" % metrics_port]).start()
        ports = {"client": server.client_port, "http": http_port, "metrics": metrics_port}
        wait_until(lambda: has_settled(http_port), "the versions are settled")  # pylint: disable=W0640
        pages = {(name, method, path): ask(port, method, path)
                 for name, port in ports.items() for method, path in PAGES}
        found.append((pages, {name: answer_to_grpc(port) for name, port in ports.items()}))
        server.stop()
    pages, answers = found[0]
    http1_alone = "HTTP/1.1 505 HTTP Version Not Supported"  # so quoralctl can say what is wrong about the port
    check(answers == {"client": "settings", "http": http1_alone, "metrics": http1_alone},
          "gRPC is answered with %s" % answers)
    check(pages["http", "GET", "/version"][0] == 200 and pages["metrics", "GET", "/version"][0] == 404,
          "which port has /version")
    check(pages["client", "GET", "/health"] is None, "HTTP on a port for gRPC alone")
    if len(found) > 1:
        check([port for port, answer in found[1][1].items() if answer == "settings"] == ["client"],
              "the reference answers gRPC with %s" % found[1][1])
        for page, answer in pages.items():
            check(answer == found[1][0][page], "%s: %s, reference %s" % (page, answer, found[1][0][page]))


# ---- slow requests ----

def slow_requests(target):
    """Those that etcd describes, and one that it only names."""
    put = rpc.PutRequest(key=b"a\x01\"k", value=b"secret", lease=0)
    call(target, "KV/Put", put)
    call(target, "KV/Range", rpc.RangeRequest(key=b"a", range_end=b"b", limit=7, keys_only=True))
    call(target, "KV/Txn", rpc.TxnRequest(
        compare=[rpc.Compare(target=rpc.Compare.VALUE, key=b"x", value=b"secret")],
        success=[rpc.RequestOp(request_put=put)],
        failure=[rpc.RequestOp(request_range=rpc.RangeRequest(key=b"y")), rpc.RequestOp(request_put=put)]))
    call(target, "KV/DeleteRange", rpc.DeleteRangeRequest(key=b"a", range_end=b"b"))
    call(target, "Lease/LeaseLeases", rpc.LeaseLeasesRequest())


def stats_in(server):
    lines = server.log_since_start().rpartition(b"\n")[0].splitlines()  # the last one may be half written
    entries = [json.loads(line) for line in lines if b'"request stats"' in line]
    return [entry for entry in entries if entry["msg"] == "request stats"]


def plain_text(content):
    """etcd writes transactions in two styles: brackets and blanks vary."""
    content = content.replace("{", "<").replace("}", ">").replace("\\\\001", "\\\\x01").replace("\\001", "\\x01")
    return re.sub(" +", " ", content).replace(" >", ">").strip()


def part_slow(options, directory):
    """Requests above --warning-unary-request-duration are logged as in etcd, without values; others are not."""
    version, etcd, _ = support.reference()
    found = []
    servers = [support.Server(binary, "%s/%d" % (directory, i), extra=["--warning-unary-request-duration=1ns"]).start()
               for i, binary in enumerate([options.server] if version.startswith("3.4") else [options.server, etcd])]
    for server in servers:
        before = len(stats_in(server))
        slow_requests(server.target)
        wait_until(lambda: len(stats_in(server)) >= before + 5, "five lines")  # pylint: disable=W0640
        found.append(stats_in(server)[before:])
        check(b"secret" not in server.log_since_start(), "a value is in the log")
        server.stop()
    for k, ours in enumerate(found[0]):
        check(ours["level"] == "warn" and ours["remote"].startswith("127.0.0.1:") and
              re.fullmatch(r"[0-9.]+(µs|ms|s)", ours["time spent"]) and ours["start time"] <= ours["ts"],
              "a slow request: %s" % ours)
        for theirs in found[1][k:k + 1]:
            check(set(ours) == set(theirs), "fields %s, reference %s" % (sorted(ours), sorted(theirs)))
            for field in ("response type", "request count", "request size", "response count"):
                check(ours[field] == theirs[field], "%s: %s, reference %s" % (field, ours, theirs))
            check(plain_text(ours["request content"]) == plain_text(theirs["request content"]),
                  "%s, reference %s" % (ours["request content"], theirs["request content"]))
    quiet = support.Server(options.server, directory + "/quiet", extra=["--warning-unary-request-duration=1h"]).start()
    slow_requests(quiet.target)
    check(not stats_in(quiet), "fast requests are logged")
    quiet.stop()


# ---- rotation ----

def read(path):
    with open(path, "rb") as file:
        return file.read()


def lines_of(path):
    opened = gzip.open(path, "rb") if path.endswith(".gz") else open(path, "rb")  # pylint: disable=R1732
    with opened as file:
        return file.read().splitlines()


def part_rotation(options, directory):
    """The file and stderr get the same lines, over kill -9 and restarts, whatever becomes of the file meanwhile."""
    logs = directory + "/logs"
    path = logs + "/quoral.log"
    server = support.Server(options.server, directory + "/data", extra=[
        "--warning-unary-request-duration=1ns", "--enable-log-rotation", "--log-outputs=stderr," + path,
        '--log-rotation-config-json={"maxsize": 1, "compress": true}'])

    def old(suffix=""):
        return sorted(glob.glob(logs + "/quoral-*.log" + suffix))

    for _ in range(3):
        server.start()
        for i in range(60):  # each line has about 80 KB
            call(server.target, "KV/Put", rpc.PutRequest(key=b"%d" % i + b"\xff" * 16000, value=b"v"))
        server.kill()
    server.start()
    wait_until(lambda: len(old(".gz")) >= 10 and not old(), "old files are compressed")
    server.terminate()
    names = old(".gz")
    form = r"quoral-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}\.log\.gz"
    check(all(re.fullmatch(form, os.path.basename(name)) for name in names),
          "names of old files: %s" % names)
    files = [lines_of(name) for name in names + [path]]
    sizes = [sum(len(line) + 1 for line in lines) for lines in files]
    check(max(sizes) <= 1 << 20, "files of 1 MiB have %s bytes" % sizes)
    in_files = collections.Counter(line for lines in files for line in lines)
    with open(server.log_path, "rb") as log:
        on_stderr = collections.Counter(line for line in log.read().splitlines())
    check(not on_stderr - in_files, "lines that are not in the files: %s" % [
        line[:200] for line in (on_stderr - in_files)])
    # Old files go when there are more than wanted; what is no log of ours stays.
    with open(logs + "/quoral-notes.log", "w", encoding="utf-8") as notes:
        notes.write("mine")
    server.extra[-1] = '--log-rotation-config-json={"maxsize": 1, "maxbackups": 2}'
    server.start()
    wait_until(lambda: len(old(".gz")) == 2, "old files are removed")
    check(old(".gz") == names[-2:] and old() == [logs + "/quoral-notes.log"], "which files stay: %s" % os.listdir(logs))
    server.stop()


def part_moved(options, directory):
    """Without rotation logrotate's copytruncate works: the next line is at the beginning of the emptied file."""
    path = directory + "/quoral.log"
    server = support.Server(options.server, directory + "/data", extra=[
        "--warning-unary-request-duration=1ns", "--log-outputs=stderr," + path]).start()
    shutil.copy(path, path + ".1")
    os.truncate(path, 0)
    call(server.target, "KV/Put", rpc.PutRequest(key=b"a"))
    wait_until(lambda: b"\n" in read(path), "a line in the emptied file")
    check(all(json.loads(line) for line in lines_of(path)), "lines in the emptied file")
    server.stop()


# ---- etcd's sample file ----

# The keys of etcd.conf.yml.sample, with values of our own.
SAMPLE = """
name: 'sample'
data-dir: '%(data)s'
wal-dir:
snapshot-count: 20000
heartbeat-interval: 50
election-timeout: 500
quota-backend-bytes: 0
listen-peer-urls: http://127.0.0.1:%(peer)d
listen-client-urls: http://127.0.0.1:%(client)d
max-snapshots: 4
max-wals: 4
cors:
initial-advertise-peer-urls: http://127.0.0.1:%(peer)d
advertise-client-urls: http://127.0.0.1:%(client)d
discovery:
discovery-fallback: 'exit'
discovery-proxy:
discovery-srv:
initial-cluster:
initial-cluster-token: 'sample-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: true
enable-pprof: true
proxy: 'off'
proxy-failure-wait: 4000
proxy-refresh-interval: 20000
proxy-dial-timeout: 900
proxy-write-timeout: 4000
proxy-read-timeout: 0
client-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
peer-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
  allowed-cn:
  allowed-hostname:
self-signed-cert-validity: 2
log-level: debug
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: "2"
cipher-suites: [
  TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
  TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384
]
tls-min-version: 'TLS1.2'
tls-max-version: 'TLS1.3'
"""


def part_sample(options, directory):
    """A configuration file with every key of etcd's sample starts a server."""
    server = support.Server(options.server, directory + "/data")
    server.client_port = support.free_port_row(4)[0]  # with a file no variable counts, so it takes the native ports too
    path = directory + "/etcd.conf.yml"
    with open(path, "w", encoding="utf-8") as file:
        file.write(SAMPLE % {"data": server.data_dir, "peer": server.peer_port, "client": server.client_port})
    server.command = lambda: [options.server, "--config-file=" + path]
    server.start()
    call(server.target, "KV/Put", rpc.PutRequest(key=b"a", value=b"1"))
    answer = call(server.target, "Cluster/MemberList", rpc.MemberListRequest(), rpc.MemberListResponse)
    check([member.name for member in answer.members] == ["sample"], "members: %s" % answer)
    check(ask(server.client_port, "GET", "/debug/actors")[0] == 200, "enable-pprof")
    levels = {entry["level"] for entry in stats_in(server)}
    check("debug" in levels, "at the level debug each request is logged: %s" % levels)
    server.stop()


PARTS = {"ports": part_ports, "slow": part_slow, "rotation": part_rotation, "moved": part_moved, "sample": part_sample}


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--part", choices=sorted(PARTS), action="append")
    options = support.parse(parser)
    for part in options.part or PARTS:
        directory = support.scratch("operator")
        before = CHECKS[0]
        PARTS[part](options, directory)
        shutil.rmtree(directory)
        print("%s: %d checks passed" % (part, CHECKS[0] - before), flush=True)
    support.count("operators: %d checks passed" % CHECKS[0])
    sys.exit(0)


if __name__ == "__main__":
    main()
