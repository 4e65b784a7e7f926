"""quoralctl and the reference's etcdctl print the same, against the reference etcd and against the server under test.

The scenarios are in ctl_scenarios.py, the comparison is compare_ctl.py.
"""

import pytest

from cli import compare_ctl, ctl_scenarios
from harness import stores, support
from harness.client import Client

SCENARIOS = dict(ctl_scenarios.scenarios())
# Their output describes the server itself. test_etcdctl.py covers the other commands against etcd.
ALWAYS_WITH_ETCD = ("member", "endpoint")

pytestmark = pytest.mark.xdist_group("quoralctl")


def start(new_member, binary):
    server = new_member("--bcrypt-cost=4", *stores.QUICK_START, binary=binary, start=False)
    # For `endpoint --cluster`, which goes where the member list says.
    server.extra.append("--advertise-client-urls=" + server.url)
    stores.wait_for_storage_version(server.start())
    compare_ctl.advance(Client(server))
    return server


@pytest.fixture(scope="module")
def shared(build, new_member, etcd):
    return {"quorald": start(new_member, build.server), "etcd": start(new_member, etcd)}


@pytest.mark.parametrize("of, name", [
    pytest.param(of, name, id=of + "-" + name.replace(" ", "_"),
                 marks=[pytest.mark.hunt] * (of == "etcd" and name not in ALWAYS_WITH_ETCD))
    for of in ("quorald", "etcd") for name in SCENARIOS])
def test_same_output_as_etcdctl(build, new_member, shared, etcdctl, of, name):
    # A failure of this one may leave authentication enabled.
    server = start(new_member, shared[of].binary) if name == "users" else shared[of]
    if of == "quorald":
        server.wait_for_log("feature level has risen")
    scenario = [step for step in SCENARIOS[name] if of == "etcd" or not step.get("hunt")]
    client, dead = Client(server), "127.0.0.1:%d" % support.free_ports(1)[0]
    tools = [compare_ctl.Tool(path, server.target) for path in (build.ctl, etcdctl)]
    results = compare_ctl.run_both(
        tools, lambda tool: compare_ctl.Run(tool, compare_ctl.empty_store(client), dead), scenario)
    compare_ctl.compare(scenario, *results, of == "quorald")
    assert server.alive()
