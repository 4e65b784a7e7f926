"""What of docker/ can be tested without an engine: the entry point, what quoral-compose leaves behind, and that the
image is built from all it needs.

What the entry point adds to the command line and the environment of a container, and what it leaves alone: quorald is
a program here that prints how it was called. For quoral-compose the engine is a script, whose members are all well.
"""

import os
import pathlib
import re
import shutil
import stat
import subprocess

import pytest

from deployment.docker_engine import MOCK_START
from harness import manual, support

pytestmark = pytest.mark.smoke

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
    # With --join, quorald chooses the addresses.
    ("--join a,b,c", {}, "quorald --join a,b,c", {DATA}),
    # A secret requires TLS.
    ("--secret s", {}, "quorald --secret s", {each.replace("http:", "https:") for each in ALL}),
    ("", {"ETCD_SECRET": "s"}, "quorald", ALL),
    # With a configuration file, everything else is ignored: nothing is added.
    ("--config-file /c", {}, "quorald --config-file /c", set()),
    ("", {"ETCD_CONFIG_FILE": "/c"}, "quorald", set()),
    # Other programs are run as they are.
    ("quoralctl get a", {}, "quoralctl get a", set()),
    ("etcdctl get a", {"QUORAL_NAME": "n"}, "etcdctl get a", set()),
]


COMPOSE = os.path.join(support.ROOT, "docker", "quoral-compose")
ENGINE = MOCK_START + """
case "$*" in
    'compose config')
        : "${QUORAL_IMAGE:=$DEFAULT_IMAGE}"
        echo services:
        printf '  %s:\\n    image: %s\\n' app other quoral1 "$QUORAL_IMAGE" quoral2 "${FIXED:-$QUORAL_IMAGE}" ;;
    'compose up '*) [ "$STUCK" ] || : >upgraded ;;
    'compose ps '*" $REMOVED" | 'ps '*) ;;
    *compose.project*) ;;
    'compose ps '*) printf '%s\\n' one-off member ;;
    *compose.oneoff*member) echo False ;;
    *compose.oneoff*) echo True ;;
    *one-off*) exit 1 ;;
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
for member in quoral1 quoral2 quoral3 quoral-replica; do
    [ -d $member ] || mkdir -m 0700 $member
    [ -e $member/member.key ] || install -m 0640 /dev/null $member/member.key
done
"""
CHANGE_OWNER = """#!/bin/sh -e
/bin/chown "$@"
find quoral* -prune -perm -001 -exec find {} -name member.key ! -user 2379 \\; >>../exposed
"""


@pytest.fixture
def manage(directory):
    """Runs quoral-compose beside what users have there: a file .env with secrets."""
    def run(*arguments, image="quoral", **variables):
        done = subprocess.run([directory + "/quoral-compose", *arguments], stdout=subprocess.PIPE, text=True,
                              stderr=subprocess.STDOUT, check=False, cwd=directory,
                              env={"PATH": directory + ":/usr/bin:/bin", "DEFAULT_IMAGE": image, **variables,
                                   "QUORAL_UPGRADE_SECONDS": str(support.PATIENCE_S)})
        return done.returncode, done.stdout

    shutil.copy(COMPOSE, directory)
    for name, text in (("docker", ENGINE), ("quoralutl", MAKE_KEYS), ("chown", CHANGE_OWNER)):
        manual.save(os.path.join(directory, name), text)
    with open(os.path.join(directory, ".env"), "w", encoding="utf-8") as f:
        f.write("PASSWORD=x\n")
        os.fchmod(f.fileno(), 0o600)
    return run


def test_keys_keep_the_env_file_private_and_complete(manage, directory):
    settings = os.path.join(directory, ".env")
    keys = manage("keys")
    with open(settings, encoding="utf-8") as f:
        assert "PASSWORD=x\nCOMPOSE_FILE=" in f.read(), keys
    assert stat.S_IMODE(os.stat(settings).st_mode) == 0o600


def test_keys_add_to_the_listed_compose_files(manage, directory):
    settings = pathlib.Path(directory, ".env")
    settings.write_text("COMPOSE_FILE='compose.yaml:my prod.yaml'\n", "utf-8")
    manage("keys")
    assert "='compose.yaml:my prod.yaml:compose.tls.yaml:compose.native.yaml'\n" in settings.read_text("utf-8")


def test_member_keys_stay_private_while_they_are_renewed(manage, directory):
    support.need_root("changing the owner of files")
    manage("keys")
    code, said = manage("keys")
    assert code == 0, said
    assert os.path.getsize(os.path.join(directory, "exposed")) == 0


@pytest.mark.parametrize("members", ["quoral*", "quoral2"])
def test_keys_never_lists_a_revoked_key_again(manage, directory, build, members):
    support.need_root("changing the owner of files")
    pathlib.Path(directory, "quoralutl").write_text('#!/bin/sh\nexec %s "$@"\n' % build.utl)
    keys = pathlib.Path(directory, "certificates")
    manage("keys", "root", "an app")
    before = {name: (keys / name / "native").read_text() for name in ("root", "an app")}
    for path in [*keys.glob(members + "/native-clients/an app"), keys / "an app/native"]:
        path.unlink()
    (keys / "native-clients.keys").write_text("# An earlier release's list, which lacks root.\n")
    code, said = manage("keys", "root", "an app")
    assert code == 0 and "quoral1/native-clients: adding the key of an app" in said and "key of root" not in said
    listed = {path.read_text() for path in keys.glob("*/native-clients/*")}
    assert listed == {before["root"], (keys / "an app/native").read_text()} and before["an app"] not in listed
    for path in keys.glob("*/native-clients"):
        shutil.rmtree(path)
    assert manage("keys", "root")[0] == 0 and (keys / "quoral1/native-clients/root").read_text() != before["root"]


def test_backup_skips_a_member_without_a_container(manage):
    assert manage("backup", "now.db", REMOVED="quoral1") == (0, "== saved a snapshot of quoral2 to now.db\n")


def test_backup_refuses_a_directory(manage, directory):
    os.mkdir(os.path.join(directory, "certificates"))
    code, said = manage("backup", "certificates")
    assert code == 1 and "certificates is a directory" in said
    assert not os.path.exists(directory + "/certificates.part")


@pytest.mark.parametrize("image", ["localhost:5000/quoral", "localhost:5000/quoral:1"])
def test_upgrade_tags_the_previous_image_of_a_registry_with_a_port(manage, image):
    code, said = manage("upgrade", image, image=image)
    assert code == 0 and "tag old localhost:5000/quoral:previous\n" in said


def test_upgrade_tags_the_previous_image_if_the_new_one_also_has_its_name(manage):
    code, said = manage("upgrade", "quoral:2")
    assert code == 0 and "tag old quoral:previous\n" in said


@pytest.mark.parametrize("variable, wrong, right", [("QUORAL_IMAGE", "quoral", "quoral:2"),
                                                    ("LATER_ENV_FILE", "image.env", "other.env")])
def test_upgrade_refuses_if_the_next_up_would_undo_it(manage, directory, variable, wrong, right):
    settings = pathlib.Path(directory, ".env")
    settings.with_name("image.env").write_text("QUORAL_IMAGE=quoral\n", "utf-8")
    settings.with_name("other.env").write_text("STAGE=prod\n", "utf-8")
    code, said = manage("upgrade", "quoral:2", **{variable: wrong})
    assert code == 1 and "nothing was changed" in said and not os.path.exists(directory + "/upgraded")
    assert settings.read_text("utf-8") == "PASSWORD=x\n"
    assert manage("upgrade", "quoral:2", **{variable: right})[0] == 0
    assert settings.read_text("utf-8") == "PASSWORD=x\nQUORAL_IMAGE=quoral:2\n"
    assert not list(settings.parent.glob(".env.*"))


@pytest.mark.parametrize("fault, message", [("FIXED", "quoral2 does not take its image"), ("STUCK", "is incomplete")])
def test_upgrade_fails_if_a_member_keeps_its_image(manage, directory, fault, message):
    code, said = manage("upgrade", "quoral:2", **{fault: "quoral"})
    assert code == 1 and message in said and "all members run" not in said
    assert not os.path.exists(directory + "/upgraded")


@pytest.mark.parametrize("exists", [False, True])
def test_dev_image_never_moves_the_default_tag(exists):
    script = """eval "$(sed -n '/^tag_default_image()/,/^}/p' dev)"
        say() { :; }
        docker() { if [ "$1" = tag ]; then echo "$*"; else return %d; fi; }
        tag_default_image quoral:2""" % (not exists)
    said = subprocess.check_output(["bash", "-ec", script], cwd=support.ROOT, text=True)
    assert said == ("" if exists else "tag quoral:2 quoral\n")


POSTRM = os.path.join(support.ROOT, "packaging", "debian", "quoral-server.postrm")
PURGE = """set -e
mount -t tmpfs none /var/lib
mkdir -p /var/lib/quoral/m1
mount -t tmpfs none /var/lib/quoral/m1
touch /var/lib/quoral/file /var/lib/quoral/m1/file
sh "$1" purge
find /var/lib/quoral -type f
"""


def test_purge_succeeds_with_a_mounted_data_directory():
    """Data may lie on a disk of their own, which stays mounted: the package goes all the same."""
    if subprocess.run(["unshare", "--mount", "true"], check=False).returncode != 0:
        support.missing("cannot create a mount namespace (root is needed)")
    done = subprocess.run(["unshare", "--mount", "sh", "-c", PURGE, "sh", POSTRM], check=False, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    if done.returncode != 0 or done.stdout:
        support.fail("the purge of the package ends with %d: %s" % (done.returncode, done.stdout + done.stderr))


def test_dockerfile_installs_all_build_packages():
    """./dev and the Dockerfile build the same programs. The image has no tests."""
    with open(os.path.join(support.ROOT, "dev"), encoding="utf-8") as f:
        lists = re.findall(r"(?s)^(?:build|image)_packages=\((.*?)\)", f.read(), re.M)
    assert len(lists) == 2, "./dev no longer defines build_packages and image_packages"
    needed = set(" ".join(lists).split()) - {"libcmocka-dev", "patch"}
    with open(os.path.join(support.ROOT, "docker", "Dockerfile"), encoding="utf-8") as f:
        missing = needed - set(f.read().split())
    if missing:
        support.fail("docker/Dockerfile does not install %s" % sorted(missing))


@pytest.mark.parametrize("arguments, environment, command, added", CASES,
                         ids=[" ".join([*case[1], *case[0].split()]).replace(" ", "_") or "nothing" for case in CASES])
def test_entrypoint_adds_only_missing_settings(directory, arguments, environment, command, added):
    for name in ("quorald", "quoralctl", "etcdctl"):
        manual.save(os.path.join(directory, name), SHOW)
    lines = subprocess.run(["sh", ENTRYPOINT] + arguments.split(), check=True, text=True, stdout=subprocess.PIPE,
                           stderr=subprocess.STDOUT,
                           env=dict(environment, PATH=directory + ":/usr/bin:/bin")).stdout.splitlines()
    assert lines[:1] == [command]
    assert set(lines[1:]) == {"%s=%s" % pair for pair in environment.items()} | added
