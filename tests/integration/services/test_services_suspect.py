"""A mistake does not empty a service: the agents of twenty instances are cut off at once, and all leases expire, while
the programs go on working. Clients go on finding them, also one that starts in the middle of it; who had drained or
been removed by hand before is never found again; and who registers again is ready at once. A successor
replaces the remaining suspects.

    services_suspect.py --server build/release/quorald --programs build/release
"""

import json
import shutil
import signal
import subprocess
import time
import urllib.request

from harness import support
from harness.native_cluster import NativeCluster
from harness.program import WAIT_S
from services.test_services import World, equal

TTL_S = 4  # all have to expire within one TTL, also if the leader stands still for a moment
INSTANCES = 20
GONE = ("drained", "deleted")
DELETED_TTL_S = 60  # its lease must not end before it is deleted
SHORT, SHORT_S = 3, 6  # so many instances are suspect for so long only
LONG_S = 280  # the others: longer than the test may take
LEAST = 200  # requests that are answered while all instances are suspect


class Fleet:
    """Programs that answer requests, each with an agent that registers it."""

    def __init__(self, world):
        self.world = world
        self.names = ["i%02d" % i for i in range(INSTANCES)]
        self.ports = dict(zip((*self.names, *GONE), support.free_ports(INSTANCES + len(GONE))))
        self.agents = {name: self.start(name) for name in self.ports}
        for name, agent in self.agents.items():
            agent.expect("^%s registered$" % name)
        self.watch = world.service("watch", "mass", "-w", "json")
        NativeCluster.wait("the watch knows all", lambda: all(self.told(name) for name in self.ports))
        self.client = self.new_client()

    def start(self, name):
        address = "127.0.0.1:%d" % self.ports[name]
        self.world.run(self.world.test_program("service_worker"), name, str(self.ports[name]))
        suspect_s = SHORT_S if name in self.names[:SHORT] else LONG_S
        return self.world.run("/bin/sh", "-c", 'exec "$@" 2>&1', "sh", self.world.ctl, "service", "register",
                              "--native-endpoints=" + self.world.members.native, "--name=mass", "--instance=" + name,
                              "--addr=" + address, "--ttl=%d" % (DELETED_TTL_S if name == "deleted" else TTL_S),
                              "--drain=100ms", "--suspect-for=%ds" % suspect_s)

    def new_client(self):
        return self.world.run(self.world.test_program("service_client"), self.world.members.native, "mass", "2")

    def counts(self, client):
        client.say("\n")
        return json.loads(client.expect("^{.*}$").group(0))

    def list(self):
        """As somebody sees it who asks now."""
        listed = subprocess.run([self.world.ctl, "service", "list", "mass", "-w", "json", "--native-endpoints=" +
                                 self.world.members.native], stdout=subprocess.PIPE, check=True, timeout=WAIT_S)
        return {instance["instance"]: instance["state"] for instance in json.loads(listed.stdout)}

    def wait(self, expected):
        NativeCluster.wait("the list is %s" % expected, lambda: self.list() == expected)

    def remove_some(self):
        """In each way that is meant to last."""
        for name in GONE:
            self.agents[name].signal(signal.SIGSTOP if name == "deleted" else signal.SIGTERM)
        self.world.service("deregister", "mass", "deleted").wait()
        self.wait({name: "ready" for name in self.names})

    def cut_off(self):
        for name in self.names:
            self.agents[name].signal(signal.SIGSTOP)
        NativeCluster.wait("all leases have expired", lambda: not self.world.keys(b"/services/mass/"))

    def told(self, name):
        """What `service watch` has said of it: events, states and reasons."""
        whole = self.watch.read().rpartition("\n")[0]
        lines = [json.loads(line) for line in whole.splitlines() if line.startswith("{")]
        return [(line["event"], line["state"], line.get("reason")) for line in lines if line.get("instance") == name]


def metric(member, name):
    with urllib.request.urlopen(member.url + "/metrics", timeout=WAIT_S) as page:
        return sum(float(line.split()[-1]) for line in page.read().decode().splitlines() if line.startswith(name))


def suspicions(world, fleet):
    fleet.remove_some()
    fleet.cut_off()
    since = time.monotonic()
    NativeCluster.wait("all are suspect", lambda: all(
        any(state == "suspect" for _, state, _ in fleet.told(name)) for name in fleet.names))
    newcomer = fleet.new_client()
    before = fleet.counts(fleet.client)["answered"]
    for client, least in ((fleet.client, before + LEAST), (newcomer, LEAST)):
        NativeCluster.wait("requests go on", lambda c=client, n=least: fleet.counts(c)["answered"] >= n)
        counts = fleet.counts(client)
        if sum(counts.values()) != counts["answered"]:
            support.fail("requests failed: %s" % counts)
    back = fleet.names[-1]
    fleet.agents[back].signal(signal.SIGCONT)
    fleet.wait({name: "ready" if name == back else "suspect" for name in fleet.names[SHORT:]})
    if time.monotonic() - since > LONG_S:
        support.fail("this machine is too slow to tell: the other suspicions may be over as well")
    # The watch and each member come to it by themselves, so they may be later than the list.
    for name, last in ((back, ("changed", "ready", None)), (fleet.names[0], ("removed", "suspect", "expired"))):
        NativeCluster.wait("the watch says %s of %s" % (last, name), lambda n=name, e=last: fleet.told(n)[-1] == e)
    equal([fleet.told(name)[-1][::2] for name in GONE],
          [("removed", "drained"), ("removed", "removed by hand")])
    NativeCluster.wait("the metrics tell of it", lambda: all(
        metric(member, "quoral_service_mass_expiries_total") for member in world.members.members))
    successor(world, fleet, back)
    return len(fleet.names)


def successor(world, fleet, back):
    """A new instance registers long before the suspects' own time is over."""
    world.service("register", "--name=mass", "--instance=new", "--addr=127.0.0.1:1", "--suspect-for=2m")
    fleet.wait({back: "ready", "new": "ready"})
    NativeCluster.wait("the watch drops them", lambda: fleet.told(fleet.names[SHORT])[-1][0] == "removed")
    new = subprocess.run([world.ctl, "get", "/services/mass/new", "--print-value-only", "--endpoints=" +
                          world.members.members[0].target], stdout=subprocess.PIPE, check=True, timeout=WAIT_S)
    equal(json.loads(new.stdout).get("suspect_ms"), 120000)  # explicit, although it is the default


def main():
    parser = support.arguments(__doc__.split("\n\n")[0])
    parser.add_argument("--programs", required=True, help="the build directory")
    options = support.parse(parser)
    directory = support.scratch("suspect", in_memory=True)
    with World(options, directory) as world:
        count = suspicions(world, Fleet(world))
    shutil.rmtree(directory)
    support.count("%d instances that expired at once, found by an old client and a new one" % count)


if __name__ == "__main__":
    main()
