"""Tests the choice among a name's addresses, and the errors for ports that are not a member's request socket."""

import contextlib
import math
import socket
import threading
import unittest
from unittest import mock

import zmq

import quoral
from no_member import PATIENCE, resolve_to, silent_address
from quoral import _dial, _sockets
from quoral._poller import Poller


def is_reason(expected: str, port: int) -> bool:
    """Returns whether a failed call reports this reason. On a busy machine, the first call may time out too early."""
    with quoral.Client("tcp://127.0.0.1:%d" % port) as client:
        for timeout in (0.5, 5, 50):
            try:
                client.get("key", timeout=timeout)
            except quoral.Error as error:
                if expected in error.text:
                    return True
                print(error.text)
    return False


def answer_as_http(listener: socket.socket) -> None:
    """Answers any input and keeps the connection open. On a slow machine the client may give up and reconnect."""
    with contextlib.suppress(OSError):  # the listener is closed
        while True:
            peer, _ = listener.accept()
            with peer, contextlib.suppress(ConnectionError):
                while peer.recv(4096):
                    peer.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")


class TestReasons(unittest.TestCase):
    def test_port_of_http(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            threading.Thread(target=answer_as_http, args=(listener,), daemon=True).start()
            self.assertTrue(is_reason("a member's client port (--listen-client-urls)", listener.getsockname()[1]))

    def test_silent_member(self) -> None:
        with zmq.Context() as context, context.socket(zmq.ROUTER) as member:
            port = member.bind_to_random_port("tcp://127.0.0.1")
            self.assertTrue(is_reason("connected, but no answer to hello", port))

    def test_port_that_does_not_exist(self) -> None:
        for port in (0, 67917):
            with self.assertRaisesRegex(quoral.Error, "the port of endpoint .* is not between 1 and 65535"):
                quoral.Client("tcp://127.0.0.1:%d" % port)


class TestAddresses(unittest.TestCase):
    def dial(self, urls: str) -> _dial.Dial:
        """Each letter is an address, and capitals are on another network. `x` cannot be started."""
        self.started, self.attempts = "", {}

        def start(url: str) -> mock.Mock:
            self.started += url
            self.attempts[url] = mock.Mock(**{"has_connected.return_value": None})
            return None if url == "x" else self.attempts[url]

        return _dial.Dial(list(urls), start, str.isupper)

    def end(self, url: str, has_connected: bool) -> None:
        self.attempts[url].has_connected.return_value = has_connected

    def open(self) -> str:
        return "".join(url for url, attempt in self.attempts.items() if url != "x" and not attempt.close.called)

    def test_the_next_address_is_tried_after_250_ms_or_a_failure(self) -> None:
        dial = self.dial("axbcd")
        for now, started in ((1, "a"), (1.249, "a"), (1.25, "axb"), (1.3, "axb")):
            self.assertEqual((dial.advance(now), self.started), ((False, None), started))
        self.assertEqual(dial.deadline(), 1.5)
        self.end("b", False)
        self.assertEqual((dial.advance(1.3), self.open()), ((False, None), "ac"))
        self.end("a", True)
        self.assertEqual((dial.advance(9), self.started, self.open()), ((True, self.attempts["a"]), "axbc", "a"))

    def test_the_last_attempt_is_returned_even_if_it_has_failed(self) -> None:
        self.assertEqual(self.dial("x").advance(1), (True, None))
        dial = self.dial("ab")
        self.assertEqual((dial.advance(1), dial.advance(2), dial.deadline()), ((False, None), (False, None), math.inf))
        self.end("a", False)
        self.end("b", False)
        self.assertEqual((dial.advance(3), self.open()), ((True, self.attempts["b"]), "b"))

    def test_the_first_network_gets_another_chance(self) -> None:
        for has_connected, now, winner in ((True, 3, "a"), (False, 3, "B"), (None, 3.25, "B")):
            dial = self.dial("aBC")
            dial.advance(1), dial.advance(2)
            self.end("B", True)
            self.assertEqual((dial.advance(3), self.started, dial.deadline()), ((False, None), "aBa", 3.25))
            self.end("a", has_connected)
            self.assertEqual((dial.advance(now), self.open()), ((True, self.attempts[winner]), winner))

    def test_a_spare_connection_leaves_the_thread_asleep_and_keeps_its_events(self) -> None:
        with zmq.Context() as context, context.socket(zmq.ROUTER) as member, contextlib.closing(Poller()) as poller:
            url = "tcp://127.0.0.1:%d" % member.bind_to_random_port("tcp://127.0.0.1")
            with contextlib.closing(_sockets.MonitoredSocket(context, poller, zmq.DEALER, 1, url, None)) as spare:
                self.assertTrue(spare.monitor.poll(PATIENCE * 1000) and spare.has_connected())
                self.assertTrue(spare.monitor.poll(PATIENCE * 1000))
                with mock.patch.object(poller, "look", return_value=False) as look:
                    poller.wait(_dial.STAGGER)
                look.assert_called_once_with(_dial.STAGGER)
                self.assertEqual([spare.monitor_event() for _ in range(3)],
                                 [zmq.EVENT_CONNECTED, zmq.EVENT_HANDSHAKE_SUCCEEDED, 0])

    def test_silent_and_refusing_addresses_do_not_use_up_the_dial_timeout(self) -> None:
        with zmq.Context() as context, context.socket(zmq.ROUTER) as member:
            port = member.bind_to_random_port("tcp://127.0.0.1")
            silent_address(self, "127.0.0.2", port)
            resolve_to(self, "127.0.0.2", "127.0.0.3", "127.0.0.1", "127.0.0.4")
            with mock.patch.object(_dial.AddressOrder, "_rank", return_value=0), \
                    mock.patch.object(_sockets, "CONNECT_TIMEOUT_MS", 0), \
                    quoral.Client("tcp://member.test:%d" % port, dial_timeout=10 * PATIENCE):
                self.assertTrue(member.poll(PATIENCE * 1000))


if __name__ == "__main__":
    unittest.main()
