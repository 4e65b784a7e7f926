"""Decides which addresses a followed socket is connected to (docs/guides/services.md). No I/O."""

from __future__ import annotations

from typing import Dict, List, Mapping, Optional, Sequence, Set, Tuple

from ._filter import Filter
from ._fleet import Instance

ADDRESSES_MAX = 4096
EMPTY_CHECKS = 4  # consecutive checks that must find a receiving socket empty before a peer is disconnected
Publisher = Tuple[str, int, str]


def publisher_of(instance: Instance) -> Publisher:
    """Identifies the socket behind an address, whichever IP address leads to it."""
    return instance.name, instance.create_revision, instance.address.rpartition(":")[2]


class Peers:
    """A socket's connections. The owner makes the changes that the methods return.

    zmq_disconnect discards a peer's unread messages. A receiver therefore keeps an address while its instance may still
    send, and after that until the socket has been empty for a while. A sender disconnects immediately. So does a
    subscriber whose publisher has moved to another IP address, because the old one may still work, and both connections
    would deliver every message.
    """

    def __init__(self, choice: Filter, is_receiver: bool, is_subscriber: bool = False):
        self._filter, self._is_receiver, self._is_subscriber = choice, is_receiver, is_subscriber
        self._publishers: Dict[str, Publisher] = {}  # by connected address
        self.connected: Set[str] = set()
        self.leaving: Dict[str, int] = {}  # connected addresses, each with the number of empty checks so far
        self.omitted = 0  # the wanted addresses beyond ADDRESSES_MAX

    def update(self, instances: Sequence[Instance],
               resolved: Optional[Mapping[str, str]] = None) -> Tuple[List[str], List[str]]:
        """Returns the addresses to connect, and those to disconnect.

        `resolved` replaces each address that has a host name with a numeric one, or with "" if that is not known yet.
        """
        def endpoint(instance: Instance) -> str:
            return (resolved or {}).get(instance.address, instance.address)

        publishers = {endpoint(one): publisher_of(one) for one in self._filter.select(instances) if endpoint(one)}
        wanted = set(publishers)
        unwanted = self.connected - wanted
        if self._is_receiver:
            unwanted -= {endpoint(instance) for instance in instances
                         if self._filter.matches(instance) and (instance.state != "ready" or not instance.weight)}
            arriving = {publishers[address] for address in wanted - self.connected if self._is_subscriber}
            self.leaving = {address: self.leaving.get(address, 0) for address in unwanted
                            if self._publishers[address] not in arriving}
            unwanted -= self.leaving.keys()
        self.connected -= unwanted
        missing = sorted(wanted - self.connected)
        added = missing[:ADDRESSES_MAX - len(self.connected)]
        self.omitted = len(missing) - len(added)
        self.connected.update(added)
        self._publishers = {address: publishers.get(address) or self._publishers[address] for address in self.connected}
        return added, sorted(unwanted)

    def checked(self, is_empty: bool) -> List[str]:
        """Records a periodic check of a receiving socket, and returns the addresses to disconnect."""
        self.leaving = {address: count + 1 if is_empty else 0 for address, count in self.leaving.items()}
        done = sorted(address for address, count in self.leaving.items() if count >= EMPTY_CHECKS)
        for address in done:
            del self.leaving[address]
            self.connected.remove(address)
        return done
