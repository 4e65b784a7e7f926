"""quoralctl does with TLS what the reference's etcdctl does: the same flags and variables, endpoints and errors.

    ctl_tls.py --server build/release/quorald --ctl build/release/quoralctl [--of server]

Both tools run the same commands against servers that differ in their certificates: the reference etcd, or with
--of server the server under test. What quoralctl says besides is checked, too.
"""

import os
import re
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Dict, List, NamedTuple, Optional, Tuple

from harness import support
from harness.certificates import Authority, Pair
from harness.program import Program

TIMEOUT_S = support.PATIENCE_S
LOG_LINE = re.compile(r'^\{"level".*\n', re.MULTILINE)
WARNING = re.compile(r"^Warning: (.*)\n", re.MULTILINE)
PATH = re.compile(r"^Error: \S+/\S+: ", re.MULTILINE)  # quoralctl says which file it is
TOOK = re.compile(r"took = \S+")


class Server(support.Server):
    """With a certificate, unless there is none."""

    def __init__(self, binary: str, directory: str, name: str, pair: Optional[Pair], *flags: str) -> None:
        extra = list(flags)
        if pair:
            extra += ["--cert-file=" + pair.cert, "--key-file=" + pair.key]
        super().__init__(binary, os.path.join(directory, name), extra, label=name)
        self.scheme = "https" if pair else "http"

    @property
    def url(self) -> str:
        return self.scheme + "://" + self.target


class Case(NamedTuple):
    """One command, and what quoralctl says besides what etcdctl says."""

    command: str
    warning: str = ""
    variables: Optional[Dict[str, str]] = None


class World:
    """The certificates, and the servers that show them."""

    def __init__(self, binary: str, directory: str) -> None:
        self.ca = Authority(directory, "ca")
        self.other = Authority(directory, "other")
        self.client = self.ca.issue("alice")
        self.foreign = self.other.issue("mallory")
        here = self.ca.issue("here", "DNS:localhost,IP:127.0.0.1")
        self.servers = {
            "plain": Server(binary, directory, "plain", None),
            "tls": Server(binary, directory, "tls", here),
            "strict": Server(binary, directory, "strict", here, "--client-cert-auth",
                             "--trusted-ca-file=" + self.ca.cert),
            "elsewhere": Server(binary, directory, "elsewhere",
                                self.ca.issue("elsewhere", "DNS:a.example,IP:10.9.9.9")),
            "nameless": Server(binary, directory, "nameless", self.ca.issue("127.0.0.1")),
            "expired": Server(binary, directory, "expired", self.ca.issue("expired", "IP:127.0.0.1", days=-1)),
        }
        for server in self.servers.values():
            server.start(wait=False)
        for server in self.servers.values():
            server.wait_ready(60)

    def names(self) -> Dict[str, str]:
        """What the commands below are written with."""
        names = {name: server.target for name, server in self.servers.items()}
        return dict(names, ca="--cacert=" + self.ca.cert, other="--cacert=" + self.other.cert,
                    alice="--cert=%s --key=%s" % self.client, mallory="--cert=%s --key=%s" % self.foreign,
                    cert=self.client.cert, key=self.client.key, foreign_key=self.foreign.key, ca_file=self.ca.cert,
                    port=str(self.servers["tls"].client_port), other_port=str(self.servers["elsewhere"].client_port))

    def stop(self) -> None:
        for server in self.servers.values():
            server.stop()


GET = "get a --command-timeout={patience} --endpoints="
UNKNOWN = "tls: failed to verify certificate: x509: certificate signed by unknown authority"
ONLY_TLS = "answers, but only with TLS"
NO_TLS = "answers, but without TLS"

CASES = [
    # Which endpoints have TLS, and by which flags.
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
    # Whom the client trusts.
    Case(GET + "https://{tls}", UNKNOWN),
    Case(GET + "https://{tls} {other}", UNKNOWN),
    Case(GET + "https://{elsewhere} {ca}", "certificate is valid for 10.9.9.9, not 127.0.0.1"),
    Case(GET + "https://localhost:{other_port} {ca}", "certificate is valid for a.example, not localhost"),
    Case(GET + "https://{elsewhere} {ca} --insecure-skip-tls-verify"),
    Case(GET + "https://{nameless} {ca}", "because it doesn't contain any IP SANs"),
    Case(GET + "https://{expired} {ca}", "certificate has expired or is not yet valid"),
    # Whom the server trusts.
    Case(GET + "https://{strict} {ca} {alice}"),
    Case(GET + "https://{strict} {ca}", "tls: certificate required (--cert or --credentials names one)"),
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
    Case("member list --command-timeout=2s {ca} --endpoints=https://{strict}", "certificate required"),
    Case("lease grant 9 --command-timeout=2s {ca} --endpoints=https://{strict}", "certificate required"),
    Case("endpoint health --command-timeout=2s {ca} --endpoints=http://{plain},https://{tls},https://{strict}",
         "certificate required"),
    Case("lock l echo held {ca} {alice} --endpoints=https://{strict}"),
    Case("make-mirror {tls} --dest-cert={cert} --endpoints={plain}"),
    Case("make-mirror {tls} --dest-cacert=/no/such/file --endpoints={plain}"),
]


def run(tool: str, case: Case, names: Dict[str, str]) -> Tuple[int, str, str]:
    environment = {k: v for k, v in os.environ.items() if not re.match("ETCD|QUORAL|SSL_CERT", k)}
    for name, value in (case.variables or {}).items():
        environment["ETCDCTL_" + name] = value.format(**names)
    done = subprocess.run([tool, *case.command.format(**names).split()], capture_output=True, text=True,
                          env=environment, timeout=TIMEOUT_S, stdin=subprocess.DEVNULL, check=False)
    # Endpoints come in the order of their answers.
    out = "".join(sorted(TOOK.sub("took", done.stdout).splitlines(True)))
    return done.returncode, out, LOG_LINE.sub("", done.stderr)


def compare(ctl: str, etcdctl: str, case: Case, names: Dict[str, str]) -> str:
    """Empty, or what is wrong. Who gets no answer waits as long as he may."""
    names = dict(names, patience="2s" if case.warning else "20s")
    code, out, err = run(ctl, case, names)
    theirs = run(etcdctl, case, names)
    warnings = "\n".join(WARNING.findall(err))
    ours = code, out, PATH.sub("Error: ", WARNING.sub("", err))
    if ours != theirs:
        return "%s\n  quoralctl: %s\n  etcdctl:   %s" % (case.command, ours, theirs)
    if case.warning not in warnings or (warnings and not case.warning):
        return "%s\n  warns: %r, not %r; %s" % (case.command, warnings, case.warning, err)
    return ""


def expect(ctl: str, arguments: List[str], text: str) -> None:
    done = subprocess.run([ctl, *arguments], capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    if done.returncode != 0 or text not in done.stdout:
        support.fail("%s: %d\n%s%s" % (" ".join(arguments), done.returncode, done.stdout, done.stderr))


def renewed_certificates(ctl: str, world: World) -> None:
    """A watch and a mirror go on when all certificates are of another CA, whose files have taken the places of the old
    ones."""
    strict, plain = world.servers["strict"], world.servers["plain"]
    # From the first revision on: nobody says when a watch "from now" has begun, and the mirror may be faster.
    watch = Program(ctl, "--endpoints", strict.url, "--cacert", world.ca.cert, "--cert", world.client.cert,
                    "--key", world.client.key, "watch", "--prefix", "/r/", "--rev=1")
    mirror = Program(ctl, "--endpoints", plain.url, "make-mirror", "--prefix=/r/", "--dest-cacert", world.ca.cert,
                     "--dest-cert", world.client.cert, "--dest-key", world.client.key, strict.url)
    put = ["--endpoints", plain.url, "put"]
    expect(ctl, [*put, "/r/1", "before"], "OK")
    watch.expect("before")
    strict.kill()
    directory = os.path.dirname(world.ca.cert)
    new = Authority(directory, "ca")
    new.issue("here", "DNS:localhost,IP:127.0.0.1")
    new.issue("alice")
    strict.start()
    expect(ctl, [*put, "/r/2", "after"], "OK")
    watch.expect("after")
    for program in (watch, mirror):
        program.process.kill()
        program.wait()


def main() -> None:
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--ctl", required=True)
    parser.add_argument("--of", choices=["reference", "server"], default="reference", help="whose servers")
    options = support.parse(parser)
    _, etcd, etcdctl = support.reference()
    ctl = os.path.abspath(options.ctl)
    directory = support.scratch("ctl-tls", in_memory=True)
    world = None
    try:
        world = World(etcd if options.of == "reference" else options.server, directory)
        names = world.names()
        begin = time.monotonic()
        with ThreadPoolExecutor(4) as pool:
            wrong = [text for text in pool.map(lambda case: compare(ctl, etcdctl, case, names), CASES) if text]
        print("%d commands in %.0f s" % (len(CASES), time.monotonic() - begin))
        print("\n".join(wrong))
        renewed_certificates(ctl, world)
        support.count("quoralctl with TLS: %d commands compared, %d different" % (len(CASES), len(wrong)))
    finally:
        if world:
            world.stop()
        shutil.rmtree(directory)
    sys.exit(1 if wrong else 0)


if __name__ == "__main__":
    main()
