"""Secured members start no needless TLS handshakes, which a member with a CPU limit cannot afford."""

from harness import support
from harness.secret_cluster import SecretCluster

ACCEPTED = 'quoral_peer_tls_handshakes_total{result="accepted"}'


def test_a_new_member_does_not_register_before_its_first_leader(build, directory):
    """Registering connects to every founder, including the member itself."""
    cluster = SecretCluster(build.server, directory, timing=["--election-timeout=50000"])
    member = cluster.members[0]
    member.metrics_url = "http://127.0.0.1:%d" % support.free_ports(1)[0]
    member.extra.append("--listen-metrics-urls=" + member.metrics_url)
    member.start(wait=False).wait_for_log("initialized a new member")
    member.kill()
    member.extra = [flag for flag in member.extra if not flag.startswith("--initial-cluster")] + cluster.join_flags()
    other = member.start(wait=False).wait_for_log("added member", lambda line: cluster.members[1].peer_url in str(line))
    lost_pings = 'etcd_network_peer_sent_failures_total{To="%s"}' % other["added-peer-id"]
    support.wait_until("several PINGs have failed", lambda: member.metric(lost_pings) >= 5, interval=0.1)
    assert member.metric(ACCEPTED) == 0
