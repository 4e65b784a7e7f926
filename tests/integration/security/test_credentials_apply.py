"""`quoralctl credentials apply` makes a cluster match a list of programs, and touches nothing else."""

import itertools
import json
import pathlib
import shutil

import pytest

from harness.secret_cluster import read_credentials
from harness.support import wait_until

NUMBERS = itertools.count()
UNCHANGED = "No changes\n"


@pytest.fixture(scope="module")
def cluster(new_cluster):
    return new_cluster(size=1, secret=True)


class Site:
    """A list with its own name, and directories for two programs, which it writes as {a} and {b}."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.name = "list%d" % next(NUMBERS)
        self.naming = ["--name", self.name]
        self.a, self.b = self.name + "a", self.name + "b"
        for user in (self.a, self.b):
            self.file(user).parent.mkdir()

    def file(self, user):
        return pathlib.Path(self.cluster.keys, user, "quoral.creds")

    def apply(self, text, *flags, code=0):
        path = pathlib.Path(self.cluster.keys, self.name)
        path.write_text(text.format(a=self.a, b=self.b, keys=self.cluster.keys), "utf-8")
        result = self.cluster.ctl("credentials", "apply", path, "--dir", self.cluster.keys, *self.naming, *flags)
        assert result[0] == code, result[1]
        return result[1]

    def may(self, user, *words):
        return self.cluster.ctl(*words, user=user + "/quoral")[0] == 0

    def state(self):
        files = {path: path.read_bytes() for path in pathlib.Path(self.cluster.keys).glob("**/*.*")}
        return self.cluster.ctl("auth", "status"), files  # the status includes the auth revision


@pytest.fixture
def site(cluster):
    return Site(cluster)


def test_programs_are_added_narrowed_and_removed(site):
    other = Site(site.cluster)
    other.apply("{a} --read-all")
    site.cluster.create("bystander", "--read-all")
    for text in ("{a} --readwrite /x/ --read /x/ --read-all\n{b} --serve s --call s", "{a} --read /x/"):
        before = site.state()
        preview = site.apply(text, "--dry-run")
        assert site.state() == before
        assert site.apply(text) == preview.replace("Would make", "Made")
        after = site.state()
        assert site.apply(text) == UNCHANGED and site.state() == after != before
        assert before[1].items() <= after[1].items()
        assert site.may(site.a, "get", "/x/1")
        assert [site.may(site.a, "put", "/x/1", "v"), site.may(site.a, "get", "/y"),
                site.may(site.b, "get", "/services/s/1")] == ["{b}" in text] * 3
    assert other.may(other.a, "get", "k") and site.cluster.ctl("get", "k", user="bystander")[0] == 0

    site.cluster.administer("user", "grant-role", site.a, "root")
    site.apply("{a} --read /x/")
    assert not site.may(site.a, "get", "/y")


@pytest.mark.parametrize("line, message", [
    (None, "the list is empty"),
    ("{b} --reed /x/", "line 2: unknown flag"),
    ("{b} --read /x", "write /x/, or '/x*'"),
    ("unmounted --read /x/", "mount the volume"),
    ("{b} --read /x/ -o b.creds", "absolute path"),
    ("root --read /x/ -o {keys}/new.creds", "did not create it"),
    ("{b} --read /x/ -o {keys}/root.creds", "belongs to a user"),
    ("{b} --read /x/ -o {keys}/cluster.secret", "never overwritten"),
    ("{b} --read /x/ -o {keys}/notes.txt", "not a Quoral credentials file"),
    ("{b} --read /x/ -o {keys}/{b}/../{a}/quoral.creds", "would share"),
])
def test_mistake_changes_nothing(site, line, message):
    pathlib.Path(site.cluster.keys, "notes.txt").write_text("keep", "utf-8")
    site.apply("{a} --read /x/")
    before = site.state()
    assert message in site.apply("{a} --read /y/\n" + line if line else "# nothing\n", code=128)
    assert site.state() == before


def test_unusable_files_are_replaced(site):
    text, file = "{a} --read /a/\n{b} --read /b/", site.file(site.a)
    site.apply(text)
    for damage in (file.unlink, lambda: file.write_bytes(file.read_bytes()[:500]),
                   lambda: shutil.copy(site.file(site.b), file),
                   lambda: site.cluster.administer("credentials", "revoke", site.a)):
        damage()
        assert site.apply(text).endswith("Made 1 change\n")
        assert site.may(site.a, "get", "/a/1") and file.stat().st_mode & 0o777 == 0o600
    flags = ["--world-readable", "--advertise-endpoints=localhost:1", "--advertise-native-endpoints=localhost:2"]
    site.apply(text, *flags)
    assert file.stat().st_mode & 0o777 == 0o644 and read_credentials(file)["endpoints"] == ["localhost:1"]
    assert site.apply(text, *flags) == UNCHANGED


def test_files_are_renewed_before_they_expire(site):
    file = site.file(site.a)
    site.apply("{a} --read /a/ --expires 1h")
    for lifetime, expected in (("2h", UNCHANGED), ("4h", "renew")):  # as if only one hour of these were left
        file.write_text(json.dumps(dict(read_credentials(file), lifetime=lifetime)), "utf-8")
        assert expected in site.apply("{a} --read /a/ --expires " + lifetime)
    assert "outdated" in site.apply("{a} --read /a/ --expires 2s")
    wait_until("the expired credential is removed", lambda: "expired" in site.apply("{a} --read /a/"), interval=0.5)
    assert site.may(site.a, "get", "/a/1")


def test_interrupted_run_is_finished_but_a_reused_name_is_left_alone(site):
    for user in (site.a, site.b):
        site.cluster.administer("role", "add", "apply/%s/%s" % (site.name, user))
    site.cluster.administer("user", "add", site.a, "--no-password")
    site.cluster.create(site.b, "--read-all")
    site.apply("{a} --read /a/")
    assert site.may(site.a, "get", "/a/1") and site.cluster.ctl("get", "k", user=site.b)[0] == 0


def test_program_without_its_role_is_skipped(site):
    role, text = "apply/%s/%s" % (site.name, site.a), "{a} --read /a/\n{b} --read /b/"
    assert "skipping" not in site.apply("{a} --read /a/")
    site.cluster.administer("user", "revoke-role", site.a, role)
    assert site.apply(text).count("lacks the role " + role) == 1
    assert site.may(site.b, "get", "/b/1") and not site.may(site.a, "get", "/a/1")
    assert "Warning" not in site.cluster.ctl("credentials", "revoke", site.a)[1]
    before = site.state()
    assert site.apply(text).endswith(UNCHANGED) and site.state() == before
    assert "keeping the user" in site.apply("{b} --read /b/", "--dry-run")
    site.cluster.administer("user", "grant-role", site.a, role)
    assert "skipping" not in site.apply(text) and site.may(site.a, "get", "/a/1")


def test_commands_that_the_list_undoes_say_so(site):
    def warns(*words):
        code, printed = site.cluster.ctl(*words)
        assert code == 0, printed
        # The newest credential may belong to a copy of the list, in which case the listed file stays as it is.
        return "If its listed file no longer works" in printed and "delete its line" in printed

    for lifetime in "3h", "2h", "1h":
        site.apply("{a} --read /a/ --expires " + lifetime)
    ids = [line.split()[1] for line in site.cluster.ctl("credentials", "list", site.a)[1].splitlines()]
    assert not warns("credentials", "revoke", site.a, ids[0])  # the end of a rotation
    assert warns("credentials", "revoke", site.a, ids[2])
    site.cluster.create(site.b, "--read-all")
    for command in ("credentials", "revoke"), ("user", "delete"):
        assert warns(*command, site.a) and not warns(*command, site.b)


def test_link_in_a_programs_directory_is_not_followed(site):
    notes = pathlib.Path(site.cluster.keys, site.name + ".txt")
    notes.write_text("keep", "utf-8")
    site.file(site.a).symlink_to(notes)
    before = site.state()
    assert "symbolic link" in site.apply("{a} --read /a/", "--world-readable", code=128)
    assert site.state() == before


def test_second_unnamed_list_does_not_delete_the_first(cluster):
    first, second = Site(cluster), Site(cluster)
    first.naming = second.naming = []
    first.apply("{a} --read /a/")
    assert "--name" in second.apply("{a} --read /a/", code=128)
    assert first.may(first.a, "get", "/a/1")
    assert "delete the user" in first.apply("{b} --read /a/ -o {keys}/{a}/quoral.creds")  # a rename
    assert "delete the user" in second.apply("{a} --read /a/", "--name=default")
    second.file(second.a).unlink()
    second.apply("{a} --read /a/\n{b} --read /b/")
    for user in (second.a, second.b):
        cluster.administer("user", "delete", user)
    first.apply("{a} --read /a/")


def test_unnamed_lists_that_share_a_program_keep_each_others_users(new_cluster):
    site = Site(new_cluster(size=1, secret=True))
    site.naming = []
    first = "{a} --read /a/\n{b} --read /b/"
    shared, other = "{a} --read /a/ -o {keys}/second.creds\n", "other --read /c/ -o {keys}/other.creds"
    site.apply(shared)
    site.apply(first)  # deletes nothing, so it may be the same list after the loss of a file
    for _ in "with an older file", "without a file":
        before = site.state()
        assert "--name" in site.apply(shared + other, code=128)
        assert site.state() == before
        pathlib.Path(site.cluster.keys, "second.creds").unlink(missing_ok=True)

    # The first list can still replace a program after a renewal, and when the cluster no longer knows its files.
    replaced = "{a} --read /a/\n" + other
    for lifetime in "3h", "1h", "2h":
        site.apply("{b} --read /b/\n{a} --read /a/ --expires " + lifetime)
        assert "delete the user" in site.apply(replaced)
    site.apply(first)
    site.cluster.administer("credentials", "revoke", site.a)
    assert "delete the user" in site.apply(replaced)

    site.file(site.a).unlink()  # as in a CI job, or a copy that has fewer programs
    assert "would delete users" in site.apply("{a} --read /a/", code=128)
    assert "other: delete the user" in site.apply("{a} --read /a/", "--name=default")


def test_copy_of_an_unnamed_list_is_refused_but_edits_are_not(new_cluster):
    site = Site(new_cluster(size=1, secret=True))
    site.naming = []
    original = "{a} --readwrite /prod/\n{b} --call prod.resize"
    site.apply(original)
    before = site.state()
    for rights in "--readwrite /dev/", "--read /prod/", "--readwrite-all":
        for flags in [], ["--dry-run"]:
            printed = site.apply("new --read /new/ -o {keys}/new.creds\n{b} --call prod.resize\n"
                                 "{a} %s -o {keys}/copy.creds" % rights, *flags, code=128)
            assert 'such as "%s"' % site.a in printed and "its own --name" in printed
    assert site.state() == before
    assert "edit the user's line" in site.cluster.ctl("credentials", "create", site.a, "--read=/dev/", "-o-")[1]
    assert site.apply("{a} --readwrite /prod/ -o {keys}/second.creds\n{b} --call prod.resize").endswith("1 change\n")

    def edit(*flags, code=0):
        site.apply("{a} --read /new/ --expires 1h\n{b} --call new", "--dry-run", *flags, code=code)

    edit()
    site.file(site.a).unlink()  # a lost volume
    edit()
    # After a restore, the cluster knows a program's older credential, but not the one in its file.
    site.apply(original)
    newest = site.cluster.ctl("credentials", "list", site.a)[1].splitlines()[-1].split()[1]
    site.cluster.administer("credentials", "revoke", site.a, newest)
    site.file(site.b).unlink()
    edit()
    site.file(site.a).unlink()  # as in a CI job
    edit(code=128)
    edit("--name=default")
    for user in site.a, site.b:
        site.cluster.administer("credentials", "revoke", user)  # as after a leak, or with a new secret
    edit()


def test_prefix_without_a_separator_is_kept_but_not_granted(site):
    assert "grant readwrite /app*" in site.apply("{a} --readwrite /app*")
    assert site.apply("{a} --readwrite /app") == UNCHANGED
    site.apply("{a} --read /app --read /more/\n{b} --read /b/")
    assert site.may(site.a, "get", "/apple") and not site.may(site.a, "put", "/apple", "v")
    for line in "{a} --readwrite /app", "{a} --read /app --read /more/x", "{a} --read /app\n{b} --read /app":
        assert "for any continuation" in site.apply(line, code=128)


def test_star_in_a_service_name_is_refused(site):
    assert "not a wildcard in --call" in site.apply("{a} --serve s\n{b} --call dev.*", code=128)
    site.apply("{a} --serve s --read /a*b/ # not *")
    for flag, is_refused in ("--serve=dev.*", True), ("--call=a,*", True), ("--call=a,b", False):
        path = pathlib.Path(site.cluster.keys, "star%d.creds" % next(NUMBERS))
        code, printed = site.cluster.ctl("credentials", "create", path.stem, flag, "-o", path)
        assert (code, "not a wildcard" in printed) == (128 if is_refused else 0, is_refused)
        assert path.exists() != is_refused


def test_password_user_with_a_deleted_programs_name_is_left_alone(site):
    text = "{a} --read /a/\n{b} --read /b/"
    site.apply(text)
    for user in (site.a, site.b):
        site.cluster.administer("user", "delete", user)
    site.cluster.administer("user", "add", site.b + ":password")
    assert "skipping" in site.apply(text) and "apply/" not in site.cluster.ctl("user", "get", site.b)[1]
    preview = site.apply("{a} --read /a/", "--dry-run")
    assert site.apply("{a} --read /a/") == preview.replace("Would make", "Made")
    assert site.may(site.a, "get", "/a/1") and site.cluster.ctl("user", "get", site.b)[0] == 0
