"""Other frameworks' services in `quoralctl service`. The keys are written by hand here."""

import json
import pathlib
import re
import urllib.request

import pytest

from harness.client import rpc
from harness.support import PATIENCE_S, wait_until
from services.world import World

FAST = "--native-progress-interval=100ms"
KRATOS = json.dumps({"id": "k", "name": "user", "version": "v1", "endpoints": ["http://10.0.0.3:80"]})
KRATOS_LINE = "k http://10.0.0.3:80 ready weight=100 version=v1 endpoint_http=http://10.0.0.3:80"
TEMPLATE = "{{#service user}}\n{{name}} {{ip}}:{{port}}\n{{/service}}\n"


def start_render(world, directory):
    """Returns the program, and a function that waits until the file has these lines."""
    template, output = pathlib.Path(directory, "template"), pathlib.Path(directory, "output")
    template.write_text(TEMPLATE)

    def expect(*lines):
        wait_until("the file has %s" % (lines,),
                   lambda: output.exists() and output.read_text().splitlines() == list(lines))

    return world.service("render", str(template), str(output), "--at-most-every=0s", "--settle=0s"), expect


def delete(world, key):
    world.call("KV/DeleteRange", rpc.DeleteRangeRequest(key=key.encode()))


@pytest.fixture
def world(build, new_cluster):
    return World(build, new_cluster(FAST, zeromq=True, size=1))


@pytest.mark.smoke
def test_running_commands_follow_the_setting(world, directory):
    ctl = world.ctl
    world.put("/services/user/own", '{"address":"10.0.0.1:80"}')
    world.put("user/7", "10.0.0.2:80")
    world.put("user/junk", "not an address")
    world.put("/microservices/user/k", KRATOS)
    world.put("/microservices/user-2/k", KRATOS)
    world.put("/microservices/junk/k", "{}")
    ctl("service", "layout", "add", "user", "go-zero")
    watcher = world.service("watch", "user")
    _, expect_file = start_render(world, directory)
    watcher.expect("^fresh")
    assert sorted(re.findall(r"^added (\S+)", watcher.text[:watcher.seen], re.M)) == ["7", "own"]
    expect_file("7 10.0.0.2:80", "own 10.0.0.1:80")

    assert "do not look like instances" in ctl.run("service", "layout", "add", "/microservices/", "go-zero").stderr
    assert ctl.run("service", "layout", "add", "/microservices/", "kratos").stderr == ""
    watcher.expect("^added %s$" % KRATOS_LINE)
    expect_file("7 10.0.0.2:80", "k 10.0.0.3:80", "own 10.0.0.1:80")
    assert ctl("service", "list") == "user-2\nuser\n"
    assert [row.get("layout") for row in world.service_json("list", "user")] == ["go-zero", "kratos", None]
    assert ctl("service", "render", directory + "/template", "-", "--once").count("\n") == 3
    for command in "drain", "deregister":
        done = ctl.run("service", command, "user", "k")
        assert done.returncode == 1 and "read-only" in done.stderr and "kratos" in done.stderr
    assert "does not exist" in ctl.run("service", "drain", "user", "junk").stderr

    # An instance under /services/ hides another with the same name.
    world.put("/services/user/7", '{"address":"10.0.0.9:80"}')
    watcher.expect("^changed 7 10.0.0.9:80 ")
    expect_file("7 10.0.0.9:80", "k 10.0.0.3:80", "own 10.0.0.1:80")
    delete(world, "/services/user/7")
    watcher.expect("^changed 7 10.0.0.2:80 ")
    delete(world, "/microservices/user/k")
    watcher.expect(r"^removed k .* \(left\)$")

    world.put("/service-layouts/user/sub/", "kratos")
    assert "overlaps" in ctl.run("service", "layout", "add", "/microservices/a", "kratos").stderr
    assert ctl("service", "layout", "list") == (
        '/microservices/ kratos\nuser/ go-zero\n'
        '"user/sub/" "kratos" (ignored: the prefix overlaps another prefix that has a layout)\n')
    assert world.service_json("layout", "list")[1] == {"prefix": "user/", "layout": "go-zero"}
    ctl("service", "layout", "remove", "user")
    assert "has no layout" in ctl.run("service", "layout", "remove", "user").stderr
    watcher.expect("^removed 7 10.0.0.2:80 gone weight=1$")
    expect_file("own 10.0.0.1:80")


def test_stored_control_characters_stay_text(world, directory):
    world.ctl("service", "layout", "add", "user", "endpoints")
    world.put("user/a", json.dumps({"Addr": "10.0.0.1:80\nremoved b", "Metadata": {"\x1b[2J": "\x9b1m"}}))
    world.put("user/b", json.dumps({"Addr": "10.0.0.2:80", "Metadata": {"note": 'a "b" \\ c'}}))
    world.put("/services/two\nlines/a", "{}")
    hostile = r'a "10.0.0.1:80\nremoved b" ready weight=1 "\x1b[2J"="\u009b1m"'
    assert world.ctl("service", "list", "user") == hostile + '\nb 10.0.0.2:80 ready weight=1 note=a "b" \\ c\n'
    assert world.ctl("service", "list") == '"two\\nlines"\nuser\n'
    world.service("watch", "user").expect("^added %s$" % re.escape(hostile))
    render, expect_file = start_render(world, directory)
    render.expect(r'^Warning: user/a is skipped: .*"10.0.0.1:80\\nremoved b"$')
    expect_file("b 10.0.0.2:80")
    world.put("/services/user/x\ny", '{"address":"10.0.0.3:80"}')
    render.expect(r'^Warning: user/"x\\ny" is skipped')
    assert world.ctl("service", "applied", "user") == '"x\\ny" follows no keys\n'


def test_a_denied_setting_is_read_again_only_after_permissions_change(build, new_cluster):
    world = World(build, new_cluster(FAST, "--bcrypt-cost=4", zeromq=True, size=1))
    world.put("user/7", "10.0.0.2:80")
    for words in ("service layout add user go-zero", "user add root:pw", "user add app:pw", "role add app",
                  "role grant-permission app read /services/ /services0", "user grant-role app app", "auth enable"):
        world.ctl(*words.split())

    def count(pattern):
        with urllib.request.urlopen(world.members.members[0].url + "/metrics", timeout=PATIENCE_S) as page:
            return sum(map(int, re.findall(r"^grpc_server_handled_total.*%s.* (\d+)$" % pattern,
                                           page.read().decode(), re.M)))

    watcher = world.service("watch", "user", "--user=app:pw")
    wait_until("the watcher has asked twice for the auth revision", lambda: count('"OK".*"AuthStatus"') >= 2)
    world.ctl("--user=root:pw", "role", "grant-permission", "app", "read", "", "--prefix")
    watcher.expect("^added 7 ")
    # It tries at the start, once it knows the revision, and after being stale, which a busy machine can cause.
    assert count('"PermissionDenied"') <= 2 + watcher.read().count("stale at")


def test_a_late_command_finds_the_same_suspects_as_a_running_one(world, directory):
    world.ctl("service", "layout", "add", "apps", "go-zero")
    watcher = world.service("watch", "user")
    watcher.expect("^fresh")

    def register():
        """Returns nothing if the lease has expired before the write."""
        lease = rpc.LeaseGrantResponse.FromString(world.call("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=1))).ID
        puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=b"10.0.0.2:80", lease=lease))
                for key in (b"apps/user/a", b"apps/user/b", b"apps/user/c", b"apps/other/d")]
        return world.call("KV/Txn", rpc.TxnRequest(success=puts))

    wait_until("the instances have registered", register)
    watcher.expect(r"^changed c 10.0.0.2:80 suspect weight=1 \(expired\)$")
    assert world.ctl("service", "list", "user") == "".join(name + " 10.0.0.2:80 suspect weight=1\n" for name in "abc")
    assert world.ctl("service", "list", "other") == ""


def test_users_see_only_what_they_may_read_across_a_restart(build, new_cluster, directory):
    members = new_cluster(FAST, zeromq=True, size=1, secured=["/services/"])
    world = World(build, members)
    world.put("/services/user/own", '{"address":"10.0.0.1:80"}')
    world.put("user/7", "10.0.0.2:80")
    world.put("/microservices/user/k", KRATOS)
    world.put("/microservices/secret/k", KRATOS)
    members.administer("service", "layout", "add", "user", "go-zero")
    members.administer("service", "layout", "add", "/microservices", "kratos")
    own = "own 10.0.0.1:80 ready weight=1\n"

    def as_app(*words):
        return members.ctl("service", *words, user="app")

    # Without permission on the setting, nothing has changed.
    narrow = world.service("watch", "user")
    narrow.expect("^added %sfresh" % own)
    assert as_app("list", "user") == (0, own) and as_app("list") == (0, "user\n")
    assert "does not exist" in as_app("drain", "user", "7")[1]
    assert re.search("needs permission to read /service-layouts/\n.*permission denied", as_app("layout", "list")[1])
    assert not any(word in narrow.read() for word in ("denied", "permission", "Warning"))
    members.members[0].wait_for_log("hid the services of Go frameworks", lambda line: line["user"] == "app")
    assert members.ctl("get", "user/7", user="app")[0] == 1
    members.members[0].wait_for_log("refused a call", lambda line: line.get("key") == "user/7")
    assert "/service-layouts/" not in str(members.members[0].log_entries("refused a call"))

    for prefix in "/service-layouts/", "user/":
        members.administer("role", "grant-permission", "app", "read", prefix, "--prefix")
    assert as_app("list", "user") == (0, "7 10.0.0.2:80 ready weight=1\n" + own) and as_app("list") == (0, "user\n")
    assert "permission denied" in as_app("layout", "remove", "user")[1]
    watcher = world.service("watch", "user")
    render, expect_file = start_render(world, directory)
    watcher.expect("^fresh")
    expect_file("7 10.0.0.2:80", "own 10.0.0.1:80")

    members.members[0].kill()
    watcher.expect("^stale")
    members.members[0].start()
    world.put("user/8", "10.0.0.4:80")
    watcher.expect("^added 8 ")
    expect_file("7 10.0.0.2:80", "8 10.0.0.4:80", "own 10.0.0.1:80")
    assert not re.search("^removed|^added k |denied", watcher.read(), re.M)

    members.administer("role", "revoke-permission", "app", "user/", "--prefix")
    watcher.expect("^removed 8 ")
    render.expect("^Warning: the permission to read user/ was lost")
    expect_file("own 10.0.0.1:80")
    members.administer("role", "grant-permission", "app", "read", "user/", "--prefix")
    expect_file("7 10.0.0.2:80", "8 10.0.0.4:80", "own 10.0.0.1:80")
