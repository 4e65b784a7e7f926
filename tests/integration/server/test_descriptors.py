"""File descriptor exhaustion: clients open more connections than a member's limit allows, of each kind separately and
of all kinds together. Meanwhile, writes create new log segments and flush the store.

Connections within the limit are served, and the rest are closed at once. The member keeps running, accepts new
connections when old ones close, and can be restarted from its data directory.
"""

import os
import re
import resource
import selectors
import socket
import threading
import time
import urllib.request

import pytest

from harness import resources, support
from harness.client import Client
from harness.support import wait_until

KINDS = ("clients", "native", "subscribers", "members")
GREETING = b"\xff" + bytes(8) + b"\x7f\3\1NULL" + bytes(48)
VALUE = b"v" * (512 << 10)  # a log segment holds 31 of these
FEW = 8  # connections
WAIT_S = support.PATIENCE_S


def ready(socket_type):
    body = b"\5READY\x0bSocket-Type" + len(socket_type).to_bytes(4, "big") + socket_type
    return GREETING + bytes([4, len(body)]) + body


# The first bytes that each kind of client sends. A response shows that the server has accepted the connection.
HELLO = {
    "clients": b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes([0, 0, 0, 4, 0, 0, 0, 0, 0]),
    "native": ready(b"DEALER"),
    "subscribers": ready(b"SUB"),
    "members": ready(b"DEALER"),
}


class Member(support.Server):
    def __init__(self, binary, limit):
        data_dir = support.scratch("descriptors", in_memory=True) + "/data"
        native, publish = support.free_ports(2)
        super().__init__(binary, data_dir, extra=[
            "--listen-native-urls=tcp://127.0.0.1:%d" % native, "--listen-publish-urls=tcp://127.0.0.1:%d" % publish,
            "--snapshot-count=20"])
        self.limit = limit
        self.began = time.monotonic()
        self.refused = dict.fromkeys(KINDS, 0)
        self.idle = 0  # the number of sockets that the member has without the test's connections
        self.ports = {"clients": self.client_port, "native": native, "subscribers": publish, "members": self.peer_port}

    def command(self):
        return ["prlimit", "--nofile=%d" % self.limit, "--"] + super().command()

    def descriptors(self):
        return len(os.listdir("/proc/%d/fd" % self.process.pid))

    def sockets(self):
        count = 0
        for number in os.listdir("/proc/%d/fd" % self.process.pid):
            try:
                count += os.readlink("/proc/%d/fd/%s" % (self.process.pid, number)).startswith("socket:")
            except FileNotFoundError:
                pass  # it was closed meanwhile
        return count

    def segments(self):
        return sorted(n for n in os.listdir(self.data_dir + "/member/wal") if n.endswith(".wal"))


class Writer(threading.Thread):
    """Puts large values over one connection until it is stopped. Every put must be acknowledged."""

    def __init__(self, member):
        super().__init__(daemon=True)
        self.member = member
        self.client = Client(member)
        self.puts = 0
        self.error = None
        self.ends = False

    def run(self):
        try:
            while not self.ends:
                self.client.put("key%d" % (self.puts % 50), VALUE + b"%d" % self.puts)
                self.puts += 1
        except Exception as error:  # pylint: disable=broad-except
            self.error = error

    def until(self, condition):
        wait_until("the writes have their effect", lambda: self.error or condition(), interval=0.005)
        assert not self.error

    def begins_segment(self):
        last = self.member.segments()[-1]
        self.until(lambda: self.member.segments()[-1] > last)

    def wait_for_flush(self):
        """Waits until the current log segments are deleted, which happens only after the store is flushed."""
        last = self.member.segments()[-1]
        self.until(lambda: self.member.segments()[0] > last)

    def stop(self):
        self.ends = True
        self.join()


def open_connections(member, kind, count):
    """Opens `count` connections at once, and returns those that the member accepted."""
    selector = selectors.DefaultSelector()
    resources.defer(selector.close)
    for _ in range(count):
        one = socket.socket()
        resources.defer(one.close)
        one.setblocking(False)
        one.connect_ex(("127.0.0.1", member.ports[kind]))
        selector.register(one, selectors.EVENT_WRITE)
    accepted, end = [], time.monotonic() + WAIT_S
    while selector.get_map():
        if time.monotonic() > end:
            support.fail("%d %s are neither served nor refused" % (len(selector.get_map()), kind))
        for key, events in selector.select(1):
            one = key.fileobj
            try:
                if events & selectors.EVENT_WRITE:
                    one.sendall(HELLO[kind])
                    selector.modify(one, selectors.EVENT_READ)
                    continue
                is_in = one.recv(65536) != b""
            except OSError:  # closed by the server before the client sent anything
                is_in = False
            selector.unregister(one)
            if is_in:
                accepted.append(one)
            else:
                one.close()
    selector.close()
    member.refused[kind] += count - len(accepted)
    return accepted


def close(connections):
    for one in connections:
        one.close()


def wait_until_closed(member):
    wait_until("the member has closed the sockets", lambda: member.sockets() <= member.idle + FEW)


def is_admitted(member, kind):
    accepted = open_connections(member, kind, 1)
    close(accepted)
    return accepted


def check_reserve(member):
    assert member.descriptors() <= member.limit - 64, "no descriptors are left for the member's own files"


def start_with_writer(build, limit):
    """Also lets this process open enough sockets, until the end of the test."""
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    if before[1] < 4 * limit:
        pytest.skip("this process may open only %d files" % before[1])
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(before[0], 4 * limit), before[1]))
    resources.defer(resource.setrlimit, resource.RLIMIT_NOFILE, before)
    member = Member(build.server, limit).start()
    writer = Writer(member)
    writer.start()
    resources.defer(writer.stop)
    writer.until(lambda: writer.puts > 0)
    member.idle = member.sockets()
    return member, writer


def refusals_in_metrics(member):
    with urllib.request.urlopen(member.url + "/metrics", timeout=WAIT_S) as page:
        text = page.read().decode()
    names = ("client_connections", "native_connections", "native_subscribers", "peer_connections")
    return {kind: float(re.search("^quoral_%s_refused_total (.*)$" % name, text, re.M)[1])
            for kind, name in zip(KINDS, names)}


def check_refusals_are_counted(member):
    wait_until("the metrics count the refusals %s" % member.refused,
               lambda: refusals_in_metrics(member) == member.refused)


@pytest.mark.parametrize("kind", [pytest.param(KINDS[0], marks=pytest.mark.smoke), *KINDS[1:]])
def test_one_kind_gets_most_descriptors_without_starving_the_others(build, kind):
    member, writer = start_with_writer(build, 1024)
    accepted = open_connections(member, kind, member.limit)
    check_reserve(member)
    assert kind == "members" or len(accepted) > member.limit / 2
    for other in KINDS:
        if other != kind:
            few = open_connections(member, other, FEW)
            assert len(few) == FEW, "%s keep out %s" % (kind, other)
            close(few)
    writer.begins_segment()
    writer.stop()
    assert not writer.error
    close(accepted)
    wait_until_closed(member)
    wait_until(kind + " are admitted again", lambda: is_admitted(member, kind))
    check_refusals_are_counted(member)


@pytest.mark.parametrize("limit", [1024, pytest.param(4096, marks=pytest.mark.hunt)])
def test_member_writes_and_flushes_while_all_kinds_overflow(build, limit):
    member, writer = start_with_writer(build, limit)
    accepted = {kind: open_connections(member, kind, limit // 2) for kind in KINDS}
    check_reserve(member)
    writer.begins_segment()
    writer.wait_for_flush()
    writer.stop()
    assert not writer.error
    for kind in KINDS:
        assert len(accepted[kind]) >= 16, "the others keep out " + kind
        close(accepted[kind])
    wait_until_closed(member)
    for kind in KINDS:
        wait_until(kind + " are admitted again", lambda: is_admitted(member, kind))
    check_refusals_are_counted(member)
    lines = member.log_since_start().count(b"too many connections for the limit on open files")
    assert 1 <= lines <= 10 + (time.monotonic() - member.began) // 6  # the line is repeated after a minute
    member.terminate()
    last = writer.puts - 1
    assert Client(member.start()).get("key%d" % (last % 50)) == VALUE + b"%d" % last


def test_start_names_the_limit_that_it_needs(build):
    member = Member(build.server, 200).start(wait=False)
    assert member.process.wait(WAIT_S) == 1
    member.stop()
    member.limit = int(re.search(rb"needs (\d+): raise the limit", member.log_since_start())[1])
    member.start()
    for kind in KINDS:
        few = open_connections(member, kind, FEW)
        assert len(few) == FEW, kind
        close(few)
