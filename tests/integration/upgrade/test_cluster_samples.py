"""The stored clusters of released versions open in this one, with their secrets, credentials files and backups."""

import pathlib
import re
import subprocess

import pytest

from harness import cluster_samples, contents, released, stores, support
from harness.client import Client
from harness.cluster_samples import RECIPES, SECURED, WITH_INCREMENTS, Follower, client_of
from harness.secret_cluster import CredentialCalls, read_credentials

pytestmark = pytest.mark.usefixtures("network")
FLOOR = released.LEVELS[released.OLDEST_LIVE]


class Sample:
    def __init__(self, name, directory):
        self.recipe, self.top = RECIPES[name], pathlib.Path(directory)
        stored = released.extract(name, directory)
        self.expected, self.epoch = stored["contents"], stored["backup epoch"]

    def cluster(self, binary, size=3):
        return cluster_samples.new_cluster(self.recipe.is_secured, binary, self.top, size=size)

    def keys(self):
        return contents.key_values(self.expected["keys"][str(self.expected["revision"])])

    def verify(self, cluster, members, without=()):
        level, compacted, revision = map(self.expected.get, ("level", "compacted", "revision"))
        for member in members:
            found = cluster_samples.describe(cluster, member, level, compacted, revision)
            for name in self.expected.keys() - set(without):
                assert found[name] == self.expected[name], "%s: %s" % (member.label, name)

    def verify_whole(self, cluster, quoral, without=()):
        self.verify(cluster, cluster.members, without)
        if self.recipe.is_secured:
            verify_logins(cluster, quoral)
        elif "auth" in self.expected:
            verify_passwords(cluster.members[-1])
        contents.verify_writable(client_of(cluster, cluster.members[-1]), self.expected["revision"])


@pytest.fixture
def sample(name, directory):
    return Sample(name, directory)


def verify_passwords(member):
    client = Client(member)
    contents.call_auth(client, "AuthEnable")
    for user in "alice", "root":
        contents.log_in(client, user)
        assert client.get("key/last") == b"v"
    contents.call_auth(client, "AuthDisable")


def has_expired(path):
    return subprocess.run(["openssl", "x509", "-checkend", "3600"], input=read_credentials(path)["certificate"],
                          text=True, stdout=subprocess.DEVNULL, check=False).returncode != 0


def verify_logins(cluster, quoral):
    """Each file works over TLS and CURVE. Those of `credentials create` also supply the endpoints."""
    def get(key, *flags):
        done = subprocess.run([cluster.programs + "/quoralctl", "get", key, "--print-value-only", *flags,
                               "--dial-timeout=%ds" % support.PATIENCE_S, "--command-timeout=%ds" % support.PATIENCE_S],
                              capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    keys, first = pathlib.Path(cluster.keys), cluster.members[0]
    app = "--credentials=%s/app.creds" % keys
    assert get("key/last", app) == "v\n" and "permission denied" in get("large", app)
    assert get("key/last", "--endpoints=" + first.url, "--cacert=%s/exported/ca.crt" % keys,
               "--cert=%s/exported/client.crt" % keys, "--key=%s/exported/client.key" % keys) == "v\n"
    with quoral.Client(credentials=str(keys / "app.creds"), timeout=support.PATIENCE_S) as client:
        assert client.get("key/last").value == b"v"
    revoked = Client(first, CredentialCalls(first.target, keys / "revoked.creds"))
    assert contents.refusal(revoked.get, "key/last")[0] == "UNAUTHENTICATED"
    if not has_expired(keys / "root.creds"):  # `quoralutl init` gives it ten years
        assert get("key/last", "--credentials=%s/root.creds" % keys, "--endpoints=" + first.url) == "v\n"


def wait_for_level(cluster, lowest):
    support.wait_until("all members have level %d" % lowest,
                       lambda: all(member.level() >= lowest for member in cluster.members), interval=0.1)


def absent_is_new(sample):
    """A founder that starts for the first time publishes its name and URLs."""
    return ["members"] if sample.recipe.absent else []


@pytest.mark.parametrize("name", RECIPES)
def test_all_members_are_stopped_and_start_with_this_version(build, sample, quoral):
    cluster = sample.cluster(build.server).start()
    wait_for_level(cluster, FLOOR + 1)
    sample.verify(cluster, cluster.members, absent_is_new(sample))
    cluster.stop()  # the second start finds whatever the first one has migrated
    cluster.start()
    if sample.recipe.is_secured:
        assert cluster_samples.backup_epoch(cluster) == sample.epoch
    sample.verify_whole(cluster, quoral, absent_is_new(sample))


@pytest.mark.parametrize("name", [
    pytest.param(name, marks=[] if recipe.version == cluster_samples.SINCE_SECRET else [pytest.mark.hunt])
    for name, recipe in RECIPES.items()])
def test_members_start_with_0_24_0_and_are_then_upgraded_one_by_one(build, sample, quoral):
    cluster = sample.cluster(released.version(released.OLDEST_LIVE).server).start()
    wait_for_level(cluster, FLOOR)
    for member in cluster.members:
        assert member.terminate()[0] == 0
        member.binary = build.server
        member.start()
        cluster.agree_on(cluster.leader())
        sample.verify(cluster, [member], absent_is_new(sample))
    wait_for_level(cluster, FLOOR + 1)
    cluster.programs = build.programs
    sample.verify_whole(cluster, quoral, absent_is_new(sample))


@pytest.mark.parametrize("name", SECURED)
def test_each_backup_is_restored_on_a_new_machine_with_the_stored_secret(build, name, sample, quoral):
    cluster = sample.cluster(build.server, size=1)
    member, = cluster.members
    scheduled = max(sample.top.glob("scheduled/*.db"), key=lambda path: path.name.split("-")[1])  # MEMBER-TIME.db
    backups = {sample.top / "snapshot.db": sample.epoch, scheduled: sample.epoch}
    if name in WITH_INCREMENTS:
        backups[sample.top / "bucket"] = 1  # a restore from a continuous backup expects it to continue
    for backup, epoch in backups.items():
        cluster.wipe(member)
        member.run("restore", "--keep-revision", str(backup))
        assert cluster_samples.backup_epoch(cluster.start()) == epoch
        sample.verify_whole(cluster, quoral, without=["members", "details"])  # a restore keeps neither


@pytest.mark.parametrize("name", [SECURED[0], *(pytest.param(name, marks=pytest.mark.hunt) for name in SECURED[1:])])
def test_a_restore_that_the_release_has_begun_is_completed(build, sample, quoral):
    cluster = sample.cluster(build.server)
    first, *others = cluster.members
    first.data_dir = str(sample.top / "restored")
    for member in others:
        member.run("reset")
    for member in cluster.start().members:
        assert list(client_of(cluster, member).range("", prefix=True).kvs) == sample.keys()
    verify_logins(cluster, quoral)


@pytest.mark.parametrize("name", WITH_INCREMENTS)
def test_a_continuous_backup_is_continued_and_keeps_its_past(build, sample):
    cluster = sample.cluster(build.server).start()
    client, old = client_of(cluster, cluster.members[0]), sample.expected["revision"]
    follower = Follower(cluster, "--keep=1000000h")
    follower.program.expect("continuing")
    new = client.put("new")
    follower.wait_for(new)
    follower.stop()
    live, saved = (re.findall(".* root .* PUT .*", cluster.ctl("log", "txn/1", *flags)[1])
                   for flags in ([], ["--from=%s" % follower.bucket]))
    assert live and live == saved, "the times and authors differ"
    for at in old, new:
        restored = stores.quorald_from(build, str(follower.bucket), str(sample.top), "at-%d" % at, "--at=%d" % at,
                                       "--disable-auth")
        assert Client(restored).range("", prefix=True).kvs == client.range("", prefix=True, revision=at).kvs
