"""Routine events and mild faults. Each is a Fault whose `inject` returns when the event is over."""

import contextlib
import os
import signal
import socket
import time
import types

from harness import certificates, disks, netns, resources, support
from harness.delayed_network import DelayedNetwork
from partial import faults
from partial.faults import Fault

PROXY_PORT = 12379
# Without keepalive, nginx makes a TLS handshake for each gRPC call, and its one worker can fall behind the clients.
PROXY = """upstream member{port} {{ server {target}; keepalive 64; }}
server {{
    listen {hub}:{port} ssl http2;
    ssl_certificate {pair.cert}; ssl_certificate_key {pair.key};
    grpc_ssl_certificate {tls}/client.crt; grpc_ssl_certificate_key {tls}/client.key;
    proxy_ssl_certificate {tls}/client.crt; proxy_ssl_certificate_key {tls}/client.key;
    location / {{ grpc_pass grpcs://member{port}; }}
    location ~ ^/(v3/|version) {{ proxy_pass https://{target}; proxy_buffering off; proxy_http_version 1.1; }}
}}"""


def lasting(fault, seconds):
    def inject(clients, victim):
        with fault.inject(clients, victim):
            time.sleep(seconds)

    return Fault(inject, fault.prepare)


@contextlib.contextmanager
def paused(*members):
    for member in members:
        member.process.send_signal(signal.SIGSTOP)
    yield
    for member in members:
        member.process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def fill_disk(clients, victim):
    ballast = disks.add_ballast(victim.disk.mount_point, 0)
    yield
    os.remove(ballast)
    if not victim.alive():
        victim.start(wait=False)
    time.sleep(1)  # the member measures its disk again
    clients.members.ctl(clients.members.others(victim)[0], "alarm", "disarm").check_returncode()


def restart(clients, member):
    member.terminate()
    member.start(wait=False)
    clients.members.wait_ready()


def restart_all(clients, victim):
    for member in [victim, *clients.members.others(victim)]:
        restart(clients, member)
        time.sleep(2)


def five_founders(members):
    members.founders += [members.add(), members.add()]


def stop_two_leaders(clients, first):
    first.process.terminate()
    time.sleep(0.6)
    second = support.wait_until("another member leads", lambda: next(
        (member for member in clients.members.others(first) if member.metric("etcd_server_is_leader")), None))
    second.process.terminate()
    for member in (first, second):
        member.process.wait(support.PATIENCE_S)
        member.stop()
    for member in (first, second):
        member.start(wait=False)


def reconnect_from_afar(clients, victim):
    """The clients get a round trip of 200 ms to all members, and a restart makes them connect over it."""
    hub = types.SimpleNamespace(address=netns.HUB, entered=contextlib.nullcontext, run=netns.Node.run_here)
    network = DelayedNetwork([hub, *(member.node for member in clients.members.all)])
    resources.defer(network.close)
    network.configure(0, far={netns.HUB: 200})
    restart(clients, victim)


def start_proxy(members):
    """Gives each member a port of nginx for gRPC and HTTP."""
    support.need_programs("nginx")
    authority = certificates.Authority(str(members.directory), "proxy-ca")
    pair, servers = authority.issue("proxy", "DNS:localhost,IP:" + netns.HUB), ""
    with open(members.tls / "ca.crt", "ab") as trusted, open(authority.cert, "rb") as added:
        trusted.write(added.read())
    for port, member in enumerate(members.all, PROXY_PORT):
        member.proxy_url = "https://%s:%d" % (netns.HUB, port)
        servers += PROXY.format(hub=netns.HUB, port=port, pair=pair, tls=members.tls, target=member.target)
    (members.directory / "nginx.conf").write_text(
        "daemon off; pid nginx.pid; error_log stderr crit; events {} http { access_log off; %s }" % servers)
    members.proxy = support.spawn(["nginx", "-e", "stderr", "-p", str(members.directory), "-c", "nginx.conf"])
    resources.defer(members.proxy.wait)
    resources.defer(members.proxy.terminate)  # SIGKILL would leave its workers running

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex((netns.HUB, PROXY_PORT)) == 0

    support.wait_until("nginx listens", listens)


def reload_proxy(clients, _victim):
    clients.members.proxy.send_signal(signal.SIGHUP)
    time.sleep(2)


# Name -> the event, and the role of the member on which the clients start.
EVENTS = {
    "a follower's disk is full": (lasting(Fault(fill_disk, faults.own_disks), 6), "follower"),
    "each member restarts": (Fault(restart_all), "leader"),
    "two leaders of five stop": (Fault(stop_two_leaders, five_founders), "leader"),
    "distant clients reconnect": (Fault(reconnect_from_afar), "follower"),
    "nginx reloads": (Fault(reload_proxy, when_ready=start_proxy), "follower"),
    "all members pause for 4 s": (lasting(Fault(lambda clients, _: paused(*clients.members.all)), 4), "follower"),
}
for _name, _fault, _role in (("a follower's disk pauses", faults.HUNG_DISK, "follower"),
                             ("the leader's disk pauses", faults.HUNG_DISK, "leader"),
                             ("a follower pauses", Fault(lambda _, victim: paused(victim)), "follower"),
                             ("a follower cannot dial", faults.CANNOT_DIAL, "follower"),
                             ("a follower is partitioned", faults.PARTITION, "follower")):
    EVENTS |= {"%s for %d s" % (_name, seconds): (lasting(_fault, seconds), _role) for seconds in (1, 3, 6)}
