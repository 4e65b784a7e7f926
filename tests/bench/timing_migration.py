"""How long a client cannot write during the main example of docs/guides/migrating.md. Needs root and Go."""

import os
import statistics
import subprocess

from harness import netns, resources, support
from harness.fixtures import Build
from migration import test_guide as guide
from migration.site import Site


def pause_s(build: Build, go: str) -> float:
    with resources.scope():
        before = netns.here()
        resources.defer(os.close, before)
        resources.defer(support.system_call, "setns", before, netns.CLONE_NEWNET)
        site = Site(netns.Network(), build, support.scratch("migration"), bcrypt_cost=10)  # the default of both
        site.enable_auth()
        application = guide.start_application(go, site)
        guide.start_quoral(site)
        guide.migrate(site)
        seconds = guide.stop_writers(application, site, "quoralctl" + guide.AS_ROOT)
        assert application.end() == 0, application.text
        return seconds


def measure_migration(build: Build) -> dict[str, float]:
    """The longest gap between the writes of a clientv3 password client with a deadline of 2 s."""
    go = subprocess.check_output([os.path.join(support.ROOT, "tests", "reference", "frameworks", "build")], text=True)
    pauses = [pause_s(build, go.strip()) for _ in range(3)]
    return {"pause (s)": statistics.median(pauses), "worst of three (s)": max(pauses)}
