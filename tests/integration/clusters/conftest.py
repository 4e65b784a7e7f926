"""Fixtures of the fault tests."""

import random
import types

import pytest

from harness import machines, support


@pytest.fixture
def options(build, seed, scale, request):
    """The settings of a fault_world.World, and how often a test repeats its fault."""
    return types.SimpleNamespace(server=build.server, rng=random.Random("%d %s" % (seed, request.node.name)),
                                 rounds=scale(1, hunt=2), slowdown=scale(4, hunt=2), is_hunt=scale(False, hunt=True))


@pytest.fixture
def directory():
    """In memory: killing a process loses nothing that it has written, and the disk faults have disks of their own."""
    return support.scratch("cluster", in_memory=True)


@pytest.fixture
def site(network, build, directory):
    """A network for the clusters of harness/machines.py."""
    return machines.Site(network, build, directory)
