"""A DNS server that can be slow, hang or change its answers, for tests that use the network fixture."""

import collections
import contextlib
import pathlib
import socket
import subprocess
import threading

from harness import netns, resources, support

TYPE_A, TYPE_AAAA = 1, 28


class NameServer:
    """Serves the calling thread, and the threads and processes that it starts from now on.

    `addresses` maps a name to its IP addresses, separated by spaces. A lookup of a name that maps to None hangs for
    minutes. Every answer takes `delay_s`. `asked` counts the queries for each name.
    """

    def __init__(self, directory, host=netns.HUB):
        self.addresses = {}
        self.delay_s = 0
        self.asked = collections.Counter()
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((host, 53))
        self.thread = threading.Thread(target=self.serve, daemon=True)
        self.thread.start()
        resources.defer(self.stop)
        support.own_mounts()
        for name, text in (("nsswitch.conf", "passwd: files\nhosts: dns\n"),
                           ("resolv.conf", "nameserver %s\noptions timeout:30 attempts:5\n" % host)):
            pathlib.Path(directory, name).write_text(text, encoding="ascii")
            subprocess.run(["mount", "--bind", directory + "/" + name, "/etc/" + name], check=True)

    def stop(self):
        """Closing the socket would not wake the thread, which could then read from a reused descriptor."""
        with contextlib.suppress(OSError):  # Linux reports ENOTCONN, but still wakes the reader
            self.socket.shutdown(socket.SHUT_RD)
        self.thread.join()
        self.socket.close()

    def serve(self):
        while True:
            query, sender = self.socket.recvfrom(512)
            if not query:
                return
            at, labels = 12, []
            while query[at]:
                labels.append(query[at + 1:at + 1 + query[at]].decode())
                at += 1 + query[at]
            address = self.addresses.get(".".join(labels), "")
            self.asked[".".join(labels)] += 1
            if address is None:
                continue
            records = []
            for text in address.split():
                family, kind = (socket.AF_INET6, TYPE_AAAA) if ":" in text else (socket.AF_INET, TYPE_A)
                data = socket.inet_pton(family, text)
                if query[at + 2] == kind:
                    records.append(bytes([0xc0, 12, 0, kind, 0, 1, 0, 0, 0, 0, 0, len(data)]) + data)
            header = query[:2] + bytes([0x81, 0x80, 0, 1, 0, len(records), 0, 0, 0, 0])
            timer = threading.Timer(self.delay_s, self.reply, [header + query[12:at + 5] + b"".join(records), sender])
            timer.daemon = True
            timer.start()

    def reply(self, packet, receiver):
        with contextlib.suppress(OSError):  # the test has ended
            self.socket.sendto(packet, receiver)
