"""The clients of a scenario: the Python package, command-line tools and a plain ZeroMQ subscriber."""

import contextlib
import os
import subprocess
import threading

import zmq
import zmq.auth

from conditions.workload import Interrupted, Workload
from harness import resources, support

# What a request may fail with when its member stops or the leader changes.
RESTART_CODES = ("UNAVAILABLE", "DEADLINE_EXCEEDED")
RESTART_TEXTS = ("Unavailable", "server stopped", "leader changed", "no leader", "request timed out",
                 "connection refused", "connection reset", "EOF")


@contextlib.contextmanager
def interruptible(quoral):
    """Turns the Python client's errors into Interrupted, if a restart can explain them."""
    try:
        yield
    except quoral.Error as error:
        if error.code.name in RESTART_CODES:
            raise Interrupted(str(error)) from error
        raise


def run_tool(tool, *words, stdin=""):
    """Returns the output of quoralctl or etcdctl. Raises Interrupted for an error that a restart can explain."""
    done = tool.run(*words, stdin=stdin)
    if done.returncode != 0 and any(text in done.stderr for text in RESTART_TEXTS):
        raise Interrupted(done.stderr)
    assert done.returncode == 0, done.stderr
    return done.stdout


def in_background(function, *arguments):
    """Runs a function in a thread that is joined after the test. Defer whatever ends the function after this call."""
    thread = threading.Thread(target=function, args=arguments)
    thread.start()
    resources.defer(thread.join)


class Follower:
    """A command that keeps running, such as `etcdctl watch`. `items` collects what parse(stdout) yields."""

    def __init__(self, tool, *words, parse):
        self.items = []
        self.process = support.spawn([*tool.command, *words], stdout=subprocess.PIPE, bufsize=1 << 18)
        resources.defer(self.process.stdout.close)
        in_background(self.collect, parse)
        resources.defer(self.process.kill)

    def collect(self, parse):
        for item in parse(self.process.stdout):
            self.items.append(item)

    def seen(self):
        assert self.process.poll() is None, "%s has exited" % self.process.args
        return list(self.items)


class Writer:
    """Writes new keys under a prefix, each at most once, and remembers which writes were acknowledged."""

    def __init__(self, quoral, client, deployment, prefix):
        self.quoral, self.client, self.deployment, self.prefix = quoral, client, deployment, prefix
        self.attempted = set()
        self.acknowledged = {}  # key -> revision

    def put(self, name, value=None, **options):
        key = self.prefix + str(name)
        self.attempted.add(key)
        with interruptible(self.quoral):
            self.acknowledged[key] = self.client.put(key, value or self.deployment.value(key), **options).revision
        return key

    def put_and_get(self, number):
        key = self.put(number)
        with interruptible(self.quoral):
            found = self.client.get(key)
        assert found.mod_revision == self.acknowledged[key]
        assert found.value == self.deployment.value(key)

    def workload(self):
        return Workload(self.put_and_get, 30)

    def assert_stored(self):
        """No acknowledged write is lost or was applied twice. Returns the keys with their revisions, oldest first."""
        stored = self.deployment.revisions(self.prefix)
        assert {key: stored.get(key) for key in self.acknowledged} == self.acknowledged
        assert set(stored) <= self.attempted
        return stored


class PlainSubscriber:
    """A SUB socket for each member, with a W subscription. `states` collects each revision with its keys."""

    def __init__(self, deployment, prefix):
        self.states = []
        context = zmq.Context()
        directory = deployment.credentials()
        for member in deployment.members:
            feed = context.socket(zmq.SUB)
            if directory:
                feed.curve_serverkey, _ = zmq.auth.load_certificate(os.path.join(directory, "native-server"))
                feed.curve_publickey, feed.curve_secretkey = zmq.auth.load_certificate(
                    os.path.join(directory, "native_secret"))
            feed.connect(member.publish)
            feed.subscribe("W%s*" % prefix)
            in_background(self.collect, feed)
        resources.defer(context.term)

    def collect(self, feed):
        keys = {}
        with contextlib.suppress(zmq.ContextTerminated):
            while True:
                _, kind, *frames = feed.recv_multipart()
                keys = {} if kind == b"state" else keys
                keys.update(zip(map(bytes.decode, frames[3::3]), frames[4::3]))
                if frames and frames[0]:
                    self.states.append((int(frames[0]), dict(keys)))
        feed.close(linger=0)

    def revision(self):
        return max((revision for revision, _ in list(self.states)), default=0)
