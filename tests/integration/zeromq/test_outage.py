"""A library's writes wait for the end of an outage, also beyond the request timeout."""

from harness import support
from harness.cluster import BRISK
from harness.secret_cluster import SecretCluster

RETURNED = ('grpc_server_handled_total{grpc_code="Unavailable",grpc_method="Put",grpc_service="etcdserverpb.KV",'
            'grpc_type="unary"}')


def test_the_writes_of_a_client_with_a_lease_outlast_an_outage_in_order(build, directory, quoral):
    cluster = SecretCluster(build.server, directory, 3, BRISK, join=True)
    survivor, *others = cluster.members
    survivor.metrics_url = "http://127.0.0.1:%d" % support.free_ports(1)[0]
    survivor.extra.append("--listen-metrics-urls=" + survivor.metrics_url)
    cluster.start()
    with quoral.Client(survivor.native, 10 * support.PATIENCE_S, credentials=cluster.credentials("root")) as client:
        with client.lease(600) as lease:
            client.put("held", "value", lease=lease)
            for member in others:
                member.kill()
            support.wait_until("the survivor has no leader", lambda: not cluster.status(survivor).leader)
            puts = [client.begin(quoral.put("key", str(number))) for number in range(3)]
            support.wait_until("the puts have timed out there", lambda: survivor.metric(RETURNED) >= len(puts))
            for member in others:
                member.start(wait=False)
            for put in puts:
                put.result()
            assert (client.get("key").value, client.get("key").version) == (b"2", len(puts))
            assert client.get("held")
