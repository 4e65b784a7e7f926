import pytest

from zeromq.native_member import Native


@pytest.fixture
def native(setup):
    member = setup.member()
    yield Native(member)
    assert member.log_fatal() == []
