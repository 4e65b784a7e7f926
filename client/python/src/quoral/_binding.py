"""Binds a worker's socket, and works out the address at which other hosts can reach it."""

from __future__ import annotations

import contextlib
import errno
import inspect
import ipaddress
import os
import re
import socket
from typing import Any, Callable, Dict, Iterable, Mapping, Optional, Sequence, Tuple, TypeVar, Union

import zmq

from . import _checks
from ._checks import refuse
from ._filter import ZONE, check_metadata
from .errors import Code, Error
from .services import Service

T = TypeVar("T")
Key = Union[str, bytes]  # a CURVE key in Z85; pyzmq returns them as bytes
ANY = "tcp://*:*"
LOOPBACK = "127.0.0.1"
LINGER_MS = 5000  # time to flush the last messages to a slow client
# Closes the connection of a vanished peer after 25 s. Unlike heartbeats, it needs nothing from the peer's program.
KEEPALIVE = ((zmq.TCP_KEEPALIVE, 1), (zmq.TCP_KEEPALIVE_IDLE, 10), (zmq.TCP_KEEPALIVE_INTVL, 5),
             (zmq.TCP_KEEPALIVE_CNT, 3))
BAD_HOST = "the host must be *, an interface or a local IP address such as 127.0.0.1, not a host name"
SIOCGIFADDR, IFREQ_BYTES = 0x8915, 40  # netdevice(7)


def split(url: str) -> Tuple[str, str]:
    """Returns the host, without brackets, and the port of a TCP endpoint. Both are empty for other transports."""
    if not url.startswith("tcp://"):
        return "", ""
    host, _, port = url[len("tcp://"):].rpartition(":")
    return host.strip("[]"), port


def join(host: str, port: Union[str, int]) -> str:
    return "tcp://%s:%s" % ("[%s]" % host if ":" in host else host, port)


def is_wildcard(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_unspecified
    except ValueError:
        return host == "*"


def is_name(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return bool(host)
    return False


def has_only_ipv6(name: str) -> Optional[bool]:
    """Resolves a host name, which may block. Returns None if that fails.

    ZMQ_IPV6 is only for such names. With it, libzmq ignores the IPv4 address of a name that has both kinds, which is
    the only one that a ZeroMQ socket binds by default.
    """
    try:
        return all(item[0] == socket.AF_INET6 for item in socket.getaddrinfo(name, None, type=socket.SOCK_STREAM))
    except (OSError, UnicodeError):
        return None


def is_connectable(url: str) -> bool:
    """Returns whether `url` is a complete TCP or IPC endpoint. ZeroMQ would silently truncate a port above 65535."""
    host, port = split(url)
    if host and not is_wildcard(host) and re.fullmatch("[0-9]{1,5}", port):
        return 1 <= int(port) <= 65535
    return bool(re.fullmatch("ipc://.+", url)) and url != "ipc://*"


def check_endpoint(what: str, url: str) -> str:
    """Validates an endpoint that may have wildcards."""
    host, port = split(_checks.text(what, url))
    is_tcp = host and (port == "*" or (re.fullmatch("[0-9]{1,5}", port) and int(port) <= 65535))
    if not (is_tcp or re.fullmatch("ipc://.+", url)):
        raise refuse("%s is %r, but must be tcp://HOST:PORT, tcp://HOST:* or ipc://PATH" % (what, url))
    return url


def check_key(what: str, key: Key) -> bytes:
    text = key.decode("latin-1") if isinstance(key, bytes) else key
    if not isinstance(text, str) or not re.fullmatch(r"[0-9a-zA-Z.\-:+=^!/*?&<>()\[\]{}@%$#]{40}", text):
        raise refuse("%s must be a CURVE key: 40 Z85 characters, as a string or bytes" % what)
    return text.encode()


def default_route_host() -> Optional[str]:
    """Returns the IPv4 address of the interface that has the default route, if the system is Linux and has one."""
    with contextlib.suppress(OSError, ValueError), open("/proc/net/route", "rb") as table:
        import fcntl  # here, so that the package can be imported on systems without it
        rows = [line.split() for line in table][1:]
        _, name = min((int(row[6]), row[0]) for row in rows if row[1] == row[7] == b"00000000" and row[0] != b"*")
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            return socket.inet_ntoa(fcntl.ioctl(probe, SIOCGIFADDR, name.ljust(IFREQ_BYTES, b"\0"))[20:24])
    return None


def local_host(endpoints: Iterable[str], family: int) -> str:
    """Returns the IP address from which this host reaches the cluster. May block to resolve a name.

    A worker that uses a member on its own host must still be reachable from others, so loopback is the last resort.
    """
    is_local, problems = False, []
    for host, port in map(split, endpoints):
        try:
            routes = socket.getaddrinfo(host, port, family, socket.SOCK_DGRAM) if host else []
        except (OSError, UnicodeError) as error:
            problems.append("%s: %s" % (host, error))
            continue
        for route_family, kind, _, _, target in sorted(routes, key=lambda route: route[0] != socket.AF_INET):
            try:
                with socket.socket(route_family, kind) as probe:
                    probe.connect(target)  # for UDP this only selects the route, and sends nothing
                    source = str(probe.getsockname()[0])
            except OSError as error:
                problems.append("%s: %s" % (host, error))
                continue
            if not ipaddress.ip_address(source).is_loopback:
                return source
            is_local = True
    if problems and not is_local:
        raise Error(Code.UNAVAILABLE, "quoral: cannot find this host's address, because there is no route to the "
                                      "cluster (%s); pass address=" % problems[0])
    return default_route_host() or LOOPBACK


class Binding:
    """The validated options of `Client.bind`. The constructor may block to resolve a name."""

    def __init__(self, endpoints: Sequence[str], bind: str, address: Optional[str], secret_key: Key):
        self._bind, self._address = check_endpoint("bind", bind), address
        self._secret_key = check_key("secret_key", secret_key) if secret_key not in ("", b"") else None
        self._host = host = split(bind)[0]
        if address is not None:
            public_host, port = split(check_endpoint("address", address))
            if not is_connectable(join(public_host, "1") if host and port == "*" else address):
                raise refuse("clients cannot connect to the address %r; give its host and port" % address)
            self._host = public_host if host == "*" else host
        elif is_wildcard(host):
            self._host = local_host(endpoints, socket.AF_INET if host == "0.0.0.0" else socket.AF_UNSPEC)
        self._is_ipv6 = ":" in self._host or (host == "*" and is_name(self._host) and has_only_ipv6(self._host))

    def register(self, target: zmq.Socket[Any], start: Callable[[str], T]) -> T:
        """Binds the socket, and calls `start` with the address to register. Unbinds the socket if that fails."""
        try:
            if target.getsockopt(zmq.LINGER) in (0, -1):  # would lose the last messages, or hang
                target.setsockopt(zmq.LINGER, LINGER_MS)
            if target.getsockopt(zmq.TCP_KEEPALIVE) == -1:  # the program has made no choice
                for option, value in KEEPALIVE:
                    target.setsockopt(option, value)
            if self._is_ipv6:
                target.setsockopt(zmq.IPV6, 1)
            if self._secret_key:
                target.setsockopt(zmq.CURVE_SECRETKEY, self._secret_key)
                target.setsockopt(zmq.CURVE_SERVER, 1)
            target.bind(self._bind)
        except zmq.ZMQError as error:
            why = BAD_HOST if error.errno == errno.ENODEV else error
            raise Error(Code.FAILED_PRECONDITION, "quoral: cannot bind %s: %s" % (self._bind, why)) from None
        bound = target.getsockopt_string(zmq.LAST_ENDPOINT)
        try:
            return start(self._public_address(bound))
        except BaseException:
            target.unbind(bound)
            raise

    def _public_address(self, bound: str) -> str:
        host, port = split(bound)
        if self._address is not None:
            public_host, public_port = split(self._address)
            return join(public_host, port) if public_port == "*" else self._address
        if host:
            return join(self._host if is_wildcard(host) else re.sub(r"^::ffff:(?=.*\.)", "", host), port)
        path = bound[len("ipc://"):]
        return bound if path.startswith("@") else "ipc://" + os.path.abspath(path)


def with_zone(options: Mapping[str, Any], zone: Optional[str]) -> Dict[str, Any]:
    """Returns the options for `Client.service`, with the zone added to their metadata."""
    if "secure" in options:
        raise TypeError("secure is an option of serve() only, because bind() cannot check each request")
    for name in options:
        if name not in inspect.signature(Service).parameters:  # Python's own error would name Client.service
            raise TypeError("%r is not an option of serve() or bind()" % name)
    metadata = check_metadata(options.get("metadata"))
    if zone is not None and _checks.text("zone", zone) and metadata.setdefault(ZONE, zone) != zone:
        raise refuse("zone is %r, but the metadata has the zone %r" % (zone, metadata[ZONE]))
    return {**options, "metadata": metadata}
