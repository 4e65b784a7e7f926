"""Pytest plugin: the fixtures that all integration tests share."""

import importlib
import itertools
import os
import re
import resource
import subprocess

import pytest

from harness import netns, resources, support
from harness.client import Client, Ctl
from harness.cluster import Cluster
from harness.native_cluster import NativeCluster
from harness.secret_cluster import SecretCluster
from harness.secured_cluster import SecuredCluster
from harness.setups import Setup

TSAN_TCP = "ignore_interceptors_accesses=1:suppressions=" + os.path.join(support.ROOT, "tests", "tsan_tcp.supp")
# These folders, and all tests of a sanitizer build, run members with four gateways. The others use the default.
CLIENT_AREAS = ("api", "cli", "conditions", "security", "services", "web")


class Build:
    """The programs under test."""

    def __init__(self, directory, server):
        self.programs = directory
        self.server = server or os.path.join(directory, "quorald")
        self.ctl = os.path.join(directory, "quoralctl")
        self.utl = os.path.join(directory, "quoralutl")
        self.library = os.path.join(directory, "client", "native", "libquoral.so")
        if not os.access(self.server, os.X_OK):
            advice = "--server needs a path" if server else "run ./dev build " + os.path.basename(directory)
            pytest.exit("%s does not exist; %s" % (self.server, advice), returncode=2)
        self.has_zeromq = not os.path.basename(self.server).startswith("etcd")
        with open(os.path.join(directory, "CMakeCache.txt"), encoding="utf-8") as cache:
            self.sanitizers = re.search("^QUORAL_SANITIZE:STRING=(.*)", cache.read(), re.M)[1]

    def test_program(self, name):
        """The path of a program that tests/integration/CMakeLists.txt builds."""
        path = os.path.join(self.programs, "tests", "integration", name)
        assert os.path.exists(path), path + " has not been built"
        return path


@pytest.fixture(scope="session")
def build(pytestconfig):
    return Build(pytestconfig.getoption("build"), pytestconfig.getoption("server"))


@pytest.fixture(scope="session")
def seed(pytestconfig):
    return pytestconfig.getoption("seed")


@pytest.fixture(scope="session")
def scale(pytestconfig, build):
    """scale(10, hunt=500, sanitizer=2) returns the amount of work that suits this run."""
    def choose(normal, hunt=None, sanitizer=None):
        if build.sanitizers:
            return normal if sanitizer is None else sanitizer
        return hunt if hunt is not None and pytestconfig.getoption("hunt") else normal

    return choose


def _scope():
    environment, directory = dict(os.environ), os.getcwd()
    try:
        with resources.scope():
            yield
    finally:
        os.environ.clear()
        os.environ.update(environment)
        os.chdir(directory)


@pytest.fixture(scope="module", autouse=True)
def _module_scope(request, build):
    support.gateways.clear()
    if build.has_zeromq and (build.sanitizers or request.path.parent.name in CLIENT_AREAS):
        support.gateways[build.server] = 4
    yield from _scope()


@pytest.fixture(autouse=True)
def _test_scope(request):
    for _ in _scope():
        tsan = request.node.get_closest_marker("tsan")
        if tsan and tsan.kwargs.get("tcp"):
            os.environ["TSAN_OPTIONS"] = TSAN_TCP
        yield


@pytest.fixture
def directory():
    """An empty directory on disk."""
    return support.scratch("test")


@pytest.fixture(scope="session")
def new_member(build):
    """new_member(*flags) starts a single member. Its data is in memory unless `data_dir` is given."""
    numbers = itertools.count()

    def new(*flags, binary=None, data_dir=None, zeromq=False, start=True, kind=support.Server):
        data_dir = data_dir or os.path.join(support.scratch("member", in_memory=True), "data")
        binary = binary or build.server
        server = kind(binary, data_dir, extra=flags, label="%s-%d" % (os.path.basename(binary), next(numbers)))
        if zeromq:
            server.enable_zeromq()
        return server.start() if start else server

    return new


@pytest.fixture(scope="session")
def new_cluster(build):
    """new_cluster(*flags) starts a cluster and waits for a leader. Its data is in memory unless `directory` is given.

    `secured` is a list of prefixes: it enables TLS, CURVE and authentication, and lets the user `app` access them.
    `secret` secures the cluster with --secret instead. Other keywords (size, timing, make) are those of Cluster.
    """
    def new(*flags, binary=None, directory=None, zeromq=False, secured=None, secret=False, start=True, **keywords):
        arguments = (binary or build.server, directory or support.scratch("cluster", in_memory=True))
        if secret:
            cluster = SecretCluster(*arguments, extra=flags, **keywords)
        elif secured is not None:
            cluster = SecuredCluster(*arguments, prefixes=secured, extra=flags, **keywords)
        else:
            cluster = (NativeCluster if zeromq else Cluster)(*arguments, extra=flags, **keywords)
        if start:
            cluster.start().leader()
        return cluster

    return new


@pytest.fixture(params=["open", "secured"])
def setup(request, new_member, new_cluster):
    """Runs a test twice: setup.member() and setup.cluster() start open members, and then members with --secret."""
    return Setup(request.param == "secured", new_member, new_cluster)


@pytest.fixture
def member(build, new_member):
    """A running single member, with its ZeroMQ ports."""
    return new_member(zeromq=build.has_zeromq)


@pytest.fixture
def cluster(build, new_cluster):
    """Three running members, with their ZeroMQ ports."""
    return new_cluster(zeromq=build.has_zeromq)


@pytest.fixture
def client(member):
    """A gRPC client of `member`."""
    return Client(member)


@pytest.fixture
def ctl(build, member):
    """quoralctl, with `member` as its endpoint."""
    return Ctl(build.ctl, member)


@pytest.fixture
def quoral(monkeypatch):
    """The Python client's package, imported from the sources."""
    monkeypatch.syspath_prepend(os.path.join(support.ROOT, "client", "python", "src"))
    importlib.import_module("quoral.aio")
    return importlib.import_module("quoral")


def _build_go(name):
    done = subprocess.run([os.path.join(support.ROOT, "tests", "reference", name, "build")],
                          capture_output=True, text=True, check=False)
    if done.returncode == support.SKIPPED:
        support.missing(done.stderr.splitlines()[-1])
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


@pytest.fixture
def go():
    """Builds the Go program in tests/reference/frameworks, and returns its path. List it before `network`."""
    return _build_go("frameworks")


@pytest.fixture
def s3():
    """Builds the S3 server in tests/reference/s3, and returns its path. List it before `network`."""
    support.need_programs("rclone")
    for name in [name for name in os.environ if name.startswith(("AWS_", "RCLONE_"))]:
        del os.environ[name]  # rclone must use only the test's settings
    return _build_go("s3")


@pytest.fixture
def many_sockets():
    """Raises the limit on open files for a test that is marked `isolated`, and for members that start afterward."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if most < 16000:
        pytest.skip("the limit on open files is below 16,000")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


@pytest.fixture
def network():
    """Moves the test into a new network namespace, where every port is free and no outside address is reachable.

    List it before the fixtures that start members. The test runs in a child process (isolation.py).
    """
    return netns.Network()
