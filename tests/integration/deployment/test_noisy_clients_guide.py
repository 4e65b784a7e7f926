"""Runs the commands of docs/guides/noisy_clients.md as printed."""

import os
import re
import subprocess

from harness import manual, support

PAGE = os.path.join(support.ROOT, "docs", "guides", "noisy_clients.md")
LIST = "quoralctl get /jobs/ --prefix"


def titles(report):
    """The first seven words of each title line, up to the last measure."""
    return [line.split()[:7] for line in re.findall(r"^[A-Z]{3}.*", report, re.M)]


@manual.sandboxed
def test_a_noisy_client_is_found_and_cut_off(build):
    manual.enter_sandbox()
    reader = manual.Newcomer(build.programs)
    blocks = {heading: [code for _, _, code in found] for heading, found in manual.sections(PAGE)}
    reader.start("quorald --bcrypt-cost=4").expect(manual.SERVING)
    reader.run("quoralctl user add root:secret && quoralctl user grant-role root root && quoralctl auth enable")
    reader.run("export ETCDCTL_USER=root:secret")

    def run_all(code):
        return "".join(reader.run(command) for command in manual.commands(code))

    def as_batch(command):
        return subprocess.run(command.split(), env=dict(reader.environment, ETCDCTL_USER="batch:secret"),
                              capture_output=True, text=True, check=False)

    run_all(*blocks.pop("Give each program its own user"))
    top, sample = blocks.pop("Find the client")

    def report_is_as_printed():
        assert as_batch("quoralctl put /jobs/17 " + "x" * 10000).returncode == as_batch(LIST).returncode == 0
        report = reader.run(top)
        return titles(report)[:len(titles(sample))] == titles(sample) and re.search(r"^batch .* /jobs/", report, re.M)

    support.wait_until("top shows the user and its prefix", report_is_as_printed, interval=0.2)

    revoke, grant = blocks.pop("Cut a client off")
    run_all(revoke)
    assert "permission denied" in as_batch(LIST).stderr
    run_all(grant)
    assert "/jobs/17" in as_batch(LIST).stdout

    *reads, delete = blocks.pop("Fix the program")
    assert all("/jobs/17" in run_all(code) for code in reads)
    run_all(delete)
    assert reader.run(LIST) == "" and not blocks
