"""The probe that precedes a pool's connection."""

import selectors
import socket
import unittest
from unittest import mock

from quoral._pool_probe import UNREACHABLE, Probe


class ProbeTest(unittest.TestCase):
    def test_a_socket_that_is_connected_to_itself_is_no_worker(self):
        with socket.socket() as bound, selectors.DefaultSelector() as selector:
            bound.bind(("127.0.0.1", 0))
            with mock.patch("socket.socket", return_value=bound):
                probe = Probe("tcp://127.0.0.1:%d" % bound.getsockname()[1], selector, None)
            self.assertTrue(selector.select(60))
            self.assertEqual(probe.advance(), UNREACHABLE)
            probe.close()
