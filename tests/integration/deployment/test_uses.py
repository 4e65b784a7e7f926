"""Runs the README's three uses on a secured cluster from each release artifact: the packages, the image and the chart.

The uses are a replicated cluster, a ZeroMQ subscriber, and a pool of workers. The programs are the README's, with the
changes that the guides prescribe for credentials. test_archive.py runs them from the archive.
"""

import os
import pathlib
import subprocess
import sys

import pytest

from deployment import docker_engine, test_compose
from deployment.docker_engine import docker, run
from deployment.systemd_site import Site
from deployment.test_helm import IMAGE, Helm
from deployment.test_kube_apiserver import built
from deployment.test_kubernetes import CHART, StatefulSet
from deployment.test_packages import INSTALL
from deployment.test_readme import README, steps
from harness import support
from harness.program import Program

pytestmark = [pytest.mark.hunt, pytest.mark.long]

CREATE = "credentials create app --readwrite /config/ --serve resize --call resize --output -"
TIMEOUT = "--command-timeout=%ds" % support.PATIENCE_S


def block(page, text):
    """Returns the page's first code block that contains the text."""
    return next(code for _, _, _, code in steps(os.path.join(support.ROOT, page)) if text in code)


def secured_programs(publisher):
    """Returns the README's subscriber, worker and caller."""
    keys = block("docs/guides/subscribe.md", "curve_serverkey").replace("reader.creds", "app.creds")
    subscriber = block(README, "zmq.SUB").replace("zmq.Context()", "context").replace("127.0.0.1:2382", publisher)
    worker, caller = (block(README, call).replace('"127.0.0.1:2381"', "") for call in (".serve(", ".pool("))
    return ("import json, zmq\ncontext = zmq.Context()\n" + keys + subscriber,
            worker,
            caller.replace('"resize")', '"resize", secure=True, timeout=%d)' % support.PATIENCE_S))


class Application:
    """Runs programs in a directory that has app.creds. `enter` is the command prefix that leads there."""

    def __init__(self, *enter, python="python3"):
        self.enter = [*enter, "env", "QUORAL_CREDENTIALS=app.creds", "PYTHONUNBUFFERED=1"]
        self.python = python

    def run(self, *command):
        return run(*self.enter, *command)[1]

    def start(self, *command):
        """Returns the program, and its process ID where it runs."""
        program = Program(*self.enter, "sh", "-c", 'echo $$; exec "$@"', "sh", *command)
        return program, program.expect(r"^\d+$")[0]


def on_this_machine(build, directory, *variables):
    return Application("env", "-C", directory, "PATH=%s:%s" % (build.programs, os.environ["PATH"]),
                       "PYTHONPATH=" + os.path.join(support.ROOT, "client", "python", "src"), *variables,
                       python=sys.executable)


def check_uses(app, publisher, stop_another_member):
    """`publisher` is a member's pub/sub address. One worker is left running."""
    subscriber_py, worker_py, caller_py = secured_programs(publisher)
    app.run("quoralctl", "put", "/config/db", "10.0.0.5", TIMEOUT)
    subscriber, _ = app.start(app.python, "-c", subscriber_py)
    subscriber.expect(r"^state {'/config/db': '10.0.0.5'}$")

    watcher, _ = app.start("quoralctl", "service", "watch", "resize", TIMEOUT)
    _, pid = app.start(app.python, "-c", worker_py)
    instance = watcher.expect(r"^added (\w+) ")[1]
    assert "b'IMAGE 17'" in app.run(app.python, "-c", caller_py)
    app.start(app.python, "-c", worker_py)
    watcher.expect("^added ")

    stop_another_member()
    assert "10.0.0.5" in app.run("quoralctl", "get", "/config/db", TIMEOUT)
    app.run("quoralctl", "del", "/config/db", TIMEOUT)
    subscriber.expect(r"^changes {'/config/db': None}$")

    app.run("sh", "-c", "kill -9 " + pid)
    assert "b'IMAGE 17'" in app.run(app.python, "-c", caller_py)
    watcher.expect(r"^removed %s .*\(expired\)$" % instance)


@pytest.mark.xdist_group("docker")
def test_packages(packages):
    """systemd runs the members. The clients are the installed quoralctl, Python module and C library."""
    page = Site(packages, downloads=True)
    page.start_cluster()
    page.ctl(CREATE + " >/root/app.creds")
    app = Application("docker", "exec", "--workdir=/root", page.first.name)
    check_uses(app, page.addresses[1] + ":2382", lambda: page.machines[2].sh("systemctl stop quorald"))

    guide = "docs/guides/services.md"
    page.first.write("/root/caller.c", block(guide, "quoral_pool_new").replace(
        '"resize", NULL', '"resize", &(quoral_pool_options_t){.size = sizeof(quoral_pool_options_t), .secure = true}'))
    page.type(INSTALL + "gcc libc6-dev pkg-config ./libquoral*.deb\n" + block(guide, "cc caller.c").splitlines()[1])
    app.start("./caller")[0].expect(r"JOB \d+")


@pytest.mark.xdist_group("docker")
@pytest.mark.parametrize("source", ["dockerfile", "programs"])
def test_image(build, directory, source):
    """Compose compiles the image, or docker/image packs it as for ./dev image. The clients use the published ports."""
    project = docker_engine.project_of("compose.secure.yaml")
    if source == "dockerfile":
        project.build()
    else:
        docker_engine.image_of_programs(project.name, build.programs)
    project.say("up", "-d", "--no-build")
    test_compose.Containers(project).healthy()
    pathlib.Path(directory, "app.creds").write_text(subprocess.check_output(
        ["docker", "exec", project.container("quoral1"), "quoralctl", *CREATE.split(), TIMEOUT], text=True), "utf-8")
    endpoints = ["QUORAL_%sENDPOINTS=%s" % (kind, ",".join("127.0.0.1:%d" % port for port in ports.values()))
                 for kind, ports in (("", project.ports), ("NATIVE_", project.native_ports))]
    check_uses(on_this_machine(build, directory, *endpoints), "127.0.0.1:%d" % project.publish_ports["quoral2"],
               lambda: docker("stop", project.container("quoral1")))


@pytest.fixture(scope="session")
def helm():
    return Helm(built("helm"))


def test_chart(helm, network, build, directory):
    """The packaged chart's pods run as processes. The clients find them through the endpoints in their credentials."""
    pods = StatefulSet(build, network, "root")
    run(build.utl, "init", cwd=pods.directory)
    helm("package", CHART, "--destination=" + directory)
    (archive,) = pathlib.Path(directory).glob("quoral-*.tgz")
    pods.apply(helm("template", "quoral", archive, IMAGE, "--set=clusterSecret=quoral-secret"))
    pods.client(0)(*CREATE.split()[:-1], directory + "/app.creds")
    check_uses(on_this_machine(build, directory), "quoral-1.quoral:2382", lambda: pods.delete(0))
