"""How long a connection attempt may take. Keep it equal to libquoral's client_dial.h, which explains the rules."""

from ._call import backoff

GROWN_MAX = 8.0
ROUND_TRIPS = 8


def grown_timeout(first: float, failures: int) -> float:
    return max(first, backoff(failures, first, GROWN_MAX))


def handshake_time(round_trip: float) -> float:
    return min(ROUND_TRIPS * round_trip, GROWN_MAX)
