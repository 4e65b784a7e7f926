"""`quorald --health`, the health check of the image: it answers, whoever the member lets in.

    health_check.py --server build/release/quorald --ctl build/release/quoralctl"""

import json
import os
import shutil
import socket
import subprocess
import sys

from harness import support
from harness.certificates import Authority

SOCKET = {"HEALTH_SOCKET": "quoral-test-%d" % os.getpid()}


class Server(support.Server):
    """One that has read a file: flags and variables do not count."""

    def command(self):
        return [self.binary, "--config-file=" + self.extra[0]]

    def environment(self):
        return dict(os.environ, **SOCKET)


def ask(server, variables, wanted):
    """With this exit code; what it prints."""
    environment = {name: value for name, value in os.environ.items() if name not in SOCKET}
    done = subprocess.run([server, "--health"], env=dict(environment, **variables), stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, timeout=30, check=False)
    if done.returncode != wanted:
        support.fail("--health ends with %d and says %s" % (done.returncode, done.stdout))
    return done.stdout


def occupy():
    """As many connections to a member that hangs as there is room for: those of earlier checks stay, too."""
    name = "\0%s-%d" % (SOCKET["HEALTH_SOCKET"], os.stat("/proc/self/ns/mnt").st_ino)
    held = []
    while True:
        held.append(socket.socket(socket.AF_UNIX))
        held[-1].setblocking(False)
        try:
            held[-1].connect(name)
        except BlockingIOError:
            return held


def write_configuration(server, authority):
    """Only those get in who show a certificate. The member's own is none for clients."""
    own = authority.issue("member", "IP:127.0.0.1", usage="serverAuth")
    url = "https://" + server.target
    with open(server.extra[0], "w", encoding="utf-8") as f:
        json.dump({"data-dir": server.data_dir, "listen-client-urls": url, "advertise-client-urls": url,
                   "listen-peer-urls": server.listen_peer_url,
                   "initial-advertise-peer-urls": server.peer_url, "initial-cluster": "default=" + server.peer_url,
                   "listen-native-urls": "none", "listen-publish-urls": "none",
                   "client-transport-security": {"cert-file": own.cert, "key-file": own.key, "client-cert-auth": True,
                                                 "trusted-ca-file": authority.cert}}, f)


def enforce_users(server, ctl, authority):
    root = authority.issue("root")
    for line in ("user add root --no-password", "user grant-role root root", "auth enable"):
        done = subprocess.run([ctl, "--endpoints=https://" + server.target, "--cacert=" + authority.cert,
                               "--cert=" + root.cert, "--key=" + root.key, *line.split()],
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        if done.returncode != 0:
            support.fail("%s: %s" % (line, done.stdout))


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--ctl", required=True)
    options = support.parse(parser)
    directory = support.scratch("health")
    server = Server(options.server, os.path.join(directory, "data"), [os.path.join(directory, "quorald.json")])
    try:
        authority = Authority(directory, "ca")
        write_configuration(server, authority)
        if "HEALTH_SOCKET is not set" not in ask(options.server, {}, 1):
            support.fail("nobody is told what it is for")
        ask(options.server, SOCKET, 1)  # nobody is there
        server.start()
        if json.loads(ask(options.server, SOCKET, 0)) != {"health": "true", "reason": ""}:
            support.fail("it does not say that it is healthy")
        enforce_users(server, options.ctl, authority)
        ask(options.server, SOCKET, 0)
        server.pause()
        if "does not answer" not in ask(options.server, SOCKET, 1):
            support.fail("a member that hangs is not told from one that is gone")
        held = occupy()
        if "does not answer" not in ask(options.server, SOCKET, 1):
            support.fail("with %d checks before, a member that hangs is taken for one that is gone" % len(held))
    finally:
        server.stop()
        shutil.rmtree(directory)
    print("healthy behind certificates and users")
    return 0


if __name__ == "__main__":
    sys.exit(main())
