"""The parts of the manual about services that need only one member run as they are printed, and do what they promise.

test_recipes.py follows the parts that need a cluster, and test_service_render.py the guide about proxies.
"""

import os
import pathlib
import re
import signal

import pytest

from harness import manual, support
from harness.support import wait_until
from services.world import POLL_S

SUSPECTS = ("guides/services.md", "Keep instances listed during a network outage")
SHARDS = ("guides/shards.md", "Run a sharded worker")
APPLIED = ("guides/dynamic_configuration.md", "Wait until every instance has applied a change")
PLAIN_KEYS = ("reference/service_keys.md", "Register without a library")
SHARD_COUNT = 64


def sections(page):
    return dict(manual.sections(os.path.join(support.ROOT, "docs", page)))


def blocks(page, heading):
    return [text for _, _, text in sections(page)[heading]]


@pytest.fixture
def newcomer(build):
    manual.enter_sandbox()
    reader = manual.Newcomer(build.programs)
    reader.run("export ETCDCTL_ENDPOINTS=127.0.0.1:2379")
    reader.start("quorald --data-dir data").expect(manual.SERVING)
    # With an announced subscriber, a draining instance does not wait for its whole window.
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
    """test_recipes.py has the same check for the other two pages."""
    for page, heading in (SHARDS, PLAIN_KEYS):
        assert list(sections(page)) == [heading]
    assert not sections("concepts/services.md")


@manual.sandboxed
def test_stopped_instance_becomes_a_suspect(newcomer):
    (text,) = blocks(*SUSPECTS)
    watcher, worker = map(newcomer.start, manual.commands(text))
    watcher.expect("^added .* ready ")
    worker.signal(signal.SIGSTOP)
    watcher.expect("^changed .* suspect ")
    worker.signal(signal.SIGCONT)
    watcher.expect("^changed .* ready ")
    stop_worker(newcomer, worker)


@manual.sandboxed
def test_shell_worker_writes_to_all_shards(newcomer):
    script, commands = blocks(*SHARDS)
    start, show = manual.commands(commands)
    worker = start_worker(newcomer, start, script)
    wait_until("the worker has written to all shards", lambda: SHARD_COUNT == len(
        newcomer.run("quoralctl get --prefix /resized/ --keys-only").split()), 3 * support.PATIENCE_S, POLL_S)
    assert len(re.findall(r"^\d+ .*$", newcomer.run(show), re.M)) == SHARD_COUNT
    stop_worker(newcomer, worker)


@manual.sandboxed
def test_write_waits_until_the_shell_worker_has_applied_it(newcomer):
    script, start, put, output = blocks(*APPLIED)
    worker = start_worker(newcomer, start.strip(), script)
    worker.expect("registered$")
    pathlib.Path("new.json").write_text("new", encoding="utf-8")
    assert re.sub(r"revision \d+", "revision 48213", newcomer.run(put.strip())) == output
    # The script rewrites the file every five seconds, so it is empty for a moment.
    assert '"Value" : "new"' in wait_until("the file has content", pathlib.Path("resize.conf").read_text)
    stop_worker(newcomer, worker)


@manual.sandboxed
def test_instance_registers_without_a_library(newcomer):
    (script,) = blocks(*PLAIN_KEYS)
    manual.save("register.sh", "#!/bin/sh\n" + script)
    newcomer.start("./register.sh").expect("keepalived")
    assert newcomer.run("quoralctl service list resize").startswith("w1 tcp://10.0.0.7:5555 ready ")
