"""Warns of a lookup that a watch cache can never answer."""

from ._log import logger


class CachedKeys:
    """The keys that a cache follows. Its snapshots share this object."""

    def __init__(self, key: bytes, exact: bool):
        self._key, self._exact, self._has_warned = key, exact, False

    def check(self, key: bytes) -> None:
        """Logs the first key that is outside the cache."""
        if not (self._has_warned or (key == self._key if self._exact else key.startswith(self._key))):
            self._has_warned = True
            logger.warning("the key %.200r is outside the cache of %.200r, so it appears missing; pass the whole key, "
                           "or cache a prefix that covers it", key.decode(errors="replace"),
                           self._key.decode(errors="replace"))
