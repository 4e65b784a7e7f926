"""quoralctl handles TLS as etcdctl does: the same flags, variables, endpoint schemes and errors.

Both tools run the same commands against servers with different certificates; ./dev hunt repeats this with the reference
etcd as the server. quoralctl's additional warnings are checked too.
"""

import os
import re
import subprocess
from typing import NamedTuple, Optional

import pytest

from harness import stores, support
from harness.certificates import Authority
from harness.client import Client
from harness.ctl_script import growing_timeouts
from harness.program import Program

LOG_LINE = re.compile(r'^\{"level".*\n', re.MULTILINE)
WARNING = re.compile(r"^Warning: (.*)\n", re.MULTILINE)
PATH = re.compile(r"^Error: \S+/\S+: ", re.MULTILINE)  # only quoralctl names the file
TOOK = re.compile(r"took = \S+")
LOCALHOST = "DNS:localhost,IP:127.0.0.1"


class Case(NamedTuple):
    """A command, and the warning that only quoralctl prints. A command with a warning fails."""

    command: str
    warning: str = ""
    variables: Optional[dict] = None


GET = "get a --endpoints="
UNKNOWN = "tls: failed to verify certificate: x509: certificate signed by unknown authority"
ONLY_TLS = "answers, but only with TLS"
NO_TLS = "answers, but without TLS"

CASES = [
    # Which endpoints and flags select TLS.
    Case(GET + "https://{tls} {ca}"),
    Case(GET + "{tls} {ca}"),
    Case(GET + "HTTP://{plain} {ca}"),
    Case(GET + "https://localhost:{port} {ca}"),
    Case(GET + "https://{tls} --insecure-skip-tls-verify"),
    Case(GET + "{tls} --insecure-skip-tls-verify"),
    Case(GET + "{tls} --insecure-transport=false", UNKNOWN),
    Case(GET + "{tls}", ONLY_TLS),
    Case(GET + "http://{tls} {ca}", ONLY_TLS),
    Case(GET + "https://{plain} {ca}", NO_TLS),
    Case(GET + "{plain} {ca}", NO_TLS),
    Case(GET + "{plain} --insecure-transport=false", NO_TLS),
    Case(GET + "https://{tls},{strict} {ca} {alice}"),
    Case(GET + "http://{plain},{tls} {ca}"),
    # The client verifies the server.
    Case(GET + "https://{tls}", UNKNOWN),
    Case(GET + "https://{tls} {other}", UNKNOWN),
    Case(GET + "https://{elsewhere} {ca}", "certificate is valid for 10.9.9.9, not 127.0.0.1"),
    Case(GET + "https://localhost:{other_port} {ca}", "certificate is valid for a.example, not localhost"),
    Case(GET + "https://{elsewhere} {ca} --insecure-skip-tls-verify"),
    Case(GET + "https://{nameless} {ca}", "because it doesn't contain any IP SANs"),
    Case(GET + "https://{expired} {ca}", "certificate has expired or is not yet valid"),
    # The server verifies the client.
    Case(GET + "https://{strict} {ca} {alice}"),
    Case(GET + "https://{strict} {ca}",
         "tls: certificate required (--cert or --credentials supplies a client certificate)"),
    Case(GET + "https://{strict} {ca} {mallory}", "remote error: tls: unknown certificate authority"),
    # Files.
    Case(GET + "https://{strict} {ca} --cert={cert}"),
    Case(GET + "https://{strict} {ca} --key={key}"),
    Case(GET + "https://{strict} {ca} --cert={cert} --key={foreign_key}"),
    Case(GET + "https://{strict} {ca} --cert={key} --key={key}"),
    Case(GET + "https://{strict} {ca} --cert={cert} --key={cert}"),
    Case(GET + "https://{strict} --cacert=/no/such/file"),
    Case(GET + "https://{strict} {ca} --cert=/no/such/file --key={key}"),
    Case(GET + "https://{strict} --cacert="),
    Case(GET + "https://{strict} --cert= --key="),
    # Variables.
    Case(GET + "https://{strict}", "", {"CACERT": "{ca_file}", "CERT": "{cert}", "KEY": "{key}"}),
    Case(GET + "{tls}", "", {"INSECURE_SKIP_TLS_VERIFY": "true"}),
    Case(GET + "{tls}", UNKNOWN, {"INSECURE_TRANSPORT": "false"}),
    Case(GET + "https://{tls}", UNKNOWN, {"CACERT": ""}),
    # Other commands.
    Case("put a b {ca} {alice} --endpoints=https://{strict}"),
    Case("member list {ca} --endpoints=https://{strict}", "certificate required"),
    Case("lease grant 9 {ca} --endpoints=https://{strict}", "certificate required"),
    Case("endpoint health {ca} --endpoints=http://{plain},https://{tls},https://{strict}", "certificate required"),
    Case("lock l echo held {ca} {alice} --endpoints=https://{strict}"),
    Case("make-mirror {tls} --dest-cert={cert} --endpoints={plain}"),
    Case("make-mirror {tls} --dest-cacert=/no/such/file --endpoints={plain}"),
]


def tls_member(new_member, pair, *flags, binary=None):
    server = new_member("--cert-file=" + pair.cert, "--key-file=" + pair.key, *stores.QUICK_START, *flags,
                        binary=binary, start=False)
    server.extra.append("--listen-client-urls=https://" + server.target)
    return server


@pytest.fixture(scope="module", params=["quorald", pytest.param("etcd", marks=pytest.mark.hunt)])
def names(request, new_member, etcd):
    """Starts the servers, and yields the values of the placeholders in CASES."""
    binary = etcd if request.param == "etcd" else None
    directory = support.scratch("certificates", in_memory=True)
    ca, other = Authority(directory, "ca"), Authority(directory, "other")
    alice, mallory, here = ca.issue("alice"), other.issue("mallory"), ca.issue("here", LOCALHOST)
    settings = {"tls": [here], "strict": [here, "--client-cert-auth", "--trusted-ca-file=" + ca.cert],
                "elsewhere": [ca.issue("elsewhere", "DNS:a.example,IP:10.9.9.9")], "nameless": [ca.issue("127.0.0.1")],
                "expired": [ca.expiring("expired", "IP:127.0.0.1", since_s=7200, left_s=-3600)]}
    servers = {name: tls_member(new_member, *setting, binary=binary) for name, setting in settings.items()}
    servers["plain"] = new_member(*stores.QUICK_START, binary=binary, start=False)
    for server in servers.values():
        server.start(wait=False)
    for server in servers.values():
        server.wait_ready(support.PATIENCE_S)
    yield dict({name: server.target for name, server in servers.items()},
               ca="--cacert=" + ca.cert, other="--cacert=" + other.cert, alice="--cert=%s --key=%s" % alice,
               mallory="--cert=%s --key=%s" % mallory, cert=alice.cert, key=alice.key, foreign_key=mallory.key,
               ca_file=ca.cert, port=servers["tls"].client_port, other_port=servers["elsewhere"].client_port)
    for server in servers.values():
        server.stop()


def run(tool, case, names, timeout):
    environment = {k: v for k, v in os.environ.items() if not k.startswith("SSL_CERT")}
    environment.update(GOMAXPROCS="1", GOGC="off")  # etcdctl starts faster
    for name, value in (case.variables or {}).items():
        environment["ETCDCTL_" + name] = value.format(**names)
    done = subprocess.run([tool, "--command-timeout=" + timeout, *case.command.format(**names).split()],
                          capture_output=True, text=True, env=environment, stdin=subprocess.DEVNULL, check=False)
    out = "".join(sorted(TOOK.sub("took", done.stdout).splitlines(True)))  # endpoints answer in any order
    return done.returncode, out, LOG_LINE.sub("", done.stderr)


def case_id(case):
    return re.sub(r"\W+", "_", " ".join([case.command.removeprefix(GET), *(case.variables or ())])).strip("_")


@pytest.mark.xdist_group("ctl_tls")
@pytest.mark.parametrize("case", CASES, ids=case_id)
def test_same_result_as_etcdctl(build, etcdctl, names, case):
    # A failing command waits out its timeout, which must be long enough for the handshakes.
    for timeout in growing_timeouts() if case.warning else ["%ds" % support.PATIENCE_S]:
        code, out, err = run(build.ctl, case, names, timeout)
        warnings = "\n".join(WARNING.findall(err))
        ours = code, out, PATH.sub("Error: ", WARNING.sub("", err))
        theirs = run(etcdctl, case, names, timeout)
        if ours == theirs and case.warning in warnings:
            break
    assert ours == theirs
    assert case.warning in warnings if case.warning else not warnings


@pytest.mark.parametrize("of", [pytest.param("quorald", marks=pytest.mark.smoke),
                                pytest.param("etcd", marks=pytest.mark.hunt)])
def test_watch_and_mirror_reload_replaced_certificates(build, new_member, directory, of):
    """All files are replaced with those of a new CA while the server is down."""
    def issue_all():
        ca = Authority(directory, "ca")
        return ca.cert, ca.issue("here", LOCALHOST), ca.issue("alice")

    binary = support.reference()[1] if of == "etcd" else None
    ca, here, alice = issue_all()
    strict = tls_member(new_member, here, "--client-cert-auth", "--trusted-ca-file=" + ca, binary=binary).start()
    plain = new_member(*stores.QUICK_START, binary=binary)
    url, client = "https://" + strict.target, Client(plain)
    # The watch starts at the first revision, because the mirror may write before the watch is established.
    watch = Program(build.ctl, "--endpoints", url, "--cacert", ca, "--cert", alice.cert, "--key", alice.key,
                    "watch", "--prefix", "/r/", "--rev=1")
    Program(build.ctl, "--endpoints", plain.url, "--command-timeout=%ds" % support.PATIENCE_S, "make-mirror",
            "--prefix=/r/", "--dest-cacert", ca, "--dest-cert", alice.cert, "--dest-key", alice.key, url)
    client.put("/r/1", "before")
    watch.expect("before")
    strict.kill()
    issue_all()
    strict.start()
    client.put("/r/2", "after")
    watch.expect("after")
