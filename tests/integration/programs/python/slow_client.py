#!/usr/bin/python3
"""slow_client.c with the Python package: the same arguments and the same output."""

import sys

import quoral

WAIT_S = 300


def pattern(size):
    return (bytes(range(251)) * (size // 251 + 1))[:size]


def check_values(values, keys):
    assert len(values) == keys, "wrong number of keys"
    assert all(value == pattern(len(value)) for value in values), "wrong value"


def transfer(client, size, keys, ttl):
    service = client.service("slow", "a", ttl=ttl)
    assert service.wait(timeout=WAIT_S), "not registered"
    client.put("/big/own", pattern(size))
    print("put", flush=True)
    check_values([kv.value for kv in client.get_all("/big/")], keys)
    print("read", flush=True)
    cache = client.prefix("/big/").wait(timeout=WAIT_S)
    check_values(list(cache.values()), keys)
    print("cached after %d timeouts" % cache.counts.unanswered, flush=True)
    assert service.again == 0, "the service had to register again"


def block(client, revisions, keys):
    seen = []

    def on_change(change):
        seen.append(change)
        if len(seen) == 1:
            print("blocked", flush=True)
            sys.stdin.readline()

    cache = client.prefix("/config/", on_change=on_change).wait(timeout=WAIT_S)
    revision = cache.revision
    print("ready", flush=True)
    cache.wait(revision + revisions, timeout=WAIT_S)
    assert len(cache) == keys, "changes are missing"


numbers = [int(argument) for argument in sys.argv[3:]]
heartbeat_ms = numbers.pop() if sys.argv[2] == "transfer" else 0
with quoral.Client(sys.argv[1], WAIT_S, heartbeat=heartbeat_ms / 1000) as connected:
    {"transfer": transfer, "block": block}[sys.argv[2]](connected, *numbers)
