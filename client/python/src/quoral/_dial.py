"""A connection attempt's timeout and order of addresses. Keep it equal to client_dial.h, which explains the rules."""

import random
from typing import List, NamedTuple

from ._call import backoff

GROWN_MAX = 8.0
ROUND_TRIPS = 8


def grown_timeout(first: float, failures: int) -> float:
    return max(first, backoff(failures, first, GROWN_MAX))


def handshake_time(round_trip: float) -> float:
    return min(ROUND_TRIPS * round_trip, GROWN_MAX)


class AddressOrder(NamedTuple):
    """The order in which a client tries the addresses of a host name. Its seed shuffles them.

    A silent address uses up the whole attempt, so `first` advances whenever the client gives the endpoint up.
    """

    seed: int = 0
    first: int = 0  # modulo the number of addresses

    def shuffled(self, urls: List[str]) -> List[str]:
        """Returns a lookup's URLs in this order, IPv4 first. Neither their port nor their old order has an effect."""
        ranked = sorted(urls, key=lambda url: random.Random("%d %a" % (self.seed, url.rpartition(":")[0])).random())
        families = ([url for url in ranked if url.rpartition(":")[0].endswith("]") == is_ipv6]
                    for is_ipv6 in (False, True))
        return [family[(self.first + i) % len(family)] for family in families for i in range(len(family))]
