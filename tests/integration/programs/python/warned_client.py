#!/usr/bin/python3
"""The Python version of warned_client.c."""

import contextlib
import logging
import sys

import zmq

import quoral

TTL = 6


def hold() -> None:
    print("started", flush=True)
    sys.stdin.read()


def run(client: quoral.Client, case: str, name: str) -> None:
    if case == "own":
        with client.lease(TTL) as lease, contextlib.closing(client.lock(name, ttl=TTL)) as lock:
            assert lock.wait()  # its own `with` block would raise after a loss
            with client.service(name, "a:1", instance="a", ttl=TTL):
                print("lease %016x" % lease.id)
                hold()
    else:
        with zmq.Context() as context, context.socket(zmq.REP) as socket:
            socket.plain_server = case == "plain"
            secret = zmq.curve_keypair()[1] if case == "curve" else b""
            with client.bind(socket, name, bind="tcp://127.0.0.1:*", secret_key=secret) as worker:
                assert worker.service.wait()
                hold()


logging.basicConfig(stream=sys.stdout, format="log %(message)s")
with quoral.Client(timeout=60) as connected:
    run(connected, *sys.argv[1:])
