"""Thousands of ZeroMQ clients on plain sockets, for tests and for the benchmark."""

from harness import native_client as nc
from harness import zmtp

BATCH = 50  # handshakes at a time, so that none times out on a busy machine
HELLO = nc.HEADER.pack(b"QL", 1, nc.HELLO, 0, 1, nc.PATIENT_MS, 0)
PING = nc.HEADER.pack(b"QL", 1, nc.PING, 0, 0, 0, 0)


class Session(zmtp.Connection):
    """Opens a session. It acknowledges nothing."""

    def __init__(self, member, keys, **options):
        super().__init__(member.native, b"DEALER", keys, **options)
        self.is_served, self.calls = False, 0
        self.send(HELLO)

    def on_message(self, frames):
        message = nc.Message(frames)
        if message.command == nc.WELCOME:
            self.is_served = True
        elif message.command != nc.PING:
            self.messages.append(message)

    def begin(self, method, request, flags=nc.END_FLAG):
        self.calls += 1
        self.send(nc.HEADER.pack(b"QL", 1, nc.CALL, flags, self.calls, 0, 0), method.encode(),
                  request.SerializeToString())

    def call(self, method, request):
        """Returns the DONE message."""
        self.begin(method, request)
        return self.receive()


class Subscriber(zmtp.Connection):
    """Has one W subscription. `changes` does not count the keys of a state that fits into one message."""

    def __init__(self, member, keys, prefix=b"/app/", **options):
        super().__init__(member.publish, b"SUB", keys, **options)
        self.is_served, self.revision, self.states, self.changes, self.notices = False, 0, 0, 0, []
        self.command(b"SUBSCRIBE", b"W%s*" % prefix)

    def on_message(self, frames):
        self.is_served = True
        if len(frames) == 2:
            self.notices.append(frames[1])
            return
        _, kind, revision, _, *changes = frames
        self.revision = int(revision or self.revision)
        if kind == b"state":
            self.states += 1
        else:
            self.changes += len(changes) // 3


class Cache(zmtp.Connection):
    """Subscribes as a watch cache does, so the member queues its events. It ignores them."""

    def __init__(self, member, keys, prefix, **options):
        super().__init__(member.publish, b"SUB", keys, **options)
        self.is_served = False
        self.command(b"SUBSCRIBE", b"E" + prefix)
        self.command(b"SUBSCRIBE", b"ME%s\0" % prefix)

    def on_message(self, frames):
        self.is_served = True


def connect(kind, count, member, keys, **options):
    """Returns the clients that the member has served. It has closed the others."""
    served = []
    for first in range(0, count, BATCH):
        batch = [kind(member, keys, **options) for _ in range(min(BATCH, count - first))]
        served += zmtp.read_all(batch, lambda one: one.is_served or one.messages)
    return [one for one in served if one.is_served]


def responsive(sessions):
    """Returns the sessions that answer a PING, which also keeps them open for three more minutes."""
    for one in sessions:
        one.messages.clear()
        one.send(PING)
    return zmtp.read_all(sessions, lambda one: any(message.command == nc.PONG for message in one.messages))


def reached(subscribers, revision):
    """Returns the subscribers that are still connected when they reach the revision."""
    return zmtp.read_all(subscribers, lambda one: one.revision >= revision)


def kernel_bytes(member):
    """Returns what the kernel holds in the send queues of the member's ZeroMQ connections. Only cgroup v2 counts it."""
    ports = tuple(":%04X" % int(url.rpartition(":")[2]) for url in (member.native, member.publish))
    with open("/proc/net/tcp", encoding="ascii") as table:
        return sum(int(row[4].partition(":")[0], 16) for row in map(str.split, table) if row[1].endswith(ports))
