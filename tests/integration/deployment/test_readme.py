"""The README, followed from its first line to its last as a newcomer does: its commands are run as they stand there, its programs
are saved, compiled and started, and what it says comes out. Its workers and those who look for them run side by side.

    readme.py --server build/release/quorald --programs build/release

All that happens in a world of its own: processes, a network, so that the README's ports are free, and a layer over
the checkout and the home directory, so that whatever is written is gone at the end.
"""

import base64
import fcntl
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import time

from harness import support
from harness.program import Program

README = os.path.join(support.ROOT, "README.md")
LAYERS = "/dev/shm"  # where everything goes that is written
LINES_MAX = 12  # of a worker, and of a program that looks for one
SERVING = "ready to serve client requests"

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


# ---- a world of its own ----


def enter_world():
    """Replaces this process by one that the arguments below lead to main()."""
    unshare = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    if os.geteuid() != 0:
        unshare.append("--map-root-user")
    tried = subprocess.run([*unshare, "true"], stderr=subprocess.PIPE, text=True, check=False)
    if tried.returncode != 0:
        support.skip("no namespaces here: " + tried.stderr.strip())
    os.execvp("unshare", [*unshare, sys.executable, *sys.argv, "--inside"])


def put_layer_over(directory):
    layer = os.path.join(LAYERS, directory.strip("/").replace("/", "-"))
    for part in ("/new", "/work"):
        os.makedirs(layer + part)
    options = "userxattr,lowerdir=%s,upperdir=%s/new,workdir=%s/work" % (directory, layer, layer)
    done = subprocess.run(["mount", "-t", "overlay", "readme", directory, "-o", options], stderr=subprocess.PIPE, text=True,
                          check=False)
    if done.returncode != 0:
        support.skip("no layer over %s here: %s" % (directory, done.stderr.strip()))


def furnish_world():
    """The addresses that the README names; layers over the directories that it writes to."""
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for host in "123":
        subprocess.run(["ip", "address", "add", "10.0.0.%s/24" % host, "dev", "lo"], check=True)
    subprocess.run(["mount", "-t", "tmpfs", "readme", LAYERS], check=True)
    put_layer_over(support.ROOT)
    put_layer_over(os.path.expanduser("~"))
    os.chdir(support.ROOT)
    made_anew = "build/release/CMakeFiles/pkgRedirects"  # by CMake, each time
    try:
        os.rmdir(made_anew)
        os.mkdir(made_anew)
    except OSError as e:
        support.skip("layers over memory need Linux 6.6: %s" % e)


# ---- who follows the README ----


def sections(page=README):
    """Those with code: (heading, [(the text before it, language, code) of each piece])."""
    with open(page, encoding="utf-8") as text:
        parts = re.split("^## (.*)\n", text.read(), flags=re.M)[1:]
    for heading, text in zip(parts[0::2], parts[1::2]):
        pieces = re.split("^ *```(.*)\n", text, flags=re.M)  # text, language, code, nothing, text, …
        if len(pieces) > 1:
            yield heading, list(zip(pieces[0::4], pieces[1::4], pieces[2::4]))


def commands(text):
    """Those of a block, without their comments."""
    lines = text.replace("\\\n", "").splitlines()
    return [re.sub(r"\s+", " ", re.sub(r"\s+# .*", "", line)).strip() for line in lines]


class Newcomer:
    """Types what the README says. What is exported in one terminal is in all."""

    def __init__(self):
        path = os.path.dirname(sys.executable) + ":" + os.environ["PATH"]  # Debian's Python has the modules
        for name in support.NATIVE_OFF:
            os.environ.pop(name, None)
        self.environment = dict(os.environ, PATH=path, TMPDIR=LAYERS, PYTHONUNBUFFERED="1", ETCDCTL_COMMAND_TIMEOUT="60s")
        self.running = {}
        self.typed = set()

    def run(self, command, typed=""):
        """To its end; returns what it prints."""
        self.typed.add(command)
        out, keep = os.pipe()
        script = '%s\ncode=$?; env -0 >&%d; exit $code' % (command, keep)
        done = subprocess.run(["bash", "-c", script], input=typed, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              env=self.environment, pass_fds=[keep], timeout=120, check=False)
        os.close(keep)
        with open(out, encoding="utf-8") as variables:
            self.environment = dict(v.split("=", 1) for v in variables.read().split("\0") if v)
        if done.returncode != 0 or not re.search(PRINTS.get(command, ""), done.stdout, re.M):
            support.fail("%s\nended with %d and printed\n%s" % (command, done.returncode, done.stdout))
        return done.stdout

    def start(self, command):
        """One that goes on, in a terminal of its own."""
        self.typed.add(command)
        program = Program("bash", "-c", "exec 2>&1; exec " + command, **self.environment)
        fcntl.fcntl(program.process.stdout, fcntl.F_SETPIPE_SZ, 1 << 20)  # nobody reads its log for a while
        program.name = command
        self.running[command] = program
        return program

    def stop(self, command):
        """Ctrl-C."""
        program = self.running.pop(command)
        program.signal(signal.SIGINT)
        program.wait()

    def follow(self, text):
        """A block of commands, one after the other. What goes on is ended behind it, but for the cluster."""
        for command in commands(text):
            if command in LEFT_OUT:
                self.typed.add(command)
                print("left out: %s (%s)" % (command, LEFT_OUT[command]))
            elif command not in STAYS:
                self.run(command, TYPED.get(command, ""))
            else:
                program = self.start(command)
                while command in MEANWHILE and not re.search(STAYS[command], program.read(), re.M):
                    self.run(MEANWHILE[command])
                program.expect(STAYS[command], 120)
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


SPECIAL = {"A worker and its discovery": follow_services, "On machines of its own": follow_machines}


def main():
    parser = support.arguments(__doc__.split("\n\n", maxsplit=1)[0])
    parser.add_argument("--programs", required=True, help="the build directory")
    parser.add_argument("--inside", action="store_true", help="this process is in a world of its own already")
    options = support.parse(parser)
    if os.path.abspath(options.programs) != os.path.join(support.ROOT, "build", "release"):
        support.skip("the README is about build/release")
    if not options.inside:
        enter_world()
    furnish_world()
    newcomer = Newcomer()
    count = 0
    for heading, blocks in sections():
        begin = time.monotonic()
        SPECIAL.get(heading, follow_all)(newcomer, blocks)
        print("%s: %.0f s" % (heading, time.monotonic() - begin), flush=True)
        count += len(blocks)
    for command in {**LEFT_OUT, **STAYS, **MEANWHILE, **TYPED, **PRINTS}:
        if command not in newcomer.typed:
            support.fail("the README does not say any more: " + command)
    support.count("README: %d pieces of code do what it says" % count)


if __name__ == "__main__":
    sys.exit(main())
