"""What could cost a Compose cluster its data: a volume at another path, the wrong backup, and a bad release."""

import pathlib
import re

import pytest

from deployment import docker_engine
from deployment.docker_engine import docker
from deployment.test_compose_deploy import SmallDeployment
from deployment.test_compose_guide import Reader, commands
from deployment.test_compose_project import MEMBERS, ctl, until

pytestmark = [pytest.mark.hunt, pytest.mark.long, pytest.mark.xdist_group("docker")]

WARNING = "the data will be lost with this container"
BACKUPS = "/var/lib/quoral-backups"
EXEC = "docker compose exec quoral1 "
JOIN = "QUORAL_JOIN:"
UNCHECKED = "CHECK_DATA_MOUNT: ''\n  "  # founds a cluster on any volume, as releases before 0.25.0 did


def test_only_a_voter_without_a_lasting_volume_warns(build):
    docker_engine.need_engine("the image")
    name = docker_engine.new_project()
    label = "--label=com.docker.compose.project=" + name
    docker_engine.image_of_programs(name, build.programs)
    volume = "--volume=%s:/var/lib/quoral" % docker("volume", "create", label, name)
    for arguments, places in [
        ([volume, name, "--data-dir=a/b"], []),
        ([name], ["/var/lib/quoral is on an unnamed volume"]),
        ([volume, name, "--wal-dir=/tmp/wal"], ["/tmp/wal is on no volume"]),
        ([volume, name, "sh", "-c", "echo data-dir: /tmp/a/b >c; exec etcd --config-file c"],
         ["/tmp/a/b is on no volume"]),
        ([name, "--replica", "--allow-open-join", "--join=127.0.0.2",
          "--initial-advertise-peer-urls=http://127.0.0.1:2380", "--listen-peer-urls=http://127.0.0.1:2380"], []),
    ]:
        container = docker("run", "-d", "--network=none", "--env=QUORAL_ALLOW_OPEN_MEMBER=true", label, *arguments)
        until("the member listens", lambda c=container: ":2380 " in docker("exec", c, "netstat", "-ltn"))
        docker("stop", container)
        assert re.findall(WARNING + ", because (.*?):", docker("logs", container)) == places


def test_a_new_member_refuses_etcds_volume_and_founds_no_cluster_on_an_unnamed_one(build):
    def start(*arguments):
        return docker("run", "-d", "--network=none", "--env=QUORAL_ALLOW_OPEN_MEMBER=true", label, *arguments)

    docker_engine.need_engine("the image")
    name = docker_engine.new_project()
    label = "--label=com.docker.compose.project=" + name
    docker_engine.image_of_programs(name, build.programs)
    volume = "--volume=%s:/var/lib/etcd" % docker("volume", "create", label, name)
    refused = start(volume, name)
    assert docker("wait", refused) == "1" and "/var/lib/etcd is mounted" in docker("logs", refused)
    alone = [name, "--join=127.0.0.1", "--allow-open-join"]
    for waiting in start(*alone), start("--tmpfs=/var/lib/quoral:uid=2379", *alone, "--wal-dir=/tmp/wal"):
        until("it waits", lambda c=waiting: "does not found a cluster without a named volume" in docker("logs", c))
    for serving in start("--tmpfs=/var/lib/quoral:uid=2379", *alone), start(name):
        until("it serves", lambda c=serving: docker_engine.answers("docker", "exec", c, "quorald", "--health"))


def test_data_is_moved_to_named_volumes_and_backups_can_be_told_apart(build, compose, directory):
    reader = Reader(build, compose, directory)
    file = pathlib.Path(reader.folder.path, "compose.yaml")
    correct = file.read_text("utf-8")
    file.write_text(correct.replace(":/var/lib/quoral\n", ":/data\n").replace(JOIN, UNCHECKED + JOIN), "utf-8")
    reader.follow(commands("Secure the cluster")[:2])
    file.write_text(file.read_text("utf-8").replace(UNCHECKED, ""), "utf-8")
    reader.follow(["docker compose up -d"])
    newest, oldest = "a-20200102T000000Z.db", "b-20200101T000000Z.db"
    for command in f"snapshot save {BACKUPS}/{newest}", "put a 1", "put b 2", f"snapshot save {BACKUPS}/{oldest}":
        reader.type(EXEC + "quoralctl " + command)
    assert reader.type("./quoral-compose backup now.db").count(WARNING) == 3
    assert "not on named volumes" in reader.type("! ./quoral-compose restore now.db")
    reader.type("docker compose rm --stop --force -v")
    assert "not on named volumes" in reader.type("! ./quoral-compose restore now.db")

    file.write_text(correct, "utf-8")
    assert re.search(r"(?m)^2020-01-03T00:00:00Z +3 +2 +\d+ restored-", reader.follow(
        ["touch -d 2020-01-03T00:00:00Z now.db; ./quoral-compose restore now.db"]))
    assert "b\n2\n" in reader.type(EXEC + "quoralctl get b")
    assert "keys: 2" in reader.type(EXEC + f"quoralutl backup rehearse {BACKUPS}/{oldest}")
    assert "keys: 2" in reader.type("./quoral-compose utl backup rehearse now.db")
    assert "keys: 2" in reader.type('./quoral-compose utl backup rehearse "$PWD/now.db"')
    reader.type(EXEC + f"touch '{BACKUPS}/cut off.db'")
    print(listed := reader.type("./quoral-compose backups"))
    assert re.search(rf"NAME\n2020-01-01T00:00:00Z +3 +2 +\d+ {oldest}\n\S+ +\d +0 +\d+ {newest}\n", listed)
    assert re.search("unusable .* cut off.db\n", listed) and WARNING not in listed
    assert "not an intact" in reader.type("! ./quoral-compose restore 'cut off.db'")


def test_upgrade_keeps_data_that_is_in_the_layers_of_the_containers(build, compose, directory):
    project = SmallDeployment(build, compose, directory)
    project.edit("    QUORAL_JOIN:", "    QUORAL_DATA_DIR: /tmp/data\n    " + UNCHECKED + "  " + JOIN)
    project.type("echo QUORAL_IMAGE=%s >>.env" % project.environment.pop("QUORAL_IMAGE"))
    project.say("up", "-d", *MEMBERS)
    project.check_cluster()
    project.edit(UNCHECKED + "  ", "")
    project.type(EXEC + "quoralctl --command-timeout=60s put kept hello")
    docker_engine.extend_image(project.name + ":newer", project.name, "LABEL quoral.test=newer\n")
    assert WARNING in project.type("./quoral-compose upgrade %s:newer" % project.name)
    assert "hello" in ctl(project.container("quoral1"), "get", "kept")
    project.say("stop")
    assert "too few healthy members" in project.type("! ./quoral-compose upgrade " + project.name)


def test_rollback_repairs_a_member_that_the_upgrade_has_broken(build, compose, directory):
    reader = Reader(build, compose, directory)
    folder = reader.folder
    reader.follow(commands("Secure the cluster")[:2])
    broken = folder.name + ":broken"
    docker_engine.extend_image(broken, folder.new, "USER 0\nRUN sed -i '2i [ $# != 0 ] || exit 1' "
                               "/usr/local/bin/quoral-entrypoint\nUSER 2379:2379\n")
    output = reader.type("! ./quoral-compose upgrade " + broken)
    assert "did not become healthy" in output
    assert "was not started" in reader.type("! ./quoral-compose upgrade " + broken)
    assert "all members run " + folder.new in reader.type(re.search("to undo this, run `(.*)`", output)[1])
