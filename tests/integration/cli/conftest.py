"""The reference programs, for the tests that compare quoralctl with them."""

import os

import pytest

from harness import support


@pytest.fixture(scope="session")
def reference():
    support.need_current_reference()
    return support.reference()[1:]


@pytest.fixture(scope="session")
def etcd(reference):
    return reference[0]


@pytest.fixture(scope="session")
def etcdctl(reference):
    return reference[1]


@pytest.fixture(autouse=True)
def _no_ctl_variables(_test_scope):
    """The developer's own settings must not reach the tools."""
    for name in [name for name in os.environ if name.startswith(("ETCDCTL_", "QUORALCTL_"))]:
        del os.environ[name]
