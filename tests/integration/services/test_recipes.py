"""docs/recipes.md as it is printed: its programs are saved, built and started, those for the shell, Python and C side
by side. Then what each recipe is about happens: holders and workers are killed, or stopped past their leases,
configurations are broken, a member dies.

    recipes.py --server build/release/quorald --programs build/release

All of it happens in a world of its own, where the members have the page's ports.
"""

import os
import re
import signal
import sqlite3
import subprocess
import sys
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

from deployment import test_readme as readme
from harness import support
from harness.cluster_load import until

PAGE = os.path.join(support.ROOT, "docs", "recipes.md")
LOCKS_PAGE = os.path.join(support.ROOT, "docs", "locks.md")
EXAMPLES = os.path.join(support.ROOT, "client", "examples")
WAIT_S = 60  # for what takes ten seconds on an idle machine
TASKS = 12
NAMED = re.compile(r"(?:#!.*\n)?(?:#|/\*) (\w+\.(?:sh|py|c))\b")


def descendants(pid):
    """The process and all that it has started."""
    found = [pid]
    for process in found:
        try:
            with open("/proc/%d/task/%d/children" % (process, process), encoding="utf-8") as children:
                found += map(int, children.read().split())
        except FileNotFoundError:
            pass  # it has just ended
    return found


def signal_all(program, number):
    """To a program as it runs: with `quoralctl lock` and what that runs."""
    for pid in descendants(program.process.pid):
        try:
            os.kill(pid, number)
        except ProcessLookupError:
            pass


class World:
    """The members, and who follows the page."""

    def __init__(self, newcomer):
        self.newcomer = newcomer
        self.commands = {}  # of each section, those that are typed
        self.ready = threading.Barrier(6)  # the recipes, and who kills a member
        self.is_member_dead = threading.Event()

    def start_members(self):
        with open(os.path.join(support.ROOT, "docker", "Procfile"), encoding="utf-8") as procfile:
            members = [self.newcomer.start(line.split(": ", 1)[1].strip()) for line in procfile if ": quorald" in line]
        for member in members:
            member.expect(readme.SERVING)

    def save_all(self):
        """The page's programs, built as it says."""
        with open(PAGE, encoding="utf-8") as page:
            build = re.search(r"`(cc app.c -o app .*)`", page.read()).group(1)
        count = 0
        for heading, blocks in readme.sections(PAGE):
            typed = self.commands[heading] = []
            for before, language, text in blocks:
                count += 1
                named = NAMED.match(text)
                if language == "sh":
                    typed += [command for command in readme.commands(text) if command]
                elif named:
                    with open(named[1], "x", encoding="utf-8") as out:
                        out.write(text)
                        os.fchmod(out.fileno(), 0o755)
                else:
                    check_excerpt(before, text)
                if named and language == "c":
                    self.newcomer.run(build.replace("app", named[1].removesuffix(".c")))
        return count

    def run(self, command):
        """From any thread."""
        environment = dict(self.newcomer.environment, ETCDCTL_COMMAND_TIMEOUT="%ds" % WAIT_S)
        return subprocess.run(["bash", "-c", command], env=environment, stdout=subprocess.PIPE, text=True,
                              timeout=WAIT_S, check=True).stdout

    def first(self, name):
        """The key of who is first in the line for a lock; "" if nobody is."""
        return self.run("quoralctl get %s/ --prefix --keys-only --sort-by=CREATE --limit=1" % name).strip()

    def revoke(self, name):
        """The lease of who is first in the line for a lock."""
        self.run("quoralctl lease revoke " + self.first(name).rpartition("/")[2])

    def wait_for_death(self):
        """This recipe has shown the rest. No time limits the wait for the others: one that fails ends the process."""
        self.ready.wait()
        self.is_member_dead.wait(WAIT_S)

    def kill_leader(self):
        self.ready.wait()
        status = self.run("quoralctl endpoint status -w fields")
        leaders = re.findall(
            r'"MemberID" : (\d+)(?:.*\n)*?"Leader" : (\d+)(?:.*\n)*?"Endpoint" : "127.0.0.1:(\d+)"', status)
        port = next(port for member, leader, port in leaders if member == leader)
        member = next(p for c, p in self.newcomer.running.items() if "listen-client-urls http://127.0.0.1:" + port in c)
        member.signal(signal.SIGKILL)
        member.wait()
        self.is_member_dead.set()


def check_excerpt(before, text):
    """The heart of an example that is built with all others."""
    name = re.findall(r"`client/examples/(\w+\.c)`", before)[-1]
    with open(os.path.join(EXAMPLES, name), encoding="utf-8") as example:
        if text not in example.read():
            support.fail("%s has not any more what the page shows of it" % name)


# ---- the recipes ----


def follow_configuration(world, start, typed):
    """What is broken is not put in force, and what changed while a program was away it finds."""
    put, follow = typed
    with open("systemctl", "x", encoding="utf-8") as reload:  # the page reloads a service of systemd
        reload.write("#!/bin/sh\necho reloaded with $(cat app.conf)\n")
        os.fchmod(reload.fileno(), 0o755)
    world.run(put)
    programs = [start(command) for command in (follow, "python3 app.py", "./app")]
    for program in programs:
        program.expect(r"(in force:|reloaded with).*\b4\b.*\b30$")
    world.run("quoralctl put /config/app 'workers= timeout_s=30'")
    for program in programs:
        program.expect(r"not put in force")
    for program in programs:
        program.signal(signal.SIGSTOP)
    world.run("quoralctl put /config/app 'workers=5 timeout_s=30'")
    world.run("quoralctl put /config/app 'workers=6 timeout_s=30'")
    programs[0].signal(signal.SIGKILL)
    programs[0] = start(follow)
    for program in programs[1:]:
        program.signal(signal.SIGCONT)
    for program in programs:
        program.expect(r"(in force:|reloaded with).*\b6\b.*\b30$")
    world.wait_for_death()
    world.run("quoralctl put /config/app 'workers=7 timeout_s=30'")
    for program in programs:
        program.expect(r"(in force:|reloaded with).*\b7\b.*\b30$")


class Account:
    """A resource outside the store, which refuses older tokens as docs/locks.md says."""

    def __init__(self):
        with open(LOCKS_PAGE, encoding="utf-8") as page:
            self.update = re.search(r"```sql\n(.*?)```", page.read(), re.S).group(1)
        self.store = sqlite3.connect(":memory:", check_same_thread=False)
        self.store.execute("CREATE TABLE account (id, balance, token)")
        self.store.execute("INSERT INTO account VALUES (1, 0, 0)")

    def accepts(self, token):
        return self.store.execute(self.update.replace("57", token)).rowcount == 1


def follow_locks(world, start, typed):
    """Each holder is stopped until another one has the lock, and writes nothing any more. No invoice is there twice."""
    commands = ["python3 invoices.py", "./invoices", *typed]
    account, tokens = Account(), []
    holder = start(commands[0])
    programs = [holder]
    tokens.append(holder.expect(r"^token (\d+)$").group(1))
    for i, command in enumerate([*commands[1:], commands[0]]):
        following = start(command)
        programs.append(following)
        holder.expect(r"^invoice \d+$")
        signal_all(holder, signal.SIGSTOP)
        if i > 0:  # the first one is waited for, the others cannot know of it by the time that has passed
            world.revoke("invoices")
        tokens.append(following.expect(r"^token (\d+)$", WAIT_S).group(1))
        following.expect(r"^invoice \d+$")
        if not account.accepts(tokens[-1]) or account.accepts(tokens[-2]):
            support.fail("the account does not refuse who is late: tokens %s" % tokens)
        signal_all(holder, signal.SIGCONT)
        if holder.wait() == 0:
            support.fail("%s does not say that it has lost the lock" % holder.name)
        holder = following
    following, key = start(commands[1]), world.first("invoices")
    holder.signal(signal.SIGINT)  # it gives the lock up
    holder.wait()
    if world.first("invoices") == key:
        support.fail("who ends in order keeps the lock for the time of its lease")
    following.expect(r"^invoice \d+$")
    world.wait_for_death()
    following.signal(signal.SIGKILL)  # if it has not ended because it does not know what it has written
    following.wait()
    if world.run("quoralctl get invoices/ --prefix --keys-only").strip():
        world.revoke("invoices")
    programs += [following, start(commands[0])]
    programs[-1].expect(r"^invoice \d+$")
    numbers = [int(n) for program in programs for n in re.findall(r"^invoice (\d+)$", program.read(), re.M)]
    if len(numbers) != len(set(numbers)):
        support.fail("an invoice is there twice: %s" % sorted(numbers))


def follow_leaders(world, start, typed):
    """Leaders die, and the next one leads; one that has lost the lead is ended."""
    lead, observe = typed
    observer = start(observe)
    first = start("python3 leader.py a")
    first.expect("^a leads$")
    observer.expect("^a$")
    second = start("./leader b")
    second.expect("^a leads$")
    third = start(lead)
    until("there are three", lambda: len(world.run("quoralctl get leader/ --prefix --keys-only").split()) == 3)
    first.signal(signal.SIGKILL)
    second.expect("^b leads$", WAIT_S)
    observer.expect("^b$")
    second.signal(signal.SIGKILL)
    world.revoke("leader")
    name = third.expect("^(.*) leads$").group(1)
    observer.expect("^%s$" % re.escape(name))
    fourth = start("python3 leader.py d")
    fourth.expect("^%s leads$" % re.escape(name))
    processes = descendants(third.process.pid)[:2]  # nobody takes note of the end of the rest
    world.revoke("leader")
    fourth.expect("^d leads$")
    if third.wait() == 0 or any(os.path.exists("/proc/%d" % pid) for pid in processes):
        support.fail("a leader that has lost the lead goes on")
    world.wait_for_death()
    fourth.seen = len(fourth.read())
    fourth.expect("^d leads$")


def follow_services(world, start, typed):
    """Callers have an answer all the time, whoever dies or drains."""
    (register,) = typed
    shell, python = start(register), start("python3 hello.py")
    plain = start("python3 -m http.server --bind 127.0.0.1 7002")
    c = start("example_worker $QUORAL hello http://127.0.0.1:7002")
    until("three are there", lambda: world.run("quoralctl service list hello").count(" ready ") == 3)
    callers = [start("python3 ask.py"), start("./ask")]
    for caller in callers:
        caller.expect("(?s)hello from Python.*HTML" if caller is callers[0] else "HTTP/1.0 200 OK")
    signal_all(shell, signal.SIGKILL)
    for caller in callers:
        seen = len(caller.read())
        until("there are more answers", lambda: caller.read().count("\n", seen) > 5)
    world.run("./ask.sh")
    c.signal(signal.SIGTERM)
    if c.wait() != 0:
        support.fail("example_worker does not end in order")
    plain.signal(signal.SIGKILL)  # nobody chooses it any more
    world.wait_for_death()
    world.run("./ask.sh")
    for caller in callers:
        seen = len(caller.read())
        until("there are more answers", lambda: caller.read().count("\n", seen) > 5)
    python.signal(signal.SIGTERM)
    if python.wait() != 0:
        support.fail("hello.py does not end in order")


def stop_with_task(world, worker):
    """Returns the task that it has in hand."""
    while True:
        name = worker.expect(r"^begins (\S+)$").group(1)
        signal_all(worker, signal.SIGSTOP)
        if world.run("quoralctl get /queue/claims/%s --keys-only" % name).strip():
            return name
        signal_all(worker, signal.SIGCONT)


def follow_queues(world, start, typed):
    """Two workers are killed with a task in hand, one is stopped: others do their tasks, and no result comes twice."""
    put, run = typed
    for i in range(1, TASKS + 1):
        world.run(put.replace("0001", "%04d" % i))
    workers, in_hand = [], []
    for command in (run, "python3 worker.py", "./worker"):  # one after the other, so that each finds a task
        workers.append(start(command))
        in_hand.append(stop_with_task(world, workers[-1]))
    for worker in workers[:2]:
        signal_all(worker, signal.SIGKILL)
    others = [start("python3 worker.py"), start("./worker")]
    until("all tasks are done",
          lambda: not world.run("quoralctl get /queue/tasks/ --prefix --keys-only").strip(), WAIT_S)
    signal_all(workers[2], signal.SIGCONT)
    workers[2].expect("^too late: %s$|before the answer came$" % in_hand[2])  # if its member has not given it up
    world.wait_for_death()
    world.run(put.replace("0001", "last"))
    until("the last task is done", lambda: world.run("quoralctl get /queue/results/last --print-value-only"), WAIT_S)
    results = world.run("quoralctl get /queue/results/ --prefix --print-value-only").split()
    if results != ["3"] * (TASKS + 1):
        support.fail("the results are %s" % results)
    done = [name for worker in workers + others for name in re.findall(r"^done (\S+)$", worker.read(), re.M)]
    if len(done) != len(set(done)) or not set(in_hand) <= set(done):
        support.fail("done: %s, after %s died or were stopped" % (done, in_hand))


RECIPES = {
    "Configuration": follow_configuration,
    "Locks": follow_locks,
    "Leaders": follow_leaders,
    "Services": follow_services,
    "Work queues": follow_queues,
}


def follow(world, heading):
    """One recipe, on a thread of its own. All that runs ends with this process, the first of its namespace."""
    begin = time.monotonic()
    try:
        RECIPES[heading](world, world.newcomer.start, world.commands[heading])
    except BaseException:  # the others would go on for long
        traceback.print_exc()
        sys.stdout.flush()
        os._exit(1)
    print("%s: %.0f s" % (heading, time.monotonic() - begin), flush=True)


def furnish_world(options):
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["mount", "-t", "tmpfs", "recipes", readme.LAYERS], check=True)
    programs = os.path.abspath(options.programs)
    os.chdir(readme.LAYERS)
    subprocess.run(["cmake", "--install", programs, "--component", "client", "--prefix", "installed"], check=True,
                   stdout=subprocess.DEVNULL)
    os.environ.update(PATH=":".join([programs, programs + "/client/examples", os.environ["PATH"]]),
                      PKG_CONFIG_PATH=os.getcwd() + "/installed/lib/pkgconfig", PYTHONDONTWRITEBYTECODE="1",
                      PYTHONPATH=os.path.join(support.ROOT, "client", "python", "src"))


def main():
    parser = support.arguments(__doc__.split("\n\n", maxsplit=1)[0])
    parser.add_argument("--programs", required=True, help="the build directory")
    parser.add_argument("--inside", action="store_true", help="this process is in a world of its own already")
    options = support.parse(parser)
    if not options.inside:
        readme.enter_world()
    furnish_world(options)
    newcomer = readme.Newcomer()
    newcomer.environment["PATH"] = readme.LAYERS + ":" + newcomer.environment["PATH"]  # first: what the test plays
    world = World(newcomer)
    world.start_members()
    count = world.save_all()
    for command in world.commands["What they need"]:
        world.newcomer.run(command)
    with ThreadPoolExecutor() as threads:
        recipes = [threads.submit(follow, world, heading) for heading in RECIPES]
        world.kill_leader()
        for recipe in recipes:
            recipe.result()
    support.count("recipes.md: %d pieces of code do what it says" % count)


if __name__ == "__main__":
    sys.exit(main())
