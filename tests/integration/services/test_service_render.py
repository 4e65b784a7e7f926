"""Debian's HAProxy and nginx, whose configuration `quoralctl service render` writes, as docs/services.md has it: no
request fails while instances drain, go and come, and none gets to an instance that has drained.

    service_render.py --server build/release/quorald --programs build/release

All of it happens in a world of its own, with ports, /etc and /run that nobody else sees.
"""

import glob
import http.client
import http.server
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
import urllib.request

from deployment import test_readme as readme
from harness import support
from harness.native_cluster import NativeCluster
from harness.program import Program

PAGE = os.path.join(support.ROOT, "docs", "services.md")
PROXIES = {"haproxy": 8080, "nginx": 8081}
INSTANCES = {"w%d" % i: 9000 + i for i in range(1, 5)}
THREADS = 3  # for each proxy
ANSWER_S = 0.005
LATE_S = 0.5  # for which an instance that has drained still listens, to see whether somebody comes
# What systemd does with the units of Debian's packages: how they start, and `systemctl reload`.
STARTS = ["haproxy -Ws -f /etc/haproxy/haproxy.cfg -p /run/haproxy.pid -S /run/haproxy-master.sock",
          "nginx -g 'daemon off;'"]
SYSTEMCTL = r"""#!/bin/sh -e
export CONFIG=/etc/haproxy/haproxy.cfg EXTRAOPTS="-S /run/haproxy-master.sock" MAINPID=$(cat /run/$2.pid)
sed -n 's/^ExecReload=//p' "/lib/systemd/system/$2.service" | while read -r line; do eval "$line"; done
"""


# ---- an instance ----


class Answer(http.server.BaseHTTPRequestHandler):
    """Says who answers."""

    count = 0

    def do_GET(self):
        Answer.count += 1
        time.sleep(ANSWER_S)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.server.name.encode())

    def log_message(self, *_):
        pass


def work(name, port):
    """Until SIGTERM, which comes when it has drained."""
    http.server.ThreadingHTTPServer.request_queue_size = 100
    server = http.server.ThreadingHTTPServer(("127.0.0.1", port), Answer)
    server.name = name
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    threading.Thread(target=server.serve_forever, daemon=True).start()
    signal.sigwait([signal.SIGTERM])
    before = Answer.count
    time.sleep(LATE_S)
    print("answered %d, late %d" % (before, Answer.count - before), flush=True)


# ---- those who ask ----


class Clients:
    """Requests through both proxies, one connection each, all the time."""

    def __init__(self):
        self.answers = {proxy: {} for proxy in PROXIES}
        self.failures = []
        self.is_over = False
        self.threads = [threading.Thread(target=self.ask, args=[proxy], daemon=True)
                        for proxy in PROXIES for _ in range(THREADS)]
        for thread in self.threads:
            thread.start()

    def ask(self, proxy):
        while not self.is_over:
            connection = http.client.HTTPConnection("127.0.0.1", PROXIES[proxy], timeout=20)
            try:
                connection.request("GET", "/", headers={"Connection": "close"})
                answer = connection.getresponse()
                name = answer.read().decode()
                if answer.status != 200:
                    self.failures.append("%s: %d %s" % (proxy, answer.status, name))
                self.answers[proxy][name] = self.answers[proxy].get(name, 0) + 1
            except (OSError, http.client.HTTPException) as e:
                self.failures.append("%s: %r" % (proxy, e))
            connection.close()

    def wait_for(self, names):
        """Until each of them has answered again through each proxy."""
        before = {proxy: dict(answers) for proxy, answers in self.answers.items()}
        NativeCluster.wait("%s answer through all proxies" % sorted(names), lambda: self.failures or all(
            answers.get(name, 0) > before[proxy].get(name, 0)
            for proxy, answers in self.answers.items() for name in names))
        self.check()

    def check(self):
        if self.failures:
            support.fail("%d requests failed, first %s" % (len(self.failures), self.failures[:3]))

    def end(self):
        self.is_over = True
        for thread in self.threads:
            thread.join()
        self.check()
        return {proxy: sum(answers.values()) for proxy, answers in self.answers.items()}


# ---- the world ----


def furnish_world():
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for directory in (readme.LAYERS, "/run", "/var/log"):
        subprocess.run(["mount", "-t", "tmpfs", "render", directory], check=True)
    for directory in ("/run/haproxy", "/var/log/nginx"):
        os.mkdir(directory)
    readme.put_layer_over("/etc")
    programs = os.path.join(readme.LAYERS, "bin")
    os.mkdir(programs)
    with open(os.path.join(programs, "systemctl"), "w", encoding="utf-8") as file:
        file.write(SYSTEMCTL)
        os.chmod(file.name, 0o755)
    os.environ["PATH"] = programs + ":" + os.environ["PATH"]


def follow_page():
    """Saves its templates under the names that it gives them; returns its commands."""
    blocks = dict(readme.sections(PAGE))["Proxies"]
    for before, language, text in blocks:
        if language != "sh":
            with open(re.findall(r"`(/\S+\.tmpl)`", before)[-1], "w", encoding="utf-8") as file:
                file.write(text)
    return [command for _, language, text in blocks if language == "sh" for command in readme.commands(text)]


class World:
    """One member, two proxies, and instances that come and go."""

    def __init__(self, options):
        os.environ["PATH"] = os.path.abspath(options.programs) + ":" + os.environ["PATH"]
        os.environ["ETCDCTL_ENDPOINTS"] = "127.0.0.1:2379"
        for name in support.NATIVE_OFF:
            os.environ.pop(name, None)
        self.member = self.run("quorald --data-dir /dev/shm/data")
        self.member.expect(readme.SERVING)
        self.proxies = [self.run(command) for command in STARTS]
        self.workers = {}
        self.come(INSTANCES)
        self.renderers = [self.run(command) for command in follow_page()]
        NativeCluster.wait("all proxies have their first file", lambda: all(map(self.answers, PROXIES.values())))

    @staticmethod
    def run(command):
        return Program("bash", "-c", "exec 2>&1; exec " + command)

    @staticmethod
    def answers(port):
        try:
            with urllib.request.urlopen("http://127.0.0.1:%d" % port, timeout=5) as answer:
                return answer.status == 200
        except OSError:
            return False

    def come(self, names):
        for name in names:
            port = INSTANCES[name]
            self.workers[name] = self.run(
                "quoralctl service run --name resize --instance %s --addr 127.0.0.1:%d --drain 60s "
                "-- %s %s --work %s %d" % (name, port, sys.executable, os.path.abspath(__file__), name, port))
        for name in names:
            self.workers[name].expect("^%s registered$" % name)

    def go(self, names):
        """They drain; who still gets a request after that has been left too early by Quoral, or too late by a proxy."""
        for name in names:
            self.workers[name].signal(signal.SIGTERM)
        for name in names:
            self.workers[name].wait()
            if self.workers[name].expect(r"^answered \d+, late (\d+)$").group(1) != "0":
                support.fail("%s got requests after it had drained" % name)

    def end(self):
        for program in self.renderers:
            program.signal(signal.SIGTERM)
        for program in self.renderers:
            if program.wait() != 0:
                support.fail("service render ended with an error:\n" + program.text)


# ---- what goes wrong ----


def ctl(*arguments):
    return subprocess.run(["quoralctl", *arguments], check=True, stdout=subprocess.PIPE, text=True).stdout


def put(name, address="127.0.0.1:1", lease="0", **more):
    """An instance, as etcd's clients write it."""
    ctl("put", "/services/files/" + name, json.dumps({"address": address, **more}), "--lease=" + lease)


def check_failures(world):
    """A file is never less than whole, and what fails is tried again."""
    os.chdir(readme.LAYERS)
    with open("names.tmpl", "w", encoding="utf-8") as file:
        file.write("{{#service files}}{{name}}={{port}}{{#state suspect}}?{{/state}} {{/service}}"
                   "{{^service files}}nobody{{/service}}")
    renderer = world.run("quoralctl service render names.tmpl names --at-most-every 100ms --settle 0s "
                         "--check 'test ! -e refuse && grep -q . $NEW' -- sh -c 'cat names; echo; test ! -e fail'")
    renderer.expect("^nobody$")
    put("x", lease=ctl("lease", "grant", "6").split()[1], suspect_ms=120000)
    renderer.expect("^x=1 $")
    renderer.expect("^x=1[?] $")  # it has expired, and has asked to stay as a suspect
    if ctl("service", "render", "--once", "names.tmpl", "-") != "x=1? ":
        support.fail("--once does not print the suspect")
    put("a")
    renderer.expect("^a=1 $")  # the successor replaces the suspect one TTL after its expiry
    put("evil", "10.0.0.1:80; include /etc/shadow;")
    renderer.expect('^Warning: files/evil is left out: its address has no usable port: "10.0.0.1:80; include /etc.*"$')
    for obstacle, told in (("refuse", "the check refuses the new file, the old one stays: exit status 1"),
                           ("fail", "sh: exit status 1")):
        with open(obstacle, "x", encoding="utf-8"):
            put(obstacle)
        renderer.expect("^Warning: %s$" % told)
        os.unlink(obstacle)
        renderer.expect("^a=1 .*%s=1" % obstacle)
    once = ["service", "render", "--once", "names.tmpl"]
    printed = ctl(*once, "-")
    if printed != "a=1 fail=1 refuse=1 ":
        support.fail("--once prints %r" % printed)
    ctl(*once, "names", "--", "false")  # the file is the same, so that does not run
    world.member.process.kill()
    renderer.expect("^not connected: ")
    renderer.signal(signal.SIGTERM)
    with open("names", encoding="utf-8") as file:
        if renderer.wait() != 0 or file.read() != printed or glob.glob(".names*"):
            support.fail("without a member the file does not stay as it is:\n" + renderer.text)


def main():
    if sys.argv[1] == "--work":
        return work(sys.argv[2], int(sys.argv[3]))
    parser = support.arguments(__doc__.split("\n\n", maxsplit=1)[0])
    parser.add_argument("--programs", required=True, help="the build directory")
    parser.add_argument("--rounds", type=int, default=1, help="in each, half of the instances are restarted")
    parser.add_argument("--inside", action="store_true", help="this process is in a world of its own already")
    options = support.parse(parser)
    if os.geteuid() != 0 or not shutil.which("haproxy") or not shutil.which("nginx"):
        support.skip("needs root, haproxy and nginx")
    if not options.inside:
        readme.enter_world()
    furnish_world()
    world = World(options)
    begin = time.monotonic()
    clients = Clients()
    clients.wait_for(INSTANCES)
    names = sorted(INSTANCES)
    for i in range(options.rounds):
        batch = names[i % 2::2]
        world.go(batch)
        world.come(batch)
        clients.wait_for(INSTANCES)
    world.end()
    counts = clients.end()
    took = time.monotonic() - begin
    check_failures(world)
    through = " and ".join("%d through %s" % (n, proxy) for proxy, n in counts.items())
    support.count("proxies: %s requests in %.0f s with %d restarts of instances, 0 failed" % (
        through, took, 2 * options.rounds))
    return 0


if __name__ == "__main__":
    sys.exit(main())
