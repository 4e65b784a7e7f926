"""A small application keeps working on a secured cluster, through faults and the operations that the guides describe.

It has pushed configuration, an elected scheduler and a secured worker pool, each with C, threads and asyncio. One more
candidate for the scheduler uses the last released Python client. After each step, no process has exited, caches equal
the store, pools equal the live workers, and the guarded writes of two holders have never overlapped. The seed fixes the
choices, but not the timing.
"""

import random
import time

import pytest

from clusters.application import CONFIG, Application, native_endpoints
from clusters.test_random_operations import Operator
from harness import netns, support
from harness.client import rpc
from harness.machines import MachineCluster

pytestmark = [pytest.mark.hunt, pytest.mark.long]
# The methods of ApplicationOperator. The seed shuffles these groups, and adds some of EXTRA_STEPS.
STEPS = ["crash", "pause", "partition", "kill_processes", "suspend_processes", "compact", "force", "back_up",
         "move_all restore", "restore_keeping_revision", "restore_on_new_machines"]
EXTRA_STEPS = ["move", "replace", "add_replica", "partition", "restore", "restore_keeping_revision", "restore_older"]
OUTAGES = [1, 4, 9]  # in election timeouts: shorter than the application's TTL, about as long, and longer


class ConfiguredCluster(MachineCluster):
    """Changes the application's configuration along with each write, and so during every fault."""

    def write(self, machine):
        key = CONFIG + b"%d" % random.randrange(8)
        if random.random() < 0.3:
            response = machine.call("KV/DeleteRange", rpc.DeleteRangeRequest(key=key))
        else:
            response = machine.call("KV/Put", rpc.PutRequest(key=key, value=b"%d" % next(self.numbers)))
        return response is not None and super().write(machine)


class ApplicationOperator(Operator):
    """Adds the faults of the application's own machines, and the restores of docs/guides/backup.md."""

    def __init__(self, site, rng, cluster, application):
        super().__init__(site, rng, [cluster])
        self.application, self.backups = application, []

    def free_node(self, cluster):
        node = super().free_node(cluster)
        return self.site.new_node() if node in [each.node for each in self.application.processes] else node

    def split(self, side):
        """Cuts these members and processes off from all others. Only the test still reaches everyone."""
        print("  partitioned:", side)
        others = [each for each in self.clusters[0].machines + self.application.processes if each not in side]
        netns.cut([each.node for each in side], [each.node for each in others])

    def heal(self):
        for node in self.site.network.nodes:
            node.heal()

    def silence(self, processes):
        """Suspends or partitions the processes, and returns the function that ends this."""
        if self.rng.random() < 0.5:
            self.split(processes)
            return self.heal
        print("  suspended:", processes)
        for process in processes:
            process.pause()
        return lambda: [process.resume() for process in processes]

    # ---- faults ----

    def partition(self, cluster):
        self.split(self.some(cluster.machines[1:]) + self.some(self.application.processes))
        cluster.write_for(self.rng.choice(OUTAGES))
        self.heal()

    def kill_processes(self, cluster):
        victims = self.some(self.application.processes)
        print("  killed:", victims)
        for process in victims:
            process.kill()
        cluster.write_for(1)
        self.application.check()

    def suspend_processes(self, cluster):
        paused = self.some(self.application.processes)
        print("  suspended:", paused)
        for process in paused:
            process.pause()
        cluster.write_for(self.rng.choice(OUTAGES))
        for process in paused:
            process.resume()

    def compact(self, cluster):
        """Compacts changes that some processes have missed."""
        wake = self.silence(self.some(self.application.processes))
        cluster.write_for(self.rng.choice(OUTAGES))
        revision = cluster.machines[0].insist("KV/Range", rpc.RangeRequest(key=CONFIG)).header.revision
        cluster.administer("compact", str(revision), done="has been compacted")
        wake()

    def move_all(self, cluster):
        """Afterwards, the processes know the members only by learned endpoints."""
        for machine in cluster.machines:
            machine.power_off()
            machine.move_to(self.site.new_node())
            print("  moved:", machine)
            machine.start()
            cluster.check()
            self.application.check()

    # ---- new histories ----

    def force(self, cluster):
        """The revision may go back, and the tokens with it. A released client is not safe then."""
        self.application.released.kill()
        self.application.runs.token = 0
        super().force(cluster)

    def back_up(self, cluster):
        self.backups.append(cluster.back_up())
        self.application.read_runs()

    def start_empty_cluster(self, cluster):
        """New machines take the addresses, and serve for a while without the application's credentials."""
        for machine in list(cluster.machines):
            cluster.retire(machine)
            cluster.add(machine.label, machine.node)
        for machine in cluster.start().machines:
            assert machine.keys() == set()
        cluster.write_for(self.rng.choice(OUTAGES[1:]), [])

    def restore_last_backup(self, cluster, *flags, meanwhile=lambda: None):
        founder, old = self.rng.choice(cluster.founders()), self.application.released
        print("  restored:", founder, *flags)
        cluster.restore(self.backups.pop(), founder, *flags)
        meanwhile()
        if old.process and old.configured.isdisjoint(native_endpoints(cluster)):
            old.kill()  # up to 0.17, a client accepts a new cluster ID only at a configured endpoint
        cluster.start()

    def restore(self, cluster, keeps_revision=False, on_new_machines=False):
        """The backup has a holder that has lost the lock since, and has not heard of that."""
        application = self.application
        self.update_join(cluster)
        if keeps_revision:
            application.released.kill()  # it is safe only if the restore ends the locks
        candidates = application.running("scheduler")
        holder = self.rng.choice(candidates)
        application.promote(holder)
        self.back_up(cluster)
        wake = self.silence([holder])
        print("  next holder:", application.wait_for_leader([each for each in candidates if each is not holder]))
        cluster.write_for(1)
        application.read_runs()
        if keeps_revision:
            application.runs.token = 0
        if on_new_machines:
            self.start_empty_cluster(cluster)
        self.restore_last_backup(cluster, *["--keep-revision"] * keeps_revision, meanwhile=wake)

    def restore_keeping_revision(self, cluster):
        self.restore(cluster, keeps_revision=True, on_new_machines=self.rng.random() < 0.3)

    def restore_on_new_machines(self, cluster):
        self.restore(cluster, on_new_machines=True)

    def restore_older(self, cluster):
        """The backup may be from an earlier history, and have processes that no longer exist."""
        if self.backups:
            self.update_join(cluster)
            self.restore_last_backup(cluster)


def test_an_application_survives_faults_and_restores(site, seed, monkeypatch):
    for name in support.NATIVE_OFF:
        monkeypatch.delenv(name)
    rng = random.Random(seed)
    groups = STEPS + rng.sample(EXTRA_STEPS, 3)
    steps = " ".join(rng.sample(groups, len(groups))).split()
    print("--seed %d: %s" % (seed, " ".join(steps)))
    cluster = ConfiguredCluster(site, "a", 3, site.new_secret()).start().check()
    application = Application(cluster, rng)
    operator = ApplicationOperator(site, rng, cluster, application)
    application.start().check()
    for step in steps:
        print("%s %s of %s" % (time.strftime("%T"), step, cluster.machines), flush=True)
        getattr(operator, step)(cluster)
        cluster.check()
        application.start().check()
    support.count("%d steps, %d guarded writes in %d terms"
                  % (len(steps), len(application.runs.keys), len(application.runs.terms)))
