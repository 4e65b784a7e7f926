"""Members whose --join is one DNS name for all of them."""

import os
import pathlib
import subprocess

import pytest

from clusters.test_join import Pod, has_log, peer_urls, waits_for
from harness import membership, support
from harness.client import Ctl
from security.curve_keys import Keys

EXPECT = "--bootstrap-expect=3"
OPEN = "--allow-open-join"


class Task(Pod):
    def command(self):
        return [self.binary, "--name=" + self.label, "--data-dir=" + self.data_dir, "--join=tasks.kv",
                "--listen-client-urls=http://0.0.0.0:2379", *self.extra]


@pytest.fixture
def tasks(network, build, directory):
    return [Task(network.add_node(), build.server, directory, "t%d" % i) for i in range(4)]


@pytest.fixture
def publish(tasks, directory):
    """Returns a function that sets the addresses of the name."""
    support.own_mounts()
    for name, text in ("hosts", ""), ("host.conf", "multi on\n"), ("nsswitch.conf", "passwd: files\nhosts: files\n"):
        pathlib.Path(directory, name).write_text(text, encoding="ascii")
        subprocess.run(["mount", "--bind", os.path.join(directory, name), "/etc/" + name], check=True)

    def write(addresses):
        # The file is never truncated, because members are reading it.
        with open(directory + "/hosts", "r+", encoding="ascii") as hosts:
            hosts.write("".join(address + " tasks.kv\n" for address in addresses).ljust(512, "\n"))

    return write


def start(tasks, *flags):
    for task in tasks:
        task.extra = [*task.extra, *flags]
        task.start(wait=False)


def one_cluster(new_cluster, tasks):
    cluster = new_cluster(size=0, start=False)
    cluster.members = list(tasks)
    for task in tasks:
        task.wait_ready(support.PATIENCE_S)
    assert len({cluster.status(task).header.cluster_id for task in tasks}) == 1
    return cluster


def test_founding_needs_the_expected_number_of_hosts(tasks, publish, new_cluster):
    publish(task.host for task in tasks[:2])
    start(tasks[:2], OPEN)
    for task in tasks[:2]:
        waits_for(task, "resolves to several hosts")
        task.kill()
        assert not has_log(task)
    start(tasks[:2], EXPECT)
    waits_for(tasks[0], "leads to 2 of the 3 founders")
    publish(task.host for task in tasks)
    start(tasks[2:], OPEN, EXPECT)
    cluster = one_cluster(new_cluster, tasks)
    assert (cluster.voters(), cluster.replicas()) == (["t0", "t1", "t2"], ["t3"])


@pytest.mark.hunt
def test_members_move_repair_and_scale(tasks, publish, new_cluster, network):
    publish(task.host for task in tasks[:3])
    start(tasks[:3], OPEN, EXPECT)
    cluster = one_cluster(new_cluster, tasks[:3])
    revision = membership.put(cluster, tasks[0], b"k")
    membership.synchronize(cluster)
    for task in tasks[1:3]:
        task.kill()
    cluster.wipe(tasks[0])
    moved = [Task(network.add_node(), t.binary, os.path.dirname(t.data_dir), t.label) for t in tasks[:3]]
    publish(task.host for task in moved)
    start(moved, OPEN, EXPECT)
    one_cluster(new_cluster, moved).wait_for_voters("t0", "t1", "t2")
    start(tasks[3:], OPEN, EXPECT)
    cluster = one_cluster(new_cluster, moved + tasks[3:])
    assert cluster.status(tasks[3]).header.revision >= revision
    assert peer_urls(cluster) == {t.label: ["http://%s:2380" % t.host] for t in cluster.members}


@pytest.mark.hunt
def test_a_dual_stack_host_founds_alone_and_grows_with_the_flag(tasks, publish, new_cluster, network, build):
    addresses = []
    for i, node in enumerate(network.nodes[:3]):
        addresses += [node.address, "fd00::%d" % (i + 1)]
        node.run("ip", "address", "add", addresses[-1] + "/64", "dev", "eth0", "nodad")
    publish(addresses[:2])
    start(tasks[:1], OPEN)
    one_cluster(new_cluster, tasks[:1])
    tasks[0].kill()
    publish(addresses)
    tasks[0].start().kill()
    start(tasks[:3], OPEN, EXPECT)
    cluster = one_cluster(new_cluster, tasks[:3])
    Ctl(build.ctl, tasks[0])("member", "voters", "3")
    cluster.wait_for_voters("t0", "t1", "t2")
    assert "tasks.kv" not in str(peer_urls(cluster))


@pytest.mark.hunt
@pytest.mark.parametrize("security", ["tls", "curve"])
def test_credentials_must_be_for_the_address(tasks, publish, new_cluster, build, directory, security):
    hosts = {task.label: task.host for task in tasks} | {"t3": "t3.kv"}
    if security == "tls":
        issuer = new_cluster(size=1, start=False, secured=[])
        issuer.issue(*map("=".join, hosts.items()))
        for task in tasks:
            files = issuer.credentials(task.label)
            task.extra += ["--peer-cert-file=%s/member.crt" % files, "--peer-key-file=%s/member.key" % files,
                           "--peer-trusted-ca-file=%s/ca.crt" % files,
                           "--peer-cert-allowed-hostname=" + ",".join(hosts.values())]
    else:
        keys = Keys(build.ctl, directory)
        for task in tasks:
            keys.make(task.label, "http://%s:2380" % hosts[task.label])
            task.extra += keys.flags(task.label)
    publish(task.host for task in tasks)
    start(tasks, EXPECT)
    membership.ends(tasks[3], "not valid for this member's address", code=1)
    publish(task.host for task in tasks[:3])
    cluster = one_cluster(new_cluster, tasks[:3])
    ctl = Ctl(build.ctl, tasks[0])
    ctl("user", "add", "root", "--no-password")
    ctl("auth", "enable")
    cluster.wipe(tasks[1])
    tasks[1].start()


@pytest.mark.hunt
def test_a_secret_covers_every_address_of_the_name(tasks, publish, new_cluster):
    cluster = new_cluster(size=0, secret=True, start=False)
    cluster.members = tasks
    publish(task.host for task in tasks)
    start(tasks, EXPECT, "--secret=" + cluster.secret, "--listen-client-urls=https://0.0.0.0:2379")
    for task in tasks:
        task.wait_ready(support.PATIENCE_S)
    assert len({cluster.status(task).header.cluster_id for task in tasks}) == 1
