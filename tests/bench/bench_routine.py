"""The ./dev bench rows that count what routine events cost clients (docs/BENCHMARKS.md). They need root and Go.

The events and clients are those of tests/integration/partial. The last release runs with its own libraries and
quoralctl. etcd has no ZeroMQ clients, and is used with this build's quoralctl.
"""

import collections
import os

import pytest

import bench_sick_member
from harness import released, resources, support
from partial.clients import Clients, released_libraries
from partial.losses import KINDS, REQUEST_TIMEOUT_S, count_losses
from partial.members import EtcdMembers, Members
from partial.routine import EVENTS

PROGRAMS = os.path.join(support.ROOT, "build", "release")


def measure(bench, name, release):
    go, version = bench_sick_member.go_program(), release and released.version(release)
    environment = release and released_libraries(release)
    members = (EtcdMembers if bench.system == "etcd" else Members)(
        bench_sick_member.private_network(), version.server if version else bench.binaries[bench.system], PROGRAMS)
    if version:
        members.quoralctl = version.ctl
    losses = count_losses(Clients(members, go, bench_sick_member.TTL_S), *EVENTS[name], environment, REQUEST_TIMEOUT_S)
    counts = collections.Counter(loss[:2] for loss in losses)
    bench.record("routine: " + name + (" (%s)" % release if release else ""), **{
        "%s, %s" % (kind, text): counts[kind, label]
        for label, text in (("one", "one endpoint"), ("all", "all endpoints")) for kind in KINDS})
    examples = {loss[:3]: loss.detail for loss in losses}
    for cell, count in sorted(collections.Counter(loss[:3] for loss in losses).items()):
        print("             %d %s, %s, %s: %.160s" % (count, *cell, examples[cell]), flush=True)


def run(bench):
    with_release = bench.system == "quorald" and bench.options.system == "both" and not bench.options.baseline
    for name in [name for name in EVENTS if bench.wanted("routine: " + name)]:
        for release in [None] + [released.NEWEST] * with_release:
            try:
                with resources.scope():
                    measure(bench, name, release)
            except pytest.skip.Exception as reason:
                print("    %-8s routine: skipped: %s" % (bench.column, reason), flush=True)
            except pytest.fail.Exception as error:
                bench.broken("routine: " + name, error)
