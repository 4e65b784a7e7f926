"""Members with --join replace themselves when their data is lost or damaged, under load, and lose no write."""

import json
import os
import pathlib
import shutil

import pytest

from clusters import repair
from clusters.repair import FLUSH_OFTEN, SET_ASIDE, Loaded, contents, paths, set_aside
from harness import stores
from harness.client import Ctl, rpc
from harness.cluster import BRISK, TIMING
from harness.cluster_load import leader_of
from harness.support import wait_until
from storage.common import expect_fatal_exit

hunt = pytest.mark.hunt


@pytest.fixture
def loaded(new_cluster):
    """Use it in a `with` statement, which runs the load."""
    return Loaded(new_cluster(*FLUSH_OFTEN, join=True, timing=BRISK))


def wipe(loaded, server):
    former_id = loaded.id_of(server)
    loaded.cluster.wipe(server)
    loaded.expect_replacement(server.start(wait=False), former_id)
    assert not os.path.exists(set_aside(server))


def damage_while_stopped(loaded, server, damage):
    """Returns the damaged directory's contents."""
    former_id = loaded.id_of(server)
    server.terminate()
    damage(server)
    before = contents(server.data_dir)
    loaded.expect_replacement(server.start(wait=False), former_id)
    return before


def current_leader(loaded):
    leader = leader_of(list(loaded.ports.values()))
    return next(server for server, port in loaded.ports.items() if port is leader)


@hunt
def test_each_member_is_wiped_in_turn_and_then_the_leader(loaded):
    with loaded:
        for server in loaded.cluster.members:
            wipe(loaded, server)
        wipe(loaded, current_leader(loaded))


@hunt
def test_three_voters_become_five_and_three_again(build, new_cluster):
    cluster = new_cluster(*FLUSH_OFTEN, join=True, timing=BRISK)
    ctl = Ctl(build.ctl, *cluster.members)
    cluster.add("m3")
    cluster.add("m4")
    with Loaded(cluster) as loaded:
        assert cluster.replicas() == ["m3", "m4"]
        ctl("member", "voters", "5")
        cluster.wait_for_voters("m0", "m1", "m2", "m3", "m4")
        cluster.lead(cluster.members[4])  # it will have to hand over
        loaded.progress()
        ctl("member", "voters", "3")
        cluster.wait_for_voters("m0", "m1", "m2")
        loaded.progress()
        assert cluster.replicas() == ["m3", "m4"]


@hunt
def test_damaged_member_is_replaced_once_and_then_needs_a_person(build, loaded, directory):
    with loaded:
        server = current_leader(loaded)
        damage_while_stopped(loaded, server, repair.corrupt_current)
        assert server.wait_for_log(SET_ASIDE)["path"] == set_aside(server)
        assert server.metric("quoral_data_set_aside") == 1
        finding = server.wait_for_log("trying to replace")["error"]
        assert "CURRENT" in finding and "remove this member" not in finding
        assert "CURRENT" in stores.run(build.utl, "verify", set_aside(server), code=2).stdout
        stores.run(build.utl, "salvage", set_aside(server), os.path.join(directory, "saved.db"))

        former_id = loaded.id_of(server)
        server.terminate()
        repair.corrupt_log(server)
        before = contents(server.data_dir)
        expect_fatal_exit(server.start(wait=False), "second time", set_aside(server))
        assert contents(server.data_dir) == before

        shutil.rmtree(set_aside(server))
        loaded.expect_replacement(server.start(wait=False), former_id)


@hunt
@pytest.mark.parametrize("damage", [repair.corrupt_log, repair.corrupt_log_header, repair.remove_segment,
                                    repair.remove_log, repair.remove_generation, repair.corrupt_manifest])
def test_damage_found_at_startup(loaded, damage):
    server = loaded.cluster.members[1]
    with loaded:
        before = damage_while_stopped(loaded, server, damage)
        kept = contents(set_aside(server))
        assert {path for path in before if before[path] != kept.get(path)} <= {"member/wal/spare.tmp"}
        shutil.rmtree(set_aside(server))
        wait_until("the metric is cleared", lambda: server.metric("quoral_data_set_aside") == 0)


@hunt
def test_log_without_its_store_in_a_separate_wal_dir(build, new_cluster):
    cluster = new_cluster(*FLUSH_OFTEN, join=True, timing=BRISK, start=False)
    server = cluster.members[1]
    wal_dir = server.data_dir + ".wal"
    server.extra.append("--wal-dir=" + wal_dir)
    with Loaded(cluster.start()) as loaded:
        damage_while_stopped(loaded, server, repair.corrupt_current)
        old_log = "--wal-dir=" + os.path.join(wal_dir, "set-aside")
        stores.run(build.utl, "salvage", set_aside(server), old_log, server.data_dir + ".db")
        shutil.rmtree(os.path.join(wal_dir, "set-aside"))
        # The new log starts with a snapshot, so the store cannot be rebuilt from it.
        damage_while_stopped(loaded, server, lambda _: shutil.rmtree(server.data_dir))
        assert os.listdir(os.path.join(wal_dir, "set-aside"))


def process_state(server):
    """What a process must not inherit from the thread that called exec."""
    process = pathlib.Path("/proc/%d" % server.process.pid)
    lines = (process / "status").read_text().splitlines()
    return ([line for line in lines if line.startswith(("Name", "Cpus_allowed:"))],
            os.getpriority(os.PRIO_PROCESS, server.process.pid))


def sockets(server):
    found = set()
    for link in pathlib.Path("/proc/%d/fd" % server.process.pid).iterdir():
        try:
            found.add(os.readlink(link))
        except FileNotFoundError:
            pass  # it has just been closed
    return {name for name in found if name.startswith(("socket:", "pipe:"))}


def test_read_that_finds_damage_replaces_the_running_member(new_cluster):
    loaded = Loaded(new_cluster(join=True, timing=BRISK))  # a snapshot would replace the damaged store
    server = loaded.cluster.members[1]
    with loaded:
        former_id, state, former_sockets = loaded.id_of(server), process_state(server), sockets(server)
        _, read = repair.corrupt_history(loaded, server)
        assert read() is None
        loaded.expect_replacement(server, former_id)
        assert len(read().kvs[0].value) == 200
        assert process_state(server) == state and not sockets(server) & former_sockets
        assert not paths(server, "DAMAGED")
        assert server.wait_for_log(SET_ASIDE)["path"] == set_aside(server)
        assert server.metric("quoral_data_set_aside") == 1
    assert server.terminate()[0] == 0


@hunt
def test_truncated_mapped_file_replaces_the_running_member(loaded):
    server = loaded.cluster.members[1]
    port = loaded.ports[server]
    with loaded:
        former_id = loaded.id_of(server)
        for _ in range(10):
            revision, _ = loaded.put(server, b"large", 100000)
    path, = paths(server, "store/*/records-*")
    os.truncate(path, 0)
    assert port.tries("KV/Range", rpc.RangeRequest(key=b"large", revision=revision - 1), rpc.RangeResponse) is None
    assert server.wait_for_log("SIGBUS")["file"] == path
    server.wait_for_log(SET_ASIDE)
    wait_until("the member serves again", port.serves)
    assert loaded.id_of(server) != former_id and len(port.get(b"large")) == 100000


def put_back_old_copy(loaded):
    """Leaves a follower stopped, with a copy of its data that lacks acknowledged entries. Returns it and its ID."""
    leader = current_leader(loaded)
    server = next(member for member in loaded.cluster.members if member is not leader)
    former_id, copy = loaded.id_of(server), server.data_dir + ".copy"
    server.terminate()
    shutil.copytree(server.data_dir, copy)
    server.start()
    loaded.progress()
    loaded.cluster.wipe(server)
    os.rename(copy, server.data_dir)
    return server, former_id


@hunt
def test_old_copy_is_replaced(new_cluster):
    # Only a leader that stays leader can detect the loss.
    with Loaded(new_cluster(join=True, timing=TIMING)) as loaded:
        server, former_id = put_back_old_copy(loaded)
        loaded.expect_replacement(server.start(wait=False), former_id)
        assert server.log_entries("no longer has it") and os.path.isdir(set_aside(server))


@hunt
def test_old_copy_never_runs_again_if_it_cannot_be_replaced(new_cluster):
    with Loaded(new_cluster(join=True, timing=TIMING)) as loaded:
        server, former_id = put_back_old_copy(loaded)
        os.mkdir(set_aside(server))
        expect_fatal_exit(server.start(wait=False), "second time")
        joining = server.extra
        for flags in (joining, loaded.cluster.flags(server, loaded.cluster.founders, "new")):
            server.extra = flags
            expect_fatal_exit(server.start(wait=False), "SHORT_LOG")
            assert not server.log_entries("serving peer traffic")
        server.extra = joining
        os.rmdir(set_aside(server))
        loaded.expect_replacement(server.start(wait=False), former_id)


@hunt
def test_second_divergence_replaces_the_member(build, new_cluster):
    cluster = new_cluster("--snapshot-count=20", "--corrupt-check-time=1s", join=True, timing=BRISK)
    server = cluster.members[1]

    def diverge():
        loaded.progress(count=60)  # flushes the store, so that replaying the log does not undo the change
        server.terminate()
        generation = pathlib.Path(paths(server, "store/CURRENT")[0]).read_text(encoding="ascii").strip()
        row = rpc.RangeResponse().kvs.add(create_revision=revision, mod_revision=revision, version=1, value=b"wrong")
        stores.run(build.test_program("put_row"), paths(server, "store/" + generation)[0], b"Kfirst".hex(),
                   (b"\0" + row.SerializeToString()).hex())
        server.start(wait=False)

    loaded = Loaded(cluster)
    server.wait_for_log("feature level has risen")
    revision, _ = loaded.put(server, b"first", 10)
    with loaded:
        former_id = loaded.id_of(server)
        diverge()
        wait_until("the member is resynchronized", lambda: paths(server, "store/*.kept"))
        diverge()
        loaded.expect_replacement(server, former_id)
        assert server.log_entries("diverged from the majority again")


@hunt
def test_restored_backup_repairs_itself(build, new_cluster, directory):
    source, backup = new_cluster(join=True, timing=BRISK), os.path.join(directory, "backup.db")
    ctl = Ctl(build.ctl, source.members[0])
    ctl("put", "saved", "value")
    ctl("snapshot", "save", backup)
    source.stop()
    cluster = new_cluster(join=True, timing=BRISK, start=False)
    for server in cluster.members:
        stores.run(build.utl, "snapshot", "restore", backup, "--data-dir", server.data_dir, "--name", server.label,
                   "--initial-advertise-peer-urls", server.peer_url, "--initial-cluster", cluster.founders)
    ctl = Ctl(build.ctl, *cluster.start().members)
    wait_until("the cluster uses --join", lambda: cluster.members[0].metric("quoral_voters_target") == 3)
    server = cluster.members[2]
    former_id = cluster.id_of(server)
    cluster.wipe(server)
    server.start()
    cluster.wait_for_voters("m0", "m1", "m2")
    assert former_id not in [member["ID"] for member in json.loads(ctl("member", "list", "-wjson"))["members"]]
    assert Ctl(build.ctl, server)("get", "saved", "--print-value-only") == "value\n"
