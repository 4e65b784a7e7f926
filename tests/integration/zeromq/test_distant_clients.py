"""The libraries connect with their default dial timeout over a link with a long round trip."""

import os

from harness import netns, resources, support
from harness.delayed_network import DelayedNetwork
from zeromq.test_names import start_clients


def test_clients_connect_at_a_round_trip_of_600_ms(network, build, directory):
    if not os.path.exists("/dev/net/tun"):
        support.skip("/dev/net/tun is missing")
    near, far = network.add_node(), network.add_node()
    link = DelayedNetwork([near, far])
    resources.defer(link.close)
    link.configure(600)
    member = netns.PlacedServer(far, build.server, os.path.join(directory, "data"), "far")
    member.enable_zeromq()
    member.start()
    with near.entered():
        start_clients(build, member.native)  # each has a lease, a cache and a registration
