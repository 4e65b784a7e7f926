"""quoralctl make-mirror between etcd and the server under test, in both directions."""

import random
import re
import signal
import subprocess

import pytest

from cli.processes import with_errors
from harness import stores, support
from harness.client import Client, rpc
from harness.ctl_script import growing_timeouts
from harness.support import wait_until

KEYS = 700  # the initial copy takes several pages


class Pair:
    """A source and a destination. Keys under /a/ are mirrored to /x/."""

    def __init__(self, ctl, servers):
        self.ctl, self.servers = ctl, servers
        self.marks = 0
        self.connect()

    def connect(self):
        """Also needed after a restart, because gRPC may not have noticed that the old connection is closed."""
        self.source, self.destination = map(Client, self.servers)

    def mirror(self, *flags):
        return with_errors(self.ctl, "--endpoints", self.servers[0].target, "make-mirror", "--prefix=/a/",
                           "--dest-prefix=/x/", self.servers[1].target, "--command-timeout=%ds" % support.PATIENCE_S,
                           *flags)

    def catches_up(self, mirror):
        """Writes a marker key, and returns whether it reached the destination before the mirror exited."""
        self.marks += 1
        key = "mark %d" % self.marks
        self.source.put("/a/" + key)
        wait_until("the marker is mirrored", lambda: self.destination.get("/x/" + key) or mirror.process.poll())
        return mirror.process.poll() is None

    def assert_equal(self):
        there, here = [{kv.key[len(prefix):]: kv.value for kv in client.range(prefix, prefix=True).kvs}
                       for client, prefix in ((self.source, "/a/"), (self.destination, "/x/"))]
        assert not [key for key in there.keys() | here.keys() if there.get(key) != here.get(key)]


@pytest.fixture
def pair(request, build, new_member):
    binaries = [support.reference()[1], build.server][::1 if request.param == "from_etcd" else -1]
    return Pair(build.ctl, [new_member(*stores.QUICK_START, binary=binary) for binary in binaries])


both_directions = pytest.mark.parametrize("pair", [pytest.param("from_etcd", marks=pytest.mark.hunt), "to_etcd"],
                                          indirect=True)


def txn(client, puts, delete):
    request = rpc.TxnRequest()
    for key, value in puts:
        request.success.add().request_put.CopyFrom(rpc.PutRequest(key=key, value=value))
    request.success.add().request_delete_range.key = delete
    client.call("KV/Txn", request)


def change(client, rng, count):
    """Random puts, deletes and transactions."""
    for _ in range(count):
        name = b"/a/%04d" % rng.randrange(KEYS)
        kind = rng.randrange(4)
        if kind == 0:
            client.delete(name)
        elif kind == 1:
            txn(client, [(name + b"/%d" % i, rng.randbytes(30)) for i in range(5)], name)
        else:
            client.put(name, rng.randbytes(rng.randrange(2000)))


@pytest.mark.parametrize("pair", [pytest.param("from_etcd", marks=pytest.mark.smoke), "to_etcd"], indirect=True)
def test_mirror_follows_writes_through_restarts_of_both_sides(pair, seed):
    rng = random.Random(seed)
    for first in range(0, KEYS, 100):
        txn(pair.source, [(b"/a/%04d" % i, rng.randbytes(100)) for i in range(first, first + 100)], b"none")
    pair.source.put("/b", "not copied")
    pair.destination.put("/y", "stays")
    mirror = pair.mirror()
    change(pair.source, rng, 100)  # during the initial copy
    for server in reversed(pair.servers):
        server.kill()
        server.start()
        pair.connect()
        change(pair.source, rng, 100)
    assert pair.catches_up(mirror) and pair.catches_up(mirror), mirror.read()
    pair.assert_equal()
    assert (pair.destination.get("/y"), pair.destination.get("/b")) == (b"stays", None)
    mirror.signal(signal.SIGINT)
    mirror.wait()


@both_directions
def test_mirror_resumes_at_the_revision_that_it_printed(pair):
    pair.source.put("/a/deleted later")
    for timeout in growing_timeouts():
        mirror = pair.mirror("--command-timeout=" + timeout)
        if pair.catches_up(mirror) and pair.catches_up(mirror):  # the first marker may be part of the initial copy
            break
    pair.servers[1].kill()
    pair.source.delete("/a/deleted later")
    assert mirror.wait() == 1
    resume = re.search(r"--rev=\d+", mirror.text)[0]
    pair.servers[1].start()
    pair.connect()
    mirror = pair.mirror(resume)
    assert pair.catches_up(mirror), mirror.read()
    pair.assert_equal()


@both_directions
def test_mirror_cannot_resume_at_a_compacted_revision(pair):
    revisions = [pair.source.put("/a/key") for _ in range(3)]
    pair.source.compact(revisions[-1], physical=True)
    mirror = pair.mirror("--rev=%d" % revisions[0])
    assert mirror.wait() == 1
    assert "Error: etcdserver: mvcc: required revision has been compacted" in mirror.text


@pytest.mark.parametrize("words", [[], ["a", "b"]], ids=["none", "two"])
def test_wrong_arguments_get_etcdctls_error(build, etcdctl, words):
    ours, theirs = [subprocess.run([program, "make-mirror", *words], capture_output=True, text=True, check=False)
                    for program in (build.ctl, etcdctl)]
    assert (ours.returncode, ours.stderr) == (theirs.returncode, theirs.stderr.splitlines(True)[-1])
