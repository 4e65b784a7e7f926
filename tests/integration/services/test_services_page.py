"""The parts of the manual about services for a single member run as they are printed, and do what they promise.

test_recipes.py follows the parts that need a cluster, and test_service_render.py the section about proxies.
"""

import os
import pathlib
import re
import signal

import pytest

from harness import manual, support
from services.test_recipes import GUIDES, Reader

SUSPECTS = ("concepts/services.md", "Suspects")
PLAIN_KEYS = ("reference/pool_protocol.md", "Register without a library")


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


def stop_worker(newcomer, worker):
    worker.signal(signal.SIGTERM)
    worker.wait()
    assert newcomer.run("quoralctl get --prefix /services/resize/") == ""


def test_every_section_with_code_is_tested():
    """test_recipes.py runs the plain worker, and has the same check for the guide."""
    assert list(sections(SUSPECTS[0])) == [SUSPECTS[1]]
    assert list(sections(PLAIN_KEYS[0])) == ["A plain worker", PLAIN_KEYS[1]]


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
def test_instance_registers_without_a_library(newcomer):
    support.need_programs("curl")
    (script,) = blocks(*PLAIN_KEYS)
    manual.save("register.sh", "#!/bin/sh\n" + script)
    newcomer.start("./register.sh").expect('"TTL":"10"')
    assert newcomer.run("quoralctl service list resize").startswith("w1 tcp://10.0.0.7:5555 ready ")


@manual.sandboxed
def test_secured_workers_answer_only_permitted_callers(build):
    support.need_programs("cc", "cmake", "pkg-config")
    manual.enter_sandbox()
    reader = Reader(build)
    reader.prepare("services.md", "Python")
    page = (GUIDES / "services.md").read_text(encoding="utf-8")
    for name, call in re.findall(r"^\| `(\w+\.py)` \| `(.*)` \|$", page, re.M):
        program = pathlib.Path(name)
        program.write_text(program.read_text("utf-8").replace(call.replace(", secure=True", ""), call), "utf-8")
    *sources, commands = blocks("guides/services.md", "C")
    for name, source, command in zip(("worker.c", "caller.c"), sources, manual.commands(commands)):
        manual.save(name, source.replace(".secure = false", ".secure = true"))
        reader.run(command)

    init, member, *credentials, worker, caller = reader.prepare("services.md", "Secure the workers")
    reader.run(init)
    reader.start(member).expect(manual.SERVING)
    for command in credentials:
        reader.run(command)
    workers, callers = ([reader.start("env " + command) for command in (
        python, re.sub(r"python3 (\w+)\.py", r"./\1", python))] for python in (worker, caller))
    for program in callers:
        for answering in workers:
            program.expect("^worker %d finished job" % answering.process.pid)
    # The workers' own credential can discover them, but has no right to call.
    reader.start("env " + caller.replace("shop", "resizer")).expect("^quoral: not sent: .*(permission|den[iy])")
