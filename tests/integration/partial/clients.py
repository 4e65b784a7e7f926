"""The clients that use a cluster during a fault, and the records of what they saw.

Each program prints one line for each Record: its kind, followed by its fields. The kinds are:

    put      a write has ended; the revision is 0 if it failed
    get      a linearizable read has succeeded
    cache    a sample of a watch cache; the revision is 0 while it reports that it is stale
    watch    a change has arrived
    ended    a clientv3 watch has ended with an error, and its program opens another
    log      a library has logged a line, for example about a failover

outages.py describes the records of the program that it uses.
"""

import collections
import os
import tempfile
import threading
import time

import zmq

from harness import program, released, resources, support
from harness.secret_cluster import curve_keys

KEY = "/app/go"

Record = collections.namedtuple("Record", "began ended revision detail")  # the times are those of time.monotonic


class Recorded:
    """A running program. It prints to a file, so that it never waits for the test."""

    def __init__(self, name, kinds, command, stdin=None, **environment):
        self.name, self.kinds = name, kinds
        self.output, self.offset = tempfile.TemporaryFile("a+b"), 0
        resources.defer(self.output.close)
        self.process = support.spawn(map(str, command), stdin=stdin, stdout=self.output, bufsize=0,
                                     env=dict(os.environ, **environment))
        self.by_kind = collections.defaultdict(list)

    def records(self, kind, since=0):
        assert self.process.poll() is None, "%s has exited with %d" % (self.name, self.process.returncode)
        descriptor = self.output.fileno()
        for line in os.pread(descriptor, os.fstat(descriptor).st_size - self.offset, self.offset).split(b"\n")[:-1]:
            self.offset += len(line) + 1
            name, began, ended, revision, detail = line.decode().split(" ", 4)
            self.by_kind[name].append(Record(float(began), float(ended), int(revision), detail))
        return [record for record in self.by_kind[kind] if record.began >= since]


class Subscriber:
    """A plain SUB socket. The kinds of its records are those of its messages."""

    name, kinds = "the SUB socket", ["changes"]

    def __init__(self, members, publishers, prefix):
        context = zmq.Context()
        socket = context.socket(zmq.SUB)
        (socket.curve_publickey, socket.curve_secretkey), socket.curve_serverkey = curve_keys(members.credentials)
        socket.linger = 0
        for member in publishers:
            socket.connect("tcp://%s:2382" % member.host)
        socket.subscribe("W%s*" % prefix)
        self.by_kind = collections.defaultdict(list)
        threading.Thread(target=self.receive, args=[socket], daemon=True).start()
        resources.defer(context.term)

    def receive(self, socket):
        with socket:
            try:
                while True:
                    frames, now = socket.recv_multipart(), time.monotonic()
                    if len(frames) > 2 and frames[2]:
                        self.by_kind[frames[1].decode()].append(Record(now, now, int(frames[2]), ""))
            except zmq.ContextTerminated:
                pass

    def records(self, kind, since=0):
        return [record for record in list(self.by_kind[kind]) if record.began >= since]


def released_libraries():
    """Returns the environment in which the programs use the libraries of the last release."""
    version = released.version(released.NEWEST, "quoral")
    return {"LD_LIBRARY_PATH": os.path.dirname(version.library),
            "PYTHONPATH": os.path.join(version.source, "client", "python", "src")}


class Clients:
    """All clients of one cluster. Unless stated otherwise, each knows all founders. `go` is the Go program's path."""

    def __init__(self, members, go, ttl_s):
        self.members, self.go, self.ttl_s = members, go, ttl_s
        self.all = []

    def add(self, client):
        self.all.append(client)
        return client

    def go_command(self, mode, endpoints=None):
        urls = ",".join(member.public_url for member in endpoints or self.members.founders)
        return [self.go, mode, urls, self.members.tls]

    def library_programs(self):
        return {"C": os.path.join(self.members.programs, "tests", "integration", "failover_clients"),
                "Python": program.python_program("failover_clients")}

    def add_libraries(self, first, **environment):
        """Starts a writer, a cache, a watch and a worker in C and in Python, all connected to `first`."""
        paths = self.library_programs()
        endpoints = {member: "tcp://%s:2381" % member.public_host for member in [*self.members.founders, first]}
        for language, path in paths.items():
            name = "%s%s-on-%s" % ("released-" if environment else "", language, first.label)
            self.add(Recorded(name, ["put", "cache", "watch"], [path, endpoints[first], name, self.ttl_s],
                              QUORAL_CREDENTIALS=str(self.members.credentials),
                              QUORAL_NATIVE_ENDPOINTS=",".join(endpoints.values()), **environment))
        return self.all[-len(paths):]

    def add_requests(self, rate=10, endpoints=None):
        """Starts clientv3 puts and gets of KEY. The detail of a put is what `attempts` parses."""
        return self.add(Recorded("clientv3", ["put"], [*self.go_command("requests", endpoints), KEY, rate]))

    def add_streams(self, first):
        """Starts a clientv3 worker, and a watch that requires a leader. Both streams go to `first`."""
        name = "clientv3-on-" + first.label
        return self.add(Recorded(name, ["watch"], [*self.go_command("streams"), first.public_url, name, self.ttl_s]))

    def wait_until_current(self, healthy, exempt=()):
        """Writes through a healthy member, and waits until every client has written or seen something as new."""
        revision = self.members.insist(healthy, "put", "/app/marker", "")["header"]["revision"]
        for client in self.all:
            for kind in [] if client in exempt else client.kinds:
                support.wait_until("%s: %s reaches revision %d" % (client.name, kind, revision), interval=0.1,
                                   condition=lambda: any(each.revision >= revision for each in client.records(kind)))


Attempts = collections.namedtuple("Attempts", "value sent refused error")


def attempts(put):
    """Returns a clientv3 put's value, how often it was sent and turned away, and its final error."""
    value, sent, refused, error = put.detail.split(" ", 3)
    return Attempts(value.encode(), int(sent), int(refused), error)
