import pytest

from partial.clients import Clients
from partial.members import Members

# A worker renews after a third of this, which leaves it 10 s to fail over. The benchmark uses the default TTL.
TTL_S = 15


@pytest.fixture
def new_clients(go, network, build):
    """new_clients(size) returns a Clients object without any clients. Its members have not started yet."""
    return lambda size=3: Clients(Members(network, build.server, build.programs, size), go, TTL_S)
