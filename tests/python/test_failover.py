"""Learned endpoints, tested through Session against scripted servers, like libquoral's test_client_failover.c."""

import itertools
import os
import random
import unittest
from collections import Counter
from unittest import mock

import quoral
from quoral import _dial, _failover, _native, _wire
from quoral._call import NO_USER_TEXT, Call
from quoral._session import AUTHENTICATE, Session
from quoral.errors import Code

HOME, M1, M2, M3, M4 = URLS = ["tcp://localhost:1", "tcp://m1:1", "tcp://m2:1", "tcp://m3:1", "tcp://m4:1"]
ENDPOINTS, STATUS = "quoral.Native/Endpoints", "etcdserverpb.Maintenance/Status"


def network_of(url):
    return url.rpartition(".")[0]


def entry(number, url, is_active=True):
    return _wire.delimited(1, _wire.number(1, number) + _wire.delimited(2, b"m%d" % number)
                           + _wire.delimited(3, url.encode()) + _wire.number(4, is_active))


class Rig:
    """HOME is the configured endpoint, and the same member as M1. Servers refuse unless they serve or are silent."""

    def __init__(self, serving=(), silent=(), seed=1, learns=True, wants_login=False, configured=(HOME,),
                 is_old=False):
        self.serving, self.silent = {HOME, *serving}, set(silent)
        self.ids = {}  # the cluster ID and member ID of the servers that belong to other clusters
        self.is_old, self.wants_login = is_old, wants_login
        self.session = Session(list(configured), nonce=seed, learns=learns)
        self.now, self.sent, self.stream = 1.0, 0, 0
        self.round_trips = {}  # of the servers that accept connections, but do not answer
        self.dials, self.calls = [], []
        self.leader = 0  # what Maintenance/Status reports
        self.run_for(0)

    @property
    def on(self):
        return self.session.link.endpoint if self.session.member else None

    @property
    def streams(self):
        return sum(method == ENDPOINTS for _, method in self.calls)

    def dial_times(self, url):
        return [round(when, 6) for dialed, when in self.dials if dialed == url]

    def say(self, command, call=0, code=0, *body):
        frames = [_native.header(command, call, code, self.sent), *body]
        self.sent += sum(map(len, frames)) if command in (_native.REPLY, _native.DONE) else 0
        self.session.message(self.session.link.number, frames, self.now)

    def answer(self, frames):
        url, command, call = self.session.link.endpoint, frames[0][3], _native.HEADER.unpack(frames[0])[5]
        if command == _native.HELLO:
            self.dials.append((url, self.now))
            if url in self.serving:
                cluster_id, member_id = self.ids.get(url, (7, URLS.index(url) or 1))
                fields = {1: cluster_id, 2: member_id, 4: 1000, 5: 64, 6: 1 << 20, 12: not self.is_old}
                self.sent = 0
                self.say(_native.WELCOME, call, 0, b"".join(_wire.number(*field) for field in fields.items()))
            elif url in self.round_trips:
                self.session.reached(self.session.link.number, self.round_trips[url], self.now)
            elif url not in self.silent:
                self.session.broken(self.session.link.number, "refused", self.now)
        elif command == _native.PING:
            self.say(_native.PONG)
        elif command == _native.CALL:
            self.calls.append((url, frames[1].decode()))
            if frames[1].decode() == AUTHENTICATE:
                self.say(_native.DONE, call, 0, b"")
            elif frames[1].decode() == STATUS:
                self.say(_native.DONE, call, 0, _wire.number(4, self.leader))
            elif frames[1].decode() == ENDPOINTS:
                self.stream = call
                if self.wants_login:
                    self.say(_native.DONE, call, Code.INVALID_ARGUMENT, NO_USER_TEXT.encode())

    def run_for(self, seconds):
        """Steps the session only when it has had input or its deadline has come, as the engine does."""
        end = self.now + seconds
        while True:
            self.session.step(self.now)
            frames = self.session.output(self.now)
            if frames:
                self.answer(frames)
                continue
            assert self.session.deadline() > self.now
            if self.session.deadline() > end:
                self.now = end
                return
            self.now = self.session.deadline()

    def report(self, states):
        """`states` has a character for each member, from m1: "+" is active, "-" inactive, and " " not listed."""
        self.say(_native.REPLY, self.stream, 0, b"".join(entry(i, URLS[i], state == "+")
                                                         for i, state in enumerate(states, 1) if state != " "))

    def stop_current(self):
        self.serving.remove(self.on)
        self.session.broken(self.session.link.number, "lost", self.now)
        self.run_for(0)

    def replace(self, servers):
        """Stops the current server, and starts others.

        `servers` has a character for each, from m1: its cluster ID, "=" for another address of the previous server, or
        " " if it is down.
        """
        self.serving -= {self.on, M1, M2, M3, M4}
        for i, server in enumerate(servers, 1):
            if server != " ":
                self.serving.add(URLS[i])
                self.ids[URLS[i]] = self.ids[URLS[i - 1]] if server == "=" else (int(server), 10 * int(server) + i)
        self.session.broken(self.session.link.number, "lost", self.now)
        self.run_for(10)

    def move(self):
        self.session.move(self.now)
        self.run_for(0)

    def send_write(self, is_application, timeout):
        """Sends a write that the member never answers."""
        call = Call("a.B/Write", b"", lambda call, now: None, self.now + timeout, yields=is_application)
        self.session.call(call, self.now)
        self.run_for(0)
        return call

    def log_in(self):
        self.session.call(Call(AUTHENTICATE, b"secret", lambda call, now: self.session.login_ended(call),
                               is_repeatable=True, yields=True), self.now)
        self.run_for(0)


class DialTest(unittest.TestCase):
    def test_only_a_host_that_accepts_the_connection_gets_more_time(self):
        for round_trips, times in (({}, [2.1, 3.3, 4.7, 6.5, 9.1]), ({HOME: 0}, [2.1, 4.3, 8.7, 17.5, 27.1]),
                                   ({HOME: 0.6}, [5.9, 10.9, 16.1, 24.9, 34.5])):
            rig = Rig(silent=[HOME])
            rig.round_trips = round_trips
            rig.stop_current()
            rig.run_for(40)
            self.assertEqual(rig.dial_times(HOME)[2:7], times)

    def test_a_learned_endpoint_gets_more_time_only_after_the_quick_rounds(self):
        rig = Rig()
        rig.round_trips = {M2: 0}
        rig.report(" +")
        rig.stop_current()
        rig.run_for(12)
        self.assertEqual(rig.dial_times(HOME)[2:], [1.1, 1.3, 1.7, 2.5, 4.1, 12.1])


class FailoverTest(unittest.TestCase):
    def on_fallback(self):
        rig = Rig([M2])
        rig.report("++")
        rig.stop_current()
        self.assertEqual(rig.on, M2)
        return rig

    def test_a_client_follows_the_cluster_through_members_that_it_was_never_given(self):
        rig = self.on_fallback()
        rig.report(" + +")
        self.assertEqual(rig.session.failover.endpoints(), [HOME, M2, M4])
        rig.silent.add(HOME)
        rig.serving.add(M4)
        rig.stop_current()
        self.assertEqual((rig.on, rig.streams), (M4, 3))

    def test_unreachable_learned_endpoints_neither_delay_the_configured_one_nor_hide_its_error(self):
        rigs = [Rig(silent=[M1, M3]) for _ in range(2)]
        for rig, states in zip(rigs, ("", "+++")):
            rig.report(states)
            rig.stop_current()
            rig.run_for(10)
            self.assertEqual(rig.session.reason, HOME + ": refused")
        self.assertEqual({url for url, _ in rigs[1].dials}, {HOME, M1, M2, M3})
        self.assertEqual(rigs[0].dial_times(HOME), rigs[1].dial_times(HOME))

    def test_another_cluster_at_a_learned_endpoint_gets_no_password_and_no_call(self):
        rig = Rig([M2])
        rig.ids[M2] = (8, 2)
        rig.log_in()
        rig.report("++")
        rig.stop_current()
        rig.run_for(10)
        self.assertTrue(rig.dial_times(M2))
        self.assertEqual((rig.on, {url for url, _ in rig.calls}), (None, {HOME}))
        self.assertIn("%s: refused; the learned endpoint %s belongs to another cluster" % (HOME, M2),
                      rig.session.timeout_text())

    def test_another_cluster_is_accepted_only_if_it_has_replaced_a_majority(self):
        for states, servers, expected in (("+++", "88 ", 8), ("++++", "8 88", 8), ("+++", "8  ", None),
                                          ("++++", "88  ", None), ("+++", "89 ", None), ("+++", "8==", None),
                                          ("++-", "887", 7), ("+", "8", None)):
            for seed in range(5):
                rig = Rig(seed=seed)
                rig.report(states)
                rig.replace(servers)
                self.assertEqual(rig.session.member and rig.session.member.cluster_id, expected, servers)

    def test_a_configured_endpoint_is_tried_before_another_cluster_is_accepted(self):
        rig = self.on_fallback()
        rig.report("+++")
        rig.serving.add(HOME)
        rig.replace("888")
        self.assertEqual(rig.on, HOME)

    def test_a_client_follows_an_empty_cluster_that_lists_nothing_and_then_the_restored_one(self):
        for states, empty, restored in ((" +++", " 888", " 999"), (" +", " 8", " 9")):
            rig = self.on_fallback()
            rig.report(states)
            rig.replace(empty)
            rig.replace(restored)
            self.assertEqual((rig.session.member.cluster_id, rig.session.history_changes), (9, 2))

    def test_another_cluster_at_a_configured_endpoint_replaces_the_list(self):
        rig = Rig()
        rig.report("++")
        rig.stop_current()
        rig.serving.add(HOME)
        rig.ids[HOME] = (8, 1)
        rig.run_for(1)
        self.assertEqual((rig.on, rig.session.failover.endpoints()), (HOME, [HOME]))

    def dials(self, seed, losses):
        """Returns the indexes of the four endpoints that a client dials, as its connections end in these ways."""
        failover, dialed = _failover.Failover(URLS[:4], 1, 1.0, seed), ""
        for now, loss in enumerate(losses.split()):
            self.assertTrue(failover.next(now)[0])
            dialed += str(URLS.index(failover.url))
            failover.lost(_failover.Loss[loss], False, now)
        self.assertEqual(failover.endpoints(), URLS[:4])
        return dialed

    def test_each_client_fails_over_in_an_order_of_its_own(self):
        for loss in ("BROKEN ", "UNUSABLE "):
            self.assertEqual({self.dials(seed, loss * 8) for seed in range(50)},
                             {order * 2 for order in ("1023", "1032", "1203", "1230", "1302", "1320")})

    def test_a_new_client_completes_its_round_in_the_configured_order(self):
        self.assertEqual({self.dials(seed, "FAILED UNUSABLE FAILED FAILED") for seed in range(50)}, {"1230"})

    def test_addresses_are_shuffled_within_their_family_however_the_name_server_sorts_them(self):
        urls, orders = ["tcp://127.0.0.1:1", "tcp://127.0.0.2:1", "tcp://127.0.0.3:1", "tcp://[::1]:1"], set()
        for order in map(_dial.AddressOrder, range(50)):
            self.assertEqual(order.shuffled(urls[::-1], network_of), order.shuffled(urls, network_of))
            orders.add(tuple(order.shuffled(urls, network_of)))
        self.assertEqual(orders, {(*first, urls[3]) for first in itertools.permutations(urls[:3])})

    def test_addresses_on_other_networks_come_last_in_the_resolvers_order(self):
        a1, c1, a2, b1, a3 = urls = ["tcp://10.0.%s:1" % host for host in ("1.1", "3.1", "1.2", "2.1", "1.3")]
        orders = set()
        for seed in range(50):
            rounds = [_dial.AddressOrder(seed, first).shuffled(urls, network_of) for first in range(3)]
            self.assertEqual({order[0] for order in rounds}, {a1, a2, a3})
            orders.update(map(tuple, rounds))
        self.assertEqual(orders, {(*first, c1, b1) for first in itertools.permutations((a1, a2, a3))})

    def test_a_learned_name_starts_at_its_next_address_after_a_failure(self):
        failover = _failover.Failover([HOME], 0, 1.0, 7)
        failover.learn(entry(2, M2), 0.0)
        for now, url in itertools.product(range(3), (HOME, M2)):
            failover.next(now)
            self.assertEqual((failover.url, failover.address_order), (url, (7, now)))
            failover.lost(_failover.Loss.FAILED, False, now)

    def test_clients_spread_over_the_active_members(self):
        chosen = Counter()
        for seed in range(20):
            rig = Rig([M2, M3, M4], seed=seed)
            rig.report("++-+")
            rig.stop_current()
            chosen[rig.on] += 1
        self.assertEqual(set(chosen), {M2, M4})

    def test_a_member_that_cannot_serve_is_left_for_a_learned_one_and_not_for_itself(self):
        rig = Rig([M1, M2])
        rig.report("+")
        rig.move()
        self.assertEqual(len(rig.dials), 1)
        rig.report("+-")
        rig.move()
        self.assertEqual(rig.on, M2)
        rig.move()
        self.assertEqual(rig.on, HOME)

    def test_a_timeout_causes_a_failover_only_if_the_member_has_no_leader(self):
        rig = Rig([M2])
        rig.leader = 2
        rig.send_write(True, 1)
        rig.run_for(1)
        self.assertNotIn((HOME, STATUS), rig.calls)  # there is nowhere to go
        rig.report("+-")
        rig.send_write(True, 1)
        rig.run_for(10)
        self.assertEqual((rig.on, rig.calls.count((HOME, STATUS))), (HOME, 1))
        rig.leader = 0
        rig.send_write(False, 4)  # such as a lease renewal
        rig.say(_native.DONE, rig.send_write(True, 1).id, Code.DEADLINE_EXCEEDED, b"late")
        rig.run_for(0)
        self.assertEqual(rig.on, M2)

    def test_a_client_also_leaves_a_member_without_a_leader_in_a_cluster_without_join(self):
        rig = Rig([M2], configured=[HOME, M2], is_old=True)
        first = rig.on
        rig.send_write(True, 1)
        rig.run_for(2)
        self.assertEqual({first, rig.on}, {HOME, M2})

    def test_leaving_a_member_without_a_leader_waits_for_the_writes_of_the_application(self):
        rig = Rig([M2])
        rig.report("+-")
        rig.send_write(True, 1)
        rig.send_write(True, 3)
        rig.run_for(2)
        self.assertEqual(rig.on, HOME)
        rig.run_for(1)
        self.assertEqual(rig.on, M2)

    def test_a_client_leaves_a_minority_partition_without_visiting_a_member_twice(self):
        rig = Rig([M1, M2], silent=[M3])
        for expected in (M2, M3):
            rig.report("++-")
            rig.move()
            rig.run_for(0.5)
            self.assertEqual(rig.session.link.endpoint, expected)
        rig.run_for(0.5)
        self.assertEqual(rig.on, HOME)
        rig.serving.remove(M2)
        rig.move()
        rig.run_for(0.999)
        self.assertEqual(rig.session.link.endpoint, M3)  # it gets a whole dial timeout

    def test_a_failed_and_an_unusable_configured_endpoint_make_a_round(self):
        failover = _failover.Failover([HOME, M1], 0, 1.0, 0)
        failover.learn(entry(2, M2), 0.0)
        for loss in (_failover.Loss.UNUSABLE, _failover.Loss.FAILED):
            failover.next(0.0)
            self.assertFalse(failover.is_learned)
            failover.lost(loss, False, 0.0)
        self.assertEqual((failover.next(0.0), failover.url), ((True, 1.0), M2))

    def test_a_client_returns_when_its_member_is_back_and_no_request_is_in_flight(self):
        rig = self.on_fallback()
        dials = len(rig.dials)
        rig.report("-+")
        rig.run_for(60)
        self.assertEqual(len(rig.dials), dials)
        write = Call("a.B/Write", b"", lambda call, now: None, yields=True)
        rig.session.call(write, rig.now)
        rig.serving.add(HOME)
        rig.report("++")
        rig.run_for(60)
        self.assertEqual(rig.on, M2)
        rig.say(_native.DONE, write.id, 0, b"")
        rig.run_for(1)
        self.assertEqual(rig.on, HOME)

    def test_returns_that_fail_become_rare(self):
        rig = self.on_fallback()
        for _ in range(1200):
            rig.report("++")
            rig.run_for(1)
            self.assertEqual(rig.on, M2)
        self.assertIn(len(rig.dial_times(HOME)), range(8, 20))

    def test_a_member_without_join_is_not_asked(self):
        rig = self.on_fallback()
        rig.is_old = True
        rig.serving.add(HOME)
        rig.stop_current()
        rig.run_for(100)
        self.assertEqual((rig.on, rig.streams), (HOME, 2))

    def test_a_refused_call_is_repeated_rarely_or_after_a_login(self):
        rig = Rig(wants_login=True)
        rig.run_for(29)
        self.assertEqual(rig.streams, 1)
        rig.run_for(30.999)
        self.assertEqual(rig.streams, 2)
        rig.wants_login = False
        rig.log_in()
        self.assertEqual(rig.streams, 3)

    def test_the_call_does_not_overtake_the_first_login(self):
        rig = Rig()
        rig.stop_current()
        rig.calls.clear()
        rig.log_in()
        rig.serving.add(HOME)
        rig.run_for(1)
        self.assertEqual(rig.calls, [(HOME, AUTHENTICATE), (HOME, ENDPOINTS)])

    def test_learning_can_be_turned_off(self):
        self.assertEqual(Rig(learns=False).calls, [])
        for value, choice, expected in (("", None, True), ("false", None, False), ("false", True, True),
                                        ("true", False, False)):
            with mock.patch.dict(os.environ, QUORAL_LEARN_ENDPOINTS=value):
                self.assertEqual(quoral.client.should_learn(choice), expected)
        with mock.patch.dict(os.environ, QUORAL_LEARN_ENDPOINTS="off"):
            self.assertRaisesRegex(quoral.Error, "must be true or false", quoral.Client, "ipc:///nonexistent/quoral")


class ListTest(unittest.TestCase):
    def test_only_tcp_urls_with_a_host_and_a_port_are_learned(self):
        for url in ("ipc:///run/q", "tcp://a", "tcp://a:", "tcp://:1", "tcp://a:0", "tcp://*:1", "tcp://a:65536",
                    "tcp://a:1;b:1", "tcp://a,b:1", "tcp://a\n:1", "tcp://[::1:1", "tcp://[]:1", "tcp://a:1\n",
                    "tcp://::1:1", "tcp://a:000001"):
            self.assertEqual(_failover.read_endpoints(entry(1, url)), [], url)
        self.assertEqual(len(_failover.read_endpoints(entry(1, "tcp://[fd00::1]:65535"))), 1)
        self.assertEqual(len(_failover.read_endpoints(entry(1, "tcp://quoral_1.my-zone:2381") * 100)), 64)

    def test_a_damaged_response_is_ignored_or_yields_plain_urls(self):
        rng, failover = random.Random(1), _failover.Failover([HOME], 0, 1.0, 0)
        for _ in range(1000):
            body = bytearray(entry(1, M1) + entry(2, "tcp://[::1]:2381"))
            body[rng.randrange(len(body))] = rng.randrange(256)
            failover.learn(bytes(body[:rng.choice([len(body), rng.randrange(len(body))])]), 0.0)
            for url in failover.endpoints():
                self.assertRegex(url, r"\Atcp://[^,;*\s/]+:\d+\Z")


if __name__ == "__main__":
    unittest.main()
