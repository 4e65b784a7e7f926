"""Three members of a released version become members of this one, one after the other, under load.

    upgrade_cluster.py --server build/release/quorald [--part behind|ahead|snapshots]

While some are old and some new, an old member leads (`behind`) or a new one (`ahead`), members that were upgraded go
back to the old version and serve on, and each version installs the other's snapshots. In `ahead` the new ones are told
to compact, to compare their stores and to keep a quota (upgrade_upkeep.py), and get users (upgrade_users.py). Writes
fail only at the member that is restarted, or when the leader changes; everything else is checked as in
cluster_faults.py.
"""

import argparse
import collections
import os
import random
import re
import shutil
import sys
import time
import urllib.request

from harness import released
from harness import support
from upgrade import upgrade_upkeep
from upgrade import upgrade_users
from harness.cluster_load import until
from harness.fault_world import World

END_S = 60  # for the end of a process
WRITES = 30  # through each member, before anything else happens
# What an old program says of data that it does not know.
ENDS = re.compile("is not one that this version can apply|the store's own records are malformed|"
                  "a record has unknown flags|raises the cluster's feature level above")
REFUSED = re.compile(rb'"refused a message from a peer".*its version has feature level [0-9] and the cluster [1-9]')

# What happened from `begin` to `end`: who was restarted (or None), and whether another leader came.
Phase = collections.namedtuple("Phase", "begin end member new_leader")


class Upgrade:
    """A world whose members change their version, and a protocol of what may have disturbed the writes when."""

    def __init__(self, world, traffic, old, flags):
        self.world, self.traffic, self.old = world, traffic, old
        self.flags = flags  # for members of this version alone
        self.phases = []
        self.mark = time.monotonic()
        self.term = world.term(world.leader())

    def phase(self, member=None):
        """Ends here."""
        now, term = time.monotonic(), self.world.term(self.world.leader())
        self.phases.append(Phase(self.mark, now, member, term != self.term))
        self.mark, self.term = now, term

    def progress(self):
        self.traffic.progress(self.traffic.by_member, WRITES)
        self.phase()

    def go_on_with(self, server, binary, backup=False):
        """The other program takes its place; one that goes back may do so because it crashes."""
        if binary == self.old:
            self.world.kill(server)
        else:
            server.terminate(END_S)
        if backup:
            shutil.copytree(server.data_dir, server.data_dir + ".old")
        others = self.world.of(self.world.servers(server))
        self.traffic.progress(others, WRITES)
        server.binary = binary
        server.extra = [flag for flag in server.extra if flag not in self.flags]
        server.extra += [] if binary == self.old else self.flags
        self.world.restart(server)
        self.phase(self.world.members[server])
        self.progress()

    def lead(self, server):
        if self.world.leader() is not server:
            self.world.lead(server)
            self.phase()
            self.progress()

    def check_failures(self):
        """A write that failed began when something disturbed it, or just before."""
        failed = 0
        for member, writer in self.traffic.by_member.items():
            for began in writer.began.values():
                failed += 1
                at = next((i for i, p in enumerate(self.phases) if p.begin <= began < p.end), len(self.phases) - 1)
                if not any(p.new_leader or p.member is member for p in self.phases[at:at + 2]):
                    support.fail("a write through %s failed without a reason, %.3f s after the beginning of %s" % (
                        member.name, began - self.phases[at].begin, self.phases[at]))
        return failed


def levels(server):
    """What this member knows, and what the cluster has agreed to use."""
    with urllib.request.urlopen(server.url + "/metrics", timeout=20) as page:
        found = dict(re.findall(r'^quoral_feature_level{of="(\w+)"} (\d+)$', page.read().decode(), re.M))
    return int(found["process"]), int(found["cluster"])


def agree_on_level(world):
    """All are upgraded: what they know is in force."""
    for server in world.servers():
        until("%s uses what all know" % server.label, lambda s=server: len(set(levels(s))) == 1)


def refuse_old(upgrade, server, old, new):
    """An old program that comes afterwards ends where its log says what it does not know; with its old data, as from a
    backup of the machine, it is not let in, and the others say why. They serve on, and a new program there, too."""
    others = upgrade.world.servers(server)
    agree_on_level(upgrade.world)
    server.terminate(END_S)
    server.binary = old
    server.start(wait=False)
    until("it ends", lambda: not server.alive())
    if not any(ENDS.search(line) for line in server.log_fatal()):
        support.fail("an old program does not say why it ends:\n" + server.tail())
    server.stop()
    os.rename(server.data_dir, server.data_dir + ".new")
    os.rename(server.data_dir + ".old", server.data_dir)
    server.start(wait=False)
    until("it is refused", lambda: any(REFUSED.search(other.log_since_start()) for other in others))
    upgrade.traffic.progress(upgrade.world.of(others), WRITES)
    if upgrade.world.members[server].serves():
        support.fail("%s serves with an old program" % server.label)
    server.kill()
    shutil.rmtree(server.data_dir)
    os.rename(server.data_dir + ".new", server.data_dir)
    server.binary = new
    upgrade.world.restart(server)
    upgrade.phase(upgrade.world.members[server])
    upgrade.progress()


def part_behind(upgrade, old, new):
    """An old member leads to the end."""
    leader = upgrade.world.leader()
    first, second = upgrade.world.servers(leader)
    for server, binary in (first, new), (first, old), (first, new), (second, new):
        upgrade.lead(leader)
        upgrade.go_on_with(server, binary)
    upgrade.go_on_with(leader, new, backup=True)
    refuse_old(upgrade, leader, old, new)


def part_ahead(upgrade, old, new):
    """A new member leads from the beginning on, and goes back with what it wrote as a new one. The last old one stays
    until all is checked: then history begins to end."""
    first, second, _ = upgrade.world.servers()
    upgrade.go_on_with(first, new)
    for server, binary in (second, new), (second, old), (first, old), (first, new), (second, new):
        upgrade.lead(first)
        upgrade.go_on_with(server, binary)
    upgrade.lead(first)


def finish_ahead(world, old, new):
    """The last one, under a load of its own. Returns the number of writes that failed."""
    with world.traffic() as traffic:
        upgrade = Upgrade(world, traffic, old, upgrade_upkeep.FLAGS)
        upgrade.progress()
        upgrade.go_on_with(world.servers()[2], new)
        agree_on_level(world)
        upgrade.progress()
    upgrade_upkeep.check_all(world, traffic)
    return upgrade.check_failures()


def part_snapshots(upgrade, old, new):
    """The leader's log is so short that who was away gets its store: a new member an old one's, and an old one a new
    one's."""
    first, second, third = upgrade.world.servers()
    for leader, server, binary in (third, first, new), (first, second, old), (first, second, new), (first, third, new):
        upgrade.lead(leader)
        upgrade.go_on_with(server, binary)
        if b"installs a snapshot" not in server.log_since_start():
            support.fail("%s has got no snapshot of %s: the test shows nothing" % (server.label, leader.label))


PARTS = {"behind": part_behind, "ahead": part_ahead, "snapshots": part_snapshots}
FLAGS = {"snapshots": ["--snapshot-catchup-entries=10"]}


def run(options, version, part, directory):
    old = argparse.Namespace(server=version.server, rng=options.rng)
    begins_upkeep = part == "ahead" and not version.has_upkeep
    with World(old, directory, extra=FLAGS.get(part, [])) as world:
        world.agreement.exchange(upgrade_users.WORD)
        with world.traffic() as traffic:
            upgrade = Upgrade(world, traffic, version.server, upgrade_upkeep.FLAGS if begins_upkeep else [])
            upgrade.progress()
            PARTS[part](upgrade, version.server, options.server)
            if part == "ahead" and not version.has_users:
                upgrade_users.check_mixed(options.server, world.of(world.servers()[:2]))
            if begins_upkeep:
                upgrade_upkeep.check_mixed(world, world.leader())
            elif part == "ahead":
                upgrade.go_on_with(world.servers()[2], options.server)
        if not begins_upkeep:
            agree_on_level(world)
        failed = upgrade.check_failures()
        world.verify(traffic)
        if begins_upkeep:
            failed += finish_ahead(world, version.server, options.server)
        if part == "ahead":
            world.observer.stop()  # its watches would end: they are nobody's
            upgrade_users.check_all(list(world.members.values()))
        support.count("upgrade of %s, %s: %d restarts, %d writes failed with them; %s" % (
            version.name, part, sum(p.member is not None for p in upgrade.phases), failed, world.observer.summary()))


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--part", choices=sorted(PARTS), action="append")
    parser.add_argument("--rounds", type=int, default=1)
    released.add_choice(parser)
    parser.add_argument("--seed", type=int, default=int(time.time()))
    options = support.parse(parser)
    options.rng = random.Random(options.seed)
    print("seed %d" % options.seed)
    for version in released.chosen(options):
        for part in list(options.part or PARTS) * options.rounds:
            begin = time.monotonic()
            directory = support.scratch("upgrade", in_memory=True)
            run(options, version, part, directory)
            shutil.rmtree(directory)
            print("%s: %.0f s" % (part, time.monotonic() - begin), flush=True)


if __name__ == "__main__":
    sys.exit(main())
