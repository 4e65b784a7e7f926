"""A Compose cluster without TLS that a released version has written adopts --join, and later enables authentication."""

import re

import pytest

from deployment import docker_engine
from deployment.docker_engine import docker, run
from deployment.test_compose_folder import BUNDLE, CALL_S, Folder
from harness import released
from harness.support import wait_until

pytestmark = [pytest.mark.hunt, pytest.mark.long, pytest.mark.xdist_group("docker")]

BEFORE_JOIN = "0.9.0"
BEFORE_SECRET = "0.14.0"


def ctl(folder, member, *words):
    return folder.say("exec", "-T", member, "quoralctl", "--command-timeout=%ds" % CALL_S, *words)


def succeeds(folder, *words):
    return run(*folder.compose, "exec", "-T", "quoral1", "quoralctl", *words, cwd=folder.path, check=False)[0] == 0


@pytest.mark.parametrize("is_rolling", [True, False], ids=["upgrade", "down_and_up"])
def test_released_volumes_adopt_join(build, directory, is_rolling):
    folder = Folder(docker_engine.usable_compose("a Compose upgrade"), directory, build.programs, BEFORE_JOIN)
    folder.make_old_image()
    run(BUNDLE, folder.new, folder.path)
    folder.start_released_version()
    ctl(folder, "quoral1", "put", "greeting", "hello")
    if is_rolling:
        folder.manage("upgrade", folder.new)
    else:
        folder.say("down")
        folder.write_environment(QUORAL_IMAGE=folder.new)
        folder.say("up", "-d")
        folder.wait_until_healthy()

    wait_until("the cluster has adopted --join", lambda: succeeds(folder, "member", "voters"), interval=1)
    folder.wipe("quoral1")
    folder.say("up", "-d")
    folder.wait_until_healthy()
    assert ctl(folder, "quoral1", "get", "greeting") == "greeting\nhello\n"
    if is_rolling:
        replace_with_authentication(folder)


def replace_with_authentication(folder):
    """Open joining is refused, until an operator has removed the member and added it again."""
    ctl(folder, "quoral1", "user", "add", "root:secret")
    ctl(folder, "quoral1", "user", "grant-role", "root", "root")
    ctl(folder, "quoral1", "auth", "enable")
    listed = ctl(folder, "quoral1", "--user=root:secret", "member", "list")
    former = re.findall(r"(?m)^(\w+), started, quoral3,", listed)
    folder.wipe("quoral3")
    folder.say("up", "-d")
    waiting = folder.say("ps", "-q", "quoral3").strip()
    wait_until("quoral3 is refused", lambda: "authentication" in docker("logs", waiting), interval=0.5)
    for command in ("member remove " + former[0], "member add quoral3 --peer-urls=http://quoral3:2380 --learner"):
        words = ["--user=root:secret", *command.split()]
        # A membership change is refused for a few seconds after a member has disconnected.
        wait_until(command, lambda w=words: succeeds(folder, *w), interval=1)
    folder.wait_until_healthy()
    assert ctl(folder, "quoral3", "--user=root:secret", "get", "greeting") == "greeting\nhello\n"


@pytest.mark.parametrize("release", [BEFORE_JOIN, BEFORE_SECRET])
def test_released_image_forms_one_cluster_or_fails_with_the_current_files(build, directory, release):
    """After `git pull`, Compose keeps using an image that was built earlier, and may not know QUORAL_JOIN."""
    released.version(release)  # skips the test if it cannot be built
    folder = Folder(docker_engine.usable_compose("an earlier image"), directory, build.programs, release)
    folder.make_old_image()
    run(BUNDLE, folder.old, folder.path)
    replicas = int(release != BEFORE_JOIN)
    folder.write_environment(QUORAL_REPLICAS=replicas)
    code, output = run(*folder.compose, "-f", "compose.secure.yaml", "up", "-d", cwd=folder.path, check=False)
    assert code != 0 and "quoral-secure-entrypoint" in output, "the image would ignore the secret"
    folder.say("down")
    folder.say("up", "-d")
    if release == BEFORE_JOIN:
        for container in folder.containers():
            wait_until("the member fails", lambda c=container: "not defined: -replica" in docker("logs", c), interval=1)
        return
    folder.wait_until_healthy(replicas)
    assert ctl(folder, "quoral1", "member", "list").count(", started, ") == 3 + replicas

    ctl(folder, "quoral1", "put", "greeting", "hello")
    folder.manage("backup", "now.db")
    ctl(folder, "quoral1", "del", "greeting")
    folder.manage("restore", "now.db")
    folder.wait_until_healthy(replicas)
    assert ctl(folder, "quoral3", "get", "greeting") == "greeting\nhello\n"
