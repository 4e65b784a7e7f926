"""What SIGTERM and SIGINT do to programs that run a worker, and to their children. No member is needed for that."""

import asyncio
import contextlib
import functools
import os
import signal
import subprocess
import sys
import threading
import time
import unittest
from unittest import mock

import zmq
import zmq.asyncio

import quoral.aio
from no_member import PATIENCE, NoMemberTest
from quoral import _signals, _worker
from quoral._serve import Server

LOCAL = "tcp://127.0.0.1:*"
SHORT = 0.02  # an exit_timeout
SLOW = 5 * SHORT  # work that outlasts it
STUCK = """
import asyncio, signal, sys, threading, time, quoral.aio
quoral._signals.CLEANUP = 0.1

async def ignore_cancellation():
    while True:
        try:
            await asyncio.sleep(3600)
        except asyncio.CancelledError:
            pass

async def block_a_thread():
    has_begun = threading.Event()
    job = asyncio.get_running_loop().run_in_executor(None, lambda: has_begun.set() or time.sleep(3600))
    has_begun.wait()  # until then, the job can still be cancelled
    await job

async def main():
    worker = asyncio.create_task(quoral.aio.Client(sys.argv[1]).serve("s", bytes, bind=%r, drain=0, exit_timeout=0.1))
    while signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
        await asyncio.sleep(0.001)
    signal.raise_signal(signal.SIGTERM)
    await worker
    await eval(sys.argv[2])

asyncio.run(main())
""" % LOCAL


class SignalTest(NoMemberTest):
    def setUp(self):
        super().setUp()
        for patch in (mock.patch.object(_signals, "TICK", SHORT / 5),
                      mock.patch.object(_signals.ExitTimer, "_force_exit"),
                      mock.patch.dict(_worker.QUIET_MS, {zmq.ROUTER: 10})):
            patch.start()
            self.addCleanup(patch.stop)
        self.handle(signal.SIGINT, signal.default_int_handler)
        self.handle(signal.SIGTERM, signal.SIG_DFL)
        self.events = []

    def tearDown(self):
        for thread in threading.enumerate():
            if thread.name == "quoral-exit-timer":  # it must not outlive the patch of _force_exit
                self.assert_ends(thread)

    def handle(self, number, handler):
        self.addCleanup(signal.signal, number, signal.signal(number, handler))


class Asyncio(SignalTest):
    def setUp(self):
        super().setUp()
        self.aio = quoral.aio.Client(self.endpoint)
        self.addCleanup(self.aio._client.close)
        self.options = {"bind": LOCAL, "drain": 0}

    async def serve(self, name="resize", **options):
        await self.aio.serve(name, bytes, **{**self.options, **options})

    async def clean_up(self):
        await asyncio.sleep(SLOW)
        self.events.append("cleaned up")

    async def serve_and_clean_up(self):
        await self.serve()
        await self.clean_up()

    async def lead(self, period=3600):
        try:
            while True:
                await asyncio.sleep(period)
        finally:
            await asyncio.sleep(0.01)
            self.events.append("resigned")

    def signal_when_serving(self, loop, number=signal.SIGTERM, workers=1):
        if len(_worker.signals._workers) < workers:
            loop.call_later(0.001, self.signal_when_serving, loop, number, workers)
        else:
            signal.raise_signal(number)

    def run_program(self, main, **options):
        async def start():
            self.signal_when_serving(asyncio.get_running_loop(), **options)
            await main()

        asyncio.run(start())

    def assert_exits(self, main, *events, status=1, **options):
        self.options["exit_timeout"] = SHORT
        with self.assertRaises(SystemExit) as caught:
            self.run_program(main, **options)
        self.assertEqual((caught.exception.code, self.events), (status, list(events)))

    def assert_returns(self, main, *events, **options):
        self.run_program(main, **options)
        self.assertEqual(self.events, list(events))

    # ---- programs that end by themselves ----

    def test_code_after_serve_runs(self):
        self.options["exit_timeout"] = SHORT
        with contextlib.suppress(SystemExit):  # asyncio.run's own shutdown can outlast so short a timeout
            self.run_program(self.serve_and_clean_up)
        self.assertEqual(self.events, ["cleaned up"])

    def test_code_after_serve_runs_after_ctrl_c(self):
        self.assert_returns(self.serve_and_clean_up, "cleaned up", number=signal.SIGINT)

    def test_code_after_two_workers_runs(self):
        async def main():
            await asyncio.gather(self.serve("a"), self.serve_and_clean_up())
            await self.clean_up()

        self.assert_returns(main, "cleaned up", "cleaned up", workers=2)

    def test_code_after_any_wait_for_the_worker_runs(self):
        async def in_turn(task):
            for one in (asyncio.create_task(asyncio.wait([task])), asyncio.create_task(self.serve("b"))):
                await one

        for wait, workers in ((lambda task: task, 1), (lambda task: asyncio.wait_for(asyncio.shield(task), 3600), 1),
                              (in_turn, 2)):
            async def main(wait=wait):
                await wait(asyncio.create_task(self.serve()))
                await self.clean_up()

            self.events.clear()
            self.assert_returns(main, "cleaned up", workers=workers)

    def test_another_task_finishes_its_backlog(self):
        async def main(**options):
            workers = asyncio.gather(self.serve("a", exit_timeout=0), self.serve("b", **options))
            backlog = 3
            while backlog:  # it waits at the same line before and after the signal
                await asyncio.sleep(SLOW)
                backlog -= workers.done()

        self.assert_returns(main, workers=2)
        self.assert_returns(lambda: main(exit_timeout=None), workers=2)

    def test_bad_exit_timeout_is_refused(self):
        for options in ({"exit_timeout": -1}, {"exit_timeout": "1"}, {"exit_timeout": 1, "stop": threading.Event()}):
            self.assert_fails(quoral.Code.INVALID_ARGUMENT, asyncio.run, self.serve(**options))

    def test_program_stops_its_other_task_itself(self):
        async def main():
            leader = asyncio.create_task(self.lead())
            await asyncio.wait([leader, asyncio.create_task(self.serve())], return_when=asyncio.FIRST_COMPLETED)
            await self.clean_up()
            leader.cancel()
            await asyncio.wait([leader])

        self.assert_returns(main, "cleaned up", "resigned")

    def test_cleanup_in_a_second_run_of_the_loop_runs(self):
        with contextlib.closing(asyncio.new_event_loop()) as loop:
            self.signal_when_serving(loop)
            loop.run_until_complete(self.serve())
            loop.run_until_complete(self.clean_up())

    def test_late_worker_drains_too(self):
        async def main():
            with zmq.asyncio.Context() as context, context.socket(zmq.PUB) as socket:
                async with await self.aio.bind(socket, "prices", bind=LOCAL, drain=0) as worker:
                    while await worker.running():
                        await asyncio.sleep(0.001)
                    await self.serve_and_clean_up()

        self.assert_returns(main, "cleaned up")

    # ---- programs that also lead ----

    def test_gather_ends_after_the_code_that_follows_serve(self):
        self.assert_exits(lambda: asyncio.gather(self.serve("a"), self.serve_and_clean_up(), self.lead()),
                          "cleaned up", "resigned", workers=2)

    def test_task_that_was_busy_at_the_signal_ends(self):
        async def main():
            self.task = asyncio.create_task(self.serve())
            while not self.task.done():
                await asyncio.sleep(0)
            await self.lead()

        with mock.patch.object(_signals.logger, "disabled", False), self.assertLogs("quoral", "ERROR") as logs:
            self.assert_exits(main, "resigned")
        self.assertIn("exit_timeout", logs.output[0])

    def test_ctrl_c_ends_it_too(self):
        self.assert_exits(lambda: asyncio.gather(self.serve(), self.lead()), "resigned", number=signal.SIGINT)

    @unittest.skipIf(sys.version_info < (3, 11), "no TaskGroup")
    def test_task_group_ends(self):
        async def main():
            async with asyncio.TaskGroup() as group:
                group.create_task(self.serve_and_clean_up())
                group.create_task(lead())

        async def lead():
            try:
                await asyncio.sleep(3600)
            finally:  # asyncio.run and the group may both cancel this task, so an await here might not finish
                self.events.append("cancelled")

        self.assert_exits(main, "cleaned up", "cancelled")

    def test_stuck_program_ends(self):
        environment = {**os.environ, "PYTHONPATH": os.path.dirname(quoral.__path__[0])}
        programs = [subprocess.Popen([sys.executable, "-c", STUCK, self.endpoint, wait], env=environment,
                                     stderr=subprocess.PIPE)
                    for wait in ("ignore_cancellation()", "block_a_thread()", "time.sleep(3600)")]
        for program in programs:
            self.addCleanup(program.kill)
        for program in programs:
            self.assertIn(b"exiting without cleanup", program.communicate(timeout=PATIENCE)[1])
            self.assertEqual(program.returncode, 1)

    def test_busy_main_task_ends(self):
        async def main():
            self.task = asyncio.create_task(self.serve_and_clean_up())
            await self.lead(0)

        self.assert_exits(main, "cleaned up", "resigned")

    def test_bound_socket_ends_it_too(self):
        async def publish(worker):
            while await worker.running():
                await asyncio.sleep(0.001)
            await self.clean_up()

        async def main():
            with zmq.asyncio.Context() as context, context.socket(zmq.PUB) as socket:
                async with await self.aio.bind(socket, "prices", **self.options) as worker:
                    await asyncio.gather(publish(worker), self.lead())

        self.assert_exits(main, "cleaned up", "resigned")

    def test_run_forever_ends(self):
        self.options["exit_timeout"] = SHORT
        with contextlib.closing(asyncio.new_event_loop()) as loop:
            self.signal_when_serving(loop)
            task = loop.create_task(self.serve_and_clean_up())
            self.assertRaises(SystemExit, loop.run_forever)
        self.assertEqual((task.result(), self.events), (None, ["cleaned up"]))

    # ---- programs with their own handler ----

    def test_own_handler_is_called_once_and_decides(self):
        self.options["exit_timeout"] = SHORT
        for install in (lambda handler: self.handle(signal.SIGTERM, lambda *_: handler()),
                        lambda handler: asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, handler)):
            async def main(install=install):
                install(lambda: self.events.append("signal"))
                task = asyncio.create_task(self.serve())
                while not task.done():
                    await asyncio.sleep(0.001)
                await self.clean_up()

            self.events.clear()
            self.assert_returns(main, "signal", "cleaned up")

    def test_own_handler_that_exits_keeps_its_status_and_waits_for_the_code_that_follows_serve(self):
        for code in (None, 0, 3):
            self.events.clear()
            self.handle(signal.SIGTERM, lambda *_, code=code: sys.exit(code))
            self.assert_exits(lambda: asyncio.gather(self.serve_and_clean_up(), self.lead()), "cleaned up", "resigned",
                              status=code or 0)


class Threads(SignalTest):
    def test_own_handler_is_called_after_the_last_replies_and_cannot_skip_the_code_that_follows(self):
        def send_signal():
            while signal.getsignal(signal.SIGTERM) == handler:
                time.sleep(0.001)
            os.kill(os.getpid(), signal.SIGTERM)

        def handler(*_):
            self.events.append("signal")
            raise error

        def flush(server, original=Server.flush):
            self.events.append("flush")
            original(server)

        self.handle(signal.SIGTERM, handler)
        for error in (SystemExit(), RuntimeError("stop")):
            threading.Thread(target=send_signal, daemon=True).start()
            with mock.patch.object(Server, "flush", flush):
                self.client.serve("resize", bytes, bind=LOCAL, drain=0)
        self.assertEqual(self.events, ["flush", "signal"] * 2)

    def test_system_exit_is_an_interrupt_only_if_a_signal_handler_has_raised_it(self):
        def is_interrupt(function, *arguments):
            try:
                function(*arguments)
            except SystemExit as error:
                return signals.is_interrupt(error)

        def once(number, frame):
            del number, frame
            signal.signal(signal.SIGHUP, signal.SIG_IGN)
            sys.exit()

        def dump_stack(number, frame):
            while frame:
                frame = frame.f_back
            sys.exit()

        class Stopper:
            def __call__(self, number, frame):
                sys.exit()

        signals = _signals.Signals()
        for handler in (lambda *_: sys.exit(), functools.partial(lambda code, *_: sys.exit(code), 3), Stopper(), once,
                        dump_stack):
            self.handle(signal.SIGHUP, handler)
            signals.first_handlers = _signals.installed_handlers()
            self.assertIs(is_interrupt(sys.exit), False)
            self.assertIs(is_interrupt(signal.raise_signal, signal.SIGHUP), True)
        self.handle(signal.SIGHUP, lambda *_: sys.exit())
        self.assertIs(is_interrupt(signal.getsignal(signal.SIGHUP), signal.SIGHUP, None), False)


class Fork(SignalTest):
    def setUp(self):
        super().setUp()
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.handle(signal.SIGINT, signal.SIG_IGN)
        socket = stack.enter_context(stack.enter_context(zmq.Context()).socket(zmq.PUB))
        self.worker = stack.enter_context(self.client.bind(socket, "prices", bind=LOCAL))
        stack.enter_context(_worker.signals.watched())

    @staticmethod
    def status_of(child):
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])

    def test_child_has_the_signal_settings_of_the_program(self):
        def fork():
            signal.pthread_sigmask(signal.SIG_SETMASK, [signal.SIGINT])
            child = os.fork()
            mask = signal.pthread_sigmask(signal.SIG_BLOCK, [])
            if not child:
                found = signal.getsignal(signal.SIGTERM), signal.getsignal(signal.SIGINT), signal.set_wakeup_fd(-1)
                os._exit((*found, mask) != (signal.SIG_DFL, signal.SIG_IGN, -1, {signal.SIGINT}))
            self.events += [self.status_of(child), mask]

        thread = threading.Thread(target=fork)
        thread.start()
        self.assert_ends(thread)
        self.assertEqual(self.events, [0, {signal.SIGINT}])

    def test_signal_right_after_the_fork_ends_only_the_child(self):
        for _ in range(20):
            reader, writer = os.pipe()
            child = os.fork()
            if not child:
                os.close(writer)
                os.read(reader, 1)
                os._exit(0)
            os.kill(child, signal.SIGTERM)
            os.close(reader)
            os.close(writer)
            self.assertEqual(self.status_of(child), -signal.SIGTERM)
        self.assertLess(self.worker.service.state, quoral.ServiceState.DRAINING)


if __name__ == "__main__":
    unittest.main()
