"""curl against the HTTP side and its live diagnostics, and a process manager's SIGTERM."""

import contextlib
import fnmatch
import gzip
import json
import os
import queue
import re
import subprocess

import pytest

from harness import resources, support
from harness.load import Ledger, Load
from harness.support import check, equal, wait_until

shares_servers = pytest.mark.xdist_group("http")

# ---- curl ----

HEADERS = ("content-type", "allow", "x-content-type-options")
PATHS = [
    ("GET", "/health"), ("GET", "/health?serializable=true"), ("GET", "/health?exclude=NOSPACE&exclude=CORRUPT"),
    ("POST", "/health"), ("HEAD", "/health"), ("GET", "/livez"), ("GET", "/readyz"), ("GET", "/livez?verbose"),
    ("GET", "/readyz?verbose"), ("GET", "/readyz?verbose&exclude=linearizable_read"), ("GET", "/livez?exclude=unknown"),
    ("GET", "/livez/serializable_read"), ("GET", "/readyz/data_corruption"), ("GET", "/readyz/serializable_read"),
    ("GET", "/readyz/linearizable_read"), ("GET", "/readyz/non_learner"), ("GET", "/readyz/nothing"),
    ("POST", "/livez"), ("GET", "/version"), ("POST", "/version"), ("GET", "/nothing"),
    ("GET", "/healthy"), ("GET", "/health/"), ("POST", "/debug/vars"),
]
METRICS = """etcd_server_has_leader etcd_server_is_leader etcd_server_is_learner etcd_server_id etcd_server_version
etcd_cluster_version etcd_server_leader_changes_seen_total etcd_server_proposals_committed_total
etcd_server_proposals_applied_total etcd_server_proposals_pending etcd_server_proposals_failed_total
etcd_disk_wal_fsync_duration_seconds_bucket etcd_disk_wal_fsync_duration_seconds_count
etcd_disk_backend_commit_duration_seconds_bucket etcd_mvcc_db_total_size_in_bytes
etcd_mvcc_db_total_size_in_use_in_bytes etcd_mvcc_range_total etcd_mvcc_put_total etcd_mvcc_delete_total
etcd_mvcc_txn_total etcd_debugging_mvcc_keys_total etcd_debugging_mvcc_current_revision
etcd_debugging_mvcc_compact_revision etcd_debugging_mvcc_watcher_total etcd_debugging_mvcc_watch_stream_total
etcd_debugging_mvcc_slow_watcher_total etcd_debugging_mvcc_events_total etcd_debugging_lease_granted_total
etcd_debugging_lease_revoked_total etcd_network_client_grpc_sent_bytes_total
etcd_network_client_grpc_received_bytes_total grpc_server_started_total grpc_server_handled_total
grpc_server_msg_received_total grpc_server_msg_sent_total process_resident_memory_bytes
process_virtual_memory_bytes process_cpu_seconds_total process_open_fds process_max_fds process_start_time_seconds
etcd_server_slow_apply_total etcd_server_slow_read_indexes_total etcd_server_read_indexes_failed_total
etcd_server_feature_enabled etcd_disk_wal_write_duration_seconds_count etcd_mvcc_db_open_read_transactions
etcd_debugging_mvcc_pending_events_total os_fd_used os_fd_limit process_virtual_memory_max_bytes
""".split()
# What etcd's mixin and its dashboards draw as a rate or a quantile: requests move it, here and there.
MOVES = """etcd_server_proposals_committed_total etcd_server_proposals_applied_total etcd_mvcc_put_total etcd_mvcc_range_total
etcd_mvcc_delete_total etcd_mvcc_txn_total etcd_disk_wal_fsync_duration_seconds_bucket
etcd_disk_wal_fsync_duration_seconds_sum etcd_disk_wal_write_bytes_total etcd_disk_backend_commit_duration_seconds_bucket
etcd_disk_backend_commit_duration_seconds_sum etcd_network_client_grpc_received_bytes_total
etcd_network_client_grpc_sent_bytes_total grpc_server_started_total grpc_server_handled_total
grpc_server_msg_received_total grpc_server_msg_sent_total etcd_server_client_requests_total
etcd_server_request_duration_seconds_bucket etcd_server_apply_duration_seconds_bucket
etcd_server_apply_duration_seconds_sum etcd_server_range_duration_seconds_bucket
etcd_debugging_mvcc_current_revision etcd_debugging_mvcc_db_compaction_keys_total etcd_debugging_mvcc_db_compaction_last
etcd_debugging_mvcc_events_total etcd_debugging_lease_renewed_total""".split()
# Counted alike: the same requests give the same numbers.
SAME_VALUE = """etcd_server_has_leader etcd_server_is_leader etcd_server_is_learner etcd_cluster_version
etcd_server_version etcd_server_proposals_failed_total etcd_server_proposals_pending etcd_mvcc_put_total
etcd_mvcc_delete_total etcd_debugging_mvcc_keys_total etcd_debugging_mvcc_current_revision
etcd_debugging_mvcc_compact_revision etcd_debugging_mvcc_watcher_total
etcd_debugging_lease_granted_total etcd_debugging_lease_renewed_total etcd_debugging_lease_ttl_total_bucket
etcd_debugging_lease_ttl_total_sum etcd_debugging_mvcc_total_put_size_in_bytes etcd_debugging_mvcc_events_total
etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count
etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds_count etcd_debugging_mvcc_pending_events_total
etcd_server_client_requests_total etcd_server_request_duration_seconds_count
etcd_server_apply_duration_seconds_count etcd_server_range_duration_seconds_count etcd_server_feature_enabled
process_max_fds""".split()


def curl(server, method, path):
    """(status, chosen headers, body)."""
    command = ["curl", "-s", "-i", "--max-time", str(support.PATIENCE_S), "--http1.1"]
    command += ["-I"] if method == "HEAD" else ["-X", method]
    out = subprocess.run(command + [server.url + path], stdout=subprocess.PIPE, check=True).stdout
    head, _, body = out.partition(b"\r\n\r\n")
    lines = head.decode().split("\r\n")
    body = support.without_patch_release(body.decode()).encode() if path == "/version" else body
    headers = dict((n.lower(), v.strip()) for n, _, v in (line.partition(":") for line in lines[1:]))
    return (int(lines[0].split()[1]), {h: headers[h] for h in HEADERS if h in headers},
            "\n".join(sorted(body.decode().split("\n"))) if "verbose" in path else body.decode())


def metrics(server):
    """{name: {labels: value}}"""
    found = {}
    status, headers, body = curl(server, "GET", "/metrics")
    equal(status, 200, "/metrics")
    check(headers["content-type"].startswith("text/plain; version=0.0.4"), "/metrics: %s" % headers)
    for line in body.splitlines():
        if line and not line.startswith("#"):
            m = re.match(r"([a-zA-Z_:][a-zA-Z0-9_:]*)(\{.*\})? (\S+)$", line)
            check(m is not None, "/metrics: not a sample: %r" % line)
            found.setdefault(m.group(1), {})[m.group(2) or ""] = float(m.group(3))
    return found


def watched_put(calls, rpc):
    """A put that a watch sees."""
    requests = queue.Queue()
    resources.defer(requests.put, None)
    requests.put(rpc.WatchRequest(create_request={"key": b"watched"}).SerializeToString())
    answers = calls.stream("etcdserverpb.Watch/Watch")(iter(requests.get, None))
    check(rpc.WatchResponse.FromString(next(answers)).created, "no watch")
    calls.unary("etcdserverpb.KV/Put")(rpc.PutRequest(key=b"watched").SerializeToString())
    equal(len(rpc.WatchResponse.FromString(next(answers)).events), 1, "events")
    requests.put(None)
    answers.cancel()


def keep_alive(calls, rpc, lease):
    answers = calls.stream("etcdserverpb.Lease/LeaseKeepAlive")(
        iter([rpc.LeaseKeepAliveRequest(ID=lease).SerializeToString()]))
    equal(rpc.LeaseKeepAliveResponse.FromString(next(answers)).TTL, 1000, "TTL")
    answers.cancel()


def some_requests(server):
    calls = support.Calls(server.target)
    resources.defer(calls.close)
    rpc, _ = support.load_messages()
    calls.unary("etcdserverpb.KV/Put")(rpc.PutRequest(key=b"by 3.7").SerializeToString(),
                                       metadata=(("client-api-version", "3.7.0"),))
    for i in range(10):
        calls.unary("etcdserverpb.KV/Put")(rpc.PutRequest(key=b"%d" % (i % 9)).SerializeToString())
    calls.unary("etcdserverpb.KV/DeleteRange")(rpc.DeleteRangeRequest(key=b"1").SerializeToString())
    calls.unary("etcdserverpb.KV/Range")(rpc.RangeRequest(key=b"2").SerializeToString())
    try:
        calls.unary("etcdserverpb.KV/Range")(rpc.RangeRequest(key=b"").SerializeToString())
    except calls.grpc.RpcError:
        pass
    calls.unary("etcdserverpb.Lease/LeaseGrant")(rpc.LeaseGrantRequest(TTL=1000, ID=7).SerializeToString())
    try:
        calls.unary("etcdserverpb.KV/Range")(rpc.RangeRequest(key=b"2", revision=999).SerializeToString())
    except calls.grpc.RpcError:
        pass
    keep_alive(calls, rpc, 7)
    watched_put(calls, rpc)
    calls.unary("etcdserverpb.Lease/LeaseRevoke")(rpc.LeaseRevokeRequest(ID=7).SerializeToString())
    put = rpc.RequestOp(request_put=rpc.PutRequest(key=b"t"))
    calls.unary("etcdserverpb.KV/Txn")(rpc.TxnRequest(success=[put, rpc.RequestOp(
        request_range=rpc.RangeRequest(key=b"t"))]).SerializeToString())
    calls.unary("etcdserverpb.KV/Txn")(rpc.TxnRequest(success=[rpc.RequestOp(
        request_range=rpc.RangeRequest(key=b"t"))]).SerializeToString())
    calls.unary("etcdserverpb.KV/Compact")(rpc.CompactionRequest(revision=13, physical=True).SerializeToString())


def start_both(new_member):
    """(reference, server). A new etcd reports an older storage version for a moment."""
    servers = [new_member(binary=binary, start=False).start(wait=False) for binary in (support.reference()[1], None)]
    for s in servers:
        s.wait_ready(support.PATIENCE_S)

    def has_settled(s):
        versions = json.loads(curl(s, "GET", "/version")[2])
        return versions["etcdcluster"] != "not_decided" and versions.get("storage") in (None, versions["etcdcluster"])

    for s in servers:
        wait_until("the storage version is set", lambda: has_settled(s), interval=0.1)
    return servers


@pytest.fixture(scope="module")
def both(new_member):
    support.need_current_reference()
    return start_both(new_member)


@pytest.mark.smoke
@shares_servers
@pytest.mark.parametrize("method, path", PATHS)
def test_page_is_as_in_etcd(both, method, path):
    reference, server = both
    assert curl(server, method, path) == curl(reference, method, path)


@shares_servers
def test_metrics_are_compressed_when_etcd_compresses_them(both):
    reference, server = both
    for accept in ("gzip", "deflate, gzip;q=1.0", "gzip, identity", "*", "gzip;q=0", "gzip;q=0.5,identity;q=0.4", "br"):
        coded = []
        for s in (reference, server):
            out = subprocess.run(["curl", "-s", "-i", "--max-time", str(support.PATIENCE_S), "-H", "Accept-Encoding: " + accept,
                                  s.url + "/metrics"], stdout=subprocess.PIPE, check=True).stdout
            head, _, body = out.partition(b"\r\n\r\n")
            coded.append(b"content-encoding: gzip" in head.lower())
            if s is server:
                text = gzip.decompress(body) if coded[-1] else body
                check(text.startswith(b"# HELP ") and text.endswith(b"\n"), "/metrics with %r: %r" % (accept, text[:80]))
        equal(coded[1], coded[0], "compressed with Accept-Encoding: " + accept)


@shares_servers
def test_debug_vars_are_as_in_etcd(both):
    """What is Go's own is not here."""
    reference, server = both
    answers = []
    for s in (reference, server):
        status, headers, body = curl(s, "GET", "/debug/vars")
        answers.append((status, headers, json.loads(body)))
    equal(answers[1][:2], answers[0][:2], "/debug/vars")
    theirs, ours = answers[0][2], answers[1][2]
    equal(set(theirs) - set(ours), {"memstats"}, "variables that are missing")
    equal(ours["cmdline"][1:3], ["--name=default", "--data-dir=" + server.data_dir], "cmdline")
    for name in ("id", "lead", "raftState", "term"):
        equal(ours["raft.status"][name], theirs["raft.status"][name], "raft.status: " + name)


def documented():
    """The patterns of names in docs/reference/metrics.md: (of what is there, of what is left out)."""
    with open(os.path.join(support.ROOT, "docs", "reference", "metrics.md")) as f:
        text = f.read()
    there, left_out = [], []
    for section in re.split(r"^## ", text, flags=re.M):
        names = left_out if section.startswith("etcd metrics that are not exported") else there
        names += re.findall(r"`([a-z0-9_*]+)(?:\{[a-z,_]+\})?`", section)
    check(there and left_out, "no sections of docs/reference/metrics.md about what is there and what is not")
    return there, left_out


def compare_families(ours, theirs):
    """What only one of them has is in docs/reference/metrics.md, and what that names as left out is not here."""
    ours, theirs = ({re.sub("_(bucket|sum|count)$", "", name) for name in page} for page in (ours, theirs))
    there, left_out = documented()

    def is_in(name, patterns):
        return any(fnmatch.fnmatchcase(name, pattern) for pattern in patterns)
    for name in sorted(theirs - ours):
        check(is_in(name, left_out), "%s is neither there nor named in docs/reference/metrics.md as left out" % name)
    for name in sorted(ours - theirs):
        check(is_in(name, there), "%s is not etcd's, and docs/reference/metrics.md says nothing of it" % name)
    for name in sorted(ours):
        check(not is_in(name, left_out), "docs/reference/metrics.md says that %s is left out, but it is there" % name)


def alike(page, name):
    """Without what the members ask of themselves, sooner or later."""
    return {support.without_patch_release(labels): value
            for labels, value in page.get(name, {}).items() if '"Cluster' not in labels}


def metric_differences(reference, server, before):
    now = {s: metrics(s) for s in (reference, server)}
    theirs, ours = now[reference], now[server]
    for s in now:
        for name in MOVES:
            if sum(now[s].get(name, {}).values()) <= sum(before[s].get(name, {}).values()):
                yield "%s of %s has not moved: %s" % (name, s.label, now[s].get(name))
    for name in METRICS:
        if name not in ours:
            yield "%s is missing (reference %s)" % (name, theirs.get(name))
    for name in SAME_VALUE:
        if alike(ours, name) != alike(theirs, name):
            yield "%s is %s, reference %s" % (name, ours.get(name), theirs.get(name))
    handled = "grpc_server_handled_total"
    for labels in theirs[handled]:
        if '"etcdserverpb.KV"' in labels and ours.get(handled, {}).get(labels) != theirs[handled][labels]:
            yield "%s%s is %s, reference %s" % (
                handled, labels, ours.get(handled, {}).get(labels), theirs[handled][labels])


@pytest.mark.smoke
def test_metrics_are_as_in_etcd_and_as_documented(new_member):
    support.need_current_reference()
    reference, server = start_both(new_member)
    before = {}
    for s in (reference, server):
        for path in ("/health", "/livez", "/readyz"):  # some families appear only after these
            curl(s, "GET", path)
        before[s] = metrics(s)
        some_requests(s)
    # Some metrics are updated after the response, or after a stream has been closed.
    with contextlib.suppress(pytest.fail.Exception):
        wait_until("the metrics agree", lambda: not any(metric_differences(reference, server, before)), interval=0.2)
    assert list(metric_differences(reference, server, before)) == []
    compare_families(metrics(server), metrics(reference))


# ---- /debug/ ----


def page(server, path):
    status, headers, body = curl(server, "GET", path)
    equal((status, headers["content-type"]), (200, "text/plain; charset=utf-8"), path)
    return body


def test_debug_pages_need_enable_pprof(member):
    equal(curl(member, "GET", "/debug/actors")[0], 404, "/debug/actors without --enable-pprof")


@pytest.mark.smoke
def test_debug_pages_show_the_actors_and_their_messages(build, new_member):
    server = new_member("--enable-pprof", "--gateways=1")  # the wiring table names only one
    load = Load(server.client_port, "d", 1).start()
    load.wait_for(500)
    names = [line.split()[0] for line in page(server, "/debug/").splitlines()]
    equal(names, ["/debug/actors", "/debug/trace", "/debug/wiring"], "/debug/")
    put = {("grpc_gateway", "replicator", "PROPOSE"), ("replicator", "wal_writer", "APPEND_LOG"),
           ("wal_writer", "replicator", "LOG_DURABLE"), ("replicator", "applier", "COMMITTED"),
           ("applier", "grpc_gateway", "RESULT")}
    trace = set()

    def has_traced_a_put():
        trace.update(tuple(line.split()[1:]) for line in page(server, "/debug/trace").splitlines()[1:])
        return put <= trace

    def has_been_busy():
        rows = [line.split() for line in page(server, "/debug/actors").split("\n\n")[0].splitlines()[1:]]
        busy = {row[0] for row in rows if all(float(number.rstrip("%")) > 0 for number in row[1:])}
        return {"grpc_gateway", "replicator", "wal_writer", "applier"} <= busy

    wait_until("/debug/trace shows all messages of a put", has_traced_a_put)
    wait_until("/debug/actors shows turns, messages and busy time", has_been_busy)
    load.stop()
    load.join()
    wiring = subprocess.run([build.server, "--print-wiring"], stdout=subprocess.PIPE, check=True, text=True).stdout
    equal(page(server, "/debug/wiring"), wiring, "/debug/wiring beside --print-wiring")
    edges = set(re.findall(r"^  (\w+) -> (\w+) \[", wiring, re.M))
    ports = re.findall(r"^  (\w+) -> (\w+) \[.*dir=both", wiring, re.M)
    for edge in {t[:2] for t in trace if t[0] != "none"}:
        check(edge in edges or edge[::-1] in ports, "/debug/trace: %s is no edge of the wiring" % (edge,))
    actors, loads = page(server, "/debug/actors").split("\n\n")
    shown = {line.split()[0]: line.split()[1:] for line in actors.splitlines()[1:]}
    equal(set(shown), {name for edge in edges for name in edge} - {port for _, port in ports},
          "actors of /debug/actors")
    for line in loads.splitlines()[1:]:
        sender, receiver, messages, messages_max, _, _ = line.split()
        check((sender, receiver) in edges and int(messages) <= int(messages_max), "/debug/actors: %s" % line)


# ---- SIGTERM ----


def terminate_under_load(server, rounds, start_s=support.PATIENCE_S):
    ledger = Ledger()
    for number in range(rounds):
        load = Load(server.client_port, "t%d" % number, number).start()
        load.wait_for(500)
        code, _ = server.terminate()
        load.join()
        equal(code, 0, "exit code after SIGTERM")
        equal(server.log_fatal(), [], "errors in the log after SIGTERM")
        server.start(start_s)
        ledger.check(server.target, load)
    equal(server.terminate()[0], 0, "exit code when idle")


@pytest.mark.smoke
@pytest.mark.asan
@pytest.mark.tsan
def test_sigterm_exits_with_0_and_keeps_acknowledged_writes(new_member, scale):
    terminate_under_load(new_member(), scale(3, hunt=20, sanitizer=3))


@pytest.mark.hunt
@pytest.mark.long
def test_sigterm_leaks_nothing_under_valgrind(build, new_member):
    support.need_programs("valgrind")
    if build.sanitizers:
        pytest.skip("valgrind cannot run a sanitizer build")
    # LevelDB never joins its background thread, so that thread's own memory counts as "possibly lost".
    os.environ["QUORAL_WRAP"] = "valgrind -q --leak-check=full --errors-for-leak-kinds=definite --error-exitcode=99"
    start_s = 10 * support.PATIENCE_S  # valgrind translates all the code first, and runs one thread at a time
    terminate_under_load(new_member(start=False).start(start_s), 2, start_s)
