"""What a `with` block does if its object cannot start. test_first_load.py has the cases with a member."""

import asyncio
import queue
import threading
import unittest
from unittest import mock

import quoral
import quoral.aio
from no_member import PATIENCE, NoMemberTest
from quoral import Code, _engine


class WithTest(NoMemberTest):
    def test_a_program_starts_without_its_settings_if_it_says_so(self):
        async def main():
            async with quoral.aio.Client(self.endpoint, 0.01) as client, client.key("k", required=False) as one:
                async with client.prefix("", required=False) as config, client.discover("s", required=False) as found:
                    self.assertEqual((one.get("k"), len(config), found.choose()), (None, 0, None))

        asyncio.run(main())
        with quoral.Client(self.endpoint, 0.01) as client, client.prefix("", required=False) as config, client.lease():
            with client.discover("s", required=False) as found, client.service("s", "a"):
                self.assertEqual((config.get("k", "default"), config.is_stale), ("default", True))
                self.assertEqual((client.key("k", required=False).get("k"), found.choose()), (None, None))

    def test_every_read_raises_until_the_load(self):
        with quoral.Client(self.endpoint, 0.01) as client, client.prefix("k") as config:
            found = client.discover("s")
            reads = [lambda: "k" in config, lambda: config["k"], lambda: config.get("k", "default"), config.snapshot,
                     lambda: config.kv("k"), lambda: bool(config), lambda: list(config), lambda: config == {},
                     config.keys, config.items, config.values, found.instances, found.choose, lambda: list(found)]
            for read in reads:
                self.assert_fails(Code.DEADLINE_EXCEEDED, read)
            self.assertRaisesRegex(quoral.Error, "no member could be reached.*'k' is not loaded.*required=False",
                                   len, config)
        for read in reads:
            self.assert_fails(Code.CANCELLED, read)

    def test_a_health_check_that_needs_an_unloaded_cache_fails_quietly(self):
        config = self.client.prefix("k")
        with mock.patch.object(_engine.logger, "exception") as log:
            with self.client.service("s", "a", is_ready=lambda: "k" not in config) as service:
                self.assertTrue(service._is_unhealthy)
        log.assert_not_called()

    def test_the_waits_of_one_outage_share_a_timeout(self):
        async def main():
            async with quoral.aio.Client(self.endpoint, 0.01) as client, client.service("s", "a"):
                client._engine.timeout = 3600
                async with client.service("t", "a") as service:
                    self.assertLess(service.state, quoral.ServiceState.REGISTERED)

        asyncio.run(main())
        with quoral.Client(self.endpoint, 0.01) as client, client.lease():
            client._engine.timeout = 3600
            with client.lease(), client.service("s", "a"), client.key("k") as one, client.discover("s") as found:
                for read in (one.snapshot, found.instances):
                    self.assert_fails(Code.DEADLINE_EXCEEDED, read)

    def test_reads_outside_with_share_a_timeout_that_begins_at_the_creation(self):
        with quoral.Client(self.endpoint, 0.01) as client:
            config = client.prefix("config/")
            client._engine.timeout = 3600
            for read in (config.snapshot, config.snapshot, lambda: client.discover("s").choose()):
                self.assert_fails(Code.DEADLINE_EXCEEDED, read)

    def test_status_callbacks_and_event_loops_do_not_wait_outside_with(self):
        async def main():
            read()

        def read(*_):
            for view in (config, found):
                self.assert_fails(Code.FAILED_PRECONDITION, list, view)
            seen.put(True)

        with quoral.Client(self.endpoint, 3600) as client:
            config, found, seen = client.prefix("k"), client.discover("s"), queue.SimpleQueue()
            self.assertEqual((config.revision, config.is_stale, config.counts.events), (0, True, 0))
            self.assertEqual((found.revision, found.is_stale, found.has_reached(1)), (0, True, False))
            asyncio.run(main())
            for owner in (client, self.client):
                owner.service("s", "a", is_ready=read, health=3600)
            with client.pool("s") as pool:
                pool.submit(b"").add_done_callback(read)
                pool._abort()
            self.assertTrue(all(seen.get(timeout=PATIENCE) for _ in range(4)))

    def test_a_callback_does_not_wait(self):
        client, sizes = quoral.Client(self.endpoint, 3600), queue.SimpleQueue()
        self.addCleanup(client.close)

        def callback():
            with client.prefix("k", required=False) as config, client.discover("s"), client.lease():
                with client.service("t", "a"):
                    sizes.put(len(config))

        client.service("s", "a", is_ready=callback, health=3600)
        self.assertEqual(sizes.get(timeout=PATIENCE), 0)

    def test_a_service_does_not_delay_the_block_that_makes_it_ready(self):
        async def main():
            async with quoral.aio.Client(self.endpoint, 3600) as client:
                for options in ({"is_ready": lambda: False}, {"follows": [client.prefix("k")]}):
                    async with client.service("s", "a", **options) as service:
                        self.assertLess(service.state, quoral.ServiceState.REGISTERED)

        asyncio.run(main())
        with quoral.Client(self.endpoint, 3600) as client:
            for options in ({"is_ready": lambda: False}, {"follows": [client.prefix("k")], "applies_itself": True}):
                with client.service("s", "a", **options) as service:
                    self.assertLess(service.state, quoral.ServiceState.REGISTERED)

    def test_closing_the_client_ends_the_wait(self):
        client = quoral.Client(self.endpoint, 3600)
        thread = threading.Thread(target=client.prefix("k", required=False).__enter__().snapshot)
        thread.start()
        client.close()
        self.assert_ends(thread)

    def test_a_load_may_take_longer_than_the_timeout_while_it_advances(self):
        def load_slowly(cache):
            def progress():
                cache.incoming[b"%d" % len(cache.incoming)] = None
                cache.is_loaded, cache.revision = len(cache.incoming) == 10, 1
                return len(cache.incoming)
            return progress

        async def main():
            async with quoral.aio.Client(self.endpoint, 0) as client:
                config = client.prefix("k")
                config._prefix._progress = load_slowly(config._prefix._cache)
                async with config:
                    self.assertTrue(config._prefix._cache.is_loaded)

        asyncio.run(main())
        with quoral.Client(self.endpoint, 0) as client:
            config = client.prefix("k")
            config._progress = load_slowly(config._cache)
            with config:
                config.snapshot()
                self.assertTrue(config._cache.is_loaded)

    def test_async_with_raises_and_leaves_nothing_running(self):
        async def main():
            async with quoral.aio.Client(self.endpoint, 0.01) as client:
                for manager in (client.prefix("k"), client.discover("s"), client.lease()):
                    with self.assertRaises(quoral.Error) as caught:
                        await manager.__aenter__()
                    self.assertEqual(caught.exception.code, quoral.Code.DEADLINE_EXCEEDED)
                self.assertTrue(await client._signal.wait_for(lambda: not client._engine.parts, PATIENCE))

        asyncio.run(main())


if __name__ == "__main__":
    unittest.main()
