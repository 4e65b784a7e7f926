"""Members that run with --join form a cluster, join it, and adopt the flag."""

import os
import signal
import socket
import subprocess

import pytest

from harness import membership, support
from harness.client import Client
from harness.cluster import BRISK

WAITING = "waiting to form or join a cluster"


@pytest.mark.smoke
def test_founders_form_a_cluster_and_another_member_joins_it(new_cluster):
    cluster = new_cluster(join=True, timing=BRISK)
    revision = membership.put(cluster, cluster.members[0], b"k")
    late = cluster.add("late")
    assert cluster.status(late).header.revision >= revision
    listed = {m.name: (list(m.peerURLs), list(m.clientURLs)) for m in cluster.list(late)}
    assert listed == {m.label: ([m.peer_url], [m.url]) for m in cluster.members}
    assert (cluster.voters(), cluster.replicas()) == (["m0", "m1", "m2"], ["late"])
