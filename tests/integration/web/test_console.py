"""The console in a real browser, used as people use it (docs/guides/console.md).

The tests share one browser. They call the members through the JSON gateway and never with gRPC, whose threads would not
follow them into the browser's network namespace.
"""

import http.server
import json
import os
import re
import signal
import threading

import pytest
from google.protobuf import json_format

from harness import netns, resources, support
from harness.browser import Browser
from harness.cluster import CALM, Cluster
from web.gateway import fetch, get, grant, post, put, to64

pytestmark = pytest.mark.xdist_group("console")

HOSTILE = "<img src=x onerror=document.title='BAD'><script>document.title='BAD'</script>\"'&lt;"


@pytest.fixture(scope="module")
def browser():
    """Chromium aborts its requests whenever a network interface comes or goes, as those of Docker do. So, as root, the
    browser, the members and the tests' thread stay in a namespace of their own until the module has finished."""
    if os.geteuid() == 0:
        before = netns.here()
        resources.defer(os.close, before)
        netns.Network()
        resources.defer(support.system_call, "setns", before, netns.CLONE_NEWNET)
    return Browser()


@pytest.fixture
def page(browser):
    """Fails the test if the browser has logged an error."""
    browser.reset()
    yield browser
    errors = browser.errors()
    browser.open("about:blank")
    assert not errors


@pytest.fixture
def server(page, new_member):
    return new_member("--console=write")


class GatewayCluster(Cluster):
    def status(self, member):
        return json_format.ParseDict(post(member, "maintenance/status", {}), self.rpc.StatusResponse())


def start_cluster(build, timing=None):
    directory = support.scratch("console", in_memory=True)
    return GatewayCluster(build.server, directory, timing=timing, extra=["--console=write"]).start()


# The second click of a double click, sent as soon as the button reappears. Returns how many requests it caused.
SECOND_CLICK = """
const button = document.querySelector('.history li:first-child button:enabled');
if (!button) return null;
const before = window.fetch;
let requests = 0;
window.fetch = (...all) => (requests++, before(...all));
button.dispatchEvent(new MouseEvent('click', {detail: 2}));
window.fetch = before;
return {requests};"""


def test_bad_writes_are_undone_while_a_member_is_down(page, build):
    members = start_cluster(build, CALM)
    leader = members.leader()
    looked_at, other = [m for m in members.members if m is not leader]
    for i in range(20):
        put(leader, "/app/flags/%02d" % i, '{"on":true}')
    put(leader, "/app/limits", '{"requests":1000,"burst":20}')
    put(leader, "/app/limits", '{"requests":0,"burst":20}')
    other.kill()

    page.open(looked_at.url)
    page.see(other.label + " is not responding", "The cluster is still available.", "reached · " + other.url)
    page.press("Keys")
    page.press("/app/")
    page.see("Changes in this folder", '"requests": 1000,', '"requests": 0,')
    page.press("Undo", "li:first-child")
    page.wait("undone", lambda: get(leader, "/app/limits") == '{"requests":1000,"burst":20}')
    clicked = page.wait("a button for the new change", lambda: page.run(SECOND_CLICK))
    assert clicked["requests"] == 0, "a double click undoes twice"
    page.press("/app/limits", ".history")
    page.see("Version\n3")

    # Another client deletes a whole folder in one revision.
    page.press("Keys")
    post(leader, "kv/deleterange", {"key": to64("/app/flags/"), "range_end": to64("/app/flags0")})
    page.press("/app/")
    page.see("20 keys changed together in revision")
    page.press("Undo all")
    page.wait("all of them", lambda: get(leader, "/app/flags/00") and get(leader, "/app/flags/19"))


def test_member_without_a_leader_shows_what_it_has(page, build):
    members = start_cluster(build)
    looked_at, *others = members.members
    request = json.dumps({"key": to64("/app/limits"), "value": to64('{"requests":1000,"burst":20}')}).encode()
    support.wait_until("a put succeeds", lambda: fetch(looked_at, "/v3/kv/put", request)[0] == 200)
    page.open(looked_at.url + "/#/keys//app/limits")
    page.see("Edit")
    for other in others:
        other.kill()
    page.see("No leader: writes are unavailable", "Showing the local data of this member")
    page.open("about:blank")
    page.open(looked_at.url + "/#/keys//app/limits")
    page.see("Showing the local data of this member", '"requests": 1000,', "History")
    assert "Edit" not in page.text()
    for other in others:
        other.start(wait=False)
    page.see("Edit")
    page.press("Cluster")
    page.see("All 3 members are healthy")


def test_page_reports_that_its_member_is_down_and_recovers(page, build):
    members = start_cluster(build, CALM)
    leader = members.leader()
    looked_at = next(m for m in members.members if m is not leader)
    put(leader, "/app/limits", "value")
    page.open(looked_at.url)
    page.see("All 3 members are healthy")
    page.press("Keys")
    page.see("/app/")
    looked_at.kill()
    page.see("This member is not responding", leader.label)
    looked_at.start(wait=False)
    page.gone("This member is not responding")
    looked_at.wait_ready(support.PATIENCE_S)
    looked_at.pause()  # it hangs: its connections stay open, so no call fails
    page.see("This member is not responding", leader.label)
    looked_at.process.send_signal(signal.SIGCONT)
    page.gone("This member is not responding")


def test_leadership_is_handed_over(page, build):
    members = start_cluster(build, CALM)
    leader = members.leader()
    page.open(leader.url)
    page.see("All 3 members are healthy")
    page.press("Make leader")
    page.wait("made another member the leader", lambda: members.leader() is not leader)


def test_key_is_created_edited_restored_and_deleted(page, server):
    """The whole life cycle of a key, while another client also writes."""
    page.open(server.url + "/#/keys")
    page.see("No keys yet")
    page.press("New key")
    page.write("Key", "/app/one")
    page.write("Value", "first\nsecond")
    page.press("Save")
    page.see("created", "first")
    assert get(server, "/app/one") == "first\nsecond", "another value was written"

    # Enter and Escape return the focus to where it was.
    page.run("return [...document.querySelectorAll('button')].find((each) => each.innerText === 'Edit')").send_keys(
        "\ue007")
    page.field("Value").send_keys("\ue00c")
    page.see("Delete")
    page.wait("the focus", lambda: page.run("return document.activeElement.tagName") == "BUTTON")

    page.press("Edit")
    page.write("Value", "mine")
    put(server, "/app/one", "theirs")
    page.press("Save")
    page.see("Not saved: another client has changed this key")
    assert get(server, "/app/one") == "theirs", "it was written over"
    page.press("Overwrite")
    page.see("Saved.")
    assert get(server, "/app/one") == "mine", "it was not written"

    page.press("Restore", "li:last-child")
    page.wait("the first value", lambda: get(server, "/app/one") == "first\nsecond")
    page.press("Delete")
    page.press("Delete", "[role=alertdialog]")
    page.see("Key not found", "deleted")
    assert get(server, "/app/one") is None, "it is still there"
    page.press("Undo", "li:first-child")
    page.wait("the key again", lambda: get(server, "/app/one") == "first\nsecond")


def test_empty_values_and_windows_line_ends(page, server):
    put(server, "/app/empty", "")
    page.open(server.url + "/#/keys//app/empty")
    page.see("created", "The value is empty.")
    assert "The same value" not in page.text(), "an empty value is no repetition"

    # A text field does not preserve Windows line endings, so such a value is edited as bytes.
    put(server, "/app/two", "a\r\nb")
    page.open(server.url + "/#/keys//app/two")
    page.see("Size\n4 B")
    page.press("Edit")
    assert page.field("Value (hexadecimal bytes)").get_attribute("value") == "61 0d 0a 62", "other bytes"
    page.press("Save")
    page.see("Saved.")
    assert get(server, "/app/two") == "a\r\nb", "other line ends"


def streams(server):
    """Returns the number of watches on a member."""
    members = post(server, "quoral/overview", {})["members"]
    return int(members[0].get("watchers", 0))


# Counts the bytes received by event streams that are opened from now on.
COUNT_BYTES = """
window.receivedBytes = 0;
window.EventSource = class extends EventSource {
    constructor(...given) {
        super(...given);
        this.addEventListener('message', ({data}) => { window.receivedBytes += data.length; });
    }
};"""


def test_live_resumes_from_now_after_a_compaction(page, server):
    """If a background tab's revision is compacted, the tab resumes from the current one without reading all keys."""
    keys, each = 200, 10000
    for i in range(keys):
        put(server, "/large/%d" % i, "x" * each)
    page.open(server.url + "/#/live")
    page.see("watching")
    put(server, "/app/a", "before it")
    page.see("before it")
    page.run(COUNT_BYTES)
    page.hide()
    page.wait("no stream", lambda: not streams(server))
    put(server, "/app/e", "")
    post(server, "kv/compaction", {"revision": put(server, "/app/e", "")})
    page.hide(False)
    page.wait("a stream", lambda: streams(server))
    put(server, "/app/f", "two, after it")
    page.see("two, after it")
    assert page.run("return window.receivedBytes") < keys * each / 2, "it reads all keys"


def test_services_are_listed_and_drained(page, server):
    lease = grant(server, 600)
    page.open(server.url + "/#/services")
    page.see("No services yet")
    for name in ("w1", "w2"):
        value = {"address": "tcp://%s:5555" % name, "metadata": {"zone": "a"}}
        put(server, "/services/resize/" + name, json.dumps(value), lease)
    page.see("2 of 2 ready", "tcp://w2:5555", " / 10 min", "\nregistered\n")
    page.press("Drain")
    page.see("1 of 2 ready", "draining")
    drained = json.loads(get(server, "/services/resize/w1"))
    assert drained == {"address": "tcp://w1:5555", "metadata": {"zone": "a"}, "state": "draining"}

    page.press("Access")
    page.see("%x" % lease, "/services/resize/w2")
    page.press("Revoke")
    page.press("Confirm: Revoke")
    page.see("No leases.")
    assert get(server, "/services/resize/w2") is None


def test_live_shows_filters_and_pauses_changes(page, server):
    page.open(server.url)
    page.press("Live")
    page.see("watching")
    put(server, "/app/a", "one")
    put(server, "/app/b", "two")
    page.see("/app/a", "two")
    page.write("Search keys, values and users", "TWO")
    page.gone("/app/a")
    page.press("Pause")
    put(server, "/app/c", "two again")
    page.see("paused, 1 pending")
    assert "two again" not in page.text(), "it does not pause"
    page.press("Resume")
    page.see("two again")
    # A background tab releases its connection, because browsers allow only six per host, and still misses nothing.
    page.hide()
    put(server, "/app/d", "two, unseen")
    page.wait("no stream", lambda: not streams(server))
    assert "unseen" not in page.text(), "it listens"
    page.hide(False)
    page.see("two, unseen")
    page.press("/app/c")
    page.see("two again", "History")


def register_short_lived_instance(server):
    def registers():
        """Fails if the lease has already expired."""
        instance = json.dumps({"address": "ipc:///w3", "suspect_ms": 600000})
        request = {"key": to64("/services/resize/w3"), "value": to64(instance), "lease": grant(server, 2)}
        return fetch(server, "/v3/kv/put", json.dumps(request).encode())[0] == 200

    support.wait_until("the instance is registered", registers)


def test_suspects_are_listed_until_a_successor_registers(page, server):
    register_short_lived_instance(server)
    page.open(server.url + "/#/services")
    page.see("suspect", "lease expired", "ipc:///w3", "no ready instances")
    put(server, "/services/resize/w4", json.dumps({"address": "tcp://w4:5555"}))
    page.see("1 of 1 ready")


# Holds each complete response to a history read in window.reads, until the test calls its deliver() or fail(). Requests
# for suspects fail until window.allowsSuspects is set.
HOLD_HISTORY = """
const before = window.fetch;
window.reads = [];
window.fetch = async (path, ...rest) => {
    if (path.includes('/v3/targets') && !window.allowsSuspects) throw new TypeError('blocked');
    const response = await before(path, ...rest);
    if (!path.includes('/v3/quoral/events')) return response;
    const body = await response.text();
    return new Promise((resolve, reject) => window.reads.push({
        deliver: () => resolve(new Response(body, response)), fail: () => reject(new TypeError('lost'))}));
};"""


@pytest.mark.parametrize("steps", [
    pytest.param([(0, "deliver"), (1, "deliver")], id="in_order"),
    pytest.param([(1, "deliver"), (0, "deliver")], id="first_read_arrives_last"),
    pytest.param([(0, "deliver"), (1, "fail"), (2, "deliver")], id="second_read_fails")])
def test_expiry_between_history_read_and_stream_yields_a_suspect(page, server, steps):
    page.open(server.url)
    page.see("Services")
    page.run(HOLD_HISTORY)
    page.hide()  # a hidden tab reads the history, but does not open its stream
    page.press("Services")
    page.wait("read the history", lambda: page.run("return window.reads.length"))
    register_short_lived_instance(server)
    support.wait_until("the lease has expired", lambda: get(server, "/services/resize/w3") is None)
    page.hide(False)
    for index, action in steps:
        page.wait("history read %d" % index, lambda i=index: page.run("return window.reads.length") > i)
        page.run("window.reads[%d].%s()" % (index, action))
    page.see("Recent events", "\nregistered\n")
    page.run("window.allowsSuspects = true")
    page.see("suspect", "lease expired", "ipc:///w3")


def test_stored_markup_is_shown_as_text(page, server):
    name = HOSTILE.replace("/", "|")
    put(server, "/h/" + HOSTILE, HOSTILE)
    put(server, "/h/" + HOSTILE, HOSTILE + "\n\x1b[31m\u202etxt")
    put(server, "/services/%s/%s" % (name, name), json.dumps(
        {"address": HOSTILE, "state": HOSTILE, "reason": HOSTILE, "metadata": {HOSTILE: HOSTILE}}))
    post(server, "auth/role/add", {"name": HOSTILE})
    post(server, "auth/user/add", {"name": HOSTILE, "password": "x"})
    post(server, "auth/user/grant", {"user": HOSTILE, "role": HOSTILE})
    for place, seen in {"keys//h/": HOSTILE, "services": name, "access": HOSTILE, "live": "watching"}.items():
        page.open("about:blank")
        page.open(server.url + "/#/" + place)
        page.see(seen)
        if place == "live":
            put(server, "/h/live" + HOSTILE, HOSTILE)
            page.see("/h/live" + HOSTILE)
        if place == "keys//h/":
            page.see("\\x1b[31m\\u{202e}txt")
            page.press("/h/" + HOSTILE, ".history")
            page.see("Version\n2")
            page.press("Edit")
        assert page.run("return document.querySelectorAll('img, main script').length") == 0, "markup in " + place
        assert "BAD" not in page.run("return document.title"), "a script has run in " + place
        errors = page.errors()
        assert not errors, "%s: %s" % (place, errors)
    # Even an injected script could not create markup.
    makes_none = "try { document.body.innerHTML = 'x'; return false } catch { return true }"
    assert page.run(makes_none), "innerHTML works"
    assert "TrustedHTML" in str(page.errors()), "another reason"


def enforce_users(server):
    post(server, "auth/role/add", {"name": "app"})
    prefix = {"permType": "READWRITE", "key": "L2FwcC8=", "range_end": "L2FwcDA="}  # /app/ up to /app0
    post(server, "auth/role/grant", {"name": "app", "perm": prefix})
    post(server, "auth/role/grant", {"name": "app", "perm": {"permType": "READ", "key": "L3NpbmdsZQ=="}})  # /single
    for user, role in (("root", "root"), ("alice", "app")):
        post(server, "auth/user/add", {"name": user, "password": "secret"})
        post(server, "auth/user/grant", {"user": user, "role": role})
    post(server, "auth/enable", {})


def test_page_is_read_only_until_a_user_logs_in(page, new_member):
    server = new_member()
    put(server, "/app/one", "value")
    put(server, "/other", "value")
    put(server, "/single", "read alone")
    page.open(server.url + "/#/keys//app/one")
    page.see("read-only", "History")
    assert "Edit" not in page.text() and "Undo" not in page.text(), "it offers to write"
    status, text = page.fetch("/v3/kv/put", {"key": "L2FwcC9vbmU=", "value": "eA=="})
    assert status == 403 and "read-only" in text and get(server, "/app/one") == "value", "a page writes"

    enforce_users(server)
    page.open("about:blank")
    page.open(server.url)
    page.write("Name", "alice")
    page.write("Password", "wrong")
    page.press("Log in", "form")
    page.see("authentication failed, invalid user ID or password")
    page.write("Password", "secret")
    page.press("Log in", "form")
    page.see("alice", "The member is healthy")
    cookie = next(each for each in page.driver.get_cookies() if each["name"].startswith("quoral-"))
    assert cookie["httpOnly"] and cookie["sameSite"] == "Strict"
    page.press("Keys")
    page.press("/single")
    page.see("read alone")
    page.press("/app/")
    page.press("one")
    page.press("Edit")
    page.write("Value", "hers")
    page.press("Save")
    page.see("Saved.", "alice")
    assert page.fetch("/v3/kv/range", {"key": "L290aGVy"})[0] == 403, "she reads what is not hers"
    page.press("Access")
    page.see("You need the root role to view users and roles.")
    page.press("Log out")
    page.see("Log in")
    assert page.fetch("/v3/kv/range", {"key": "L2FwcC9vbmU="})[0] != 200, "she is still logged in"


def test_console_can_be_turned_off(page, new_member):
    page.open(new_member("--console=false").url)
    page.see("404 page not found")


def test_page_of_another_server_cannot_write(page, server):
    put(server, "key", "value")

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):  # pylint: disable=invalid-name
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b"another page")

        def log_message(self, *_arguments):  # pylint: disable=arguments-differ
            pass

    other = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    resources.defer(other.server_close)
    threading.Thread(target=other.serve_forever, args=(0.05,), daemon=True).start()
    resources.defer(other.shutdown)
    page.open("http://127.0.0.1:%d/" % other.server_port)
    page.see("another page")
    for more in ({}, {"mode": "no-cors", "credentials": "include"}):
        status, text = page.fetch(server.url + "/v3/kv/put", {"key": "a2V5", "value": "eA=="}, **more)
        assert status == 0, text  # the browser hides the response from the page
    assert get(server, "key") == "value", "it writes"
    assert all("CORS" in error for error in page.errors()), "another error"


# Tries every way in which a page can read or write at `base`, also while it poses as a program.
EVERY_REQUEST = """
const [base, done] = arguments;
const body = '{"key":"a2V5","value":"eA=="}';
const disguise = {headers: {'Accept-Language': '', 'User-Agent': 'curl', 'Accept-Encoding': '', 'Range': 'bytes=0-',
                            'Sec-Fetch-Mode': 'cors', 'Upgrade': 'websocket', 'Connection': 'Upgrade'},
                  referrerPolicy: 'no-referrer'};
const status = (path, options) => fetch(base + path, options).then((response) => response.status, () => 0);
const events = () => new Promise((resolve) => {
  const source = new EventSource(base + '/v3/events?prefix=');
  source.onmessage = source.onerror = (event) => { source.close(); resolve(event.type); };
});
const socket = (path) => new Promise((resolve) => {
  const ws = new WebSocket(base.replace('http', 'ws') + path);
  ws.onopen = () => ws.send(body);
  ws.onclose = (event) => resolve(event.code);
});
const form = () => new Promise((resolve) => {
  const frame = document.body.appendChild(Object.assign(document.createElement('iframe'), {name: 'result'}));
  const element = document.body.appendChild(Object.assign(document.createElement('form'), {
    method: 'POST', enctype: 'text/plain', action: base + '/v3/kv/put', target: 'result'}));
  element.append(Object.assign(document.createElement('input'), {name: '{"key":"a2V5","value":"eA', value: '="}'}));
  frame.onload = resolve;
  element.submit();
});
(async () => {
  await form();
  await status('/v3/kv/put', {method: 'POST', body, mode: 'no-cors'});
  done({
    put: await status('/v3/kv/put', {method: 'POST', body}),
    disguisedPut: await status('/v3/kv/put', {method: 'POST', body, ...disguise}),
    redirectedPut: await status('//v3/kv/put', {method: 'POST', body}),
    disguisedRead: await status('/v3/targets', {...disguise, cache: 'no-store'}),
    events: await events(),
    socketPut: await socket('/v3/kv/put'),
    socketRange: await socket('/v3/kv/range'),
  });
})();
"""
WS_CLOSED, WS_REFUSED = 1000, 1006


def try_every_request(page, server, page_host, server_host):
    """The page is /version, which has no Content-Security-Policy. Under these names there are no Sec-Fetch headers."""
    put(server, "key", "value")
    page.open("http://%s:%d/version" % (page_host, server.client_port))
    results = page.driver.execute_async_script(EVERY_REQUEST, "http://%s:%d" % (server_host, server.client_port))
    page.errors()  # the browser logs each refusal
    assert get(server, "key") == "value"
    return results


def test_read_only_console_holds_without_fetch_metadata(page, new_member):
    assert try_every_request(page, new_member(), "db1", "db1") == {
        "put": 403, "disguisedPut": 403, "redirectedPut": 403, "disguisedRead": 200, "events": "message",
        "socketPut": WS_REFUSED, "socketRange": WS_CLOSED}


def test_rebound_host_name_and_foreign_page_get_nothing(page, server):
    for server_host, status in (("stranger.test", 421), ("db1", 0)):
        assert try_every_request(page, server, "stranger.test", server_host) == {
            "put": status, "disguisedPut": status, "redirectedPut": status, "disguisedRead": status, "events": "error",
            "socketPut": WS_REFUSED, "socketRange": WS_REFUSED}


def test_page_reloads_when_a_file_fails_to_load(page, server):
    put(server, "/app/one", "before")
    put(server, "/app/one", "after")
    for name in ("console.css", "app.js", "view.js"):
        page.block(name)
        page.open(server.url + "/#/keys//app/one")
        page.see("Part of this page failed to load.")
        if name == "app.js":
            page.wait("a longer delay than at first", lambda: re.search(r"Retrying in ([2-9]|\d\d) s", page.text()))
        page.block()  # from now on the file may load automatically, before any click
        page.run("[...document.querySelectorAll('button')].find((each) => each.innerText === 'Retry now')?.click()")
        page.see("History", "created")
        page.open("about:blank")
    # The diff module is loaded on demand.
    page.block("diff.js")
    page.open(server.url + "/#/keys//app/one")
    page.see("The request failed")
    page.block()
    page.press("all", ".history")
    page.see("before")
    page.errors()  # these errors were expected


def test_tree_loads_only_what_it_shows(page, new_member, scale):
    server = new_member()
    keys = scale(4000, hunt=300000)
    for first in range(0, keys, 100):
        names = ["/many/%08d" % i if i % 2 else "/folders/%04d/%08d" % (i // 2 % 1000, i)
                 for i in range(first, first + 100)]
        post(server, "kv/txn", {"success": [{"request_put": {"key": to64(name)}} for name in names]})
    page.open(server.url + "/#/keys")
    page.see("/folders/", "/many/", "{:,}".format(keys // 2).replace(",", "\u2009"))
    sizes = page.run("return performance.getEntries().map((each) => [each.name, each.transferSize || 0])")
    assert sum(size for _, size in sizes) < 100000, str(sizes)
    assert all(name.startswith(server.url) for name, _ in sizes if name.startswith("http")), str(sizes)
    page.press("/many/")
    page.see("%08d" % 1)
    tree = page.run("return document.getElementById('tree')")

    def has_more():
        tree.send_keys("\ue010")  # End
        return page.run("return document.querySelector('.rows').clientHeight") > 600 * 26

    page.wait("600 rows", has_more)
    rows = page.run("return document.querySelectorAll('.row').length")
    assert rows < 100, "%d rows are drawn" % rows
    tree.send_keys("\ue011\ue015\ue014")  # Home, down, right
    page.write("Filter by prefix…", "/folders/0007/")
    page.wait("only what fits", lambda: page.run(
        "return document.querySelector('.rows')?.innerText.startsWith('00000014')"))
