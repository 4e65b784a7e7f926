"""One directed fault for each rule of the watch cache. The real caches must survive it, and the variant of libquoral
that lacks the rule must be caught (bugs/README.md).

The test relays the member's publications to the cache, and so decides which messages arrive, and in which order.
"""

import re

import pytest
import zmq

from harness import resources, support
from harness.native_client import new_socket
from harness.program import Program, python_program
from zeromq import planted_bugs
from zeromq.store import Store

EVENTS, MARKS = b"Eg/", b"MEg/\0\2"  # the topics of the first cache of gap_caches


class Relay:
    """A member, and the sockets between it and one cache. Messages pass only during the calls."""

    def __init__(self, new_member):
        url = "tcp://127.0.0.1:%d" % support.free_ports(1)[0]
        self.member = new_member("--advertise-publish-urls=" + url, "--native-progress-interval=200ms", zeromq=True)
        self.store = Store(self.member)
        self.upstream, self.downstream = new_socket(zmq.SUB), new_socket(zmq.XPUB)
        self.upstream.rcvtimeo = support.PATIENCE_S * 1000
        self.upstream.subscribe(EVENTS)
        self.upstream.subscribe(MARKS)
        self.upstream.connect(self.member.publish)
        self.downstream.bind(url)
        self.topics = set()  # those that the cache has subscribed to
        self.first_mark = self.upstream.recv_multipart()

    def send(self, *messages):
        for message in messages:
            self.downstream.send_multipart(message)

    def forward_until(self, what, condition):
        def step():
            while self.downstream.poll(0):
                self.topics.add(self.downstream.recv()[1:])
            while self.upstream.poll(0):
                self.send(self.upstream.recv_multipart())
            return condition()

        support.wait_until(what, step)

    def identify_member(self):
        """A cache ignores events until it has received the publisher's ID and a progress notification."""
        self.upstream.subscribe(MARKS[:-1])
        while (message := self.upstream.recv_multipart())[0] == MARKS:
            pass
        self.send(message, self.upstream.recv_multipart())

    def intercept(self, count):
        """Returns the next events instead of forwarding them. Progress notifications are dropped."""
        events = []
        while len(events) < count:
            message = self.upstream.recv_multipart()
            if message[0] != MARKS:
                events.append(message)
        return events


def lose_an_event_before_another(relay):
    relay.store.put("g/lost")
    relay.store.put("g/delivered")
    relay.send(relay.intercept(2)[1])


def lose_the_last_event(relay):
    relay.store.put("g/lost")
    relay.intercept(1)


def change_two_keys_in_one_revision(relay):
    relay.store.txn((b"g/a", b"1"), (b"g/b", b"2"))
    relay.send(*relay.intercept(2))


def lose_an_event_that_is_then_compacted(relay):
    lose_the_last_event(relay)
    relay.store.compact(relay.store.put("elsewhere"))


def send_the_mark_of_a_lagging_member(relay):
    relay.store.put("g/a")
    relay.send(*relay.intercept(1), relay.first_mark)


FAULTS = {
    "previous_ignored": lose_an_event_before_another,
    "mark_believed": lose_the_last_event,
    "part_shown": change_two_keys_in_one_revision,
    "compacted_skipped": lose_an_event_that_is_then_compacted,
    "member_followed": send_the_mark_of_a_lagging_member,
}


def provoke(new_member, program, fault):
    """Returns the exit code and the output of a program that compares one cache with the store after the fault."""
    with resources.scope():
        relay = Relay(new_member)
        cache = Program(program, relay.member.native, "0", "1")
        relay.forward_until("the cache has subscribed and has its snapshot", lambda: (
            {EVENTS, MARKS[:-1]} <= relay.topics and relay.member.metric("quoral_native_snapshots_total") > 0))
        relay.identify_member()
        fault(relay)
        cache.say("settle %d\n" % relay.store.put("elsewhere"))
        relay.forward_until("the cache has been compared", lambda: cache.process.poll() is not None)
        return cache.wait(), cache.text


@pytest.mark.parametrize("fault", FAULTS.values())
@pytest.mark.parametrize("language", [pytest.param("c", marks=[pytest.mark.smoke, pytest.mark.asan]), "python"])
def test_cache_survives(build, new_member, language, fault):
    program = build.test_program("gap_caches") if language == "c" else python_program("gap_caches")
    code, output = provoke(new_member, program, fault)
    assert code == 0, output


@pytest.mark.parametrize("bug", planted_bugs.NAMES)
def test_planted_bug_is_found(build, new_member, bug):
    """A cache that receives nothing for two intervals polls, and so can miss the fault on a stalled machine. The
    fault is then repeated."""
    def report():
        code, output = provoke(new_member, planted_bugs.program(build, bug), FAULTS[bug])
        return output if code != 0 else None

    assert re.search(planted_bugs.difference(bug), support.wait_until("the bug shows", report))
