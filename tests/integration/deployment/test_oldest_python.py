"""Runs the Python library's unit tests with the oldest supported Python, 3.9, from Debian 11."""

import os
import pathlib
import shutil

import pytest

from deployment import docker_engine
from deployment.docker_engine import run
from harness import support


@pytest.mark.hunt
def test_unit_tests_pass(build, directory):
    support.need_programs("mmdebstrap")
    usr = pathlib.Path(directory, "root", "usr")
    run("mmdebstrap", "--variant=extract", "--include=python3-zmq", "bullseye", str(usr.parent),
        os.environ.get("QUORAL_DEBIAN_MIRROR", "http://deb.debian.org/debian"), timeout=docker_engine.BUILD_S)
    # The interpreter uses this system's libraries, except those whose ABI has changed.
    for name in ("ssl", "crypto", "ffi", "mpdec"):
        for path in usr.glob("lib/*/lib%s.so.*" % name):
            shutil.copy(path, directory)
    variables = {"PATH": os.environ["PATH"], "LD_LIBRARY_PATH": directory, "PYTHONHOME": str(usr),
                 "PYTHONPATH": "%s/client/python/src:%s/lib/python3/dist-packages" % (support.ROOT, usr),
                 "QUORAL_PROGRAMS": os.path.join(build.programs, "tests", "python")}
    tests = sorted(pathlib.Path(support.ROOT, "tests", "python").glob("test_*.py"))
    assert tests
    for test in tests:
        run(str(usr / "bin/python3.9"), str(test), env=variables)
