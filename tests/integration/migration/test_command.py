"""`quoralctl migrate` against a real etcd. The hunt repeats most tests with Debian's etcd 3.4."""

import os
import random
import shutil
import signal
import subprocess
import threading
from typing import Any

import grpc
import pytest

from harness import support
from harness.certificates import Authority
from harness.client import Client, Ctl
from harness.cluster import BRISK, CALM
from harness.secret_cluster import CredentialCalls
from migration.runs import (ONE_MEMBER, Gate, Move, NewServer, Run, TlsServer, accepts_writes, alarms, contents,
                            disarm, enable_authentication, native, put_many, rpc, step, write_history)

UNCHANGED = "This run has not changed etcd."
CANCELED = "The switch is canceled"


# ---- the copy ----

def test_revisions_leases_and_history_are_equal(move: Move) -> None:
    move.old.compact(write_history(move.old, "a") - 3)
    follower = move.run()
    follower.expect("^The copy has caught up")
    revision = write_history(move.old, "b")
    support.wait_until("the copy follows", lambda: move.state().revision == revision)
    move.check_etcd_is_open()
    follower.kill()
    move.old.compact(revision - 1)
    write_history(move.old, "c")
    run = move.switch()
    assert "Both have the hash" in run.text
    run.expect("is still running")
    assert move.state().phase == native.SWITCHED
    move.etcd.kill()
    run.sees_etcd_stop()
    move.run().completes()


@pytest.mark.hunt
def test_following_frees_history_and_ends_after_another_run_switches(move: Move) -> None:
    run = move.run()
    run.expect("^The copy has caught up")
    revision = write_history(move.old, "a")
    support.wait_until("the copy follows", lambda: move.state().revision == revision)
    move.old.compact(revision - 2)
    support.wait_until("the copy is compacted", lambda: move.state().compacted == revision - 2)
    assert not move.new.call("Lease/LeaseLeases", rpc.LeaseLeasesRequest()).leases
    run.expect("^Following etcd at revision %d, 0 behind" % revision)
    move.switch().kill()
    run.expect("is still running")
    move.etcd.kill()
    run.sees_etcd_stop()


@pytest.mark.hunt
def test_a_large_backlog_comes_from_a_snapshot(move: Move) -> None:
    move.copy()
    put = move.old.calls.unary("etcdserverpb.KV/Put")
    for _ in range(201):
        for future in [put.future(rpc.PutRequest(key=b"key").SerializeToString()) for _ in range(100)]:
            future.result()
    assert "The copy is 20100 revisions behind etcd.\nTaking a snapshot" in move.copy().text
    move.switch()


def test_an_empty_etcd_is_moved(move: Move) -> None:
    move.switch()


def test_a_compaction_past_the_position_is_bridged_even_if_that_is_interrupted(move: Move) -> None:
    put_many(move.old, "deleted/", 10_000, per_revision=5000)
    write_history(move.old, "a")
    move.copy()
    move.old.delete("deleted/", prefix=True)
    move.old.delete("a/kept")
    move.old.put("a/large", "overwritten")
    move.old.compact(write_history(move.old, "b"), physical=True)
    run, _ = move.run_until(lambda request: any(c.is_deleted for c in request.changes), holds_response=True)
    run.kill()
    assert 0 < move.new.range("deleted/", prefix=True, serializable=True, count_only=True).count < 10_000
    assert "etcd has compacted changes that were not copied yet" in move.copy().text
    move.switch()


def test_a_compaction_is_bridged_from_where_a_concurrent_run_has_got(move: Move) -> None:
    move.old.put("deleted")
    move.copy()
    move.old.put("kept")
    change = native.MigratedChange(position=native.Position(revision=3), kv=move.old.range("kept").kvs[0])
    move.old.delete("deleted")
    move.old.compact(move.old.put("last"), physical=True)
    run, gate = move.run_until(step("GET_STATE"), "--switch", holds_response=True)
    move.new.call("Native/Migrate",
                  native.MigrateRequest(step="COPY", source=move.state().source, changes=[change], revision=3))
    gate.release()
    move.check_switched(run)


@pytest.mark.hunt
def test_a_quota_that_is_too_small_has_a_remedy(move: Move) -> None:
    def restart(quota_bytes: int) -> None:
        move.member.kill()
        move.member.extra.append("--quota-backend-bytes=%d" % quota_bytes)
        move.member.start()

    restart(8_000_000)
    for i in range(20):
        move.old.put("key%d" % i, os.urandom(1_000_000))
    move.run().fails("a higher quota, run `quoralctl alarm disarm`", UNCHANGED)
    restart(800_000_000)
    Ctl(move.program, move.member)("alarm", "disarm")
    move.switch()


@pytest.mark.parametrize("change", ["put", pytest.param("delete", marks=pytest.mark.hunt)])
@pytest.mark.parametrize("later_revisions", [pytest.param(0, marks=pytest.mark.hunt), 1])
def test_a_half_copied_revision_survives_its_compaction(move: Move, change: str, later_revisions: int) -> None:
    put_many(move.old, "k", 5000, per_revision=5000)
    move.copy()
    if change == "put":
        put_many(move.old, "k", 5000, per_revision=5000)
    else:
        move.old.delete("k", prefix=True)
    run, _ = move.run_until(lambda request: request.changes, holds_response=True)
    run.kill()
    assert (move.state().revision, move.state().position.revision) == (2, 3)
    for _ in range(later_revisions):
        move.old.put("later")
    move.old.compact(3 + later_revisions, physical=True)
    move.switch()


def test_a_revision_that_is_too_large_for_a_watch_comes_from_a_snapshot(move: Move) -> None:
    run = move.run("--max-recv-bytes=100000")
    run.expect("^The copy has caught up")
    revision = move.old.put("large", bytes(200_000))
    run.expect("cannot send its latest changes through a watch")
    run.expect("^Copied a snapshot of revision %d" % revision)
    revision = move.old.put("small")
    support.wait_until("the copy follows", lambda: move.state().revision == revision)
    assert run.read().count("Copied a snapshot") == 2


@pytest.mark.hunt
@pytest.mark.parametrize("is_compacted", [False, True])
def test_a_million_keys_are_deleted_in_one_revision(build: Any, new_member: NewServer, etcd_program: str,
                                                    is_compacted: bool) -> None:
    # etcd gives up on a request after twice its election timeout, plus five seconds.
    etcd = new_member("--max-txn-ops=10000", "--heartbeat-interval=5000", "--election-timeout=25000",
                      binary=etcd_program)
    move = Move(build.ctl, etcd, new_member())
    put_many(move.old, "k", 1_000_000, per_revision=1000)
    run = move.run()
    run.expect("^The copy has caught up", seconds=600)
    if is_compacted:
        run.kill()
    before = move.old.status().header.revision
    try:
        move.old.delete("k", prefix=True)
    except grpc.RpcError as error:  # a busy etcd stops waiting for the result, but still applies the deletion
        assert error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)
    support.wait_until("etcd has deleted the keys", lambda: move.old.call(
        "Maintenance/Status", rpc.StatusRequest(), timeout=600).header.revision > before, seconds=600, interval=0.5)
    revision = move.old.put("last")
    if is_compacted:
        move.old.call("KV/Compact", rpc.CompactionRequest(revision=revision, physical=True), timeout=600)
        run = move.run()
    support.wait_until("the copy follows", lambda: move.state().revision == revision, seconds=600, interval=0.5)
    move.switch()
    assert run.read().count("Copied a snapshot") == 1


def restore(move: Move, snapshot: str, *flags: str) -> None:
    move.etcd.kill()
    shutil.rmtree(move.etcd.data_dir)
    subprocess.run([support.reference_etcdutl(), "snapshot", "restore", snapshot, "--data-dir", move.etcd.data_dir,
                    *flags], check=True, capture_output=True)
    move.etcd.start()


@pytest.mark.parametrize("etcd_program", ["reference"], indirect=True)
def test_an_etcd_with_a_bumped_revision_is_moved(move: Move, directory: str) -> None:
    write_history(move.old, "a")
    Ctl(move.program, move.etcd)("snapshot", "save", directory + "/db")
    restore(move, directory + "/db", "--bump-revision=1000", "--mark-compacted")
    move.copy()
    write_history(move.old, "b")
    move.run("--switch").expect("^Switched at revision")
    assert {**contents(move.new), "hash": 0} == {**contents(move.old), "hash": 0}


@pytest.mark.parametrize("etcd_program", ["reference"], indirect=True)
def test_an_etcd_that_was_restored_during_the_copy_is_refused(move: Move, directory: str) -> None:
    Ctl(move.program, move.etcd)("snapshot", "save", directory + "/db")
    move.old.put("lost")
    move.copy()
    restore(move, directory + "/db")
    move.run("--switch").fails("restored or replaced", "empty --data-dir", UNCHANGED)
    move.old.put("other")
    move.run("--switch").fails("the copy differs from etcd at revision 2", "empty --data-dir", UNCHANGED)
    move.check_etcd_is_open()


# ---- refusals ----

def test_a_missing_or_wrong_shared_password_names_from_user(move: Move) -> None:
    enable_authentication(Ctl(move.program, move.member))
    for flags in [], ["--from-user=root:typo"]:
        move.run(*flags).fails("Quoral reports", "--from-user")


def test_wrong_arguments_are_refused_with_the_remedy(move: Move, new_member: NewServer, directory: str) -> None:
    etcd, member, closed = move.etcd.url, move.member.url, "127.0.0.1:%d" % support.free_ports(1)[0]
    quick = "--command-timeout=1s"
    for run, texts in [
            (Run(move.program, member, etcd), ["endpoint: " + etcd, "--endpoints must name Quoral"]),
            (Run(move.program, member, member), ["--from names a Quoral cluster"]),
            (Run(move.program, closed, member, quick), ["etcd does not respond", "connection refused", "--from"]),
            (Run(move.program, etcd, closed, quick), ["Quoral does not respond", "--endpoints"]),
            (move.run("--etcd-is-stopped"), ["applies only after the switch"])]:
        run.fails(*texts, UNCHANGED)
    assert move.state().phase == native.NEVER_MIGRATED

    used = new_member()
    Client(used).put("key")
    Run(move.program, etcd, used.url).fails("already been written to", "empty --data-dir", UNCHANGED)
    assert "--from is required" in Ctl(move.program, move.member).run("migrate", "--switch").stderr
    move.run(TMPDIR=directory + "/missing").fails("cannot store etcd's snapshot", "Set TMPDIR", UNCHANGED)
    move.copy()
    assert "still copying etcd" in Ctl(move.program, move.member).run("endpoint", "health").stderr
    other = new_member(*ONE_MEMBER, "--initial-cluster-token=other", binary=move.etcd.binary)
    Run(move.program, other.url, member).fails("this migration involves the etcd cluster", UNCHANGED)


@pytest.mark.parametrize("etcd_program", ["reference"], indirect=True)
def test_an_error_names_the_etcdctl_variables(move: Move) -> None:
    for name, value, flag in [("ENDPOINTS", move.etcd.url, "from"), ("CACERT", "/missing", "from-cacert"),
                              ("INSECURE_TRANSPORT", "false", "from-insecure-transport")]:
        done = subprocess.run([move.program, "migrate", "--from=" + move.etcd.url], capture_output=True, text=True,
                              env={**os.environ, "QUORAL_ENDPOINTS": move.member.target, "ETCDCTL_" + name: value},
                              timeout=support.PATIENCE_S, check=False)
        assert done.returncode != 0
        assert "ETCDCTL_%s applies to Quoral" % name in done.stderr and "use --%s." % flag in done.stderr


def test_a_second_destination_is_refused(move: Move, new_member: NewServer) -> None:
    write_history(move.old, "a")
    second = Move(move.program, move.etcd, new_member("--initial-cluster-token=second"))
    late, gate = second.run_until(step("PREPARE"), "--switch")
    first = move.switch()
    gate.release()
    late.fails("has a CORRUPT alarm", "another Quoral cluster", CANCELED)
    second.run("--switch").fails("has a CORRUPT alarm", UNCHANGED)
    assert [accepts_writes(client) for client in (move.old, move.new, second.new)] == [False, True, False]
    assert first.process.poll() is None


# ---- interruptions ----

@pytest.mark.parametrize("name, is_applied", [
    pytest.param("START", True, marks=pytest.mark.hunt), ("COPY", True), ("PREPARE", True), ("SWITCH", False),
    ("SWITCH", True)])
def test_a_killed_run_is_resumed(move: Move, name: str, is_applied: bool) -> None:
    write_history(move.old, "a")
    run, gate = move.run_until(step(name), "--switch", holds_response=is_applied)
    run.kill()
    gate.drop()
    assert accepts_writes(move.old) == (name != "SWITCH")
    assert accepts_writes(move.new) == (name == "SWITCH" and is_applied)
    if name != "SWITCH":
        write_history(move.old, "b")
    move.switch().kill()
    move.etcd.kill()
    move.run().needs_confirmation()


@pytest.mark.hunt
def test_random_kills_writes_and_compactions_lose_nothing(move: Move, seed: int) -> None:
    choose, compacted = random.Random(seed), 0
    for _ in range(40):
        for _ in range(choose.randrange(6)):
            prefix = "%d/" % choose.randrange(4)
            kind = choose.randrange(4)
            if kind == 0:
                put_many(move.old, prefix, choose.choice((3, 5000)), per_revision=choose.choice((500, 5000)))
            elif kind == 1:
                move.old.delete(prefix, prefix=True)
            else:
                write_history(move.old, prefix)
        revision = move.old.put("last")
        if choose.randrange(3) == 0:
            compacted = choose.randint(max(compacted + 1, revision - 12, 2), revision)
            move.old.compact(compacted, physical=choose.random() < 0.5)
        requests = iter(range(choose.randrange(8), -1, -1))
        gate = Gate(move.member, lambda request, left=requests: bool(request.step) and next(left) == 0, True)
        run = Run(move.program, move.etcd.url, gate.url)
        support.wait_until("the run is held or idle", lambda gate=gate, run=run: (
            gate.is_reached.is_set() or "caught up" in run.read() or run.process.poll() is not None))
        assert run.process.poll() is None, run.read()
        run.kill()
        gate.drop()
    move.switch()


def test_a_rerun_reopens_etcd_after_its_restart_and_a_late_switch_has_no_effect(move: Move) -> None:
    move.old.put("key")
    late, gate = move.run_until(step("SWITCH"), "--switch")
    move.etcd.kill()
    move.etcd.start()
    assert not accepts_writes(move.old)
    run, _ = move.run_until(step("CANCEL"), holds_response=True)
    run.kill()
    assert not accepts_writes(move.old)
    assert "removed its alarm from etcd" in move.copy().text
    gate.release()
    late.fails(CANCELED)
    move.check_etcd_is_open()
    move.switch()


def test_a_signal_cancels_the_switch(move: Move) -> None:
    run, gate = move.run_until(step("SWITCH"), "--switch")
    assert "run it again without --switch to reopen etcd" in run.read()
    run.signal(signal.SIGINT)
    gate.drop()
    run.fails("the switch was interrupted", CANCELED)
    move.check_etcd_is_open()


def test_etcd_stays_closed_if_the_switch_wins_against_its_cancellation(move: Move) -> None:
    run, gate = move.run_until(step("SWITCH"), "--switch", holds_response=True)
    run.signal(signal.SIGINT)
    gate.drop()
    move.check_switched(run)


@pytest.mark.hunt
def test_etcd_stays_closed_until_quoral_confirms_the_cancellation(move: Move) -> None:
    run, gate = move.run_until(step("SWITCH"), "--switch", "--command-timeout=5s")
    move.member.kill()
    gate.release()
    assert run.wait(180) == 1
    assert "could not be canceled" in run.text and "etcd may be refusing writes" in run.text
    assert not accepts_writes(move.old)
    move.member.start()
    move.copy()
    move.check_etcd_is_open()


def run_into_the_pause(move: Move) -> tuple[Run, Gate]:
    """Holds a run while etcd is fenced, at the request that copies a late lease."""
    run, gate = move.run_until(step("PREPARE"), "--switch")
    move.old.put("late", lease=move.old.grant(600))
    gate.matches = lambda request: request.leases
    gate.is_reached.clear()
    gate.release()
    gate.wait(run)
    assert not accepts_writes(move.old)
    return run, gate


def test_an_alarm_that_is_disarmed_during_the_pause_cancels_the_switch(move: Move) -> None:
    run, gate = run_into_the_pause(move)
    disarm(move.old)
    gate.release()
    run.fails("etcd accepted writes although", CANCELED)
    move.check_etcd_is_open()


@pytest.mark.hunt
@pytest.mark.parametrize("etcd_program", ["3.4"], indirect=True)
def test_a_fence_that_nospace_has_lifted_cancels_the_switch(move: Move) -> None:
    run, gate = run_into_the_pause(move)
    move.old.call("Maintenance/Alarm", rpc.AlarmRequest(action="ACTIVATE", memberID=1, alarm="NOSPACE"))
    assert accepts_writes(move.old) and len(alarms(move.old)) == 2
    gate.release()
    run.fails("etcd accepted writes although", CANCELED)


@pytest.mark.hunt
def test_the_switch_survives_a_restart_of_both_sides_during_the_pause(move: Move) -> None:
    run, gate = run_into_the_pause(move)
    for server in (move.etcd, move.member):
        server.kill()
    gate.release()
    for server in (move.etcd, move.member):
        server.start()
    move.check_switched(run)


def test_a_lease_id_that_is_reused_just_before_the_pause_gets_its_new_ttl(move: Move) -> None:
    move.old.grant(600, ID=7)
    run, gate = move.run_until(step("PREPARE"), "--switch")
    move.old.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=7))
    move.old.grant(900, ID=7)
    gate.release()
    move.check_switched(run)


@pytest.mark.hunt
def test_a_token_that_expires_during_the_pause_does_not_keep_etcd_closed(move: Move) -> None:
    move.protect()
    root = Ctl(move.program, move.etcd, flags=["--user=root:old"])
    run, gate = move.run_until(step("SWITCH"), "--switch", "--from-user=root:old")
    root("user", "passwd", "root", "--interactive=false", stdin="old\n")
    run.signal(signal.SIGINT)
    gate.drop()
    run.fails(CANCELED)
    root("put", "key", "value")


@pytest.mark.hunt
def test_the_pause_depends_on_only_one_member_of_etcd(build: Any, new_cluster: NewServer,
                                                      new_member: NewServer) -> None:
    """Any other one may be cut off from its leader, and each call to it would prolong the pause."""
    old = new_cluster(binary=support.reference()[1], timing=CALM)
    client, gate = Client(old.leader()), Gate(new_member(), step("PREPARE"))
    series = 'grpc_server_started_total{grpc_method="%s",grpc_service="etcdserverpb.%s",grpc_type="unary"}'

    def count_calls() -> list[float]:
        return [member.metric(series % ("Range", "KV")) + member.metric(series % ("LeaseTimeToLive", "Lease"))
                for member in old.members]

    run = Run(build.ctl, ",".join(member.url for member in old.members), gate.url, "--switch")
    gate.wait(run)
    for i in range(6):
        client.put("key%d" % i, lease=client.grant(600))
    before = count_calls()
    gate.matches = step("SWITCH")
    gate.is_reached.clear()
    gate.release()
    gate.wait(run)
    assert sum(now > then for now, then in zip(count_calls(), before)) == 1


@pytest.mark.hunt
def test_many_leases_keep_their_ttls(move: Move) -> None:
    run = move.run()
    run.expect("^The copy has caught up")
    for i in range(5000):
        lease = move.old.grant(600 + i)
        if i % 2:
            move.old.put("key%d" % i, lease=lease)
    move.switch()


def test_leader_failures_on_both_sides_lose_nothing(build: Any, new_cluster: NewServer, etcd_program: str) -> None:
    old, new = new_cluster(binary=etcd_program, timing=BRISK), new_cluster(secret=True, join=True, timing=BRISK)
    leaders = [old.leader(), new.leader()]
    source, destination = (next(m for m in cluster.members if m not in leaders) for cluster in (old, new))
    writer, is_done = Client(source), threading.Event()

    def write() -> None:
        while not is_done.wait(0.005):
            try:
                writer.call("KV/Put", rpc.PutRequest(key=os.urandom(1), value=b"v"), timeout=1)
            except grpc.RpcError:
                pass  # during an election, and after the switch

    def migrate(*flags: str) -> Run:
        return Run(build.ctl, *(",".join(m.url for m in sorted(cluster.members, key=lambda m: m not in leaders))
                                for cluster in (old, new)), *flags, **new.environment())

    thread = threading.Thread(target=write)
    thread.start()
    try:
        follower = migrate()
        follower.expect("^The copy has caught up")
        for leader in leaders:
            leader.kill()
        old.leader(), new.leader()
        revision = writer.range("key").header.revision + 10
        copy = Client(destination, CredentialCalls(destination.target, new.credentials("root")))
        support.wait_until("the copy follows", lambda: copy.status().header.revision >= revision)
        follower.kill()
        migrate("--switch").expect("^Switched at revision")
    finally:
        is_done.set()
        thread.join()
    assert contents(copy) == contents(writer)


# ---- users and TLS ----

def test_a_cluster_takes_over_users_as_they_are_at_the_switch(move: Move) -> None:
    move.protect()
    root = Ctl(move.program, move.etcd, flags=["--user=root:old"])
    move.run("--user=root:old").fails("Pass --from-user", UNCHANGED)
    move.run("--user=root:old", "--from-user=root:wrong").fails("authentication failed", "Pass --from-user", UNCHANGED)
    move.run("--user=root:old", "--from-user=app:word").fails("permission denied", "root role", UNCHANGED)
    move.copy("--from-user=root:old")
    root("user", "passwd", "app", "--interactive=false", stdin="changed\n")
    run, gate = move.run_until(step("PREPARE"), "--from-user=root:old", "--switch")
    root("user", "delete", "gone")
    gate.release()
    run.fails("users or roles have changed since the snapshot", CANCELED)
    root("put", "/app/key", "value")

    run = move.run("--from-user=root", "--switch")
    run.say("old\n")
    run.expect("is still running")
    assert ("etcd 3.4 does not reveal password changes" in run.text) == move.etcd.binary.endswith("/usr/bin/etcd")
    ctl = Ctl(move.program, move.member)
    assert ctl("--user=app:changed", "get", "/app/key", "--print-value-only") == "value\n"
    for user in ([], ["--user=app:word"], ["--user=gone:word"]):
        assert ctl.run(*user, "get", "/app/key").returncode != 0
    run.kill()
    move.etcd.kill()
    move.run("--from-user=root:old").needs_confirmation()


@pytest.mark.parametrize("flags", [[], ["--allow-password-login"]])
@pytest.mark.parametrize("etcd_program", ["reference"], indirect=True)
def test_a_cluster_that_would_refuse_password_clients_is_noticed(move: Move, new_cluster: NewServer,
                                                                 flags: list[str]) -> None:
    enable_authentication(Ctl(move.program, move.etcd))
    new = new_cluster(*flags, secret=True, size=1)
    run = Run(move.program, move.etcd.url, new.members[0].url, "--from-user=root:old", **new.environment())
    run.expect("^The copy has caught up")
    assert ("--allow-password-login" in run.text) == (not flags)
    assert "clients that connect to etcd without TLS cannot connect to Quoral" in run.text


def test_tls_and_passwords_work_on_both_sides(build: Any, new_member: NewServer, etcd_program: str,
                                              directory: str) -> None:
    servers, flags = [], []
    for name, binary in (("old", etcd_program), ("new", build.server)):
        authority = Authority(directory, name)
        server, client = authority.issue(name + "-server", "IP:127.0.0.1"), authority.issue(name + "-client")
        servers.append(new_member(*ONE_MEMBER, "--initial-cluster-token=" + name, "--cert-file=" + server.cert,
                                  "--key-file=" + server.key, "--trusted-ca-file=" + authority.cert,
                                  "--client-cert-auth", binary=binary, kind=TlsServer, start=False).start(wait=False))
        flags.append(["--cacert=" + authority.cert, "--cert=" + client.cert, "--key=" + client.key])
        enable_authentication(Ctl(build.ctl, servers[-1], flags=flags[-1]), password=name)
    etcd, member = servers
    old = Ctl(build.ctl, etcd, flags=[*flags[0], "--user=root:old"])
    own = [*flags[1], "--user=root:new", "--from-user=root:old"]
    Run(build.ctl, etcd.url, member.url, *own).fails("signed by unknown authority", "--from-cacert", UNCHANGED)
    own += [flag.replace("--", "--from-", 1) for flag in flags[0]]
    run = Run(build.ctl, etcd.url, member.url, *own)
    run.expect("^The copy has caught up")
    etcd.kill()  # which also ends the run's token
    etcd.start(wait=False)
    old("put", "/app/key", "value")
    new = Ctl(build.ctl, member, flags=[*flags[1], "--user=app:word"])
    support.wait_until("the copy follows", lambda: "value" in new("get", "/app/key", "--consistency=s"))
    run.kill()
    run = Run(build.ctl, etcd.url, member.url, *own, "--switch")
    run.expect("is still running")
    new("put", "/app/key", "moved")
    etcd.kill()
    run.sees_etcd_stop()
