"""The programs in the guides, as they are printed, and in client/examples/recipes. The shell, Python and C versions run
side by side, and the test then causes the failures that they handle. Holders and workers are killed or stopped past
their leases, configurations are broken, and the cluster's leader dies."""

import base64
import contextlib
import json
import os
import pathlib
import re
import signal
import sqlite3

import pytest

from harness import manual, resources, support
from harness.support import wait_until
from services.world import POLL_S

GUIDES = pathlib.Path(support.ROOT, "docs", "guides")
RECIPES = pathlib.Path(support.ROOT, "client", "examples", "recipes")
SETUP, HEALTH = "Set up", "Register any program"
CACHE, PLAIN, SECURED = "Use a watch cache", "Use a SUB socket", "Subscribe with authentication"
APPLIED = "Wait until every instance has applied a change"
UNCHANGED = "Run a server and a client"
BUILD_LIBRARY = "./dev build release libquoral"
# The sections with code that this file runs.
SECTIONS = {
    "services.md": ["Python", "C", HEALTH],
    "zeromq_programs.md": ["A plain worker"],
    "subscribe.md": [CACHE, PLAIN, SECURED, "Distribute configuration", APPLIED],
    "coordination.md": ["Locks", "Leader election", "Shards", "Work queues"],
}
TESTED_ELSEWHERE = {
    "services.md": ["Secure the workers", "Go, curl and other languages",  # test_services_page.py
                    "Run a worker under systemd",  # deployment/test_systemd.py
                    "Find a slow worker"],  # test_service_stats.py
    "zeromq_programs.md": [UNCHANGED, "Secure them",  # test_services_page.py
                           "Connect your own sockets"],  # test_sockets.py
}
TASKS = 8
SHARDS = 64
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


def blocks(page, *headings):
    sections = dict(manual.sections(GUIDES / page))
    return [block for heading in headings for block in sections[heading]]


class Reader(manual.Newcomer):
    """A reader of the guides, with libquoral installed and the three members of docker/Procfile running."""

    def __init__(self, build):
        super().__init__(manual.SCRATCH, build.programs)
        self.environment.update(HOME=manual.SCRATCH)
        os.mkdir("build")  # the parts of a clone that the setup uses
        os.symlink(build.programs, "build/release")
        os.symlink(os.path.join(support.ROOT, "client"), "client")
        # The programs may exit during an election, so a busy machine must not cause one.
        lines = pathlib.Path(support.ROOT, "docker", "Procfile").read_text(encoding="utf-8").splitlines()
        self.members = {re.search(r"127\.0\.0\.1:\d+", line)[0]: self.start(
            line.split(": ", 1)[1] + " --heartbeat-interval=200 --election-timeout=3000") for line in lines}
        *commands, check = self.prepare("everyday.md", SETUP)
        for command in commands:
            if command not in ("./dev cluster", BUILD_LIBRARY):
                self.run(command)
        for member in self.members.values():
            member.expect(manual.SERVING)
        assert self.run(check) == "OK\n"

    def prepare(self, page, *headings):
        """Saves and builds the programs of these sections (by default, all), and returns their other commands."""
        commands = []
        for before, language, text in blocks(page, *(headings or SECTIONS[page])):
            if language == "sh":
                commands += filter(None, manual.commands(text))
            elif language not in ("text", "sql"):
                manual.save(FILE_NAME.match(text)[1], text)
                commands += re.findall(r"`(cc .*?)`", before)
        for command in commands:
            if command.startswith("cc "):
                self.run(command)
        return [command for command in commands if not command.startswith("cc ")]

    def recipe(self, name):
        """Copies and builds a recipe as its first comment says. Returns the command that runs it."""
        text = (RECIPES / name).read_text(encoding="utf-8")
        manual.save(name, text)
        indented = re.findall(r"^(?:#| \*| )   (?:QUORAL_\w+=\S+ )?(\S.*)", text, re.M)
        *builds, command = [line for line in indented if name in line or line.startswith("./")]
        for build in builds:
            self.run(build)
        return command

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
            status = self.run("QUORAL_ENDPOINTS=%s quoralctl endpoint status -w fields" % ",".join(self.members))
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


@pytest.mark.parametrize("page", SECTIONS)
def test_every_section_with_code_is_tested(page):
    assert set(dict(manual.sections(GUIDES / page))) == {*SECTIONS[page], *TESTED_ELSEWHERE.get(page, [])}


@manual.sandboxed
def test_library_builds_as_printed(build):
    """The other tests use the library that is already built."""
    if build.programs != os.path.join(support.ROOT, "build", "release"):
        support.skip("the guide is about build/release")
    assert BUILD_LIBRARY in manual.commands(blocks("everyday.md", SETUP)[2][2])
    manual.enter_sandbox()
    manual.put_layer_over(support.ROOT)
    os.chdir(support.ROOT)
    recreated = "build/release/CMakeFiles/pkgRedirects"  # CMake recreates this directory on every run
    try:
        os.rmdir(recreated)
        os.mkdir(recreated)
    except OSError as error:
        support.skip("overlays on tmpfs need Linux 6.6: %s" % error)
    manual.Newcomer().run(BUILD_LIBRARY)


def code(heading):
    return [text for _, _, text in blocks("subscribe.md", heading)]


def save_subscribers():
    manual.save("watch.py", code(CACHE)[0])
    manual.save("subscriber.py", code(PLAIN)[0])


@manual.sandboxed
def test_subscribers_get_the_keys_and_their_changes(reader):
    save_subscribers()
    programs = []
    for _, commands, output in (code(CACHE), code(PLAIN)):
        put, subscribe = manual.commands(commands)
        written = reader.run(put)
        programs.append(reader.start(subscribe))
        assert written + programs[-1].expect(r"^.*\n")[0] == output
    cache, plain = programs
    reader.run("quoralctl del /config/db")
    cache.expect("^5 b'/config/db' deleted$")
    plain.expect("^5 {}$")
    for value in ("small", "x" * 20000):  # the cache has to fetch the second
        reader.run("quoralctl put /config/db " + value)
        for program in (cache, plain):
            program.expect("/config/db.*'%s'" % value)


@manual.sandboxed
def test_subscribers_follow_a_secured_cluster(build):
    hosts = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
    manual.enter_sandbox(*hosts)
    save_subscribers()
    reader = manual.Newcomer(build.programs)
    # The variables of the local cluster are still set.
    reader.run(blocks("everyday.md", SETUP)[1][2].replace("$PWD/client", support.ROOT + "/client"))
    reader.run("quoralutl init " + ",".join(hosts))
    members = [reader.start(
        "quorald --join {1} --secret cluster.secret --name m{0} --data-dir {0} --listen-client-urls https://{0}:2379 "
        "--listen-peer-urls https://{0}:2380 --heartbeat-interval=200 --election-timeout=3000".format(
            host, ",".join(hosts))) for host in hosts]
    for member in members:
        member.expect(manual.SERVING)
    prepare, for_cache, lines, for_plain = code(SECURED)
    *commands, watch, subscribe = manual.commands(prepare + for_cache + for_plain)
    after = re.search("`(context =.*)`", blocks("subscribe.md", SECURED)[2][0])[1] + "\n"
    pathlib.Path("subscriber.py").write_text(code(PLAIN)[0].replace(after, after + lines), encoding="utf-8")
    for command in commands:
        reader.run(command)
    cache, plain = reader.start("env " + watch), reader.start(subscribe)
    for program, output in ((cache, "2 b'/config/db' b'10.0.0.5'\n"), (plain, "2 {'/config/db': '10.0.0.5'}\n")):
        assert program.expect(r"^.*/config/db.*\n")[0] == output

    as_root = "quoralctl --credentials root.creds "
    reader.run(as_root + "role revoke-permission reader /config/ --prefix")
    for _ in members:
        plain.expect("^permission denied")
    reader.run(as_root + "put /config/db missed")
    members[0].signal(signal.SIGTERM)  # the keys must come from another member
    members[0].wait()
    reader.run(as_root + "role grant-permission reader read /config/ --prefix")
    for program in (cache, plain):
        program.expect("/config/db.*missed")


@manual.sandboxed
def test_write_waits_until_the_shell_worker_has_applied_it(reader):
    put, output = code(APPLIED)
    reader.start(reader.recipe("applied.sh")).expect("registered$")
    pathlib.Path("new.json").write_text("new", encoding="utf-8")
    assert re.sub(r"revision \d+", "revision 48213", reader.run(put)) == output
    # The script rewrites the file every five seconds, so it is empty for a moment.
    assert '"Value" : "new"' in wait_until("the file has content", pathlib.Path("resize.conf").read_text)


@manual.sandboxed
def test_shell_worker_writes_to_all_shards(reader):
    start, show = reader.prepare("coordination.md", "Shards")
    # With an announced subscriber, a draining instance does not wait for its whole window.
    reader.start("quoralctl service watch resize --announce").expect("^fresh")
    worker = reader.start(start)
    wait_until("the worker has written to all shards", lambda: len(reader.keys("/resized/")) == SHARDS,
               3 * support.PATIENCE_S, POLL_S)
    assert len(re.findall(r"^\d+ .*$", reader.run(show), re.M)) == SHARDS
    worker.signal(signal.SIGTERM)
    worker.wait()
    assert not reader.keys("/services/resize/")


@manual.sandboxed
def test_configuration_is_followed_unless_it_is_broken(reader):
    (put,) = reader.prepare("subscribe.md", "Distribute configuration")
    follow, python, c = map(reader.recipe, ("config.sh", "config.py", "config.c"))
    manual.save("systemctl", "#!/bin/sh\necho reloaded with $(cat app.conf)\n")

    def expect_workers(count):
        for program in programs:
            program.expect(r"(applied:|reloaded with).*\b%d\b.*\b30$" % count)

    reader.run(put)
    programs = [reader.start(command) for command in (follow, python, c)]
    expect_workers(4)
    reader.run("quoralctl put /config/app 'workers= timeout_s=30'")
    for program in programs:
        program.expect("rejected")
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
    """A resource outside the store that refuses older tokens, with the statement from coordination.md."""

    def __init__(self):
        self.update = blocks("coordination.md", "Locks")[-1][2]
        self.store = sqlite3.connect(":memory:")
        resources.defer(self.store.close)
        self.store.execute("CREATE TABLE account (id, balance, token)")
        self.store.execute("INSERT INTO account VALUES (1, 0, 0)")

    def accepts(self, token):
        return self.store.execute(self.update.replace("57", token)).rowcount == 1


@manual.sandboxed
def test_stale_lock_holder_writes_nothing(reader):
    """Each holder is stopped until the next one has the lock. No invoice number is given twice."""
    reader.prepare("coordination.md", "Locks")
    python, c, shell = "python3 invoices.py", reader.recipe("invoices.c"), reader.recipe("invoices.sh")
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
    lead, observe = reader.prepare("coordination.md", "Leader election")
    c = reader.recipe("leader.c")
    manual.save("lead.sh", '#!/bin/bash\nwhile true; do echo "$HOSTNAME leads"; sleep 1; done\n')
    observer = reader.start(observe)
    first = reader.start("python3 leader.py a")
    first.expect("^a leads$")
    observer.expect("^a$")
    second = reader.start(c.replace("NAME", "b"))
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


def registration(reader, name):
    """Returns the value of an instance's key, and its lease."""
    (kv,) = json.loads(reader.run("quoralctl get /services/resize/%s -w json" % name))["kvs"]
    return json.loads(base64.b64decode(kv["value"])), kv["lease"]


@manual.sandboxed
def test_callers_get_answers_while_workers_join_drain_and_die(reader):
    python, python_caller, c, c_caller, http, show_http = reader.prepare("services.md", "Python", "C", HEALTH)
    *_, shell = reader.prepare("zeromq_programs.md", UNCHANGED, "A plain worker")
    watch, show = "quoralctl service watch resize", "quoralctl service list resize"
    watcher, callers = reader.start(watch), [reader.start(python_caller), reader.start(c_caller)]
    reader.start(http)
    listing = blocks("services.md", HEALTH)[-1][2]
    wait_until("the web server is listed", lambda: reader.run(show_http + " || true") == listing, interval=POLL_S)

    def expect_from_callers(pattern, times=1):
        for caller in callers:
            caller.seen = len(caller.read())
        for caller in callers * times:
            caller.expect(pattern)

    def reply_of(worker):
        return r"^worker (%s) finished job \d+$" % "|".join(map(str, descendants(worker.process.pid)))

    def start_worker(command):
        worker = reader.start(command)
        name, address = watcher.expect(r"^added (\S+) (\S+) ready").groups()
        expect_from_callers(reply_of(worker))
        assert "%s %s ready weight=1\n" % (name, address) in reader.run(show)
        return worker, name

    watcher.expect("^fresh")
    expect_from_callers("^quoral: not sent")
    reader.wait_for_keys("/subscribers/resize/", 2)

    # Each worker is found by all callers, registers again when it loses its lease, and exits after it has drained.
    for command, exit_code in ((shell, 128 + signal.SIGTERM), (python, 0), (c, 0)):
        worker, name = start_worker(command)
        value, lease = registration(reader, name)
        assert value["state"] == "ready"
        reader.run("quoralctl lease revoke %x" % lease)
        watcher.expect("^removed " + name)
        watcher.expect("^added %s .* ready" % name)
        expect_from_callers(reply_of(worker))
        worker.signal(signal.SIGTERM)
        watcher.expect("^changed %s .* draining" % name)
        assert worker.wait() == exit_code
        assert not reader.keys("/services/resize/")

    # The callers keep working while a dead worker is still listed, and when the cluster's leader dies.
    workers = [start_worker(command)[0] for command in (shell, python, c)]
    signal_all(workers[0], signal.SIGKILL)
    expect_from_callers(reply_of(workers[2]))
    workers[2].signal(signal.SIGINT)
    assert workers[2].wait() == 0
    reader.kill_leader()
    expect_from_callers(reply_of(workers[1]), 5)
    workers[1].signal(signal.SIGINT)
    assert workers[1].wait() == 0


def stop_with_task(reader, worker):
    """Stops the worker while it has claimed a task, and returns that task's name."""
    while True:
        name = worker.expect(r"^started (\S+)$")[1]
        stop_all(worker)
        if reader.keys("/queue/claims/" + name):
            return name
        signal_all(worker, signal.SIGCONT)


@manual.sandboxed
def test_tasks_of_failed_workers_are_done_once_by_others(reader):
    put, python, show = reader.prepare("coordination.md", "Work queues")
    shell, c = reader.recipe("queue_worker.sh"), reader.recipe("queue_worker.c")
    for i in range(1, TASKS + 1):
        reader.run(put.replace("0001", "%04d" % i))
    workers, abandoned = [], []
    for command in (shell, python, c):  # one at a time, so that each finds a task
        workers.append(reader.start(command))
        abandoned.append(stop_with_task(reader, workers[-1]))
    for worker in workers[:2]:
        signal_all(worker, signal.SIGKILL)
    workers += [reader.start(python), reader.start(c)]
    reader.wait_for_keys("/queue/tasks/", 0)
    signal_all(workers[2], signal.SIGCONT)
    # The second message appears if its member has closed the session meanwhile.
    workers[2].expect("^lost the claim on %s$|^request failed: .*the connection was lost before" % abandoned[2])

    def done():
        return [name for worker in workers for name in re.findall(r"^done (\S+)$", worker.read(), re.M)]

    wait_until("the other workers report the abandoned tasks", lambda: set(abandoned) <= set(done()))
    reader.kill_leader()
    reader.run(put.replace("0001", "last"))
    reader.wait_for_keys("/queue/results/last", 1)
    assert reader.run("quoralctl get /queue/results/ --prefix --print-value-only").split() == ["3"] * (TASKS + 1)
    assert reader.run(show) == blocks("coordination.md", "Work queues")[-1][2]
    assert len(done()) == len(set(done()))
