"""The parts of the manual about services for a single member run as they are printed, and do what they promise.

test_recipes.py follows the parts that need a cluster, and test_service_render.py the section about proxies.
"""

import os
import re
import signal
import subprocess

import pytest

from harness import manual, support
from services.test_recipes import UNCHANGED, Reader, descendants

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
    """test_recipes.py has the same check for the guides. "Heads" shows only a format."""
    assert list(sections(SUSPECTS[0])) == [SUSPECTS[1]]
    assert list(sections(PLAIN_KEYS[0])) == ["Heads", PLAIN_KEYS[1]]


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
    support.need_programs("cc", "cmake", "pkg-config", "go", "curl")
    os.environ["GOCACHE"] = subprocess.check_output(["go", "env", "GOCACHE"], text=True).strip()  # HOME changes
    manual.enter_sandbox()
    reader = Reader(build)
    reader.prepare("services.md", "Python")
    *sources, commands = blocks("guides/services.md", "C")[:3]
    for name, source, command in zip(("worker.c", "caller.c"), sources, manual.commands(commands)):
        manual.save(name, source)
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

    source, serving, calling, _ = blocks("guides/services.md", "Go, curl and other languages")
    (compiling, serve), (curl,) = manual.commands(serving), manual.commands(calling)
    assert len(source.splitlines()) <= 15
    # "Secure the workers" describes these changes.
    serve = serve.replace("quoralctl", "quoralctl --credentials resizer.creds")
    curl = curl.replace("quoralctl", "quoralctl --credentials shop.creds")
    source = source.replace('%s", os.Getpid(), job', '%s for %s", os.Getpid(), job, r.Header.Get("Quoral-Caller")')
    assert re.search(r"worker \d+ finished job 1$", reader.run(curl), re.M)
    manual.save("worker.go", source)
    reader.run(compiling)
    reader.start(serve)
    for program in callers:
        program.expect(r"^worker \d+ finished job \d+ for shop$")
    for program in workers:
        program.process.kill()
        program.wait()
    assert "finished job 1 for shop" in reader.run(curl)


@manual.sandboxed
def test_three_secured_members_run_on_one_host(build):
    manual.enter_sandbox()
    reader = manual.Newcomer(build.programs)
    start, check = blocks("reference/configuration.md", "Several members on one host")
    manual.save("start.sh", "#!/bin/sh -e\n%swait\n" % start)
    members = reader.start("./start.sh")
    for _ in range(3):
        members.expect(manual.SERVING)
    assert reader.run(check).count("is healthy") == 3


def test_systemd_accepts_the_unit(tmp_path):
    support.need_programs("systemd-analyze")
    text = blocks("guides/services.md", "Run a worker under systemd")[0]
    path = tmp_path / "resize.service"
    path.write_text(text, "utf-8")
    done = subprocess.run(["systemd-analyze", "verify", path], capture_output=True, text=True, check=True)
    assert path.name not in done.stdout + done.stderr  # an unknown setting is only a warning


@manual.sandboxed
def test_unchanged_zeromq_programs_run_open_and_secured(build):
    manual.enter_sandbox()
    reader = Reader(build)

    def check(section, *library_callers):
        commands = [*reader.prepare("zeromq_programs.md", section), *library_callers]
        server, *clients = (reader.start("env " + command) for command in commands)
        for client in clients:
            assert int(client.expect(r"^worker (\d+) finished job")[1]) in descendants(server.process.pid)
        for program in (server, clients[0]):
            program.signal(signal.SIGTERM)
            program.wait()

    check(UNCHANGED)
    reader.prepare("services.md", "Python")
    init, member, *credentials, _, caller = reader.prepare("services.md", "Secure the workers")
    reader.run(init)
    reader.start(member).expect(manual.SERVING)
    for command in credentials:
        reader.run(command)
    check("Secure them", caller)
