"""`with` blocks begin with their objects ready, and loads and revisions of any size reach the program whole."""

import asyncio
import os
import queue
import threading

import pytest
import zmq

from harness.program import Program
from harness.support import PATIENCE_S, wait_until

KEYS = 20100  # more than a stream's limit, and more than a cache buffers


def test_with_blocks_wait_for_their_objects(member, quoral):
    with quoral.Client(member.native, PATIENCE_S) as client:
        client.put("config/db", "real")
        with client.prefix("config/") as config, client.key("config/db") as one:
            assert config.get("config/db", b"default") == one.get("config/db", b"default") == b"real"
            with client.lease() as lease:
                assert lease.state == quoral.LeaseState.ALIVE
            with client.service("s", "a", follows=[config]) as service:
                assert service.state == quoral.ServiceState.REGISTERED
                with client.discover("s") as found:
                    assert [instance.name for instance in found] == [service.instance]


def test_the_first_callback_can_read_the_variables_of_its_with_statement(member, quoral, monkeypatch):
    monkeypatch.setattr(quoral._prefix, "HOLD", 3600)

    def preempted(view):
        cache = getattr(view, "_prefix", view)._cache
        wait_until("the snapshot has arrived", lambda: cache.incoming_revision or cache.is_loaded)
        return view

    def run(create, name):
        seen = queue.SimpleQueue()
        with client.prefix("/services/") as outer:
            with preempted(create(name, on_revision=lambda _: seen.put((len(outer), len(list(view)))))) as view:
                assert not view.is_stale
                assert not seen.get(timeout=PATIENCE_S).count(0) and not errors

    errors = []
    monkeypatch.setattr(quoral._engine.logger, "exception", lambda *words: errors.append(words))
    with quoral.Client(member.native, PATIENCE_S) as client:
        client.put("/services/web/a", '{"address":"a:1"}')
        run(client.prefix, "/services/web/")
        run(client.key, "/services/web/a")
        run(client.discover, "web")


def test_a_worker_registers_after_the_first_callbacks(member, quoral, monkeypatch):
    def is_ready():
        seen.append(len(changes))
        stop.set()
        return True

    monkeypatch.setattr(quoral._prefix, "HOLD", 3600)
    changes, seen, stop = [], [], threading.Event()
    with quoral.Client(member.native, PATIENCE_S) as client:
        client.put("setting", "x")
        with client.key("setting", changes.append):
            client.serve("configured", bytes, bind="tcp://127.0.0.1:*", drain=0, stop=stop, is_ready=is_ready)
    assert seen[0] == 1


def test_serve_does_not_delay_the_first_callback_outside_with(member, quoral, monkeypatch):
    monkeypatch.setattr(quoral._prefix, "HOLD", 3600)
    stop = threading.Event()
    with quoral.Client(member.native, PATIENCE_S) as client:
        cache = client.key("setting", on_revision=lambda _: stop.set())
        client.serve("unconfigured", bytes, bind="tcp://127.0.0.1:*", drain=0, stop=stop)
        assert cache._cache.is_loaded


def test_reads_outside_with_wait_for_the_load(member, quoral, monkeypatch):
    monkeypatch.setattr(quoral._prefix, "HOLD", 3600)  # with a callback, nothing loads until this thread waits
    with quoral.Client(member.native, PATIENCE_S) as client:
        client.put("/services/plain/a", '{"address":"a:1"}')
        assert list(client.prefix("/services/plain/", repr)) == [b"/services/plain/a"]
        assert client.key("/services/plain/a", repr).get("/services/plain/a")
        assert client.discover("plain", on_event=repr).choose().name == "a"


def test_only_a_snapshot_makes_the_next_change_copy_the_cache(member, quoral):
    with quoral.Client(member.native, PATIENCE_S) as client, client.prefix("copy/") as cache:
        contents = cache.wait(client.put("copy/a", "1").revision)._cache.map
        assert cache["copy/a"] == cache.get("copy/a") == cache.kv("copy/a").value == b"1"
        assert "copy/a" in cache and len(cache) == 1
        assert cache.wait(client.put("copy/a", "2").revision)._cache.map is contents
        snapshot = cache.snapshot()
        assert (cache.wait(client.put("copy/a", "3").revision)["copy/a"], snapshot["copy/a"]) == (b"3", b"2")


def test_service_and_bind_wait_for_enclosing_caches(member, quoral, monkeypatch):
    monkeypatch.setattr(quoral._prefix, "HOLD", 3600)
    with quoral.Client(member.native, PATIENCE_S) as client, zmq.Context() as context, context.socket(zmq.PUB) as pub:
        for register in (lambda: client.service("enclosed", "a"),
                         lambda: client.bind(pub, "enclosed", bind="tcp://127.0.0.1:*", stop=threading.Event())):
            with client.key("setting", repr) as cache:
                register()
                assert cache._cache.is_loaded


@pytest.mark.parametrize("binds", [False, True])
def test_the_first_callback_can_report_to_a_service_that_applies_itself(member, quoral, monkeypatch, binds):
    monkeypatch.setattr(quoral._prefix, "HOLD", 3600)
    with quoral.Client(member.native, PATIENCE_S) as client, zmq.Context() as context, context.socket(zmq.PUB) as pub:
        with client.prefix("applied/", on_revision=lambda revision: service.applied(revision)) as cache:
            options = {"follows": [cache], "applies_itself": True}
            if binds:
                service = client.bind(pub, "own", bind="tcp://127.0.0.1:*", stop=threading.Event(), **options).service
            else:
                service = client.service("own", "a", **options)
            assert not cache._cache.is_loaded
            assert service.wait()


def test_the_first_callback_outside_with_can_use_a_later_service(member, quoral, monkeypatch):
    monkeypatch.setattr(quoral._prefix, "HOLD", 3600)

    def preempted(service):
        wait_until("the instance has registered", lambda: service.state == quoral.ServiceState.REGISTERED)
        wait_until("the snapshot has arrived", lambda: cache._cache.incoming_revision or cache._cache.is_loaded)
        return service

    seen = []
    with quoral.Client(member.native, PATIENCE_S) as client:
        cache = client.prefix("outside/", on_revision=lambda _: seen.append(service.instance))
        service = preempted(client.service("outside", "a", instance="one"))
        cache.wait()
        assert seen[:1] == ["one"]


def test_a_cache_that_never_loads_does_not_block_a_later_one(member, quoral, monkeypatch):
    step, changes = quoral._feed.Feed.step, queue.SimpleQueue()
    monkeypatch.setattr(quoral._feed.Feed, "step", lambda feed, *rest: feed.cache.key == b"stuck" or step(feed, *rest))
    with quoral.Client(member.native, 0.1) as client:
        client.put("later", "x", timeout=PATIENCE_S)
        with client.key("stuck"), client.key("later", changes.put):
            assert changes.get(timeout=PATIENCE_S).key == b"later"


def test_a_cache_loads_even_if_its_block_does_not_read_it(member, quoral):
    with quoral.Client(member.native, PATIENCE_S) as client:
        client.put("unread", "x")
        changes = queue.SimpleQueue()
        with client.key("unread", changes.put):
            assert changes.get(timeout=PATIENCE_S).key == b"unread"
        with client.key("unread") as cache:
            pass
        assert cache["unread"] == b"x"


def test_an_asyncio_lease_works_in_every_form(member, quoral):
    async def main():
        async with quoral.aio.Client(member.native, PATIENCE_S) as client, client.prefix("leased/") as keys:
            async with client.lease(3600) as first, await client.lease(3600) as second:
                with await asyncio.create_task(client.lease(3600)) as third:
                    for lease in (first, second, third):
                        await keys.wait((await client.put("leased/%d" % lease.id, "", lease=lease)).revision)
                    changes = keys.changes()
            return [(await asyncio.wait_for(changes.__anext__(), PATIENCE_S)).kv for _ in range(3)]

    assert asyncio.run(main()) == [None] * 3


def test_a_large_load_and_a_large_revision_arrive_whole(build, member, quoral):
    async def main():
        async with quoral.aio.Client(member.native, PATIENCE_S) as client:
            await asyncio.gather(*(client.txn([], [quoral.put("big/%d" % i, "") for i in range(first, first + 100)])
                                   for first in range(0, KEYS, 100)))
            cache = Program(os.path.join(build.programs, "client/examples/example_cache"), member.native, "big/")
            keys = client.prefix("big/")
            changes = keys.changes()
            await keys.wait()
            cache.expect("^fresh at")
            await client.delete_all("big/")
            await keys.wait((await client.put("big/last", "x")).revision)
            keys.close()
            assert len([change async for change in changes]) == 2 * KEYS + 1
            cache.expect(" put big/last x$")
            assert (cache.text.count(" put "), cache.text.count(" delete ")) == (KEYS + 1, KEYS)

    asyncio.run(main())
