"""Partial failures. Each is a context manager that takes the clients and the victim, and lasts as long as its block."""

import concurrent.futures
import contextlib
import dataclasses
import os
import signal
import socket
import subprocess
import threading
from collections.abc import Callable

from harness import disks, netns, resources, support
from harness.name_server import NameServer
from partial.members import PEER_PORT


@dataclasses.dataclass
class Fault:
    inject: Callable
    prepare: Callable = lambda members: None  # called before the members start
    when_ready: Callable = lambda members: None  # called before the clients of losses.py start


@contextlib.contextmanager
def repeated(fault, on_s, off_s):
    """Switches `fault()` on and off in the background."""
    stop = threading.Event()

    def run():
        while not stop.is_set():
            with fault():
                stop.wait(on_s)
            stop.wait(off_s)

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        done = pool.submit(run)
        try:
            yield
        finally:
            stop.set()
            done.result()


@contextlib.contextmanager
def ballast(clients, victim):
    process = support.spawn(clients.go_command("ballast", clients.members.others(victim)))
    yield
    process.kill()


# ---- disks ----

def own_disks(members):
    for member in members.all:
        member.use_own_disk()


def own_store_disks(members):
    own_disks(members)
    for member in members.all:
        member.extra.append("--wal-dir=%s/wal" % member.directory)


def shared_disk(members):
    first = members.all[0]
    first.use_own_disk()
    for member in members.all:
        member.disk, member.data_dir = first.disk, os.path.join(first.disk.mount_point, member.label)
        resources.defer(member.stop)


@contextlib.contextmanager
def frozen(disk):
    """A process that waits for a frozen disk cannot be killed, so a shell thaws the disk however the test ends."""
    assert os.path.ismount(disk.mount_point)
    script = 'trap "" PIPE; fsfreeze -f "$0" || exit; echo; read -r line; fsfreeze -u "$0"'
    with subprocess.Popen(["sh", "-c", script, disk.mount_point], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          start_new_session=True) as shell:
        assert shell.stdout.readline(), "fsfreeze has failed"
        yield


@contextlib.contextmanager
def hang_store(clients, victim):
    """The store needs its disk only when its buffers are full."""
    with frozen(victim.disk), ballast(clients, victim):
        yield


def small_disks(members):
    for member in members.all:
        member.data_dir = os.path.join(disks.tmpfs(str(member.directory), 256 * disks.MIB), "data")
        resources.defer(member.stop)


@contextlib.contextmanager
def fill_disk(_clients, victim):
    path = disks.add_ballast(os.path.dirname(victim.data_dir), leave=60 * disks.MIB)
    yield
    os.unlink(path)


# ---- links ----

@contextlib.contextmanager
def slow_down_link(clients, victim):
    """The other members reach the victim at an eighth of the rate of writes. Clients reach it at full speed."""
    def tc(words):
        netns.Node.run_here("tc", *words.replace("PORT", "dev node%d" % number).split())

    number = clients.members.network.nodes.index(victim.node)
    tc("qdisc add PORT root handle 1: htb")
    tc("class add PORT parent 1: classid 1:1 htb rate 10gbit quantum 60000")
    tc("qdisc add PORT parent 1:1 tbf rate 1mbit burst 32k latency 100ms")
    for other in clients.members.others(victim):
        tc("filter add PORT parent 1: protocol ip u32 match ip src %s flowid 1:1" % other.host)
    with ballast(clients, victim):
        yield
    tc("qdisc del PORT root")


@contextlib.contextmanager
def block_dialing(clients, victim):
    """The connections that the victim opens are dead, while those of the other members still work."""
    others = clients.members.others(victim)
    for other in others:
        other.node.run("iptables", "-w", "-A", netns.CHAIN, "-s", victim.host, "-p", "tcp", "--dport", str(PEER_PORT),
                       "-j", "DROP")
    yield
    for other in others:
        other.node.heal()


@contextlib.contextmanager
def partitioned(member, others):
    netns.cut([member.node], [other.node for other in others])
    yield
    for each in (member, *others):
        each.node.heal()


@contextlib.contextmanager
def cut_power(_clients, victim):
    """The link goes down first, so that no client or peer sees a connection close."""
    victim.node.run("ip", "link", "set", "eth0", "down")
    victim.kill()
    yield
    victim.node.run("ip", "link", "set", "eth0", "up")
    victim.start(wait=False)


@contextlib.contextmanager
def flap_last_link(clients, victim):
    first, second = clients.members.others(victim)
    victim.kill()
    with partitioned(first, [second]):
        support.wait_until("there is no leader", interval=0.2, condition=lambda: not any(
            member.metric("etcd_server_has_leader") for member in (first, second)))
    with repeated(lambda: partitioned(first, [second]), on_s=2, off_s=3):
        yield
    victim.start(wait=False)


# ---- names ----

def names(members):
    members.dns = NameServer(str(members.directory))
    for member in members.all:
        member.public_host = member.label + ".quoral.test"
        members.dns.addresses[member.public_host] = member.host


@contextlib.contextmanager
def slow_down_dns(clients, _victim):
    clients.members.dns.delay_s = 1.5
    yield
    clients.members.dns.delay_s = 0


@contextlib.contextmanager
def hang_name(clients, victim):
    """Docker forwards the name of a stopped container to the host's DNS server, which may not answer behind a VPN."""
    clients.members.dns.addresses[victim.public_host] = None
    victim.kill()
    yield
    clients.members.dns.addresses[victim.public_host] = victim.host
    victim.start(wait=False)


# ---- the log ----

def log_pipes(members):
    for member in members.all:
        pipe = member.directory / "log-pipe"
        os.mkfifo(pipe)
        with open(member.log_path, "ab") as log:
            member.log_reader = support.spawn(["cat", pipe], stdout=log)
        member.wrapper = ["sh", "-c", 'exec "$@" >"$0" 2>&1', str(pipe)]


@contextlib.contextmanager
def block_log(_clients, victim):
    """Fills the pipe, and then gives the victim a reason to log: plain HTTP on its TLS port."""
    victim.log_reader.send_signal(signal.SIGSTOP)
    support.wait_until("the log's reader stops", lambda: support.thread_states(victim.log_reader.pid) == {"T"})
    with open(os.open(victim.directory / "log-pipe", os.O_WRONLY | os.O_NONBLOCK), "wb", buffering=0) as pipe:
        while pipe.write(b"\n"):
            pass
    with socket.create_connection((victim.host, victim.client_port)) as connection:
        connection.sendall(b"GET /health HTTP/1.0\r\n\r\n")
        yield
    victim.log_reader.send_signal(signal.SIGCONT)


HUNG_DISK = Fault(lambda _, victim: frozen(victim.disk), own_disks)
FULL_DISK = Fault(fill_disk, small_disks)
HUNG_STORE = Fault(hang_store, own_store_disks)
PAUSING_SHARED_DISK = Fault(lambda _, victim: repeated(lambda: frozen(victim.disk), on_s=1.5, off_s=6.5), shared_disk)
SLOW_LINK = Fault(slow_down_link)
CANNOT_DIAL = Fault(block_dialing)
PARTITION = Fault(lambda clients, victim: partitioned(victim, clients.members.others(victim)))
POWER_LOSS = Fault(cut_power)
FLAPPING_LAST_LINK = Fault(flap_last_link)
SLOW_DNS = Fault(slow_down_dns, names)
HANGING_NAME = Fault(hang_name, names)
UNREAD_LOG = Fault(block_log, log_pipes)
