"""Running clients in both languages meet a restore, a forced recovery, or the empty cluster before a restore."""

import shutil
import signal

import pytest

from backup.test_quorald_restore import run
from harness.client import Ctl
from harness.cluster import BRISK
from harness.support import equal
from services.pool_programs import Launcher
from services.test_secured_workers import SecuredService, wait_for_result
from services.world import World
from zeromq.test_learned_endpoints import Clients

NEW_HISTORY = "^the cluster was restored or replaced"


def test_caches_reload_after_a_forced_recovery_that_has_overtaken_them(build, new_cluster, directory):
    cluster = new_cluster(join=True, zeromq=True, size=1, timing=BRISK)
    member, = cluster.members
    ctl = Ctl(build.ctl, member)
    ctl("put", "/other", "")
    member.terminate()
    shutil.copytree(member.data_dir, directory + "/old")
    member.start()
    ctl("put", "/app/lost", "")
    clients = Clients(build, cluster, member)
    for program in clients.programs:
        program.signal(signal.SIGSTOP)
    cluster.wipe(member)
    shutil.copytree(directory + "/old", member.data_dir)
    member.extra.append("--force-new-cluster")
    member.start()
    for _ in range(10):  # more revisions than were lost
        ctl("put", "/other", "")
    for program in clients.programs:
        program.signal(signal.SIGCONT)
    clients.expect(NEW_HISTORY)
    clients.expect(r"^change \d+ /app/lost\n")


@pytest.mark.hunt
def test_clients_find_a_restored_cluster_at_learned_endpoints(build, new_cluster, directory):
    cluster = new_cluster(join=True, zeromq=True, timing=BRISK)
    configured, *others = cluster.members
    clients = Clients(build, cluster, configured)
    clients.wait_for_endpoints([member.native for member in cluster.members])
    Ctl(build.ctl, cluster.leader())("snapshot", "save", directory + "/backup.db")
    for member in cluster.members:
        member.pause()  # so that the clients do not register again in the old cluster
    cluster.stop()
    run(others[0], "restore", directory + "/backup.db")
    run(others[1], "reset")
    for member in others:
        member.start(wait=False)
    clients.expect(NEW_HISTORY)
    Ctl(build.ctl, others[0])("put", "/app/restored", "")
    clients.expect(r"^change \d+ /app/restored\n")


@pytest.mark.hunt
@pytest.mark.parametrize("kind", ["c", "python", "asyncio"])
def test_secured_worker_outlives_the_empty_cluster_but_not_a_revocation(build, new_cluster, directory, kind):
    cluster = new_cluster(size=1, secret=True, join=True, timing=BRISK)
    member, = cluster.members
    service = SecuredService(Launcher(World(build, cluster)), kind, kind)
    caller = service.caller()
    worker = caller.reach(service.secured_worker())
    cluster.administer("snapshot", "save", directory + "/backup.db")

    cluster.disconnect()
    cluster.wipe(member)
    member.start()
    worker.program.expect("needs a valid credential with --serve .* so the worker retries")
    wait_for_result(caller, "ok hello")

    member.terminate()
    run(member, "restore", directory + "/backup.db")
    member.start()
    newcomer = service.caller(service.user("--call"), secure=1)  # only a list from the restored cluster has it
    wait_for_result(newcomer, "ok hello")
    assert "ok hello" in caller.request("hello")
    equal(worker.program.read().count("so the worker retries"), 1, "number of warnings")

    service.revoke(service.server)
    assert worker.program.wait() != 0
