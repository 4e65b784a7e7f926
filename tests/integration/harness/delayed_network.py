"""A network that delays and loses the packets between members.

Few kernels have netem, so each member's namespace routes the other members' addresses to a TUN device. This file, run
as a program, carries the packets from one device to another. TCP's slow start, buffers and retransmissions are
therefore real. Clients reach the members over the bridge of harness/netns.py, without delay.
"""

import fcntl
import heapq
import itertools
import json
import os
import random
import select
import socket
import statistics
import struct
import subprocess
import sys
import time
from collections.abc import Sequence

DEVICE = "delayed"
# From linux/if_tun.h. With segmentation offload, one read returns a whole burst of TCP segments, which keeps this
# program from limiting the bandwidth.
TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
IFF_TUN, IFF_NO_PI, IFF_VNET_HDR = 0x1, 0x1000, 0x4000
TUN_F_CSUM, TUN_F_TSO4 = 0x1, 0x2
DESTINATION = slice(26, 30)  # in the IPv4 header, which follows a virtio header of 10 bytes
PACKET_BYTES_MAX = 1 << 17
QUEUE_PACKETS = 20000  # so that the device loses nothing while this program waits for a core
PINGS, PING_TIMEOUT_S = 11, 60


def open_device(node, others: Sequence[str]) -> int:
    """Creates the node's TUN device, routes these addresses to it, and returns its descriptor."""
    with node.entered():
        device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI | IFF_VNET_HDR))
    fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
    node.run("ip", "link", "set", DEVICE, "txqueuelen", str(QUEUE_PACKETS), "up")
    for address in others:
        # CUBIC is the default of Linux. A host that uses BBR would give other results.
        node.run("ip", "route", "add", address, "dev", DEVICE, "src", node.address, "congctl", "cubic")
    return device


def udp_socket(node) -> socket.socket:
    with node.entered():
        end = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    end.bind((node.address, 0))
    end.settimeout(PING_TIMEOUT_S)
    return end


class DelayedNetwork:
    """Connects nodes of harness/netns.py, at first without delay. Call close() when done."""

    def __init__(self, nodes: Sequence) -> None:
        self.nodes = list(nodes)
        devices = {node.address: open_device(node, [other.address for other in nodes if other is not node])
                   for node in nodes}
        self.process = subprocess.Popen([sys.executable, __file__, json.dumps(devices)], text=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, pass_fds=list(devices.values()))
        # All links share this process. With only its fair share of a busy machine, it would delay packets by seconds.
        os.setpriority(os.PRIO_PROCESS, self.process.pid, -20)
        for device in devices.values():
            os.close(device)
        self.configure(0)

    def configure(self, round_trip_ms: float, loss: float = 0, far: dict[str, float] | None = None) -> None:
        """`loss` is the share of packets lost in each direction. `far` has longer round trips for some addresses."""
        round_trips = {node.address: round_trip_ms for node in self.nodes} | (far or {})
        print(json.dumps([round_trips, loss]), file=self.process.stdin, flush=True)
        if not self.process.stdout.readline():
            raise RuntimeError("the delayed network has exited")

    def ping_ms(self) -> float:
        """Returns the median round trip between two nodes, which includes this program's own delay."""
        times_ms = []
        with udp_socket(self.nodes[0]) as first, udp_socket(self.nodes[1]) as second:
            for _ in range(PINGS):
                began = time.monotonic()
                first.sendto(b"ping", second.getsockname())
                second.sendto(*second.recvfrom(4))
                first.recv(4)
                times_ms.append(1e3 * (time.monotonic() - began))
        return statistics.median(times_ms)

    def close(self) -> None:
        self.process.communicate()


def forward(devices: dict[str, int]) -> None:
    """Carries packets until standard input is closed. Each line of input has new settings, and is acknowledged."""
    by_address = {socket.inet_aton(address): device for address, device in devices.items()}
    delays_s, loss = dict.fromkeys(devices.values(), 0.0), 0.0
    held: list[tuple[float, int, int, bytes]] = []
    order, chance = itertools.count(), random.Random(1)
    while True:
        timeout_s = max(0, held[0][0] - time.monotonic()) if held else None
        for source in select.select([sys.stdin, *delays_s], [], [], timeout_s)[0]:
            if source is sys.stdin:
                if not (line := sys.stdin.readline()):
                    return
                round_trips_ms, loss = json.loads(line)
                delays_s = {devices[address]: ms / 2000 for address, ms in round_trips_ms.items()}
                print(flush=True)
                continue
            packet = os.read(source, PACKET_BYTES_MAX)
            target = by_address.get(packet[DESTINATION])  # None for the kernel's own IPv6 packets
            if target is not None and chance.random() >= loss:
                due = time.monotonic() + max(delays_s[source], delays_s[target])
                heapq.heappush(held, (due, next(order), target, packet))
        while held and held[0][0] <= time.monotonic():
            os.write(*heapq.heappop(held)[2:])


if __name__ == "__main__":
    forward(json.loads(sys.argv[1]))
