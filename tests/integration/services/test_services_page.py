"""docs/guides/services.md: its commands and programs run as they are printed, and do what the page promises.

test_service_render.py follows the section about proxies.
"""

import os
import pathlib
import re
import signal

import pytest

from harness import manual, support
from harness.support import wait_until
from services.world import POLL_S

PAGE = os.path.join(support.ROOT, "docs", "guides", "services.md")
SUSPECTS, SHARDS, APPLIED = "When most expire at once", "Shards", "Who has applied a change"
SHARD_COUNT = 64


def blocks(heading):
    return [text for _, _, text in dict(manual.sections(PAGE))[heading]]


@pytest.fixture
def newcomer(build):
    manual.enter_sandbox()
    reader = manual.Newcomer(build.programs)
    reader.run("export ETCDCTL_ENDPOINTS=127.0.0.1:2379")
    reader.start("quorald --data-dir data").expect(manual.SERVING)
    # With a known subscriber, a draining instance does not wait for its whole window.
    reader.start("quoralctl service watch resize --announce").expect("^fresh")
    return reader


def start_worker(newcomer, command, script):
    """Saves the script under the name that the command uses."""
    manual.save(command.split()[-1], script)
    return newcomer.start(command)


def stop_worker(newcomer, worker):
    worker.signal(signal.SIGTERM)
    worker.wait()
    assert newcomer.run("quoralctl get --prefix /services/resize/") == ""


def test_every_section_with_code_is_tested():
    assert set(dict(manual.sections(PAGE))) == {SUSPECTS, SHARDS, APPLIED, "Proxies"}


@manual.sandboxed
def test_stopped_instance_becomes_a_suspect(newcomer):
    (text,) = blocks(SUSPECTS)
    watcher, worker = map(newcomer.start, manual.commands(text))
    watcher.expect("^added .* ready ")
    worker.signal(signal.SIGSTOP)
    watcher.expect("^changed .* suspect ")
    worker.signal(signal.SIGCONT)
    watcher.expect("^changed .* ready ")
    stop_worker(newcomer, worker)


@manual.sandboxed
def test_shell_worker_writes_to_all_shards(newcomer):
    commands, script = blocks(SHARDS)
    start, show = manual.commands(commands)
    worker = start_worker(newcomer, start, script)
    wait_until("the worker has written to all shards", lambda: SHARD_COUNT == len(
        newcomer.run("quoralctl get --prefix /resized/ --keys-only").split()), 3 * support.PATIENCE_S, POLL_S)
    assert len(re.findall(r"^\d+ .*$", newcomer.run(show), re.M)) == SHARD_COUNT
    stop_worker(newcomer, worker)


@manual.sandboxed
def test_write_waits_until_the_shell_worker_has_applied_it(newcomer):
    example, start, script = blocks(APPLIED)
    worker = start_worker(newcomer, start.strip(), script)
    worker.expect("registered$")
    pathlib.Path("new.json").write_text("new", encoding="utf-8")
    assert re.fullmatch(r"revision \d+: applied by 1 of 1\n", newcomer.run(re.match(r"\$ (.*)\n", example)[1]))
    # The script rewrites the file every five seconds, so it is empty for a moment.
    assert '"Value" : "new"' in wait_until("the file has content", pathlib.Path("resize.conf").read_text)
    stop_worker(newcomer, worker)
