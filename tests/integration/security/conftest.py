import pytest

from harness import support
from harness.certificates import Authority


@pytest.fixture
def directory():
    """In memory: no test in this folder is about durability."""
    return support.scratch("security", in_memory=True)


@pytest.fixture(scope="module")
def authority():
    """A CA that the tests of one module share."""
    support.need_programs("openssl", "curl")
    return Authority(support.scratch("ca", in_memory=True), "ca")


@pytest.fixture(scope="session")
def etcdctl():
    return support.reference()[2]
