"""A member serves other hosts without authentication only where its operator has asked for that."""

import json
import os
import pathlib
import subprocess

import pytest

from harness import native_client, netns, resources, support
from harness.client import Client
from harness.support import wait_until

OPEN = "QUORAL_ALLOW_OPEN_MEMBER"
ENTRYPOINT = os.path.join(support.ROOT, "docker", "entrypoint")


@pytest.fixture
def remote(network, build, directory, monkeypatch):
    """remote(*flags) starts a member on another host, with etcd's flags for that host's address."""
    for name in support.NATIVE_OFF:
        monkeypatch.delenv(name)

    def start(*flags):
        server = netns.PlacedServer(network.add_node(), build.server, os.path.join(directory, "remote"), "remote")
        server.client_port, server.peer_port = 2379, 2380
        server.extra = ["--advertise-client-urls=" + server.url, *flags]
        return server.start()

    return start


def listeners(server):
    """Returns the addresses of the member's two ZeroMQ ports."""
    addresses = [line.split()[3] for line in server.node.run("ss", "-Hltn").splitlines()]
    return [address.rpartition(":")[0] for port in (":2381", ":2382") for address in addresses
            if address.endswith(port)]


def ctl(build, *words, **variables):
    return subprocess.run([build.ctl, *words], capture_output=True, text=True, check=False,
                          timeout=support.PATIENCE_S, env=os.environ | variables)


def welcome(endpoint):
    client = native_client.Client(endpoint)
    resources.defer(client.close)
    return support.load_native().Welcome.FromString(client.hello())


@pytest.mark.smoke
@pytest.mark.parametrize("host", ["0.0.0.0", netns.PREFIX + "1"])
def test_etcds_flags_open_no_zeromq_port_to_the_network(remote, build, host):
    member = remote("--listen-client-urls=http://%s:2379" % host)
    assert listeners(member) == ["127.0.0.1"] * 2
    assert len(member.log_entries("the ZeroMQ ports listen only on loopback")) == 1
    for flag in "--endpoints=" + member.target, "--native-endpoints=%s:2381" % member.host:
        listed = ctl(build, flag, "--command-timeout=1s", "service", "list")
        assert listed.returncode != 0 and OPEN + "=true" in listed.stderr
    assert "reported a ZeroMQ port" in ctl(build, "--endpoints", member.target, "service", "list").stderr

    Client(member).put("etcd's clients", "notice nothing")
    with member.node.entered():
        assert ctl(build, "--command-timeout=60s", "service", "list").returncode == 0
        if host == "0.0.0.0":
            assert ctl(build, "--endpoints=127.0.0.1:2379", "--command-timeout=60s", "service", "list").returncode == 0


def test_a_command_for_such_a_member_does_not_reach_the_local_cluster(remote, new_member, build):
    member = remote()
    local = new_member("--initial-cluster-token=local", "--listen-native-urls=tcp://127.0.0.1:2381")
    Client(local).put("/services/web/one", '{"address": "tcp://127.0.0.1:1"}')
    done = ctl(build, "--command-timeout=2s", "service", "deregister", "web", "one", QUORAL_ENDPOINTS=member.target)
    assert done.returncode != 0 and OPEN in done.stderr
    assert Client(local).get("/services/web/one")


@pytest.mark.parametrize("how", ["variable", "flags"])
def test_the_ports_open_on_request(remote, build, monkeypatch, how):
    address = netns.PREFIX + "1"
    if how == "variable":
        monkeypatch.setenv(OPEN, "true")
    member = remote(*["--listen-native-urls=tcp://%s:2381" % address, "--listen-publish-urls=tcp://%s:2382" % address]
                    if how == "flags" else [])
    assert listeners(member) == [address] * 2
    assert not member.log_entries("only on loopback") and not member.log_entries("unrecognized")
    assert welcome("tcp://%s:2381" % address).publish_port == 2382
    assert ctl(build, "--endpoints", member.target, "--command-timeout=60s", "service", "list").returncode == 0


def test_a_publish_port_on_loopback_is_announced_only_there(remote):
    member = remote("--listen-native-urls=tcp://0.0.0.0:2381")
    assert welcome("tcp://%s:2381" % member.host).publish_port == 0
    assert member.log_entries("the ZeroMQ publish port listens only on loopback")
    with member.node.entered():
        local = subprocess.check_output(
            ["/usr/bin/python3", "-c", "from harness import native_client, support; print(support.load_native()."
             "Welcome.FromString(native_client.Client('tcp://127.0.0.1:2381').hello()).publish_port)"],
            cwd=os.path.join(support.ROOT, "tests", "integration"), timeout=support.PATIENCE_S)
    assert int(local) == 2382


def check_config(*command, **variables):
    """Returns the reason why the member would not start, or None."""
    done = subprocess.run([*command, "--check-config"], capture_output=True, text=True, check=False,
                          env=os.environ | variables)
    return json.loads(done.stderr.splitlines()[-1])["error"] if done.returncode else None


@pytest.mark.smoke
def test_the_entry_point_starts_an_open_member_only_on_request(network, build, directory, monkeypatch):
    monkeypatch.chdir(directory)
    monkeypatch.setenv("PATH", build.programs + ":" + os.environ["PATH"])
    subprocess.run([build.utl, "init"], check=True, capture_output=True)
    pathlib.Path("quorald.yaml").write_text("data-dir: data\n", "utf-8")
    start = ["sh", ENTRYPOINT, "--data-dir=data"]

    refused = subprocess.run(start, capture_output=True, text=True, check=False, timeout=support.PATIENCE_S)
    assert refused.returncode == 1 and "QUORAL_SECRET" in refused.stderr and OPEN + "=true" in refused.stderr
    assert not os.path.exists("data")
    for variables in {OPEN: "false"}, {"ETCD_SECRET": "x"}, {"ETCD_LISTEN_METRICS_URLS": "http://0.0.0.0:9000"}:
        assert OPEN + "=true" in check_config(*start, **variables)
    assert check_config(*start, **{OPEN: "yes"}) == OPEN + " must be true or false"

    assert check_config(*start, **{OPEN: "true"}) is None
    for flags in (["--secret=cluster.secret"], ["--config-file=quorald.yaml"], ["--join=a,b,c", "--allow-open-join"],
                  ["--advertise-client-urls=http://a:2379"],
                  ["--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://a:2379"]):
        assert check_config(*start, *flags) is None, flags
    for flag in "--version", "--help":
        subprocess.run(["sh", ENTRYPOINT, flag], check=True, capture_output=True)


def test_the_entry_point_restores_without_that_request(member, build, directory, monkeypatch):
    monkeypatch.setenv("PATH", build.programs + ":" + os.environ["PATH"])
    file, data = os.path.join(directory, "now.db"), os.path.join(directory, "restored")
    wait_until("a snapshot is saved", lambda: not ctl(build, "--endpoints", member.target, "snapshot", "save",
                                                      file).returncode)
    subprocess.run(["unshare", "-n", "sh", "-c", 'ip link set lo up; exec sh "$@"', "sh", ENTRYPOINT, "quorald",
                    "restore", file, "--data-dir", data], check=True)
    assert os.listdir(data)
