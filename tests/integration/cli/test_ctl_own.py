"""What quoralctl says where etcdctl says little: which server does not answer and why, and what it reads from files.

    ctl_own.py --server build/release/quorald --ctl build/release/quoralctl
"""

import json
import os
import shutil
import socket
import subprocess
import sys
import threading
import time

from harness import support
from harness.native_cluster import NativeCluster
from harness.program import Program

PATIENCE_S = 30  # the commands' timeout; a busy machine is slow
LAST = "Error: context deadline exceeded"
OTHER_PORTS = ("Warning: that is where the members themselves listen; if they have other ports from here, as "
               "containers have, name those with --native-endpoints")
# Members say after three election timeouts that they have no leader.
TIMING = ["--heartbeat-interval=100", "--election-timeout=1000"]


class Ctl:
    """quoralctl, and what it must say."""

    def __init__(self, path):
        self.path = path
        self.runs = 0

    def run(self, *arguments, stdin=b"", variables=None):
        self.runs += 1
        environment = {k: v for k, v in os.environ.items() if not k.startswith(("ETCDCTL_", "QUORALCTL_"))}
        environment.update(variables or {})
        return subprocess.run([self.path, *arguments], input=stdin, capture_output=True, env=environment, timeout=60,
                              check=False)

    def expect(self, *arguments, code=0, out=None, err=None, last=None, **how):
        """Fails unless it ends so: `out` is all of it, `err` a part, `last` the last line."""
        done = self.run(*arguments, **how)
        stderr = done.stderr.decode()
        right = (done.returncode == code and (out is None or done.stdout.decode() == out) and (err or "") in stderr
                 and (last is None or stderr.splitlines()[-1:] == [last]))
        if not right:
            support.fail("%s ended with %d and said: %s%s" % (
                " ".join(arguments), done.returncode, done.stdout.decode(), stderr))
        return stderr


class Mock:
    """Something that listens, and says this to whoever has sent the first bytes."""

    def __init__(self, answer):
        self.answer = answer
        self.listener = socket.create_server(("127.0.0.1", support.free_ports(1)[0]))
        self.target = "127.0.0.1:%d" % self.listener.getsockname()[1]
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            connection, _ = self.listener.accept()
            with connection:
                connection.sendall(self.answer(connection.recv(4096)))


def tls(first):
    """It closes what is no TLS without a word, and answers what is."""
    return b"\x15\x03\x01\x00\x02\x02\x32" if first[:1] == b"\x16" else b""


def servers_that_are_none(ctl, member):
    """Each is named with what is wrong about it, and etcdctl's error stays the last line. Where trying again changes
    nothing, that is soon."""
    dead, other = ("127.0.0.1:%d" % port for port in support.free_ports(2))
    hopeless = [
        ("a..b:2379", "no such host"),
        ("unix:///" + "x" * 200, "the path of the unix socket is too long"),
        (member.target.replace(str(member.client_port), str(member.peer_port)), "answers, but it is a peer port"),
        (member.native.replace("tcp://", ""), "answers, but it is a native port"),
        (member.publish.replace("tcp://", ""), "answers, but it is a publish port"),
        (Mock(lambda first: b"HTTP/1.1 400 Bad Request\r\n\r\n").target, "answers, but in HTTP/1 alone"),
        (Mock(lambda first: b"SSH-2.0-OpenSSH_9.2\r\n").target, "answers, but not in HTTP/2"),
        (Mock(tls).target, "answers, but only with TLS"),
    ]
    for endpoint, reason in hopeless:
        ends_early(ctl, "--endpoints", endpoint, "get", "a", err="Warning: %s: %s" % (endpoint, reason), last=LAST)
    ends_early(ctl, "--endpoints", dead, "--dial-timeout=1s", "get", "a", err="connection refused", last=LAST)
    for endpoint, reason in ((dead, "connection refused"), ("unix:///no/such/socket", "no such file or directory"),
                             (Mock(lambda first: b"").target, "closes the connection without an answer")):
        ctl.expect("--endpoints", endpoint, "--command-timeout=1s", "get", "a", code=1,
                   err="Warning: %s: %s" % (endpoint, reason), last=LAST)
    both = ctl.expect("--endpoints", dead + "," + other, "--command-timeout=1s", "member", "list", code=1, last=LAST)
    if both.count("connection refused") != 2:
        support.fail("not every endpoint is named: " + both)
    ctl.expect("--endpoints", dead + "," + member.target, "put", "a", "1", out="OK\n")
    ctl.expect("--endpoints", dead, "--command-timeout=1s", "endpoint", "health", code=1,
               err="Warning: %s: connection refused" % dead, last="Error: unhealthy cluster")


def ends_early(ctl, *arguments, **expected):
    """Long before the command's timeout."""
    begin = time.monotonic()
    ctl.expect("--command-timeout=%ds" % PATIENCE_S, *arguments, code=1, **expected)
    if time.monotonic() - begin > PATIENCE_S / 2:
        support.fail("%s took %.1f s" % (" ".join(arguments), time.monotonic() - begin))


def a_server_that_is_starting(ctl, binary, directory):
    """It is waited for until the command's timeout. Meanwhile it is said what keeps it from answering."""
    native = "127.0.0.1:%d" % support.free_ports(1)[0]
    server = support.Server(binary, os.path.join(directory, "late"), ["--listen-native-urls=tcp://" + native])
    commands = [(server.target, "OK\n", "--endpoints", server.target, "put", "a", "1"),
                (native, "[]\n", "--native-endpoints", native, "service", "list", "-w", "json"),
                (server.target, "[]\n", "--endpoints", server.target, "service", "list", "-w", "json")]
    waiting = [subprocess.Popen([ctl.path, "--command-timeout=%ds" % PATIENCE_S, *arguments], stdout=subprocess.PIPE,
                                stderr=subprocess.PIPE, text=True) for _, _, *arguments in commands]
    for process, (address, *_) in zip(waiting, commands):
        line = process.stderr.readline()
        if line != "Warning: %s: connection refused\n" % address:
            support.fail("a server that has not started: " + line)
    server.start()
    for process, (_, out, *arguments) in zip(waiting, commands):
        said = process.communicate(timeout=2 * PATIENCE_S)
        if said[0] != out or process.returncode != 0:
            support.fail("%s did not wait for a server: %s" % (" ".join(arguments), said))
    server.stop()


def a_watch_without_a_server(ctl):
    """It goes on trying, and says so."""
    dead = "127.0.0.1:%d" % support.free_ports(1)[0]
    with subprocess.Popen([ctl.path, "--endpoints", dead, "watch", "a"], stderr=subprocess.PIPE, text=True) as watch:
        line = watch.stderr.readline()
        if line != "Warning: %s: connection refused\n" % dead or watch.poll() is not None:
            support.fail("a watch without a server says " + line)
        watch.kill()


def a_cluster_without_a_leader(ctl, members, directory):
    """Where other endpoints have a leader, they get what needs one, and watches and observers go on there. The other
    cluster stands for the rest of this one, which a test cannot cut off without rights; its revisions are higher."""
    alone = members[0].target
    other = support.Server(members[0].binary, os.path.join(directory, "other"))
    both = alone + "," + other.target
    watch = Program(ctl.path, "--endpoints", both, "watch", "--prefix", "moved", "--rev=1")
    ctl.expect("--endpoints", alone, "put", "moved/1", "v", out="OK\n")
    watch.expect("^moved/1$")
    observer = Program(ctl.path, "--endpoints", both, "elect", "-l", "boss")
    here = Program(ctl.path, "--endpoints", alone, "elect", "boss", "here")
    observer.expect("^here$")
    other.start()
    advance(other)
    for member in members[1:]:
        member.kill()
    NativeCluster.wait("it has noticed", lambda: b"etcdserver: no leader" in ctl.run(
        "--endpoints", alone, "endpoint", "status", "-w", "fields").stdout)
    text = "Warning: %s: has no leader" % alone
    ctl.expect("--endpoints", alone, "--command-timeout=2s", "get", "a", code=1, err=text, last=LAST)
    ctl.expect("--endpoints", alone, "--command-timeout=1s", "endpoint", "health", code=1, err=text,
               last="Error: unhealthy cluster")
    ctl.expect("--endpoints", alone, "watch", "a", code=5, err=text, last="Error: watch is canceled by the server")
    ctl.expect("--endpoints", alone, "--command-timeout=2s", "service", "list", code=1, err=text)
    where_a_leader_is(ctl, both)
    watch.expect("^moved/2$")
    there = Program(ctl.path, "--endpoints", other.target, "elect", "boss", "there")
    observer.expect("^there$")
    for program in (watch, observer, here, there):
        program.process.kill()
        program.process.wait()
    members[0].kill()
    members[0].start(wait=False)
    ctl.expect("--endpoints", alone, "endpoint", "status")
    where_a_leader_is(ctl, both)  # a member without a leader since its start keeps calls instead of refusing them
    other.stop()


def advance(server):
    """To revisions that no test in this file reaches."""
    rpc, _ = support.load_messages()
    calls = support.Calls(server.target)
    request = rpc.PutRequest(key=b"a", value=b"1").SerializeToString()
    for future in [calls.unary("etcdserverpb.KV/Put").future(request) for _ in range(200)]:
        future.result()
    calls.close()


def where_a_leader_is(ctl, endpoints):
    for arguments, out in ((("put", "moved/2", "v"), "OK\n"), (("get", "moved/2"), "moved/2\nv\n"),
                           (("get", "moved/2", "--stream"), "moved/2\nv\n"), (("del", "moved/2"), "1\n")):
        ctl.expect("--endpoints", endpoints, "--command-timeout=%ds" % PATIENCE_S, *arguments, out=out)
    ctl.expect("--endpoints", endpoints, "txn", stdin=b"\nput b 1\n\n\n", out="SUCCESS\n\nOK\n")


def transactions_from_files(ctl, target):
    """As editors save them."""
    text = 'mod("a") > "0"\n\nput b 1\n\n\n'
    for content in (text, text.replace("\n", "\r\n"), "\ufeff" + text):
        ctl.expect("--endpoints", target, "txn", stdin=content.encode(), out="SUCCESS\n\nOK\n")
    ctl.expect("--endpoints", target, "txn", stdin=text.rstrip().encode(), code=3, err="is not complete",
               last="Error: EOF")
    ctl.expect("--endpoints", target, "txn", stdin='\nput \u00e9 1\n\n\n'.encode("latin-1"), out="SUCCESS\n\nOK\n",
               err="is not UTF-8")
    ctl.expect("--endpoints", target, "txn", stdin=text.encode("utf-16"), code=3,
               err="if it is UTF-16, save it as UTF-8")


def certificates(ctl, directory):
    """Peer URLs of a certificate are compared letter by letter: what scripts leave around them is not among them."""
    path = os.path.join(directory, "certificate")
    ctl.expect("keygen", "--peer-urls", '"http://10.0.0.1:2380, http://10.0.0.2:2380,"', path)
    with open(path, encoding="ascii") as certificate:
        if 'peer-urls = "http://10.0.0.1:2380,http://10.0.0.2:2380"' not in certificate.read():
            support.fail("the certificate has other peer URLs than were named")


def status(ctl, member):
    """What etcd's clients are told is shown as it is; the member's own version and quota stand beside it."""
    version = subprocess.run([ctl.path, "version"], stdout=subprocess.PIPE, text=True, check=True).stdout.split()[2]
    at = ("--endpoints", member.target, "endpoint", "status")
    cells = ctl.run(*at).stdout.decode().strip("\n").split(", ")
    table = [[cell.strip() for cell in line.split("\u2502")[1:-1]]
             for line in ctl.run(*at, "-w", "table").stdout.decode().splitlines() if line.startswith("\u2502")]
    answer = json.loads(ctl.run(*at, "-w", "json").stdout)[0]
    fields = ctl.run(*at, "-w", "fields").stdout.decode()
    if len(cells) != 16 or cells[2] != "3.7.1" or cells[7] != "2.1 GB" or cells[-1] != "false":
        support.fail("endpoint status says %s" % cells)
    if table[0][15:] != ["DOWNGRADE ENABLED", "QUORAL VERSION", "QUORAL QUOTA"] or table[1][15:] != [
            "false", version, "2.1 GB"] or table[1][7] != "2.1 GB":
        support.fail("endpoint status says %s" % table)
    if answer["Status"]["dbSizeQuota"] != 2147483648 or list(answer.items())[2:] != [
            ("QuoralVersion", version), ("QuoralQuota", 2147483648)]:
        support.fail("endpoint status says %s" % answer)
    if "Quoral" in fields or '"DBSizeQuota" : 2147483648' not in fields:
        support.fail("endpoint status says %s" % fields)


def services(ctl, member):
    """The members' client endpoints are enough for `service`, and it prints JSON."""
    at = ("--endpoints", member.target, "service")
    value = json.dumps({"address": "tcp://w:1", "metadata": {"zone": "a"}})
    ctl.expect("--endpoints", member.target, "put", "/services/web/one", value, out="OK\n")
    ctl.expect(*at, "list", out="web\n")
    ctl.expect(*at, "list", "-w", "json", out='["web"]\n')
    ctl.expect(*at, "list", "web", "-w", "json",
               out='[{"instance":"one","address":"tcp://w:1","state":"ready","weight":1,"metadata":{"zone":"a"}}]\n')
    for form in ("table", "fields", "protobuf"):
        ctl.expect(*at, "list", "-w", form, code=4, out="", last="Error: %s not supported as output format" % form)
    watch = Program(ctl.path, *at, "watch", "web", "-w", "json")
    watch.expect('^{"event":"added","instance":"one",')
    until_listed = "until %s | grep -q tcp://w:2; do sleep 0.1; done; exit 7" % " ".join([ctl.path, *at, "list", "web"])
    ctl.expect(*at, "run", "--name=web", "--addr=tcp://w:2", "--drain=0s", "-w", "table", "--", "sh", "-c",
               until_listed, code=7, err="Warning: service run prints nothing that -w table could change\n")
    watch.expect('^{"event":"added","instance":"[^"]*","address":"tcp://w:2"')
    watch.process.kill()
    watch.process.wait()
    dead = "127.0.0.1:%d" % support.free_ports(1)[0]
    ctl.expect("--endpoints", dead, "--command-timeout=1s", "service", "list", code=2,
               err="Warning: %s: connection refused" % dead)
    ends_early(ctl, "service", "list", "--native-endpoints", dead, "--dial-timeout=1s", err="connection refused")
    for address, port in ((member.target, "client"), ("127.0.0.1:%d" % member.peer_port, "peer"),
                          (member.publish.replace("tcp://", ""), "publish")):
        ends_early(ctl, "service", "list", "--native-endpoints", address,
                   err="Warning: %s: answers, but it is a %s port" % (address, port))


def services_behind_other_ports(ctl, binary, directory):
    """From outside, members may have other ports than they say, as containers have: it is said once what to do."""
    native = support.free_ports(1)[0]
    server = support.Server(binary, os.path.join(directory, "ports"),
                            ["--listen-native-urls=tcp://127.0.0.1:%d" % native])
    outside = "127.0.0.2:%d" % server.client_port
    server.extra.append("--listen-client-urls=%s,http://%s" % (server.url, outside))
    server.start()
    said = ctl.expect("--endpoints", outside + ",http://" + outside, "--command-timeout=2s", "service", "list", code=1)
    if said.splitlines()[:-1] != ["Warning: 127.0.0.2:%d: connection refused" % native, OTHER_PORTS]:
        support.fail("service list from outside says " + said)
    ctl.expect("--endpoints", outside, "--native-endpoints=127.0.0.1:%d" % native, "service", "list", out="")
    server.stop()


def services_beside_etcd(ctl, member):
    """A variable may name etcd for other commands: `service` looks where it would without it, and says so."""
    dead = "127.0.0.1:%d" % support.free_ports(1)[0]
    ctl.expect("service", "list", variables={"ETCDCTL_ENDPOINTS": dead + "," + member.target}, out="web\n")
    ctl.expect("--endpoints", Mock(lambda first: b"HTTP/1.1 400 Bad Request\r\n\r\n").target, "service", "list",
               code=2, err="Error: no member at --endpoints says where it serves native clients")
    # The default port may be somebody's: a network of its own has nobody there.
    alone = Ctl("unshare")
    lonely = ("--net", "--map-root-user", "sh", "-c", 'ip link set lo up && exec "$0" "$@"', ctl.path)
    if alone.run(*lonely, "version").returncode != 0:
        print("no network of its own here: what happens without a native port is left out")
        return
    for endpoints in (dead, "https://127.0.0.1:2379"):
        said = alone.expect(*lonely, "service", "list", "--command-timeout=2s", code=1,
                            variables={"ETCDCTL_ENDPOINTS": endpoints})
        if said.splitlines()[:2] != ["Warning: no member at the environment's endpoints says where it serves native "
                                     "clients; trying 127.0.0.1:2381", "Warning: 127.0.0.1:2381: connection refused"]:
            support.fail("service list beside etcd says " + said)


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--ctl", required=True)
    options = support.parse(parser)
    ctl = Ctl(os.path.abspath(options.ctl))
    directory = support.scratch("ctl-own", in_memory=True)
    members = NativeCluster(options.server, directory, timing=TIMING)
    try:
        members.start()
        ctl.expect("--endpoints", members.members[0].target, "put", "a", "1", out="OK\n")
        transactions_from_files(ctl, members.members[0].target)
        certificates(ctl, directory)
        status(ctl, members.members[0])
        services(ctl, members.members[0])
        services_behind_other_ports(ctl, options.server, directory)
        services_beside_etcd(ctl, members.members[0])
        servers_that_are_none(ctl, members.members[0])
        a_server_that_is_starting(ctl, options.server, directory)
        a_watch_without_a_server(ctl)
        a_cluster_without_a_leader(ctl, members.members, directory)
    finally:
        for member in members.members:
            member.stop()
        shutil.rmtree(directory)
    support.count("quoralctl beyond etcdctl: %d commands" % ctl.runs)


if __name__ == "__main__":
    sys.exit(main())
