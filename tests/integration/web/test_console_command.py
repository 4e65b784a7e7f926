"""`quoralctl console` (docs/guides/monitoring.md#the-web-console)."""

import http.client
import json
import os
import pathlib
import re
import signal
import socket
import subprocess
import urllib.parse
import urllib.request
from typing import Any

import pytest

from deployment import docker_engine
from harness import support
from harness.browser import Browser
from harness.cluster import BRISK
from harness.program import Program
from harness.secret_cluster import SecretCluster
from partial import faults
from partial.members import Members
from web.gateway import fetch, get, put, to64


class Proxy(Program):
    """A running command. The functions of web.gateway accept it in place of a member."""

    def __init__(self, *command: str, **environment: str) -> None:
        super().__init__(*command, **environment)
        self.link = self.expect(r"^http://127\.0\.0\.1:\d+/[0-9a-f]{32}/$")[0]
        self.url = self.link[:-1]
        self.parts = urllib.parse.urlsplit(self.link)

    def user(self) -> str:
        try:
            status, _, text = fetch(self, "/console/session")
        except OSError:
            return ""
        return str(json.loads(text)["user"]) if status == 200 else ""

    def peak_kib(self) -> int:
        return int(pathlib.Path("/proc/%d/status" % self.process.pid).read_text().split("VmHWM:")[1].split()[0])


def command(build: Any, members: list[Any], *flags: str) -> list[str]:
    return [os.path.join(build.programs, "quoralctl"), "console", "--command-timeout=%ds" % support.PATIENCE_S,
            "--endpoints=" + ",".join(member.url for member in members), *flags]


def start(build: Any, cluster: SecretCluster, *flags: str, user: str = "root") -> Proxy:
    return Proxy(*command(build, cluster.members, "--credentials=" + cluster.credentials(user), *flags))


def failure(words: list[str]) -> str:
    done = subprocess.run(words, capture_output=True, text=True, check=False, timeout=2 * support.PATIENCE_S)
    assert done.returncode != 0 and not done.stdout
    return done.stderr


def edit(page: Browser, value: str) -> None:
    page.press("Edit")
    page.write("Value", value)
    page.press("Save")
    page.see("Saved.")


@pytest.fixture
def single(build: Any, directory: str) -> Any:
    return SecretCluster(build.server, directory, 1, BRISK, join=True).start()


@pytest.mark.hunt
def test_the_hint_for_the_leaders_console_works(network: Any, build: Any, directory: str) -> None:
    cluster = SecretCluster(build.server, directory, 2, join=True).start()
    page, credentials = Browser(), "--credentials=" + cluster.credentials("root")
    leader = cluster.leader()
    page.open(Proxy(*command(build, [one for one in cluster.members if one is not leader], credentials)).link)
    page.see("quoralctl console --endpoints=" + leader.url)
    assert not page.driver.find_elements("css selector", "a[href^=https]")
    page.open(Proxy(*command(build, [leader], credentials)).link)
    page.see("Make leader")


def test_a_browser_keeps_working_through_failover_and_rotation(network: Any, build: Any, directory: str) -> None:
    cluster = SecretCluster(build.server, directory, 3, join=True).start()
    cluster.create("app", "--readwrite=/app/")
    cluster.administer("put", "/app/note", "first")
    proxy = start(build, cluster, user="app")
    page = Browser()
    page.open(proxy.link + "#/keys//app/note")
    page.see("first")
    edit(page, "edited")
    assert "edited" in cluster.ctl("get", "/app/note")[1]
    assert page.fetch("v3/kv/put", {"key": to64("/other")})[0] == 403
    assert not page.driver.get_cookies()

    page.open(proxy.link + "#/live//app/")

    def see_event(value: str) -> None:
        """The put is repeated, because it may fail in an election or precede the stream."""
        page.wait(value, lambda: cluster.ctl("put", "/app/note", value) and value in page.text())

    see_event("streamed")
    for member in cluster.members:
        member.terminate()
        see_event("without " + member.label)
        member.start()
    old = re.findall(r"\b[0-9a-f]{8,}\b", cluster.ctl("credentials", "list", "app")[1])[0]
    cluster.create("app", "--replace")
    cluster.administer("credentials", "revoke", "app", old)
    see_event("rotated")
    assert not page.errors()


def test_only_the_link_grants_access(build: Any, single: SecretCluster) -> None:
    proxy, other = start(build, single), start(build, single)
    body = json.dumps({"key": to64("key"), "value": to64("value")})

    def status(path: str, headers: dict[str, str]) -> int:
        connection = http.client.HTTPConnection(proxy.parts.netloc, timeout=support.PATIENCE_S)
        connection.request("POST", path, body, headers)
        with connection.getresponse() as response:
            assert proxy.parts.path not in response.read().decode() and not response.getheader("Set-Cookie")
            return response.status

    for prefix in ("/", other.parts.path, proxy.parts.path[:-2] + "/"):
        assert status(prefix + "v3/kv/put", {}) == 403
    for headers in ({"Origin": "http://127.0.0.1:1"}, {"Sec-Fetch-Site": "same-site"},
                    {"Host": "stranger.test", "Origin": "http://stranger.test"}):
        assert status(proxy.parts.path + "v3/kv/put", headers) == 403
    assert status(proxy.parts.path + "console/session", {}) == 403
    with socket.create_connection(("127.0.0.1", proxy.parts.port), support.PATIENCE_S) as raw:
        raw.sendall(("GET %sversion HTTP/1.1\r\nHost: a\r\n\r\nPOST /v3/kv/put HTTP/1.1\r\nHost: a\r\n"
                     "Content-Length: %d\r\n\r\n%s" % (proxy.parts.path, len(body), body)).encode())
        assert raw.makefile("rb").read().count(b"HTTP/1.1 ") == 1
    assert get(proxy, "key") is None
    assert status(proxy.parts.path + "v3/kv/put", {}) == 200

    code, fields, _ = fetch(proxy, "/", None, {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "navigate"})
    assert (code, fields["Referrer-Policy"], fields["Connection"]) == (200, "no-referrer", "close")
    proxy.signal(signal.SIGINT)
    assert proxy.wait() == 0


def test_a_slow_reader_of_large_values_blocks_no_other_and_is_not_buffered(build: Any, single: SecretCluster) -> None:
    proxy = start(build, single)
    value = os.urandom(500_000).hex()
    for i in range(24):
        put(proxy, "k%d" % i, value)
    before = proxy.peak_kib()
    request = json.dumps({"key": to64("k"), "range_end": to64("l")}).encode()
    with urllib.request.urlopen(proxy.url + "/v3/kv/range", request, support.PATIENCE_S) as stalled:
        assert all(get(proxy, "k%d" % i) == value for i in range(24))
        assert [row["value"] == to64(value) for row in json.load(stalled)["kvs"]] == [True] * 24
    assert fetch(proxy, "/v3/kv/put", json.dumps({"key": "aw==", "value": value * 20}).encode())[0] in (400, 413, 429)
    assert proxy.peak_kib() - before < 8192


@pytest.mark.asan
def test_the_link_survives_an_outage_and_a_new_secret(build: Any, single: SecretCluster) -> None:
    proxy = start(build, single)
    single.stop()
    status, _, text = fetch(proxy, "/")
    assert status == 503 and "Cannot reach " + single.members[0].url in text
    with pytest.raises(ConnectionError):  # an EventSource would not retry after an error status
        fetch(proxy, "/v3/events?prefix=a")
    assert "connection refused" in failure(command(build, single.members, "--dial-timeout=100ms"))
    os.rename(single.keys, single.keys + ".old")
    single.init()
    single.start()
    support.wait_until("the new credential is used", lambda: proxy.user() == "root")
    proxy.signal(signal.SIGTERM)
    assert proxy.wait() == 0


def test_a_password_login_is_renewed(build: Any, member: Any, ctl: Any) -> None:
    proxy = Proxy(*command(build, [member]))
    assert "read-only" in fetch(proxy, "/v3/kv/put", b"{}")[2]
    ctl("user", "add", "root:secret")
    ctl("auth", "enable")
    assert "pass --user" in failure(command(build, [member]))
    assert "authentication failed" in failure(command(build, [member], "--user=root:wrong"))
    proxy = Proxy(*command(build, [member], "--user=root:secret"))
    put(proxy, "key", "value")
    ctl("--user=root:secret", "auth", "disable")  # invalidates all tokens
    ctl("auth", "enable")
    support.wait_until("the command has logged in again", lambda: proxy.user() == "root")


def test_no_link_is_printed_unless_it_works(build: Any, single: SecretCluster, new_member: Any) -> None:
    revoked = single.create("app", "--read=/app/")
    single.administer("credentials", "revoke", "app")
    assert "revoked" in failure(command(build, single.members, "--credentials=" + revoked))
    member = new_member("--console=false")
    assert "has no console" in failure(command(build, [member]))
    assert "already in use" in failure(command(build, [member], "--listen=" + member.target))
    assert "such as 127.0.0.1:2390" in failure(command(build, [member], "--listen=2390"))


@pytest.mark.hunt
def test_an_event_stream_leaves_a_member_that_hangs(build: Any, directory: str) -> None:
    cluster = SecretCluster(build.server, directory, 3, join=True).start()
    proxy = start(build, cluster, "--command-timeout=10s")
    with urllib.request.urlopen(proxy.url + "/v3/events?prefix=a", timeout=support.PATIENCE_S) as stream:
        used = int(json.loads(fetch(proxy, "/v3/maintenance/status", b"{}")[2])["header"]["member_id"])
        next(member for member in cluster.members if cluster.id_of(member) == used).pause()
        with pytest.raises(http.client.IncompleteRead):
            stream.read()
    assert proxy.user() == "root"


@pytest.mark.hunt
def test_it_leaves_a_member_that_is_behind(network: Any, build: Any) -> None:
    members = Members(network, build.server, build.programs)
    faults.own_disks(members)
    victim = members.start().wait_ready().in_role("follower")
    leader = members.in_role("leader")
    spare = next(member for member in members.others(victim) if member is not leader)
    spare.terminate()  # so that the command starts with the victim
    proxy = Proxy(*command(build, [victim, spare], "--credentials=%s" % members.credentials))
    spare.start(wait=False)
    members.wait_ready()
    with faults.frozen(victim.disk):
        members.insist(leader, "put", "key", "value")
        support.wait_until("the member is behind", victim.is_behind, interval=0.2)
        support.wait_until("a read succeeds", interval=0.2, condition=lambda: fetch(
            proxy, "/v3/kv/range", json.dumps({"key": to64("key")}).encode())[0] == 200)


@pytest.mark.hunt
def test_the_guides_command_runs_it_from_the_image(build: Any, directory: str) -> None:
    project = docker_engine.project_of("compose.secure.yaml")
    docker_engine.image_of_programs(project.name, build.programs)
    project.say("up", "-d", "--no-build")
    ctl = ("exec", project.container("quoral1"), "quoralctl", "--command-timeout=%ds" % support.PATIENCE_S)
    support.wait_until("the cluster is ready", lambda: docker_engine.answers("docker", *ctl, "put", "note", "first"))
    path = pathlib.Path(directory, "root.creds")
    path.write_bytes(subprocess.check_output(["docker", *ctl, "credentials", "create", "root", "-o", "-"]))
    path.chmod(0o600)
    user = os.getuid() or 1000
    os.chown(path, user, -1)
    guide = pathlib.Path(support.ROOT, "docs", "guides", "monitoring.md").read_text(encoding="utf-8")
    line = re.findall(r"^docker run [^`]* console .*", guide, re.M)[0]
    line = line.replace("2390", str(support.free_ports(1)[0])).replace("$PWD", directory).replace("$(id -u)", str(user))
    line = line.replace(" quoral ", " -l com.docker.compose.project=%s %s " % (project.name, project.name))
    proxy = Proxy("sh", "-c", "exec " + line, NETWORK=project.network())
    page = Browser()
    page.open(proxy.link)
    page.see("All 3 members are healthy")
    page.open(proxy.link + "#/keys/note")
    page.see("first")
    edit(page, "edited")
    assert "edited" in docker_engine.docker(*ctl, "get", "note")
    proxy.signal(signal.SIGINT)
    assert proxy.wait() == 0
