"""Stored samples of three-member clusters: each member's data directory, the secret, credentials files and backups.

A data directory records its members' addresses, so these clusters have fixed ports and need the fixture `network`.
"""

import collections
import json
import pathlib
import random
import shutil
import signal
import subprocess

from harness import contents, native_client, released, resources, support
from harness.client import Client, Ctl
from harness.native_cluster import NativeCluster
from harness.program import Program
from harness.secret_cluster import CredentialCalls, SecretCluster, curve_keys

# A secured cluster has --secret and --join, and an open one has --initial-cluster. `absent` founders have never run.
Recipe = collections.namedtuple("Recipe", "version level is_secured flags absent", defaults=[(), 0])

SINCE_SECRET, SINCE_INCREMENTS, SINCE_EPOCHS = "0.15.0", "0.20.0", "0.21.0"
RECIPES = {
    released.OLDEST + "-cluster": Recipe(released.OLDEST, 0, False),
    "0.24.0-held": Recipe("0.24.0", 6, False, ["--max-feature-level=6"]),
    "0.24.0-absent": Recipe("0.24.0", 0, False, absent=1),
    **{name + "-cluster": Recipe(name, released.LEVELS[name], True) for name in released.NAMES
       if name in (SINCE_SECRET, SINCE_INCREMENTS, SINCE_EPOCHS) or released.is_since(name, released.OLDEST_LIVE)},
}
SECURED = [name for name, recipe in RECIPES.items() if recipe.is_secured]
WITH_INCREMENTS = [name for name in SECURED if released.is_since(RECIPES[name].version, SINCE_INCREMENTS)]
LIFETIME = "--expires=30000d"  # a sample must outlast the default of ten years


class Member(support.Server):
    def __init__(self, binary, data_dir, label):
        super().__init__(binary, data_dir, label=label)
        self.client_port = 12379 + 10 * int(label[1:])
        self.peer_port = self.client_port + 1

    def enable_zeromq(self):
        self.native, self.publish = ("tcp://%s:%d" % (self.host, self.client_port + offset) for offset in (2, 3))
        self.extra += ["--listen-native-urls=" + self.native, "--listen-publish-urls=" + self.publish]
        return self

    def level(self):
        return self.metric('quoral_feature_level{of="cluster"}')

    def run(self, *words):
        """Runs `quorald restore` or `quorald reset` with the member's flags."""
        subprocess.run([*self.command(), *words], env=self.environment(), check=True)


class Secured(SecretCluster):
    """It keeps a secret that exists. The test's own calls use the secret, because root.creds expires much sooner."""

    def init(self):
        if not pathlib.Path(self.secret).exists():
            super().init()
        native_client.default_curve = curve_keys(self.secret)
        resources.defer(setattr, native_client, "default_curve", None)

    def new_server(self, name):
        server = super().new_server(name)
        server.metrics_url = "http://%s:%d" % (server.host, server.client_port + 4)
        server.extra.append("--listen-metrics-urls=" + server.metrics_url)
        return server

    def credentials(self, user):
        return self.secret if user == "root" else super().credentials(user)


def new_cluster(is_secured, binary, directory, timing=None, size=3):
    """Returns the members m0, m1 and m2, which have not started."""
    kind = Secured if is_secured else NativeCluster
    return kind(binary, str(directory), size, timing, make=Member, join=is_secured)


def client_of(cluster, member):
    return Client(member, CredentialCalls(member.target, cluster.secret) if isinstance(cluster, Secured) else None)


def backup_epoch(cluster):
    code, output = cluster.ctl("endpoint", "overview", "-wjson")
    assert code == 0, output
    return max(member.get("backup_epoch", 0) for member in json.loads(output)["members"])


def describe(cluster, member, level, compacted, revision=None):
    """Like contents.describe, but the same for every member."""
    found = contents.describe(client_of(cluster, member), level, compacted, revision)
    del found["members"][1]
    if level >= contents.LEVEL_DETAILS:
        found["details"] = [each for each in contents.details(member, compacted) if each[0] <= found["revision"]]
    return found


class Follower:
    """`quoralctl backup follow` with the directory `copies`, which it uploads to the directory `bucket`."""

    def __init__(self, cluster, *flags):
        top = pathlib.Path(cluster.directory)
        self.bucket = top / "bucket"
        upload = 'cd %s; install -D "$FILE" part$$; mkdir -p "bucket/${NAME%%/*}"; mv part$$ "bucket/$NAME"' % top
        self.program = Program("sh", "-c", 'exec "$@" 2>&1', "follower", cluster.programs + "/quoralctl", "backup",
                               "follow", str(top / "copies"), "--endpoints=" + cluster.members[0].url,
                               "--interval=100ms", "--upload=" + upload, *flags, **cluster.environment())

    def wait_for(self, revision):
        support.wait_until("%d is uploaded" % revision, lambda: list(self.bucket.glob("*/*/*-%d-*" % revision)))

    def stop(self):
        self.program.signal(signal.SIGTERM)
        assert self.program.wait() == 0


# ---- writing ----


def start_expecting_a_backup(cluster):
    """Members expect a continuous backup after it has run for an hour, or at once after a restore from it."""
    top = pathlib.Path(cluster.directory)
    follower = Follower(cluster)
    follower.wait_for(client_of(cluster, cluster.members[0]).put("before the restore"))
    follower.stop()
    cluster.stop()
    for member in cluster.members:
        member.run(*(["restore", str(follower.bucket)] if member is cluster.members[0] else ["reset"]))
    for path in top / "copies", follower.bucket, *top.glob("m?/before-*"):
        shutil.rmtree(path)
    cluster.start()
    support.wait_until("a backup is expected", lambda: backup_epoch(cluster) == 1)


def add_credentials(cluster):
    cluster.create("app", "--readwrite=key/", "--serve=resize", "--call=resize", LIFETIME)
    cluster.administer("credentials", "export", cluster.credentials("app"), cluster.keys + "/exported")
    cluster.create("revoked", "--readwrite=key/", LIFETIME)
    cluster.administer("credentials", "revoke", "revoked")


def save_backups(cluster):
    """Saves a snapshot, and waits for a scheduled backup with the same contents."""
    top, first = pathlib.Path(cluster.directory), cluster.members[0]
    Ctl(cluster.programs + "/quoralctl", first)("--credentials=" + cluster.secret, "snapshot", "save",
                                                str(top / "snapshot.db"))
    for _ in range(2):  # the first new backup may have begun before the last write
        before = set(top.glob("scheduled/*.db"))
        support.wait_until("a scheduled backup", lambda: set(top.glob("scheduled/*.db")) - before)


def write(recipe, binary, directory):
    """Has this server write a sample into `directory`, and returns its description.

    m0/ m1/ m2/  the data directories after SIGKILL. If all three ran, m2 lacks the last changes.

    A secured cluster also leaves:

    keys/        cluster.secret, root.creds, app.creds, revoked.creds, and exported/ with the files of app
    snapshot.db  and scheduled/, with the same contents as the cluster
    restored/    the data directory of m0 after `quorald restore snapshot.db`, before its first start
    bucket/      a continuous backup, if the version can make one, and its follower's directory copies/
    """
    rng, cluster = random.Random(1), new_cluster(recipe.is_secured, binary, directory)
    del cluster.members[3 - recipe.absent:]
    first = cluster.members[0]
    for member in cluster.members:
        member.extra += ["--snapshot-count=100", *recipe.flags]
        if recipe.level >= contents.LEVEL_USERS:
            member.extra.append("--bcrypt-cost=4")
    if recipe.is_secured:
        pathlib.Path(directory, "scheduled").mkdir()
        first.extra += ["--backup-dir=%s/scheduled" % directory, "--backup-interval=1s", "--backup-keep=1"]
    cluster.start()
    if recipe.level > 0:
        support.wait_until("the level has risen", lambda: first.level() == recipe.level)
    has_epoch = recipe.is_secured and released.is_since(recipe.version, SINCE_EPOCHS)
    if has_epoch:
        start_expecting_a_backup(cluster)

    client = client_of(cluster, first)
    has_passwords = recipe.level >= contents.LEVEL_USERS and not recipe.is_secured
    compacted = contents.write_history(client, has_passwords, rng)
    has_increments = recipe.is_secured and released.is_since(recipe.version, SINCE_INCREMENTS)
    if has_increments:
        follower = Follower(cluster)
        follower.wait_for(client.range("x").header.revision)
    if recipe.is_secured:
        add_credentials(cluster)
    cluster.lead(first)
    for member in cluster.members[2:]:
        member.kill()
    contents.write_changes(client, has_passwords, rng, 3)
    revision = client.put("key/last")
    if has_increments:
        follower.wait_for(revision)
        follower.stop()
    if recipe.is_secured:
        save_backups(cluster)
    description = describe(cluster, first, recipe.level, compacted)
    cluster.stop()
    if recipe.is_secured:
        first.data_dir = directory + "/restored"
        first.run("restore", directory + "/snapshot.db")
    return {"contents": description, "backup epoch": int(has_epoch)}
