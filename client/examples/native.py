"""A prefix as a local map that equals the store, over plain ZeroMQ (docs/reference/protocol.md). With python3-zmq, python3-protobuf and protoc:
export PYTHONPATH=$(mktemp -d); protoc -I messages --python_out=$PYTHONPATH messages/native.proto messages/etcd/*.proto; touch $PYTHONPATH/etcd/__init__.py
python3 client/examples/native.py tcp://127.0.0.1:2381 PREFIX"""
import itertools, struct, sys, zmq, native_pb2 as native, etcd.kv_pb2 as kv_pb2
HELLO, CALL, PING, PONG, WELCOME, REPLY, DONE, ERROR, END_FLAG, LAST = 1, 2, 6, 7, 0x81, 0x82, 0x83, 0x84, 1, 2**32 - 1
HEADER, EVENT, LINK, MARK = (struct.Struct(f) for f in (">2sBBB3xQIQ", ">4BIQQ", ">HBQI", ">4BIQQQI"))
class Client:
    def __init__(self, endpoint):
        self.ids, self.endpoint = itertools.count(1), endpoint
        self.requests, self.events = (zmq.Context.instance().socket(kind) for kind in (zmq.DEALER, zmq.SUB))
        self.requests.connect(endpoint)
        self.events.connect("%s:%d" % (endpoint.rsplit(":", 1)[0], self.greet().publish_port))
    def greet(self):  # begins a session; the server forgets one after a restart, and when its client was silent for long
        self.received, call_id = 0, next(self.ids)
        self.send(HELLO, call_id)
        if not self.requests.poll(3000): print(self.endpoint, "does not answer; trying on. Native clients need the client port + 2", file=sys.stderr)
        return native.Welcome.FromString(next(self.answers(call_id, WELCOME)))
    def send(self, command, call_id, *frames, flags=0):
        self.told = self.received
        self.requests.send_multipart([HEADER.pack(b"QL", 1, command, flags, call_id, 0, self.received), *frames])
    def answers(self, wanted, last):  # the bodies of a call's answers, up to the last; heartbeats are answered on the way
        command = call_id = None
        while (command, call_id) != (last, wanted):
            header, *frames = self.requests.recv_multipart()
            _, _, command, _, call_id, code, _ = HEADER.unpack(header)
            self.received = 0 if command == WELCOME else self.received + (command in (REPLY, DONE)) * (len(header) + sum(map(len, frames)))
            if command == PING or self.received > self.told + 2**20: self.send(PONG, 0)
            if command == ERROR and (code, last) != (9, WELCOME):
                assert code in (9, 10), frames[-1]  # else the session is gone
                self.greet()
                if not wanted: return
                self.send(*self.asked, flags=END_FLAG)
            if command in (REPLY, last) and call_id == wanted:
                assert code == 0, frames[-1]
                yield from frames
    def call(self, method, request, answer):
        self.asked = CALL, next(self.ids), method.encode(), request.SerializeToString()
        self.send(*self.asked, flags=END_FLAG)
        return [answer.FromString(body) for body in self.answers(self.asked[1], DONE)]
    def follow(self, prefix):  # yields (revision, map) whenever the map equals the store at that revision
        subscription = b"E" + prefix.replace(b"\0", b"\0\xff")
        self.events.subscribe(subscription), self.events.subscribe(b"M" + subscription + b"\0\2")
        pages = self.call("quoral.Native/Snapshot", native.SnapshotRequest(subscription=subscription), native.SnapshotResponse)
        cache, position = {kv.key: kv.value for page in pages for kv in page.kvs}, (pages[-1].header.revision, LAST)
        def change(event): cache.update({event.kv.key: event.kv.value}) if event.type == event.PUT else cache.pop(event.kv.key, 0)
        yield position[0], cache
        while True:
            while self.requests in zmq.select([self.requests, self.events], [], [])[0]: list(self.answers(0, PING))
            topic, header, *body = self.events.recv_multipart()
            if header[1] == 3: sys.exit(header[2:].decode() or "authentication is enabled: no events are published")
            if topic[:1] == b"M":  # all of this revision is published; the last event of ours was at `before`
                revision, *before = MARK.unpack(header)[6:]
                here, is_last = (revision, LAST), True
            else:
                _, _, omitted, _, sub, _, revision = EVENT.unpack(header[:EVENT.size])
                here, links = (revision, sub), LINK.iter_unpack(header[EVENT.size:])
                _, is_last, *before = next(link for link in links if link[0] == len(subscription))
                before = here if omitted else before
            if tuple(before) > position:  # something is missing here: from the history
                after, through = (native.Position(revision=p[0], sub=p[1]) for p in (position, before))
                pages = self.call("quoral.Native/Events", native.EventsRequest(
                    subscription=subscription, after=after, through=through), native.EventsResponse)
                for event in (found.event for page in pages for found in page.events): change(event)
                yield (position := (pages[-1].complete.revision, pages[-1].complete.sub))[0], cache
            if here > position:
                position = here
                for event in body: change(kv_pb2.Event.FromString(event))
                if is_last: yield revision, cache
if __name__ == "__main__":
    for at, found in Client(sys.argv[1]).follow(sys.argv[2].encode()): print(at, found)
