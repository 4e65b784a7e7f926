"""Uses every public method and property of every object in a forked child, while other threads hold their locks.

Also forks while the client logs.
"""

import asyncio
import concurrent.futures
import faulthandler
import inspect
import io
import logging
import os
import select
import subprocess
import sys
import threading
import traceback
import unittest
import warnings
from unittest import mock

import zmq
import zmq.asyncio

import quoral
import quoral.aio
from no_member import PATIENCE, NoMemberTest
from quoral import _log

CLOSERS = {"close": 0, "__exit__": 3, "__aexit__": 3}  # with their numbers of arguments
PROTOCOLS = {"__enter__", "__aenter__", "__iter__", "__next__", "__aiter__", "__anext__", "__len__", "__getitem__",
             "__contains__"}
LOCAL = "tcp://127.0.0.1:*"
REASON = "cannot be used after fork"


def use(thing, name, count=None):
    """Reads a property, or calls a method with dummy arguments and runs it to its end without an event loop."""
    result = getattr(thing, name)
    if callable(result):
        if count is None:
            count = sum(one.default is one.empty and one.kind in (one.POSITIONAL_ONLY, one.POSITIONAL_OR_KEYWORD)
                        for one in inspect.signature(result).parameters.values())
        result = result(*["x"] * count)
    if inspect.iscoroutine(result):
        try:
            result.send(None)
        except StopIteration:
            return
        raise AssertionError("it waits")


def names_of(thing):
    kind = type(thing)
    return [name for name in dir(kind) if (not name.startswith("_") or name in PROTOCOLS) and name not in CLOSERS
            and (callable(getattr(kind, name)) or isinstance(getattr(kind, name), property))]


class ForkTest(NoMemberTest):
    def socket(self, context, kind):
        socket = context.socket(kind)
        self.addCleanup(context.term)
        self.addCleanup(socket.close, 0)
        return socket

    def in_child(self, locks, function):
        """Forks while another thread holds the locks, and expects the function to return in the child."""
        are_held, has_forked = threading.Event(), threading.Event()

        def hold():
            for lock in locks:
                lock.acquire()
            are_held.set()
            has_forked.wait()
            for lock in locks:
                lock.release()

        threading.Thread(target=hold).start()
        are_held.wait()
        faulthandler.cancel_dump_traceback_later()
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", DeprecationWarning)
            child = os.fork()
        if not child:
            try:
                faulthandler.dump_traceback_later(PATIENCE, exit=True, file=2)
                function()
                os._exit(0)
            finally:
                traceback.print_exc()
                os._exit(1)
        has_forked.set()
        self.assertEqual(os.waitpid(child, 0)[1], 0)

    def assert_refused(self, thing, name, count=None):
        with self.assertRaisesRegex(quoral.Error, REASON, msg="%s.%s" % (type(thing).__name__, name)):
            use(thing, name, count)

    def assert_all_refused(self, things):
        for thing in things:
            for name in names_of(thing):
                self.assert_refused(thing, name)
            repr(thing)
            for name, count in CLOSERS.items():
                if hasattr(thing, name):
                    use(thing, name, count)


class InheritedObjects(ForkTest):
    def test_the_objects_of_a_client(self):
        client, receiver = self.client, self.socket(zmq.Context(), zmq.PULL)
        pool = client.pool("s")
        worker = client.bind(self.socket(zmq.Context(), zmq.PULL), "s", bind=LOCAL, stop=threading.Event())
        things = [client.prefix("k", print), client.lease(), client.lock("k"), client.service("s", "a"),
                  client.discover("s"), worker, client.connect(receiver, "s"), client.watch("k")]
        futures = [client.begin(quoral.get("k")), pool.submit(b"x")]

        def child():
            self.assert_running(client)
            self.assert_fails(quoral.Code.DEADLINE_EXCEEDED, pool.request, b"x", 0)
            for name in ("recv", "poll"):
                self.assert_refused(receiver, name)
            self.assert_all_refused(things)
            for future in futures:
                for name in ("result", "exception", "done", "cancel", "add_done_callback"):
                    self.assert_refused(future, name)
                self.assertRaisesRegex(quoral.Error, REASON, concurrent.futures.wait, [future])
            with quoral.Client(self.endpoint) as own:
                self.assert_running(own)

        self.in_child([client._engine.lock, pool._submit_lock, *(future._condition for future in futures)], child)
        self.assert_running(client)
        self.assertFalse(any(future.done() for future in futures))

    def test_threads_and_objects_share_one_new_engine_in_each_generation(self):
        client, cache, pool = self.client, self.client.key("k"), self.client.pool("s")

        def child(generations=2):
            uses = [lambda: client.endpoints, cache.__enter__, pool.__enter__] * 4
            with concurrent.futures.ThreadPoolExecutor(len(uses)) as threads:
                list(threads.map(lambda one: one(), uses))
            names = [one.name for one in threading.enumerate() if one is not client._engine.standby]
            self.assertEqual(sorted(names), ["MainThread", "quoral", "quoral-pool"])
            self.assertEqual({one._engine.pid for one in (client, cache, pool)}, {os.getpid()})
            if generations > 1:
                self.in_child([client._engine.lock], lambda: child(generations - 1))

        self.in_child([client._engine.lock, client._engine.rotation._lock], child)

    def test_a_service_of_the_child_follows_an_inherited_cache(self):
        cache = self.client.prefix("k")
        self.in_child([], lambda: self.client.service("s", "a", follows=[cache]))

    def test_closed_objects_stay_closed(self):
        early, late, unused, used = ([self.client.prefix("k"), self.client.pool("s")] for _ in range(4))
        for thing in early:
            thing.close()

        def child():
            for thing in late:
                thing.close()
            self.assert_all_refused(early + late)
            future = used[1].submit(b"x", 0.05)
            self.client.close()
            self.assert_fails(quoral.Code.DEADLINE_EXCEEDED, future.result, 0)
            self.assert_fails(quoral.Code.CANCELLED, used[1].submit, b"x")
            self.assert_all_refused([self.client, *unused])

        self.in_child([], child)
        self.assert_running(self.client)
        self.client.close()
        self.in_child([], lambda: self.assert_all_refused([*unused, self.client]))

    def test_a_cache_that_the_parent_has_loaded_never_reads_as_empty(self):
        with quoral.Client(self.endpoint, 0.01) as client:
            loaded, empty = (client.prefix("k", required=False) for _ in range(2))
            required = client.prefix("k")

            def child():
                loaded._cache = mock.Mock(is_loaded=True)
                self.assert_fails(quoral.Code.DEADLINE_EXCEEDED, loaded.get, "k")
                self.assert_fails(quoral.Code.DEADLINE_EXCEEDED, loaded.items)
                self.assertIsNone(empty.get("k"))
                self.assert_fails(quoral.Code.DEADLINE_EXCEEDED, required.get, "k")

            self.in_child([], child)

    def test_the_objects_of_an_asyncio_client(self):
        async def main():
            async with quoral.aio.Client(self.endpoint, PATIENCE) as client:
                prefix, pool = client.prefix("k"), client.pool("s")
                follower = client.connect(self.socket(zmq.asyncio.Context(), zmq.PULL), "s")
                worker = await client.bind(self.socket(zmq.asyncio.Context(), zmq.PULL), "s", bind=LOCAL,
                                           stop=asyncio.Event())
                things = [client, prefix, prefix.changes(), quoral.aio.Lease(client._engine, 10), client.lock("k"),
                          client.service("s", "a"), client.discover("s"), pool, worker, follower, client.watch("k")]
                futures = [client.begin(quoral.get("k")), pool.submit(b"x")]

                def child():
                    self.assert_all_refused(things)
                    for future in futures:
                        for name in ("__await__", "result", "exception", "done", "cancel", "add_done_callback"):
                            self.assert_refused(future, name, 0)

                self.in_child([client._engine.lock], child)
                # Both processes share the event loop's epoll set, from which a close would have removed the follower.
                if hasattr(select, "epoll"):
                    with open("/proc/self/fdinfo/%d" % asyncio.get_running_loop()._selector.fileno()) as watched:
                        self.assertRegex(watched.read(), r"tfd: +%d " % follower._follower.fileno())
                self.assertTrue(all([future.cancel() for future in futures]))
                follower.close()

        asyncio.run(main())

    def test_a_subclass_keeps_its_own_members_and_inherits_the_check(self):
        members = {"Missing": KeyError, "path": staticmethod(str.upper), "parse": int, "size": len}
        with type("Store", (quoral.Client,), members)(self.endpoint) as store:
            self.assertEqual((store.Missing, store.path("a"), store.parse("1"), store.size("")), (KeyError, "A", 1, 0))
            self.in_child([], lambda: self.assert_running(store))

    def test_the_client_runs_on_a_system_without_fork(self):
        program = ("import os, random, signal, sys, zmq.asyncio, concurrent.futures.thread\n"
                   "del os.fork, os.register_at_fork, signal.pthread_sigmask\n"
                   "sys.modules.update(fcntl=None, termios=None, resource=None)\n"
                   "import quoral.aio\n"
                   "quoral.Client(sys.argv[1]).close()")
        subprocess.run([sys.executable, "-c", program, self.endpoint], check=True, timeout=PATIENCE)


class ForkDuringAMessage(ForkTest):
    """The client's thread logs to a buffered stream, whose lock the child inherits."""

    def setUp(self):
        super().setUp()
        self.lines, self.on_write = [], lambda: None
        self.stream = self.open(io.BufferedWriter)
        self.logger = _log.SafeLogger("test")

    def open(self, kind):
        raw = io.RawIOBase()
        raw.readable = raw.writable = raw.seekable = lambda: True
        raw.write, raw.seek = self.write, lambda *_: 0
        return io.TextIOWrapper(kind(raw))

    def write(self, line):
        self.on_write()
        self.lines.append(bytes(line))
        return len(line)

    def patch(self, owner, name, value):
        patch = mock.patch.object(owner, name, value)
        patch.start()
        self.addCleanup(patch.stop)

    def assert_child_can_write(self):
        is_writing, has_forked = threading.Event(), threading.Event()
        self.addCleanup(has_forked.set)

        def child():
            self.on_write = lambda: None
            self.logger.warning("child")
            self.assertEqual(self.lines, [b"child\n"])
            self.assert_child_keeps_buffered_text()

        self.on_write = lambda: is_writing.set() or has_forked.wait()
        self.client._engine.submit(lambda now: self.logger.warning("parent"))
        self.assertTrue(is_writing.wait(PATIENCE))
        self.in_child([], child)
        has_forked.set()
        self.assert_running(self.client)
        self.assertEqual(self.lines, [b"parent\n"])

    def assert_child_keeps_buffered_text(self):
        self.stream.buffer.write(b"kept")
        self.in_child([], lambda: self.stream.flush() or self.assertEqual(self.lines[-1], b"kept"))

    def test_without_handlers(self):
        self.patch(sys, "stderr", self.stream)
        self.assert_child_can_write()

    def test_with_the_root_loggers_handler_behind_unusual_ones(self):
        closed = open(os.devnull, "w", encoding="utf-8")
        closed.close()
        others = [logging.StreamHandler(closed), logging.StreamHandler(io.StringIO()), logging.NullHandler()]
        for handler in others:
            handler.setLevel(logging.ERROR)
        self.patch(_log.target, "handlers", others)
        self.patch(logging.root, "handlers", [logging.StreamHandler(self.stream)])
        self.assert_child_can_write()

    def test_with_a_stream_that_can_also_be_read(self):
        self.stream = self.open(io.BufferedRandom)
        self.patch(_log.target, "handlers", [logging.StreamHandler(self.stream)])
        self.assert_child_can_write()

    def test_with_a_wrapper_around_stderr(self):
        self.patch(sys, "__stderr__", self.stream)
        self.patch(sys, "stderr", mock.NonCallableMock(["write", "flush"], wraps=self.stream))
        self.assert_child_can_write()

    def test_with_a_handler_that_prints(self):
        handler = logging.Handler()
        handler.emit = lambda record: print(record.getMessage(), file=self.stream, flush=True)
        self.patch(sys, "__stdout__", self.stream)
        self.patch(_log.target, "handlers", [handler])
        self.assert_child_can_write()

    def test_stdout_keeps_its_text_if_the_log_goes_elsewhere(self):
        output = self.open(io.BufferedWriter)
        output.buffer.write(b"kept")
        self.patch(sys, "__stdout__", output)
        self.patch(_log, "logging_threads", [0])
        for handlers in ([], [logging.StreamHandler(self.stream)]):
            self.patch(logging.root, "handlers", handlers)
            self.in_child([], lambda: output.flush() or self.assertEqual(self.lines, [b"kept"]))

    def test_while_the_exception_of_a_filter_is_printed(self):
        def fail(record):
            raise ValueError(record.getMessage())

        self.patch(sys, "stderr", self.stream)
        self.patch(sys, "__excepthook__", lambda kind, error, trace: print(error, file=sys.stderr, flush=True))
        self.patch(_log.target, "filters", [lambda record: record.msg == "child" or fail(record)])
        self.assert_child_can_write()

    def test_a_fork_after_a_message_discards_nothing(self):
        self.patch(_log.target, "handlers", [logging.StreamHandler(self.stream)])
        self.client._engine.submit(lambda now: self.logger.warning("parent"))
        self.assert_running(self.client)
        self.assertEqual(self.lines, [b"parent\n"])
        self.assert_child_keeps_buffered_text()


if __name__ == "__main__":
    unittest.main()
