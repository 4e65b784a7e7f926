"""The DNS service of a Kubernetes cluster, with a cache for each node as in NodeLocal DNSCache."""

import socket
import struct
import threading
import time

from harness import netns

CACHE_S = 30
TYPE_A, NXDOMAIN = 1, 3


class Dns:
    """Answers on the hub's address until the test's process ends. It also caches that a name does not exist."""

    def __init__(self):
        self.records = {}  # name -> addresses
        self.nodes = {}  # a pod's address -> its node
        self.uncached = set()  # nodes whose records happen to expire just in time
        self.is_frozen = False  # no record expires
        self.cache = {}
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.bind((netns.HUB, 53))
        threading.Thread(target=self.serve, daemon=True).start()

    def publish(self, endpoint_slices):
        records = {}
        for each in endpoint_slices:
            metadata = each["metadata"]
            service = "%s.%s.svc.cluster.local" % (metadata["labels"]["kubernetes.io/service-name"],
                                                   metadata["namespace"])
            for endpoint in each["endpoints"] or []:
                if endpoint["conditions"]["ready"]:
                    for name in (service, "%s.%s" % (endpoint.get("hostname"), service)):
                        records.setdefault(name, []).extend(endpoint["addresses"])
        self.records = records

    def resolve(self, node, name):
        entry = self.cache.get((node, name))
        if not entry or node in self.uncached or (entry[0] < time.monotonic() and not self.is_frozen):
            entry = self.cache[node, name] = (time.monotonic() + CACHE_S, self.records.get(name, []))
        return entry[1]

    def serve(self):
        while True:
            query, source = self.socket.recvfrom(512)
            labels, at = [], 12
            while query[at]:
                labels.append(query[at + 1:at + 1 + query[at]].decode())
                at += 1 + query[at]
            addresses = self.resolve(self.nodes.get(source[0]), ".".join(labels).lower())
            answers = [struct.pack("!HHHIH", 0xC00C, TYPE_A, 1, 0, 4) + socket.inet_aton(address)
                       for address in addresses if struct.unpack_from("!H", query, at + 1)[0] == TYPE_A]
            header = struct.pack("!5H", 0x8180 | (0 if addresses else NXDOMAIN), 1, len(answers), 0, 0)
            self.socket.sendto(query[:2] + header + query[12:at + 5] + b"".join(answers), source)
