"""Destroys every machine under load, and restores the cluster from an encrypted S3 bucket, as the guide says."""

import collections
import concurrent.futures
import datetime
import os
import pathlib
import random
import re
import shlex
import shutil
import signal
import threading
import time

import grpc
import pytest

from backup import continuous_guide as guide
from harness import manual, resources, stores, support
from harness.client import Client, rpc
from harness.program import Program
from harness.secret_cluster import CredentialCalls

# A restore with `flags` must reach one of `revisions`, and have the users and leases of that time.
Moment = collections.namedtuple("Moment", "flags revisions users leases revoked")


def connect(cluster, member):
    return Client(member, CredentialCalls(member.target, cluster.credentials("root")))


def lease_ids(client):
    return {lease.ID for lease in client.call("Lease/LeaseLeases", rpc.LeaseLeasesRequest()).leases}


class Load:
    """Writes a random history through each member."""

    def __init__(self, cluster, seed):
        self.stopped = threading.Event()
        self.is_paused = False
        self.histories = [stores.History(member, "%s %s" % (seed, member.label)) for member in cluster.members]
        for history, member in zip(self.histories, cluster.members):
            history.client = connect(cluster, member)
        resources.defer(self.stopped.set)
        self.results = concurrent.futures.ThreadPoolExecutor().map(self.write, self.histories)

    def write(self, history):
        while not self.stopped.wait(0.01):
            try:
                if not self.is_paused:
                    history.step()
            except grpc.RpcError:
                pass  # members are killed; advance() fails if a writer makes no progress

    def advance(self, revisions):
        goal = max(history.revision for history in self.histories) + revisions
        support.wait_until("every writer makes progress", lambda: all(each.revision > goal for each in self.histories))


class Site:
    """A cluster, its backup machine and its bucket."""

    def __init__(self, build, cluster, s3, seed):
        self.cluster = cluster
        self.shell = manual.Newcomer(build.programs)
        self.shell.environment.update(cluster.environment(), QUORAL_ENDPOINTS=",".join(m.url for m in cluster.members))
        url = Program(s3, guide.BUCKET, "127.0.0.1:0").expect("(http.*)\n")[1]
        for block in guide.blocks("Prepare", url, "machine"):
            self.shell.run("set -e\n" + block)
        shutil.copy(self.shell.environment["RCLONE_CONFIG"], "rclone.conf")
        self.follower = self.follow()
        self.load = Load(cluster, seed)
        self.revoked = set()
        self.lease = None

    def ctl(self, arguments):
        return self.shell.run("quoralctl " + arguments)

    def follow(self):
        command, = guide.blocks("Run without systemd", root="machine")
        # With its own process namespace, killing the follower also kills its upload, as a power failure does.
        follower = self.shell.start(
            "unshare --pid --kill-child env QUORAL_CREDENTIALS=backup.creds %s --interval=2s" % command)
        follower.expect("started")
        return follower

    def wait_for_upload(self):
        """Pauses the load meanwhile, so that the uploads catch up even on a slow machine."""
        self.load.is_paused = True
        guide.wait_for_upload(self.ctl)
        self.load.is_paused = False
        self.load.advance(10)

    def kill_follower(self):
        self.follower.signal(signal.SIGKILL)
        self.follower.wait()
        os.set_blocking(self.follower.process.stdout.fileno(), True)
        print(self.follower.read())  # returns once all of its processes have exited

    def restart_follower(self, meanwhile):
        self.kill_follower()
        meanwhile()
        self.follower = self.follow()

    def restart_leader(self, meanwhile):
        leader = self.cluster.leader()
        leader.kill()
        self.cluster.leader()
        leader.start()
        meanwhile()

    def new_moment(self, number):
        """Replaces a user and a lease. Returns a later moment, which is alternately a time and a revision."""
        client = connect(self.cluster, self.cluster.leader())
        self.ctl("credentials create user%d --read key/" % number)
        if self.lease:
            self.ctl("user delete user%d" % (number - 1))
            client.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=self.lease))
            self.revoked.add(self.lease)
        self.lease = client.grant(9000)
        changed = client.put("leased/%d" % number, lease=self.lease)
        state = self.ctl("user list"), lease_ids(client), set(self.revoked)
        self.wait_for_upload()
        # Users and leases are exact only as of the preceding file.
        chain = max(pathlib.Path("machine").glob("**/chain-*"))
        support.wait_until("that chain has them", lambda: int(max(chain.glob("0*")).name.split("-")[1]) >= changed)
        before = client.put("marker", "before")
        at = time.time() + 0.002
        support.wait_until("the moment has passed", lambda: time.time() > at + 0.002)
        after = client.put("marker", "after")
        if number % 2:
            return Moment("--at %d" % before, [before], *state)
        text = datetime.datetime.fromtimestamp(at, datetime.timezone.utc).isoformat(timespec="milliseconds")
        return Moment("--at " + text, range(before, after), *state)

    def restore(self, flags, founders):
        for member in self.cluster.members:
            if os.path.exists(member.data_dir):
                self.cluster.wipe(member)
            member.extra = [flag for flag in member.extra if not flag.startswith("--join=")]
            member.extra.append("--join=" + ",".join("%s=%s" % (each.label, each.peer_url) for each in founders))
        self.shell.run("rm -rf backups; mv %s backups" % shlex.quote("download" + flags))
        command = guide.blocks("Restore a cluster")[1].replace('--at "$at"', flags)
        self.shell.run("%s %s" % (command, shlex.join(founders[0].command()[1:])))
        for member in founders:
            member.start(wait=False)
        for member in founders:
            member.wait_ready(support.PATIENCE_S)


@pytest.mark.parametrize("rounds", [1, pytest.param(6, marks=[pytest.mark.hunt, pytest.mark.long])])
def test_destroyed_cluster_is_restored_from_the_bucket(s3, network, build, new_cluster, directory, seed, rounds):
    os.chdir(directory)
    chance = random.Random(seed)
    cluster = new_cluster(secret=True, join=True)
    site = Site(build, cluster, s3, seed)
    load = site.load
    faults = [site.restart_leader, site.restart_follower] * rounds
    chance.shuffle(faults)
    moments = []
    for fault in faults:
        moments.append(site.new_moment(len(moments)))
        fault(lambda: load.advance(chance.randrange(20, 100)))
    acknowledged = max(history.revision for history in load.histories)
    site.wait_for_upload()
    moments.append(moments[-1]._replace(flags="", revisions=range(acknowledged, 1 << 62)))
    load.advance(chance.randrange(100))
    for member in cluster.members:
        member.kill()
    site.kill_follower()
    load.stopped.set()
    shutil.rmtree("machine")

    # Only the old disks know which unanswered writes were applied, so read the expected keys before wiping them.
    original = connect(cluster, cluster.start().leader())
    list(load.results)
    expected = []
    for moment in moments:
        listed = site.shell.run("unset RCLONE_CONFIG\n" + guide.download(moment.flags[len("--at "):] or "latest"))
        os.rename("backups", "download" + moment.flags)
        revision = int(re.search(r"revision (\d+)", listed)[1])
        assert revision in moment.revisions
        expected.append(original.range("", prefix=True, revision=revision).kvs)
    site.shell.run("rclone --config rclone.conf copy s3:%s raw && grep -r 'quoral increment' download* && "
                   "! grep -r 'quoral increment' raw" % guide.BUCKET)

    for moment, kvs in zip(moments, expected):
        founders = chance.sample(cluster.members, 1 if moment.flags else 3)  # one founder starts much faster
        site.restore(moment.flags, founders)
        for member in founders:
            client = connect(cluster, member)
            assert client.range("", prefix=True).kvs == kvs
        leases = lease_ids(client)
        assert moment.leases | {kv.lease for kv in kvs if kv.lease} <= leases and not moment.revoked & leases
        assert site.ctl("user list") == moment.users
        site.ctl("--credentials %s.creds get --keys-only key/0" % moment.users.split()[-1])
