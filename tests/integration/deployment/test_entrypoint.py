"""What of docker/ can be tested without an engine: the entry point, what quoral-compose leaves behind, and that the
image is built from all it needs.

    entrypoint.py

What the entry point adds to the command line and the environment of a container, and what it leaves alone: quorald is
a program here that prints how it was called. For quoral-compose the engine is a script, whose members are all well.
"""

import os
import re
import shutil
import stat
import subprocess
import sys
import tempfile

from harness import support

ENTRYPOINT = os.path.join(support.ROOT, "docker", "entrypoint")
SHOW = """#!/bin/sh
echo "$(basename "$0")" "$@"
env | grep -E '^(QUORAL|ETCD)_' | sort
"""
DATA = "QUORAL_DATA_DIR=/var/lib/quoral"
LISTEN = "QUORAL_LISTEN_CLIENT_URLS=http://0.0.0.0:2379"
ADVERTISE = "QUORAL_ADVERTISE_CLIENT_URLS=http://%s:2379" % os.uname().nodename
PEER = "QUORAL_LISTEN_PEER_URLS=http://0.0.0.0:2380"
ALL = {DATA, LISTEN, ADVERTISE}

# (arguments, environment, the command that is run, variables that are added)
CASES = [
    ("", {}, "quorald", ALL),
    ("--name a", {}, "quorald --name a", ALL),
    ("quorald --name=a", {}, "quorald --name=a", ALL),
    ("etcd --name a", {}, "quorald --name a", ALL),
    ("/usr/local/bin/etcd -name a", {}, "quorald -name a", ALL),
    # What is said is not said again, however it is said.
    ("--data-dir /d", {}, "quorald --data-dir /d", ALL - {DATA}),
    ("-data-dir=/d", {}, "quorald -data-dir=/d", ALL - {DATA}),
    ("", {"ETCD_DATA_DIR": "/d"}, "quorald", ALL - {DATA}),
    ("", {"QUORAL_DATA_DIR": "/d"}, "quorald", ALL - {DATA}),
    ("", {"ETCD_DATA_DIR": ""}, "quorald", ALL),
    ("--data-dirs", {}, "quorald --data-dirs", ALL),
    ("", {"ETCD_ADVERTISE_CLIENT_URLS": "http://a:1"}, "quorald", {DATA, LISTEN}),
    # Who says where to listen says what to advertise; the server insists on it.
    ("--listen-client-urls http://0.0.0.0:1", {}, "quorald --listen-client-urls http://0.0.0.0:1", {DATA}),
    # Peers are only in a cluster.
    ("", {"ETCD_INITIAL_CLUSTER": "a=http://a:2380"}, "quorald", ALL | {PEER}),
    ("--initial-cluster=a=http://a:2380", {"QUORAL_LISTEN_PEER_URLS": "http://0.0.0.0:1"},
     "quorald --initial-cluster=a=http://a:2380", ALL),
    # With a configuration file, everything else is ignored: nothing is added.
    ("--config-file /c", {}, "quorald --config-file /c", set()),
    ("", {"ETCD_CONFIG_FILE": "/c"}, "quorald", set()),
    # Other programs are run as they are.
    ("quoralctl get a", {}, "quoralctl get a", set()),
    ("etcdctl get a", {"QUORAL_NAME": "n"}, "etcdctl get a", set()),
]


COMPOSE = os.path.join(support.ROOT, "docker", "quoral-compose")
ENGINE = """#!/bin/sh
case "$*" in
    'compose config') echo "    image: $QUORAL_IMAGE" ;;
    'compose up '*) : >upgraded ;;
    *State.Status*) echo running healthy ;;
    *RestartCount*) echo 0 ;;
    'inspect -f {{.Image}}'*) if [ -e upgraded ]; then echo new; else echo old; fi ;;
    'image inspect '*) echo new ;;
    'tag '*) echo "$*" ;;
    'run '*)
        [ "$(id -u)" = 0 ] || exit 0 # others cannot give files away
        while [ "$1" != sh ]; do shift; done
        script=$(printf '%s' "$3" | sed 's|^cd /|cd |')
        shift 3
        sh -c "$script" "$@" ;;
    *) printf '"RaftIndex" : 9\\n"RaftAppliedIndex" : 9\\n' ;;
esac
"""

# What makes the keys, and a look at them whenever one has changed hands: the members' own are for them alone.
MAKE_KEYS = """#!/bin/sh -e
mkdir -p admin
touch native-server native-server_secret admin/native
for member in quoral1 quoral2 quoral3; do
    [ -d $member ] || mkdir -m 0700 $member
    [ -e $member/member.key ] || install -m 0640 /dev/null $member/member.key
done
"""
CHANGE_OWNER = """#!/bin/sh -e
/bin/chown "$@"
find quoral? -prune -perm -001 -exec find {} -name member.key ! -user 2379 \\; >>../exposed
"""


def check_compose(directory):
    """It works beside what users have there: a file .env with secrets, images of a registry with a port."""
    def manage(*arguments, image="quoral"):
        done = subprocess.run([directory + "/quoral-compose", *arguments], stdout=subprocess.PIPE, text=True,
                              stderr=subprocess.STDOUT, check=False, cwd=directory, timeout=60,
                              env={"PATH": directory + ":/usr/bin:/bin", "QUORAL_IMAGE": image,
                                   "QUORAL_UPGRADE_SECONDS": "20"})
        return done.returncode, done.stdout

    shutil.copy(COMPOSE, directory)
    for name, text in (("docker", ENGINE), ("quoralutl", MAKE_KEYS), ("chown", CHANGE_OWNER)):
        with open(os.path.join(directory, name), "w", encoding="utf-8") as f:
            f.write(text)
            os.fchmod(f.fileno(), 0o755)
    settings = os.path.join(directory, ".env")
    with open(settings, "w", encoding="utf-8") as f:
        f.write("PASSWORD=x\n")
        os.fchmod(f.fileno(), 0o600)
    keys = manage("keys")
    with open(settings, encoding="utf-8") as f:
        text = f.read()
    if "PASSWORD=x\nCOMPOSE_FILE=" not in text or stat.S_IMODE(os.stat(settings).st_mode) != 0o600:
        support.fail("after %s others may read, or have lost, what is in .env:\n%s" % (keys, text))
    keys = manage("keys")
    if os.geteuid() == 0 and (keys[0] != 0 or os.path.getsize(os.path.join(directory, "exposed")) > 0):
        support.fail("while keys are renewed, others than members may read them: %s" % (keys,))
    code, said = manage("backup", "certificates")
    if code != 1 or "certificates is a directory" not in said or os.path.exists(directory + "/certificates.part"):
        support.fail("a backup in place of a directory: %d, %s" % (code, said))
    for image in ("localhost:5000/quoral", "localhost:5000/quoral:1"):
        code, said = manage("upgrade", image, image=image)
        if code != 0 or "tag old localhost:5000/quoral:previous\n" not in said:
            support.fail("the way back from %s: %d, %s" % (image, code, said))
        os.unlink(os.path.join(directory, "upgraded"))


POSTRM = os.path.join(support.ROOT, "docker", "debian", "quoral-server.postrm")
PURGE = """set -e
mount -t tmpfs none /var/lib
mkdir -p /var/lib/quoral/m1
mount -t tmpfs none /var/lib/quoral/m1
touch /var/lib/quoral/file /var/lib/quoral/m1/file
sh "$1" purge
find /var/lib/quoral -type f
"""


def check_purge():
    """Data may lie on a disk of their own, which stays mounted: the package goes all the same."""
    done = subprocess.run(["unshare", "--mount", "sh", "-c", PURGE, "sh", POSTRM], check=False, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    if done.returncode != 0 or done.stdout:
        support.fail("the purge of the package ends with %d: %s" % (done.returncode, done.stdout + done.stderr))


def check_packages():
    """./dev and the Dockerfile build the same programs. The image has no tests."""
    with open(os.path.join(support.ROOT, "dev"), encoding="utf-8") as f:
        lists = re.findall(r"(?s)^(?:build|image)_packages=\((.*?)\)", f.read(), re.M)
    needed = set(" ".join(lists).split()) - {"libcmocka-dev", "patch"}
    with open(os.path.join(support.ROOT, "docker", "Dockerfile"), encoding="utf-8") as f:
        missing = needed - set(f.read().split())
    if missing:
        support.fail("docker/Dockerfile does not install %s" % sorted(missing))


def main():
    check_packages()
    if os.geteuid() == 0:
        check_purge()
    with tempfile.TemporaryDirectory(prefix="quoral-entrypoint-") as directory:
        for name in ("quorald", "quoralctl", "etcdctl"):
            with open(os.path.join(directory, name), "w", encoding="utf-8") as f:
                f.write(SHOW)
                os.fchmod(f.fileno(), 0o755)
        for arguments, environment, command, added in CASES:
            done = subprocess.run(["sh", ENTRYPOINT] + arguments.split(), check=False, text=True,
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                                  env=dict(environment, PATH=directory + ":/usr/bin:/bin"))
            lines = done.stdout.splitlines()
            given = {"%s=%s" % pair for pair in environment.items()}
            if done.returncode != 0 or lines[:1] != [command] or set(lines[1:]) != given | added:
                support.fail("%r with %s gives %d and\n%s" % (arguments, environment, done.returncode, done.stdout))
        check_compose(directory)
    print("%d ways to start a container" % len(CASES))
    return 0


if __name__ == "__main__":
    sys.exit(main())
