"""Follows docs/guides/recovery.md on a secured cluster."""

import os
import pathlib

import pytest

from deployment.guide_machine import Machine, blocks, prepare_files
from harness import manual, netns, support


@pytest.mark.hunt
def test_quorum_loss_and_a_returning_member_end_in_one_cluster(network, build, directory):
    os.chdir(directory)
    reader = manual.Newcomer(build.programs)
    prepare_files(reader, ",".join(netns.PREFIX + number for number in "123"))
    survivor, wiped, late = machines = [Machine(reader, network, "db%d" % i).copy_files(pathlib.Path())
                                        for i in (1, 2, 3)]
    for program in [reader.start(machine.service) for machine in machines]:
        program.expect(manual.SERVING)
    survivor.ctl("put /app/kept 1")
    survivor.stop()
    late.ctl("put /app/stranded 2")
    late.ctl("get /app/stranded")
    late.stop()
    wiped.stop()
    reader.start(survivor.service).expect("found no leader")

    overview, _ = blocks("recovery.md", "Find the problem")
    assert "db1: no leader" in survivor.follow(overview)
    compare, force, rejoin = blocks("recovery.md", "Recover from quorum loss")
    assert "RAFT INDEX" in survivor.follow(compare)
    survivor.follow(force)
    wiped.follow(rejoin)
    survivor.ctl("put /app/later 3")

    reader.start(late.service).expect("this member is in conflict and does not serve")
    reset, rescue = blocks("recovery.md", "Resolve a conflict")
    late.follow(reset)
    support.wait_until("all three vote", survivor.has_three_voters, interval=0.2)
    assert late.ctl("get --prefix /app/ --print-value-only").split() == ["1", "3"]
    late.follow(overview)
    aside, = (late.etc / "data").glob("before-*")
    assert "/app/stranded" in late.follow(rescue.replace("/var/lib/quoral/cluster/before-TIME", str(aside)))
