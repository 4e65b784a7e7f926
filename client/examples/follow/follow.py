"""Keeps an up-to-date copy of all keys under a prefix, using pyzmq and no Quoral library (docs/guides/subscribe.md).

On Debian, install python3-zmq. For a cluster, list the client address of every member.

    python3 follow.py /config/ 127.0.0.1:2379
"""

import base64
import http.client
import json
import sys
import urllib.request
from collections.abc import Iterator

import zmq

PUBLISH_PORT_OFFSET = 3


def read_all(prefix: bytes, members: list[str]) -> tuple[int, dict[bytes, bytes]] | None:
    """Returns the current revision and all keys under the prefix, or None if no member responds."""
    range_end = prefix[:-1] + bytes([prefix[-1] + 1])
    request = {"key": base64.b64encode(prefix).decode(), "range_end": base64.b64encode(range_end).decode()}
    body = json.dumps(request).encode()
    for member in members:
        try:
            with urllib.request.urlopen(f"http://{member}/v3/kv/range", body, timeout=3) as response:
                result = json.load(response)
        except (OSError, ValueError, http.client.HTTPException) as error:
            print(f"cannot read the keys from {member}: {error}", file=sys.stderr)
            continue
        keys = {}
        for kv in result.get("kvs", []):  # the API omits empty fields
            keys[base64.b64decode(kv["key"])] = base64.b64decode(kv.get("value", ""))
        return int(result["header"]["revision"]), keys
    return None


def follow(prefix: bytes, members: list[str]) -> Iterator[tuple[int, dict[bytes, bytes]]]:
    """Yields the revision and the keys, once at the start and again after each change."""
    changes = zmq.Context.instance().socket(zmq.SUB)
    # TCP keepalive detects a host that fails without closing the connection. Set it before connecting.
    changes.tcp_keepalive = 1
    changes.tcp_keepalive_idle = 5
    changes.tcp_keepalive_intvl = 2
    changes.tcp_keepalive_cnt = 3
    changes.rcvtimeo = 5000
    for member in members:
        host, port = member.rsplit(":", 1)
        changes.connect(f"tcp://{host}:{int(port) + PUBLISH_PORT_OFFSET}")
    changes.subscribe(b"K" + prefix.replace(b"%", b"%25").replace(b"*", b"%2A") + b"*")

    keys: dict[bytes, bytes] = {}
    local_revision = 0
    while True:
        try:
            frames = changes.recv_multipart()
        except zmq.Again:
            print("no message from any member for 5 s; the keys may be out of date", file=sys.stderr)
            continue
        if len(frames) == 2:  # a notice: the member explains why it sends no changes
            print(frames[1].decode(errors="replace"), file=sys.stderr)
            continue
        _, after, revision, *events = frames
        if int(after) > local_revision:  # a gap: earlier changes were missed
            local_revision = 0  # if no member responds, the next message triggers a retry
            result = read_all(prefix, members)
            if result:
                local_revision, keys = result
                yield local_revision, keys
        elif int(revision) > local_revision:  # otherwise it is a duplicate, such as from another member
            local_revision = int(revision)
            for kind, key, value in zip(events[0::3], events[1::3], events[2::3]):
                if kind == b"put":
                    keys[key] = value
                else:
                    keys.pop(key, None)
            if events:
                yield local_revision, keys


def main() -> None:
    if len(sys.argv) < 3 or not sys.argv[1]:
        sys.exit("usage: follow.py PREFIX HOST:PORT...")
    for revision, keys in follow(sys.argv[1].encode(), sys.argv[2:]):
        as_text = {key.decode(): value.decode() for key, value in keys.items()}
        print(revision, json.dumps(as_text), flush=True)


if __name__ == "__main__":
    main()
