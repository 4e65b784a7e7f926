"""Finds an address of this host that others can probably reach, by the rules in client_host_shell.h. Sends nothing."""

from __future__ import annotations

import contextlib
import ipaddress
import re
import socket
import threading
import time
from typing import Any, Iterable, List, NamedTuple, Optional, Tuple

from ._lookup import Lookup

LOOPBACK = "127.0.0.1"
LOOKUPS = 1.0  # seconds; a name that hangs must not hold up a worker whose session can use another member
SIOCGIFADDR, IFREQ_BYTES = 0x8915, 40  # netdevice(7)


class Hint(NamedTuple):
    """What the configured endpoints reveal before there is a session."""

    family: int = socket.AF_UNSPEC
    member: Any = None  # the socket address of the first that this host reaches from a usable address
    is_unknown: bool = False  # there is no such member, but an endpoint that does not resolve or has no route yet


def unmapped(host: str) -> str:
    """Removes the prefix with which an IPv6 socket reports an IPv4 address."""
    return re.sub(r"^::ffff:(?=.*\.)", "", host)


def usable(host: str, allows_ipv6: bool = True) -> str:
    """Returns the IP address, or "" if other hosts cannot use it."""
    ip = ipaddress.ip_address(unmapped(host).partition("%")[0] or LOOPBACK)
    return "" if ip.is_loopback or (ip.version == 6 and (ip.is_link_local or not allows_ipv6)) else str(ip)


def source_toward(family: int, member: Any) -> str:
    """Returns "" if there is no route. Connecting a UDP socket only selects the route."""
    with contextlib.suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect(member)
        return str(probe.getsockname()[0])
    return ""


def source_toward_url(url: str) -> str:
    """Returns the local address that reaches a lookup's URL, or "" if it has no route or no IP address."""
    host, _, port = re.split("[/;]", url)[-1].rpartition(":")
    with contextlib.suppress(ValueError, OverflowError):
        ip = ipaddress.ip_address(host.strip("[]"))
        return source_toward(socket.AF_INET6 if ip.version == 6 else socket.AF_INET, (str(ip), int(port)))
    return ""


def default_route_host() -> Optional[str]:
    """Returns the IPv4 address of the interface that has the default route, if the system is Linux and has one."""
    with contextlib.suppress(OSError, ValueError), open("/proc/net/route", "rb") as table:
        import fcntl  # here, so that the package can be imported on systems without it
        rows = [line.split() for line in table][1:]
        _, name = min((int(row[6]), row[0]) for row in rows if row[1] == row[7] == b"00000000" and row[0] != b"*")
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            return socket.inet_ntoa(fcntl.ioctl(probe, SIOCGIFADDR, name.ljust(IFREQ_BYTES, b"\0"))[20:24])
    return None


def resolve(url: str, until: float) -> List[Tuple[int, Any]]:
    """Returns the families and socket addresses of a TCP endpoint, IPv4 first, or nothing if that takes too long."""
    done = threading.Event()
    lookup = Lookup(url, done.set)
    found: List[Tuple[int, Any]] = []
    if lookup.is_done or done.wait(max(until - time.monotonic(), 0)):
        for numeric in lookup.urls:
            host, _, port = re.split("[/;]", numeric)[-1].rpartition(":")
            with contextlib.suppress(OSError, UnicodeError):
                family, *_, address = socket.getaddrinfo(host.strip("[]"), port, flags=socket.AI_NUMERICHOST)[0]
                found.append((family, address))
    return found


def find_hint(endpoints: Iterable[str], allows_ipv6: bool) -> Hint:
    """Waits up to a second for names."""
    is_unknown, until = False, time.monotonic() + LOOKUPS
    for url in endpoints:
        if not url.startswith("tcp://"):
            continue
        has_route = False
        for family, member in resolve(url, until):
            source = source_toward(family, member)
            if usable(source, allows_ipv6):
                return Hint(family, member)
            has_route = has_route or bool(source)
        is_unknown = is_unknown or not has_route
    return Hint(is_unknown=is_unknown)


def find_host(source: str, hint: Hint, allows_ipv6: bool) -> str:
    """`source` is the local address of a session, or "". This function does not block."""
    host = usable(source, allows_ipv6)
    if not host and hint.member:
        host = usable(source_toward(hint.family, hint.member), allows_ipv6)
    return host or default_route_host() or LOOPBACK
