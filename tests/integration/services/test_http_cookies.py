"""Cookie jars under `quoralctl service run`, on a secured member (docs/reference/http_workers.md#cookies)."""

import http.cookiejar
import sys
import urllib.parse
import urllib.request
from typing import Any, Optional

import pytest

from harness import support
from harness.setups import Setup
from services.world import LONG_TTL_S, World

# It sets the cookies in the query, and returns the request's cookies.
SERVER = """
import http.server, sys, urllib.parse

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        for cookie in filter(None, self.path.partition("?")[2].split("&")):
            self.send_header("Set-Cookie", urllib.parse.unquote(cookie))
        self.end_headers()
        self.wfile.write(self.headers.get("Cookie", "none").encode())

http.server.HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
"""


@pytest.fixture
def world(build: Any, new_member: Any, new_cluster: Any) -> World:
    made = World(build, Setup(True, new_member, new_cluster).cluster(size=1))
    workers = [made.service("run", "--name=" + name, "--proxy=http://127.0.0.1:%d" % port, "--ttl=%d" % LONG_TTL_S,
                            "--", sys.executable, "-uc", SERVER, str(port), QUORAL_WORKER_BIND="tcp://127.0.0.1:*")
               for name, port in zip(("shop", "ads"), support.free_ports(2))]
    for worker in workers:
        worker.expect(" registered$")
    return made


def test_a_cookie_returns_only_to_its_own_service(world: World) -> None:
    shop, ads = ("http://127.0.0.1:%d" % port for port in support.free_ports(2))
    caller = world.service("run", "--upstream=shop=" + shop, "--upstream=ads=" + ads, "--", "sh", "-c",
                           "echo $QUORAL_URL; exec cat")
    base = caller.expect(r"^(http://\S+)\n")[1]
    # Like curl and browsers, this jar returns Secure cookies to loopback.
    jar = http.cookiejar.CookieJar(http.cookiejar.DefaultCookiePolicy(secure_protocols=("http",)))
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor(jar))

    def get(url: str, sets: str = "", by_hand: Optional[str] = None) -> str:
        request = urllib.request.Request(url + "/" + (sets and "?" + urllib.parse.quote(sets)),
                                         headers={"Cookie": by_hand} if by_hand else {})
        with opener.open(request, timeout=2 * support.PATIENCE_S) as response:
            assert response.headers["Set-Cookie"] == (sets or None) or url.startswith(base)
            return response.read().decode()

    for pair, attributes in [("sid=1", ""), ('sid="a b"', "; Path=/; HttpOnly"), ("__Host-sid=1", "; Secure; Path=/"),
                             ("__Secure-sid=1", "; Secure; Max-Age=3600")]:
        get(shop, pair + attributes)
        assert [get(url) for url in (shop, base + "/shop", ads, base + "/ads")] == [pair, pair, "none", "none"]
        assert get(ads, by_hand=pair) == pair
        get(shop, pair.partition("=")[0] + "=; Path=/; Max-Age=0")
        assert not jar

    get(base + "/ads", "own=1; Path=/")
    assert [get(url) for url in (base + "/ads", base + "/shop", shop)] == ["own=1", "none", "none"]
    jar.clear()

    get(shop, "sid=shop")
    get(ads, "sid=ads")
    assert (get(shop), get(ads), len(jar)) == ("none", "sid=ads", 3)


def test_a_jar_can_outlive_the_process(world: World, directory: str) -> None:
    support.need_programs("curl")
    address, jar = "http://localhost:%d" % support.free_ports(1)[0], directory + "/jar"

    def curl(service: str, path: str) -> str:
        run = world.service("run", "--upstream=%s=%s" % (service, address), "--", "curl", "-s", "--noproxy", "*",
                            "-b", jar, "-c", jar, "-w", " returned\n", address + path)
        assert run.wait() == 0
        return run.expect("^(.*) returned$")[1]

    curl("shop", "/a/?" + urllib.parse.quote("sid=1; Domain=localhost; Path=/a; Max-Age=3600"))
    assert [curl("ads", "/a"), curl("shop", "/a"), curl("shop", "/b")] == ["none", "sid=1", "none"]

    curl("shop", "/?" + "&".join("c%d=1" % number for number in range(30)))  # curl stores 50, counting the labels
    assert curl("ads", "/") == "none" and "c0=1" in curl("shop", "/")
