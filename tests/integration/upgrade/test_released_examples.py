"""The examples and the manual's programs of released versions work with this version's libraries and quoralctl.

Each program does its job once.
"""

import os
import pathlib
import re
import signal

import pytest

from harness import manual, released, resources, support
from harness.client import Client
from harness.support import wait_until

ENDPOINT = "tcp://127.0.0.1:2381"
# A program is named by its path, or by its page and its number among the page's C and Python blocks.
EXAMPLES, RECIPES = "client/examples/", "client/examples/recipes/"
SERVICES, SUBSCRIBE, COORDINATION = ("docs/guides/%s.md:" % page for page in ("services", "subscribe", "coordination"))
TUTORIAL, REFERENCE, EVERYDAY = "docs/tutorial.md:", "docs/reference/", "docs/guides/everyday.md:"
ZEROMQ = "docs/guides/zeromq_programs.md:"
# All other programs must work. This is also the list of intended breaks: add the program, with the changelog's reason.
NOT_RUN = {
    "docs/internals/testing.md:1",  # a test
    REFERENCE + "libquoral.md:2", REFERENCE + "libquoral.md:3", SUBSCRIBE + "3",  # fragments
    EXAMPLES + "native.py",  # uses no library, and test_upgrade_programs.py runs it
}


class Release(manual.Newcomer):
    """The programs of a released version. C programs use its headers, like binaries that were built back then."""

    def __init__(self, name, build):
        super().__init__(build.programs)
        self.name, self.library = name, build.library
        self.environment.update(PYTHONPATH=support.ROOT + "/client/python/src", QUORAL_NATIVE_ENDPOINTS=ENDPOINT)
        released.unpack(name, ".", "README.md", "docs", "client")
        here = pathlib.Path()
        self.unused = {str(path): path.suffix for path in here.glob("client/**/examples/**/*")
                       if path.suffix in (".c", ".py", ".sh")}
        for page in set(here.rglob("*.md")) - set(here.rglob("*.zh-CN.md")):
            blocks = re.findall(r"^```(c|py)(?:thon)?\n(.*?)^```$", page.read_text("utf-8"), re.M | re.S)
            if page.name == "python.md":  # its blocks form one program
                blocks = [("py", "\n".join(code for _, code in blocks))]
            for number, (language, code) in enumerate(blocks, 1):
                program = "%s:%d" % (page, number)
                manual.save(program, re.sub(r"\b1(238[12])\b", r"\1", code))  # the tutorial's first member
                self.unused[program] = "." + language

    def command(self, program):
        suffix = self.unused.pop(program)
        if suffix == ".c":
            os.replace(program, "program.c")
            released.link("program.c", program, "client", self.library)
        return ("python3 " if suffix == ".py" else "./") + program

    def launch(self, program, *arguments, under=""):
        """Starts a program, optionally under a command of quoralctl."""
        wrapper = under and "quoralctl %s --" % under
        return self.start(" ".join([wrapper, self.command(program), *arguments]))


def stop(program):
    program.signal(signal.SIGTERM)
    assert program.wait() == 0, program.text


def python_reference(old, client):
    output = old.run(old.command(REFERENCE + "python.md:1"))
    for line in ("hello 2", "b'greeting' b'hello'", "changed: b'config/color'", "b'red' 1 ", "written while held: True",
                 "tcp://127.0.0.1:5555 {'zone': 'a'}", "{b'config/color': b'blue'}", "[b'MANY', b'AT', b'ONCE']"):
        assert line in output


def keys(old, client):
    assert old.run(old.command(REFERENCE + "libquoral.md:1")) == "greeting = hello\n"
    cache = old.launch(EXAMPLES + "cache.c", ENDPOINT, "basics/")
    cache.expect("^fresh")
    assert old.launch(EXAMPLES + "basics.c", ENDPOINT).wait() == 0
    cache.expect("put basics/a changed$")
    assert cache.end() == 0
    assert "2 put, 0 failed" in old.run(old.command(EXAMPLES + "import.c") + " " + ENDPOINT, "a 1\nb 2\n")


def everyday(old, _client):
    outputs = ["True\nFalse\n", "b'/app/users/bob' Bob\nb'/app/users/eve' Eve\n", "1\n", "allowed\n",
               "a second attempt gets None\n", "",  # this member denies nothing
               None, "written\n/app/codes/ann\nno more keys\nheld\n"]  # None stands for the pytest file
    for number, output in enumerate(outputs, 1):
        command = old.command(EVERYDAY + str(number))
        if output is None:
            os.replace(command.split()[1], "test_app.py")
        else:
            assert old.run(command) == output
    assert "1 passed" in old.run("python3 -m pytest -q test_app.py")


def subscribers(old, client):
    endpoint = "tcp://127.0.0.1:2382"
    arguments = {"README.md:1": [], TUTORIAL + "1": [],
                 **{EXAMPLES + "follow/follow." + language: ["/config/", endpoint] for language in ("c", "py")}}
    for program in [old.launch(name, *words) for name, words in arguments.items()]:
        wait_until(program.name + " has subscribed",
                   lambda: client.put("/config/db", "10.0.0.5") and "10.0.0.5" in program.read())


def configuration(old, client):
    client.put("/config/app", "workers=4 timeout_s=30")
    programs = [old.launch(RECIPES + "config.py"), old.launch(RECIPES + "config.c"),
                old.launch(RECIPES + "config.sh", "/config/app app.conf 'grep -q ^workers=' 'cat app.conf'")]
    for value, printed in ((None, r"\b4 .*30$"), ("broken", "rejected"), ("workers=7 timeout_s=30", r"\b7 .*30$")):
        if value:
            client.put("/config/app", value)
        for program in programs:
            program.expect(printed)


def applied_configuration(old, client):
    script = old.launch(RECIPES + "applied.sh", under="service run --name resize --addr tcp://w:1 --follow /config/")
    script.expect("registered$")
    old.run("quoralctl put /config/resize new --applied-by resize --timeout 60s")
    wait_until("the script has the value", lambda: '"new"' in old.run("cat resize.conf || true"))


def first_workers(old, client):
    old.launch("README.md:2")
    old.launch("client/python/examples/worker.py", ENDPOINT, "w1")
    wait_until("both workers have registered", lambda: client.range("/services/", prefix=True).count == 2)
    assert "b'IMAGE 17'" in old.run(old.command("README.md:3"))
    assert "w1: HELLO" in old.run(old.command("client/python/examples/ask.py") + " " + ENDPOINT, "hello\n")


def pools(old, client):
    callers = [old.launch(name) for name in (TUTORIAL + "3", SERVICES + "2", SERVICES + "4")]
    workers = [old.launch(name, "w1") for name in (TUTORIAL + "2", SERVICES + "1", SERVICES + "3")]
    replies = ["w1 resized"] + ["worker %d finished" % worker.process.pid for worker in workers[1:]]
    for reply in replies:
        wait_until(reply, lambda: any(reply in caller.read() for caller in callers))
    address = "tcp://127.0.0.1:5551"
    old.launch(ZEROMQ + "1", address, under="service run --name resize --proxy " + address)
    callers.append(old.launch(ZEROMQ + "2", under="service run --upstream resize=tcp://127.0.0.1:5556"))
    for worker in workers:
        stop(worker)
    for caller in callers:
        caller.expect(r"^(?!%s)worker \d+ finished" % "|".join(replies))


def sockets(old, client):
    readers = [old.launch(ZEROMQ + "4"), old.launch(EXAMPLES + "sockets/subscriber.c")]
    for name, price in ((ZEROMQ + "3", "^apples 3$"), (EXAMPLES + "sockets/publisher.c", "^pears 4$")):
        publisher = old.launch(name)
        for reader in readers:
            reader.expect(price)
        stop(publisher)


def discovery(old, client):
    finder = old.launch(EXAMPLES + "discover.c", ENDPOINT, "resize")
    worker = old.launch(EXAMPLES + "worker.c", ENDPOINT, "resize tcp://w:1")
    finder.expect("tcp://w:1 ready")
    worker.signal(signal.SIGTERM)
    finder.expect("tcp://w:1 draining")


def tasks(old, client):
    worker = old.launch(EXAMPLES + "task_worker.c", ENDPOINT, "tasks w1 tcp://127.0.0.1:5555")
    dispatcher = old.launch(EXAMPLES + "task_dispatcher.c", ENDPOINT, "tasks 10 60000")
    worker.expect("answered its first task")
    stop(dispatcher)


def shards(old, client):
    owner = old.launch(EXAMPLES + "shards.c", ENDPOINT, "other tcp://w:1")
    old.launch(EXAMPLES + "task_reports.c", ENDPOINT, "reports w1")
    old.launch(RECIPES + "shard_worker.sh", under="service run --name resize --addr tcp://w:2 --shards 2")
    owner.expect("owns [1-9]")
    for prefix in ("/reports/", "/resized/"):
        wait_until("an owner has written to " + prefix, lambda: client.range(prefix, prefix=True).count)


def locks(old, client):
    for name, under in ((COORDINATION + "1", ""), (RECIPES + "invoices.c", ""),
                        (RECIPES + "invoices.sh", "lock invoices")):
        number = int(client.get("/invoices/last") or 0) + 1
        holder = old.launch(name, under=under)
        holder.expect("^invoice %d$" % number)
        old.run("quoralctl del --prefix invoices/")
        assert holder.wait() != 0


def election(old, client):
    first = old.launch(COORDINATION + "2", "a")
    wait_until("the first candidate has the lock", lambda: client.range("leader/", prefix=True).count)
    second = old.launch(RECIPES + "leader.c", "b")
    for candidate in (first, second):
        candidate.expect("^a leads$")
    old.stop(first.name)
    second.expect("^b leads$")


def queues(old, client):
    for language, under in (("py", ""), ("c", ""), ("sh", "lock /queue/workers/one --stop-when-lost")):
        client.put("/queue/tasks/" + language, "count these words")
        worker = old.launch(RECIPES + "queue_worker." + language, under=under)
        worker.expect("^done %s$" % language)
        assert client.get("/queue/results/" + language) == b"3"
        old.stop(worker.name)


CHECKS = [python_reference, keys, subscribers, configuration, applied_configuration, first_workers, pools, sockets,
          discovery, tasks, shards, locks, election, queues, everyday]


@manual.sandboxed
@pytest.mark.parametrize("name", released.LIVE)
def test_released_programs_work_with_the_new_libraries(build, name):
    support.need_programs("cc", "pkg-config")
    manual.enter_sandbox()
    old = Release(name, build)
    for check in CHECKS:
        with resources.scope():
            member = support.Server(build.server, check.__name__)
            member.client_port = 2379  # the ZeroMQ ports follow from it
            check(old, Client(member.start()))
    assert set(old.unused) <= NOT_RUN
