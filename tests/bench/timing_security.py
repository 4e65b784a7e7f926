"""Measures how TLS affects latency and failover."""

import resource
import statistics
import time

import grpc

from harness import resources, support, tls_clients
from harness.certificates import Authority
from harness.cluster import Cluster
from harness.tls_server import LOCAL, PeerTlsServer, TlsServer, pair_flags, peer_flags

KILLS = 25
BAD_CLIENTS = 6000


def outage_ms(cluster):
    """Kills the leader, and returns the time until a write succeeds."""
    leader = cluster.leader()
    other = next(member for member in cluster.members if member is not leader)

    def writes():
        try:
            return cluster.call(other, "KV/Put", cluster.rpc.PutRequest(key=b"k"))
        except grpc.RpcError:
            return None

    support.wait_until("a write succeeds", writes)
    leader.kill()
    begin = time.monotonic()
    support.wait_until("a write succeeds", writes, interval=0.001)
    outage = time.monotonic() - begin
    leader.start()
    cluster.channels.pop(leader.target).close()
    cluster.agree_on(cluster.leader())
    return 1000 * outage


def measure_peer_tls_failover(build):
    """Time without writes after kill -9 of the leader, with and without TLS between members (25 kills each)."""
    results = {}
    for label, kind in (("without TLS, ms", support.Server), ("with TLS, ms", PeerTlsServer)):
        with resources.scope():
            directory = support.scratch("failover", in_memory=True)
            authority = Authority(directory, "ca")
            cluster = Cluster(build.server, directory, timing=[], make=kind)
            for member in cluster.members:
                member.extra += peer_flags(authority.issue(member.label, LOCAL), authority.cert)
            cluster.start()
            results[label] = statistics.median(outage_ms(cluster) for _ in range(KILLS))
    return results


def latencies_ms(channel, seconds):
    latencies = []
    end = time.monotonic() + seconds
    while (begin := time.monotonic()) < end:
        tls_clients.put(channel)
        latencies.append(1000 * (time.monotonic() - begin))
    return latencies


def measure_tls_bad_clients(build):
    """Latency of a put over TLS, alone and beside 6,000 stalled handshakes and two clients that keep reconnecting."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    directory = support.scratch("bad-clients")
    authority = Authority(directory, "ca")
    server = TlsServer(build.server, directory + "/data", pair_flags(authority.issue("server", LOCAL))).start()
    roots = tls_clients.read(authority.cert)
    with tls_clients.connect(server, roots) as channel:
        tls_clients.put(channel)
        alone, beside = latencies_ms(channel, 1), []
        bad = tls_clients.BadClients(server, BAD_CLIENTS, authority)
        callers = tls_clients.Callers(server, (roots,), 2)
        while bad.step():
            beside += latencies_ms(channel, 0.2)
        callers.stop()
    assert not callers.failures
    return {"p99 alone, ms": statistics.quantiles(alone, n=100)[98],
            "p99 beside bad clients, ms": statistics.quantiles(beside, n=100)[98]}
