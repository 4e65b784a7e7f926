"""What a `with` block does if its object cannot start. test_first_load.py has the cases with a member."""

import asyncio
import queue
import threading
import unittest
from unittest import mock

import quoral
import quoral.aio
from no_member import PATIENCE, NoMemberTest
from quoral import _engine


class WithTest(NoMemberTest):
    def test_a_program_starts_while_the_cluster_is_down(self):
        with mock.patch.object(_engine.logger, "disabled", False), self.assertLogs("quoral") as logs:
            with quoral.Client(self.endpoint, 0.01) as client, client.prefix("config/") as config, client.lease():
                with client.discover("s") as found, client.service("s", "a"):
                    self.assertEqual((config.get("k", "default"), config.is_stale), ("default", True))
                    self.assertIsNone(found.choose())
        for name in ("config/", "/services/s/"):
            self.assertRegex("\n".join(logs.output), "continuing before '%s' is loaded, so it appears empty: " % name)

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
                self.assertEqual((len(one), found.instances()), (0, []))

    def test_reads_outside_with_share_a_timeout_that_begins_at_the_creation(self):
        with mock.patch.object(_engine.logger, "disabled", False), self.assertLogs("quoral") as logs:
            with quoral.Client(self.endpoint, 0.01) as client:
                config = client.prefix("config/")
                client._engine.timeout = 3600
                self.assertEqual((config.get("k"), len(config), client.discover("s").choose()), (None, 0, None))
        self.assertEqual("".join(logs.output).count("continuing before"), 2)

    def test_status_callbacks_and_event_loops_do_not_wait_outside_with(self):
        async def main():
            read()

        def read(*_):
            seen.put((len(config), found.instances()))

        with quoral.Client(self.endpoint, 3600) as client:
            config, found, seen = client.prefix("k"), client.discover("s"), queue.SimpleQueue()
            self.assertEqual((config.revision, config.is_stale, config.counts.events), (0, True, 0))
            self.assertEqual((found.revision, found.is_stale, found.has_reached(1)), (0, True, False))
            asyncio.run(main())
            for owner in (client, self.client):
                owner.service("s", "a", is_ready=read, health=3600)
            with client.pool("s") as pool:
                pool.submit(b"").add_done_callback(read)
            self.assertEqual([seen.get(timeout=PATIENCE) for _ in range(4)], [(0, [])] * 4)

    def test_a_callback_does_not_wait(self):
        client, sizes = quoral.Client(self.endpoint, 3600), queue.SimpleQueue()
        self.addCleanup(client.close)

        def callback():
            with client.prefix("k") as config, client.discover("s"), client.lease(), client.service("t", "a"):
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
        thread = threading.Thread(target=client.prefix("k").__enter__().snapshot)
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
