"""Random legitimate operations on two unrelated clusters that share a network, and use the same names.

After each operation, both clusters accept writes and have lost none, and no member has reported a conflict or exited.
The seed fixes the choices, but not the timing.
"""

import collections
import itertools
import random

import pytest

from harness import membership, support
from harness.machines import MachineCluster

pytestmark = [pytest.mark.hunt, pytest.mark.long]
MACHINES_MAX = 6  # in one cluster
# The methods of Operator. Those that are listed twice are twice as likely.
OPERATIONS = "crash pause grow grow shrink add_replica stop_replica replace replace move move restore force update_join"


class Operator:
    """Each operation takes a cluster, and returns False if the guides do not allow it in that cluster's state."""

    def __init__(self, site, rng, clusters):
        self.site, self.rng, self.clusters = site, rng, clusters
        self.removed_names = collections.defaultdict(set)

    def some(self, machines):
        return self.rng.sample(machines, self.rng.randint(1, len(machines)))

    def free_node(self, cluster):
        """Prefers an address that was in use before. If clusters trust each other's members, a new member joins
        whichever its --join leads to. An address in one cluster's list is therefore kept from the other."""
        taken = {m.host for each in self.clusters for m in each.machines}
        taken.update(*(each.join for each in self.clusters if each is not cluster and each.keys == cluster.keys))
        free = [node for node in self.site.network.nodes if node.address not in taken]
        return self.rng.choice(free) if free and self.rng.random() < 0.8 else self.site.new_node()

    def add(self, cluster, node=None):
        """Starts a machine with the first free name, which an earlier machine may have had."""
        node = node or self.free_node(cluster)
        used = {m.label for m in cluster.machines}
        # A removed name needs `member add`, which refuses while a voter is down, or another member has the address.
        if not all(m.alive() for m in cluster.machines) or node.address in cluster.listed_addresses().values():
            used |= self.removed_names[cluster]
        name = next(name for name in map("db{}".format, itertools.count(1)) if name not in used)
        machine = cluster.add(name, node)
        if name in self.removed_names[cluster]:
            self.removed_names[cluster].remove(name)
            cluster.administer("member", "add", name, "--learner", "--peer-urls=" + machine.peer_url,
                               done="already exists")
        print("  new:", machine)
        return machine.start()

    def remove(self, cluster, machine, via):
        print("  removed:", machine)
        cluster.administer("member", "remove", "%x" % via.roster()[machine.label].ID, via=via, done="member not found")
        self.removed_names[cluster].add(machine.label)

    @staticmethod
    def update_join(cluster):
        """Lists three running machines, or one in a smaller cluster."""
        count = 3 if cluster.voter_target >= 3 else 1
        roster = cluster.machines[0].roster()
        cluster.set_founders(sorted(cluster.machines, key=lambda m: (roster[m.label].isLearner, m.label))[:count])
        print("  --join:", cluster.join)
        cluster.check()

    def keep_findable(self, cluster, leaving=None):
        """The list may be stale, as long as it leads a new machine to a running member."""
        if not set(cluster.founders()) - {leaving}:
            self.update_join(cluster)

    # ---- the operations ----

    def crash(self, cluster):
        victims = self.some(cluster.machines)
        print("  crashed:", victims)
        for machine in victims:
            self.rng.choice([machine.stop, machine.power_off, machine.shut_down])()
        for machine in victims:
            cluster.write_for(self.rng.choice([0, 0, 2, 7]), [m for m in cluster.machines if m.alive()])
            machine.start()

    def pause(self, cluster):
        paused = self.some(cluster.machines)
        print("  paused:", paused)
        for machine in paused:
            machine.pause()
        while paused:
            cluster.write_for(self.rng.choice([0, 2, 6, 12]), [m for m in cluster.machines if m not in paused])
            paused.pop().resume()

    def grow(self, cluster):
        if cluster.voter_target == 5:
            return False
        self.keep_findable(cluster)
        target = self.rng.choice([size for size in (3, 5) if size > cluster.voter_target])
        while len(cluster.machines) < target:
            self.add(cluster)
        cluster.set_voters(target)
        return True

    def shrink(self, cluster):
        """Up to a minority of the voters is frozen meanwhile, and wakes up after the others have restarted."""
        if cluster.voter_target == 1:
            return False
        frozen = self.rng.sample(cluster.machines, self.rng.randint(0, cluster.voter_target // 2))
        awake = [m for m in cluster.machines if m not in frozen]
        print("  paused:", frozen)
        for machine in frozen:
            machine.pause()
        cluster.write_for(6, awake)
        cluster.set_voters(self.rng.choice([size for size in (1, 3) if size < cluster.voter_target]), via=awake[0])

        def voters():
            names = [name for name, member in awake[0].roster().items() if not member.isLearner]
            return len(names) == cluster.voter_target and [m for m in cluster.machines if m.label in names]

        kept = support.wait_until("the leader has demoted the other voters", voters, interval=0.2)
        restarted = [m for m in kept if m in awake]
        leaving = [m for m in cluster.machines if m not in kept]
        for machine in leaving:
            self.remove(cluster, machine, via=restarted[0])
        for machine in restarted:
            machine.shut_down()
            machine.start()
        for machine in frozen:
            cluster.write_for(self.rng.choice([0, 1, 4]), restarted)
            machine.resume()
        for machine in leaving:
            membership.ends(machine, membership.REMOVED)
            cluster.retire(machine)
        return True

    def add_replica(self, cluster):
        if len(cluster.machines) == MACHINES_MAX:
            return False
        self.keep_findable(cluster)
        return self.add(cluster)

    def stop_replica(self, cluster):
        """It stays in the member list, while its name and its address are free for other machines."""
        roster = cluster.machines[0].roster()
        replicas = [m for m in cluster.machines if roster[m.label].isLearner and m not in cluster.founders()]
        if not replicas:
            return False
        replica = self.rng.choice(replicas)
        print("  stopped:", replica)
        cluster.retire(replica)
        return True

    def replace(self, cluster):
        if cluster.voter_target < 3:
            return False
        old = self.rng.choice(cluster.machines)
        self.keep_findable(cluster, old)
        cluster.retire(old)
        print("  lost:", old, "new:", cluster.add(old.label, self.free_node(cluster)).start())
        return True

    def move(self, cluster):
        """A machine reboots with another address. A new machine may get the old one meanwhile."""
        machine = self.rng.choice(cluster.machines)
        is_taken = cluster.voter_target >= 3 and len(cluster.machines) < MACHINES_MAX and self.rng.random() < 0.5
        if is_taken:
            self.keep_findable(cluster, machine)
        old_node = machine.node
        machine.power_off()
        machine.move_to(self.free_node(cluster))
        print("  moved from %s:" % old_node.address, machine)
        if is_taken:
            self.add(cluster, old_node)
            cluster.write_for(self.rng.choice([0, 4, 12]), [m for m in cluster.machines if m.alive()])
        machine.start()

    def restore(self, cluster):
        if len(cluster.founders()) < len(cluster.join):
            self.update_join(cluster)
        backup, target = cluster.back_up(), cluster.voter_target
        cluster.write_for(1)
        founder = self.rng.choice(cluster.founders())
        print("  restored:", founder)
        cluster.restore(backup, founder)
        for machine in self.rng.sample(cluster.machines, len(cluster.machines)):
            machine.start()
            cluster.write_for(self.rng.choice([0, 0, 3]), [machine])
        self.removed_names[cluster].clear()
        cluster.set_voters(target)

    def force(self, cluster):
        self.keep_findable(cluster)
        survivor = self.rng.choice(cluster.founders())
        print("  survivor:", survivor)
        survivor.keys()  # it has every acknowledged write
        survivor.shut_down()
        for machine in cluster.machines:
            machine.power_off()
        cluster.force(survivor)
        cluster.set_voters(cluster.voter_target, via=survivor)


@pytest.mark.parametrize("trust, uses_dns", [("two secrets", False), ("one secret", True), ("open", False)])
def test_legitimate_operations_never_cause_a_conflict(site, seed, scale, trust, uses_dns):
    keys = None if trust == "open" else site.new_secret()
    other_keys = site.new_secret() if trust == "two secrets" else keys
    clusters = [MachineCluster(site, "a", 1, keys, uses_dns).start().check(),
                MachineCluster(site, "b", 3, other_keys, uses_dns).start().check()]
    rng = random.Random("%d %s" % (seed, trust))
    operator, done = Operator(site, rng, clusters), collections.Counter()
    while done.total() < scale(10, hunt=40):
        cluster, name = rng.choice(clusters), rng.choice(OPERATIONS.split())
        print("%s: %s of %s with %d voters, --join %s"
              % (cluster.label, name, cluster.machines, cluster.voter_target, cluster.join), flush=True)
        if getattr(operator, name)(cluster) is not False:
            done[name] += 1
            for each in clusters:
                each.check()
    support.count(", ".join("%d %s" % (count, name) for name, count in done.most_common()))
