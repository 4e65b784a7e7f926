"""The member's CURVE is its own code, so each ZeroMQ library and released client is tested against it.

The hunt runs the smoke tests and the JeroMQ test on Debian 13 too, which has a later libzmq.
"""

import os
import sys
import zipfile

import pytest
import zmq

from harness import native_client, released, support
from harness.client import rpc
from harness.program import Program
from harness.public_api import run
from harness.secret_cluster import curve_keys
from zeromq.subscribers import wait_for_history

RELEASED_PYTHON = """
import quoral, sys
with quoral.Client(sys.argv[1], timeout=60) as client:
    cache = client.prefix("/app/")
    for value in (b"small", bytes(1000000)):
        assert cache.wait(client.put("/app/k", value).revision, 60)["/app/k"] == client.get("/app/k").value == value
"""


@pytest.fixture
def cluster(new_cluster):
    cluster = new_cluster("--native-progress-interval=100ms", size=1, secret=True)
    cluster.create("app", "--readwrite=/app/")
    return cluster


def check_program(cluster, value, *command):
    member, (pair, server_key) = cluster.members[0], curve_keys(cluster.credentials("app"))
    wait_for_history(member, (pair, server_key))
    program = Program(*command, member.native, member.publish, *(key.decode() for key in (*pair, server_key)))
    program.expect("^put %s$" % value)
    assert program.wait() == 0


@pytest.mark.smoke
@pytest.mark.asan
def test_pyzmq_with_frames_of_every_small_size(cluster):
    """The sizes cross the point where a frame gets a long head, which is earlier for its encrypted form."""
    member, keys = cluster.members[0], curve_keys(cluster.credentials("app"))
    wait_for_history(member, keys)
    subscriber = native_client.new_socket(zmq.SUB, keys)
    subscriber.rcvtimeo = support.PATIENCE_S * 1000
    subscriber.subscribe(b"W/app/*")
    subscriber.connect(member.publish)
    subscriber.recv_multipart()
    client = native_client.Client(member.native, curve=keys)
    client.hello()
    for size in range(300):
        value = os.urandom(size)
        client.call("etcdserverpb.KV/Put", rpc.PutRequest(key=b"/app/k", value=value))
        response = client.call("etcdserverpb.KV/Range", rpc.RangeRequest(key=b"/app/k"), rpc.RangeResponse)
        while len(frames := subscriber.recv_multipart()) == 4:
            pass
        assert frames[-1] == response.kvs[0].value == value


@pytest.mark.smoke
def test_czmq(build, cluster):
    check_program(cluster, "czmq", build.test_program("czmq_client"))


@pytest.mark.hunt
def test_jeromq(cluster):
    support.need_programs("javac")
    folder = os.environ.get("QUORAL_JARS", "/usr/share/java")
    jars = [os.path.join(folder, name) for name in ("jeromq.jar", "jnacl.jar")]
    if not os.path.exists(jars[0]):
        support.missing("libjeromq-java is not installed")
    with zipfile.ZipFile(jars[0]) as jar:
        if "org/zeromq/SocketType.class" not in jar.namelist():
            support.skip("this JeroMQ is too old for CURVE; Debian 13 has a later one")
    source = os.path.join(support.HERE, "programs", "JeromqClient.java")
    check_program(cluster, "jeromq", "java", "-cp", ":".join(jars), source)


@pytest.mark.parametrize("name", released.LIVE)
def test_released_clients(build, cluster, name):
    version, member = released.version(name, "quoral"), cluster.members[0]
    python = Program(sys.executable, "-c", RELEASED_PYTHON, member.native, **cluster.environment("app"),
                     PYTHONPATH=os.path.join(version.source, "client", "python", "src"))
    assert python.wait() == 0
    environment = dict(cluster.environment(), LD_LIBRARY_PATH=os.path.dirname(version.library))
    program = build.test_program("slow_client")
    assert version.library in run("ldd", program, env=dict(os.environ, **environment))
    assert Program(program, member.native, "transfer", "1000000", "1", "600", "60000", **environment).wait() == 0
