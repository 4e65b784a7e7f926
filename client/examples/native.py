"""A prefix as a local map that equals the store, over plain ZeroMQ (docs/reference/protocol.md). With python3-zmq, python3-protobuf and protoc:
export PYTHONPATH=$(mktemp -d); protoc -I messages --python_out=$PYTHONPATH messages/native.proto messages/etcd/*.proto; touch $PYTHONPATH/etcd/__init__.py
python3 client/examples/native.py tcp://127.0.0.1:2381 PREFIX"""
import itertools
import struct
import sys

import zmq

import etcd.kv_pb2 as kv_pb2
import native_pb2 as native

HELLO, CALL, PING, PONG = 1, 2, 6, 7
WELCOME, REPLY, DONE, ERROR = 0x81, 0x82, 0x83, 0x84
END_FLAG = 1
LAST = 2**32 - 1
HEADER = struct.Struct(">2sBBB3xQIQ")
EVENT = struct.Struct(">4BIQQ")
LINK = struct.Struct(">HBQI")
MARK = struct.Struct(">4BIQQQI")


def change(cache, event):
    if event.type == event.PUT:
        cache[event.kv.key] = event.kv.value
    else:
        cache.pop(event.kv.key, None)


class Client:
    def __init__(self, endpoint):
        self.ids, self.endpoint = itertools.count(1), endpoint
        context = zmq.Context.instance()
        context.tcp_keepalive, context.tcp_keepalive_idle, context.tcp_keepalive_intvl = 1, 3, 3  # detects a dead peer
        self.requests, self.events = context.socket(zmq.DEALER), context.socket(zmq.SUB)
        self.requests.connect(endpoint)
        self.events.connect("%s:%d" % (endpoint.rsplit(":", 1)[0], self.greet().publish_port))

    def greet(self):  # begins a session; the server forgets one after a restart, and when its client was silent for long
        self.received = 0
        call_id = next(self.ids)
        self.send(HELLO, call_id)
        if not self.requests.poll(3000):
            print(self.endpoint, "does not respond; still waiting. The ZeroMQ port is the client port + 2",
                  file=sys.stderr)
        return native.Welcome.FromString(next(self.answers(call_id, WELCOME)))

    def send(self, command, call_id, *frames, flags=0):
        self.told = self.received
        self.requests.send_multipart([HEADER.pack(b"QL", 1, command, flags, call_id, 0, self.received), *frames])

    def answers(self, wanted, last):  # the bodies of a call's answers, up to the last; heartbeats are answered on the way
        command = call_id = None
        while (command, call_id) != (last, wanted):
            while not self.requests.poll(10000):  # after a reconnect, the response says that the session is gone
                self.send(PING, 0)
            header, *frames = self.requests.recv_multipart()
            _, _, command, _, call_id, code, _ = HEADER.unpack(header)
            if command == WELCOME:
                self.received = 0
            elif command in (REPLY, DONE):
                self.received += len(header) + sum(map(len, frames))
            if command == PING or self.received > self.told + 2**20:
                self.send(PONG, 0)
            if command == ERROR and (code, last) != (9, WELCOME):
                if code not in (9, 10):  # else the session is gone
                    raise RuntimeError(frames[-1])
                self.greet()
                if not wanted:
                    return
                self.send(*self.asked, flags=END_FLAG)
            if command in (REPLY, last) and call_id == wanted:
                if code != 0:
                    raise RuntimeError(frames[-1])
                yield from frames

    def call(self, method, request, answer):
        call_id = next(self.ids)
        self.asked = (CALL, call_id, method.encode(), request.SerializeToString())
        self.send(*self.asked, flags=END_FLAG)
        return [answer.FromString(body) for body in self.answers(call_id, DONE)]

    def follow(self, prefix):  # yields (revision, map) whenever the map equals the store at that revision
        subscription = b"E" + prefix.replace(b"\0", b"\0\xff")
        self.events.subscribe(subscription)
        self.events.subscribe(b"M" + subscription + b"\0\2")
        request = native.SnapshotRequest(subscription=subscription)
        pages = self.call("quoral.Native/Snapshot", request, native.SnapshotResponse)
        cache = {kv.key: kv.value for page in pages for kv in page.kvs}
        position = (pages[-1].header.revision, LAST)
        yield position[0], cache
        while True:
            readable, _, _ = zmq.select([self.requests, self.events], [], [])
            if self.requests in readable:
                list(self.answers(0, PING))
                continue
            topic, header, *body = self.events.recv_multipart()
            if header[1] == 3:
                sys.exit(header[2:].decode() or "authentication is enabled: no events are published")
            if topic[:1] == b"M":  # all of this revision is published; the last event of ours was at `before`
                revision, *before = MARK.unpack(header)[6:]
                here, is_last = (revision, LAST), True
            else:
                _, _, omitted, _, sub, _, revision = EVENT.unpack(header[:EVENT.size])
                here = (revision, sub)
                links = LINK.iter_unpack(header[EVENT.size:])
                _, is_last, *before = next(link for link in links if link[0] == len(subscription))
                if omitted:
                    before = here
            if tuple(before) > position:  # something is missing here: from the history
                after = native.Position(revision=position[0], sub=position[1])
                through = native.Position(revision=before[0], sub=before[1])
                request = native.EventsRequest(subscription=subscription, after=after, through=through)
                pages = self.call("quoral.Native/Events", request, native.EventsResponse)
                for page in pages:
                    for found in page.events:
                        change(cache, found.event)
                position = (pages[-1].complete.revision, pages[-1].complete.sub)
                yield position[0], cache
            if here > position:
                position = here
                for event in body:
                    change(cache, kv_pb2.Event.FromString(event))
                if is_last:
                    yield revision, cache


if __name__ == "__main__":
    for at, found in Client(sys.argv[1]).follow(sys.argv[2].encode()):
        print(at, found)
