"""Limits the bandwidth between clients and members. Needs a private network namespace (the network fixture)."""

import json

from harness import support
from harness.netns import Node

RATE_MBIT = 20
BYTES_PER_S = RATE_MBIT * 1000000 // 8
# For each direction: the number of its traffic class, and the field of a packet that holds the member's port.
DIRECTIONS = {"upload": (10, "dport"), "download": (20, "sport")}


def tc(words):
    return Node.run_here("tc", *words.split())


class SlowLink:
    """All clients share one link with RATE_MBIT in each direction. Traffic on other ports is not limited."""

    def __init__(self, rate_mbit=RATE_MBIT):
        support.need_programs("tc")
        Node.run_here("ip", "link", "set", "lo", "mtu", "1500")
        try:
            tc("qdisc add dev lo root handle 1: htb")  # only sorts the packets; tbf limits them
            for number, _ in DIRECTIONS.values():
                tc("class add dev lo parent 1: classid 1:%d htb rate 10gbit quantum 60000" % number)
                tc("qdisc add dev lo parent 1:%d handle %d: tbf rate %dmbit burst 32k latency 100ms" % (
                    number, number, rate_mbit))
        except RuntimeError as error:
            support.skip("the kernel cannot limit bandwidth: %s" % error)

    @staticmethod
    def limit(port):
        for number, field in DIRECTIONS.values():
            tc("filter add dev lo parent 1: protocol ip u32 match ip %s %d 0xffff flowid 1:%d" % (field, port, number))

    @staticmethod
    def assert_was_saturated():
        """The link carried at least a second of data and delayed packets, while other traffic bypassed it."""
        queues = {queue["handle"]: queue for queue in json.loads(tc("-json -statistics qdisc show dev lo"))}
        busiest = max((queues["%d:" % number] for number, _ in DIRECTIONS.values()), key=lambda queue: queue["bytes"])
        assert busiest["options"]["rate"] == BYTES_PER_S
        assert busiest["bytes"] > BYTES_PER_S
        assert busiest["overlimits"] > 0
        assert queues["1:"]["options"]["direct_packets_stat"] > 0
