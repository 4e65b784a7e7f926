"""quoralctl refuses two variables that choose different things for one setting, and accepts two that agree."""

import os
import subprocess

import pytest

from harness import support

pytestmark = pytest.mark.xdist_group("conflicting_variables")


@pytest.fixture(scope="module")
def cluster(new_cluster):
    secured = new_cluster(secret=True, size=1)
    secured.create("app", "--readwrite=/app/")
    return secured


def run(program, cluster, line, variables):
    own = {**cluster.environment(), "QUORAL_ENDPOINTS": cluster.members[0].url}
    return subprocess.run([program, "--command-timeout=%ds" % support.PATIENCE_S, *line.split()], capture_output=True,
                          env={**os.environ, **own, **variables}, text=True, check=False,
                          timeout=2 * support.PATIENCE_S)


@pytest.mark.parametrize("prefix", ["ETCDCTL_", "QUORALCTL_"])
@pytest.mark.parametrize("name, line", [("ENDPOINTS", "put /app/a 1"), ("NATIVE_ENDPOINTS", "service list"),
                                        ("CREDENTIALS", "put /app/a 1")])
def test_variables_must_agree(build, cluster, directory, prefix, name, line):
    member, root, link = cluster.members[0], cluster.credentials("root"), directory + "/link"
    os.symlink(root, link)
    value, same, other = {
        "ENDPOINTS": (member.url, " %s, " % member.target, "unixs://%s/other" % directory),
        "NATIVE_ENDPOINTS": (member.native, member.native.removeprefix("tcp://"), "ipc://%s/other" % directory),
        "CREDENTIALS": (root, link, cluster.credentials("app"))}[name]
    for shared in (same, ""):
        done = run(build.ctl, cluster, line, {prefix + name: value, "QUORAL_" + name: shared})
        assert (done.returncode, done.stderr) == (0, "")
    os.symlink(build.ctl, directory + "/etcdctl")
    for program in (build.ctl, directory + "/etcdctl"):
        done = run(program, cluster, line, {prefix + name: value, "QUORAL_" + name: other})
        assert (done.returncode, done.stdout) == (1, "")
        assert "conflicting environment variables: %s%s and QUORAL_%s differ" % (prefix, name, name) in done.stderr


def test_only_the_commands_that_use_a_setting_check_it(build, cluster):
    variables = {"QUORALCTL_NATIVE_ENDPOINTS": "ipc://a", "QUORAL_NATIVE_ENDPOINTS": "ipc://b",
                 "QUORALCTL_WATCH_KEY": "a", "ETCDCTL_WATCH_KEY": "b"}
    assert run(build.ctl, cluster, "get a", variables).returncode == 0
    assert "QUORALCTL_WATCH_KEY and ETCDCTL_WATCH_KEY differ" in run(build.ctl, cluster, "watch", variables).stderr
