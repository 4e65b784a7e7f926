"""Features for operators: HTTP and metrics ports, log rotation, slow request logging, and etcd's sample configuration.

Where the behaviour must match etcd's, the reference gets the same flags and requests, and the responses are compared.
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

import pytest

from harness import support
from harness.client import Client
from harness.support import wait_until

rpc, _ = support.load_messages()


# ---- ports ----

PAGES = [("GET", "/health"), ("GET", "/livez"), ("GET", "/readyz?verbose"), ("GET", "/readyz/serializable_read"),
         ("GET", "/metrics"), ("POST", "/metrics"), ("GET", "/version"), ("GET", "/debug/vars"), ("GET", "/v2/keys"),
         ("POST", "/health"), ("HEAD", "/livez"), ("OPTIONS", "/health"), ("OPTIONS", "/nothing")]
HEADERS = ("Content-Type", "Allow", "X-Content-Type-Options", "Access-Control-Allow-Origin")


def ask(port, method, path):
    """Returns the parts of an HTTP response that both servers can agree on, or None if the port does not serve HTTP."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=support.PATIENCE_S)
    try:
        connection.request(method, path)
        answer = connection.getresponse()
        body = answer.read().decode()
        if answer.status == 200 and path in ("/metrics", "/debug/vars"):
            body = "etcd_server_has_leader 1" in body
        elif path == "/readyz?verbose":
            body = sorted(body.splitlines())
        elif path == "/version":
            body = support.without_patch_release(body)
        return answer.status, [answer.getheader(name) for name in HEADERS], body
    except (http.client.HTTPException, ConnectionError):
        return None
    finally:
        connection.close()


def answer_to_grpc(port):
    """Returns the server's reaction to an HTTP/2 connection preface, which shows whether the port serves gRPC."""
    with socket.create_connection(("127.0.0.1", port), timeout=support.PATIENCE_S) as connection:
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0")
        try:
            answer = connection.recv(1000)
        except ConnectionError:
            return None
    return "settings" if answer[3:4] == b"\4" else answer.split(b"\r\n")[0].decode()


def survey_ports(new_member, binary=None):
    """Starts a server with three ports, and returns what each answers to PAGES and to gRPC."""
    http_port, metrics_port = support.free_ports(2)
    server = new_member("--listen-client-http-urls=http://127.0.0.1:%d" % http_port,
                        "--listen-metrics-urls=http://127.0.0.1:%d" % metrics_port, binary=binary)

    def has_storage_version():
        """A new etcd serves before it has set the version of its storage, and until then reports an older one."""
        answer = ask(http_port, "GET", "/version")
        versions = answer and json.loads(answer[2])
        return versions and versions["storage"] == versions["etcdcluster"]

    wait_until("the storage version is set", has_storage_version)
    wait_until("the port for metrics is open", lambda: ask(metrics_port, "GET", "/livez"))
    ports = {"client": server.client_port, "http": http_port, "metrics": metrics_port}
    pages = {(name, method, path): ask(port, method, path) for name, port in ports.items() for method, path in PAGES}
    return pages, {name: answer_to_grpc(port) for name, port in ports.items()}


@pytest.mark.smoke
def test_separate_ports_serve_what_they_serve_in_etcd(new_member):
    pages, answers = survey_ports(new_member)
    http1_alone = "HTTP/1.1 505 HTTP Version Not Supported"  # lets quoralctl report that the port is the wrong one
    assert answers == {"client": "settings", "http": http1_alone, "metrics": http1_alone}
    assert (pages["http", "GET", "/version"][0], pages["metrics", "GET", "/version"][0]) == (200, 404)
    assert pages["client", "GET", "/health"] is None
    etcd = support.reference()[1]
    if support.has_current_reference():  # etcd 3.4 has no --listen-client-http-urls
        their_pages, their_answers = survey_ports(new_member, etcd)
        assert [port for port, answer in their_answers.items() if answer == "settings"] == ["client"]
        assert pages == their_pages


# ---- slow requests ----

def slow_requests(server):
    """Sends requests that etcd logs in detail, and one that it logs only by name."""
    client = Client(server)
    put = rpc.PutRequest(key=b"a\x01\"k", value=b"secret", lease=0)
    client.call("KV/Put", put)
    client.call("KV/Range", rpc.RangeRequest(key=b"a", range_end=b"b", limit=7, keys_only=True))
    client.call("KV/Txn", rpc.TxnRequest(
        compare=[rpc.Compare(target=rpc.Compare.VALUE, key=b"x", value=b"secret")],
        success=[rpc.RequestOp(request_put=put)],
        failure=[rpc.RequestOp(request_range=rpc.RangeRequest(key=b"y")), rpc.RequestOp(request_put=put)]))
    client.call("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"a", range_end=b"b"))
    client.call("Lease/LeaseLeases", rpc.LeaseLeasesRequest())


def stats_in(server):
    return [entry for entry in server.log_entries("request stats") if entry["msg"] == "request stats"]


def plain_text(content):
    """Removes brackets and spaces, which vary because etcd logs transactions in two styles."""
    content = content.replace("{", "<").replace("}", ">").replace("\\\\001", "\\\\x01").replace("\\001", "\\x01")
    return re.sub(" +", " ", content).replace(" >", ">").strip()


def logged_requests(new_member, binary=None):
    server = new_member("--warning-unary-request-duration=1ns", binary=binary)
    before = len(stats_in(server))
    slow_requests(server)
    wait_until("five requests are logged", lambda: len(stats_in(server)) >= before + 5)
    assert b"secret" not in server.log_since_start()
    return stats_in(server)[before:]


@pytest.mark.smoke
def test_slow_requests_are_logged_as_in_etcd_without_values(new_member):
    logged = logged_requests(new_member)
    for ours in logged:
        assert ours["level"] == "warn" and ours["remote"].startswith("127.0.0.1:")
        assert re.fullmatch(r"[0-9.]+(µs|ms|s)", ours["time spent"]) and ours["start time"] <= ours["ts"]
    etcd = support.reference()[1]
    for ours, theirs in zip(logged, logged_requests(new_member, etcd) if support.has_current_reference() else []):
        assert set(ours) == set(theirs)
        for field in ("response type", "request count", "request size", "response count"):
            assert ours[field] == theirs[field], field
        assert plain_text(ours["request content"]) == plain_text(theirs["request content"])


def test_a_flood_of_slow_requests_is_counted_instead_of_logged(new_member):
    server = new_member("--warning-unary-request-duration=1ns")
    client = Client(server)

    def flood():
        for _ in range(150):
            client.call("KV/Range", rpc.RangeRequest(key=b"a", serializable=True))
        return any(entry.get("others-not-logged") for entry in stats_in(server))

    wait_until("a line says how many were left out", flood, interval=0.5)


def test_fast_requests_are_not_logged(new_member):
    server = new_member("--warning-unary-request-duration=1h")
    slow_requests(server)
    assert not stats_in(server)


# ---- rotation ----

def read(path):
    with open(path, "rb") as file:
        return file.read()


def lines_of(path):
    opened = gzip.open(path, "rb") if path.endswith(".gz") else open(path, "rb")  # pylint: disable=R1732
    with opened as file:
        return file.read().splitlines()


ROTATION_BYTES = (1 << 20) - 65536  # maxsize minus LIMIT_LOG_ROTATION_SLACK


@pytest.mark.smoke
def test_log_is_rotated_compressed_and_pruned(new_member, directory):
    """The file and stderr get the same lines across kill -9, restarts, and outside changes to the file."""
    logs = directory + "/logs"
    path = logs + "/quoral.log"
    server = new_member("--warning-unary-request-duration=1ns", "--enable-log-rotation",
                        "--log-outputs=%s,stderr" % path,
                        '--log-rotation-config-json={"maxsize": 1, "compress": true}', start=False)

    def old(suffix=""):
        return sorted(glob.glob(logs + "/quoral-*.log" + suffix))

    def has_space():
        """Measures the file that the server writes to, which is still the old one when the new one appears."""
        descriptors = ("/proc/%d/fd/%d" % (server.process.pid, number) for number in range(16))
        return os.path.getsize(next(fd for fd in descriptors if "/logs/quoral" in os.readlink(fd))) < ROTATION_BYTES

    for _ in range(3):
        client = Client(server.start())
        for i in range(25):  # each line has about 80 KB
            client.put(b"%d" % i + b"\xff" * 16000)
            # Rotation runs in the background, so the next line must wait for it.
            wait_until("the put is logged", lambda: len(stats_in(server)) == i + 1, interval=0.002)
            wait_until("a full file is rotated", has_space, interval=0.002)
        server.kill()
    server.start()
    wait_until("old files are compressed", lambda: len(old(".gz")) >= 4 and not old())
    server.terminate()
    names = old(".gz")
    form = r"quoral-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}\.log\.gz"
    assert all(re.fullmatch(form, os.path.basename(name)) for name in names), names
    files = [lines_of(name) for name in names + [path]]
    sizes = [sum(len(line) + 1 for line in lines) for lines in files]
    # A file includes the line that filled it, and one more line may be in flight when the test reads the size.
    longest = max(len(line) + 1 for lines in files for line in lines)
    assert max(sizes) < (1 << 20) + 2 * longest and min(sizes[:-1]) >= ROTATION_BYTES, sizes
    in_files = collections.Counter(line for lines in files for line in lines)
    with open(server.log_path, "rb") as log:
        on_stderr = collections.Counter(line for line in log.read().splitlines())
    assert [line[:200] for line in on_stderr - in_files] == []
    # Old log files beyond the limit are deleted. Unrelated files are kept.
    with open(logs + "/quoral-notes.log", "w", encoding="utf-8") as notes:
        notes.write("mine")
    server.extra[-1] = '--log-rotation-config-json={"maxsize": 1, "maxbackups": 2}'
    server.start()
    wait_until("old files are removed", lambda: len(old(".gz")) == 2)
    assert old(".gz") == names[-2:] and old() == [logs + "/quoral-notes.log"], "which files stay: %s" % os.listdir(logs)


def test_log_file_can_be_copied_and_truncated(new_member, directory):
    """Without rotation, logrotate's copytruncate works: the next line is written at the start of the emptied file."""
    path = directory + "/quoral.log"
    server = new_member("--warning-unary-request-duration=1ns", "--log-outputs=stderr," + path)
    shutil.copy(path, path + ".1")
    os.truncate(path, 0)
    Client(server).put("a")
    wait_until("the emptied file has a line", lambda: b"\n" in read(path))
    assert all(json.loads(line) for line in read(path).split(b"\n")[:-1])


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


def test_every_key_of_etcds_sample_file_is_accepted(build, new_member, directory):
    server = new_member(start=False)
    # A config file overrides the environment, so the ZeroMQ ports are opened too.
    server.client_port = support.free_port_row(4)[0]
    path = directory + "/etcd.conf.yml"
    with open(path, "w", encoding="utf-8") as file:
        file.write(SAMPLE % {"data": server.data_dir, "peer": server.peer_port, "client": server.client_port})
    server.command = lambda: [build.server, "--config-file=" + path]
    client = Client(server.start())
    client.put("a")
    assert [member.name for member in client.call("Cluster/MemberList", rpc.MemberListRequest()).members] == ["sample"]
    assert ask(server.client_port, "GET", "/debug/actors")[0] == 200, "enable-pprof"
    server.wait_for_log("request stats", lambda entry: entry["level"] == "debug")
