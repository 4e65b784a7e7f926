"""Tests which addresses a followed socket is connected to."""

import random
import unittest
from unittest import mock

import quoral
from quoral import _peers
from quoral._filter import Filter
from quoral._instance import Value
from quoral._peers import EMPTY_CHECKS, Peers


def at(address, state="ready", weight=1, **metadata):
    return quoral.Instance("name", Value(address, metadata, weight), state, 1, 1)


def check_until_quiet(peers):
    return [address for _ in range(EMPTY_CHECKS) for address in peers.checked(True)]


class Connections(unittest.TestCase):
    def test_a_sender_stops_at_the_drain_unless_the_address_is_shared(self):
        peers = Peers(Filter(), is_receiver=False)
        self.assertEqual(peers.update([at("a"), at("b"), at("b"), at("c", "unready")]), (["a", "b"], []))
        self.assertEqual(peers.update([at("a", "draining"), at("b", "draining"), at("b")]), ([], ["a"]))

    def test_a_receiver_keeps_an_instance_that_may_still_send(self):
        for instance in (at("a", "draining"), at("a", "unready"), at("a", "suspect"), at("a", weight=0)):
            peers = Peers(Filter(), is_receiver=True)
            peers.update([at("a")])
            self.assertEqual(peers.update([instance, at("b")]), (["b"], []))
            self.assertEqual(check_until_quiet(peers), [])

    def test_a_receiver_disconnects_only_after_consecutive_empty_checks(self):
        peers = Peers(Filter(), is_receiver=True)
        peers.update([at("a")])
        self.assertEqual(peers.update([]), ([], []))
        for is_empty in [True] * (EMPTY_CHECKS - 1) + [False] + [True] * (EMPTY_CHECKS - 1):
            self.assertEqual(peers.checked(is_empty), [])
            peers.update([at("b")])  # other changes do not restart the count
        self.assertEqual(peers.checked(True), ["a"])

    def test_a_subscriber_never_has_two_connections_to_a_publisher_that_moves(self):
        moved = at("b:1")
        for is_subscriber, instance, removed in (
                (True, moved, ["a:1"]), (False, moved, []), (True, at("b:2"), []),
                (True, moved._replace(name="other"), []), (True, moved._replace(create_revision=2), [])):
            peers = Peers(Filter(), is_receiver=True, is_subscriber=is_subscriber)
            peers.update([at("a:1")])
            self.assertEqual(peers.update([instance]), ([instance.address], removed))
            self.assertEqual(removed + check_until_quiet(peers), ["a:1"])

    def test_an_address_that_returns_keeps_its_connection(self):
        peers = Peers(Filter(), is_receiver=True)
        peers.update([at("a")])
        peers.update([])
        self.assertEqual(peers.update([at("a")]), ([], []))
        self.assertEqual(check_until_quiet(peers), [])

    @mock.patch.object(_peers, "ADDRESSES_MAX", 4)
    def test_random_changes_never_connect_twice_and_converge(self):
        for seed in range(200):
            rng, choice = random.Random(seed), Filter({"version": "2"}, "a")
            peers, socket = Peers(choice, is_receiver=bool(seed % 2)), []
            for step in range(20):
                states = ["ready"] if step == 19 else ["ready", "ready", "draining", "unready", "suspect"]
                instances = [at(rng.choice("abcdefgh"), rng.choice(states), version=rng.choice("122"),
                                zone=rng.choice("ab")) for _ in range(rng.randrange(12))]
                added, removed = peers.update(instances)
                for address in removed + peers.checked(rng.random() < 0.8):
                    socket.remove(address)
                socket += added
                self.assertEqual(sorted(socket), sorted(peers.connected), seed)
                self.assertLessEqual(len(socket), 4)
            check_until_quiet(peers)
            peers.update(instances)
            wanted = {instance.address for instance in choice.select(instances)}
            self.assertLessEqual(peers.connected, wanted, seed)
            self.assertEqual(len(peers.connected), min(4, len(wanted)), seed)


if __name__ == "__main__":
    unittest.main()
