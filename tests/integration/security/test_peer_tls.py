"""TLS between members: who is let in and who is not, with the words of both sides; a member that joins and gets a
snapshot; a cluster that changes from http to https, and then its certificates and authority, under writes; a leader
that is killed; generated certificates.

    peer_tls.py --server build/release/quorald [--part NAME | --kills N]"""

import json
import os
import re
import shutil
import subprocess
import threading
import time
import urllib.request

from harness import support
from harness.certificates import Authority
from harness.cluster import CALM, Cluster

HERE = "IP:127.0.0.1,DNS:localhost"
PROGRESS = 20  # writes, before anything else happens
STEP_S = 60


def read(path):
    with open(path, "rb") as f:
        return f.read()


class TlsMember(support.Server):
    """Members look for it with https, unless it is said otherwise."""

    scheme = "https"

    @property
    def listen_peer_url(self):
        return "%s://%s:%d" % (self.scheme, self.host, self.peer_port)


class PlainMember(TlsMember):
    scheme = "http"


class TlsCluster(Cluster):
    """`security`: the flags of a member, given its name."""

    def __init__(self, binary, directory, security, size=3, member=TlsMember, **options):
        self.security, self.member = security, member
        super().__init__(binary, directory, size, **options)

    def server_class(self, _name):
        return self.member

    def flags(self, server, initial_cluster, state):
        return super().flags(server, initial_cluster, state) + self.security(server.label)


def peer_flags(pair, authority=None):
    flags = ["--peer-cert-file=" + pair[0], "--peer-key-file=" + pair[1]]
    return flags + (["--peer-trusted-ca-file=" + authority] if authority else [])


def wait(what, condition):
    return Cluster.wait(what, condition, STEP_S)


def is_said(server, *texts):
    """In one line of its log."""
    for line in server.log_since_start().decode("utf-8", "replace").splitlines():
        if line.endswith("}") and all(text in json.dumps(json.loads(line), ensure_ascii=False) for text in texts):
            return True
    return False


# ---- who gets in ----

CLOSED = "it has closed the connection after the TLS handshake"

# Name, certificate, what the member says that is there, what the one says that wants to join.
REFUSED = (
    ("trustless", {}, "remote error: tls: unknown certificate authority",
     "x509: certificate signed by unknown authority"),
    ("nameless", None, "tls: client didn't provide a certificate", "remote error: tls: certificate required"),
    ("foreign", {}, "tls: failed to verify certificate: x509: certificate signed by unknown authority",
     "remote error: tls: unknown certificate authority"),
    ("revoked", {}, " revoked", "remote error: tls: revoked certificate"),
    ("stranger", {}, "client certificate authentication failed", "remote error: tls: bad certificate"),
    ("elsewhere", {"alternatives": "IP:10.9.9.9"}, "x509: certificate is valid for 10.9.9.9, not 127.0.0.1", CLOSED),
    ("renamed", {"alternatives": "DNS:*.members.example"},
     "tls: \\\"127.0.0.1\\\" does not match any of DNSNames [\\\"*.members.example\\\"]", CLOSED),
)


def part_refused(options, directory):
    """Members with the wrong certificate want to join, all at once, and hear why they cannot. Then a good one does, as
    a learner, and gets a snapshot."""
    good, foreign = Authority(directory, "ca"), Authority(directory, "other")
    pairs = {}
    for name, rules, _, _ in REFUSED:
        authority = foreign if name == "foreign" else good
        pairs[name] = authority.issue(name, **dict({"alternatives": HERE}, **(rules or {})))
    names = ",".join(["m0", "m1"] + [name for name in pairs if name != "stranger"])
    revocations = good.revoke(pairs["revoked"])[1]
    cluster = TlsCluster(options.server, directory, lambda name: peer_flags(good.issue(name, HERE), good.cert) + [
        "--peer-cert-allowed-cn=" + names, "--peer-crl-file=" + revocations,
        "--snapshot-count=10", "--snapshot-catchup-entries=5"], size=1).start()
    first = cluster.members[0]
    put(cluster, first, 100)
    guests = {}
    for name, rules, _, _ in REFUSED:
        member = PlainMember if rules is None else TlsMember
        guest = member(options.server, os.path.join(directory, name), label=name)
        trusted = foreign.cert if name == "trustless" else good.cert
        guest.extra = Cluster.flags(cluster, guest, "%s=%s,m0=%s" % (name, guest.peer_url, first.peer_url), "existing")
        guest.extra += ["--peer-trusted-ca-file=" + trusted] if rules is None else peer_flags(pairs[name], trusted)
        guests[name] = guest.start(wait=False)
    for name, _, at_member, at_guest in REFUSED:
        guest = guests[name]
        if guest.process.wait(STEP_S) != 1:
            support.fail("%s does not end with 1:\n%s" % (name, guest.tail()))
        guest.process = None
        fatal = [text for text in guest.log_fatal() if "cannot fetch cluster info from peer urls" in text]
        if not fatal or at_guest not in fatal[0]:
            support.fail("%s does not say %r:\n%s" % (name, at_guest, guest.tail()))
        wait("m0 says %r" % at_member,
             lambda text=at_member: is_said(first, "rejected connection on peer endpoint", text))
    join(cluster, first)
    with urllib.request.urlopen(first.url + "/metrics", timeout=STEP_S) as page:
        counted = dict(re.findall(r'^quoral_peer_tls_handshakes_total{result="(\w+)"} (\d+)$', page.read().decode(),
                                  re.M))
    if int(counted["refused"]) < len(REFUSED) or int(counted["accepted"]) < 2:
        support.fail("counted: %s" % counted)
    cluster.stop()
    return "%d kinds of refused members" % len(REFUSED)


def put(cluster, member, count):
    for i in range(count):
        cluster.call(member, "KV/Put", cluster.rpc.PutRequest(key=b"k%d" % i, value=b"v"))


def join(cluster, first):
    """A learner, which the log of the first is too short for."""
    learner = cluster.new_server("m1")
    cluster.call(first, "Cluster/MemberAdd", cluster.rpc.MemberAddRequest(peerURLs=[learner.peer_url], isLearner=True))
    initial = "m0=%s,m1=%s" % (first.peer_url, learner.peer_url)
    learner.extra = cluster.flags(learner, initial, "existing")
    cluster.members.append(learner)
    learner.start(wait=False)
    wait("the learner has everything", lambda: is_said(learner, "found a leader") and
         cluster.status(learner).header.revision == cluster.status(first).header.revision)
    if not is_said(learner, "snapshot"):
        support.fail("the learner got no snapshot:\n" + learner.tail())


# ---- under writes ----

class Writers:
    """They put through those members that `members` names, and no write may fail."""

    def __init__(self, cluster, count=2):
        self.cluster, self.members = cluster, list(cluster.members)
        self.writes, self.failures, self.is_over = 0, [], False
        self.busy = {}  # member: requests
        self.lock = threading.Lock()
        self.threads = [threading.Thread(target=self.run, args=(i,)) for i in range(count)]
        for thread in self.threads:
            thread.start()

    def run(self, number):
        import grpc  # pylint: disable=import-outside-toplevel

        request = self.cluster.rpc.PutRequest(key=b"w%d" % number, value=b"v")
        turn = number
        while not self.is_over:
            turn += 1
            with self.lock:
                member = self.members[turn % len(self.members)] if self.members else None
                self.busy[member] = self.busy.get(member, 0) + 1
            if not member:
                time.sleep(0.001)
                continue
            try:
                self.cluster.call(member, "KV/Put", request)
            except grpc.RpcError as e:
                self.failures.append("%s: %s" % (member.label, e))
            with self.lock:
                self.busy[member] -= 1
                self.writes += 1

    def spare(self, *members):
        """As a client does that has the other members' addresses; waits for what is on its way."""
        with self.lock:
            self.members = [m for m in self.cluster.members if m not in members]
        wait("they have answered", lambda: not any(self.busy.get(member) for member in members))

    def progress(self):
        with self.lock:
            self.members = list(self.cluster.members)
        aim = self.writes + PROGRESS
        wait("writes go on", lambda: self.writes >= aim or self.failures)
        if self.failures:
            support.fail("a write has failed: %s\n%s" % (
                self.failures[0], "\n".join("%s:\n%s" % (m.label, m.tail(30)) for m in self.cluster.members)))

    def end(self):
        self.is_over = True
        for thread in self.threads:
            thread.join()


def restart(cluster, writers, member):
    """As operators do it: another one leads meanwhile. Nobody writes while the leader changes: what is on its way then
    may be answered with "leader changed", with TLS and without."""
    others = [m for m in cluster.members if m is not member]
    if cluster.leader() is member:
        writers.spare(*cluster.members)
        cluster.lead(others[0])
    writers.spare(member)
    code, _ = member.terminate(STEP_S)
    if code != 0:
        support.fail("%s ends with %d:\n%s" % (member.label, code, member.tail(60)))
    cluster.channels.pop(member.target).close()
    member.start()
    for other in others:
        name = '"peer-id":"%x"' % cluster.id_of(other)
        wait("%s hears %s" % (member.label, other.label),
             lambda text=name: "peer became active\"," + text in member.log_since_start().decode("utf-8", "replace"))
    cluster.agree_on(cluster.leader())
    writers.progress()


class Files:
    """The certificates of three members, in files that stay while their content changes."""

    def __init__(self, directory):
        self.bundle = os.path.join(directory, "bundle")
        self.pairs = {"m%d" % i: (os.path.join(directory, "live%d.crt" % i), os.path.join(directory, "live%d.key" % i))
                      for i in range(3)}

    def issue(self, authority):
        for name, pair in self.pairs.items():
            for source, target in zip(authority.issue(name, HERE), pair):
                with open(target, "wb") as f:
                    f.write(read(source))

    def trust(self, *authorities):
        with open(self.bundle, "wb") as f:
            f.write(b"".join(read(authority.cert) for authority in authorities))


def part_changed(options, directory):
    """docs/security.md, "Changing from http to https": each member is restarted twice, and its URL changed between.
    Then certificates, keys and authority are others, and members that connect anew use them. At last the leader is
    killed."""
    old, new, files = Authority(directory, "old"), Authority(directory, "new"), Files(directory)
    files.issue(old)
    files.trust(old)
    cluster = TlsCluster(options.server, directory, lambda name: [], member=PlainMember, timing=CALM).start()
    cluster.leader()
    writers = Writers(cluster)
    writers.progress()

    def listen(member, *schemes):
        member.extra = [flag for flag in member.extra if not flag.startswith("--listen-peer-urls")]
        urls = ["%s://%s:%d" % (scheme, member.host, member.peer_port) for scheme in schemes]
        member.extra.append("--listen-peer-urls=" + ",".join(urls))

    for member in cluster.members:
        member.extra += peer_flags(files.pairs[member.label], files.bundle)
        listen(member, "http", "https")
        restart(cluster, writers, member)
    for member in cluster.members:
        url = "https://%s:%d" % (member.host, member.peer_port)
        cluster.call(member, "Cluster/MemberUpdate",
                     cluster.rpc.MemberUpdateRequest(ID=cluster.id_of(member), peerURLs=[url]))
        writers.progress()
    files.trust(old, new)
    files.issue(new)
    for member in cluster.members:
        listen(member, "https")
        restart(cluster, writers, member)
        files.trust(new)
    wait("the new files are read", lambda: is_said(cluster.members[0], "read the changed TLS files for peers"))
    urls = [url for member in cluster.list(cluster.members[0]) for url in member.peerURLs]
    if not all(url.startswith("https://") for url in urls):
        support.fail("members are at " + " ".join(urls))
    writers.end()
    silence = interrupt(cluster)
    cluster.stop()
    return "http became https, and one authority another, under %d writes; after kill -9 of the leader no writes for " \
        "%.0f ms" % (writers.writes, 1000 * silence)


# ---- a leader that is gone ----

def interrupt(cluster):
    """kill -9 of the leader; how long nobody can write, in seconds."""
    import grpc  # pylint: disable=import-outside-toplevel

    leader = cluster.leader()
    other = next(m for m in cluster.members if m is not leader)
    put(cluster, other, 1)
    leader.kill()
    begin = time.monotonic()
    while True:
        try:
            put(cluster, other, 1)
            return time.monotonic() - begin
        except grpc.RpcError:
            time.sleep(0.001)


def part_killed(options, directory):
    """Its connections end, and that is what the others go by, with TLS and without."""
    times = {}
    for member in (PlainMember, TlsMember):
        base = os.path.join(directory, member.scheme)
        os.mkdir(base)
        authority = Authority(base, "ca")
        cluster = TlsCluster(options.server, base, lambda name, a=authority: peer_flags(a.issue(name, HERE), a.cert),
                             member=member, timing=[]).start()
        times[member.scheme] = []
        for _ in range(options.kills):
            times[member.scheme].append(interrupt(cluster))
            for dead in cluster.members:
                if not dead.alive():
                    dead.start()
                    cluster.channels.pop(dead.target).close()
            cluster.agree_on(cluster.leader())
        cluster.stop()
    return "no writes after kill -9 for " + ", ".join(
        "%s ms with %s" % ("/".join("%.0f" % (1000 * t) for t in sorted(found)), scheme)
        for scheme, found in times.items())


def part_auto(options, directory):
    """--peer-auto-tls: encrypted, and that is all. Clients have certificates meanwhile, and all three members."""
    authority = Authority(directory, "ca")
    server, client = authority.issue("server", HERE), authority.issue("client")
    cluster = TlsCluster(options.server, directory, lambda name: [
        "--peer-auto-tls", "--cert-file=" + server.cert, "--key-file=" + server.key,
        "--trusted-ca-file=" + authority.cert])
    for member in cluster.members:
        member.extra.append("--listen-client-urls=%s,https://%s" % (member.url, member.target))
    member = cluster.start().leader()
    ctl = [support.reference()[2], "--command-timeout=60s", "--dial-timeout=60s",
           "--endpoints=" + ",".join("https://" + m.target for m in cluster.members),
           "--cacert=" + authority.cert, "--cert=" + client.cert, "--key=" + client.key]
    for command, expected in (("put a b", "OK"), ("get a", "a\nb"), ("endpoint health", "is healthy")):
        done = subprocess.run(ctl + command.split(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              check=False)
        if done.returncode != 0 or expected not in done.stdout:
            support.fail("etcdctl %s: %s" % (command, done.stdout))
    shown = subprocess.run(["openssl", "s_client", "-connect", "%s:%d" % (member.host, member.peer_port)], check=False,
                           stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL).stdout
    if b"subject=O = etcd" not in shown:
        support.fail("openssl sees " + shown.decode("utf-8", "replace"))
    if not os.path.exists(os.path.join(member.data_dir, "fixtures", "peer", "key.pem")):
        support.fail("no key in fixtures/peer")
    cluster.stop()


PARTS = {"refused": part_refused, "changed": part_changed, "auto": part_auto}


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--part", choices=sorted(PARTS), action="append")
    parser.add_argument("--kills", type=int,
                        help="only kill so many leaders, with TLS and without: for how long nobody can write")
    options = support.parse(parser)
    if not shutil.which("openssl"):
        support.skip("openssl is not installed")
    said = []
    if options.kills:
        PARTS.clear()
        PARTS["killed"] = part_killed
    for part in options.part or PARTS:
        directory = support.scratch("peer-tls", in_memory=True)
        begin = time.monotonic()
        said.append(PARTS[part](options, directory))
        shutil.rmtree(directory)
        print("%s: fine, %.1f s" % (part, time.monotonic() - begin), flush=True)
    support.count("TLS between members: " + "; ".join(text for text in said if text))


if __name__ == "__main__":
    main()
