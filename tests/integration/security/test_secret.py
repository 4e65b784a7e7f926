"""`quoralutl init` and `quorald --secret`: the files, the members' certificates, and securing an existing cluster."""

import json
import os
import pathlib
import shutil
import socket
import ssl
import subprocess
import time

import grpc
import pytest
from zmq.utils import z85

from clusters.test_join import has_log, peer_urls, waits_for
from harness import membership, support
from harness.client import rpc
from harness.cluster import BRISK
from harness.secret_cluster import CredentialCalls, read_credentials

YEAR_S = 365 * 24 * 3600


def run(*command, **keywords):
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=support.PATIENCE_S, **keywords)


def connect(port, credentials, name="localhost", has_certificate=True):
    """Opens a TLS connection that verifies the member's certificate strictly, unless `name` is None."""
    fields = read_credentials(credentials)
    context = ssl.create_default_context(cadata=fields["ca"])
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    if name is None:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if has_certificate:
        pair = pathlib.Path(credentials + ".pem")
        pair.write_text(fields["certificate"] + fields["key"], encoding="ascii")
        context.load_cert_chain(pair)
    return context.wrap_socket(socket.create_connection(("127.0.0.1", port), support.PATIENCE_S), server_hostname=name)


@pytest.fixture(scope="module")
def single(new_cluster):
    return new_cluster("--extra-names=kv.example.com., *.kv.example,192.0.2.7", size=1, secret=True)


# ---- quoralutl init ----

@pytest.mark.parametrize("hosts", ["a", "a,b", "a b", "a,b c"])
def test_init_warns_of_two_founders(build, directory, hosts):
    done = run(build.utl, "init", *hosts.split(), cwd=directory)
    assert done.returncode == 0 and ("survives no failure" in done.stderr) == hosts.endswith("b")


def test_init_writes_private_files_and_never_overwrites(build, directory):
    secret, root = (pathlib.Path(directory, name) for name in ("cluster.secret", "root.creds"))
    assert run(build.utl, "init", "db1,fd00::1", "[fd00::2]:3379", cwd=directory, umask=0).returncode == 0
    for path in secret, root:
        fields = read_credentials(path)
        assert path.stat().st_mode & 0o777 == 0o600
        assert fields["endpoints"] == ["https://db1:2379", "https://[fd00::1]:2379", "https://[fd00::2]:3379"]
        assert fields["native_endpoints"] == ["tcp://db1:2381", "tcp://[fd00::1]:2381", "tcp://[fd00::2]:3381"]
        assert ("cluster" in fields) == (path == secret)
    for path in secret, root:
        before = path.read_bytes()
        assert path.name + " already exists" in run(build.utl, "init", cwd=directory).stderr
        assert path.read_bytes() == before
        path.unlink()
    for hosts in "a,,b", "https://a", "a:0", "a:2380", "0.0.0.0", "10.0.0.256", "a b":
        assert "invalid host" in run(build.utl, "init", hosts, cwd=directory).stderr
    assert not os.listdir(directory)


# ---- one member ----

def test_mistakes_stop_the_member_before_it_has_data(network, build, directory):
    def refusal(*flags, **variables):
        done = run(build.server, *flags, cwd=directory, env=os.environ | variables)
        assert done.returncode == 1 and "PRIVATE KEY" not in done.stderr
        return done.stderr.splitlines()[-1]

    def saved(content):
        pathlib.Path(directory, "file").write_text(content, encoding="ascii")
        return "file"

    run(build.utl, "init", cwd=directory)
    run(build.utl, "init", "--dir=other", cwd=directory)
    secret, text = "--secret=cluster.secret", pathlib.Path(directory, "cluster.secret").read_text(encoding="ascii")
    assert "a client's credentials" in refusal("--secret=root.creds")
    assert "No such file" in refusal(QUORAL_SECRET="missing")
    assert "--secret is empty" in refusal("--secret=")
    assert "is empty" in refusal(QUORAL_SECRET="")
    assert "is empty" in refusal("--config-file", saved("secret:\n"))
    assert "not its content" in refusal(QUORAL_SECRET=text)
    assert "cut off" in refusal("--secret", saved(text[:-9]))
    assert "set `secret` in file" in refusal(secret, "--config-file", saved("name: a\n"))
    assert "secrets" in refusal("--config-file", saved("secrets: cluster.secret\n"))
    for key in "secret-file", "clusterSecret":
        assert "write it as secret" in refusal("--config-file", saved(key + ": cluster.secret\n"))
    assert "belongs in QUORAL_SECRET" in refusal(QUORAL_SECRET_FILE="cluster.secret")
    run(build.utl, "init", "127.0.0.1,127.0.0.2", "--dir=two", cwd=directory)
    for _ in range(2):
        assert "a cluster of its own" in refusal("--secret=two/cluster.secret", "--data-dir=alone")
    assert "remove --cert-file, --peer-auto-tls" in refusal(secret, "--cert-file=a", "--peer-auto-tls")
    for flag in "--listen-client-urls", "--listen-client-http-urls", "--advertise-client-urls":
        assert flag + " has http://" in refusal(secret, flag, "http://127.0.0.1:2379")
    assert "requires TCP" in refusal(secret, "--listen-peer-urls=unix://a:1")
    assert "neither a DNS name" in refusal(secret, "--extra-names=a:2379")
    assert "requires --secret" in refusal("--extra-names=a")
    other = read_credentials(directory + "/other/cluster.secret")
    for field in "ca", "certificate", "curve_server_key", "curve_public_key":
        assert "is damaged" in refusal("--secret", saved(json.dumps(json.loads(text) | {field: other[field]})))
    assert not os.path.exists(directory + "/default.etcd")


def test_the_secret_is_the_only_setting_that_a_member_needs(network, build, directory, new_member):
    class Configured(support.Server):
        def command(self):
            return [self.binary, "--config-file=quorald.yaml"]

    os.chdir(directory)
    os.environ.update(HEALTH_SOCKET="secret-test", QUORAL_CREDENTIALS="root.creds", ETCDCTL_COMMAND_TIMEOUT="60s")
    run(build.utl, "init", "127.0.0.9")
    pathlib.Path("quorald.yaml").write_text("secret: cluster.secret\nextra-names: a,b\n", encoding="ascii")
    new_member(kind=Configured)
    assert "https://127.0.0.9:2379" in run(build.ctl, "member", "list").stdout
    assert run(build.ctl, "service", "list").returncode == 0
    os.remove("root.creds")
    assert run(build.ctl, "--credentials=cluster.secret", "credentials", "create", "root").returncode == 0
    assert run(build.ctl, "user", "list").stdout == "root\n"
    support.wait_until("the health check passes", lambda: run(build.server, "--health").returncode == 0)


def test_the_variable_of_etcd_scripts_is_not_a_secret(new_member):
    os.environ["ETCD_SECRET"] = "a-password"
    assert not membership.log_has(new_member(), "a-password")


@pytest.mark.asan
def test_the_certificate_has_the_members_names(single):
    port = single.members[0].client_port
    for name in "localhost", "::1", "m0", "member.quoral", "kv.example.com", "a.kv.example", "192.0.2.7":
        connect(port, single.secret, name).close()
    with pytest.raises(ssl.SSLCertVerificationError):
        connect(port, single.secret, "other.example.com")


def test_both_tls_ports_require_a_certificate(single):
    for port in single.members[0].client_port, single.members[0].peer_port:
        with connect(port, single.secret, "member.quoral", has_certificate=False) as connection:
            with pytest.raises(ssl.SSLError, match="certificate required"):
                connection.recv(1)


@pytest.mark.asan
def test_a_clients_certificate_never_admits_a_peer(single):
    for credentials in single.credentials("root"), single.create("member.quoral", "--read=/"):
        with connect(single.members[0].peer_port, credentials, "member.quoral") as connection:
            with pytest.raises(ssl.SSLError, match="bad certificate"):
                connection.recv(1)


def test_a_certificate_must_pass_openssls_verifier(single, directory):
    """Go's rules ignore nsCertType, and would accept this certificate."""
    secret, ca, path = read_credentials(single.secret), pathlib.Path(directory, "ca"), pathlib.Path(directory, "creds")
    ca.write_text(secret["ca"] + secret["cluster"]["ca_key"], encoding="ascii")
    issued = run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-keyout", "-", "-subj", "/CN=a", "-CA", ca,
                 "-addext", "subjectAltName=DNS:member.quoral", "-addext", "nsCertType=email")
    path.write_text(json.dumps({"ca": secret["ca"], "certificate": issued.stdout, "key": ""}), encoding="ascii")
    for port in single.members[0].client_port, single.members[0].peer_port:
        with connect(port, str(path), "member.quoral") as connection:
            with pytest.raises(ssl.SSLError, match="unsupported certificate"):
                connection.recv(1)


def test_no_private_key_reaches_the_data_the_log_or_a_backup(single, directory):
    member, fields = single.members[0], read_credentials(single.secret)
    membership.put(single, member, b"a-stored-key")
    single.administer("snapshot", "save", directory + "/backup.db")
    paths = [pathlib.Path(directory, "backup.db"), pathlib.Path(member.log_path),
             *pathlib.Path(member.data_dir).rglob("*.wal")]
    stored = b"".join(path.read_bytes().rstrip(b"\0") for path in paths)
    assert stored.count(b"a-stored-key") >= 2 and b"PRIVATE KEY" not in stored
    for key in fields["curve_secret_key"], fields["cluster"]["curve_secret_key"]:
        assert key.encode() not in stored and z85.decode(key) not in stored


def test_certificates_are_renewed_when_the_clock_moves_either_way(build, directory, new_cluster):
    if build.sanitizers:
        support.skip("a sanitizer must be the first library that is loaded")
    support.need_programs("openssl")
    shift = pathlib.Path(directory, "shift")
    os.environ.update(LD_PRELOAD=build.test_program("libshifted_time.so"), TIME_SHIFT=str(shift))
    cluster = new_cluster(size=1, secret=True, join=True, timing=BRISK)
    for years in 3, -3:
        shift.unlink(missing_ok=True)
        shift.symlink_to(str(years * YEAR_S))
        with connect(cluster.members[0].client_port, cluster.secret, None) as connection:
            certificate = ssl.DER_cert_to_PEM_cert(connection.getpeercert(binary_form=True))
        end = run("openssl", "x509", "-noout", "-enddate", input=certificate).stdout.strip().removeprefix("notAfter=")
        assert round((ssl.cert_time_to_seconds(end) - time.time()) / YEAR_S) == years + 1
        cluster.add("r%d" % years, "--replica")  # needs valid peer certificates in both directions


def test_neither_an_open_backup_nor_a_forgotten_secret_opens_a_member(build, directory, new_member):
    def is_refused(*words):
        done = run(*without_secret, *words, env=member.environment())
        return done.returncode == 1 and "--secret, which is now missing" in done.stderr

    def ctl(*words):
        done = run(build.ctl, "--endpoints=" + member.url, "--command-timeout=%ds" % support.PATIENCE_S, *words)
        return done.stdout + done.stderr

    os.chdir(directory)
    run(build.utl, "init")
    member = new_member()
    ctl("put", "key", "kept")
    ctl("snapshot", "save", "open.db")
    member.stop()
    without_secret, flags = member.command(), member.extra
    member.url_scheme = "https"
    member.extra = flags + ["--secret=cluster.secret", "--advertise-client-urls=" + member.url]
    assert run(*member.command(), "restore", "open.db", env=member.environment()).returncode == 0
    assert is_refused() and is_refused("restore", "open.db")
    os.remove(member.data_dir + "/member/SECURED")  # a start must create it too

    member.start()
    ctl("--credentials=root.creds", "credentials", "create", "app", "--read=/app/")
    assert "permission denied" in ctl("--credentials=app.creds", "get", "key")
    member.stop()
    run(build.utl, "certificates", "m=127.0.0.1", "--clients=root")
    own = [side + flag.replace("=", "-file=certificates/m/") for side in ("--", "--peer-")
           for flag in ("cert=member.crt", "key=member.key", "trusted-ca=ca.crt")] + ["--client-cert-auth"]
    listen = "--listen-peer-urls=" + member.listen_peer_url
    assert is_refused() and is_refused(listen, "--peer-auto-tls")
    assert is_refused(listen + "," + member.listen_peer_url.replace("https:", "http:"), *own)

    member.extra = flags + own
    member.start()
    assert "kept" in ctl("--credentials=certificates/root", "get", "key")


# ---- clusters ----

def give_secret(cluster, member):
    """Changes a stopped member's flags as an operator must. Its advertised peer URLs and --allow-open-join stay."""
    replaced = ("--secret", "--cert-", "--key-", "--trusted-", "--peer-", "--native-curve-", "--advertise-client-")
    member.url_scheme = "https"
    member.extra = [flag for flag in member.extra if not flag.startswith(replaced)]
    member.extra += ["--secret=" + cluster.secret, "--advertise-client-urls=" + member.url]


def has_key(cluster, member, key):
    request = rpc.RangeRequest(key=key, serializable=True)
    return rpc.RangeResponse.FromString(cluster.call(member, "KV/Range", request)).count == 1


def hunt(*values):
    return pytest.param(*values, marks=pytest.mark.hunt)


@pytest.mark.parametrize("before, join", [("open", True), hunt("open", False), hunt("certificates", True),
                                          hunt("secret", True), hunt("secret", False)])
def test_a_restart_with_a_new_secret_keeps_the_data(new_cluster, before, join):
    old = new_cluster(join=join, timing=BRISK, secret=before == "secret",
                      secured=[] if before == "certificates" else None)
    membership.put(old, old.leader(), b"kept")
    cluster_id = old.status(old.members[0]).header.cluster_id
    old.stop()
    cluster = new_cluster(size=0, secret=True, timing=BRISK, start=False)
    cluster.members, cluster.founders = old.members, old.founders
    for member in cluster.members:
        give_secret(cluster, member)
    if join:  # it is replaced while its entry still has the former URL
        shutil.rmtree(cluster.members[2].data_dir)
    cluster.start()
    if join:
        cluster.add("r", "--replica")
        cluster.wait_for_voters("m0", "m1", "m2")
        cluster.wait("all peer URLs are https", lambda: "http:" not in str(peer_urls(cluster)))
    for member in cluster.members:
        assert cluster.status(member).header.cluster_id == cluster_id
        assert has_key(cluster, member, b"kept")
    if before == "certificates":
        cluster.create("app")
        assert "Roles: app" in cluster.ctl("user", "get", "app", user="app")[1]
    target = cluster.members[0].target
    former = CredentialCalls(target, old.credentials("root")) if before == "secret" else support.Calls(target)
    with pytest.raises(grpc.RpcError):
        former.unary("etcdserverpb.KV/Range")(rpc.RangeRequest(key=b"kept").SerializeToString())
    former.close()


@pytest.mark.parametrize("before", ["secret", hunt("open")])
def test_changing_one_member_at_a_time_never_creates_two_clusters(new_cluster, before):
    old = new_cluster(join=True, timing=BRISK, secret=before == "secret")
    cluster = new_cluster(size=0, secret=True, timing=BRISK, start=False)
    cluster.members = first, second, third = old.members
    cluster_id = old.status(first).header.cluster_id
    old.lead(second)

    def switch(member):
        member.stop()
        give_secret(cluster, member)
        member.start(wait=False)

    switch(first)
    first.wait_for_log("a different cluster secret" if before == "secret" else "the same --secret")
    membership.put(old, second, b"meanwhile")
    assert not membership.log_has(first, "ready to serve")
    old.wipe(third)
    switch(third)  # now a majority has the new secret, but not the last write
    waits_for(third, "")
    assert not has_log(third)
    switch(second)
    for member in cluster.members:
        member.wait_ready(support.PATIENCE_S)
        assert cluster.status(member).header.cluster_id == cluster_id
        assert has_key(cluster, member, b"meanwhile")


def test_a_member_takes_an_entry_that_was_added_with_an_http_url(new_cluster):
    cluster = new_cluster(membership.NOT_STRICT, size=1, secret=True, join=True, timing=BRISK)
    added = cluster.add("added", start=False)
    request = rpc.MemberAddRequest(peerURLs=[added.peer_url.replace("https:", "http:")], isLearner=True)
    entry = rpc.MemberAddResponse.FromString(cluster.call(cluster.members[0], "Cluster/MemberAdd", request)).member
    added.start()
    assert [member.ID for member in cluster.list(cluster.members[0]) if member.isLearner] == [entry.ID]
    # The member has logged that it is ready, so it must serve what an unregistered learner would refuse.
    put = rpc.PutResponse.FromString(cluster.call(added, "KV/Put", rpc.PutRequest(key=b"key")))
    assert put.header.member_id == entry.ID
