"""Tests the choice of instances by metadata and zone."""

import unittest

import quoral
from quoral._filter import Filter
from quoral._instance import Value


def instance(name, state="ready", weight=1, **metadata):
    return quoral.Instance(name, Value("tcp://" + name, metadata, weight), state, 1, 1)


def selected(instances, **options):
    return [one.name for one in Filter(**options).select(instances)]


class Select(unittest.TestCase):
    def test_groups_are_used_in_order(self):
        groups = [instance("near", zone="a"), instance("far", zone="b"), instance("near-suspect", "suspect", zone="a"),
                  instance("far-suspect", "suspect")]
        unusable = [instance("draining", "draining", zone="a"), instance("unready", "unready", zone="a"),
                    instance("weightless", weight=0, zone="a")]
        for first in range(len(groups) + 1):
            self.assertEqual(selected(unusable + groups[first:][::-1], zone="a"),
                             [one.name for one in groups[first:first + 1]])

    def test_without_a_zone_all_zones_are_equal(self):
        instances = [instance("a", zone="a"), instance("none"), instance("suspect", "suspect")]
        self.assertEqual(selected(instances), ["a", "none"])
        self.assertEqual(selected(instances, zone=""), ["a", "none"])

    def test_every_pair_must_match_and_there_is_no_fallback(self):
        instances = [instance("old", version="1", gpu=""), instance("new", version="2", zone="a"),
                     instance("both", "suspect", version="2", gpu="")]
        self.assertEqual(selected(instances, metadata={"version": "2"}), ["new"])
        self.assertEqual(selected(instances, metadata={"version": "2", "gpu": ""}, zone="a"), ["both"])
        self.assertEqual(selected(instances, metadata={"version": "3"}), [])

    def test_arguments_that_could_never_match_are_rejected(self):
        for options in ({"metadata": {"version": 2}}, {"metadata": "version=2"}, {"metadata": {1: "a"}}, {"zone": 1}):
            with self.subTest(options), self.assertRaises(quoral.Error):
                Filter(**options)


if __name__ == "__main__":
    unittest.main()
