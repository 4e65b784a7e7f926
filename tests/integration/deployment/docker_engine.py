"""The Docker engine and either of the two Compose programs, for tests.

Everything a test makes bears the name of its project, quoral-test-PID, and is removed at its end; what a killed test
has left is removed by the next one. Nothing else of the engine is touched.
"""

import functools
import json
import os
import re
import shutil
import subprocess
import tempfile

from harness import resources, support

DOCKER_DIR = os.path.join(support.ROOT, "docker")
COMMAND_S = 600  # these only end commands that hang
BUILD_S = 3000
PROJECT = "quoral-test-"
TASKS = "-tasks"  # behind the project's name: its image of workers
MACHINE = "-machine"  # the same: that of whole machines

# What stands in for a member when the image is made of programs of this machine. The reference does not know our
# variables.
REFERENCE = """#!/bin/sh
if [ $# = 0 ] && [ "$QUORAL_BACKUP_DIR" ]; then # a founder in compose.yaml
    set -- --listen-peer-urls=http://0.0.0.0:2380 --initial-advertise-peer-urls="http://$QUORAL_NAME:2380" \\
        --initial-cluster=quoral1=http://quoral1:2380,quoral2=http://quoral2:2380,quoral3=http://quoral3:2380
fi
for pair in $(env | grep ^QUORAL_); do
    export "ETCD_${pair#QUORAL_}"
done
exec etcd.real "$@"
"""


# The start of a script that stands in for Docker. Like Compose, it takes variables from .env unless they are set.
MOCK_START = r"""#!/bin/bash
if [[ $1 == compose ]]; then
    for file in ${LATER_ENV_FILE:-} .env; do
        [[ ! -e $file ]] || while IFS== read -r name value; do
            [[ -v $name ]] || declare "$name=${value//\'/}"
        done < <(grep '^[A-Z_]*=' $file | tac)
    done
fi
if [[ $* == *'-f - config --profiles' ]]; then
    for name in $(grep -o '[A-Z_]*=' | tr -d =); do eval "echo \"$name=${!name}\""; done
    exit
fi
"""

# For programs without `quorald --health`, as etcd's users write it.
CLIENT_CHECK = ("HEALTHCHECK --interval=5s --timeout=5s --start-period=30s "
                "CMD quoralctl endpoint health --command-timeout=3s\n")


def run(*command, timeout=COMMAND_S, check=True, **more):
    """(exit code, output); fails the test when the command fails and check is on."""
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, timeout=timeout, check=False, **more)
    except subprocess.TimeoutExpired as e:
        support.fail("%s takes longer than %d s:\n%s" % (" ".join(command), timeout, (e.output or b"")[-2000:]))
    if check and done.returncode != 0:
        support.fail("%s ended with %d:\n%s" % (" ".join(command), done.returncode, done.stdout[-4000:]))
    return done.returncode, done.stdout


def docker(*arguments, **more):
    return run("docker", *arguments, **more)[1].strip()


def answers(*command):
    return shutil.which(command[0]) is not None and run(*command, check=False)[0] == 0


@functools.cache
def composes():
    """The Compose programs that are there, as lists of words."""
    found = []
    if answers("docker", "compose", "version"):
        found.append(["docker", "compose"])
    if answers("docker-compose", "version"):
        found.append(["docker-compose"])
    return found


def ensure_base_image():
    """debian:bookworm-slim: as it is, or made."""
    if answers("docker", "image", "inspect", "debian:bookworm-slim"):
        return "debian:bookworm-slim was there"
    if os.geteuid() != 0 or shutil.which("debootstrap") is None:
        support.missing("no image debian:bookworm-slim; docker/base-image makes it: as root, with debootstrap")
    return run(os.path.join(DOCKER_DIR, "base-image"), timeout=BUILD_S)[1].strip()


def prune_stages():
    """Images of the Dockerfile's stages that have no name, or none any more."""
    run("docker", "image", "prune", "-f", "--filter", "label=quoral.stage", check=False)


def remove_project(project):
    label = "label=com.docker.compose.project=" + project
    for kind, listing, remove in (("container", ["ps", "-aq"], ["rm", "-f", "-v"]),
                                  ("network", ["network", "ls", "-q"], ["network", "rm"]),
                                  ("volume", ["volume", "ls", "-q"], ["volume", "rm", "-f"])):
        names = docker(*listing, "--filter", label).split()
        if names and run("docker", *remove, *names, check=False)[0] != 0:
            print("not removed: %s %s" % (kind, names), flush=True)
    for name in (project, project + "-*", project + "_*"):  # Compose names the images that it builds
        images = docker("image", "ls", "--format", "{{.Repository}}:{{.Tag}}", name).split()
        if images:
            run("docker", "image", "rm", "-f", *images, check=False)


def remove_leftovers():
    """What tests that no longer run have made."""
    lines = docker("ps", "-a", "--format", '{{.Label "com.docker.compose.project"}}').splitlines()
    lines += docker("volume", "ls", "--format", '{{.Label "com.docker.compose.project"}}').splitlines()
    lines += docker("image", "ls", "--format", "{{.Repository}}").splitlines()
    for project in {line.removesuffix(TASKS).removesuffix(MACHINE) for line in lines}:
        if not re.fullmatch(PROJECT + r"\d+", project):
            continue
        if not os.path.exists("/proc/" + project[len(PROJECT):]):
            print("removing %s of an earlier test" % project, flush=True)
            remove_project(project)


class Logs:
    """The logs of a project's containers. They are fetched only when a test has failed."""

    def __init__(self, project):
        self.label = project
        self.path = os.path.join(support.scratch("containers"), "log")

    @property
    def log_path(self):
        names = docker("ps", "-a", "--format", "{{.Names}}", "--filter",
                       "label=com.docker.compose.project=" + self.label).split()
        with open(self.path, "w", encoding="utf-8") as f:
            for name in names:
                lines = run("docker", "logs", "--tail=%d" % max(3, 39 // len(names)), name, check=False)[1].splitlines()
                f.writelines("%s | %s\n" % (name, line) for line in lines)
        return self.path


def new_project():
    """The name for everything that a test makes. All of it is removed after the test."""
    name = PROJECT + str(os.getpid())
    resources.defer(remove_project, name)
    resources.add_server(Logs(name))
    return name


def build_image(tag, *what):
    docker("build", "-q", "--force-rm", "-t", tag, *what, timeout=BUILD_S)


def build_programs():
    """The stage that compiles. Its name keeps it for the next build; what it replaces is of no use any more."""
    build_image("quoral-build", "--target", "build", "-f", os.path.join(DOCKER_DIR, "Dockerfile"), support.ROOT)
    prune_stages()


def image_of_programs(tag, programs, target="member"):
    """The Dockerfile's image without its compiler: of the programs in this directory."""
    for needed in ("dpkg-query", "busybox"):
        if shutil.which(needed) is None:
            support.missing("docker/image needs %s of Debian" % needed)
    run(os.path.join(DOCKER_DIR, "image"), tag, programs, target, timeout=BUILD_S)


def extend_image(tag, image, lines):
    """An image with more lines of a Dockerfile."""
    with tempfile.TemporaryDirectory(prefix="quoral-image-") as context:
        with open(os.path.join(context, "Dockerfile"), "w", encoding="utf-8") as f:
            f.write("FROM %s\n%s" % (image, lines))
        build_image(tag, context)


def image_of_reference(tag, programs, server, ctl):
    """The same with etcd's programs in the place of ours."""
    image_of_programs(tag, programs)
    with tempfile.TemporaryDirectory(prefix="quoral-image-") as context:
        shutil.copy(server, os.path.join(context, "etcd.real"))
        shutil.copy(ctl, os.path.join(context, "quoralctl"))
        with open(os.path.join(context, "quorald"), "w", encoding="utf-8") as f:
            f.write(REFERENCE)
            os.fchmod(f.fileno(), 0o755)
        with open(os.path.join(context, "Dockerfile"), "w", encoding="utf-8") as f:
            f.write("FROM %s\nCOPY etcd.real quorald quoralctl /usr/local/bin/\n%s" % (tag, CLIENT_CHECK))
            f.write('ENTRYPOINT ["env", "-u", "QUORAL_JOIN", "quoral-entrypoint"]\n')
        build_image(tag, context)


class Project:
    """One of the compose files under a name, images and ports of its own."""

    SERVICES = ["quoral1", "quoral2", "quoral3"]

    def __init__(self, compose, file):
        self.name = new_project()
        self.compose = compose
        self.file = file
        self.environment = dict(os.environ, QUORAL_IMAGE=self.name, QUORAL_TASKS_IMAGE=self.name + TASKS)
        self.ports = self.choose_ports("QUORAL_PORT")
        self.native_ports = self.choose_ports("QUORAL_NATIVE_PORT")
        self.publish_ports = self.choose_ports("QUORAL_PUBLISH_PORT")

    def choose_ports(self, variable):
        """A port of this machine for each member: service -> port."""
        ports = dict(zip(self.SERVICES, support.free_ports(len(self.SERVICES))))
        self.environment.update({variable + s[-1]: str(p) for s, p in ports.items()})
        return ports

    def say(self, *arguments, timeout=COMMAND_S, **variables):
        """One call of the Compose program."""
        return run(*self.compose, "-f", self.file, "-p", self.name, *arguments, timeout=timeout,
                   env=dict(self.environment, **variables))[1]

    def containers(self, service):
        return docker("ps", "-aq", "--no-trunc", "--filter", "label=com.docker.compose.project=" + self.name,
                      "--filter", "label=com.docker.compose.service=" + service).split()

    def container(self, service):
        found = self.containers(service)
        if len(found) != 1:
            support.fail("%s has %d containers" % (service, len(found)))
        return found[0]

    def inspect(self, service):
        return json.loads(docker("inspect", self.container(service)))[0]

    def health(self, service):
        return self.inspect(service)["State"]["Health"]["Status"]

    def network(self):
        """The name of the network that Compose has made."""
        return docker("network", "ls", "--filter", "label=com.docker.compose.project=" + self.name,
                      "--format", "{{.Name}}")

    def volume(self, service):
        return next(m["Name"] for m in self.inspect(service)["Mounts"] if m["Destination"] == "/var/lib/quoral")

    def build(self):
        """As users do it who have no compiler."""
        print(ensure_base_image(), flush=True)
        build_programs()
        self.say("build", timeout=BUILD_S)


def need_engine(what):
    if not answers("docker", "info"):
        support.missing("no Docker engine answers: cannot test " + what)
    remove_leftovers()


def usable_compose(what):
    """The Compose program to use; ends the test as skipped where there is none, or no engine."""
    need_engine(what)
    if not composes():
        support.missing("neither `docker compose` nor docker-compose is installed: cannot test " + what)
    return composes()[0]


def project_of(name, compose=None):
    """A project of this file below docker/, and what it needs."""
    return Project(compose or usable_compose("docker/" + name), os.path.join(DOCKER_DIR, name))
