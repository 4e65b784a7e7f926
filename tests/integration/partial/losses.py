"""Attaches every kind of client to a cluster, and counts what an event of routine.py costs them."""

import base64
import collections
import importlib.util
import signal
import subprocess
import time

from harness import program, support
from partial.clients import KEY, Recorded, Subscriber
from partial.members import EtcdMembers

FAILED, LOST, ENDED = KINDS = "failed requests", "lost locks", "ended watches"
REQUEST_TIMEOUT_S = 20  # longer than any event, so that a delay does not count as a failure

Loss = collections.namedtuple("Loss", "kind endpoints client detail")


class Group:
    """One client of each kind, all with the same endpoints. A worker's registration counts as a lock."""

    def __init__(self, clients, label, endpoints, library_environment):
        self.members, self.label, self.endpoints = clients.members, label, endpoints
        timeout = {"REQUEST_TIMEOUT_S": str(REQUEST_TIMEOUT_S)}
        self.writers = [Recorded("clientv3", [], [*clients.go_command("requests", endpoints), KEY, 10], **timeout)]
        self.watchers = [Recorded("clientv3", [], [*clients.go_command("streams", endpoints), endpoints[0].public_url,
                                                   "clientv3-" + label, clients.ttl_s])]
        targets = ",".join(member.public_url.removeprefix("https://") for member in endpoints)
        # Only the hunt and the benchmark install Patroni.
        for name in ["grpcio"] + ["Patroni"] * bool(importlib.util.find_spec("patroni")):
            command = [program.python_program("etcd_writer"), name, targets, self.members.tls, "Patroni-" + label]
            self.writers.append(Recorded(name, [], command, **timeout))
        if not isinstance(self.members, EtcdMembers):
            urls = ["tcp://%s:2381" % member.host for member in endpoints]
            for name, path in clients.library_programs().items():
                self.writers.append(Recorded(
                    name, [], [path, urls[0], "%s-%s" % (name, label), clients.ttl_s], QUORAL_LEARN_ENDPOINTS="false",
                    QUORAL_CREDENTIALS=str(self.members.credentials), QUORAL_NATIVE_ENDPOINTS=",".join(urls),
                    **timeout, **library_environment))
                self.watchers.append(self.writers[-1])
            self.watchers.append(Subscriber(self.members, endpoints, "/app/"))
        self.watch = self.ctl("watch", "watch", "/app/marker")
        self.lock = ["lock", "--ttl=%d" % clients.ttl_s, "/locks/quoralctl-" + label]
        self.holder = self.ctl("holder", *self.lock)
        support.wait_until("quoralctl holds the lock", self.holder.output.read_text)
        self.waiter, self.is_released = self.ctl("waiter", *self.lock), False

    def ctl(self, name, *words):
        path = self.members.directory / ("%s-%s.out" % (name, self.label))
        with open(path, "wb") as output:
            process = support.spawn(self.members.ctl_command(self.endpoints, *words), stdin=subprocess.DEVNULL,
                                    stdout=output)
        process.output = path
        return process

    def lagging(self, since):
        """Yields each client that has not worked since then, as the kind of loss, its name and its process."""
        for client in self.writers:
            if client.process.poll() is not None or not any(put.revision for put in client.records("put", since)):
                yield FAILED, client.name, client.process
        for client in self.watchers:
            if isinstance(client, Subscriber):
                if not client.records("changes", since):
                    yield ENDED, client.name, None
            elif client.process.poll() is not None or not client.records("watch", since):
                yield ENDED, client.name, client.process
        if str(since) not in self.watch.output.read_text():
            yield ENDED, "quoralctl", self.watch
        if self.is_released and not self.waiter.output.read_text():
            yield LOST, "quoralctl", self.waiter

    def errors(self, since):
        for client in {*self.writers, *self.watchers}:
            if isinstance(client, Recorded) and client.process.poll() is None:
                for kind, name in ((FAILED, "put"), (ENDED, "ended")):
                    yield from (Loss(kind, self.label, client.name, record.detail) for record in client.records(name)
                                if record.ended >= since and not record.revision)


def stuck_clients(groups, healthy, patience_s):
    """Waits until every client works or has exited, and returns those that do not work."""
    since = time.monotonic()
    while True:
        groups[0].members.insist(healthy, "put", "/app/marker", str(since))
        time.sleep(0.5)
        lagging = [Loss(kind, group.label, name, "exited" if process and process.poll() is not None else "hangs")
                   for group in groups for kind, name, process in group.lagging(since)]
        if all(loss.detail == "exited" for loss in lagging) or time.monotonic() > since + patience_s:
            return lagging


def held_keys(members, healthy):
    """Returns the owner and the create revision of each lock, registration and Patroni leader key."""
    found = set()
    for kv in members.insist(healthy, "get", "--prefix", "/")["kvs"]:
        parts = base64.b64decode(kv["key"]).decode().split("/")
        if parts[1] in ("locks", "services") or parts[-1] == "leader":
            found.add((parts[3 if parts[1] == "services" else 2], kv["create_revision"]))
    return found


def count_losses(clients, event, role, library_environment=None, patience_s=support.PATIENCE_S):
    """Starts the cluster and its clients, runs the event, and returns a list of Loss."""
    members = clients.members
    event.prepare(members)
    victim = members.start().wait_ready().in_role(role)
    healthy = members.others(victim)[0]
    event.when_ready(members)
    groups = [Group(clients, label, endpoints, library_environment or {})
              for label, endpoints in (("one", [victim]), ("all", [victim, *members.others(victim)]))]
    stuck = stuck_clients(groups, healthy, support.PATIENCE_S)
    assert not stuck, stuck
    support.wait_until("the waiters have queued",
                       lambda: members.insist(healthy, "get", "--prefix", "/locks/")["count"] == 2 * len(groups))
    held, began = held_keys(members, healthy), time.monotonic()

    event.inject(clients, victim)

    members.wait_ready()
    # A lease that is no longer renewed needs this time to expire, and a lost request to time out.
    unrenewed = "%x" % members.insist(healthy, "lease", "grant", str(clients.ttl_s))["ID"]
    support.wait_until("a lease without renewals expires", interval=0.5,
                       condition=lambda: members.insist(healthy, "lease", "timetolive", unrenewed)["ttl"] < 0)
    losses = [Loss(LOST, *reversed(owner.split("-")), "its key was deleted")
              for owner, _ in held - held_keys(members, healthy)]
    for group in groups:
        group.holder.send_signal(signal.SIGINT)
        group.is_released = True
    losses += stuck_clients(groups, healthy, patience_s)
    return losses + [loss for group in groups for loss in group.errors(began)]
