"""Follows a client's credentials file, so that a replaced credential needs no restart.

Keep it equal to libquoral's client_rotation_shell.h, which explains the rules.
"""

from __future__ import annotations

import math
import random
import threading

from ._credentials import Credentials, parse, read_file
from ._log import logger
from ._session import Session
from ._sockets import Sockets

READ_INTERVAL = 1.0
OTHER_SECRET = ", but of another cluster secret: it takes effect once the members have that secret"


class Rotation:
    """Belongs to the client's thread. The threads of pools may call `read`, and read `current`."""

    def __init__(self, credentials: Credentials, session: Session, sockets: Sockets):
        self._path, self._session, self._sockets = credentials.path, session, sockets
        self.current = credentials.keys  # the keys that connections should use
        # The last valid keys in the file. They differ from `current` while they belong to another secret.
        self._latest = credentials.keys
        self._content, self._problem = b"", ""  # the last valid content, and why the last read failed
        self._read_at = 0.0 if self._path else math.inf
        self._lock = threading.Lock()
        self._random = random.Random()  # the program may have seeded the shared one
        session.has_new_credential = self._has_new_credential
        session.denials.user = self._latest_user = credentials.user

    def credentials(self) -> Credentials:
        """Returns those in use, for a forked child, which may have lost the right to read the file. Takes no lock."""
        return Credentials(self.current, user=self._session.denials.user, path=self._path)

    def read(self) -> None:
        """Reads the file now."""
        if not self._path:
            return
        with self._lock:
            known, self._problem = self._problem, ""
            try:
                news = self._take(read_file(self._path))
            except (OSError, ValueError) as error:
                self._problem = "%s: %s" % (self._path, getattr(error, "strerror", None) or error)
                news = "keeping the current credential: " + self._problem if self._problem != known else ""
        if news:
            logger.warning("%s", news)

    def _take(self, content: bytes) -> str:
        """Returns a message if the keys are new."""
        if content and content == self._content:
            return ""
        found, self._content = parse(content), content
        if found.keys == self._latest:
            return ""
        assert found.keys and self.current
        self._latest, self._latest_user = found.keys, found.user
        if found.keys.server == self.current.server:
            self.current = found.keys
        return "%s has a new credential of the user %s%s" % (
            self._path, found.user, "" if self.current == found.keys else OTHER_SECRET)

    def _is_link_outdated(self) -> bool:
        """Returns whether the session, which must be up, should have other keys."""
        used = self._sockets.keys
        with self._lock:
            if used and self._latest and used.server == self._latest.server:
                self.current = self._latest  # the members have the file's secret
            if used == self._latest:
                self._session.denials.user = self._latest_user
            return used != self.current

    def _has_new_credential(self) -> bool:
        if not self._is_link_outdated():
            self.read()
        return self._is_link_outdated()

    def turn(self, now: float) -> float:
        """Reads the file if that is due, and sets the keys for a new link. Returns when it is needed next.

        Call it just before `Sockets.follow`.
        """
        if not self._path:
            return math.inf
        if now >= self._read_at:
            self._read_at = now + READ_INTERVAL
            self.read()
        if self._session.link.number != self._sockets.link_number:
            # Only a handshake shows which secret a member has. Alternating could give each endpoint the wrong one.
            self._sockets.keys = self._random.choice((self._latest, self.current))
        elif self._session.member and self._is_link_outdated():
            self._session.rotate(now)
        return self._read_at
