"""Runs the follower of docs/guides/continuous_backup.md under systemd and Compose, with rclone and an S3 server."""

import json
import pathlib
import shutil
import time

import pytest

from backup import continuous_guide as guide
from deployment import debian_machine, docker_engine, prebuilt_packages, systemd_site, test_archive
from deployment.docker_engine import docker
from deployment.test_compose_guide import CHECK, RESTORE_SECRET, SAVE_SECRET, Reader, commands, with_second_file
from deployment.test_compose_project import EXAMPLE, OwnProject
from deployment.test_packages import EXPOSURE_MAX, INSTALL
from harness import support

pytestmark = [pytest.mark.hunt, pytest.mark.long, pytest.mark.xdist_group("docker")]

archive = test_archive.archive
RESTORE, AGE = "Restore a cluster", "Encrypt with age"
CTL = "quoralctl --command-timeout=%ds " % support.PATIENCE_S


def put(ctl, value):
    return json.loads(ctl("put -wjson key " + value))["header"]["revision"]


def block(heading, text):
    return next(code for code in guide.blocks(heading) if text in code)


@pytest.mark.parametrize("source", ["package", "archive"])
def test_systemd_runs_the_follower(request, build, s3, source):
    def sh(script):
        return machine.sh("cd /root; umask 077; export QUORAL_CREDENTIALS=root.creds\n" + script)

    def ctl(arguments):
        return sh(CTL + arguments)

    def check_upload(heading):
        revision = put(ctl, "value")
        guide.wait_for_upload(ctl)
        sh("rm -rf backups; cp /etc/quoral-backup/rclone.conf .\n" + block(heading, "backup fetch"))
        sh("quoralutl backup list backups --at %d" % revision)
        support.wait_until("the copy is verified", lambda: "unverified" not in ctl("endpoint overview"), interval=1)

    docker_engine.need_engine("the backup service")
    if source == "package":
        files = prebuilt_packages.make(build.programs)
        install, install_server = INSTALL + "--reinstall ./quoral-client_*.deb", INSTALL + "./quoral-server_*.deb"
    else:
        files = [request.getfixturevalue("archive")]
        install, install_server = "tar -xf *.tar.gz; */install-service --no-server", "*/install-service"
    project = docker_engine.new_project()
    libraries = prebuilt_packages.dependencies(files) if source == "package" else []
    debian_machine.build(project, "rclone", "age", *libraries)
    machine = debian_machine.Machine(project, "backup", "--network=none", "--volume=%s:/s3:ro" % s3)
    for file in files:
        docker("cp", str(file), machine.name + ":/root/")
    sh(install)
    machine.equal("systemctl is-enabled quoral-backup || systemctl is-active quoral-backup quorald || true",
                  "disabled\ninactive\ninactive")

    sh("systemd-run /s3 %s 127.0.0.1:9000; " % guide.BUCKET + install_server)
    sh("quoralutl init 127.0.0.1; cp cluster.secret /etc/quoral\n" + systemd_site.block(
        "production.md", "Start the cluster", "join:").replace("10.0.0.1,10.0.0.2,10.0.0.3", "127.0.0.1"))
    sh("\n".join([*guide.blocks("Prepare", "http://localhost:9000"), block("Start the service", "systemctl enable")]))
    check_upload(RESTORE)
    main_pid = "systemctl show --value -p MainPID quoral-backup"
    arguments = "xargs -0 </proc/$(%s)/cmdline" % main_pid
    shown = block("Run without systemd", "backup follow").replace(" '", "=").rstrip("'")
    assert sh(arguments).endswith(shown + " --check=")
    sh("systemd-analyze security quoral-backup --threshold=%d" % (10 * EXPOSURE_MAX))

    # An upgrade restarts the service, which then reads the new settings.
    recipient = sh("age-keygen -o key.txt").split()[-1]
    machine.write("/etc/default/quoral-backup",
                  block(AGE, "UPLOAD=").replace("RECIPIENT", recipient) + "\nFLAGS=--keep=720h\n")
    sh(install)
    machine.wait_until("the new destination has a snapshot",
                       "rclone --config /root/rclone.conf ls s3:%s | grep db.age" % guide.BUCKET)
    check_upload(AGE)
    assert sh(arguments).endswith(" --check=%s --keep=720h" % block(AGE, "CHECK=").split("'")[-2])
    sh("kill -9 $(%s)" % main_pid)
    check_upload(AGE)

    put(ctl, "not-downloaded")
    sh("at=latest; systemctl stop quorald\n%s\nsystemctl start quorald" % block(RESTORE, "quorald restore"))
    assert ctl("get key --print-value-only") == "value"
    guide.wait_for_upload(ctl)

    ctl("credentials revoke backup")
    machine.wait_until("the follower reports the revocation", "journalctl -u quoral-backup | grep -i revoked")


def test_compose_runs_the_follower_and_restores_its_bucket(s3, build, compose, directory):
    def ctl(arguments):
        return docker("exec", container("quoral1"), *(CTL + arguments).split())

    def container(service):
        return docker("ps", "-q", "--filter=label=" + label, "--filter=label=com.docker.compose.service=" + service)

    def type_block(code):
        return reader.type("(set -e\n%s\n)" % code)

    support.need_root("giving the configuration to user 2379")
    docker_engine.ensure_base_image()
    reader = Reader(build, compose, directory)
    folder, label = reader.folder, "com.docker.compose.project=" + reader.folder.name
    reader.follow(commands("Secure the cluster")[:2])
    bucket = docker("run", "-d", "--label", label, "--network=%s_cluster" % folder.name, "--no-healthcheck",
                    "--volume=%s:/s3:ro" % s3, folder.new, "/s3", guide.BUCKET, ":9000")
    address = docker("inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", bucket)
    folder.write_environment(QUORAL_BACKUP_CONFIG=directory + "/etc/quoral-backup")
    credential, start = guide.blocks("Use Compose", root=directory)
    for code in credential, guide.blocks("Prepare", "http://%s:9000" % address, directory)[1], start, SAVE_SECRET:
        type_block(code)
    guide.wait_for_upload(ctl)
    first = put(ctl, "first")
    guide.wait_for_upload(ctl)

    docker("pause", bucket)
    last, written_ms = put(ctl, "last"), time.time() * 1000
    support.wait_until("the follower has the write", lambda: "-%d-" % last in docker(
        "exec", container("backup"), "find", "/var/lib/quoral", "-name", "*.inc"), interval=0.5)
    assert guide.copied_ms(ctl) < written_ms
    docker("unpause", bucket)
    guide.wait_for_upload(ctl)

    type_block("PATH=%s:$PATH; cp ../etc/quoral-backup/rclone.conf .\n%s" % (
        build.programs, block(RESTORE, "backup fetch")))
    reader.type("cp -r backups damaged")
    max(pathlib.Path(folder.path).glob("damaged/*/*/*.inc")).write_bytes(b"")
    started = ("inspect", "-f", "{{.State.StartedAt}} {{.State.Status}}", container("quoral1"))
    before = docker(*started)
    assert "last usable time" in reader.type("! ./quoral-compose restore damaged")
    assert "does not cover" in reader.type("! ./quoral-compose restore backups --at 2020-01-01T00:00:00Z")
    assert docker(*started) == before

    image = docker("inspect", "-f", "{{.Config.Image}}", container("backup"))
    reader.type("docker compose rm --stop --force && docker volume rm "
                "%s_{quoral1,quoral2,quoral3,secret,backups,continuous-backup}" % folder.name)
    docker("image", "rm", image)
    reader.type(RESTORE_SECRET)
    for arguments, value in ("backups", "last"), ("--at %d backups/history-*/" % first, "first"):
        reader.type("./quoral-compose restore " + arguments)
        support.wait_until("the cluster serves", lambda: docker_engine.answers(
            "docker", "exec", container("quoral1"), "quorald", "--health"), interval=0.5)
        assert ctl("get key --print-value-only") == value
        guide.wait_for_upload(ctl)
    assert "restoring" not in reader.type("./quoral-compose backups")

    docker_engine.extend_image(folder.name + ":newer", folder.new, "LABEL quoral.test=newer\n")
    reader.type("./quoral-compose upgrade %s:newer" % folder.name)
    assert docker("inspect", "-f", '{{index .Config.Labels "quoral.test"}}', container("backup")) == "newer"
    guide.wait_for_upload(ctl)


def test_own_project_is_restored_after_lost_volumes_and_a_mistaken_up(s3, build, compose, directory):
    def ctl(arguments):
        return docker("exec", member, *(CTL + arguments).split())

    def secret():
        return docker("exec", member, "sh", "-c", "cat $QUORAL_SECRET")

    support.need_root("giving the configuration to user 2379")
    project = OwnProject(build, compose, directory)
    project.environment["QUORAL_BACKUP_CONFIG"] = directory + "/etc/quoral-backup"
    project.type("docker compose up -d")
    member = project.container("quoral1")
    bucket = docker("run", "-d", "--label=com.docker.compose.project=" + project.name, "--no-healthcheck",
                    "--network=%s_default" % project.name, "--volume=%s:/s3:ro" % s3, project.name,
                    "/s3", guide.BUCKET, ":9000")
    address = docker("inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", bucket)
    shutil.copy(EXAMPLE.parent / "compose.backup.yaml", directory)
    shutil.copytree(EXAMPLE.parent / "backup", directory + "/backup")
    credential, start = guide.blocks("Use Compose", root=directory)
    for code in credential, guide.blocks("Prepare", "http://%s:9000" % address, directory)[1], start:
        project.type(with_second_file(code.replace("compose.secure.yaml", "compose.yaml"), "prod.yaml"))
    put(ctl, "saved")
    guide.wait_for_upload(ctl)
    support.wait_until("the copy is verified", lambda: "unverified" not in ctl("endpoint overview"), interval=1)
    project.type("docker compose exec backup quoralutl backup rehearse /var/lib/quoral")

    project.type(SAVE_SECRET + "; cp etc/quoral-backup/rclone.conf .")
    copy = pathlib.Path(directory, "cluster.secret")
    saved = copy.read_text("utf-8").strip()
    assert saved == secret() and copy.stat().st_mode & 0o077 == 0

    project.type("docker compose kill && docker compose rm --force -v")
    docker("volume", "rm", *docker("volume", "ls", "-q", "--filter=name=%s_" % project.name).split())
    project.type("docker compose up -d")
    member = project.container("quoral1")
    mistaken = secret()
    assert ctl("get key") == "" and mistaken != saved
    assert "may be the only copy" in project.type("! " + SAVE_SECRET)
    assert "nothing was changed" in project.type("! %s backup.creds" % RESTORE_SECRET)

    download, restore, check = guide.blocks("Restore with Compose")
    project.type("\n".join([download, "./quoral-compose utl backup rehearse backups", restore]))
    assert check == CHECK
    project.check_cluster()
    member = project.container("quoral1")
    assert secret() == saved
    assert [file.read_text("utf-8").strip() for file in copy.parent.glob("cluster.secret.*")] == [mistaken]
    assert ctl("get key --print-value-only") == "saved"
    guide.wait_for_upload(ctl)
    project.check_programs()
