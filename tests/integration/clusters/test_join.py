"""Members that run with --join form a cluster, join it, and adopt the flag."""

import os
import socket
import subprocess

import pytest

from harness import membership, support
from harness.client import Ctl
from harness.cluster import BRISK
from security.curve_keys import Keys

WAITING = "waiting to form or join a cluster"
REGISTERED = "registered with the cluster\""
LEVEL = 'quoral_feature_level{of="cluster"}'
NAMES = ["m0", "m1", "m2"]


def waits_for(member, text):
    """Waits until the member logs that it is waiting, with this text in any field. Returns the line."""
    line = member.wait_for_log(WAITING, lambda entry: text in str(entry))
    assert line["level"] == "warn"
    return line


def has_log(member):
    directory = os.path.join(member.data_dir, "member", "wal")
    return os.path.isdir(directory) and any(name.endswith(".wal") for name in os.listdir(directory))


def restart(member, *flags):
    assert member.terminate()[0] == 0
    member.extra += flags
    return member.start()


def peer_urls(cluster):
    return {m.name: list(m.peerURLs) for m in cluster.list(cluster.leader(), linearizable=False)}


@pytest.mark.smoke
def test_founders_form_a_cluster_and_another_member_joins_it(new_cluster, build):
    cluster = new_cluster(join=True, timing=BRISK)
    revision = membership.put(cluster, cluster.members[0], b"k")
    late = cluster.add("late")
    assert cluster.status(late).header.revision >= revision
    membership.synchronize(cluster)
    listed = {m.name: (list(m.peerURLs), list(m.clientURLs)) for m in cluster.list(late, linearizable=False)}
    assert listed == {m.label: ([m.peer_url], [m.url]) for m in cluster.members}
    assert (cluster.voters(), cluster.replicas()) == (NAMES, ["late"])
    for member in cluster.members:
        assert not {"PROMISE", "EARLIER_CLUSTER"} & set(os.listdir(os.path.join(member.data_dir, "member")))
        assert os.path.exists(os.path.join(member.data_dir, "member", "LIMITED")) == (member is not late)

    Ctl(build.ctl, late)("member", "voters", "4")
    cluster.wait_for_voters("late", *NAMES)


def test_members_wait_for_the_last_founder_and_say_why(new_cluster, directory):
    cluster = new_cluster(join=True, timing=BRISK, start=False)
    first, second, last = cluster.members
    early = cluster.add("early", wait=False)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(directory + "/notify")
        manager.settimeout(support.PATIENCE_S)
        os.environ["NOTIFY_SOCKET"] = directory + "/notify"
        first.start(wait=False)
        del os.environ["NOTIFY_SOCKET"]
        second.start(wait=False)
        while last.peer_url + ": Connection refused" not in manager.recv(4096).decode():
            pass
    assert last.peer_url in waits_for(first, last.peer_url + ": Connection refused")["reason"]
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((first.host, first.client_port))
    assert not any(has_log(member) for member in (first, second, early))
    assert second.terminate()[0] == 0

    for member in last, second:
        member.start(wait=False)
    for member in cluster.members:
        member.wait_ready(support.PATIENCE_S)
    assert len({cluster.status(member).header.cluster_id for member in cluster.members}) == 1
    assert (cluster.voters(), cluster.replicas()) == (NAMES, ["early"])


@pytest.mark.hunt
def test_two_empty_founders_do_not_found_beside_a_survivor(new_cluster):
    cluster = new_cluster(join=True, timing=BRISK)
    survivor, *others = cluster.members
    cluster_id = "%x" % cluster.status(survivor).header.cluster_id
    for member in others:
        cluster.wipe(member)
    for member in others:
        member.start(wait=False)
    for member in others:
        waits_for(member, cluster_id + " has lost its quorum")
        assert not has_log(member)

    restart(survivor, "--force-new-cluster")
    for member in others:
        member.wait_ready(support.PATIENCE_S)
        assert "%x" % cluster.status(member).header.cluster_id == cluster_id
    cluster.wait_for_voters(*NAMES)


@pytest.mark.hunt
def test_an_empty_founder_hears_a_survivor_that_is_not_a_founder(new_cluster):
    # The founder listens for a number of election timeouts, and a busy machine must not outlast them.
    cluster = new_cluster(join=True, size=1)
    founder = cluster.members[0]
    cluster_id = "%x" % cluster.status(cluster.add("survivor")).header.cluster_id
    cluster.wipe(founder)
    waits_for(founder.start(wait=False), cluster_id)
    assert not has_log(founder)


def test_an_empty_founder_remembers_a_cluster_until_that_is_cleared(new_cluster, build, directory):
    def clear(path):
        done = subprocess.run([build.utl, "clear-conflict", "--timeout=1ms", path],
                              capture_output=True, text=True, check=False)
        return "%d %s" % (done.returncode, done.stdout + done.stderr)

    cluster = new_cluster(join=True, timing=BRISK, size=2)
    first, second = cluster.members
    cluster_id = cluster.status(first).header.cluster_id
    cluster.wipe(first)
    waits_for(first.start(wait=False), "`quorald recover`")
    cluster.wipe(second)
    first.kill()
    second.start(wait=False)
    waits_for(first.start(wait=False), "clear-conflict")
    waits_for(second, "%x" % cluster_id)

    assert "stop the member first" in clear(first.data_dir)
    assert clear(directory + "/typo").startswith("1 ") and not os.path.exists(directory + "/typo")
    first.kill()
    assert clear(first.data_dir).startswith("0 Cleared the record of an earlier cluster")
    for name in "CONFLICT", "FORCED":
        os.mknod(os.path.join(first.data_dir, "member", name))
    assert clear(first.data_dir).count("Cleared") == 2
    assert clear(first.data_dir) == "0 Nothing to clear.\n"
    assert cluster.status(first.start()).header.cluster_id != cluster_id


def test_a_member_that_appends_itself_to_the_list_is_warned(new_cluster):
    cluster = new_cluster(join=True, timing=BRISK, size=1)
    founder, late = cluster.members[0], cluster.add("late", start=False)
    late.extra.append("--join=%s,late=%s" % (cluster.founders, late.peer_url))
    assert late.start().wait_for_log("--join differs")["level"] == "warn"
    founder.wait_for_log(REGISTERED)
    assert founder.terminate()[0] == 0 and not membership.log_has(founder, "--join differs")


def test_an_empty_member_fails_early(new_member):
    flags = ["--join=127.0.0.1:1", "--allow-open-join"]
    member = new_member(*flags, "--initial-cluster-state=existing", start=False).start(wait=False)
    membership.ends(member, "--join and --initial-cluster-state are mutually exclusive", code=1)

    member = new_member(*flags, start=False)
    with socket.create_server((member.host, member.client_port)):
        membership.ends(member.start(wait=False), "cannot listen on " + member.url, code=1)


def test_only_a_member_certificate_can_join(new_cluster):
    cluster = new_cluster(join=True, timing=BRISK, size=1, secured=[])
    founder = cluster.members[0]
    cluster.issue("late=127.0.0.1", "client=127.0.0.1")
    cluster.add("late")

    app = cluster.credentials("app")
    client = cluster.add("client", "--peer-client-cert-file=%s/client.crt" % app,
                         "--peer-client-key-file=%s/client.key" % app, wait=False)
    founder.wait_for_log("client certificate authentication failed")
    assert "tls" in waits_for(client, "unreachable")["unreachable"].lower()
    assert not has_log(client)
    assert sorted(m.name for m in cluster.list(founder)) == ["late", "m0"]


def test_only_an_allowed_curve_key_can_join(new_cluster, build, directory):
    keys = Keys(build.ctl, directory)

    def with_key(binary, data_dir, label):
        server = support.Server(binary, data_dir, extra=keys.flags(label), label=label)
        keys.make(label, server.peer_url, allow=label != "late")
        return server

    cluster = new_cluster(join=True, timing=BRISK, size=1, make=with_key)
    late = cluster.add("late", wait=False)
    cluster.members[0].wait_for_log("refused a connection")
    assert not has_log(late)
    keys.allow("late")
    late.wait_ready(support.PATIENCE_S)
    assert cluster.replicas() == ["late"]


def test_open_joining_ends_when_authentication_is_enabled(new_cluster, build):
    cluster = new_cluster(join=True, timing=BRISK, size=1)
    ctl = Ctl(build.ctl, cluster.members[0])
    ctl("user", "add", "root", "--no-password")
    ctl("auth", "enable")
    late = cluster.add("late", wait=False)
    membership.ends(late, "authentication", code=1)
    assert not has_log(late)


@pytest.mark.parametrize("size, index", [(2, 2), pytest.param(3, 0, marks=pytest.mark.hunt)], ids=["replica", "voter"])
def test_a_member_comes_back_at_a_new_address(new_cluster, size, index):
    cluster = new_cluster(join=True, timing=BRISK, size=size)
    cluster.add("late")
    moved = cluster.members[index]
    member_id = cluster.id_of(moved)
    moved.kill()
    moved.client_port, moved.peer_port = support.free_ports(2)
    if index < size:
        moved.extra.append("--initial-advertise-peer-urls=" + moved.peer_url)
    moved.start()
    cluster.wait("the cluster lists the new URL", lambda: peer_urls(cluster)[moved.label] == [moved.peer_url])
    cluster.wait("the cluster lists the new client URL",
                 lambda: [moved.url] in [m.clientURLs for m in cluster.list(cluster.leader(), linearizable=False)])
    assert cluster.id_of(moved) == member_id
    membership.synchronize(cluster)


def test_a_cluster_adopts_join_in_a_rolling_restart(new_cluster):
    cluster = new_cluster(timing=BRISK)
    ids = [cluster.id_of(member) for member in cluster.members]
    cluster.wait("the level has risen", lambda: all(m.metric(LEVEL) >= 6 for m in cluster.members))
    for member in cluster.members:
        restart(member, *cluster.join_flags())
        assert membership.log_has(member, "--initial-cluster has no effect with --join")
        membership.synchronize(cluster)
    for member in cluster.members:
        member.wait_for_log(REGISTERED)
    assert [cluster.id_of(member) for member in cluster.members] == ids
    cluster.wait("the cluster uses --join", lambda: all(m.metric("quoral_voters_target") for m in cluster.members))

    wiped = cluster.members[0]
    cluster.wipe(wiped)
    wiped.extra = cluster.joining_flags(wiped)
    assert cluster.id_of(wiped.start()) not in ids
    cluster.wait_for_voters(*NAMES)


@pytest.mark.hunt
def test_a_cluster_without_join_admits_nobody(new_cluster):
    cluster = new_cluster(timing=BRISK)
    late = cluster.add("late", wait=False)
    waits_for(late, "--join")
    late.stop()
    assert (cluster.voters(), cluster.replicas()) == (NAMES, [])


class Pod(support.Server):
    """A member in its own network namespace, with no address among its flags."""

    def __init__(self, node, binary, directory, name):
        super().__init__(binary, os.path.join(directory, name), extra=BRISK, label=name)
        self.host, self.client_port = node.address, 2379
        self.in_child.append(node.enter)

    def command(self):
        return [self.binary, "--name=" + self.label, "--data-dir=" + self.data_dir, "--join=q-0.q,q-1.q",
                "--allow-open-join"] + self.extra


@pytest.mark.hunt
def test_members_work_out_their_addresses(network, new_cluster, build, directory):
    support.own_mounts()
    for name, text in ("hosts", "127.0.0.1 localhost\n"), ("nsswitch.conf", "passwd: files\nhosts: files\n"):
        with open(os.path.join(directory, name), "w", encoding="ascii") as file:
            file.write(text)
        subprocess.run(["mount", "--bind", file.name, "/etc/" + name], check=True)

    def publish(names):
        with open(directory + "/hosts", "w", encoding="ascii") as hosts:
            hosts.writelines("%s %s\n" % (pod.host, name) for pod, name in zip(pods, names))

    cluster = new_cluster(size=0, start=False)
    pods = cluster.members = [Pod(network.add_node(), build.server, directory, name)
                              for name in ("q-0", "unlisted", "q-2", "outside")]
    for pod in pods:
        pod.start(wait=False)
    waits_for(pods[1], "no name in --join resolves")
    publish(["q-0.q", "q-1.q", "q-2.q"])
    for pod in pods:
        pod.wait_ready(support.PATIENCE_S)
    membership.synchronize(cluster)
    hosts = {"q-0": "q-0.q", "unlisted": "q-1.q", "q-2": "q-2.q", "outside": pods[3].host}
    listed = {m.name: (list(m.peerURLs), list(m.clientURLs)) for m in cluster.list(pods[0], linearizable=False)}
    assert listed == {name: (["http://%s:2380" % host], ["http://%s:2379" % host]) for name, host in hosts.items()}
    assert cluster.voters() == ["q-0", "unlisted"]

    publish([])
    pods[2].kill()
    pods[2].start(wait=False).wait_for_log("serving peer traffic")
    assert pods[2].wait_for_log("found this member's addresses")["initial-advertise-peer-urls"] == "http://q-2.q:2380"
    assert pods[2].terminate()[0] == 0
