"""Tests the address that a worker registers, and the arguments of `bind`, `serve` and `connect`."""

import asyncio
import os
import random
import signal
import socket
import tempfile
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import zmq
import zmq.asyncio
from no_member import PATIENCE, NoMemberTest

import quoral.aio
from quoral import Code, _binding, _host, _serve

LOCAL = "tcp://127.0.0.1:*"


class Sockets(NoMemberTest):
    def socket(self, kind=zmq.REP, context=zmq.Context):
        made = context.instance().socket(kind)
        self.addCleanup(made.close, 0)
        return made

    def registered(self, **options):
        """Returns the registered address, with PORT in place of the bound port."""
        target = self.socket()
        with self.client.bind(target, "resize", **options) as worker:
            return worker.address.replace(target.last_endpoint.decode().rpartition(":")[2], "PORT")

    def test_registered_address(self):
        self.assertEqual(self.registered(bind=LOCAL), "tcp://127.0.0.1:PORT")
        self.assertEqual(self.registered(bind=LOCAL, address="tcp://nat.example:*"), "tcp://nat.example:PORT")
        self.assertEqual(self.registered(bind=LOCAL, address="tcp://nat.example:7"), "tcp://nat.example:7")
        for default_route, host in (("10.1.2.3", "10.1.2.3"), (None, "127.0.0.1")):
            with mock.patch.object(_host, "default_route_host", lambda: default_route):
                self.assertEqual(self.registered(), "tcp://%s:PORT" % host)

    def test_relative_ipc_path_is_registered_as_absolute(self):
        with tempfile.TemporaryDirectory() as directory:
            path = os.path.join(os.path.realpath(directory), "s")
            self.addCleanup(os.chdir, os.getcwd())
            os.chdir(directory)
            with self.client.bind(self.socket(), "resize", bind="ipc://s") as worker:
                self.assertEqual(worker.address, "ipc://" + path)

    def test_a_name_that_does_not_resolve_yet_is_no_error(self):
        with mock.patch.object(socket, "getaddrinfo", side_effect=socket.gaierror("unknown name")):
            self.assertRegex(self.registered(), "^tcp://.*:PORT$")

    def test_arguments_override_the_environment(self):
        with mock.patch.dict(os.environ, QUORAL_WORKER_BIND=LOCAL, QUORAL_WORKER_ADDRESS="tcp://a.example:*",
                             QUORAL_SECURE_WORKERS="true"):
            self.assertEqual(self.registered(), "tcp://a.example:PORT")
            self.assertEqual(self.registered(address="tcp://b.example:7"), "tcp://b.example:7")
            self.assertRaisesRegex(quoral.Error, "needs credentials", self.client.pool, "resize")
            self.client.pool("resize", secure=False).close()

    def test_invalid_options_leave_nothing_behind(self):
        handler = signal.getsignal(signal.SIGTERM)
        for options in ({"address": "tcp://0.0.0.0:1"}, {"address": "tcp://*:*"}, {"address": "tcp://[::]:1"},
                        {"address": "tcp://a:0"}, {"address": "a:1"}, {"bind": "tcp://127.0.0.1:70000"},
                        {"bind": "inproc://a"}, {"secret_key": "short"}, {"allowed_keys": ["a" * 40]},
                        {"secret_key": "a" * 40, "allowed_keys": "a" * 40}, {"stop": True}, {"weight": -1},
                        {"zone": "a", "metadata": {"zone": "b"}},
                        {"secret_key": "a" * 40, "allowed_keys": [], "ttl": 0}):
            with self.subTest(options):
                options.setdefault("bind", LOCAL)
                self.assert_fails(Code.INVALID_ARGUMENT, self.client.serve, "resize", bytes, **options)
        self.assert_fails(Code.FAILED_PRECONDITION, self.client.serve, "resize", bytes, bind=self.endpoint)  # in use
        self.assertEqual(signal.getsignal(signal.SIGTERM), handler)

    def test_other_threads_need_an_event(self):
        stop = threading.Event()
        stop.set()
        with ThreadPoolExecutor() as threads:
            self.assert_fails(Code.FAILED_PRECONDITION, threads.submit(self.client.serve, "resize", bytes).result)
            threads.submit(self.client.serve, "resize", bytes, bind=LOCAL, stop=stop, drain=0).result()

    def test_one_signal_drains_every_worker(self):
        with self.client.bind(self.socket(), "a", bind=LOCAL) as first:
            with self.client.bind(self.socket(zmq.PUB), "b", bind=LOCAL) as second:
                signal.raise_signal(signal.SIGTERM)
                self.assertGreaterEqual(min(first.service.state, second.service.state), quoral.ServiceState.DRAINING)
        self.assertEqual(signal.getsignal(signal.SIGTERM), signal.SIG_DFL)

    def test_unsuitable_sockets_are_rejected(self):
        immediate = self.socket(zmq.PULL)
        immediate.immediate = 1
        for target in (self.socket(zmq.DEALER), self.socket(zmq.PUB), immediate, "tcp://a:1",
                       self.socket(zmq.SUB, zmq.asyncio.Context)):
            self.assert_fails(Code.INVALID_ARGUMENT, self.client.connect, target, "prices")
        self.assert_fails(Code.INVALID_ARGUMENT, self.client.bind, self.socket(zmq.SUB), "prices")

    def test_followed_socket_keeps_its_flags_and_timeouts(self):
        receiver, sender = self.socket(zmq.PULL), self.socket(zmq.PUSH)
        self.client.connect(receiver, "results"), self.client.connect(sender, "tasks")
        self.assertRaises(zmq.Again, receiver.recv, zmq.DONTWAIT)
        self.assertRaises(zmq.Again, sender.send, b"", zmq.DONTWAIT)
        receiver.rcvtimeo = 1
        self.assertRaises(zmq.Again, receiver.recv_multipart, copy=False)
        receiver.rcvtimeo, sender.sndtimeo = -1, 1
        self.assertRaises(zmq.Again, sender.send_multipart, [b"a", b"b"])
        self.assertEqual((receiver.poll(1), sender.poll(0, zmq.POLLOUT)), (0, 0))

    def test_socket_is_an_ordinary_one_after_the_client_has_closed(self):
        receiver, sender = self.socket(zmq.PULL), self.socket(zmq.PUSH)
        receiver.bind("inproc://ordinary"), sender.connect("inproc://ordinary")
        follower = self.client.connect(receiver, "prices")
        with ThreadPoolExecutor() as threads:
            receiving = threads.submit(receiver.recv)
            self.client.close()
            sender.send(b"later")
            self.assertEqual(receiving.result(), b"later")
        self.assert_fails(Code.CANCELLED, follower.update)
        self.assertEqual(receiver.poll(0), 0)
        self.assertNotIn("recv", vars(receiver))

    def test_update_on_the_event_loop_does_not_hide_a_message(self):
        async def main():
            async with quoral.aio.Client(self.endpoint) as client:
                with zmq.asyncio.Context() as context, context.socket(zmq.PULL) as receiver:
                    with context.socket(zmq.PUSH) as sender:
                        receiver.bind("inproc://a"), sender.connect("inproc://a")
                        follower, receiving = client.connect(receiver, "prices"), receiver.recv()
                        await sender.send(b"message")
                        # Connecting consumes the wakeup that the message has caused.
                        with mock.patch.object(follower._follower, "update", lambda: receiver.connect("inproc://b")):
                            follower._update()
                        return await asyncio.wait_for(receiving, PATIENCE)

        self.assertEqual(asyncio.run(main()), b"message")

    def test_server_can_queue_a_reply_and_an_invitation_for_each_request_of_a_pool(self):
        server = _serve.Server("resize", bytes, "", None)
        self.addCleanup(server.flush)
        self.addCleanup(server.socket.close, 0)
        server.socket.router_mandatory = True  # raises instead of dropping
        server.socket.bind("inproc://server")
        with server.socket.context.socket(zmq.DEALER) as caller:
            caller.linger, caller.rcvhwm = 0, 1
            caller.connect("inproc://server")
            caller.send(b"")
            message = server.socket.recv_multipart()
            for count in (499, 800, 800, 800):  # libzmq reports reads to the sender only in batches
                server.socket.getsockopt(zmq.EVENTS)
                for _ in range(count):
                    server.socket.send_multipart(message, zmq.DONTWAIT)
                for _ in range(count):
                    caller.recv()

    def test_busy_server_keeps_reading_so_that_libzmq_can_answer_heartbeats(self):
        server = _serve.Server("resize", bytes, "", None)
        self.addCleanup(server.flush)
        self.addCleanup(server.socket.close, 0)
        server.socket.bind("inproc://server")
        with server.socket.context.socket(zmq.DEALER) as caller:
            caller.linger = 0
            caller.connect("inproc://server")
            for _ in range(5000):
                caller.send(b"", zmq.DONTWAIT)


class Parsers(unittest.TestCase):
    def test_random_addresses_are_classified_without_an_exception(self):
        rng = random.Random(1)
        pieces = ["tcp://", "tcp://", "ipc://", "*", ":", ":", "[", "]", "::", "0", "80", "65536", "a", "0.0.0.0", "٣"]
        for _ in range(20000):
            url = "".join(rng.choices(pieces, k=rng.randrange(6)))
            if _binding.is_connectable(url) and url.startswith("tcp://"):
                self.assertRegex(url, r"^tcp://.+:[0-9]+$")
                self.assertIn(int(url.rpartition(":")[2]), range(1, 65536))
                self.assertEqual(_binding.check_endpoint("address", url), url)


if __name__ == "__main__":
    unittest.main()
