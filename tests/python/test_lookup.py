"""Background name resolution and its last answers, with a name server that replies only when the test says so."""

import os
import queue
import socket
import subprocess
import sys
import threading
import unittest
from unittest import mock

from quoral import _lookup
from quoral._lookup import Lookup

URL, WAIT = "tcp://m1:1", 60


class Lookups(unittest.TestCase):
    def setUp(self):
        self.replies = queue.SimpleQueue()
        for patch in (mock.patch("socket.getaddrinfo", self.getaddrinfo),
                      mock.patch.multiple(_lookup, answers={}, PATIENCE=3600)):
            patch.start()
            self.addCleanup(patch.stop)

    def getaddrinfo(self, *_, **__):
        reply = self.replies.get()
        if isinstance(reply, int):
            raise socket.gaierror(reply, "failed")
        return [(0, 0, 0, "", (host, 0)) for host in reply.split()]

    def resolve(self, reply, url=URL, **options):
        woken = threading.Event()
        lookup = Lookup(url, woken.set, **options)
        if reply:
            self.assertFalse(lookup.is_done)
            self.replies.put(reply)
        self.assertTrue(lookup.is_done or woken.wait(WAIT))
        return lookup.urls

    def test_only_the_host_name_is_replaced_and_ipv4_comes_first(self):
        self.assertEqual(self.resolve("::1 127.0.0.1", "tcp://m1:0;m1:1"),
                         ["tcp://m1:0;127.0.0.1:1", "tcp://m1:0;[::1]:1"])
        for url in ("tcp://127.0.0.1:1", "tcp://[fe80::1%lo]:1", "tcp://lo:0;127.0.0.1:1", "ipc://m1:1"):
            self.assertEqual(self.resolve(None, url), [url])

    def test_lookups_of_one_name_share_a_query(self):
        first = Lookup("tcp://m1:2")
        self.assertEqual(self.resolve("127.0.0.1") + first.urls, ["tcp://127.0.0.1:1", "tcp://127.0.0.1:2"])

    def test_the_last_answer_outlives_a_failure_but_not_a_new_answer_or_the_name(self):
        self.resolve("127.0.0.1")
        self.assertEqual(self.resolve("127.0.0.2"), ["tcp://127.0.0.2:1"])
        self.assertEqual(self.resolve(socket.EAI_AGAIN), ["tcp://127.0.0.2:1"])
        self.assertEqual(self.resolve(socket.EAI_NONAME), [])

    def test_the_last_answer_is_used_while_a_query_hangs(self):
        self.resolve("127.0.0.1")
        _lookup.PATIENCE = 0
        self.assertEqual(self.resolve(None) + self.resolve(None), ["tcp://127.0.0.1:1"] * 2)
        self.assertEqual(self.resolve("127.0.0.2", is_patient=True), ["tcp://127.0.0.2:1"])

    def test_answers_and_threads_are_bounded(self):
        with mock.patch.object(_lookup, "NAMES_MAX", 1):
            self.resolve("127.0.0.2", "tcp://m2:1")
            self.resolve("127.0.0.1")
        with mock.patch.object(_lookup, "THREADS_MAX", 0):
            self.assertEqual(Lookup(URL).urls + Lookup("tcp://m2:1").urls, ["tcp://127.0.0.1:1"])

    def test_a_fork_waits_for_a_new_query(self):
        lookup = Lookup(URL)
        with mock.patch.object(_lookup, "FORK_WAIT", WAIT), mock.patch("time.sleep", lambda _: self.replies.put("::1")):
            child = os.fork()
            if child == 0:
                os._exit(not lookup.is_done)
        self.assertEqual(os.waitpid(child, 0)[1], 0)

    def test_a_query_imports_nothing(self):
        subprocess.run([sys.executable, "-c", "import quoral, socket, sys; before = set(sys.modules); "
                        "socket.getaddrinfo('127.0.0.1', None); assert set(sys.modules) == before"], check=True)

    def test_a_forked_child_does_not_wait_for_its_parents_query(self):
        Lookup(URL)
        child = os.fork()
        if child == 0:
            self.replies = queue.SimpleQueue()
            try:
                os._exit(not self.resolve("127.0.0.1"))
            finally:
                os._exit(1)
        self.assertEqual(os.waitpid(child, 0)[1], 0)
        self.resolve("127.0.0.1")

    def test_a_fork_without_hooks_inherits_no_query(self):
        stuck = {"localhost": mock.Mock(is_slow=False)}
        with mock.patch.multiple(_lookup, pid=0, queries=stuck, Query=mock.DEFAULT) as patched:
            _lookup.Lookup("tcp://localhost:1")
            patched["Query"].assert_called_once_with("localhost")


if __name__ == "__main__":
    unittest.main()
