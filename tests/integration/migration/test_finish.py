"""After the switch, `quoralctl migrate` waits until etcd has stopped."""

import queue
import signal
import sys
from typing import Any

import grpc
import pytest

from harness import netns, support
from harness.cluster import BRISK
from harness.program import Program
from migration.runs import ONE_MEMBER, Move, NewServer, Run, disarm, native, rpc, step


def test_a_silent_etcd_counts_as_stopped_only_on_the_operators_word(move: Move) -> None:
    move.switch().kill()
    move.etcd.pause()
    run = move.run()
    run.expect("run this command again with --etcd-is-stopped")
    run.kill()
    assert move.state().phase == native.SWITCHED
    move.run("--etcd-is-stopped").completes()


@pytest.mark.hunt
@pytest.mark.parametrize("etcd_program", ["reference"], indirect=True)
def test_a_run_that_starts_after_etcd_has_stopped_fails_with_the_remedy(move: Move) -> None:
    move.switch().kill()
    move.etcd.kill()
    move.run("--switch").fails("has not seen it stop", "again with --etcd-is-stopped", "No lease expires")
    assert move.state().phase == native.SWITCHED
    run = move.run("--switch", "--etcd-is-stopped")
    run.completes()
    assert "etcd still serves" not in run.text


@pytest.mark.hunt
@pytest.mark.parametrize("returns", [False, True], ids=["stays_down", "returns"])
def test_a_member_is_down_during_the_switch(build: Any, etcd_program: str, new_cluster: NewServer,
                                            new_member: NewServer, returns: bool) -> None:
    members = new_cluster(binary=etcd_program, timing=BRISK).members
    down, restarted, _ = members
    down.terminate()
    run = Run(build.ctl, ",".join(member.url for member in members), new_member().url, "--switch")
    run.expect("^Switched at revision")
    if returns:
        restarted.kill()
        restarted.start(wait=False)
        down.start()
        run.expect("(is still running[^W]*){3}")
    for member in members[0 if returns else 1:]:
        member.kill()
    if returns:
        run.sees_etcd_stop()
    else:
        run.needs_confirmation()


def test_writes_that_etcd_accepts_after_the_switch_are_reported(move: Move) -> None:
    move.switch().kill()
    disarm(move.old)
    move.old.put("stray")
    run = move.run("--etcd-is-stopped")
    run.expect("ALARM WAS LIFTED.* accepted 1 since")
    move.etcd.kill()
    run.fails("Quoral lacks at least 1 of etcd's writes", "--rev 2`")
    assert move.state().phase == native.MIGRATED


@pytest.mark.hunt
def test_no_lease_expires_while_a_stopping_etcd_still_renews_it(move: Move) -> None:
    request = rpc.LeaseKeepAliveRequest(ID=move.old.grant(600)).SerializeToString()
    run = move.switch()
    requests: "queue.Queue[bytes]" = queue.Queue()
    responses = move.old.calls.channel.stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")(iter(requests.get, b""))
    requests.put(request)
    next(responses)
    move.etcd.process.terminate()
    with pytest.raises(grpc.RpcError):
        while True:
            phase = move.state().phase
            requests.put(request)
            next(responses)
            assert phase == native.SWITCHED
    requests.put(b"")
    run.completes()


def test_members_that_are_not_in_from_are_awaited(build: Any, new_cluster: NewServer, new_member: NewServer) -> None:
    old = new_cluster(binary=support.reference()[1], timing=BRISK, size=2)
    first, second = old.members
    move = Move(build.ctl, first, new_member())
    run = move.switch()
    first.kill()
    run.expect("to stop:\n  %s: is still running" % second.url)
    second.kill()
    run.sees_etcd_stop()


def test_quoral_may_take_over_the_port_of_etcd(move: Move, new_cluster: NewServer) -> None:
    new = new_cluster(secret=True, size=1)
    member = new.members[0]
    run = Run(move.program, move.etcd.url, member.url, "--switch", **new.environment())
    run.expect("^Switched at revision")
    run.signal(signal.SIGSTOP)  # so that it never finds the port closed
    move.etcd.kill()
    member.kill()
    member.extra.append("--listen-client-urls=%s,https://%s" % (member.url, move.etcd.target))
    member.start()
    run.signal(signal.SIGCONT)
    run.sees_etcd_stop()


def refuse_new_connections(server: support.Server) -> None:
    """Acts like a Kubernetes Service without ready pods. The test must use the fixture `network`."""
    support.need_programs("iptables")
    netns.Node.run_here("iptables", "-w", "-A", "OUTPUT", "-p", "tcp", "--syn", "--dport", str(server.client_port),
                        "-j", "REJECT", "--reject-with", "tcp-reset")


@pytest.mark.hunt
@pytest.mark.usefixtures("etcd_program", "network")
def test_a_restart_before_the_switch_does_not_count_as_a_stop(move: Move) -> None:
    run, gate = move.run_until(step("SWITCH"), "--switch")
    move.etcd.terminate()
    move.etcd.start()
    refuse_new_connections(move.etcd)
    gate.release()
    run.needs_confirmation()


@pytest.mark.usefixtures("etcd_program", "network")
def test_a_service_that_refuses_new_connections_does_not_count_as_a_stop(move: Move) -> None:
    move.protect()
    run = move.run("--switch", "--from-user=root:old")
    run.expect("^Switched at revision")
    refuse_new_connections(move.etcd)
    run.expect("has not closed an existing one")
    assert "etcd accepts no connections" not in run.text
    move.etcd.kill()
    run.sees_etcd_stop()


@pytest.mark.parametrize("case", [
    "reachable", *(pytest.param(case, marks=pytest.mark.hunt) for case in ("unreachable", "shutdown"))])
def test_the_end_of_a_tunnel_does_not_count_as_a_stop(etcd_program: str, network: Any, build: Any,
                                                      new_member: NewServer, case: str) -> None:
    own = "http://10.0.0.1:2379"
    etcd = new_member(*ONE_MEMBER, "--advertise-client-urls=" + own, binary=etcd_program, start=False)
    if case == "reachable":
        network.add_addresses("10.0.0.1/32")
        etcd.extra.append("--listen-client-urls=%s,%s" % (etcd.url, own))
    etcd.start()
    port, = support.free_ports(1)
    tunnel = Program(sys.executable, "-m", "harness.relay", "%d=%s" % (port, etcd.target), PYTHONPATH=support.HERE)
    tunnel.expect("ready")
    run = Run(build.ctl, "127.0.0.1:%d" % port, new_member().url, "--switch")
    run.expect("^Switched at revision")
    if case == "shutdown":  # as with a container's published port
        etcd.terminate()
    tunnel.process.kill()
    if case == "reachable":
        run.expect("to stop:\n  %s: is still running" % own)
        etcd.kill()
    # Debian's etcd 3.4 shuts down without a GOAWAY, which looks like the end of the tunnel.
    if case == "unreachable" or (case == "shutdown" and "debian-etcd" in etcd_program):
        run.needs_confirmation()
    else:
        run.sees_etcd_stop()
