"""Routine events and mild faults cost clients nothing. tests/bench/bench_routine.py runs all of them beside etcd."""

import pytest

from partial.losses import FAILED, count_losses
from partial.routine import EVENTS


def any_client(_loss):
    return True


def requests_that_nginx_accepts(loss):
    """A reload sends GOAWAY on all connections at once, and grpc-go repeats a request after only one of them."""
    return not (loss.client == "clientv3" and loss.kind == FAILED and "the connection is draining" in loss.detail)


def retrying_clients_with_all_endpoints(loss):
    return loss.endpoints == "all" and loss.client not in ("grpcio", "Patroni")


@pytest.mark.parametrize("name, concerns", [
    ("a follower's disk pauses for 3 s", any_client),
    ("each member restarts", retrying_clients_with_all_endpoints),
    pytest.param("two leaders of five stop", retrying_clients_with_all_endpoints, marks=pytest.mark.hunt),
    pytest.param("distant clients reconnect", retrying_clients_with_all_endpoints, marks=pytest.mark.hunt),
    pytest.param("nginx reloads", requests_that_nginx_accepts, marks=pytest.mark.hunt),
])
def test_clients_lose_nothing(new_clients, name, concerns):
    assert not list(filter(concerns, count_losses(new_clients(), *EVENTS[name])))
