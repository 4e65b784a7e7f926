"""TLS for clients, tested with etcd's etcdctl, curl and openssl."""

import json
import os
import pathlib
import re
import shutil
import subprocess
import time

import pytest

from harness import support
from harness.certificates import Authority
from harness.client import Ctl
from harness.tls_clients import Callers, read
from harness.tls_server import LOCAL, TlsServer, client_flags, pair_flags

DAY_S = 24 * 3600
ALLOWED_NAME = "DNS:a.clients.example"


@pytest.fixture(scope="module")
def pair(authority):
    """The server's certificate and key."""
    return authority.issue("server", LOCAL)


@pytest.fixture(scope="module")
def client_pair(authority):
    return authority.issue("client", ALLOWED_NAME)


@pytest.fixture
def expect_served(etcdctl):
    def expect(server, flags):
        assert Ctl(etcdctl, server, flags=flags)("put", "a", "b") == "OK\n"

    return expect


@pytest.fixture
def expect_refused(etcdctl):
    def expect(server, flags, reason, server_reason=""):
        """etcdctl retries until its timeout, and knows the reason only if a handshake has finished by then."""
        for seconds in (0.3, 2, 10, support.PATIENCE_S):
            timeouts = ["--command-timeout=%gs" % seconds, "--dial-timeout=%gs" % seconds]
            done = Ctl(etcdctl, server, flags=flags + timeouts).run("get", "a")
            assert done.returncode == 1 and "context deadline exceeded" in done.stderr
            if reason in done.stderr:
                return
            rejections = server.log_entries("rejected connection on client endpoint")
            if not support.has_current_reference() and any(server_reason in entry["error"] for entry in rejections):
                return  # an older etcdctl may not print the reason
        assert reason in done.stderr

    return expect


def curl(*arguments):
    done = subprocess.run(["curl", "-sS", "--max-time", str(support.PATIENCE_S), *arguments], stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, errors="replace", check=False)
    return done.returncode, done.stdout


# ---- clients that are refused; both sides give the reason in etcd's words ----

@pytest.fixture
def strict_member(new_member, authority, pair):
    def start(*flags):
        return new_member(*pair_flags(pair), "--client-cert-auth", "--trusted-ca-file=" + authority.cert,
                          "--client-cert-allowed-hostname=a.clients.example,b.clients.example", *flags, kind=TlsServer)

    return start


@pytest.fixture
def expect_rejection(authority, client_pair, expect_served, expect_refused):
    def expect(server, flags, server_reason, client_reason):
        """Returns the server's log entry."""
        expect_refused(server, flags, client_reason, server_reason)
        entry = server.wait_for_log("rejected connection on client endpoint", lambda e: server_reason in e["error"])
        assert entry["level"] == "warn" and entry["remote-addr"].startswith("127.0.0.1:") and "server-name" in entry
        expect_served(server, client_flags(authority, client_pair))
        assert read(client_pair.key).splitlines()[1] not in server.log_since_start()
        return entry

    return expect


@pytest.mark.smoke
def test_client_without_a_certificate_is_refused(strict_member, authority, expect_rejection):
    expect_rejection(strict_member(), client_flags(authority), "tls: client didn't provide a certificate",
                     "certificate required")


@pytest.mark.parametrize("encoding", ["PEM", "DER"])
def test_revoked_certificate_is_refused(strict_member, authority, expect_rejection, encoding):
    revoked = authority.issue("revoked" + encoding, "DNS:b.clients.example")
    server = strict_member("--client-crl-file=" + authority.revoke(revoked)[encoding == "DER"])
    expect_rejection(server, client_flags(authority, revoked), " revoked", "remote error: tls: revoked certificate")


def test_client_that_distrusts_the_server_is_logged(strict_member, directory, client_pair, expect_rejection):
    expect_rejection(strict_member(), client_flags(Authority(directory, "foreign"), client_pair),
                     "remote error: tls: bad certificate", "certificate signed by unknown authority")


def test_certificate_of_another_ca_is_refused(strict_member, directory, authority, expect_rejection):
    stranger = Authority(directory, "foreign").issue("stranger", ALLOWED_NAME + ",IP:10.9.9.9")
    entry = expect_rejection(strict_member(), client_flags(authority, stranger),
                             "tls: failed to verify certificate: x509: certificate signed by unknown authority",
                             "remote error: tls: unknown certificate authority")
    assert entry["common-name"] == "stranger"
    assert (entry["dns-names"], entry["ip-addresses"]) == (["a.clients.example"], ["10.9.9.9"])


def test_hostname_that_is_not_allowed_is_refused(strict_member, authority, expect_rejection):
    expect_rejection(strict_member(), client_flags(authority, authority.issue("unlisted", "DNS:c.example")),
                     "client certificate authentication failed", "remote error: tls: bad certificate")


def test_certificate_for_servers_only_is_refused(strict_member, authority, expect_rejection):
    misused = authority.issue("misused", ALLOWED_NAME, usage="serverAuth")
    expect_rejection(strict_member(), client_flags(authority, misused),
                     "x509: certificate specifies an incompatible key usage",
                     "remote error: tls: unsupported certificate")


# ---- listeners ----

def test_http_and_https_share_an_address(new_member, directory, authority, pair, etcdctl):
    server = new_member(*pair_flags(pair), kind=TlsServer, start=False)
    server.extra.append("--listen-client-urls=%s,http://%s,unixs://%s/sock" % (server.url, server.target, directory))
    server.start()
    Ctl(etcdctl, server, flags=client_flags(authority))("put", "a", "over TLS")
    server.scheme = "http"
    assert Ctl(etcdctl, server)("get", "a") == "a\nover TLS\n"
    for arguments in (["https://%s/health" % server.target], ["http://%s/health" % server.target],
                      ["--unix-socket", directory + "/sock", "https://localhost/health"]):
        assert curl("--cacert", authority.cert, *arguments) == (0, '{"health":"true","reason":""}')


def test_http_and_metrics_ports_use_tls(new_member, authority, pair, expect_served):
    http, metrics = ("127.0.0.1:%d" % port for port in support.free_ports(2))
    server = new_member(*pair_flags(pair), "--listen-client-http-urls=https://" + http,
                        "--listen-metrics-urls=https://" + metrics, kind=TlsServer)
    expect_served(server, client_flags(authority))
    trust = ["--cacert", authority.cert]
    assert "etcd_server_has_leader 1" in curl("https://%s/metrics" % metrics, *trust)[1]
    assert 'quoral_client_tls_handshakes_total{result="accepted"}' in curl("https://%s/metrics" % http, *trust)[1]
    assert curl("http://%s/health" % http) == (0, "Client sent an HTTP request to an HTTPS server.\n")
    assert curl("https://%s/health" % http)[0] == 60  # curl cannot verify the certificate


# ---- configuration ----

def test_auto_tls_generates_a_certificate_once(new_member, expect_served):
    server = new_member("--auto-tls", "--self-signed-cert-validity=2", kind=TlsServer)
    flags = ["--insecure-skip-tls-verify", "--insecure-transport=false"]
    expect_served(server, flags)
    certificate, key = (os.path.join(server.data_dir, "fixtures", "client", name) for name in ("cert.pem", "key.pem"))
    assert os.stat(key).st_mode & 0o777 == 0o600
    text = subprocess.check_output(["openssl", "x509", "-in", certificate, "-noout", "-text"], text=True)
    for pattern in ("Subject: O ?= ?etcd", "IP Address:127.0.0.1", "P-256", "TLS Web Server Authentication"):
        assert re.search(pattern, text)
    first = read(certificate)
    server.terminate()
    expect_served(server.start(), flags)
    assert read(certificate) == first


def test_quoralctl_recognizes_a_tls_peer_port(build, new_member):
    peer_url = "https://127.0.0.1:%d" % support.free_ports(1)[0]
    new_member("--peer-auto-tls", "--listen-peer-urls=" + peer_url)
    reason = "no application protocol (this may be a peer port or another kind of server)"
    assert any(reason in subprocess.run(
        [build.ctl, "get", "a", "--insecure-skip-tls-verify", "--endpoints=" + peer_url,
         "--command-timeout=%gs" % seconds, "--dial-timeout=%gs" % seconds],
        capture_output=True, text=True, check=False).stderr for seconds in (0.3, 2, 10, support.PATIENCE_S))


def test_settings_from_the_environment(new_member, authority, pair, client_pair, expect_served, expect_refused):
    os.environ.update(ETCD_CERT_FILE=pair.cert, ETCD_KEY_FILE=pair.key, ETCD_CLIENT_CERT_AUTH="true",
                      ETCD_TRUSTED_CA_FILE=authority.cert)
    server = new_member(kind=TlsServer)
    expect_served(server, client_flags(authority, client_pair))
    expect_refused(server, client_flags(authority), "certificate required")


def test_settings_from_a_configuration_file(new_member, directory, authority, pair, client_pair, expect_served):
    server = new_member(kind=TlsServer, start=False)
    path = pathlib.Path(directory, "configuration")
    path.write_text(json.dumps({
        "data-dir": server.data_dir, "listen-client-urls": server.url, "advertise-client-urls": server.url,
        "listen-peer-urls": server.listen_peer_url, "listen-native-urls": "none", "listen-publish-urls": "none",
        "tls-min-version": "TLS1.3",
        "client-transport-security": {"cert-file": pair.cert, "key-file": pair.key, "trusted-ca-file": authority.cert},
    }), encoding="utf-8")
    server.command = lambda: [server.binary, "--config-file=%s" % path]
    expect_served(server.start(), client_flags(authority, client_pair))
    health = [server.url + "/health", "--cacert", authority.cert, "--cert", client_pair.cert, "--key", client_pair.key]
    assert curl(*health)[0] == 0
    assert curl("--tls-max", "1.2", *health)[0] != 0


def test_unusable_files_are_named_at_startup(new_member, directory, authority, pair, client_pair, expect_served):
    for flags, error in (
            (pair_flags(("/no/such.crt", pair.key)), "open /no/such.crt: no such file or directory"),
            (pair_flags((pair.cert, client_pair.key)),
             client_pair.key + ": tls: private key does not match public key"),
            (pair_flags(pair) + ["--trusted-ca-file=" + pair.key], pair.key + ": no CA certificate found"),
            (pair_flags(pair) + ["--trusted-ca-file=" + authority.cert, "--client-crl-file=" + pair.cert],
             pair.cert + ": x509: malformed crl")):
        server = new_member(*flags, data_dir=directory + "/data", kind=TlsServer, start=False).start(wait=False)
        assert server.process.wait(support.PATIENCE_S) == 1
        assert error in "\n".join(server.log_fatal())
    expect_served(new_member(*pair_flags(pair), data_dir=directory + "/data", kind=TlsServer), client_flags(authority))


def test_expiry_is_reported_in_advance(build, new_member, authority):
    left_s = {"client": 3 * DAY_S + 3600, "peer": 100 * DAY_S}
    before = int(time.time())
    near, far = (authority.expiring(domain + "-expiring", LOCAL, 100 * DAY_S, left_s[domain]) for domain in left_s)
    after = time.time()
    server = new_member(*pair_flags(near), "--listen-peer-urls=https://127.0.0.1:%d" % support.free_ports(1)[0],
                        "--peer-cert-file=" + far.cert, "--peer-key-file=" + far.key, kind=TlsServer)
    entry = server.wait_for_log("this server's certificate expires soon")
    assert (entry["level"], entry["path"], entry["days-left"]) == ("warn", near.cert, 3)
    assert not server.log_entries("for peers expires")
    page = curl("--cacert", authority.cert, server.url + "/metrics")[1]
    expires = dict(re.findall(r'^quoral_certificate_expires_seconds{domain="(\w+)"} (\S+)$', page, re.M))
    for domain, seconds in left_s.items():
        assert before <= float(expires[domain]) - seconds <= after
    due = dict(re.findall(r'^quoral_certificate_renewal_due{domain="(\w+)"} (\S+)$', page, re.M))
    assert due == {"client": "1", "peer": "0"}
    overview = Ctl(build.ctl, server, flags=client_flags(authority))("endpoint", "overview")
    assert "its certificate for clients expires in 3 days" in overview


def test_files_are_rotated_without_a_failed_request(new_member, directory, expect_served, expect_refused):
    """The certificate, the key, the CAs and the CRL are rewritten in place, one at a time, while clients connect."""
    old, new = Authority(directory, "old"), Authority(directory, "new")
    cert, key, bundle, crl = (os.path.join(directory, name) for name in ("tls.crt", "tls.key", "ca.crt", "crl.pem"))
    first, *later = [issuer.issue("server%d" % i, LOCAL) for i, issuer in enumerate((old, new) * 2)]
    old_client, new_client = old.issue("old-client"), new.issue("new-client")
    roots = read(old.cert) + read(new.cert)
    for source, target in ((first.cert, cert), (first.key, key), (old.cert, bundle), (old.revoke(None)[0], crl)):
        shutil.copyfile(source, target)
    server = new_member(*pair_flags((cert, key)), "--trusted-ca-file=" + bundle, "--client-crl-file=" + crl,
                        kind=TlsServer)
    expect_refused(server, client_flags(old, new_client), "unknown certificate authority")
    callers = Callers(server, (roots, read(old_client.key), read(old_client.cert)), count=4)

    def rewrite(path, data):
        """Rewrites a file and waits for six requests. With four threads, at least two begin after the change."""
        with open(path, "wb") as file:
            file.write(data[:100])
            file.flush()
            callers.wait(6)
            file.write(data[100:])
        callers.wait(6)

    rewrite(bundle, roots)
    callers.credentials = (roots, read(new_client.key), read(new_client.cert))
    for files in later:
        rewrite(cert, read(files.cert))
        rewrite(key, read(files.key))
    rewrite(bundle, read(new.cert))
    callers.wait(20)
    callers.stop()
    assert not callers.failures
    server.wait_for_log("cannot use a changed TLS file")
    expect_refused(server, client_flags(new, old_client), "unknown certificate authority")
    expect_served(server, client_flags(new, new_client))
    shutil.copyfile(new.revoke(new_client)[0], crl)
    expect_refused(server, client_flags(new, new_client), "revoked certificate")


# ---- docs/guides/tls.md and docs/guides/authentication.md ----

# The harness closes the ZeroMQ ports with these variables, and the manual's commands need them open.
PROLOGUE = "set -e\nip link set lo up\nserver=\nunset QUORAL_LISTEN_NATIVE_URLS QUORAL_LISTEN_PUBLISH_URLS\n"
REPLACE_SERVER = """if [ "$server" ]; then kill $server; wait $server; rm server.log; fi
%s > server.log 2>&1 &
server=$!
until grep -qs "%s" server.log; do kill -0 $server; sleep 0.05; done
"""
WAIT_FOR_CLUSTER = "for i in 1 2 3; do until grep -qs '%s' m$i.log; do sleep 0.05; done; done\n"
# What "Use self-signed certificates" describes in words.
SELF_SIGNED = """
```sh
quorald --listen-client-urls https://127.0.0.1:2379 --advertise-client-urls https://127.0.0.1:2379 --auto-tls
quoralctl --endpoints https://127.0.0.1:2379 --insecure-skip-tls-verify put greeting hello
```
"""
# The last server has a certificate of another CA. `service` must report that, not only a closed ZeroMQ port.
EPILOGUE = """unset QUORAL_ENDPOINTS
export ETCDCTL_ENDPOINTS=https://127.0.0.1:2379
for ETCDCTL_COMMAND_TIMEOUT in 1s 10s 60s; do
    if quoralctl service list 2>&1 | grep -q 'failed to verify certificate'; then echo reported; break; fi
done
"""
MANUAL_OUTPUT = """certificates: created a new CA: ca.crt, ca.key (keep ca.key secret)
certificates/m1: ca.crt, member.crt, member.key
certificates/m2: ca.crt, member.crt, member.key
certificates/m3: ca.crt, member.crt, member.key
certificates/root: ca.crt, client.crt, client.key
certificates/alice: ca.crt, client.crt, client.key
certificates/root: native, native_secret, native-server
certificates/alice: native, native_secret, native-server
certificates/m1: native_secret, native-clients.keys
certificates/m2: native_secret, native-clients.keys
certificates/m3: native_secret, native-clients.keys
OK
greeting
hello
{"health":"true","reason":""}refused
User root created
Role app created
Role app updated
User alice created
Role app is granted to user alice
Authentication Enabled
OK
Error: etcdserver: permission denied
Role app updated
/app/greeting
hello
Authentication Disabled
OK
reported
"""


def guides_in_reading_order():
    """The TLS guide sends the reader to the authentication guide after its first section.

    deployment/test_network_guides.py runs the other sections.
    """
    tls, authentication = (pathlib.Path(support.ROOT, "docs", "guides", name).read_text(encoding="utf-8")
                           for name in ("tls.md", "authentication.md"))
    setup = tls.split("## Certificate requirements")[0]
    text = setup + authentication.split("## Enable authentication")[1] + SELF_SIGNED
    return re.sub("^   ", "", text, flags=re.M)  # the indentation of numbered steps


def test_commands_in_the_manual(build, directory):
    support.need_programs("ip", "curl", "openssl")
    unshare = ["unshare", "--net", "--pid", "--fork", "--kill-child"] + (["--map-root-user"] if os.geteuid() else [])
    if subprocess.run(unshare + ["true"], stderr=subprocess.DEVNULL, check=False).returncode != 0:
        support.missing("cannot create network and PID namespaces")
    manual = guides_in_reading_order()
    blocks = re.findall("^```sh\n(.*?)^```", manual, flags=re.M | re.S)
    script, ready = PROLOGUE, support.READY[0].decode()
    for command in "".join(block for block in blocks if "…" not in block).replace("\\\n", "").splitlines():
        if command.endswith("# fails"):
            command = "if %s 2>&1; then exit 1; fi" % command.removesuffix("# fails")
        script += REPLACE_SERVER % (command, ready) if command.startswith("quorald") else command + "\n"
        if command == "done":
            script += WAIT_FOR_CLUSTER % ready
    os.environ.update(PATH=build.programs + ":" + os.environ["PATH"], ETCDCTL_COMMAND_TIMEOUT="60s")
    done = subprocess.run(support.dying_with_parent(unshare + ["bash", "-c", script + EPILOGUE]), cwd=directory,
                          capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (0, MANUAL_OUTPUT), done.stderr
    for output in re.findall("^```text\n(.*?)\n```", manual, flags=re.M | re.S):
        assert output in done.stdout
