"""docs/guides/recipes.md as it is printed: the shell, Python and C programs of a recipe run side by side, and the test then
causes the failures that the recipe handles. Holders and workers are killed or stopped past their leases, configurations
are broken, and the cluster's leader dies."""

import contextlib
import os
import pathlib
import re
import signal
import sqlite3

import pytest

from harness import manual, resources, support
from harness.support import wait_until
from services.world import POLL_S

PAGE = pathlib.Path(support.ROOT, "docs", "guides", "recipes.md")
LOCKS_PAGE = pathlib.Path(support.ROOT, "docs", "guides", "locks.md")
EXAMPLES = pathlib.Path(support.ROOT, "client", "examples")
RECIPES = ["Configuration", "Locks", "Leaders", "Services", "Work queues"]
SETUP = "What they need"
TASKS = 8
FILE_NAME = re.compile(r"(?:#!.*\n)?(?:#|/\*) (\w+\.(?:sh|py|c))\b")  # in a program's first comment


def descendants(pid):
    """The process and all processes under it."""
    found = [pid]
    for process in found:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            found += map(int, pathlib.Path("/proc/{0}/task/{0}/children".format(process)).read_text().split())
    return found


def signal_all(program, number):
    """Signals a program together with its children, such as `quoralctl lock` and what that runs."""
    for pid in descendants(program.process.pid):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def stop_all(program):
    """SIGSTOP, repeated for children that were started meanwhile. A parent may hang in vfork (state D)."""
    wait_until(program.name + " is stopped", lambda: signal_all(program, signal.SIGSTOP) or all(
        support.thread_states(pid) <= set("TDZX") for pid in descendants(program.process.pid)), interval=0.001)


class Reader(manual.Newcomer):
    """A reader of the page, with libquoral installed and the three members of docker/Procfile running."""

    def __init__(self, build):
        super().__init__(manual.SCRATCH, build.programs, build.programs + "/client/examples")
        self.environment.update(PKG_CONFIG_PATH=manual.SCRATCH + "/installed/lib/pkgconfig",
                                PYTHONDONTWRITEBYTECODE="1",
                                PYTHONPATH=os.path.join(support.ROOT, "client", "python", "src"))
        # The programs may exit during an election, so a busy machine must not cause one.
        lines = pathlib.Path(support.ROOT, "docker", "Procfile").read_text(encoding="utf-8").splitlines()
        self.members = {re.search(r"127\.0\.0\.1:\d+", line)[0]: self.start(
            line.split(": ", 1)[1] + " --heartbeat-interval=200 --election-timeout=3000") for line in lines}
        self.run("cmake --install %s --component client --prefix installed" % build.programs)
        for command in self.prepare(SETUP):
            self.run(command)
        for member in self.members.values():
            member.expect(manual.SERVING)

    def prepare(self, heading):
        """Saves and builds the programs of a section, and returns its commands."""
        compile_command = re.search(r"`(cc app.c -o app .*)`", PAGE.read_text(encoding="utf-8"))[1]
        commands = []
        for _, language, text in dict(manual.sections(PAGE))[heading]:
            if language == "sh":
                commands += filter(None, manual.commands(text))
            elif named := FILE_NAME.match(text):
                manual.save(named[1], text)
                if language == "c":
                    self.run(compile_command.replace("app", named[1].removesuffix(".c")))
        return commands

    def keys(self, prefix):
        """Returns the keys under the prefix, oldest first."""
        return self.run("quoralctl get %s --prefix --keys-only --sort-by=CREATE" % prefix).split()

    def wait_for_keys(self, prefix, count):
        wait_until("%s has %d keys" % (prefix, count), lambda: len(self.keys(prefix)) == count, interval=POLL_S)

    def revoke(self, key):
        """Revokes the lease of a lock's key, unless it has just expired."""
        printed = self.run("quoralctl lease revoke %s || true" % key.rpartition("/")[2])
        assert "revoked" in printed or "not found" in printed

    def find_leader(self):
        """Returns the leader's address, once all running members agree on a leader that is running."""
        def agreed():
            status = self.run("ETCDCTL_ENDPOINTS=%s quoralctl endpoint status -w fields" % ",".join(self.members))
            rows = re.findall(r'"MemberID" : (\d+).*?"Leader" : (\d+).*?"Endpoint" : "(.*?)"', status, re.S)
            leaders = {leader for _, leader, _ in rows}
            return next((address for member, _, address in rows if {member} == leaders), None)

        return wait_until("the members agree on a leader", agreed, interval=POLL_S)

    def kill_leader(self):
        leader = self.members.pop(self.find_leader())
        leader.signal(signal.SIGKILL)
        leader.wait()
        self.find_leader()


@pytest.fixture
def reader(build):
    support.need_programs("cc", "cmake", "pkg-config", "curl")
    manual.enter_sandbox()
    return Reader(build)


def test_every_section_with_code_is_tested():
    assert list(dict(manual.sections(PAGE))) == [SETUP, *RECIPES]


def test_excerpts_match_the_examples():
    excerpts = [(before, text) for _, blocks in manual.sections(PAGE) for before, language, text in blocks
                if language != "sh" and not FILE_NAME.match(text)]
    assert excerpts
    for before, text in excerpts:
        name = re.findall(r"`client/examples/(\w+\.c)`", before)[-1]
        assert text in (EXAMPLES / name).read_text(encoding="utf-8")


@manual.sandboxed
def test_configuration_is_followed_unless_it_is_broken(reader):
    put, follow = reader.prepare("Configuration")
    manual.save("systemctl", "#!/bin/sh\necho reloaded with $(cat app.conf)\n")

    def expect_workers(count):
        for program in programs:
            program.expect(r"(in force:|reloaded with).*\b%d\b.*\b30$" % count)

    reader.run(put)
    programs = [reader.start(command) for command in (follow, "python3 app.py", "./app")]
    expect_workers(4)
    reader.run("quoralctl put /config/app 'workers= timeout_s=30'")
    for program in programs:
        program.expect("not put in force")
        program.signal(signal.SIGSTOP)
    reader.run("quoralctl put /config/app 'workers=5 timeout_s=30'")
    reader.run("quoralctl put /config/app 'workers=6 timeout_s=30'")
    programs[0].signal(signal.SIGKILL)
    programs[0] = reader.start(follow)
    for program in programs[1:]:
        program.signal(signal.SIGCONT)
    expect_workers(6)
    reader.kill_leader()
    reader.run("quoralctl put /config/app 'workers=7 timeout_s=30'")
    expect_workers(7)


class Account:
    """A resource outside the store that refuses older tokens, with the statement from docs/guides/locks.md."""

    def __init__(self):
        self.update = re.search(r"```sql\n(.*?)```", LOCKS_PAGE.read_text(encoding="utf-8"), re.S)[1]
        self.store = sqlite3.connect(":memory:")
        resources.defer(self.store.close)
        self.store.execute("CREATE TABLE account (id, balance, token)")
        self.store.execute("INSERT INTO account VALUES (1, 0, 0)")

    def accepts(self, token):
        return self.store.execute(self.update.replace("57", token)).rowcount == 1


@manual.sandboxed
def test_stale_lock_holder_writes_nothing(reader):
    """Each holder is stopped until the next one has the lock. No invoice number is given twice."""
    python, c, shell = ["python3 invoices.py", "./invoices", *reader.prepare("Locks")]
    account = Account()
    holders = [reader.start(python)]
    token = holders[0].expect(r"^token (\d+)$")[1]
    holders[0].expect(r"^invoice \d+$")
    for command in (c, shell, python):
        stale, stale_token, (key,) = holders[-1], token, reader.keys("invoices/")
        holders.append(reader.start(command))
        stop_all(stale)
        if command != c:  # the first lease expires; the others end before their holders can expect it
            reader.revoke(key)
        token = holders[-1].expect(r"^token (\d+)$")[1]
        holders[-1].expect(r"^invoice \d+$")
        assert account.accepts(token) and not account.accepts(stale_token)
        signal_all(stale, signal.SIGCONT)
        assert stale.wait() != 0

    leaving, (key,) = holders[-1], reader.keys("invoices/")
    holders.append(reader.start(c))
    leaving.signal(signal.SIGINT)
    leaving.wait()
    assert key not in reader.keys("invoices/"), "a holder that exits must release the lock at once"
    holders[-1].expect(r"^invoice \d+$")

    reader.kill_leader()
    holders[-1].signal(signal.SIGKILL)  # it may have exited already, after a write without a response
    holders[-1].wait()
    for key in reader.keys("invoices/"):
        reader.revoke(key)
    holders.append(reader.start(python))
    holders[-1].expect(r"^invoice \d+$")
    numbers = [number for holder in holders for number in re.findall(r"^invoice (\d+)$", holder.read(), re.M)]
    assert len(numbers) == len(set(numbers))


@manual.sandboxed
def test_next_candidate_leads_when_a_leader_fails(reader):
    lead, observe = reader.prepare("Leaders")
    observer = reader.start(observe)
    first = reader.start("python3 leader.py a")
    first.expect("^a leads$")
    observer.expect("^a$")
    second = reader.start("./leader b")
    second.expect("^a leads$")
    reader.wait_for_keys("leader/", 2)
    third = reader.start(lead)
    reader.wait_for_keys("leader/", 3)
    _, second_key, third_key = reader.keys("leader/")
    first.signal(signal.SIGKILL)
    second.expect("^b leads$")
    observer.expect("^b$")
    second.signal(signal.SIGKILL)
    reader.revoke(second_key)
    name = third.expect("^(.*) leads$")[1]
    observer.expect("^%s$" % re.escape(name))
    fourth = reader.start("python3 leader.py d")
    fourth.expect("^%s leads$" % re.escape(name))
    processes = descendants(third.process.pid)
    reader.revoke(third_key)
    fourth.expect("^d leads$")
    assert third.wait() != 0
    wait_until("the deposed leader's processes have exited",
               lambda: all(support.thread_states(pid) <= set("ZX") for pid in processes))
    reader.kill_leader()
    fourth.seen = len(fourth.read())
    fourth.expect("^d leads$")


@manual.sandboxed
def test_callers_get_answers_while_instances_die_and_drain(reader):
    (register,) = reader.prepare("Services")
    shell, python = reader.start(register), reader.start("python3 hello.py")
    plain = reader.start("python3 -m http.server --bind 127.0.0.1 7002")
    plain.expect("^Serving HTTP")
    c = reader.start("example_worker $QUORAL hello http://127.0.0.1:7002")
    wait_until("three instances are ready", lambda: reader.run("quoralctl service list hello").count(" ready ") == 3,
               interval=POLL_S)
    callers = [reader.start("python3 ask.py"), reader.start("./ask")]

    def expect_answers():
        for caller, answer in zip(callers, ("hello from Python|HTML", "200 OK")):
            caller.seen = len(caller.read())
            for _ in range(5):
                caller.expect(answer)
        reader.run("./ask.sh")

    callers[0].expect("(?s)hello from Python.*HTML")
    callers[1].expect("HTTP/1.0 200 OK")
    signal_all(shell, signal.SIGKILL)
    expect_answers()
    c.signal(signal.SIGTERM)
    assert c.wait() == 0
    plain.signal(signal.SIGKILL)
    reader.kill_leader()
    expect_answers()
    python.signal(signal.SIGTERM)
    assert python.wait() == 0


def stop_with_task(reader, worker):
    """Stops the worker while it has claimed a task, and returns that task's name."""
    while True:
        name = worker.expect(r"^begins (\S+)$")[1]
        stop_all(worker)
        if reader.keys("/queue/claims/" + name):
            return name
        signal_all(worker, signal.SIGCONT)


@manual.sandboxed
def test_tasks_of_failed_workers_are_done_once_by_others(reader):
    put, run = reader.prepare("Work queues")
    for i in range(1, TASKS + 1):
        reader.run(put.replace("0001", "%04d" % i))
    workers, abandoned = [], []
    for command in (run, "python3 worker.py", "./worker"):  # one at a time, so that each finds a task
        workers.append(reader.start(command))
        abandoned.append(stop_with_task(reader, workers[-1]))
    for worker in workers[:2]:
        signal_all(worker, signal.SIGKILL)
    workers += [reader.start("python3 worker.py"), reader.start("./worker")]
    reader.wait_for_keys("/queue/tasks/", 0)
    signal_all(workers[2], signal.SIGCONT)
    # The second message appears if its member has closed the session meanwhile.
    workers[2].expect("^too late: %s$|before the answer came$" % abandoned[2])

    def done():
        return [name for worker in workers for name in re.findall(r"^done (\S+)$", worker.read(), re.M)]

    wait_until("the other workers report the abandoned tasks", lambda: set(abandoned) <= set(done()))
    reader.kill_leader()
    reader.run(put.replace("0001", "last"))
    reader.wait_for_keys("/queue/results/last", 1)
    assert reader.run("quoralctl get /queue/results/ --prefix --print-value-only").split() == ["3"] * (TASKS + 1)
    assert len(done()) == len(set(done()))
