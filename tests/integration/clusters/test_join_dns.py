"""Members with host names, when DNS is slow, changes, or has several or only IPv6 addresses."""

import shutil
import subprocess

import pytest

from clusters.test_conflicts import RECORDED
from clusters.test_join import REGISTERED, Pod, waits_for
from harness import membership, support
from harness.certificates import Authority
from harness.client import Ctl
from harness.name_server import NameServer
from harness.tls_server import peer_flags
from security.curve_keys import Keys

pytestmark = pytest.mark.hunt


class NamedMember(Pod):
    """A pod whose flags are all in `extra`."""

    def command(self):
        return [self.binary, "--name=" + self.label, "--data-dir=" + self.data_dir,
                "--listen-client-urls=" + self.url, "--advertise-client-urls=" + self.url] + self.extra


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


@pytest.fixture(params=["join", "initial-cluster"])
def bootstrap(request):
    return request.param


@pytest.fixture(params=["plain", "curve", "tls"])
def named(request, bootstrap, dns, network, new_cluster, build, directory):
    """A cluster, not started yet, whose URLs, keys and certificates have only names."""
    scheme = "https" if request.param == "tls" else "http"
    urls = {name.split(".")[0]: "%s://%s:2380" % (scheme, name) for name in dns.addresses}
    keys, authority = Keys(build.ctl, directory), Authority(directory, "ca")
    cluster = new_cluster(size=0, start=False)
    for node, (name, url) in zip(network.nodes, urls.items()):
        member = NamedMember(node, build.server, directory, name)
        member.extra = ["--join=" + ",".join(urls.values())] if bootstrap == "join" else [
            "--initial-cluster=" + ",".join(map("=".join, urls.items())), "--initial-advertise-peer-urls=" + url,
            "--listen-peer-urls=%s://0.0.0.0:2380" % scheme]
        if request.param == "curve":
            keys.make(name, url)
            member.extra += keys.flags(name)
        elif request.param == "tls":
            member.extra += peer_flags(authority.issue(name, "DNS:%s.q" % name), authority.cert)
            member.extra.append("--peer-cert-allowed-cn=" + ",".join(urls))
        elif bootstrap == "join":
            member.extra.append("--allow-open-join")
        cluster.members.append(member)
    return cluster


def form_and_restart(cluster):
    for member in cluster.members:
        member.start(wait=False)
    for member in cluster.members:
        member.wait_ready(support.PATIENCE_S)
    membership.kill(cluster, *cluster.members[:2])
    membership.put(cluster, cluster.members[0].start(), b"k")


def test_names_with_only_ipv6_addresses(named, dns, network):
    for i, node in enumerate(network.nodes):
        dns.addresses["q-%d.q" % i] = "fd00::%d" % (i + 1)
        node.run("ip", "address", "add", "fd00::%d/64" % (i + 1), "dev", "eth0", "nodad")
    form_and_restart(named)


def test_names_whose_first_address_drops_packets(named, dns, network):
    for i, node in enumerate(network.nodes):
        dns.addresses["q-%d.q" % i] += " fd00::%d" % (i + 1)
        node.run("ip", "address", "add", "fd00::%d/64" % (i + 1), "dev", "eth0", "nodad")
        node.refuse(*network.nodes)
    form_and_restart(named)


def test_a_name_server_that_takes_three_seconds(named, dns, bootstrap):
    dns.delay_s = 3
    form_and_restart(named)
    if bootstrap == "initial-cluster":
        wiped = named.members[1]
        shutil.rmtree(wiped.data_dir)
        wiped.start(wait=False).wait_for_log("has already been bootstrapped")


@pytest.mark.parametrize("named, bootstrap", [("plain", "initial-cluster")], indirect=True)
def test_a_member_that_is_restored_alone_waits_for_a_slow_name_server(named, dns, build, directory):
    form_and_restart(named)
    restored, url = named.members[1], "http://q-1.q:2380"
    member_id, = [m.ID for m in named.list(named.members[0]) if m.name == "q-1"]
    Ctl(build.ctl, named.members[0])("member", "remove", "%x" % member_id)  # so that the others do not find it first
    Ctl(build.ctl, named.members[0])("snapshot", "save", directory + "/backup.db")
    shutil.rmtree(restored.data_dir)
    subprocess.run([build.utl, "snapshot", "restore", directory + "/backup.db", "--data-dir", restored.data_dir,
                    "--name=q-1", "--initial-advertise-peer-urls=" + url, "--initial-cluster=q-1=" + url], check=True)
    dns.delay_s = 5
    restored.start(wait=False).wait_for_log(RECORDED)
    assert not any(text in restored.log_since_start() for text in support.READY)
