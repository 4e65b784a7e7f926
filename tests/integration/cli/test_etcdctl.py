"""Every etcdctl command against the server under test: the same output as against the reference etcd.

The reference's etcdctl and Debian's run the same script (ctl_script.py) against the reference etcd and the server, each
on a fresh store; exit codes, stdout and stderr are compared. quoralctl runs the script too, against both servers, and
must print what the reference's etcdctl prints.
"""

import functools
import os
import re

import pytest

from harness import stores, support
from harness.ctl_script import Tool, compare, known, version_of

DEBIAN = "/usr/bin/etcdctl"

pytestmark = pytest.mark.xdist_group("etcdctl")


@pytest.fixture(scope="module")
def results(new_member):
    """results(ctl, binary) runs the script on an empty store, once for each pair."""
    @functools.cache
    def run(ctl, binary):
        server = new_member(*stores.QUICK_START, binary=binary)
        stores.wait_for_storage_version(server)
        printed = Tool(ctl, server.target, not version_of(ctl).startswith(("3.4", "3.5"))).run_all()
        assert server.alive()
        server.stop()
        return printed

    return run


def without_version(printed):
    return [(step, code, re.sub(r'"version":"3\.[0-9.x]+"', "VERSION", out), err) for step, code, out, err in printed]


@pytest.mark.parametrize("whose", [pytest.param("reference", marks=pytest.mark.smoke),
                                   pytest.param("debian", marks=pytest.mark.hunt)])
def test_etcdctl_prints_the_same_as_with_etcd(build, results, whose):
    _, etcd, etcdctl = support.reference()
    if whose == "debian" and not os.access(DEBIAN, os.X_OK):
        support.missing("Debian's etcdctl is missing: apt-get install etcd-client")
    ctl = DEBIAN if whose == "debian" else etcdctl
    expected, printed = results(ctl, etcd), results(ctl, build.server)
    if not support.has_current_reference():
        expected, printed = without_version(expected), without_version(printed)
    assert compare("reference", expected, "server", printed) == 0


@pytest.mark.parametrize("of", [pytest.param("quorald", marks=pytest.mark.smoke),
                                pytest.param("etcd", marks=pytest.mark.hunt)])
def test_quoralctl_prints_the_same_as_etcdctl(build, results, etcd, etcdctl, of):
    binary = etcd if of == "etcd" else build.server
    assert compare("etcdctl", known(results(etcdctl, binary)), "ours", known(results(build.ctl, binary))) == 0
