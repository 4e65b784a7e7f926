"""Finds out whether a cluster is confined to this host, by the rules in client_scope.h. No I/O."""

from __future__ import annotations

import contextlib
import ipaddress
import math
import re
from typing import Optional

from . import _pb, _wire
from ._call import Call
from ._registration import REQUEST_TIMEOUT
from ._session import Session

RETRY = 1.0
LOOPBACK = ipaddress.ip_network("127.0.0.0/8"), ipaddress.ip_network("::1")


def is_loopback(url: str) -> bool:
    """Returns whether an endpoint or a member's URL is a Unix socket, "localhost" or a loopback address.

    Other names do not count, because they may mean something else on another host.
    """
    if url.startswith(("ipc:", "unix:", "unixs:")):
        return True
    host = re.split("[/;]", url)[-1].rpartition(":")[0].strip("[]")
    with contextlib.suppress(ValueError):
        return host == "localhost" or any(ipaddress.ip_address(host) in network for network in LOOPBACK)
    return False


def has_only_loopback(response: bytes) -> Optional[bool]:
    """Reads a MemberListResponse. Returns None if it is malformed or has no URL."""
    try:
        members = list(map(_wire.Message, _wire.Message(response).all(_pb.MEMBER_LIST_RESPONSE_MEMBERS)))
    except _wire.Malformed:
        return None
    urls = [url for member in members for url in member.all(_pb.MEMBER_PEER_URLS) + member.all(_pb.MEMBER_CLIENT_URLS)]
    return all(is_loopback(url.decode("latin-1")) for url in urls) if urls else None


class Scope:
    """`is_loopback` is None until the cluster has answered, and then does not change."""

    def __init__(self) -> None:
        self.is_loopback: Optional[bool] = None
        self._ask_at = -math.inf

    def step(self, session: Session, now: float) -> float:
        """Asks the cluster until it has answered. Returns when to call it again."""
        if now >= self._ask_at:
            self._ask_at = math.inf
            session.call(Call("etcdserverpb.Cluster/MemberList", _wire.number(_pb.MEMBER_LIST_REQUEST_LINEARIZABLE, 1),
                              self._on_done, now + REQUEST_TIMEOUT, is_repeatable=True), now)
        return self._ask_at

    def _on_done(self, call: Call, now: float) -> None:
        self.is_loopback = None if call.error else has_only_loopback(call.answer)
        if self.is_loopback is None:
            self._ask_at = now + RETRY
