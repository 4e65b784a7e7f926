"""Strangers find services: dig, resolvers that forward the zone, curl, Python, nginx and Prometheus. All in a network
of the test's own, where the machine's resolver cannot be reached.

    find_services.py --server build/release/quorald
"""

import http.server
import json
import os
import re
import shutil
import socket
import subprocess
import threading
import time

from harness import netns
from harness import support

CHECKS = [0]
WAIT_S = support.PATIENCE_S
DNS = "127.0.0.1:8053"  # as docs/discovery.md has it
DNSMASQ, UNBOUND = "127.0.0.1", "127.0.0.2"
HOSTS = ["127.0.1.1", "127.0.1.2"]
PORT = 8080
PROGRAMS = {"dig": "bind9-dnsutils", "dnsmasq": "dnsmasq-base", "unbound": "unbound", "curl": "curl",
            "nginx": "nginx-light", "promtool": "prometheus", "ip": "iproute2"}


def until(what, condition):
    """The condition's first result that says yes."""
    end = time.monotonic() + WAIT_S
    while True:
        result = condition()
        if result:
            CHECKS[0] += 1
            return result
        if time.monotonic() > end:
            support.fail("not within %d s: %s" % (WAIT_S, what))


def check(what, condition, found):
    CHECKS[0] += 1
    if not condition:
        support.fail("%s: %s" % (what, found))


def output(*command, **more):
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False, **more).stdout


def examples(language):
    """The blocks of a language in the page about this."""
    with open(os.path.join(support.ROOT, "docs", "discovery.md"), encoding="utf-8") as page:
        parts = page.read().split("```")
    return [part.partition("\n")[2] for part in parts[1::2] if part.partition("\n")[0] == language]


class World:
    def __init__(self, server, directory):
        self.directory = directory
        self.bin = os.path.dirname(server)
        self.processes = []
        self.server = support.Server(server, directory + "/data", extra=["--listen-dns=" + DNS, "--dns-ttl=1s"])
        self.environment = dict(os.environ, PATH=self.bin + ":" + os.environ["PATH"],
                                ETCDCTL_ENDPOINTS=self.server.target)

    def ctl(self, *words):
        out = subprocess.run(["quoralctl", *words], env=self.environment, stdout=subprocess.PIPE,
                             stderr=subprocess.STDOUT, text=True, check=False)
        check("quoralctl " + words[0], out.returncode == 0, out.stdout)
        return out.stdout

    def put(self, instance, address, **more):
        self.ctl("put", "/services/" + instance, json.dumps(dict(address=address, **more)))

    def begin(self, *command):
        log = open(os.path.join(self.directory, os.path.basename(command[0]) + ".log"), "wb")
        self.processes.append(subprocess.Popen(support.dying_with_parent(command), stdout=log, stderr=log))
        log.close()

    def write(self, name, text):
        path = os.path.join(self.directory, name)
        with open(path, "w", encoding="utf-8") as file:
            file.write(text)
        return path

    def end(self):
        for process in self.processes:
            process.kill()
            process.wait()
        self.server.stop()


def dig(*words, server=DNS):
    host, _, port = server.partition(":")
    return output("dig", "@" + host, "-p", port or "53", "+time=10", "+tries=1", *words)


def short(*words, server=DNS):
    return sorted(dig("+short", *words, server=server).splitlines())


def status(*words):
    return re.search(r"status: (\w+)|$", dig(*words)).group(1)


# ---- the parts ----

def run_examples(world):
    """The page's commands, as printed."""
    commands = [b for b in examples("sh") if "dig" in b][0]
    until("the page's commands work", lambda: output("bash", "-ec", commands, env=world.environment).splitlines() ==
          ["OK", "127.0.0.1", "0 2 8080 web-1.resize.service.quoral."])


def ask_directly(world):
    for i, host in enumerate(HOSTS):
        world.put("web/i%d" % i, "http://%s:%d" % (host, PORT), metadata={"zone": "z%d" % i})
    until("both are there", lambda: short("web.service.quoral") == HOSTS)
    check("text", short("i1.web.service.quoral", "TXT") ==
          ['"instance=i1" "address=http://127.0.1.2:8080" "zone=z1"'], short("i1.web.service.quoral", "TXT"))
    check("TCP", short("+tcp", "web.service.quoral") == HOSTS, short("+tcp", "web.service.quoral"))
    for name, code in (("nobody.service.quoral", "NXDOMAIN"), ("service.quoral", "NOERROR"),
                       ("example.com", "REFUSED")):
        check(name, status(name) == code, dig(name))
    with support_many(world, 60):
        until("all by TCP", lambda: len(short("many.service.quoral", "TXT")) == 60)
        cut = dig("+ignore", "many.service.quoral", "TXT")
        check("UDP says that there is more", re.search(r"flags: qr aa tc", cut), cut)


class support_many:
    """A service with many instances, registered in one transaction."""

    def __init__(self, world, count, note=""):
        more = {"metadata": {"note": note}} if note else {}
        puts = "\n".join("put /services/many/i%d '%s'" % (i, json.dumps({"address": "10.0.0.%d:1" % i, **more}))
                         for i in range(count))
        self.world = world
        subprocess.run(["quoralctl", "txn"], input="\n%s\n\n\n" % puts, text=True, check=True, env=world.environment,
                       stdout=subprocess.DEVNULL)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.world.ctl("del", "--prefix", "/services/many/")


def silent_connections():
    """Who connects and says nothing keeps nobody out."""
    silent = []
    host, port = DNS.split(":")
    for _ in range(150):
        silent.append(socket.create_connection((host, int(port)), WAIT_S))
    until("TCP among silent connections", lambda: short("+tcp", "web.service.quoral") == HOSTS)
    for connection in silent:
        connection.close()


def start_resolvers(world):
    blocks = examples("")
    forward = [b for b in blocks if b.startswith("server=")][0]
    own = ("no-resolv\nno-hosts\nbind-interfaces\nuser=root\nlog-facility=-\npid-file=%s/pid\nlisten-address=%s\n"
           % (world.directory, DNSMASQ))
    world.begin("dnsmasq", "--keep-in-foreground", "--conf-file=" + world.write("dnsmasq.conf", own + forward))
    own = ('server:\n    interface: %s\n    directory: "%s"\n    chroot: ""\n    username: ""\n    pidfile: ""\n'
           "    use-syslog: no\nremote-control:\n    control-enable: no\n" % (UNBOUND, world.directory))
    forward = [b for b in blocks if "forward-zone:" in b][0]
    world.begin("unbound", "-d", "-c", world.write("unbound.conf", own + forward))
    for resolver in (DNSMASQ, UNBOUND):
        until("through " + resolver, lambda r=resolver: short("web.service.quoral", server=r) == HOSTS)
        found = short("_web._tcp.service.quoral", "SRV", server=resolver)
        check("SRV", found == ["0 1 8080 i%d.web.service.quoral." % i for i in range(2)], found)
        found = short("i1.web.service.quoral", server=resolver)
        check("a target's address", found == HOSTS[1:], found)


class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.server.server_address[0].encode())

    def log_message(self, *_):
        pass


def use_it(world):
    """Programs that ask the system's resolver, and nginx, which asks the member itself."""
    for host in HOSTS:
        server = http.server.ThreadingHTTPServer((host, PORT), Page)
        threading.Thread(target=server.serve_forever, daemon=True).start()
    url = "http://web.service.quoral:%d/" % PORT
    check("curl", output("curl", "-sS", url) in HOSTS, output("curl", "-sS", url))
    found = {address[4][0] for address in socket.getaddrinfo("web.service.quoral", PORT, type=socket.SOCK_STREAM)}
    check("getaddrinfo", found == set(HOSTS), found)
    location = [b for b in examples("nginx")][0].replace("resize", "web")
    config = ("daemon off;\nmaster_process off;\nerror_log stderr;\npid %s/nginx.pid;\nevents {}\n"
              "http {\n    access_log off;\n"
              "    server {\n        listen 127.0.0.1:8000;\n%s    }\n}\n" % (world.directory, location))
    world.begin("nginx", "-p", world.directory, "-e", "stderr", "-c", world.write("nginx.conf", config))
    served = set()
    until("nginx reaches both", lambda: served.add(output("curl", "-s", "http://127.0.0.1:8000/")) or
          served >= set(HOSTS))
    world.put("web/i0", "http://%s:%d" % (HOSTS[0], PORT), state="draining")
    until("who drains is not named", lambda: short("web.service.quoral") == HOSTS[1:])
    until("nor by a resolver", lambda: short("web.service.quoral", server=DNSMASQ) == HOSTS[1:])


def targets(world, *words, path="/v3/targets"):
    """(HTTP's status, the targets)"""
    out = output("curl", "-sS", "-w", "\n%{http_code}", *words, world.server.url + path)
    body, _, code = out.rpartition("\n")
    return int(code), [t for group in json.loads(body) for t in group["targets"]] if code == "200" else body


def prometheus(world, told, login=""):
    """Prometheus is told all of this with the page's configuration. It looks for a second, which may be too short."""
    config = [b for b in examples("yaml") if "http_sd_configs" in b][0]
    config = config.replace("127.0.0.1:2379", world.server.target)
    config = config.replace("/v3/targets\n", "/v3/targets\n" + login)
    path = world.write("prometheus.yml", config)

    def is_told():
        out = output("promtool", "check", "service-discovery", "--timeout=1s", path, "quoral", stderr=subprocess.STDOUT)
        return all(text in out for text in told)

    until("Prometheus is told", is_told)


def tell_prometheus(world):
    world.put("web/i2", "ipc:///run/web", metadata={"metrics": "127.0.1.3:9100"})
    expected = ["%s:%d" % (host, PORT) for host in HOSTS] + ["127.0.1.3:9100"]
    until("targets of one service", lambda: targets(world, path="/v3/targets/web") == (200, expected))
    check("no service, no targets", targets(world, path="/v3/targets/nobody") == (200, []), targets(world))
    prometheus(world, [*expected, 'state": "draining"'])
    with support_many(world, 100, "x" * 5000):  # a list of many pieces
        expected = sorted("10.0.0.%d:1" % i for i in range(100))
        until("a long list", lambda: len(targets(world, path="/v3/targets/many")[1]) == len(expected))
        for version in ("--http1.1", "--http2-prior-knowledge"):
            code, found = targets(world, version, "--compressed", path="/v3/targets/many")
            check("a long list by " + version, (code, sorted(found)) == (200, expected), found)


def lose_all(world):
    """Whose leases have ended at once are still offered, also by a member that was not there."""
    rpc, _ = support.load_messages()
    calls = support.Calls(world.server.target)
    hosts = HOSTS + ["127.0.1.3"]
    for i, host in enumerate(hosts):  # not by quoralctl: it may take longer to start than the lease lives
        calls.unary("etcdserverpb.Lease/LeaseGrant")(rpc.LeaseGrantRequest(TTL=3, ID=i + 1).SerializeToString())
        calls.unary("etcdserverpb.KV/Put")(rpc.PutRequest(
            key=b"/services/lost/i%d" % i, value=json.dumps({"address": host + ":1"}).encode(),
            lease=i + 1).SerializeToString())
    calls.close()
    suspects = ["1 1 1 i%d.lost.service.quoral." % i for i in range(3)]
    until("all are suspect", lambda: short("lost.service.quoral", "SRV") == suspects)
    check("the member stops", world.server.terminate()[0] == 0, world.server.tail())
    world.server.start()
    until("all are suspect to a member that has just started", lambda: short("lost.service.quoral", "SRV") == suspects)
    check("where they were", short("lost.service.quoral") == hosts, short("lost.service.quoral"))
    world.put("lost/new", "127.0.1.4:1")
    until("a successor replaces them", lambda: short("lost.service.quoral", "SRV") == [
        "0 1 1 new.lost.service.quoral."])


def with_users(world):
    """What users protect, nobody is told who has not logged in."""
    for words in (["user", "add", "root:pw"], ["user", "grant-role", "root", "root"], ["role", "add", "watcher"],
                  ["role", "grant-permission", "watcher", "read", "/services/web/", "--prefix"],
                  ["user", "add", "prom:secret"], ["user", "grant-role", "prom", "watcher"], ["auth", "enable"]):
        world.ctl(*words)
    until("DNS is refused", lambda: status("web.service.quoral") == "REFUSED")
    for what, words, path, code in (
            ("nobody", [], "", 401), ("a wrong password", ["-u", "prom:x"], "/web", 401),
            ("a wrong token", ["-H", "Authorization: Bearer x.1"], "/web", 401),
            ("too much", ["-u", "prom:secret"], "", 403), ("a user", ["-u", "prom:secret"], "/web", 200),
            ("root", ["-u", "root:pw"], "", 200)):
        found = targets(world, *words, path="/v3/targets" + path)
        check(what, found[0] == code, found)
    prometheus(world, ["127.0.1.3:9100"], "        basic_auth: {username: root, password: pw}\n")
    check("the member stops", world.server.terminate()[0] == 0, world.server.tail())
    world.server.extra.append("--dns-without-login")
    world.server.start()
    until("DNS without login", lambda: short("web.service.quoral") == HOSTS[1:])


def main():
    options = support.parse(support.arguments(__doc__))
    if os.geteuid() != 0:
        support.skip("a network of its own needs root")
    for program, package in PROGRAMS.items():
        if not shutil.which(program):
            support.skip("%s is missing; on Debian 12: apt-get install %s" % (program, package))
    try:
        support.system_call("unshare", netns.CLONE_NEWNET)
        support.own_mounts()
    except (OSError, subprocess.CalledProcessError) as e:
        support.skip("no network of its own here: %s" % e)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    directory = support.scratch("find", in_memory=True)
    world = World(options.server, directory)
    try:
        resolv = world.write("resolv.conf", "nameserver %s\n" % DNSMASQ)
        subprocess.run(["mount", "--bind", resolv, "/etc/resolv.conf"], check=True)
        world.server.start()
        run_examples(world)
        ask_directly(world)
        silent_connections()
        start_resolvers(world)
        use_it(world)
        tell_prometheus(world)
        lose_all(world)
        with_users(world)
    finally:
        world.end()
    shutil.rmtree(directory)
    support.count("%d answers to dig, dnsmasq, unbound, curl, nginx and Prometheus" % CHECKS[0])


if __name__ == "__main__":
    main()
