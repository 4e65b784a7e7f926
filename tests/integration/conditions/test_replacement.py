"""A damaged member replaces itself under all conditions at once, and is killed while it receives the data."""

import importlib
import os

import pytest

from clusters import repair
from conditions.clients import Writer
from conditions.deployment import CONDITIONS, Deployment
from conditions.workload import Runner
from harness import resources, support


@pytest.mark.hunt
@pytest.mark.isolated
@pytest.mark.usefixtures("network")
def test_replacement_under_all_conditions(build, new_cluster, monkeypatch):
    if build.sanitizers:
        pytest.skip("a sanitizer needs more memory than the limit allows")
    monkeypatch.syspath_prepend(os.path.join(support.ROOT, "client", "python", "src"))
    quoral = importlib.import_module("quoral")
    deployment = Deployment(build, new_cluster, frozenset(CONDITIONS), join=True).start()
    cluster = deployment.cluster
    client = quoral.Client(cluster.native, support.PATIENCE_S, credentials=deployment.credentials())
    resources.defer(client.close)
    writer, runner = Writer(quoral, client, deployment, "/app/load/"), Runner(deployment.members, restarts=True)
    server = cluster.leader()
    former_id = cluster.id_of(server)

    with runner.running([writer.workload()]):
        runner.await_progress("before the damage")
        server.terminate()
        repair.corrupt_log(server)
        server.start(wait=False).wait_for_log(repair.SET_ASIDE)
        server.wait_for_log("a snapshot is being received")
        server.kill()
        assert not server.log_entries("ready to serve")
        runner.await_progress("while the new member is down")
        cluster.disconnect()
        server.start(timeout=10 * support.PATIENCE_S)  # it first receives a snapshot of 300 MB
        cluster.wait_for_voters("m0", "m1", "m2")
        runner.await_progress("after the replacement")

    assert cluster.id_of(server) != former_id and not cluster.replicas()
    writer.assert_stored()
    deployment.assert_members_agree()
    deployment.assert_secured()
    deployment.link.assert_was_saturated()
    deployment.assert_memory_is_tight()
