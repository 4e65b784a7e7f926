"""Commands and the overview report a --join that no longer protects the cluster (docs/guides/cluster.md)."""

import pytest

from harness import membership
from harness.client import Ctl
from harness.cluster import BRISK
from harness.support import wait_until


def setting(*members):
    return '"join: %s"' % ",".join("%s=%s" % (m.label, m.peer_url.split("//")[1]) for m in members)


def warning(ctl, *words):
    done = ctl.run(*words)
    assert done.returncode == 0 and "--join" not in done.stdout, done.stderr
    return done.stderr


def test_removing_a_founder_warns_with_the_list_to_use(build, new_cluster):
    cluster = new_cluster(membership.NOT_STRICT, join=True)
    spare, extra = cluster.add("spare"), cluster.add("extra", "--replica")
    leader = cluster.leader()
    lost, kept = (member for member in cluster.members[:3] if member is not leader)
    ctl = Ctl(build.ctl, leader, kept, spare)
    assert warning(ctl, "member", "voters", "3") == ""
    assert warning(ctl, "member", "remove", extra.label) == ""
    assert "--join" not in ctl("endpoint", "overview")

    line = setting(*sorted((leader, kept, spare), key=lambda member: member.label))
    assert line in warning(ctl, "member", "remove", "%x" % cluster.id_of(lost))
    wait_until("the overview reports all three members in one line", lambda: any(
        line in text and text.split(":")[0].count(",") == 2 for text in ctl("endpoint", "overview").splitlines()))
    assert ctl("endpoint", "overview").count("not a member") == 1
    ctl("endpoint", "health")


@pytest.mark.hunt
@pytest.mark.parametrize("has_other_endpoints", [False, True])
def test_a_founder_that_removes_itself_warns_too(build, new_cluster, has_other_endpoints):
    cluster = new_cluster(membership.NOT_STRICT, join=True)
    follower = next(member for member in cluster.members if member is not cluster.leader())
    ctl = Ctl(build.ctl, *(cluster.members if has_other_endpoints else [follower]))
    assert "--join lists" in warning(ctl, "member", "remove", "%x" % cluster.id_of(follower))


@pytest.mark.hunt
def test_only_the_members_with_the_old_list_report_it(build, new_cluster):
    """The new founder could be the old entry under another address, until the others have asked for its list."""
    cluster = new_cluster(join=True, timing=BRISK)
    old, *others = cluster.members
    membership.kill(cluster, old)
    new = cluster.new_server("moved")
    new.label = old.label
    cluster.founders = cluster.founders.replace(old.peer_url, new.peer_url)
    new.extra += cluster.joining_flags(new)
    new.start()

    def reporting():
        lines = Ctl(build.ctl, new)("endpoint", "overview").splitlines()
        return [sorted(text.split(":")[0].split(", ")) for text in lines if setting(new, *others) in text]

    wait_until("m1 and m2 report their list", lambda: reporting() == [["m1", "m2"]], interval=0.5)
