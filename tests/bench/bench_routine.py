"""The ./dev bench rows that count what routine events cost clients (docs/BENCHMARKS.md). They need root and Go.

The events and clients are those of tests/integration/partial. The last release runs with its own libraries and
quoralctl. etcd has no ZeroMQ clients, and is used with this build's quoralctl. The "outage" rows count the
unary calls of clientv3 that fail while members have no leader.
"""

import collections
import os

import pytest

import bench_sick_member
from harness import released, resources, support
from partial import outages
from partial.clients import Clients, released_libraries
from partial.losses import KINDS, REQUEST_TIMEOUT_S, count_losses
from partial.members import EtcdMembers, Members
from partial.routine import EVENTS

PROGRAMS = os.path.join(support.ROOT, "build", "release")


def new_clients(bench, release):
    go, version = bench_sick_member.go_program(), release and released.version(release)
    members = (EtcdMembers if bench.system == "etcd" else Members)(
        bench_sick_member.private_network(), version.server if version else bench.binaries[bench.system], PROGRAMS)
    if version:
        members.quoralctl = version.ctl
    return Clients(members, go, bench_sick_member.TTL_S)


def measure_outage(bench, row, event, release):
    failed = collections.Counter()
    for case, count in outages.run_event(new_clients(bench, release), event).successes().items():
        failed["failed calls, endpoints: %s, deadline: %s" % case[:2]] += outages.COPIES - count
    bench.record(row, **dict(sorted(failed.items())))


def measure_routine(bench, row, event, release):
    environment = release and released_libraries(release)
    losses = count_losses(new_clients(bench, release), *event, environment, REQUEST_TIMEOUT_S)
    counts = collections.Counter(loss[:2] for loss in losses)
    bench.record(row, **{
        "%s, %s" % (kind, text): counts[kind, label]
        for label, text in (("one", "one endpoint"), ("all", "all endpoints")) for kind in KINDS})
    examples = {loss[:3]: loss.detail for loss in losses}
    for cell, count in sorted(collections.Counter(loss[:3] for loss in losses).items()):
        print("             %d %s, %s, %s: %.160s" % (count, *cell, examples[cell]), flush=True)


def run(bench):
    with_release = bench.system == "quorald" and bench.options.system == "both" and not bench.options.baseline
    rows = [("routine: " + name, measure_routine, event) for name, event in EVENTS.items()]
    rows += [("routine: outage: " + name, measure_outage, event) for name, event in outages.EVENTS.items()]
    for row, measure, event in rows:
        for release in [None] + [released.NEWEST] * with_release if bench.wanted(row) else []:
            try:
                with resources.scope():
                    measure(bench, row + (" (%s)" % release if release else ""), event, release)
            except pytest.skip.Exception as reason:
                print("    %-8s routine: skipped: %s" % (bench.column, reason), flush=True)
            except pytest.fail.Exception as error:
                bench.broken(row, error)
