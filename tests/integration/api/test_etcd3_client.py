"""Debian's python3-etcd3 works unchanged. The checks are in programs/etcd3_client.py."""

import importlib.util
import os
import subprocess
import sys

import pytest

from harness import support

PROGRAM = os.path.join(support.HERE, "programs", "etcd3_client.py")


@pytest.mark.parametrize("part", [pytest.param("kv", marks=pytest.mark.smoke), "txn", "watch", "lease", "lock",
                                  "status"])
def test_python3_etcd3(member, part):
    if not importlib.util.find_spec("etcd3"):
        support.missing("python3-etcd3 is not installed")
    # -I keeps the program's directory out of sys.path, where another file could hide a module of the library.
    client = support.spawn([sys.executable, "-I", PROGRAM, str(member.client_port), part], stderr=subprocess.PIPE,
                           text=True)
    errors = client.communicate()[1]
    assert client.returncode == 0, errors
