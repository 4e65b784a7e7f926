"""The reference programs, for the tests that compare quoralctl with them."""

import os

import pytest

from harness import support


@pytest.fixture(scope="session")
def reference():
    version, etcd, etcdctl = support.reference()
    if not version.startswith("3.7"):
        support.missing("the reference is etcd %s, whose etcdctl has different output" % version)
    return etcd, etcdctl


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
