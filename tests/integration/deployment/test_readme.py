"""The README, followed from its first line to its last as a newcomer does: its commands are run as they stand there, its programs
are saved, compiled and started, and what it says comes out. Its workers and those who look for them run side by side.

All that happens in a world of its own: processes, a network, so that the README's ports are free, and a layer over
the checkout and the home directory, so that whatever is written is gone at the end.
"""

import base64
import json
import os
import re
import shlex
import signal

import pytest

from harness import manual, support
from harness.manual import SERVING, commands, sandboxed, sections

README = os.path.join(support.ROOT, "README.md")
LINES_MAX = 12  # of a worker, and of a program that looks for one

# What is not run here.
LEFT_OUT = {"./dev test": "this test is a part of it"}
# Commands that go on until they are ended, and the sign that they work.
STAYS = {
    "./dev run": SERVING,
    "./dev cluster": "(?s)" + 3 * (".*" + SERVING),
    "quoralctl watch --prefix greet": "^PUT\ngreeting\nnews$",
}
# Somebody else does it until that sign is there.
MEANWHILE = {"quoralctl watch --prefix greet": "quoralctl put greeting news"}
# What is typed into a command.
TYPED = {"quoralctl txn -i": 'version("greeting") > "1"\n\nget greeting --rev=3\n\n\n'}
# What the README says of a command, as a pattern for its output. All that are not here have only to end with 0.
PRINTS = {
    "quoralctl member list": r"^\w+, started, infra1, .*\n.* infra2, .*\n.* infra3, ",
    "quoralctl put greeting again": "^OK$",
    "./dev cluster stop infra1": "^infra1 stopped$",
    "./dev cluster restart infra1": "^infra1 restarted",
    "ETCDCTL_ENDPOINTS=127.0.0.1:12379 quoralctl get greeting": "^greeting\nagain$",
    "quoralctl get greeting -w json": '"create_revision":2,"mod_revision":3,"version":2,',
    "quoralctl get greeting --rev=2": "^greeting\nhello$",
    "quoralctl lease grant 30": r"^lease \w+ granted with TTL\(30s\)$",
    "quoralctl txn -i": "SUCCESS\n\ngreeting\nagain$",
    "quoralctl endpoint status -w table": "(?s)127.0.0.1:12379 .*127.0.0.1:22379 .*127.0.0.1:32379 ",
    "curl http://127.0.0.1:12379/health": '{"health":"true"',
}


@pytest.fixture
def newcomer(build):
    """The addresses that the README names; layers over the directories that it writes to."""
    if build.programs != os.path.join(support.ROOT, "build", "release"):
        support.skip("the README is about build/release")
    manual.enter_sandbox("10.0.0.1", "10.0.0.2", "10.0.0.3")
    manual.put_layer_over(support.ROOT)
    manual.put_layer_over(os.path.expanduser("~"))
    os.chdir(support.ROOT)
    made_anew = "build/release/CMakeFiles/pkgRedirects"  # by CMake, each time
    try:
        os.rmdir(made_anew)
        os.mkdir(made_anew)
    except OSError as e:
        support.skip("layers over memory need Linux 6.6: %s" % e)
    return Newcomer()


class Newcomer(manual.Newcomer):
    """Types what the README says."""

    def run(self, command, typed=""):
        printed = super().run(command, typed)
        assert re.search(PRINTS.get(command, ""), printed, re.M), command
        return printed

    def follow(self, text):
        """A block of commands, one after the other. What goes on is ended behind it, but for the cluster."""
        for command in commands(text):
            if command in LEFT_OUT:
                print("left out: %s (%s)" % (command, LEFT_OUT[command]))
            elif command not in STAYS:
                self.run(command, TYPED.get(command, ""))
            else:
                program = self.start(command)
                if command in MEANWHILE:
                    support.wait_until(command + " works", lambda: self.run(MEANWHILE[command]) and re.search(
                        STAYS[command], program.read(), re.M))
                program.expect(STAYS[command], manual.COMMAND_S)
                if command != "./dev cluster":
                    self.stop(command)


# ---- its sections ----


def follow_all(newcomer, blocks):
    """As they stand there."""
    for _, language, text in blocks:
        if language == "sh":
            newcomer.follow(text)
        else:
            program = newcomer.start("python3 -c " + shlex.quote(text))
            program.expect(r"^b'hello' ")
            if program.wait() != 0:
                support.fail("ended with an error:\n" + text)


def save(before, language, text):
    """A program, under the name that the README gives it; returns the command that starts it."""
    name = re.findall(r"`(\w+\.(?:c|py))`", before)[-1]
    with open(name, "x", encoding="utf-8") as out:
        out.write(text)
    return "python3 " + name if language == "python" else "./" + name.removesuffix(".c")


def instance(newcomer, name):
    """What is in its key, and its lease."""
    answer = json.loads(newcomer.run("quoralctl get /services/resize/%s -w json" % name))
    return json.loads(base64.b64decode(answer["kvs"][0]["value"])), answer["kvs"][0]["lease"]


def follow_services(newcomer, blocks):
    """Each worker is found by all who look, comes back when it is lost, and is not chosen any more from when it drains."""
    programs = []
    for before, language, text in blocks:
        is_service = language != "sh" or text.startswith("quoralctl service")
        if is_service and len(text.splitlines()) > LINES_MAX:
            support.fail("more than %d lines:\n%s" % (LINES_MAX, text))
        if not is_service:
            newcomer.follow(text)
        else:
            programs.append(text if language == "sh" else save(before, language, text))
    if len(programs) != 6:
        support.fail("a worker and its discovery are not there in three languages")
    workers, (watch, find, look) = programs[0::2], programs[1::2]
    looker, watcher = newcomer.start(look), newcomer.start(watch)
    watcher.expect("^fresh")
    looker.expect(r"^\d+ nobody$")
    leaving = []
    for i, command in enumerate(workers):
        address = "tcp://w%d:5555" % (i + 1)
        worker = newcomer.start(command)
        name = watcher.expect("^added (.*) %s ready" % address).group(1)
        looker.expect(r"^\d+ %s$" % address)
        if not re.fullmatch(r"connected to .*\n%s\n" % address, newcomer.run(find)):
            support.fail("%s does not find %s" % (find, address))
        value, lease = instance(newcomer, name)
        if value["state"] != "ready":
            support.fail("%s is %s" % (address, value))
        newcomer.run("quoralctl lease revoke %x" % lease)
        watcher.expect("^removed " + name)
        watcher.expect("^added %s .* ready" % name)
        looker.expect(r"^\d+ %s$" % address)
        if i == 0:
            worker.signal(signal.SIGTERM)
        else:
            worker.say("\n")
        watcher.expect("^changed %s %s draining" % (name, address))
        looker.expect(r"^\d+ nobody$")
        leaving.append((worker, 0 if i else 128 + signal.SIGTERM))
    for worker, code in leaving:
        if worker.wait() != code:
            support.fail("%s: ended with %d\n%s" % (worker.name, worker.process.returncode, worker.text))
    if newcomer.run("quoralctl get --prefix /services/resize/"):
        support.fail("a worker has gone, and its key has not")


def follow_machines(newcomer, blocks):
    """One member for the network; then three, of which the README shows the first."""
    (one,), (first,) = [commands(text) for _, _, text in blocks]
    newcomer.start(one).expect(SERVING)
    newcomer.run("ETCDCTL_ENDPOINTS=10.0.0.1:2379 quoralctl put greeting hello")
    newcomer.stop(one)
    own, cluster = first.split(" --initial-cluster ")
    members = [own.replace("m1", "m" + n).replace("10.0.0.1", "10.0.0." + n) + " --initial-cluster " + cluster for n in "123"]
    for member in [newcomer.start(command) for command in members]:
        member.expect(SERVING)
    newcomer.run("ETCDCTL_ENDPOINTS=10.0.0.1:2379 quoralctl put greeting hello")
    if newcomer.run("ETCDCTL_ENDPOINTS=10.0.0.3:2379 quoralctl get greeting") != "greeting\nhello\n":
        support.fail("three members are not one cluster")


MACHINES = "On machines of its own"
SPECIAL = {"A worker and its discovery": follow_services}


@sandboxed
@pytest.mark.long
def test_readme_works_from_the_first_command_on(newcomer):
    """Each section builds on those before it."""
    for heading, blocks in sections(README):
        if heading != MACHINES:
            SPECIAL.get(heading, follow_all)(newcomer, blocks)


@sandboxed
def test_members_start_on_separate_machines(build, newcomer):
    newcomer.run("export PATH=%s:$PATH" % build.programs)
    follow_machines(newcomer, dict(sections(README))[MACHINES])


@pytest.mark.smoke
def test_readme_still_contains_the_expected_commands():
    found = dict(sections(README))
    assert set(SPECIAL) <= set(found)
    printed = {command for blocks in found.values() for _, language, text in blocks if language == "sh"
               for command in commands(text)}
    assert {*LEFT_OUT, *STAYS, *MEANWHILE, *TYPED, *PRINTS} <= printed
