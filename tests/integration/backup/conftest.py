import pytest

from harness import support


@pytest.fixture
def directory():
    """An empty directory in memory, because none of these tests cuts the power."""
    return support.scratch("backup", in_memory=True)
