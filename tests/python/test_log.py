"""Tests that a program's code never runs under one of the client's locks."""

import ast
import asyncio
import logging
import pathlib
import sys
import threading
import unittest
from unittest import mock

import quoral
import quoral.aio
from no_member import PATIENCE, NoMemberTest
from quoral import _engine, _lookup, _process


class Imports(unittest.TestCase):
    def test_only_one_module_can_reach_the_programs_log_handlers(self):
        importers = set()
        for path in pathlib.Path(quoral.__file__).parent.glob("*.py"):
            for node in ast.walk(ast.parse(path.read_text("utf-8"))):
                names = ([alias.name for alias in node.names] if isinstance(node, ast.Import)
                         else [node.module or ""] if isinstance(node, ast.ImportFrom) else [])
                if {name.partition(".")[0] for name in names} & {"logging", "warnings"}:
                    importers.add(path.name)
        self.assertEqual(importers, {"_log.py"})


class ProgramCode(NoMemberTest):
    def setUp(self):
        super().setUp()
        self.engine, self.ran, self.under_lock, self.records = self.client._engine, set(), set(), []
        self.addCleanup(lambda: self.assertEqual(self.under_lock, set()))
        handler = logging.Handler()
        handler.emit = self.emit
        for patch in (mock.patch.object(_engine.logger, "disabled", False),
                      mock.patch.object(logging.getLogger("quoral"), "handlers", [handler])):
            patch.start()
            self.addCleanup(patch.stop)

    def note(self, what):
        """Stands for a program's code."""
        self.ran.add(what)
        locks = self.engine.lock, self.engine.decoding, _lookup.lock, _process.process_lock()
        if any(lock._is_owned() for lock in locks):
            self.under_lock.add(what)

    def emit(self, record):
        self.note(record.getMessage())
        self.records.append(record)

    def logged(self, text):
        return [record for record in self.records if text in record.getMessage()]

    def finalized(self, what):
        """Returns a callback that runs code when it is freed."""
        return type("Callback", (), {"__call__": lambda *_: None, "__del__": lambda _: self.note(what)})()

    def respond(self, now, size=0):
        call, = self.engine.session.calls.all()
        self.engine.session.calls.remove(call)
        call.answer = bytes(size)
        call.on_done(call, now)

    def test_another_thread_logs_at_once_and_a_handler_may_read_a_cache(self):
        self.engine.timeout = 0
        cache = self.client.prefix("/app/", required=False)
        with mock.patch.object(logging.getLogger("quoral"), "filters", [lambda _: "/app/release" not in cache]):
            with self.engine.lock:
                _engine.logger.warning("under the lock")
                self.assertEqual([record.module for record in self.logged("under the lock")], ["test_log"])

    def test_the_clients_thread_finishes_its_change_and_logs_before_the_next_callback(self):
        def change(now):
            _engine.logger.warning("in the middle")
            order.append(len(self.logged("in the middle")))
            _engine.Part(self.engine)._notify(lambda: order.append(len(self.logged("in the middle"))))

        order = []
        self.engine.post(change)
        self.assert_running(self.client)
        self.assertEqual(order, [0, 1])

    def test_a_failure_of_the_thread_is_logged_with_its_exception(self):
        self.engine.post(lambda now: 1 / 0)
        self.assert_ends(self.engine.thread)
        self.assertIs(self.logged("has failed")[0].exc_info[0], ZeroDivisionError)

    def test_a_filter_that_raises_does_not_end_the_thread(self):
        with mock.patch.object(logging.getLogger("quoral"), "filters", [lambda _: 1 / 0]), \
                mock.patch.object(sys, "__excepthook__") as report:
            self.engine.post(lambda now: _engine.logger.warning("anything"))
            self.assert_running(self.client)
        report.assert_called()

    def test_keys_are_converted_first(self):
        self.engine.timeout = 0
        cache = self.client.prefix("k", required=False)
        key = type("Key", (str,), {"encode": lambda _: self.note("key") or b"k"})()
        self.assertEqual((cache.get(key), key in cache), (None, False))
        self.assertRaises(KeyError, lambda: cache[key])
        self.assertIn("key", self.ran)

    def test_callbacks_are_freed(self):
        self.client.begin(quoral.get("k")).add_done_callback(self.finalized("future"))
        self.engine.post(self.respond)
        self.client.prefix("k", on_change=self.finalized("closed")).close()
        self.client.prefix("k", on_change=self.finalized("left open"))
        self.assert_running(self.client)
        self.client.close()
        self.assertLessEqual({"closed", "left open", "future"}, self.ran)

    def test_a_programs_decoder_gets_a_large_response(self):
        future = self.client.begin(quoral.Operation("a.B/C", b"", lambda _: self.note("decoder")))
        self.engine.post(lambda now: self.respond(now, _engine.LARGE_ANSWER))
        future.result(PATIENCE)
        self.assertIn("decoder", self.ran)

    def test_the_event_loop_is_woken(self):
        def call_soon_threadsafe(*arguments, **options):
            self.note("loop" if threading.current_thread() is self.engine.thread else "other")
            return original(*arguments, **options)

        async def main():
            async with quoral.aio.Client(self.endpoint) as client:
                self.engine = client._engine
                asyncio.get_running_loop().call_soon(self.engine.wake)
                await client._signal.wait_for(lambda: "loop" in self.ran, PATIENCE)

        original = asyncio.BaseEventLoop.call_soon_threadsafe
        with mock.patch.object(asyncio.BaseEventLoop, "call_soon_threadsafe", call_soon_threadsafe):
            asyncio.run(main())
        self.assertIn("loop", self.ran)
