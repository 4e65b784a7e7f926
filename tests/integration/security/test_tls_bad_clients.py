"""TLS clients that never complete a handshake or a request. timing_security.py measures their effect on latency."""

import re
import resource
import subprocess

import pytest

from harness import support
from harness.support import wait_until
from harness.tls_clients import BadClients, connect, put, read
from harness.tls_server import LOCAL, TlsServer, pair_flags


def connections(server, authority):
    page = subprocess.check_output(["curl", "-sS", "--cacert", authority.cert, server.url + "/metrics"], text=True)
    return int(re.search(r"^quoral_client_connections (\d+)$", page, re.M)[1])


@pytest.mark.isolated
def test_bad_clients_are_disconnected_while_good_ones_are_served(new_member, authority, scale):
    count = scale(300, hunt=6000)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    server = new_member(*pair_flags(authority.issue("server", LOCAL)), kind=TlsServer)
    roots = read(authority.cert)
    with connect(server, roots) as established:
        put(established)
        before = connections(server, authority)
        bad = BadClients(server, count, authority)

        def are_all_closed():
            put(established)
            with connect(server, roots) as new:
                put(new)
            return bad.step() == 0

        wait_until("the server has closed all bad connections", are_all_closed, support.PATIENCE_S + count / 100, 0.1)
        wait_until("the server has released them", lambda: connections(server, authority) <= before)
