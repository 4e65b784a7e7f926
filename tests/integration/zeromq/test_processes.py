"""The client libraries in forked children, in children of multiprocessing, and under uWSGI."""

import os
import pathlib
import sys
import urllib.request

import pytest

from harness import support
from harness.program import Program, python_program
from harness.public_api import run

# The child drops or closes everything, and exits through the interpreter's normal shutdown.
FORK = """
import gc, os, quoral, sys
client = quoral.Client(sys.argv[1], 60)
things = [one.__enter__() for one in (client.lock("held", ttl=3600), client.service("s", "a", ttl=3600),
                                      client.prefix("a"), client.pool("s"))]
for closes in (False, True):
    if not os.fork():
        for thing in [*things, client] * closes:
            thing.close()
        things = thing = client = None
        gc.collect()
        print(quoral.Client(sys.argv[1], 60).put("a", "").revision > 0)
        sys.exit()
    assert os.wait()[1] == 0
things[2].wait(client.put("a", "parent").revision)
print(client.txn([things[0].guard]).succeeded, len(client.get_all("/services/s/")), things[1].again)
"""

# At the fork, the credentials file and the configured member are gone.
ORPHANED = """
import asyncio, os, quoral, sys, time
client = quoral.Client(sys.argv[1], 60)
client.put("/app/k", "v")
cache = client.prefix("/app/").wait()
while len(client.endpoints) < 3:
    time.sleep(0.01)
print("ready", flush=True)
sys.stdin.readline()
os.remove(os.environ.pop("QUORAL_CREDENTIALS"))

async def read():
    return cache["/app/k"]

if not os.fork():
    print(asyncio.run(read()), client.get("/app/k").text)
    sys.exit()
os.wait()
"""

LOGIN = """
import os, quoral, sys
client = quoral.Client(sys.argv[1], 60)
client.login("root", "secret")
if not os.fork():
    print(client.get("k"))
    sys.exit()
os.wait()
"""

CHILDREN = """
import multiprocessing, sys, threading
import quoral

early = quoral.Client(sys.argv[1], 60) if __name__ != "__main__" else None  # spawn and forkserver import this again

def hold(name, has_thread):
    client = early or quoral.Client(sys.argv[1], 60)
    lock = client.lock("held/" + name, ttl=3600).__enter__()

    def outlive_the_main_thread():
        threading.main_thread().join()
        client.txn([lock.guard], [quoral.put("late/" + name, "")])

    if has_thread:
        threading.Thread(target=outlive_the_main_thread).start()

if __name__ == "__main__":
    multiprocessing.set_forkserver_preload([])
    for method, has_thread in (("fork", False), ("fork", True), ("forkserver", True), ("spawn", True)):
        child = multiprocessing.get_context(method).Process(target=hold, args=(method + str(has_thread), has_thread))
        child.start()
        child.join()
        with quoral.Client(sys.argv[1], 60) as client:
            print(child.exitcode, len(client.get_all("held/")), len(client.get_all("late/")), flush=True)
"""

APPLICATION = """
import os, quoral

def application(environ, start_response):
    client = quoral.Client(os.environ["ENDPOINTS"], 60)
    client.put("request", "")
    try:
        text = str(client.service("web", "a", ttl=2).wait())
    except quoral.Error as error:
        text = error.text
    start_response("200 OK", [])
    return [text.encode()]
"""


@pytest.fixture(autouse=True)
def _sources():
    python_program("")


def test_a_c_child_needs_its_own_client_and_does_not_affect_its_parent(build, member):
    program = Program(build.test_program("forking_holder"), member.native)
    program.expect(r"^inherited: quoral: .* cannot be used after fork\(\).*\nown: ok\nholders: 1\nparent: ok$")
    assert program.wait() == 0


def test_a_python_child_does_not_affect_its_parent(member):
    output = run(sys.executable, "-W", "ignore::DeprecationWarning", "-c", FORK, member.native)
    assert output == "True\nTrue\nTrue 1 0\n"


def test_a_python_child_keeps_the_credential_and_the_learned_endpoints(new_cluster):
    cluster = new_cluster(secret=True, join=True)
    cluster.create("web", "--readwrite", "/app/")
    first = cluster.members[0]
    program = Program(sys.executable, "-c", ORPHANED, first.native, **cluster.environment("web"))
    program.expect("^ready$")
    first.stop()
    program.say("\n")
    program.expect("^b'v' v$")


def test_a_python_child_keeps_the_login(member, ctl):
    for words in ("user add root:secret", "user grant-role root root", "auth enable"):
        ctl(*words.split())
    assert run(sys.executable, "-W", "ignore::DeprecationWarning", "-c", LOGIN, member.native) == "None\n"


def test_a_child_of_multiprocessing_releases_its_locks_after_its_last_thread(member, directory):
    path = pathlib.Path(directory, "children.py")
    path.write_text(CHILDREN, encoding="utf-8")
    output = run(sys.executable, "-W", "ignore::DeprecationWarning", str(path), member.native)
    assert output == "0 0 0\n0 0 1\n0 0 2\n0 0 3\n"


@pytest.mark.hunt
@pytest.mark.parametrize("flags", [[], ["--enable-threads"], ["--threads=2"]])
def test_uwsgi(member, client, directory, flags):
    support.need_programs("uwsgi_python3")
    path = pathlib.Path(directory, "application.py")
    path.write_text(APPLICATION, encoding="utf-8")
    address, log = "127.0.0.1:%d" % support.free_ports(1)[0], pathlib.Path(directory, "uwsgi.log")
    support.spawn(["uwsgi_python3", "--http-socket", address, "--wsgi-file", str(path), "--logto", str(log), *flags],
                  env=dict(os.environ, ENDPOINTS=member.native))
    support.wait_until("uWSGI is ready", lambda: log.exists() and "spawned uWSGI worker" in log.read_text())
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open("http://" + address) as response:
        text = response.read().decode()
    assert client.get("request") == b""
    assert ("start uWSGI with --enable-threads" in log.read_text()) == (not flags)
    if not flags:
        assert text.endswith("start uWSGI with --enable-threads")
        return
    assert text == "True"
    client.put("timer", "", lease=client.grant(5))
    support.wait_until("two of the instance's TTLs have passed", lambda: client.get("timer") is None)
    assert client.range("/services/web/", prefix=True).count == 1
