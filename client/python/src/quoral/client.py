"""Client: the synchronous face, for any number of threads."""

from __future__ import annotations

import os
import re
import weakref
from concurrent.futures import Future
from types import TracebackType
from typing import Any, Callable, Iterable, List, Mapping, Optional, Sequence, Type, TypeVar, Union

import zmq
import zmq.auth

from . import _checks, _wire, locks, operations, services
from ._engine import Engine
from ._fleet import Event
from ._lease import LeaseState
from ._lock import LockState
from ._prefix import Prefix
from ._registration import ServiceState
from ._sockets import Keys
from .errors import Code, Error
from .model import Change, KeyValue, Text, octets
from .operations import Condition, Deleted, Found, Lease, Operation, Outcome, Written

T = TypeVar("T")
ENDPOINTS_MAX = 64
HEARTBEAT_MAX = 86400


class Client:
    """One connection at a time to the members of one cluster, over ZeroMQ (their client port + 2).

    `endpoints` is like "tcp://10.0.0.1:2381,tcp://10.0.0.2:2381". The constructor does not wait: the connection comes
    by itself, and again whenever it breaks. Callbacks run on the client's own thread and cannot wait for it. After a
    fork only the parent may go on using a client. Logger: "quoral".

    For CURVE pass either all three keys or `credentials`, a client's directory from `quoralutl certificates`. With
    neither, the environment variable QUORAL_CREDENTIALS names the directory; `credentials=""` ignores the variable.
    """

    def __init__(self, endpoints: Union[str, Iterable[str]], timeout: float = 5.0, *, dial_timeout: float = 1.0,
                 heartbeat: float = 0.0, server_key: str = "", public_key: str = "", secret_key: str = "",
                 credentials: Union[str, os.PathLike[str], None] = None):
        self._engine = Engine(parse_endpoints(endpoints), find_keys(credentials, server_key, public_key, secret_key),
                              _checks.seconds("timeout", timeout), _checks.seconds("dial_timeout", dial_timeout, 0.001),
                              _checks.seconds("heartbeat", heartbeat, 0, HEARTBEAT_MAX))
        self._end = weakref.finalize(self, self._engine.abandon)
        self._end.atexit = False  # there it is waited for

    def close(self) -> None:
        """Leases are revoked, services leave, calls without a result end as cancelled. Also for signal handlers; in a
        callback it does not wait for that."""
        self._engine.stop()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException],
                 trace: Optional[TracebackType]) -> None:
        self.close()

    @property
    def is_connected(self) -> bool:
        """Whether a member has welcomed this client, now."""
        return not self._engine.is_over and self._engine.session.member is not None

    # ---- any operation ----

    def begin(self, operation: Operation[T], timeout: Optional[float] = None) -> Future[T]:
        """Does not wait: many at a time, without a thread for each. Members answer in any order."""
        return self._engine.begin(operation, timeout)

    def run(self, operation: Operation[T], timeout: Optional[float] = None) -> T:
        """Waits for the result. Raises Error."""
        return self._engine.run(operation, timeout)

    # ---- single ones ----

    def put(self, key: Text, value: Text, lease: Lease = 0, previous: bool = False,
            timeout: Optional[float] = None) -> Written:
        """Writes a key. With a lease it goes when that ends."""
        return self.run(operations.put(key, value, lease, previous), timeout)

    def get(self, key: Text, revision: int = 0, serializable: bool = False,
            timeout: Optional[float] = None) -> Optional[KeyValue]:
        """A key, or None. With `revision` as it was then; `serializable` asks the member alone, which may be behind."""
        return self.run(operations.get(key, revision, serializable), timeout)

    def get_all(self, prefix: Text, limit: int = 0, revision: int = 0, serializable: bool = False,
                keys_only: bool = False, count_only: bool = False, timeout: Optional[float] = None) -> Found:
        """All keys that begin so, of one revision."""
        return self.run(operations.get_all(prefix, limit, revision, serializable, keys_only, count_only), timeout)

    def delete(self, key: Text, previous: bool = False, timeout: Optional[float] = None) -> Deleted:
        """Removes a key."""
        return self.run(operations.delete(key, previous), timeout)

    def delete_all(self, prefix: Text, previous: bool = False, timeout: Optional[float] = None) -> Deleted:
        """Removes all keys that begin so."""
        return self.run(operations.delete_all(prefix, previous), timeout)

    def txn(self, conditions: Sequence[Condition], then: Sequence[Operation[Any]] = (),
            otherwise: Sequence[Operation[Any]] = (), timeout: Optional[float] = None) -> Outcome:
        """If all conditions hold, the one list of operations, else the other: in one revision, or not at all."""
        return self.run(operations.txn(conditions, then, otherwise), timeout)

    def call(self, method: str, body: bytes, is_read: bool = False, timeout: Optional[float] = None) -> bytes:
        """Any method that answers with one message, such as "etcdserverpb.Cluster/MemberList", in protobuf's octets."""
        return self.run(operations.raw(method, body, is_read), timeout)

    def login(self, user: str, password: str) -> None:
        """While the cluster enforces users, all that this client asks for is asked for by this one; it logs in again by
        itself. FAILED_PRECONDITION: users are not enforced; when they are, it logs in. After any other error an earlier
        login still holds."""
        body = _wire.octets(1, octets(user)) + _wire.octets(2, octets(password))
        self._engine.run(operations.raw("etcdserverpb.Auth/Authenticate", body, is_read=True), None,
                         self._engine.session.login_ended)

    # ---- what goes on by itself ----

    def prefix(self, prefix: Text, on_change: Optional[Callable[[Change], None]] = None,
               on_revision: Optional[Callable[[int], None]] = None,
               on_stale: Optional[Callable[[bool], None]] = None) -> Prefix:
        """All keys that begin so, as a dictionary that equals the store at its `revision`; `wait` until it is there."""
        return self._engine.add(Prefix(self._engine, prefix, False, on_change, on_revision, on_stale))

    def key(self, key: Text, on_change: Optional[Callable[[Change], None]] = None,
            on_revision: Optional[Callable[[int], None]] = None,
            on_stale: Optional[Callable[[bool], None]] = None) -> Prefix:
        """The same for one key."""
        return self._engine.add(Prefix(self._engine, key, True, on_change, on_revision, on_stale))

    def lease(self, ttl: int = 10, on_state: Optional[Callable[[LeaseState], None]] = None) -> services.Lease:
        """A lease that keeps itself alive; for `put(..., lease=lease)`. Closing it revokes it."""
        return self._engine.add(services.Lease(self._engine, ttl, on_state))

    def lock(self, name: Text, value: Text = b"", ttl: int = 10,
             on_state: Optional[Callable[[LockState], None]] = None) -> locks.Lock:
        """One of many at a time: a `with` block begins when the lock is held. Who dies without a word has lost it after
        `ttl` seconds. `value` is for those who look who holds it: in an election what the leader proclaims."""
        return self._engine.add(locks.Lock(self._engine, name, value, ttl, on_state))

    def service(self, name: str, address: str, *, instance: str = "", metadata: Optional[Mapping[str, str]] = None,
                weight: int = 1, ttl: int = 10, is_ready: Optional[Callable[[], bool]] = None, health: float = 1.0,
                drain: float = 10.0, suspect: Optional[float] = None, follows: Sequence[Prefix] = (),
                applies_itself: bool = False,
                on_state: Optional[Callable[[ServiceState], None]] = None) -> services.Service:
        """Registers this program as an instance, and keeps it registered.

        `is_ready` is asked every `health` seconds whether it can work. `drain` is the window when an operator makes it
        drain. `suspect`: how many seconds it is still offered after more than half of the service expired together.
        The default is 120 seconds, and applies only if at least three instances expired. `follows`: prefixes
        that it works by; it is ready, and reports a revision, only when their callbacks have returned, or with
        `applies_itself` when `Service.applied` has said so.
        """
        return self._engine.add(services.Service(
            self._engine, name, address, instance=instance, metadata=metadata, weight=weight, ttl=ttl,
            is_ready=is_ready, health=health, drain=drain, suspect=suspect, follows=follows,
            applies_itself=applies_itself, on_state=on_state))

    def discover(self, name: str, announce: bool = False, on_event: Optional[Callable[[Event], None]] = None,
                 on_revision: Optional[Callable[[int], None]] = None,
                 on_stale: Optional[Callable[[bool], None]] = None) -> services.Discovery:
        """The instances of a service. With `announce` those that drain wait until this program knows of it."""
        return self._engine.add(services.Discovery(self._engine, name, announce, on_event, on_revision, on_stale))


def parse_endpoints(endpoints: Union[str, Iterable[str]]) -> List[str]:
    found = []
    for item in endpoints.split(",") if isinstance(endpoints, str) else _checks.several("endpoints", endpoints, str):
        text = _checks.text("an endpoint", item).strip()
        scheme, _, rest = text.rpartition("://")
        if scheme.lower() == "ipc" and rest:
            found.append("ipc://" + rest)
        elif scheme.lower() in ("", "tcp", "http") and re.fullmatch(r"\S+:[0-9]{1,5}", rest):
            if not 1 <= int(rest.rpartition(":")[2]) <= 65535:  # ZeroMQ would take its last 16 bits
                raise Error(Code.INVALID_ARGUMENT, "quoral: the port of endpoint %r is not between 1 and 65535" % text)
            found.append("tcp://" + rest)
        elif text:
            raise Error(Code.INVALID_ARGUMENT, "quoral: endpoint %r is not like tcp://HOST:PORT or ipc://PATH" % text)
    if not 1 <= len(found) <= ENDPOINTS_MAX:
        raise Error(Code.INVALID_ARGUMENT, "quoral: there are %d endpoints, not 1 to 64" % len(found))
    return found


def find_keys(credentials: Union[str, os.PathLike[str], None], *keys: str) -> Optional[Keys]:
    """Keys that the program passes take precedence over the environment."""
    if credentials is None:
        credentials = "" if any(keys) else os.environ.get("QUORAL_CREDENTIALS", "")
    directory = _checks.text("credentials", os.fspath(credentials) if isinstance(credentials, os.PathLike)
                             else credentials)
    if not directory:
        return check_keys(*keys)
    if any(keys):
        raise Error(Code.INVALID_ARGUMENT, "quoral: pass either CURVE keys or a credentials directory, not both")
    return check_keys(*read_keys(directory, "native-server", False), *read_keys(directory, "native_secret", True))


def read_keys(directory: str, name: str, is_secret: bool) -> List[str]:
    """The public key in a certificate file, followed by the secret key if `is_secret`."""
    path = os.path.join(directory, name)
    try:
        keys = [key.decode("ascii") for key in zmq.auth.load_certificate(path) if key]
        if len(keys) == 1 + is_secret and all(len(key) == 40 for key in keys):
            return keys
        why = "it must hold a key pair" if is_secret else "it must hold only a public key"
    except (OSError, ValueError, IndexError) as error:
        why = str(error) if os.path.exists(path) else "no such file, or no permission for its directory"
    raise Error(Code.INVALID_ARGUMENT, "quoral: %s: %s (expected a client's directory from `quoralutl certificates` "
                                       "0.7.0 or later)" % (path, why))


def check_keys(server: str, public: str, secret: str) -> Optional[Keys]:
    """With another public key nobody would get through, and nobody would know why."""
    if not (server or public or secret):
        return None
    if not all(isinstance(key, str) and len(key) == 40 and key.isascii() for key in (server, public, secret)):
        raise Error(Code.INVALID_ARGUMENT, "quoral: CURVE needs server_key, public_key and secret_key of 40 characters")
    try:
        is_pair = zmq.curve_public(secret.encode()) == public.encode()
    except (zmq.ZMQError, ValueError) as error:
        raise Error(Code.INVALID_ARGUMENT, "quoral: the CURVE keys cannot be used: %s" % error) from None
    if not is_pair:
        raise Error(Code.INVALID_ARGUMENT, "quoral: the CURVE public key does not belong to the secret key")
    return Keys(server.encode(), public.encode(), secret.encode())
