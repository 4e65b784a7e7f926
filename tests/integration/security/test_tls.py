"""TLS for clients, with etcd's own etcdctl, curl and the openssl program: who is let in and who is not, with the words
of both sides; certificates and authorities that are replaced under load; http and https on one address; generated
certificates; the manual's commands.

    tls.py --server build/release/quorald [--part NAME]"""

import json
import os
import re
import shutil
import subprocess
import threading
import time

from harness import support
from harness.certificates import Authority

CHECKS = [0]
LATER_S = 60  # for a line of the log
LOCAL = "DNS:localhost,IP:127.0.0.1"


def check(holds, text):
    CHECKS[0] += 1
    if not holds:
        support.fail(text)


class TlsServer(support.Server):
    """A member whose client URL has TLS."""

    scheme = "https"

    @property
    def url(self):
        return "%s://%s" % (self.scheme, self.target)

    def lines(self, text):
        """The log's lines with this message, parsed."""
        lines = self.log_since_start().splitlines()
        return [json.loads(line) for line in lines if text.encode() in line and line.endswith(b"}")]

    def wait_line(self, text, holds=lambda line: True):
        end = time.monotonic() + LATER_S
        while True:
            found = [line for line in self.lines(text) if holds(line)]
            if found:
                return found[-1]
            check(time.monotonic() < end, "no line %r in the log:\n%s" % (text, self.tail()))
            time.sleep(0.01)


class Ctl:
    """etcdctl with these flags."""

    def __init__(self, program, server, *flags):
        self.command = [program, "--endpoints=" + server.url, *flags]

    def run(self, *arguments, patience_ms=60000):
        times = ["--command-timeout=%dms" % patience_ms, "--dial-timeout=%dms" % patience_ms]
        done = subprocess.run(self.command + times + list(arguments), stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                              check=False)
        return done.returncode, done.stdout.decode(), done.stderr.decode()

    def refusal(self, said):
        """What it says when nobody lets it in. It goes on trying for all of its time, and knows why only after a
        handshake: a busy machine may need longer for that than it has at first."""
        for patience_ms in (1500, 10000, 60000):
            code, _, error = self.run("get", "a", patience_ms=patience_ms)
            if code != 1 or said in error:
                break
        check(code == 1 and "context deadline exceeded" in error, "etcdctl is not refused: %d %s" % (code, error))
        check(said in error, "the client says %s, not %r" % (error, said))

    def put(self, key="a", value="b"):
        code, out, error = self.run("put", key, value)
        check((code, out) == (0, "OK\n"), "etcdctl put: %d %s %s" % (code, out, error))


def pair_flags(pair):
    return ["--cert-file=" + pair[0], "--key-file=" + pair[1]]


def client_flags(authority, pair=None):
    return ["--cacert=" + authority.cert] + (["--cert=" + pair[0], "--key=" + pair[1]] if pair else [])


REJECTED = "rejected connection on client endpoint"


def assert_rejected(server, ctl, said_by_server, said_by_client):
    """Both sides say why."""
    before = len(server.lines(REJECTED))
    ctl.refusal(said_by_client)
    line = server.wait_line(REJECTED, lambda line: said_by_server in line["error"])
    check(len(server.lines(REJECTED)) > before, "nothing new in the log")
    check(line["level"] == "warn" and line["remote-addr"].startswith("127.0.0.1:") and "server-name" in line,
          "a line of the log: %s" % line)
    return line


def part_refused(options, directory):
    """Every cause for which etcd refuses a client, in its words."""
    authority, foreign = Authority(directory, "ca"), Authority(directory, "foreign")
    good = authority.issue("good", "DNS:a.clients.example")
    revoked, unnamed = authority.issue("revoked", "DNS:b.clients.example"), authority.issue("unnamed", "DNS:c.example")
    stranger = foreign.issue("stranger", "DNS:a.clients.example,IP:10.9.9.9")
    misused = authority.issue("misused", "DNS:a.clients.example", usage="serverAuth")
    for form, revocations in zip(("PEM", "DER"), authority.revoke(revoked)):
        server = TlsServer(options.server, "%s/%s" % (directory, form), pair_flags(authority.issue("server", LOCAL)) + [
            "--client-cert-auth", "--trusted-ca-file=" + authority.cert,
            "--client-crl-file=" + revocations,
            "--client-cert-allowed-hostname=a.clients.example,b.clients.example"]).start()

        def ctl(pair, trusted=authority, at=server):
            return Ctl(options.etcdctl, at, *client_flags(trusted, pair))

        ctl(good).put()
        assert_rejected(server, ctl(revoked), " revoked", "remote error: tls: revoked certificate")
        if form == "DER":
            break
        assert_rejected(server, ctl(good, foreign), "remote error: tls: bad certificate",
                        "certificate signed by unknown authority")
        assert_rejected(server, ctl(None), "tls: client didn't provide a certificate", "certificate required")
        line = assert_rejected(
            server, ctl(stranger),
            "tls: failed to verify certificate: x509: certificate signed by unknown authority",
            "remote error: tls: unknown certificate authority")
        check(line["dns-names"] == ["a.clients.example"] and line["ip-addresses"] == ["10.9.9.9"],
              "names in the log: %s" % line)
        check(line["common-name"] == "stranger", "the common name in the log: %s" % line)
        assert_rejected(server, ctl(unnamed), "client certificate authentication failed",
                        "remote error: tls: bad certificate")
        assert_rejected(server, ctl(misused), "x509: certificate specifies an incompatible key usage",
                        "remote error: tls: unsupported certificate")
        ctl(good).put()
        log = server.log_since_start()
        with open(good[1], "rb") as key:
            check(key.read().splitlines()[1] not in log, "a key in the log")
        server.stop()
    server.stop()


def curl(*arguments):
    done = subprocess.run(["curl", "-sS", "--max-time", "60"] + list(arguments), stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, check=False)
    return done.returncode, done.stdout.decode("utf-8", "replace")


def part_doors(options, directory):
    """http and https at one address, a socket file, ports for HTTP and metrics; HTTP by ALPN."""
    authority = Authority(directory, "ca")
    pair = authority.issue("server", LOCAL)
    trust = ["--cacert", authority.cert]
    http, metrics = support.free_ports(2)
    server = TlsServer(options.server, directory + "/data", pair_flags(pair))
    command = server.command
    server.command = lambda: [
        argument if not argument.startswith("--listen-client-urls=") else
        "--listen-client-urls=https://%s,http://%s,unixs://%s/sock" % (server.target, server.target, directory)
        for argument in command()]
    server.start()
    Ctl(options.etcdctl, server, *client_flags(authority)).put("a", "by TLS")
    server.scheme = "http"
    check(Ctl(options.etcdctl, server).run("get", "a")[1] == "a\nby TLS\n", "http beside https")
    for arguments in (["https://%s/health" % server.target] + trust, ["http://%s/health" % server.target],
                      ["--unix-socket", directory + "/sock", "https://localhost/health"] + trust):
        check(curl(*arguments) == (0, '{"health":"true","reason":""}'), "curl %s: %s" % (arguments, curl(*arguments)))
    server.stop()
    server = TlsServer(options.server, directory + "/data", pair_flags(pair) + [
        "--listen-client-http-urls=https://127.0.0.1:%d" % http,
        "--listen-metrics-urls=https://127.0.0.1:%d" % metrics])
    server.start()
    Ctl(options.etcdctl, server, *client_flags(authority)).put()
    check("etcd_server_has_leader 1" in curl("https://127.0.0.1:%d/metrics" % metrics, *trust)[1], "metrics by https")
    check('quoral_client_tls_handshakes_total{result="accepted"}' in
          curl("https://127.0.0.1:%d/metrics" % http, *trust)[1], "HTTP on its own port")
    code, text = curl("http://127.0.0.1:%d/health" % http)
    check((code, text) == (0, "Client sent an HTTP request to an HTTPS server.\n"),
          "http to https: %d %s" % (code, text))
    check(curl("https://127.0.0.1:%d/health" % http)[0] == 60, "curl does not verify")
    server.stop()


def part_auto(options, directory):
    """--auto-tls makes a certificate for the hosts it listens on, which stays. Settings from environment and file."""
    server = TlsServer(options.server, directory + "/data", ["--auto-tls", "--self-signed-cert-validity=2"])
    peer_url = "https://%s:%d" % (server.host, server.peer_port)
    server.extra += ["--peer-auto-tls", "--listen-peer-urls=" + peer_url]
    server.start()
    ctl = Ctl(options.etcdctl, server, "--insecure-skip-tls-verify", "--insecure-transport=false")
    ctl.put()
    command = [options.programs + "/quoralctl", "get", "a", "--insecure-skip-tls-verify", "--endpoints=" + peer_url]
    error = subprocess.run(command, stderr=subprocess.PIPE, check=False, text=True).stderr
    check("no application protocol (is it a peer port, or another server?)" in error, "at a peer port: " + error)
    certificate = directory + "/data/fixtures/client/cert.pem"
    key = directory + "/data/fixtures/client/key.pem"
    check(os.stat(key).st_mode & 0o777 == 0o600, "others may read the key")
    text = subprocess.run(["openssl", "x509", "-in", certificate, "-noout", "-text"], stdout=subprocess.PIPE,
                          check=True, text=True).stdout
    for part in ("Subject: O = etcd", "IP Address:127.0.0.1", "P-256", "TLS Web Server Authentication"):
        check(part in text, "%s is not in the certificate:\n%s" % (part, text))
    with open(certificate, "rb") as f:
        first = f.read()
    server.terminate()
    server.start()
    ctl.put()
    with open(certificate, "rb") as f:
        check(f.read() == first, "the certificate has changed")
    server.terminate()
    authority = Authority(directory, "ca")
    pair = authority.issue("server", LOCAL)
    server.extra = []
    environment = server.environment
    server.environment = lambda: dict(environment(), ETCD_CERT_FILE=pair[0], ETCD_KEY_FILE=pair[1],
                                      ETCD_CLIENT_CERT_AUTH="true", ETCD_TRUSTED_CA_FILE=authority.cert)
    server.start()
    Ctl(options.etcdctl, server, *client_flags(authority, authority.issue("client"))).put()
    Ctl(options.etcdctl, server, *client_flags(authority)).refusal("certificate required")
    server.terminate()
    with open(directory + "/file", "w", encoding="utf-8") as f:
        json.dump({"data-dir": server.data_dir, "listen-client-urls": server.url, "advertise-client-urls": server.url,
                   "listen-peer-urls": server.listen_peer_url, "listen-native-urls": "none",
                   "listen-publish-urls": "none", "tls-min-version": "TLS1.3",
                   "client-transport-security": {"cert-file": pair[0], "key-file": pair[1],
                                                 "trusted-ca-file": authority.cert}}, f)
    server.command = lambda: [options.server, "--config-file=" + directory + "/file"]
    server.environment = environment
    server.start()
    Ctl(options.etcdctl, server, *client_flags(authority, authority.issue("client"))).put()
    check(curl("--tls-max", "1.2", "https://%s/health" % server.target, "--cacert", authority.cert)[0] != 0,
          "TLS 1.2 although the minimum is 1.3")
    server.stop()


def part_files(options, directory):
    """Files that cannot be used end the start, and say which."""
    authority = Authority(directory, "ca")
    pair, other = authority.issue("server", LOCAL), authority.issue("other", LOCAL)
    for flags, error in (
            (["--cert-file=/no/such.crt", "--key-file=" + pair[1]], "open /no/such.crt: no such file or directory"),
            (["--cert-file=" + pair[0], "--key-file=" + other[1]],
             other[1] + ": tls: private key does not match public key"),
            (pair_flags(pair) + ["--trusted-ca-file=" + pair[1]], pair[1] + ": it holds no PEM certificate"),
            (pair_flags(pair) + ["--trusted-ca-file=" + authority.cert, "--client-crl-file=" + pair[0]],
             pair[0] + ": x509: malformed crl")):
        server = TlsServer(options.server, directory + "/data", flags)
        server.start(wait=False)
        check(server.process.wait(60) == 1, "it starts with %s" % flags)
        check(any(error in text for text in server.log_fatal()), "%r is not said:\n%s" % (error, server.tail()))
        server.process = None
    server = TlsServer(options.server, directory + "/data", pair_flags(pair)).start()
    Ctl(options.etcdctl, server, *client_flags(authority)).put()
    server.stop()


def part_expiring(options, directory):
    """The log and the metrics tell of the end of a certificate before it comes."""
    authority, day_s = Authority(directory, "ca"), 24 * 3600
    near = authority.expiring("near", LOCAL, 100 * day_s, 3 * day_s + 3600)
    far = authority.expiring("far", LOCAL, 100 * day_s, 100 * day_s)
    begin = time.time()
    server = TlsServer(options.server, directory + "/data", pair_flags(near) + [
        "--listen-peer-urls=https://127.0.0.1:%d" % support.free_ports(1)[0],
        "--peer-cert-file=" + far.cert, "--peer-key-file=" + far.key]).start()
    line = server.wait_line("this server's certificate expires soon")
    check((line["level"], line["path"], line["days-left"]) == ("warn", near.cert, 3), "the log: %s" % line)
    check(not server.lines("for peers expires"), "the other one has time")
    page = subprocess.run(["curl", "-sS", "--cacert", authority.cert, server.url + "/metrics"], check=True,
                          stdout=subprocess.PIPE, text=True).stdout
    ends = dict(re.findall(r'^quoral_certificate_expires_seconds{domain="(\w+)"} (\S+)$', page, re.M))
    for domain, left_s in (("client", 3 * day_s + 3600), ("peer", 100 * day_s)):
        check(abs(float(ends[domain]) - begin - left_s) < 60, "the metrics: %s" % ends)
    due = dict(re.findall(r'^quoral_certificate_renewal_due{domain="(\w+)"} (\S+)$', page, re.M))
    check(due == {"client": "1", "peer": "0"}, "the metrics: %s" % due)
    overview = subprocess.run([os.path.join(options.programs, "quoralctl"), "--endpoints=" + server.url,
                               "--cacert=" + authority.cert, "endpoint", "overview"], check=True,
                              stdout=subprocess.PIPE, text=True).stdout
    check("its certificate for clients expires in 3 days" in overview, "the overview: %s" % overview)
    server.stop()


# ---- files that change ----

class Callers:
    """Threads that put all the time, each request on a connection of its own."""

    def __init__(self, server, credentials, count=4):
        self.server, self.credentials = server, credentials  # a function
        self.calls, self.failures, self.is_over = 0, [], False
        self.threads = [threading.Thread(target=self.run) for _ in range(count)]
        for thread in self.threads:
            thread.start()

    def run(self):
        import grpc  # pylint: disable=import-outside-toplevel

        rpc, _ = support.load_messages()
        request = rpc.PutRequest(key=b"k", value=b"v").SerializeToString()
        while not self.is_over:
            with grpc.secure_channel(self.server.target, grpc.ssl_channel_credentials(*self.credentials()),
                                     options=support.Calls.OPTIONS) as channel:
                try:
                    channel.unary_unary("/etcdserverpb.KV/Put")(request, timeout=60)
                except grpc.RpcError as e:
                    self.failures.append(str(e))
            self.calls += 1

    def wait(self, count):
        """So many more connections."""
        aim = self.calls + count
        end = time.monotonic() + 60
        while self.calls < aim:
            check(time.monotonic() < end, "clients wait for 60 s")
            time.sleep(0.005)

    def end(self):
        self.is_over = True
        for thread in self.threads:
            thread.join()


def read(path):
    with open(path, "rb") as f:
        return f.read()


def part_replaced(options, directory):
    """Certificate, key and authorities are written again in place, one after the other, while clients connect: not one
    request fails. Who is revoked meanwhile stays outside."""
    old, new = Authority(directory, "old"), Authority(directory, "new")
    cert, key, bundle, crl = (os.path.join(directory, name) for name in ("tls.crt", "tls.key", "ca.crt", "crl.pem"))
    pairs = [authority.issue("server%d" % i, LOCAL) for i, authority in enumerate((old, new) * 3)]
    clients = [old.issue("client0"), new.issue("client1")]
    roots = read(old.cert) + read(new.cert)
    who = [(roots, read(clients[0][1]), read(clients[0][0]))]
    for source, target in ((pairs[0][0], cert), (pairs[0][1], key), (old.cert, bundle), (old.revoke(None)[0], crl)):
        shutil.copyfile(source, target)
    server = TlsServer(options.server, directory + "/data", pair_flags((cert, key)) + [
        "--trusted-ca-file=" + bundle, "--client-crl-file=" + crl]).start()
    kept = Ctl(options.etcdctl, server, "--cacert=" + bundle, "--cert=" + clients[1][0], "--key=" + clients[1][1])
    kept.refusal("unknown certificate authority")  # too early for the new one
    callers = Callers(server, lambda: who[0])

    def write(path, data):
        with open(path, "wb") as f:  # neither whole at once nor together with the other file
            f.write(data[:100])
            f.flush()
            callers.wait(6)
            f.write(data[100:])
        callers.wait(6)

    write(bundle, roots)
    who[0] = (roots, read(clients[1][1]), read(clients[1][0]))
    for pair in pairs[1:]:
        write(cert, read(pair[0]))
        write(key, read(pair[1]))
    write(bundle, read(new.cert))
    callers.wait(20)
    callers.end()
    check(not callers.failures, "%d of %d requests failed, the first with %s" % (
        len(callers.failures), callers.calls, callers.failures[:1]))
    check(server.lines("cannot use a changed TLS file"), "nobody has met the files half written")
    Ctl(options.etcdctl, server, *client_flags(new, clients[0])).refusal("unknown certificate authority")
    good = Ctl(options.etcdctl, server, *client_flags(new, clients[1]))
    good.put()
    shutil.copyfile(new.revoke(clients[1])[0], crl)
    good.refusal("revoked certificate")
    server.stop()
    return "%d connections" % callers.calls


MANUAL = os.path.join(support.ROOT, "docs", "security.md")
SERVES = """ > server.log 2>&1 &
server=$!
until grep -q "%s" server.log; do kill -0 $server; sleep 0.05; done
"""
CLUSTER_SERVES = "for i in 1 2 3; do until grep -q '%s' m$i.log; do sleep 0.05; done; done\n"


def part_manual(options, directory):
    """The manual's commands, as they stand there, in a network of their own."""
    alone = ["unshare", "--net", "--pid", "--fork", "--kill-child"] + ([] if os.geteuid() == 0 else ["--map-root-user"])
    if subprocess.run(alone + ["true"], stderr=subprocess.DEVNULL, check=False).returncode != 0:
        print("no namespaces here: the manual is not followed")
        return
    # Other tests close the ZeroMQ ports with these variables; the manual's commands need them open.
    script = "set -e\nip link set lo up\nserver=\nunset QUORAL_LISTEN_NATIVE_URLS QUORAL_LISTEN_PUBLISH_URLS\n"
    with open(MANUAL, encoding="utf-8") as f:
        blocks = re.findall("^```sh\n(.*?)^```", f.read(), flags=re.M | re.S)
    for command in "".join(block for block in blocks if "…" not in block).replace("\\\n", "").splitlines():
        if command.startswith("quorald"):
            script += 'if [ "$server" ]; then kill $server; wait $server; fi\n' + command
            script += SERVES % support.READY[0].decode()
        else:
            script += command + "\n"
        if command == "done":
            script += CLUSTER_SERVES % support.READY[0].decode()
    # The last server has a certificate of another CA. `service` must report that, not only a closed ZeroMQ port.
    script += ("ETCDCTL_ENDPOINTS=https://127.0.0.1:2379 ETCDCTL_COMMAND_TIMEOUT=1s quoralctl service list 2>&1 |"
               " grep -c 'failed to verify certificate'\n")
    done = subprocess.run(alone + ["bash", "-c", script], cwd=directory, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                          check=False, text=True,
                          env=dict(os.environ, PATH=options.programs + ":" + os.environ["PATH"],
                                   ETCDCTL_COMMAND_TIMEOUT="60s"))
    made = "certificates: a new authority: ca.crt, and ca.key, which signs: keep it safe\n"
    made += "".join("certificates/%s: ca.crt, member.crt, member.key\n" % m for m in ("m1", "m2", "m3"))
    made += "certificates/alice: ca.crt, client.crt, client.key\n"
    made += "certificates/alice: native, native_secret, native-server\n"
    made += "".join("certificates/%s: native_secret, native-clients.keys\n" % m for m in ("m1", "m2", "m3"))
    expected = (made + 'OK\ngreeting\nhello\n{"health":"true","reason":""}'  # then users, and a server with --auto-tls
                "User root created\nRole app created\nRole app updated\nUser alice created\n"
                "Role app is granted to user alice\nAuthentication Enabled\nOK\nAuthentication Disabled\nOK\n1\n")
    check((done.returncode, done.stdout) == (0, expected), "the manual: %s" % done)


PARTS = {"manual": part_manual, "refused": part_refused, "doors": part_doors, "auto": part_auto, "files": part_files,
         "expiring": part_expiring, "replaced": part_replaced}


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--part", choices=sorted(PARTS), action="append")
    parser.add_argument("--programs", help="where quorald and quoralctl are (default: with the server)")
    options = support.parse(parser)
    options.programs = os.path.abspath(options.programs or os.path.dirname(options.server))
    if not shutil.which("openssl") or not shutil.which("curl"):
        support.skip("openssl or curl is not installed")
    options.etcdctl = support.reference()[2]
    said = []
    for part in options.part or PARTS:
        directory = support.scratch("tls")
        result = PARTS[part](options, directory)
        said += [result] if result else []
        shutil.rmtree(directory)
        print("%s: fine" % part, flush=True)
    support.count("TLS: %d checks%s" % (CHECKS[0], "".join("; " + text for text in said)))


if __name__ == "__main__":
    main()
