"""Binds a worker's socket, and works out the address at which other hosts can reach it."""

from __future__ import annotations

import errno
import inspect
import ipaddress
import math
import os
import re
import socket
import time
from typing import Any, Callable, Dict, Mapping, Optional, Tuple, TypeVar, Union

import zmq

from . import _checks, _redact
from ._checks import refuse
from ._engine import Engine
from ._filter import ZONE, check_metadata
from ._host import Hint, find_hint, find_host, unmapped
from ._instance import Extras
from ._log import logger
from ._scope import Scope, is_loopback
from .errors import Code, Error
from .services import Service

T = TypeVar("T")
Key = Union[str, bytes]  # a CURVE key in Z85; pyzmq returns them as bytes
ANY, LOOPBACK = "tcp://*:*", "tcp://127.0.0.1:*"
BIND_VARIABLE, ADDRESS_VARIABLE = "QUORAL_WORKER_BIND", "QUORAL_WORKER_ADDRESS"
CHECK = 2.0  # a session over loopback survives a change of the network, so the routes are checked this often
LINGER_MS = 5000  # time to flush the last messages to a slow client
# Closes the connection of a vanished peer after 25 s. Unlike heartbeats, it needs nothing from the peer's program.
KEEPALIVE = ((zmq.TCP_KEEPALIVE, 1), (zmq.TCP_KEEPALIVE_IDLE, 10), (zmq.TCP_KEEPALIVE_INTVL, 5),
             (zmq.TCP_KEEPALIVE_CNT, 3))
BAD_HOST = "the host must be *, an interface or a local IP address such as 127.0.0.1, not a host name"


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
    problem = _redact.check_addresses(url)
    if problem:
        raise refuse("%s is %s: %s" % (what, _checks.shown(url), problem))
    is_tcp = host and (port == "*" or (re.fullmatch("[0-9]{1,5}", port) and int(port) <= 65535))
    if not (is_tcp or re.fullmatch("ipc://.+", url)):
        raise refuse("%s is %s, but must be tcp://HOST:PORT, tcp://HOST:* or ipc://PATH" % (what, _checks.shown(url)))
    return url


def check_key(what: str, key: Key) -> bytes:
    text = key.decode("latin-1") if isinstance(key, bytes) else key
    if not isinstance(text, str) or not re.fullmatch(r"[0-9a-zA-Z.\-:+=^!/*?&<>()\[\]{}@%$#]{40}", text):
        raise refuse("%s must be a CURVE key: 40 Z85 characters, as a string or bytes" % what)
    return text.encode()


def with_environment(bind: Optional[str], address: Optional[str]) -> Tuple[Optional[str], Optional[str]]:
    """Fills in what the program has left open. A program that binds one interface has thereby chosen its address."""
    if bind is None:
        bind = check_endpoint(BIND_VARIABLE, os.environ[BIND_VARIABLE]) if os.environ.get(BIND_VARIABLE) else None
    elif not is_wildcard(split(check_endpoint("bind", bind))[0]):
        return bind, address
    if address is None and os.environ.get(ADDRESS_VARIABLE):
        address = check_endpoint(ADDRESS_VARIABLE, os.environ[ADDRESS_VARIABLE])
        if split(bind or ANY)[1] in ("*", "0") and split(address)[1] not in ("*", "0"):
            raise refuse("%s has a fixed port, but the worker binds a random one; set %s too, or use the port *"
                         % (ADDRESS_VARIABLE, BIND_VARIABLE))
    return bind, address


def bind_error(bind: str, error: zmq.ZMQError) -> Error:
    why = BAD_HOST if error.errno == errno.ENODEV else error
    return Error(Code.FAILED_PRECONDITION, "quoral: cannot bind %s: %s" % (bind, why))


class Binding:
    """The validated options of `Client.bind`. The constructor may block to resolve a name.

    With `may_confine`, the socket may start on loopback, as client_binding_shell.h describes. Its thread must then call
    `widen` whenever `must_widen` is true.
    """

    def __init__(self, engine: Engine, bind: Optional[str], address: Optional[str], secret_key: Key,
                 may_confine: bool = False):
        bind, address = with_environment(bind, address)
        self._is_confined = (may_confine and bind is None and address is None
                             and all(map(is_loopback, engine.session.endpoints)))
        self._scope, self.must_widen = Scope(), False
        bind = bind or (LOOPBACK if self._is_confined else ANY)
        self._engine, self._bind, self._address = engine, bind, address
        self._hint: Optional[Hint] = None  # set if no host is configured, so that the address follows the session
        self._bound = self._current = self._source = ""
        self._check_at = 0.0
        self._secret_key = check_key("secret_key", secret_key) if secret_key not in ("", b"") else None
        host = split(bind)[0]
        self._is_ipv6 = ":" in host
        if address is not None:
            public_host, port = split(check_endpoint("address", address))
            if not is_connectable(join(public_host, "1") if host and port == "*" else address):
                raise refuse("clients cannot connect to the address %r; give its host and port" % address)
            if host == "*":
                self._is_ipv6 = ":" in public_host or bool(is_name(public_host) and has_only_ipv6(public_host))
        elif is_wildcard(host):
            self._hint = find_hint(engine.session.endpoints, allows_ipv6=host != "0.0.0.0")
            if host == "*":  # the socket is bound only once, so it accepts both families if in doubt
                self._is_ipv6 = self._hint.is_unknown or self._hint.family == socket.AF_INET6

    def _own_socket_extras(self, target: zmq.Socket[Any], name: str) -> Extras:
        """Marks a socket that the program runs as open, unless it has a security mechanism."""
        is_unprotected = not self._secret_key and target.getsockopt(zmq.MECHANISM) == zmq.NULL
        if is_unprotected and os.environ.get("QUORAL_SECURE_WORKERS") == "true":
            logger.warning("the socket of %s accepts any caller, because QUORAL_SECURE_WORKERS does not apply to "
                           "bind(); use serve(), or protect the socket with CURVE and a ZAP handler", name)
        return Extras(is_open=is_unprotected and bool(self._engine.sockets.keys))

    def extend(self, options: Mapping[str, Any], target: zmq.Socket[Any], name: str) -> Dict[str, Any]:
        """Returns options for `Client.service` with which the registration follows the address."""
        extras: Extras = options.get("_extras") or self._own_socket_extras(target, name)  # `serve` brings its own
        return {**options, "_extras": extras._replace(
            address=self._check, host=socket.gethostname().encode(errors="replace").decode(),
            started_ms=int(time.time() * 1000), may_register=self._settle if self._is_confined else None)}

    def register(self, target: zmq.Socket[Any], start: Callable[[str], T]) -> T:
        """Binds the socket, and calls `start` with the address to register. Unbinds the socket if that fails.

        A derived address is a guess until there is a session, which corrects it before the registration.
        """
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
            raise bind_error(self._bind, error) from None
        self._bound = target.getsockopt_string(zmq.LAST_ENDPOINT)
        try:
            self._current = self._public_address(self._bound)
            return start(self._current)
        except BaseException:
            target.unbind(self._bound)
            raise

    def _settle(self, now: float) -> Tuple[bool, float]:
        """Returns whether a confined worker may register. `_check` needs a session to replace the loopback address."""
        session = self._engine.session
        ask_at = self._scope.step(session, now)
        self.must_widen = self._is_confined and self._scope.is_loopback is False
        return self._scope.is_loopback is not None and not self.must_widen and bool(session.member), ask_at

    def widen(self, target: zmq.Socket[Any]) -> None:
        """Moves the socket from loopback to all interfaces."""
        try:
            target.unbind(self._bound)
            target.bind(ANY)
        except zmq.ZMQError as error:
            raise bind_error(ANY, error) from None
        with self._engine.lock:
            self._bound, self._hint = target.getsockopt_string(zmq.LAST_ENDPOINT), Hint()
            self._is_confined = self.must_widen = False
        self._engine.wake()

    def _check(self, now: float) -> Tuple[str, float]:
        link = self._engine.sockets.requests
        if self._hint is None or not (link and self._engine.session.member):
            return self._current, math.inf
        if now >= self._check_at or link.source != self._source:
            self._source, self._check_at = link.source, now + CHECK
            before, self._current = self._current, self._public_address(self._bound)
            if self._current != before:
                logger.info("the worker's address has changed from %s to %s", before, self._current)
        return self._current, self._check_at

    def _public_address(self, bound: str) -> str:
        host, port = split(bound)
        if self._address is not None:
            public_host, public_port = split(self._address)
            return join(public_host, port) if public_port == "*" else self._address
        if host:
            return join(unmapped(host) if self._hint is None else find_host(self._source, self._hint, ":" in host),
                        port)
        path = bound[len("ipc://"):]
        return bound if path.startswith("@") else "ipc://" + os.path.abspath(path)


def with_zone(options: Mapping[str, Any], zone: Optional[str]) -> Dict[str, Any]:
    """Returns the options for `Client.service`, with the zone added to their metadata."""
    if "secure" in options:
        raise TypeError("secure is an option of serve() only, because bind() cannot check each request")
    known = inspect.signature(Service.__init__).parameters  # for the class, Python 3.9 describes __new__
    for name in options:
        if name not in known:  # Python's own error would name Client.service
            raise TypeError("%r is not an option of serve() or bind()" % name)
    metadata = check_metadata(options.get("metadata"))
    if zone is not None and _checks.text("zone", zone) and metadata.setdefault(ZONE, zone) != zone:
        raise refuse("zone is %r, but the metadata has the zone %r" % (zone, metadata[ZONE]))
    return {**options, "metadata": metadata}
