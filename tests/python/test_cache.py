"""Tests that the watch cache equals the store at its revision, whichever messages are lost."""

import unittest

from model_store import World
from quoral import _cache, _native

SEEDS, STEPS = 60, 400


class CacheTest(unittest.TestCase):
    def check(self, world):
        """Checks each available revision against the store, and that the reported changes lead to it."""
        while True:
            before = world.cache.revision
            changes = world.cache.advance(world.now)
            if changes is None:
                return
            for change in changes.items:
                self.assertEqual(change.previous, world.shown.get(change.kv.key))
                if change.is_delete:
                    del world.shown[change.kv.key]
                else:
                    world.shown[change.kv.key] = change.kv
            self.assertEqual(world.cache.map, world.shown)
            self.assertTrue(changes.reset or changes.revision > before or changes.is_compared)
            self.assertTrue(changes.reset or changes.revision >= before)
            self.assertIn(world.shown, [
                {key: kv for key, kv in history.states[changes.revision].items() if key.startswith(world.prefix)}
                for history in world.histories if history.revision >= changes.revision])

    def step(self, world):
        rng = world.rng
        world.now += rng.random() * 0.2
        if rng.random() < 0.5:
            world.write()
        if world.chance(0.01):
            world.link()
        if world.chance(0.003):
            world.restore()
        if world.chance(0.02):
            world.history.compacted = world.history.revision
        world.publish()
        if rng.random() < 0.2:
            world.progress()
        world.deliver()
        world.answer()
        self.check(world)

    def test_a_read_that_publications_overtake_is_not_mistaken_for_a_restore(self):
        cache, cluster_id = _cache.Cache(b"a/", queue_max=10), 7
        cache.linked(0, cluster_id, 1.0)
        self.assertEqual(cache.next_request(0).kind, _cache.SNAPSHOT)
        cache.answered(0, cluster_id, 20)
        cache.advance(0)
        cache.progress(0, _native.Progress(cluster_id, 10, (1, 0)))  # the member lags
        cache.advance(0)
        self.assertEqual(cache.next_request(0).kind, _cache.REVISION)
        cache.progress(0, _native.Progress(cluster_id, 21, (1, 0)))
        self.assertEqual(cache.advance(0).revision, 21)
        cache.answered(0, cluster_id, 20)
        self.assertIsNone(cache.next_request(0))

    def test_equals_the_store_whatever_gets_lost(self):
        lost = repairs = snapshots = 0
        for seed in range(SEEDS):
            with self.subTest(seed=seed):
                world = World(seed, (b"a/", b"", b"a/1")[seed % 3])
                for _ in range(STEPS):
                    self.step(world)
                world.faults = False
                world.link()
                for _ in range(100):
                    world.now += 1
                    world.publish()
                    world.progress()
                    world.deliver()
                    world.answer()
                    self.check(world)
                self.assertEqual(world.cache.revision, world.history.revision)
                self.assertFalse(world.cache.is_stale(world.now))
                self.assertEqual(world.shown, {key: kv for key, kv in world.history.states[-1].items()
                                               if key.startswith(world.prefix)})
                lost += world.lost
                repairs += world.cache.counts.repairs
                snapshots += world.cache.counts.snapshots
        self.assertGreater(min(lost, repairs, snapshots), 2 * SEEDS)


if __name__ == "__main__":
    unittest.main()
