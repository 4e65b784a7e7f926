"""Runs the commands of docs/guides/capacity.md as printed."""

import os
import re
import subprocess

from harness import manual, support

PAGE = os.path.join(support.ROOT, "docs", "guides", "capacity.md")
LIST = "quoralctl get /jobs/ --prefix"


def titles(report):
    """The first seven words of each title line, up to the last measure."""
    return [line.split()[:7] for line in re.findall(r"^[A-Z]{3}.*", report, re.M)]


@manual.sandboxed
def test_a_noisy_client_is_cut_off_and_the_history_compacted(build):
    manual.enter_sandbox()
    reader = manual.Newcomer(build.programs)
    blocks = {heading: [code for _, _, code in found] for heading, found in manual.sections(PAGE)}
    start, compact = blocks.pop("Compact the history")
    top, sample, revoke = blocks.pop("Find a noisy client")
    assert not blocks
    reader.start(start.strip() + " --bcrypt-cost=4").expect(manual.SERVING)
    reader.run("quoralctl user add root:secret && quoralctl user grant-role root root && quoralctl auth enable")
    reader.run("export ETCDCTL_USER=root:secret")
    reader.run("quoralctl role add batch && quoralctl role grant-permission batch readwrite /jobs/ --prefix")
    reader.run("quoralctl user add batch:secret && quoralctl user grant-role batch batch")

    def as_batch(command):
        return subprocess.run(command.split(), env=dict(reader.environment, ETCDCTL_USER="batch:secret"),
                              capture_output=True, text=True, check=False)

    def report_is_as_printed():
        assert as_batch("quoralctl put /jobs/17 " + "x" * 10000).returncode == as_batch(LIST).returncode == 0
        report = reader.run(top)
        return titles(report)[:len(titles(sample))] == titles(sample) and re.search(r"^batch .* /jobs/", report, re.M)

    support.wait_until("top shows the user and its prefix", report_is_as_printed, interval=0.2)

    reader.run(revoke)
    assert "permission denied" in as_batch(LIST).stderr
    reader.run("quoralctl user grant-role batch batch")
    assert "/jobs/17" in as_batch(LIST).stdout

    reader.run(compact)
    assert "has been compacted" in as_batch(LIST + " --rev=1").stderr
