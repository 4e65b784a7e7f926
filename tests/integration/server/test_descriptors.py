"""More connections than a member has descriptors for, of each kind alone and of all together, while writes go on that
begin new log segments and flush the store. Those that there is room for are served and the others closed at once; the
member goes on; when connections end, others take their place; and it starts again on its directory.

    descriptors.py --server build/release/quorald [--limit N]
"""

import os
import re
import resource
import selectors
import shutil
import socket
import threading
import time
import urllib.request

from harness import support

rpc, _ = support.load_messages()
KINDS = ("clients", "native", "subscribers", "members")
GREETING = b"\xff" + bytes(8) + b"\x7f\3\1NULL" + bytes(48)
VALUE = b"v" * (512 << 10)  # a segment of the log has room for 31
FEW = 8  # connections
WAIT_S = support.PATIENCE_S


def ready(socket_type):
    body = b"\5READY\x0bSocket-Type" + len(socket_type).to_bytes(4, "big") + socket_type
    return GREETING + bytes([4, len(body)]) + body


# What each kind says first; the server's answer shows that it was let in.
HELLO = {
    "clients": b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes([0, 0, 0, 4, 0, 0, 0, 0, 0]),
    "native": ready(b"DEALER"),
    "subscribers": ready(b"SUB"),
    "members": ready(b"DEALER"),
}


class Member(support.Server):
    def __init__(self, binary, data_dir, limit):
        native, publish = support.free_ports(2)
        super().__init__(binary, data_dir, extra=[
            "--listen-native-urls=tcp://127.0.0.1:%d" % native, "--listen-publish-urls=tcp://127.0.0.1:%d" % publish,
            "--snapshot-count=20"])
        self.limit = limit
        self.began = time.monotonic()
        self.in_child.append(lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit)))
        self.refused = dict.fromkeys(KINDS, 0)
        self.idle = 0  # sockets, without the connections that knock
        self.ports = {"clients": self.client_port, "native": native, "subscribers": publish, "members": self.peer_port}

    def descriptors(self):
        return len(os.listdir("/proc/%d/fd" % self.process.pid))

    def sockets(self):
        count = 0
        for number in os.listdir("/proc/%d/fd" % self.process.pid):
            try:
                count += os.readlink("/proc/%d/fd/%s" % (self.process.pid, number)).startswith("socket:")
            except FileNotFoundError:
                pass  # it was closed meanwhile
        return count

    def segments(self):
        return sorted(n for n in os.listdir(self.data_dir + "/member/wal") if n.endswith(".wal"))


class Writer(threading.Thread):
    """Puts large values over one connection until it is told to stop; each must be acknowledged."""

    def __init__(self, member):
        super().__init__(daemon=True)
        self.member = member
        self.calls = support.Calls(member.target)
        self.put = self.calls.unary("etcdserverpb.KV/Put")
        self.puts = 0
        self.error = None
        self.ends = False

    def run(self):
        try:
            while not self.ends:
                request = rpc.PutRequest(key=b"key%d" % (self.puts % 50), value=VALUE + b"%d" % self.puts)
                self.put(request.SerializeToString(), timeout=WAIT_S)
                self.puts += 1
        except Exception as error:  # pylint: disable=broad-except
            self.error = error

    def until(self, condition):
        end = time.monotonic() + WAIT_S
        while not condition():
            if self.error or time.monotonic() > end:
                support.fail("writes do not go on, or have no effect: %s" % self.error)
            time.sleep(0.002)

    def begins_segment(self):
        last = self.member.segments()[-1]
        self.until(lambda: self.member.segments()[-1] > last)

    def flushes_store(self):
        """Only then segments go."""
        last = self.member.segments()[-1]
        self.until(lambda: self.member.segments()[0] > last)

    def stop(self):
        self.ends = True
        self.join()
        self.calls.close()


def knock(member, kind, count):
    """Opens so many connections at once; returns those that were let in."""
    selector = selectors.DefaultSelector()
    for _ in range(count):
        one = socket.socket()
        one.setblocking(False)
        one.connect_ex(("127.0.0.1", member.ports[kind]))
        selector.register(one, selectors.EVENT_WRITE)
    inside, end = [], time.monotonic() + WAIT_S
    while selector.get_map():
        if time.monotonic() > end:
            support.fail("%d %s are neither served nor refused" % (len(selector.get_map()), kind))
        for key, events in selector.select(1):
            one = key.fileobj
            try:
                if events & selectors.EVENT_WRITE:
                    one.sendall(HELLO[kind])
                    selector.modify(one, selectors.EVENT_READ)
                    continue
                is_in = one.recv(65536) != b""
            except OSError:  # closed before it had said a word
                is_in = False
            selector.unregister(one)
            inside += [one] if is_in else []
            is_in or one.close()  # pylint: disable=expression-not-assigned
    selector.close()
    member.refused[kind] += count - len(inside)
    return inside


def close(connections):
    for one in connections:
        one.close()


def let_in_again(member, kind):
    """After others have gone; the member has to notice that of all of them."""
    end = time.monotonic() + WAIT_S
    while member.sockets() > member.idle + FEW:
        if time.monotonic() > end:
            support.fail("%d sockets are open though others have gone" % member.sockets())
        time.sleep(0.01)
    while True:
        one = knock(member, kind, 1)
        close(one)
        if one:
            return
        if time.monotonic() > end:
            support.fail("%s are refused though others have gone" % kind)


def check_room(member):
    used = member.descriptors()
    if used > member.limit - 64:
        support.fail("%d of %d descriptors are taken: nothing is left for the member" % (used, member.limit))
    return used


def one_kind(member, writer, kind):
    """All who want in are of one kind: it gets more than half of all descriptors, and everybody else still gets in."""
    inside = knock(member, kind, member.limit)
    check_room(member)
    if kind != "members" and len(inside) <= member.limit / 2:
        support.fail("only %d %s were let in" % (len(inside), kind))
    for other in KINDS:
        few = knock(member, other, FEW) if other != kind else []
        if other != kind and len(few) != FEW:
            support.fail("%s keep out %s" % (kind, other))
        close(few)
    writer.begins_segment()
    print("limit %d: %d %s" % (member.limit, len(inside), kind), flush=True)
    close(inside)
    let_in_again(member, kind)


def everybody(member, writer):
    inside = {kind: knock(member, kind, member.limit // 2) for kind in KINDS}
    used = check_room(member)
    writer.begins_segment()
    writer.flushes_store()
    counts = ", ".join("%d %s" % (len(inside[kind]), kind) for kind in KINDS)
    print("limit %d: %s; %d descriptors" % (member.limit, counts, used), flush=True)
    for kind in KINDS:
        if len(inside[kind]) < 16:
            support.fail("the others keep out " + kind)
    for connections in inside.values():
        close(connections)
    for kind in KINDS:
        let_in_again(member, kind)


def refusals_are_told(member):
    text = urllib.request.urlopen(member.url + "/metrics", timeout=WAIT_S).read().decode()
    names = ("client_connections", "native_connections", "native_subscribers", "peer_connections")
    for kind, name in zip(KINDS, names):
        counted = float(re.search("^quoral_%s_refused_total (.*)$" % name, text, re.M).group(1))
        if counted != member.refused[kind]:
            support.fail("%d %s were refused, and %g counted" % (member.refused[kind], kind, counted))
    lines = member.log_since_start().count(b"too many connections for the limit of open files")
    if not 1 <= lines <= 10 + (time.monotonic() - member.began) // 6:  # the same again after a minute
        support.fail("%d lines in the log about it" % lines)


def run(binary, limit, kinds):
    directory = support.scratch("descriptors", in_memory=True)
    member = Member(binary, directory + "/data", limit).start()
    writer = Writer(member)
    try:
        writer.start()
        writer.until(lambda: writer.puts > 0)
        member.idle = member.sockets()
        for kind in kinds:
            one_kind(member, writer, kind)
        everybody(member, writer)
        refusals_are_told(member)
        writer.stop()
        member.terminate()
        member.start()
        answer = support.Calls(member.target).unary("etcdserverpb.KV/Range")(
            rpc.RangeRequest(key=b"key%d" % ((writer.puts - 1) % 50)).SerializeToString(), timeout=WAIT_S)
        if rpc.RangeResponse.FromString(answer).kvs[0].value != VALUE + b"%d" % (writer.puts - 1):
            support.fail("the last write is not there after a restart")
    finally:
        member.stop()
        shutil.rmtree(directory, ignore_errors=True)


def too_low(binary):
    """The start says what is needed, and with that much it works."""
    directory = support.scratch("descriptors", in_memory=True)
    try:
        member = Member(binary, directory + "/data", 200).start(wait=False)
        if member.process.wait(WAIT_S) != 1:
            support.fail("a start with 200 descriptors ended with %d" % member.process.returncode)
        needed = int(re.search(rb"needs (\d+): raise it", member.log_since_start()).group(1))
        member = Member(binary, directory + "/data", needed).start()
        for kind in KINDS:
            if len(knock(member, kind, FEW)) != FEW:
                support.fail("with what the start demands, %s are refused" % kind)
        member.stop()
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def main():
    parser = support.arguments(__doc__)
    parser.add_argument("--limit", type=int, action="append")
    options = support.parse(parser)
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    limits = options.limit or [1024, 4096]
    if most < 4 * max(limits):
        support.skip("this program may open only %d files itself" % most)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    too_low(options.server)
    for limit in limits:
        run(options.server, limit, KINDS if limit == limits[0] else ())
    print("ok")


if __name__ == "__main__":
    main()
