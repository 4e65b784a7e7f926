"""Prints the keys under a prefix and then every change, using pyzmq and no Quoral library (docs/guides/subscribe.md).

On Debian, install python3-zmq. List port 2382 of every member. On a secured cluster, set QUORAL_CREDENTIALS.

    python3 follow.py /config/ tcp://127.0.0.1:2382
"""

import json
import os
import sys
import time

import zmq

TIMEOUT_S = 10


def subscribe(prefix: str, endpoints: list[str]) -> zmq.Socket[bytes]:
    subscriber = zmq.Context.instance().socket(zmq.SUB)
    if path := os.environ.get("QUORAL_CREDENTIALS"):
        with open(path, encoding="utf-8") as file:
            credentials = json.load(file)
        subscriber.curve_serverkey = credentials["curve_server_key"].encode()
        subscriber.curve_publickey = credentials["curve_public_key"].encode()
        subscriber.curve_secretkey = credentials["curve_secret_key"].encode()
    subscriber.subscribe("W" + prefix.replace("%", "%25").replace("*", "%2A") + "*")
    for endpoint in endpoints:
        subscriber.connect(endpoint)
    return subscriber


def handle(kind: bytes, revision: bytes, changes: list[bytes]) -> None:
    """Replace this with your own code."""
    if kind == b"state":  # forget all keys
        print("state")
    for i in range(0, len(changes), 3):  # "put" or "delete", the key, the value
        print(*(frame.decode(errors="replace") for frame in changes[i:i + 3]))
    if revision and kind != b"progress":  # the keys equal the store's at this revision
        print("revision", int(revision), flush=True)


def follow(subscriber: zmq.Socket[bytes]) -> None:
    """Handles each message that continues the previous one. Returns if there is none for TIMEOUT_S."""
    at, heard = b"0", time.monotonic()
    while subscriber.poll(TIMEOUT_S * 1000) and time.monotonic() < heard + TIMEOUT_S:
        frames = subscriber.recv_multipart()
        if len(frames) == 2:  # a refusal
            print(frames[1].decode(), file=sys.stderr)
            continue
        _, kind, revision, link, *changes = frames
        low, high, new = link.split()
        if low <= at <= high or (kind, at) == (b"state", b"0"):
            handle(kind, revision, changes)
            at, heard = new, time.monotonic()


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit("usage: follow.py PREFIX ENDPOINT...")
    while True:
        with subscribe(sys.argv[1], sys.argv[2:]) as socket:
            follow(socket)
        print("the keys may be out of date; subscribing again", file=sys.stderr)
