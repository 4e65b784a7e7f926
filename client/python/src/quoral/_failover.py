"""Chooses the endpoint that a session connects to next. No I/O. Keep it equal to libquoral's client_failover.c.

The configured endpoints are tried in turn, with a growing pause after each round that fails. Learned endpoints are
tried only in a *fallback period*, which normally is that pause. They may be unreachable from where the client runs, and
this way they do not delay a reconnect to a configured endpoint.

A new client follows the order of the configured list. It shuffles that order once, when it leaves a member. Otherwise,
that member's clients would all move to the same one.

Another cluster ID at a learned endpoint means either a neighbor that has reused the address, or a restore. Keys do not
tell the two apart, because clusters may share a secret. See `_is_successor`.
"""

from __future__ import annotations

import enum
import math
import random
import re
from dataclasses import dataclass
from typing import Dict, List, Optional, Sequence, Tuple

from . import _pb, _wire
from ._call import backoff
from ._dial import AddressOrder, grown_timeout, handshake_time

PAUSE_FIRST, PAUSE_MAX = 0.1, 2.0  # after all configured endpoints have failed in turn; doubles
STABLE = 30.0  # a session that lasts this long shows that its endpoint works
RETURN_MIN = 1.0  # lets a member that has restarted catch up
RETURN_SPREAD_FIRST, RETURN_SPREAD_MAX = 10.0, 600.0  # clients return at random times within this interval; doubles
LEARNED_MAX, URL_BYTES_MAX, NAME_BYTES_MAX = 64, 255, 1024
# Only a host and a port, because libzmq gives other characters a meaning, such as a source address.
LEARNED_URL = re.compile(rb"tcp://(?:[A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\]):([0-9]{1,5})")


class Loss(enum.Enum):
    """Why a connection was given up."""

    FAILED = enum.auto()  # no session began, or the member is a learner
    BROKEN = enum.auto()  # its session ended
    UNUSABLE = enum.auto()  # the member could not serve the client, for example without a leader
    RETURN = enum.auto()  # the client returns to a configured endpoint


@dataclass
class Learned:
    """A member that the cluster has reported."""

    id: int
    name: bytes
    url: str
    is_active: bool  # the reporting member can reach it
    is_tried: bool = False  # in the current fallback period
    failures: int = 0  # connections to it that failed or ended
    # The cluster ID and member ID that answered its latest dial, or zeros. None if not dialed since the last session.
    found: Optional[Tuple[int, int]] = None

    @property
    def penalty(self) -> int:
        return self.failures + (not self.is_active)


def read_endpoints(response: bytes) -> List[Learned]:
    """Returns the usable entries of an EndpointsResponse. Raises ValueError if it is malformed."""
    members = []
    for entry in map(_wire.Message, _wire.Message(response).all(_pb.NATIVE_ENDPOINTS_RESPONSE_ENDPOINTS)):
        name, url = entry.delimited(_pb.NATIVE_MEMBER_ENDPOINT_NAME), entry.delimited(_pb.NATIVE_MEMBER_ENDPOINT_URL)
        match = LEARNED_URL.fullmatch(url) if len(url) <= URL_BYTES_MAX else None
        if match and 0 < int(match[1]) <= 0xFFFF and 0 < len(name) <= NAME_BYTES_MAX and b"\0" not in name:
            members.append(Learned(entry.number(_pb.NATIVE_MEMBER_ENDPOINT_ID), name, url.decode(),
                                   bool(entry.number(_pb.NATIVE_MEMBER_ENDPOINT_IS_ACTIVE))))
    return members[:LEARNED_MAX]


class Failover:
    """The configured and learned endpoints of a session."""

    def __init__(self, configured: Sequence[str], first: int, dial_timeout: float, seed: int):
        self.configured, self.dial_timeout, self.random = list(configured), dial_timeout, random.Random(seed)
        self.seed, self.is_shuffled = seed, False
        self.after = [*range(1, len(configured)), 0]  # the configured endpoint to try after each one
        self.losses = [0] * len(configured)  # how often the client has given each one up
        self.at = first  # the configured endpoint in use, or the next one to try
        self.failures = 0  # consecutive configured endpoints that failed
        self.departures = 0  # consecutive configured endpoints that failed or were unusable
        self.pause_until = self.fallback_until = 0.0
        self.url, self.is_learned = "", False  # of the latest connection
        self.address_order = AddressOrder()  # for the host name in `url`
        self.member_id = 0  # of the member at `url`; 0 if unknown
        self.dialed_at = self.connected_at = 0.0
        self.learned: List[Learned] = []  # replaced rather than modified, because other threads read it
        self.cluster_id = 0  # of the latest session
        self.was_on_learned = False  # the latest session was at a learned endpoint
        self.names: Dict[int, bytes] = {}  # of the member last seen at each configured endpoint
        self.return_at = math.inf  # when to leave a learned endpoint, because the member of a configured one is back
        self.returns = 0  # since the last long session on a configured endpoint
        self.is_returning = False

    def inherit(self, parent: Failover) -> None:
        """Copies what the parent of a forked process has learned, because its configured endpoints may be gone."""
        self.learned = [Learned(one.id, one.name, one.url, one.is_active) for one in parent.learned]
        self.cluster_id, self.was_on_learned, self.names = parent.cluster_id, parent.was_on_learned, dict(parent.names)

    def forget(self) -> None:
        """Drops all learned endpoints."""
        self.learned, self.names, self.return_at = [], {}, math.inf

    def _fallbacks(self) -> List[Learned]:
        return [member for member in self.learned if member.url not in self.configured]

    def _find(self, member_id: int) -> Optional[Learned]:
        return next((member for member in self.learned if member.id == member_id), None)

    def endpoints(self) -> List[str]:
        return self.configured + [member.url for member in self._fallbacks()]

    def has_alternative(self) -> bool:
        """Returns whether there is a member to fail over to."""
        return (len(self.configured) > 1 or self.is_learned
                or any(member.id != self.member_id for member in self._fallbacks()))

    # ---- the next endpoint ----

    def next(self, now: float) -> Tuple[bool, float]:
        """Returns true and the time at which to give up if `url` should be dialed, or false and when to ask again."""
        self.dialed_at = now
        untried = [member for member in self._fallbacks() if not member.is_tried and now < self.fallback_until]
        if untried:
            # Ties are broken at random, to spread clients.
            member = min(untried, key=lambda member: (member.penalty, self.random.random()))
            member.is_tried, member.found = True, (0, 0)
            self.url, self.is_learned, self.member_id = member.url, True, member.id
            self.address_order = AddressOrder(self.seed, member.failures)
            return True, min(now + self.dial_timeout, self.fallback_until)
        if now < self.pause_until:
            return False, self.pause_until
        self.url, self.is_learned, self.member_id, self.fallback_until = self.configured[self.at], False, 0, 0.0
        self.address_order = AddressOrder(self.seed, self.losses[self.at])
        return True, now + self.dial_timeout

    def reached(self, round_trip: float, now: float) -> float:
        """Reports a TCP connection to `url`, and returns the earliest time at which to give up its handshake.

        Only now does the timeout grow with the failed rounds, so that a dead host is always skipped as quickly.
        """
        until = now + handshake_time(round_trip)
        if self.is_learned and self._next_pause() < PAUSE_MAX:  # a configured endpoint may be just restarting
            return until
        return max(until, self.dialed_at + grown_timeout(self.dial_timeout, self.failures // len(self.configured)))

    def _is_successor(self, cluster_id: int) -> bool:
        """Returns whether this cluster has replaced the client's own, as after a restore.

        That takes a majority of the learned members' addresses, and no endpoint may be left that could still lead to
        the old cluster. A single address is weak evidence, so it counts only if the client already depended on it.
        """
        members = {member.found for member in self.learned if member.found and member.found[0] == cluster_id}
        has_tried_all = self.failures >= len(self.configured) and all(member.found for member in self._fallbacks())
        return has_tried_all and 2 * len(members) > len(self.learned) and (len(members) > 1 or self.was_on_learned)

    def foreign_url(self) -> str:
        """Returns a learned endpoint that was refused because it belongs to another cluster, or ""."""
        return next((member.url for member in self.learned if member.found and member.found[0]), "")

    def connected(self, cluster_id: int, member_id: int, now: float) -> bool:
        """Reports a WELCOME. Returns false if a learned endpoint belongs to another cluster, and must not be used."""
        if cluster_id != self.cluster_id and self.is_learned:
            dialed = self._find(self.member_id)
            if dialed:
                dialed.found = (cluster_id, member_id)
            # The list stays, because the successor may refuse to send its own: it is empty until it is restored.
            if not self._is_successor(cluster_id):
                return False
        elif cluster_id != self.cluster_id:
            self.forget()
        for member in self.learned:
            member.found = None
        self.was_on_learned = self.is_learned
        self.cluster_id, self.member_id, self.connected_at, self.is_returning = cluster_id, member_id, now, False
        self.pause_until = self.fallback_until = 0.0
        return True

    # ---- lost connections ----

    def _start_fallback(self, until: float) -> None:
        self.fallback_until = until
        for member in self.learned:
            member.is_tried = False

    def _ends_round(self, count: int) -> bool:
        return count > 0 and count % len(self.configured) == 0

    def _next_pause(self) -> float:
        """Returns the pause before the next configured endpoint, which is 0 within a round."""
        rounds = self.failures // len(self.configured)
        return backoff(rounds - 1, PAUSE_FIRST, PAUSE_MAX) if self._ends_round(self.failures) else 0.0

    def _shuffle(self) -> None:
        """Makes `after` a random cycle, by inserting each endpoint after one of the earlier ones."""
        self.after[0], self.is_shuffled = 0, True
        for at in range(1, len(self.configured)):
            previous = self.random.randrange(at)
            self.after[at], self.after[previous] = self.after[previous], at

    def _lose_configured(self, loss: Loss, stay: bool, now: float) -> None:
        if loss != Loss.FAILED and now >= self.connected_at + STABLE:
            self.departures = self.returns = 0
        self.failures = self.failures + 1 if loss == Loss.FAILED else 0
        self.departures = 0 if loss == Loss.BROKEN else self.departures + 1
        # A shuffle later in a round would repeat some endpoints and skip others.
        if not self.is_shuffled and loss != Loss.FAILED and self.departures <= 1:
            self._shuffle()
        if not stay:
            self.losses[self.at] += 1
            self.at = self.after[self.at]
        pause = self._next_pause()
        self.pause_until = now + pause
        # A member that responds but cannot serve may be in a minority partition. Finding that out again takes seconds,
        # so the learned endpoints get a whole dial timeout.
        had_unusable = self._ends_round(self.departures) and self.failures < len(self.configured)
        # A slow network may need a dial timeout above the longest pause.
        is_full = self.is_returning or had_unusable or PAUSE_MAX == pause < self.dial_timeout
        self.is_returning = False
        self._start_fallback(now + (self.dial_timeout if is_full else pause))

    def _active_configured(self) -> List[int]:
        """Returns the indexes of the configured endpoints whose members are active, the next one first.

        Members are compared by name, because one that has lost its data comes back with a new ID.
        """
        active = {member.name for member in self.learned if member.is_active}
        order = [self.at]
        while len(order) < len(self.configured):
            order.append(self.after[order[-1]])
        return [at for at in order if self.names.get(at) in active]

    def lost(self, loss: Loss, stay: bool, now: float) -> None:
        """Reports the end of the connection. With `stay`, the same member is worth another try."""
        self.return_at = math.inf
        if loss == Loss.RETURN:
            self.at, self.is_returning = self._active_configured()[0], True
            self.returns += 1
            return
        if not self.is_learned:
            self._lose_configured(loss, stay, now)
        elif loss != Loss.FAILED:
            self.failures = 0
            # Learned endpoints work from here, and the configured ones did not when they were last tried.
            if loss == Loss.BROKEN:
                self._start_fallback(now + self.dial_timeout)
            else:
                self.fallback_until = now + self.dial_timeout  # for the untried ones, so that the period ends
        member = self._find(self.member_id)
        if member and not stay:
            member.failures += 1
            member.is_tried = True

    # ---- the list ----

    def learn(self, response: bytes, now: float) -> None:
        """Takes an EndpointsResponse of the current session. Ignores a malformed one."""
        try:
            members = read_endpoints(response)
        except ValueError:
            return
        for member in members:
            old = self._find(member.id)
            # A member that has moved or come back starts without failures.
            if old and old.url == member.url and (old.is_active or not member.is_active):
                member.failures, member.is_tried = old.failures, old.is_tried
        self.learned = members
        if not self.is_learned:
            current = self._find(self.member_id)
            self.names[self.at] = current.name if current else b""
        elif not self._active_configured():
            self.return_at = math.inf
        elif self.return_at == math.inf:
            spread = backoff(self.returns, RETURN_SPREAD_FIRST, RETURN_SPREAD_MAX)
            self.return_at = now + RETURN_MIN + self.random.uniform(0, spread)
