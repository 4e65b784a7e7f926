"""TLS between members. timing_security.py measures the failover time with it."""

import os
import pathlib
import re
import subprocess
import threading
import time

import grpc
import pytest

from harness import resources, support
from harness.certificates import Authority
from harness.client import Client, Ctl
from harness.cluster import CALM
from harness.support import wait_until
from harness.tls_clients import read
from harness.tls_server import LOCAL, PeerTlsServer, client_flags, pair_flags, peer_flags

HANDSHAKES = 'quoral_peer_tls_handshakes_total{result="%s"}'
CLOSED = "the peer closed the connection after the TLS handshake"

# The name of a member that tries to join -> the error that the cluster logs, and the error that it logs itself.
REFUSED = {
    "distrustful": ("remote error: tls: unknown certificate authority",
                    "x509: certificate signed by unknown authority"),
    "anonymous": ("tls: client didn't provide a certificate", "remote error: tls: certificate required"),
    "foreign": ("tls: failed to verify certificate: x509: certificate signed by unknown authority",
                "remote error: tls: unknown certificate authority"),
    "revoked": (" revoked", "remote error: tls: revoked certificate"),
    "unlisted": ("client certificate authentication failed", "remote error: tls: bad certificate"),
    "other-ip": ("x509: certificate is valid for 10.9.9.9, not 127.0.0.1", CLOSED),
    "other-dns": ('tls: "127.0.0.1" does not match any of DNSNames ["*.members.example"]', CLOSED),
}
WRONG_NAMES = {"other-ip": "IP:10.9.9.9", "other-dns": "DNS:*.members.example"}


@pytest.fixture(scope="module")
def first_pair(authority):
    return authority.issue("m0", LOCAL)


def start_first_member(new_cluster, authority, pair, *flags):
    cluster = new_cluster(*flags, size=1, make=PeerTlsServer, start=False)
    cluster.members[0].extra += peer_flags(pair, authority.cert)
    return cluster.start(), cluster.members[0]


def prepare_to_join(cluster, member, flags):
    initial = "m0=%s,%s=%s" % (cluster.members[0].peer_url, member.label, member.peer_url)
    member.extra = cluster.flags(member, initial, "existing") + flags


@pytest.mark.parametrize("name", REFUSED)
def test_member_with_a_wrong_certificate_cannot_join(build, new_cluster, directory, authority, first_pair, name):
    foreign = Authority(directory, "foreign-ca") if name in ("foreign", "distrustful") else None
    pair = (foreign if name == "foreign" else authority).issue(name, WRONG_NAMES.get(name, LOCAL))
    allowed = ",".join(other for other in ("m0", *REFUSED) if other != "unlisted")
    crl = authority.revoke(pair if name == "revoked" else None)[1]
    cluster, first = start_first_member(new_cluster, authority, first_pair, "--peer-cert-allowed-cn=" + allowed,
                                        "--peer-crl-file=" + crl)
    trusted = (foreign if name == "distrustful" else authority).cert
    kind = support.Server if name == "anonymous" else PeerTlsServer
    joining = kind(build.server, directory + "/data", label=name)
    prepare_to_join(cluster, joining,
                    ["--peer-trusted-ca-file=" + trusted] if name == "anonymous" else peer_flags(pair, trusted))
    assert joining.start(wait=False).process.wait(support.PATIENCE_S) == 1
    cluster_error, own_error = REFUSED[name]
    fatal = [text for text in joining.log_fatal() if "cannot fetch cluster info from peer urls" in text]
    assert fatal and own_error in fatal[0]
    first.wait_for_log("rejected connection on peer endpoint", lambda entry: cluster_error in entry["error"])
    wait_until("the refusal is counted", lambda: first.metric(HANDSHAKES % "refused") >= 1)


@pytest.mark.smoke
def test_learner_joins_and_receives_a_snapshot(new_cluster, authority, first_pair):
    cluster, first = start_first_member(
        new_cluster, authority, first_pair, "--peer-cert-allowed-cn=m0,m1", "--snapshot-count=10",
        "--peer-crl-file=" + authority.revoke(None)[1], "--snapshot-catchup-entries=5")
    client = Client(first)
    for i in range(100):
        revision = client.put("k%d" % i)
    learner = cluster.new_server("m1")
    client.call("Cluster/MemberAdd", cluster.rpc.MemberAddRequest(peerURLs=[learner.peer_url], isLearner=True))
    prepare_to_join(cluster, learner, peer_flags(authority.issue("m1", LOCAL), authority.cert))
    learner.start(wait=False).wait_for_log("found a leader")
    wait_until("the learner has caught up", lambda: cluster.status(learner).header.revision == revision)
    learner.wait_for_log("installs a snapshot")
    assert first.metric(HANDSHAKES % "accepted") >= 2


def test_peer_auto_tls_beside_client_certificates(new_cluster, authority, etcdctl):
    cluster = new_cluster("--peer-auto-tls", *pair_flags(authority.issue("server", LOCAL)),
                          "--trusted-ca-file=" + authority.cert, make=PeerTlsServer, timing=CALM, start=False)
    for member in cluster.members:
        member.extra.append("--listen-client-urls=%s,https://%s" % (member.url, member.target))
    leader = cluster.start().leader()
    for member in cluster.members:
        member.url_scheme = "https"
    ctl = Ctl(etcdctl, *cluster.members, flags=client_flags(authority, authority.issue("client")))
    assert (ctl("put", "a", "b"), ctl("get", "a")) == ("OK\n", "a\nb\n")
    health = ctl.run("endpoint", "health")
    assert health.returncode == 0 and "is healthy" in health.stdout + health.stderr
    shown = subprocess.run(["openssl", "s_client", "-connect", "%s:%d" % (leader.host, leader.peer_port)],
                           stdin=subprocess.DEVNULL, capture_output=True, check=False).stdout
    assert re.search(b"subject=O ?= ?etcd", shown)
    assert os.path.exists(os.path.join(leader.data_dir, "fixtures", "peer", "key.pem"))


# ---- migration under load ----

class Writer:
    """A thread that writes through each of `members` in turn. No write may fail."""

    def __init__(self, cluster):
        self.cluster, self.members = cluster, list(cluster.members)
        self.writes, self.failures, self.is_over = 0, [], False
        self.lock = threading.Lock()  # held during a write
        self.thread = threading.Thread(target=self.run)
        self.thread.start()
        resources.defer(self.stop)

    def run(self):
        while not self.is_over:
            with self.lock:
                if self.members:
                    self.write(self.members[self.writes % len(self.members)])
            time.sleep(0.002)

    def write(self, member):
        try:
            self.cluster.call(member, "KV/Put", self.cluster.rpc.PutRequest(key=b"k", value=b"v"))
        except grpc.RpcError as error:
            self.failures.append("%s: %s" % (member.label, error))
        self.writes += 1

    def use(self, members):
        """Returns once no write to another member is in flight."""
        with self.lock:
            self.members = list(members)

    def expect_progress(self):
        self.use(self.cluster.members)
        goal = self.writes + 20
        wait_until("writes continue", lambda: self.writes >= goal or self.failures)
        assert not self.failures

    def stop(self):
        self.is_over = True
        self.thread.join()


def restart(cluster, writer, member, *schemes):
    """Restarts a member with these peer listeners, after it has handed over the leadership. Writes pause during the
    handover, because a write in flight may fail with "leader changed", with or without TLS."""
    others = [other for other in cluster.members if other is not member]
    if cluster.leader() is member:
        writer.use([])
        cluster.lead(others[0])
    writer.use(others)
    assert member.terminate()[0] == 0
    cluster.channels.pop(member.target).close()
    urls = ["%s://%s:%d" % (scheme, member.host, member.peer_port) for scheme in schemes]
    member.extra.append("--listen-peer-urls=" + ",".join(urls))
    member.start()
    for other in others:
        member.wait_for_log('peer became active","peer-id":"%x"' % cluster.id_of(other))
    cluster.agree_on(cluster.leader())
    writer.expect_progress()


class Files:
    """The certificates of three members, in files whose names stay the same."""

    def __init__(self, directory):
        self.bundle = os.path.join(directory, "bundle")
        self.pairs = {name: (os.path.join(directory, name + "-live.crt"), os.path.join(directory, name + "-live.key"))
                      for name in ("m0", "m1", "m2")}

    def issue(self, authority):
        for name, pair in self.pairs.items():
            for source, target in zip(authority.issue(name, LOCAL), pair):
                pathlib.Path(target).write_bytes(read(source))

    def trust(self, *authorities):
        pathlib.Path(self.bundle).write_bytes(b"".join(read(authority.cert) for authority in authorities))


def test_cluster_moves_to_https_and_to_a_new_ca_under_load(new_cluster, directory):
    """Follows docs/guides/tls.md, "Enable TLS on a running cluster", rotates all files, and then kills the leader."""
    old, new, files = Authority(directory, "old"), Authority(directory, "new"), Files(directory)
    files.issue(old)
    files.trust(old)
    cluster = new_cluster(timing=CALM)
    writer = Writer(cluster)
    writer.expect_progress()
    for member in cluster.members:
        member.extra += peer_flags(files.pairs[member.label], files.bundle)
        restart(cluster, writer, member, "http", "https")
    for member in cluster.members:
        url = "https://%s:%d" % (member.host, member.peer_port)
        cluster.call(member, "Cluster/MemberUpdate",
                     cluster.rpc.MemberUpdateRequest(ID=cluster.id_of(member), peerURLs=[url]))
        writer.expect_progress()
    files.trust(old, new)
    files.issue(new)
    for member in cluster.members:
        restart(cluster, writer, member, "https")
        files.trust(new)
    cluster.members[0].wait_for_log("reloaded the changed TLS files for peers")
    assert all(url.startswith("https://") for member in cluster.list(cluster.members[0]) for url in member.peerURLs)
    writer.stop()
    assert not writer.failures
    cluster.leader().kill()
    Client(cluster.leader()).put("after the failover")
