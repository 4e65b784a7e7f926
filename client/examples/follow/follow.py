"""A dictionary that equals the store for a prefix, with nothing but ZeroMQ (docs/guides/subscribe.md). With python3-zmq:
python3 follow.py /config/ 127.0.0.1:2379"""
import base64
import json
import sys
import urllib.request
from collections.abc import Iterator

import zmq


def read(prefix: bytes, members: list[str]) -> tuple[int, dict[bytes, bytes]] | None:
    """The revision of the store and all keys under the prefix, from the first member that answers."""
    keys = {"key": prefix, "range_end": prefix[:-1] + bytes([prefix[-1] + 1])}
    body = json.dumps({name: base64.b64encode(key).decode() for name, key in keys.items()}).encode()
    for member in members:
        try:
            with urllib.request.urlopen("http://%s/v3/kv/range" % member, body, timeout=3) as page:
                answer = json.load(page)
        except OSError as error:
            print(member, error, file=sys.stderr)
            continue
        found = {base64.b64decode(kv["key"]): base64.b64decode(kv.get("value", "")) for kv in answer.get("kvs", [])}
        return int(answer["header"]["revision"]), found
    return None


def follow(prefix: bytes, members: list[str]) -> Iterator[tuple[int, dict[bytes, bytes]]]:
    """Yields the revision and the dictionary, now and after each change."""
    changes = zmq.Context.instance().socket(zmq.SUB)
    changes.tcp_keepalive, changes.tcp_keepalive_idle = 1, 5  # detects a member that has vanished
    changes.tcp_keepalive_intvl, changes.tcp_keepalive_cnt = 2, 3
    changes.rcvtimeo = 5000
    for host, port in (member.rsplit(":", 1) for member in members):
        changes.connect("tcp://%s:%d" % (host, int(port) + 3))
    changes.subscribe(b"K" + prefix.replace(b"%", b"%25").replace(b"*", b"%2A") + b"*")
    at = 0
    found: dict[bytes, bytes] = {}
    while True:
        try:
            frames = changes.recv_multipart()
        except zmq.Again:
            print("no member says anything: this may be old", file=sys.stderr)
            continue
        if len(frames) == 2:  # a notice: the server explains why it sends no changes
            print(frames[1].decode(errors="replace"), file=sys.stderr)
            continue
        _, after, revision, *changed = frames
        if int(after) > at:  # something before this message is missing
            answer = read(prefix, members)
            at, found = answer or (0, found)  # 0: the next message triggers a retry
            if answer:
                yield at, found
        elif int(revision) > at:
            at = int(revision)
            for kind, key, value in zip(changed[0::3], changed[1::3], changed[2::3]):
                if kind == b"put":
                    found[key] = value
                else:
                    found.pop(key, None)
            if changed:
                yield at, found


if __name__ == "__main__":
    if len(sys.argv) < 3 or not sys.argv[1]:
        sys.exit(__doc__)
    for now, config in follow(sys.argv[1].encode(), sys.argv[2:]):
        print(now, json.dumps({key.decode(): value.decode() for key, value in config.items()}), flush=True)
