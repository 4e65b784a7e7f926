"""Certificates that work with etcd work with quorald and quoralctl: for servers, peers and clients."""

import os
import subprocess
from pathlib import Path

import pytest

from harness import support
from harness.certificates import KEY, Pair
from harness.client import Ctl
from harness.tls_server import LOCAL, PeerTlsServer, TlsServer, pair_flags, peer_flags

BOTH_ROLES = "extendedKeyUsage=serverAuth,clientAuth"
NAMES = "subjectAltName=" + LOCAL
RSA = ["-newkey", "rsa:2048", "-nodes"]

# A name -> the leaf's key type, its subject, and its extensions. The CA's subject is CN=ca.
RECIPES = {
    # The two recipes of "Generate Certificates Manually" on kubernetes.io. cfssl gives the CA and the leaf one subject,
    # and then leaves out the authority key identifier.
    "kubernetes-openssl": (RSA, "/CN=member", [NAMES, BOTH_ROLES, "keyUsage=keyEncipherment,dataEncipherment",
                                               "basicConstraints=CA:FALSE",
                                               "authorityKeyIdentifier=keyid,issuer:always"]),
    "kubernetes-cfssl": (RSA, "/CN=ca", [NAMES, BOTH_ROLES, "keyUsage=critical,digitalSignature,keyEncipherment",
                                         "basicConstraints=critical,CA:FALSE", "authorityKeyIdentifier=none"]),
    # Vault's default role, and cert-manager's with the usages "server auth" and "client auth" and a SPIFFE name.
    "vault": (RSA, "/CN=member", [NAMES, BOTH_ROLES,
                                  "keyUsage=critical,digitalSignature,keyEncipherment,keyAgreement"]),
    "cert-manager": (KEY, "/", ["subjectAltName=critical,%s,URI:spiffe://cluster.local/ns/etcd" % LOCAL, BOTH_ROLES,
                                "basicConstraints=critical,CA:FALSE", "subjectKeyIdentifier=none"]),
    "ecdsa-without-signing": (KEY, "/CN=member", [NAMES, "keyUsage=keyEncipherment", "nsCertType=server",
                                                  "extendedKeyUsage=anyExtendedKeyUsage"]),
}


def issue(authority, directory, key_type, subject, extensions):
    pair = Pair(os.path.join(directory, "leaf.pem"), os.path.join(directory, "leaf.key"))
    with open(pair.cert + ".ext", "w", encoding="utf-8") as file:
        file.write("\n".join(extensions) + "\n")
    request = subprocess.run(["openssl", "req", *key_type, "-keyout", pair.key, "-subj", subject], check=True,
                             capture_output=True).stdout
    subprocess.run(["openssl", "x509", "-req", "-CA", authority.cert, "-CAkey", authority.key, "-extfile",
                    pair.cert + ".ext", "-out", pair.cert], input=request, check=True, capture_output=True)
    return pair


@pytest.mark.parametrize("recipe, version", [("kubernetes-openssl", "TLS1.3"), ("kubernetes-cfssl", "TLS1.3"),
                                             ("vault", "TLS1.2"), ("cert-manager", "TLS1.3"),
                                             ("ecdsa-without-signing", "TLS1.2")])
def test_one_certificate_serves_members_peers_and_clients(build, new_cluster, directory, authority, etcdctl, recipe,
                                                          version):
    pair = issue(authority, directory, *RECIPES[recipe])
    cluster = new_cluster(*pair_flags(pair), "--trusted-ca-file=" + authority.cert, "--client-cert-auth",
                          *peer_flags(pair, authority.cert), "--tls-max-version=" + version, size=2,
                          make=PeerTlsServer, start=False)
    for member in cluster.members:
        member.extra.append("--listen-client-urls=%s,https://%s" % (member.url, member.target))
    cluster.start().leader()
    for member in cluster.members:
        member.url_scheme = "https"
    flags = ["--cacert=" + authority.cert, "--cert=" + pair.cert, "--key=" + pair.key]
    assert Ctl(etcdctl, cluster.members[0], flags=flags)("put", "a", "b") == "OK\n"
    assert Ctl(build.ctl, cluster.members[1], flags=flags)("get", "a") == "a\nb\n"


def test_member_with_a_chain_that_only_go_accepts_stops_before_it_changes_data(new_member, directory, authority):
    good = authority.issue("good", LOCAL)
    bad = issue(authority, directory, KEY, "/CN=member", [NAMES, "nsCertType=DER:0500"])
    data = Path(directory, "data")
    new_member(*peer_flags(good, authority.cert), data_dir=str(data), kind=PeerTlsServer).stop()

    def contents():
        return {path: path.read_bytes() for path in data.rglob("*") if path.is_file() and path.name != "LOCK"}

    before = contents()
    assert before
    outgoing = ["--peer-client-cert-file=" + bad.cert, "--peer-client-key-file=" + bad.key]
    for flag, kind, flags in (("cert-file", TlsServer, pair_flags(bad)),
                              ("peer-cert-file", PeerTlsServer, peer_flags(bad, authority.cert)),
                              ("peer-client-cert-file", PeerTlsServer, peer_flags(good, authority.cert) + outgoing)):
        server = new_member(*flags, data_dir=str(data), kind=kind, start=False).start(wait=False)
        assert server.process.wait(support.PATIENCE_S) == 1
        error = "\n".join(server.log_fatal())
        assert "--%s=%s: " % (flag, bad.cert) in error and "it has an invalid nsCertType extension" in error
    assert contents() == before
    new_member(*peer_flags(bad, authority.cert), data_dir=directory + "/plain")  # its peer URLs do not use TLS


HOSTS = """127.0.0.1 localhost
127.0.0.1	m0.etcd m1.etcd  # the C library does not find this line by its address
127.0.0.9 a.elsewhere
"""


@pytest.fixture
def private_hosts(network, directory):
    """Names come from HOSTS alone."""
    support.own_mounts()
    for name, text in ("hosts", HOSTS), ("nsswitch.conf", "passwd: files\nhosts: files\n"):
        with open(os.path.join(directory, name), "w", encoding="ascii") as file:
            file.write(text)
        subprocess.run(["mount", "--bind", file.name, "/etc/" + name], check=True)


class AbsoluteNameServer(PeerTlsServer):
    """A member whose peer URL has a host name with a trailing dot."""

    @property
    def peer_url(self):
        return "https://%s.etcd.:%d" % (self.label, self.peer_port)


def test_wildcard_certificate_with_names_from_the_hosts_file(private_hosts, build, new_cluster, authority):
    pair = authority.issue("wildcard", "DNS:*.etcd")
    cluster = new_cluster(*pair_flags(pair), *peer_flags(pair, authority.cert), size=2, make=AbsoluteNameServer,
                          start=False)
    for member in cluster.members:
        member.extra.append("--listen-client-urls=%s,https://%s" % (member.url, member.target))
    first = cluster.start().leader()
    subprocess.run([build.ctl, "--endpoints=https://m0.etcd.:%d" % first.client_port, "--cacert=" + authority.cert,
                    "--command-timeout=%ds" % support.PATIENCE_S, "put", "a", "b"], check=True)

    # A name on the line of another address does not count.
    foreign = authority.issue("foreign", "DNS:*.elsewhere")
    subprocess.run(["curl", "-sk", "--no-alpn", "--cert", foreign.cert, "--key", foreign.key, first.listen_peer_url],
                   check=False)
    first.wait_for_log("rejected connection on peer endpoint",
                       lambda entry: 'does not match any of DNSNames ["*.elsewhere"]' in entry["error"])
