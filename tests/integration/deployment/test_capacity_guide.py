"""Follows docs/guides/capacity.md on a secured cluster."""

import re

import pytest

from deployment.guide_machine import reconfigure, start_cluster
from deployment.guide_steps import steps
from harness import support

AS_BATCH = "quoralctl --credentials ../batch.creds "
LIST = AS_BATCH + "get /jobs/ --prefix"


def titles(report):
    """The first seven words of each title line, up to the last measure."""
    return [line.split()[:7] for line in re.findall(r"^[A-Z]{3}.*", report, re.M)]


def test_a_noisy_client_is_cut_off(network, build, directory):
    machine, = start_cluster(network, build.programs, directory, size=1)
    top, revoke = steps("capacity.md", "Find a noisy client")
    apply = "credentials apply - <<<'batch --readwrite /jobs/ -o batch.creds'"
    machine.ctl(apply)
    machine.turn_to(top)

    def report_is_as_printed():
        machine.run(AS_BATCH + "put /jobs/17 " + "x" * 10000 + "\n" + LIST)
        report, shown = machine.run(top.code), titles(top.output)
        return titles(report)[:len(shown)] == shown and re.search(r"^batch .* /jobs/", report, re.M)

    support.wait_until("top shows the user and its prefix", report_is_as_printed, interval=0.2)
    assert machine.follow(revoke) == "Role apply/default/batch is revoked from user batch\n"
    machine.ctl(apply)
    assert "permission denied" in machine.run(LIST, may_fail=True)
    machine.ctl("user grant-role batch apply/default/batch")
    assert "/jobs/17" in machine.run(LIST)


@pytest.mark.hunt
def test_a_full_store_is_compacted_and_its_quota_raised(network, build, directory):
    machines = start_cluster(network, build.programs, directory, settings="quota-backend-bytes: 8MiB")
    first = machines[0]
    fill = "head -c 1000000 /dev/urandom | quoralctl --credentials ../root.creds put /app/large"
    support.wait_until("the store is full", lambda: "database space exceeded" in first.run(fill, may_fail=True))
    overview, *remedy = steps("capacity.md", "Recover from a NOSPACE alarm")
    first.check(overview)
    assert [first.follow(step) for step in remedy][-1] == "OK\n"
    quota, = steps("capacity.md", "Disk space")
    reconfigure(machines, quota.code)
    overview, _ = steps("monitoring.md", "Check the cluster's status")
    assert first.check(overview).count("of 8.6 GB") == 3


@pytest.mark.hunt
def test_the_history_is_compacted_automatically(network, build, directory):
    retention, = steps("capacity.md", "Compact the history")
    machine, *_ = start_cluster(network, build.programs, directory, settings=retention.replace("24h", "1s").code)
    machine.ctl("put /app/color blue")
    support.wait_until("the first revision is gone", interval=0.3,
                       condition=lambda: "has been compacted" in machine.ctl("get x --rev=1 || true"))
