"""Members with --join and host names, when DNS is slow, changes, or has only IPv6 addresses."""

import pathlib
import socket
import subprocess
import threading

import pytest

from clusters.test_join import REGISTERED, Pod, waits_for
from harness import membership, netns, resources, support

pytestmark = pytest.mark.hunt
TYPE_A, TYPE_AAAA = 1, 28


class NameServer:
    """Answers the test's members from `addresses`. It never answers for a name whose address is None."""

    def __init__(self, directory):
        self.addresses = {}
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((netns.HUB, 53))
        resources.defer(self.socket.close)
        threading.Thread(target=self.serve, daemon=True).start()
        support.own_mounts()
        for name, text in (("nsswitch.conf", "passwd: files\nhosts: dns\n"),
                           ("resolv.conf", "nameserver %s\noptions timeout:30 attempts:5\n" % netns.HUB)):
            pathlib.Path(directory, name).write_text(text, encoding="ascii")
            subprocess.run(["mount", "--bind", directory + "/" + name, "/etc/" + name], check=True)

    def serve(self):
        while True:
            query, sender = self.socket.recvfrom(512)
            at, labels = 12, []
            while query[at]:
                labels.append(query[at + 1:at + 1 + query[at]].decode())
                at += 1 + query[at]
            address = self.addresses.get(".".join(labels), "")
            if address is None:
                continue
            family, kind = (socket.AF_INET6, TYPE_AAAA) if ":" in address else (socket.AF_INET, TYPE_A)
            record = b""
            if address and query[at + 2] == kind:
                data = socket.inet_pton(family, address)
                record = bytes([0xc0, 12, 0, kind, 0, 1, 0, 0, 0, 0, 0, len(data)]) + data
            header = query[:2] + bytes([0x81, 0x80, 0, 1, 0, bool(record), 0, 0, 0, 0])
            self.socket.sendto(header + query[12:at + 5] + record, sender)


@pytest.fixture
def pods(network, build, directory):
    return [Pod(network.add_node(), build.server, directory, "q-%d" % i) for i in range(3)]


@pytest.fixture
def dns(pods, directory):
    server = NameServer(directory)
    server.addresses = {pod.label + ".q": pod.host for pod in pods}
    return server


def start(pods):
    for pod in pods:
        pod.start(wait=False)
    for pod in pods:
        pod.wait_for_log(REGISTERED)


def test_a_name_that_never_resolves_delays_no_other_connection(pods, dns, new_cluster):
    for pod in pods:
        pod.extra.append("--join=q-0.q,q-1.q,q-2.q")
    start(pods)
    pods[0].kill()
    dns.addresses["q-0.q"] = None
    pods[1].kill()
    start(pods[1:2])
    cluster = new_cluster(size=0, start=False)
    cluster.members = pods[1:]
    membership.put(cluster, pods[1], b"k")


def test_founders_follow_a_name_to_its_new_address(pods, dns):
    dns.addresses["q-1.q"] = pods[2].host
    waits_for(pods[0].start(wait=False), "q-1.q:2380: Connection refused")
    del dns.addresses["q-1.q"]
    waits_for(pods[0], "q-1.q cannot be resolved")
    dns.addresses["q-1.q"] = pods[1].host
    start(pods[1:2])


def test_names_with_only_ipv6_addresses(pods, dns, network):
    for i, node in enumerate(network.nodes):
        dns.addresses["q-%d.q" % i] = "fd00::%d" % (i + 1)
        node.run("ip", "address", "add", "fd00::%d/64" % (i + 1), "dev", "eth0", "nodad")
    waits_for(pods[0].start(wait=False), "q-1.q has only IPv6 addresses")
    pods[0].kill()
    for pod in pods:
        pod.extra.append("--listen-peer-urls=http://[::]:2380")
    start(pods)
