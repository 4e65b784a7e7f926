"""The console in a real browser, used as people use it (docs/guides/monitoring.md#the-web-console).

The tests share one browser. They call the members through the JSON gateway and never with gRPC, whose threads would not
follow them into the browser's network namespace.
"""

import http.server
import json
import os
import random
import re
import signal
import threading
import urllib.parse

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


def refresh(page):
    """Makes the page refresh at once, as it does when its tab is selected, instead of after some seconds."""
    page.hide(False)


def test_leadership_is_transferred_and_bad_writes_are_undone_while_a_member_is_down(page, build):
    members = start_cluster(build, CALM)
    looked_at = members.leader()
    page.open(looked_at.url)
    page.see("All 3 members are healthy")
    page.press("Make leader")
    page.see(" is now the leader.")
    leader = members.leader()
    assert leader.label + " is now the leader." in page.text() and leader is not looked_at
    other = next(m for m in members.members if m not in (leader, looked_at))
    for i in range(20):
        put(leader, "/app/flags/%02d" % i, '{"on":true}')
    put(leader, "/app/limits", '{"requests":1000,"burst":20}')
    put(leader, "/app/limits", '{"requests":0,"burst":20}')
    other.kill()

    page.see(other.label + " is not responding", "The cluster is still available.", "reached · " + other.url,
             "last seen at ")
    page.press("Keys")
    page.press("/app/")
    page.see("Changes in this folder", '"requests": 1000,', '"requests": 0,')
    page.press("Undo", "li:first-child")
    page.see("Restored /app/limits to its value at revision 22.")
    assert get(leader, "/app/limits") == '{"requests":1000,"burst":20}'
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
    page.see("Undid revision 25. Keys restored: 20. Keys deleted: 0.")
    assert get(leader, "/app/flags/00") and get(leader, "/app/flags/19")


@pytest.mark.skipif(os.geteuid() != 0, reason="only root has a network namespace in which to drop packets")
def test_history_includes_a_write_that_the_member_has_yet_to_apply(page, build):
    members = start_cluster(build, CALM)
    leader = members.leader()
    follower = next(m for m in members.members if m is not leader)
    put(leader, "/app/limits", "first")
    page.open(follower.url + "/#/keys")
    page.see("/app/")
    rule = ["INPUT", "-p", "tcp", "--dport", str(follower.peer_port), "-j", "DROP"]
    netns.Node.run_here("iptables", "-w", "-I", *rule)
    try:
        put(leader, "/app/limits", "acknowledged")
        page.press("/app/")
        page.see("Changes in this folder")
    finally:
        netns.Node.run_here("iptables", "-w", "-D", *rule)
    page.see("acknowledged")


def test_lost_quorum_and_unreachable_member_are_emergencies(page, build):
    members = start_cluster(build)
    looked_at, *others = members.members
    request = json.dumps({"success": [{"request_put": {"key": to64(key), "value": to64(value)}} for key, value in [
        ("/app/limits", '{"requests":1000,"burst":20}'), ("/services/resize/w1", '{"address":"tcp://w1:1"}')]]})
    support.wait_until("a write succeeds", lambda: fetch(looked_at, "/v3/kv/txn", request.encode())[0] == 200)
    page.open(looked_at.url + "/#/keys//app/limits")
    page.see("Edit")
    for other in others:
        other.kill()
    refresh(page)
    page.see("Quorum lost: writes are unavailable", "only 1 of 3", "Showing the local data of this member")
    page.driver.refresh()
    page.see("Quorum lost", '"requests": 1000,', "History")
    assert "Edit" not in page.text() and "New key" not in page.text()
    page.wait("a warning in its title", lambda: page.run("return document.title").startswith("⚠ Quorum lost"))
    page.press("Services")
    page.see("Service health is unknown", "Last known: 1 healthy")
    page.press("resize")
    page.see("tcp://w1:1", "Last known: healthy")
    assert "Drain" not in page.text()

    page.press("Cluster")
    for other in others:
        other.start(wait=False)
    page.see("All 3 members are healthy")
    looked_at.pause()  # it hangs: its connections stay open, so no call fails
    page.see("This member is not responding", "The state of the cluster is unknown", others[0].label)
    assert not re.search("healthy|follower", page.text())
    looked_at.process.send_signal(signal.SIGCONT)
    page.gone("This member is not responding")


# Replaces the member's overview. Each of three members reports ten minutes with 400 writes per second and a p99 of
# 3.2 ms. The member that serves the page claims to be the leader. window.trouble selects what goes wrong.
FAKE_OVERVIEW = """
const before = window.fetch;
const step = (began_ms) => ({began_ms, duration_ms: 10000, writes: 4000, write_p99_us: 3200});
const noon = new Date().setHours(12, 0, 0, 0);
const ahead = (id) => (id === 3 ? 3600000 : 0); // one member's clock is wrong
const member = (id) => (id > 1 && window.trouble === 'alone' ? {id, name: 'm' + id, missing: 'it cannot be reached'}
    : {id, name: 'm' + id, leader: 1, recent: step(noon), now_ms: Date.now() + ahead(id),
        figures: Array.from({length: 60}, (_, i) => step(noon + ahead(id) + (i - 56) * 10000))});
window.fetch = async (path, ...rest) => {
    if (window.trouble === 'network') throw new TypeError('no network');
    if (window.trouble === 'proxy') return new Response('Bad Gateway', {status: 502});
    return path.endsWith('/overview') ? Response.json({header: {member_id: 1}, members: [1, 2, 3].map(member)})
        : before(path, ...rest);
};"""

# Returns the axis labels of the Writes chart, and the value that a reader gets by comparing its line with them.
READ_CHART = """
const chart = document.querySelectorAll('.chart')[1];
const middle = (node) => node.getBoundingClientRect().top + node.getBoundingClientRect().height / 2;
const labels = [...chart.querySelectorAll('.y-axis span')];
const share = (middle(labels[0]) - middle(chart.querySelector('.line'))) / (middle(labels[0]) - middle(labels.at(-1)));
return [labels.map((each) => each.innerText), chart.querySelector('.x-axis').innerText.split('\\n'), share];"""


def test_charts_have_axes_and_old_rates_are_not_shown_as_current(page, server):
    page.open(server.url)
    page.see("The member is healthy")
    page.run(FAKE_OVERVIEW)
    for trouble, title in (("alone", "Quorum lost"), ("network", "This member is not responding"),
                           ("proxy", "Bad Gateway")):
        page.run("window.trouble = ''")
        refresh(page)
        page.see("All 3 members are healthy", "\n400\n", "1\u2009200 /s", "3.2 ms", "4 ms")
        values, times, share = page.run(READ_CHART)
        assert values == ["0", "0.5k/s", "1k/s", "1.5k/s"] and share == pytest.approx(1200 / 1500, abs=0.02)
        assert times == ["11:52", "11:54", "11:56", "11:58", "12:00"]
        page.run("window.trouble = arguments[0]", trouble)
        refresh(page)
        page.see(title, "no current value")
        assert not re.search(r"\n400\n|\d /s|3\.2 ms|healthy|still available|Make leader", page.text()), trouble


# While window.holding is set, the responses to reads wait in window.held. Their bodies are read beforehand, so that the
# page has handled them by the time that RELEASE returns.
HOLD_READS = """
const before = window.fetch;
Object.assign(window, {held: [], holding: true, reading: 0});
window.fetch = async (path, ...rest) => {
    if (!window.holding || !path.endsWith('/kv/range')) return before(path, ...rest);
    window.reading++;
    const text = await (await before(path, ...rest)).text();
    window.reading--;
    const ok = await new Promise((resolve) => window.held.push(resolve));
    return {ok, status: ok ? 200 : 400, text: async () => (ok ? text : '{"code": 3, "message": "late failure"}'),
        json: async () => JSON.parse(text)};
};"""
RELEASE = """
window.held.splice(0).forEach((resolve) => resolve(arguments[0]));
return new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)));"""


def test_late_responses_do_not_replace_a_newer_selection_or_search(page, server):
    def stop_holding():
        page.wait("a held response", lambda: page.run("return window.held.length > 0 && !window.reading"))
        page.run("window.holding = false")

    put(server, "apple", "crisp")
    put(server, "banana", "yellow")
    page.open(server.url + "/#/keys")
    page.see("apple", "banana")
    page.run(HOLD_READS + "location.hash = '#/keys/apple'")
    stop_holding()
    page.run("location.hash = '#/keys/banana'")
    page.see("yellow")
    page.run(RELEASE, False)
    assert "late failure" not in page.text()

    page.press("New key")
    page.write("Key", "cherry")
    page.run("window.holding = true")
    page.press("Save")
    stop_holding()
    page.write("Filter by prefix…", "b")
    page.gone("apple")
    page.run(RELEASE, True)
    assert "apple" not in page.text()


def test_key_is_created_edited_restored_and_deleted(page, server):
    """The whole life cycle of a key, while another client also writes."""
    page.open(server.url + "/#/keys")
    page.see("No keys yet")
    page.press("New key")
    page.write("Key", "/app/one")
    page.write("Value", "first\nsecond")
    page.press("Save")
    page.see("Created /app/one.", "created", "first")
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
    page.see("Restored /app/one to its value at revision 2.")
    assert get(server, "/app/one") == "first\nsecond"
    page.see("Version\n4")
    page.press("Delete")
    page.press("Delete", "[role=alertdialog]")
    page.see("Deleted /app/one.", "Key not found", "No keys yet")
    assert get(server, "/app/one") is None, "it is still there"
    page.press("Undo", "li:first-child")
    page.see("Restored /app/one to its value at revision 5.")
    page.gone("No keys yet")
    assert get(server, "/app/one") == "first\nsecond"

    # The history does not show this write yet, so Undo must not discard it unasked.
    page.see("rev 7")
    put(server, "/app/one", "unseen")
    page.press("Undo", "li:first-child")
    page.see("Nothing was changed: /app/one has a later change")
    assert get(server, "/app/one") == "unseen"
    page.press("Overwrite")
    page.see("Deleted /app/one.")
    assert get(server, "/app/one") is None

    page.see("rev 9")
    server.kill()
    page.press("Undo", "li:first-child")
    page.see("The change may or may not have been applied")


def edit(page, server, key, value, label="Value"):
    """Stores a value, opens it in the editor, and returns the editor's text."""
    put(server, key, value)
    page.open(server.url + "/#/keys/" + key)
    page.wait("the key", lambda: page.run("return document.querySelector('h1.path')?.innerText") == key)
    page.press("Edit")
    return page.field(label).get_attribute("value")


def save(page, server, key, old=None, new=None, button="Save"):
    """Replaces a part of the editor's text, saves it, and returns the stored value."""
    if old:
        page.run("const field = document.querySelector('textarea');"
                 "field.value = field.value.replace(...arguments); field.dispatchEvent(new Event('input'))", old, new)
    page.press(button)
    page.see("Saved. %s has" % key)
    return get(server, key)


def test_editor_changes_only_what_was_edited(page, server):
    stored = '{"z": 12345678901234567890, "2": 1.50, "z": "\\u00e9,{", "a": []}\n'
    assert edit(page, server, "/line", stored) == (
        '{\n  "z": 12345678901234567890,\n  "2": 1.50,\n  "z": "\\u00e9,{",\n  "a": []\n}')
    assert save(page, server, "/line", "1.50,", '2,\n  "b": 3,') == stored.replace("1.50,", '2, "b": 3,')

    edit(page, server, "/shown", "[1]")
    page.press("as shown")
    assert save(page, server, "/shown") == "[\n  1\n]"

    edit(page, server, "/broken", "[1]")
    page.write("Value", "[1,]")
    page.press("Save")
    page.see("no longer valid JSON")
    assert get(server, "/broken") == "[1]"
    assert save(page, server, "/broken", button="Save as typed") == "[1,]"

    # A text field turns every line ending into LF.
    assert edit(page, server, "/windows", '{\r\n\t"a":1}') == '{\n\t"a":1}'
    assert save(page, server, "/windows", "1", "2\n") == '{\r\n\t"a":2\r\n}'
    assert edit(page, server, "/mixed", "a\r\n\n", "Value (hexadecimal bytes)") == "61 0d 0a 0a"
    assert save(page, server, "/mixed") == "a\r\n\n"

    assert edit(page, server, "/empty", "") == ""
    page.see("created", "The value is empty.")
    assert "The same value" not in page.text(), "an empty value is no repetition"

    check_json_properties(page)


SCALARS = ['""', '" a, [b]: "', r'"\\"', r'"\"}"', '"\u2028\u00a0中"', "-0.0", "1E400", "9" * 30, "null"]


def random_json(depth=0):
    """Returns the tokens of a JSON object or array."""
    if depth and random.random() < 0.3 * depth:
        return [random.choice(SCALARS)]
    is_object = random.random() < 0.5
    tokens = []
    for i in range(random.randrange(4)):
        tokens += [","] * (i > 0) + [random.choice(['"a"', '"1"', '" "']), ":"] * is_object + random_json(depth + 1)
    return ["{", *tokens, "}"] if is_object else ["[", *tokens, "]"]


# For each pair of texts, returns the first one as it is saved without an edit, and after it was replaced by the second.
# Damaged copies go through the same functions if the editor would accept them, and must come out unchanged too.
RESPACE = """
const [pairs, damaged, done] = arguments;
import('/console/json.js').then(({indented, isJson, spacedLike}) => done([
    pairs.map((pair) => pair.map((text) => spacedLike(indented(text), pair[0]))),
    damaged.filter((text) => isJson(text) && spacedLike(indented(text), text) !== text),
    indented('['.repeat(30000) + ']'.repeat(30000)).length]));"""


def check_json_properties(page):
    def spaced(tokens):
        return "".join(token + random.choice(["", "", " ", "\t "]) for token in ["", *tokens])

    def damage(text):
        at = random.randrange(len(text))
        return text[:at] + random.choice(["", *' "\\,:[]{}0']) + text[at + random.randrange(2):]

    pairs, expected = [], []
    for _ in range(300):
        first, old, new, last = (random_json() for _ in range(4))
        head, tail = spaced(["[", *first, ","]), spaced([",", *last, "]"])
        pairs.append([head + spaced(old) + tail, spaced(["[", *first, ",", *new, ",", *last, "]"])])
        expected.append(re.escape(head) + r"[ \t]*".join(map(re.escape, ["", *new, ""])) + re.escape(tail))
    damaged = [damage(stored) for stored, _ in pairs for _ in range(5)]
    results, altered, deep = page.driver.execute_async_script(RESPACE, pairs, damaged)
    for (stored, _), pattern, (unedited, edited) in zip(pairs, expected, results):
        assert unedited == stored and re.fullmatch(pattern, edited), stored
    assert not altered and deep < 3000000


def test_leases_are_paged_searched_and_revoked(page, server, scale):
    count = scale(60, hunt=10000)
    for lease in range(1, count):
        post(server, "lease/grant", {"ID": lease, "TTL": 3600})
    post(server, "lease/grant", {"ID": -2, "TTL": 3600})
    for i in range(5):
        put(server, "/held/%d" % i, "", -2)
    page.open(server.url + "/#/leases")
    page.see("1–25 of " + "{:,}".format(count).replace(",", "\u2009"), "%016x" % 25, " / 60 min")
    page.press("Next")
    page.see("26–50 of", "%016x" % 50)
    page.wait("25 leases", lambda: page.text().count("no keys") == 25)
    page.write("Lease ID or key prefix", "/held/")
    page.wait("the query in its URL", lambda: page.run("return location.hash") == "#/leases//held/")
    page.see("fffffffffffffffe", "/held/2")
    assert "/held/3" not in page.text() and "%016x" % 26 not in page.text()
    page.press("and 2 more")
    page.press("/held/4")
    page.see("Version")
    page.press("fffffffffffffffe")
    page.press("Revoke")
    page.see("This deletes its 5 keys.")
    put(server, "/held/5", "", -2)
    page.press("Confirm: Revoke")
    page.see("Revoked lease fffffffffffffffe and deleted its 6 keys.", "No lease matches")
    assert get(server, "/held/0") is None

    page.open(server.url + "/#/keys//held/0")
    page.press("Undo")
    page.see("It no longer has a lease, so it will not expire.")


def test_the_cluster_page_shows_replicas_and_missing_voters(page, build):
    members = GatewayCluster(build.server, support.scratch("console", in_memory=True), size=1, join=True).start()
    edge = members.add("edge", "--replica")
    page.open(edge.url + "/#/cluster")
    page.see("All 2 members are healthy", "replica")
    founder = members.allow_growth().members[0]
    post(founder, "quoral/voters", {"target": 3})
    founder.terminate()
    founder.extra.pop()  # the longer --join
    founder.start()
    page.see("The cluster has 1 of 3 voting members", "start more")
    page.see("--join has only one founder", "This page then shows the list to use")
    page.open(members.members[0].url + "/#/cluster")
    edge.kill()
    page.see("edge is not responding", "unreachable replica")
    members.add("more", wait=False)
    page.see("Set “join: m0=127.0.0.1:", ",more=127.0.0.1:")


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


def test_stored_markup_is_shown_as_text(page, server):
    name = HOSTILE.replace("/", "|").replace(" ", "_")  # service names have neither
    put(server, "/h/" + HOSTILE, HOSTILE)
    put(server, "/leased/" + HOSTILE, "", grant(server, 600))
    put(server, "/h/" + HOSTILE, HOSTILE + "\n\x1b[31m\u202etxt")
    put(server, "/services/%s/%s" % (name, name), json.dumps(
        {"address": HOSTILE, "state": "unready", "reason": HOSTILE, "metadata": {HOSTILE: HOSTILE}}))
    post(server, "auth/role/add", {"name": HOSTILE})
    post(server, "auth/user/add", {"name": HOSTILE, "password": "x"})
    post(server, "auth/user/grant", {"user": HOSTILE, "role": HOSTILE})
    post(server, "auth/role/grant", {"name": HOSTILE, "perm": {"key": to64(HOSTILE)}})
    places = {"keys//h/": HOSTILE, "services": name, "services/" + urllib.parse.quote(name, safe=""): HOSTILE + "=",
              "leases": "/leased/" + HOSTILE, "access": "the key " + HOSTILE, "live": "watching"}
    for place, seen in places.items():
        page.open(server.url + "/#/" + place)
        page.see(seen)
        if place == "live":
            put(server, "/h/live" + HOSTILE, HOSTILE)
            page.see("/h/live" + HOSTILE)
        if place == "keys//h/":
            page.see("\\x1b[31m\\u{202e}txt")
            page.press("/h/" + HOSTILE, ".history")
            page.see("Version\n2")
            page.press("Undo")
            page.see("Restored /h/" + HOSTILE)
            page.press("Edit")
        assert page.run("return document.querySelectorAll('img, main script').length") == 0, "markup in " + place
        assert "BAD" not in page.run("return document.title"), "a script has run in " + place
        errors = page.errors()
        assert not errors, "%s: %s" % (place, errors)
    # Even an injected script could not create markup.
    makes_none = "try { document.body.innerHTML = 'x'; return false } catch { return true }"
    assert page.run(makes_none), "innerHTML works"
    assert "TrustedHTML" in str(page.errors()), "another reason"


# Returns the names in the first column of a table.
FIRST_COLUMN = """
return [...document.querySelectorAll(`table[aria-label="${arguments[0]}"] td:first-child`)]
    .map((td) => td.innerText);"""


def test_load_names_the_busiest_user_and_keys_as_text(page, new_member):
    server = new_member("--bcrypt-cost=4")
    add_users(server)
    post(server, "auth/user/add", {"name": HOSTILE, "password": "secret"})
    post(server, "auth/user/grant", {"user": HOSTILE, "role": "app"})
    post(server, "auth/enable", {})
    token = post(server, "auth/authenticate", {"name": HOSTILE, "password": "secret"})["token"]
    keys = ["/app/<img src=x>\u202e"] + ["/app/%d" % i for i in range(7)]

    def leaders_after_writes(table):
        for key in keys:  # old load leaves the window
            post(server, "kv/put", {"key": to64(key), "value": to64("x" * (50000 if key == keys[0] else 1))}, token)
        refresh(page)
        return page.run(FIRST_COLUMN, table)

    page.open(server.url + "/#/load")
    log_in(page, "root")
    page.press("Written")
    page.wait("the key", lambda: leaders_after_writes("Hottest keys")[:1] == ["/app/<img src=x>\\u{202e}"])
    page.wait("the user", lambda: any(name.startswith(HOSTILE[:20]) for name in leaders_after_writes("Users")[:1]))
    assert page.run("return document.querySelectorAll('img, main script').length") == 0
    page.wait("five keys", lambda: len(leaders_after_writes("Hottest keys")) == 5)
    page.press("Show more", "section:has([aria-label='Hottest keys'])")
    page.wait("all keys", lambda: len(leaders_after_writes("Hottest keys")) == len(keys))
    page.press("中文")
    page.see("热点键", "处理时间/秒")


def add_users(server):
    post(server, "auth/role/add", {"name": "app"})
    prefix = {"permType": "READWRITE", "key": "L2FwcC8=", "range_end": "L2FwcDA="}  # /app/ up to /app0
    post(server, "auth/role/grant", {"name": "app", "perm": prefix})
    post(server, "auth/role/grant", {"name": "app", "perm": {"permType": "READ", "key": "L3NpbmdsZQ=="}})  # /single
    for user, role in (("root", "root"), ("alice", "app")):
        post(server, "auth/user/add", {"name": user, "password": "secret"})
        post(server, "auth/user/grant", {"user": user, "role": role})


def log_in(page, user):
    page.write("Name", user)
    page.write("Password", "secret")
    page.press("Log in", "form")
    page.see("Log out")


def test_a_prefix_without_a_separator_is_granted_only_on_request(page, server):
    def grant_prefix(prefix):
        page.press("Grant permission")
        page.write("Prefix (empty: all keys)", prefix)
        page.press("Save", "form")

    post(server, "auth/role/add", {"name": "app"})
    page.open(server.url + "/#/access")
    grant_prefix("/app")
    page.see("Did you mean /app/?")
    assert "perm" not in post(server, "auth/role/get", {"role": "app"})
    page.press("Grant for any continuation")
    page.see("(read: keys that start with /app)")
    grant_prefix("/more/")
    page.see("(read: keys that start with /more/)")


def test_every_form_of_key_range_is_described_and_browsable(page, server):
    ranges = {("\0", "\0"): "all keys", ("\0", "b"): "all keys before b", ("c", ""): "the key c",
              ("d/", "d0"): "keys that start with d/", ("f/2", "f/4"): "keys from f/2 up to, but not including, f/4",
              ("x", "\0"): "x and all keys after it"}
    add_users(server)
    post(server, "auth/role/add", {"name": "viewer"})
    post(server, "auth/user/grant", {"user": "alice", "role": "viewer"})
    for key, end in ranges:
        post(server, "auth/role/grant", {"name": "viewer", "perm": {"key": to64(key), "range_end": to64(end)}})
    for key in ("a", "b", "c", "cc", "d/1", "f/1", "f/2", "f/3", "f/4", "w", "x", "z"):
        put(server, key, "", grant(server, 600) if key in "ab" else 0)
    post(server, "auth/enable", {})
    root = post(server, "auth/authenticate", {"name": "root", "password": "secret"})["token"]

    def shows_tree(rows):
        script = "return document.querySelector('.rows')?.innerText ?? ''"
        page.wait(rows, lambda: page.run(script).split() == rows.split())

    page.open(server.url + "/#/keys")
    log_in(page, "alice")
    shows_tree("a b c cc d/ 1 f/ 4 w x z")
    page.press("Log out")
    page.open(server.url + "/#/access")
    log_in(page, "root")
    page.see(*("read: " + text for text in ranges.values()), "read and write: keys that start with /app/")
    page.run("document.querySelector('[aria-label=\"Revoke from viewer: read: all keys\"]').click()")
    page.press("Confirm: Revoke")
    page.see("Revoked a permission from the role viewer (read: all keys).")
    page.press("Delete", "[aria-label=Roles]")
    page.see("Users with this role: 1.")
    page.press("Confirm: Delete")
    page.see("Deleted the role app. Users who lost it: 1.")
    assert post(server, "auth/user/get", {"name": "alice"}, root)["roles"] == ["viewer"]
    page.press("Delete", "[aria-label=Users] tr:last-child")
    page.press("Confirm: Delete")
    page.see("Nothing was changed: etcdserver: invalid auth management")

    page.press("Keys")
    shows_tree("a b c cc d/ 1 f/ 4 w x z")
    page.press("Log out")
    log_in(page, "alice")
    shows_tree("a c d/ 1 f/ 2 x z")
    page.press("Leases")
    page.see("Showing only the leases of keys that you may read.", " / 10 min\n\t\na")
    assert page.text().count(" / 10 min") == 1 and "Revoke" not in page.text()


# Loads the session as if the member had no leader, when a request for roles would block. Returns the requests made.
WITHOUT_LEADER = """
const [done, before, paths] = [arguments[0], window.fetch, []];
import('/console/session.js').then(async ({may, refresh}) => {
    window.fetch = async (path, ...rest) => {
        const response = await before(path, ...rest);
        if (/session|auth/.test(path)) paths.push(path);
        return path === './console/session' ? Response.json({...await response.json(), leader: false}) : response;
    };
    await refresh();
    window.fetch = before;
    done([may.user, paths]);
});"""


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

    add_users(server)
    post(server, "auth/enable", {})
    page.open("about:blank")
    page.open(server.url)
    page.write("Name", "alice")
    page.write("Password", "wrong")
    page.press("Log in", "form")
    page.see("authentication failed, invalid user ID or password")
    log_in(page, "alice")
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
    assert page.driver.execute_async_script(WITHOUT_LEADER) == ["alice", ["./console/session"]]
    page.press("Access")
    page.see("You need the root role to view users and roles.")
    assert "Load" not in page.text()
    page.open(server.url + "/#/load")
    page.see("You need the root role to view the load")
    page.press("Log out")
    page.see("Log in")
    assert page.fetch("/v3/kv/range", {"key": "L2FwcC9vbmU="})[0] != 200, "she is still logged in"


# Shows and hides a message before a field, in both ways that pages do it. Returns whether the field was kept each time.
MESSAGE_BEFORE_FIELD = """
const done = arguments[0];
import('/console/view.js').then(({draw, h}) => done(['', null].flatMap((nothing) => {
    const form = document.createElement('form');
    const show = (message) => (draw(form, h('h1'), message, h('input'), ''), form.querySelector('input'));
    const field = show(nothing);
    return [show(h('p')) === field, show(nothing) === field];
})));"""

# Logs out while a request that lacks the login is being rejected. Returns whether the login is reported as expired.
REJECTED_DURING_LOGOUT = """
const done = arguments[0];
Promise.all([import('/console/session.js'), import('/console/api.js')]).then(async ([session, {link}]) => {
    const loggedOut = session.logOut();
    const before = window.fetch;
    window.fetch = (...all) => (window.fetch = before, loggedOut.then(() => before(...all)));
    session.watchLogout(() => done(session.may.ended));
    link.ended();
});"""


def test_login_form_is_not_disturbed_after_a_logout(page, server):
    add_users(server)
    post(server, "auth/enable", {})
    page.open(server.url + "/#/access")
    log_in(page, "root")
    assert page.driver.execute_async_script(MESSAGE_BEFORE_FIELD) == [True] * 4
    assert page.driver.execute_async_script(REJECTED_DURING_LOGOUT) is False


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
    data = sum(size for name, size in sizes if "/v3/" in name)
    assert data < 40000 and sum(size for _, size in sizes) - data < 100000, str(sizes)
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


# ---- services ----

def register(server, key, address, lease=0, **fields):
    return put(server, "/services/" + key, json.dumps({"address": address, **fields}), lease)


def first_cells(page):
    return page.run("return [...document.querySelectorAll('tbody td:first-child')].map((each) => each.innerText)")


def test_failing_and_open_workers_shared_addresses_and_crash_loops_are_marked(page, server):
    server.wait_for_log("feature level has risen")
    register(server, "mail/m1", "tcp://172.17.0.2:1", open=True)
    register(server, "mail/m2", "tcp://172.17.0.2:1")
    register(server, "mail/m3", "tcp://m3:1", failing=True, host="<b>rack-7")
    page.open(server.url + "/#/services")
    page.see("1 service is degraded", "3 of 3", "1 failing", "2 share an address", "1 open")
    page.press("mail")
    page.see("QUORAL_WORKER_ADDRESS", "QUORAL_SECURE_WORKERS", "<b>rack-7")
    states = page.run("return [...document.querySelectorAll('tbody td:nth-child(2)')].map((each) => each.innerText)")
    assert [" ".join(each.split()) for each in states] == [
        "ready shared address open", "ready shared address", "ready failing"]
    register(server, "mail/m3", "tcp://m3:1")
    page.gone("failing")
    for lease in [grant(server, 600) for _ in range(3)]:
        register(server, "mail/<b>m4", "tcp://m4:1", lease, state="unready", health_error="program failed: " + HOSTILE)
        post(server, "lease/revoke", {"ID": lease})
    page.see("crash loop", "three times in five minutes")
    assert page.text().count("<b>m4: program failed: " + HOSTILE) == 4  # in the warning, and in each change
    page.open(server.url + "/#/services")
    page.see("1 service is degraded", "3 of 3", "crash loop")


def test_services_are_listed_worst_first_and_the_header_shows_trouble(page, server):
    register(server, "zebra/z1", "tcp://z1:1", lease := grant(server, 600))
    post(server, "lease/revoke", {"ID": lease})
    register(server, "api/a1", "tcp://a1:1")
    register(server, "mail/m1", "tcp://m1:1")
    register(server, "mail/m2", "tcp://m2:1", state="unready", health_error=HOSTILE)
    put(server, "/service-layouts/user.rpc/", "go-zero")
    put(server, "user.rpc/17", "10.0.0.9:80")
    page.open(server.url + "/#/keys")  # the console opens only after the loss
    page.press("1 service is down", "header")
    page.see("1 degraded · 2 healthy", "none left", "z1: left without draining", "1 not ready")
    assert first_cells(page) == ["zebra", "mail", "api", "user.rpcgo-zero · read-only"]
    page.write("Search services and instances", "10.0.0.9")
    page.gone("zebra")
    page.press("user.rpc")
    page.see("10.0.0.9:80", "cannot be drained here")
    assert "Drain" not in page.text()

    register(server, "zebra/z2", "tcp://z2:1")
    page.press("‹ All services")
    page.see("1 service is degraded")
    page.wait("kept the search", lambda: first_cells(page) == ["user.rpcgo-zero · read-only"])
    page.open(server.url + "/#/services/mail")
    page.see(HOSTILE)
    assert not page.run("return document.querySelector('.service-instances img')")


def test_service_shows_its_instances_and_drains_one(page, server):
    lease = grant(server, 600)
    value = {"address": "tcp://10.0.0.9:1", "metadata": {"zone": "a"}, "follows": ["/config/"]}
    put(server, "/services/resize/w2", json.dumps(value), lease)
    post(server, "kv/txn", {"success": [
        {"request_put": {"key": to64(key), "value": to64(json.dumps(text))}} for key, text in [
            *(("/services/resize/x%d" % i, {"address": "tcp://10.0.0.%d:1" % i}) for i in range(10, 70)),
            *(("/shards/resize/%d" % i, {"instance": "w2"}) for i in (0, 1, 2, 10)), ("/shards/resize/count", 12)]]})
    page.open(server.url + "/#/services/resize")
    page.see("61 ready", "4 of 12 shards have an owner", "zone=a", "(0–2, 10)", "none yet", "1–50 of 61")
    assert first_cells(page)[:2] == ["tcp://10.0.0.9:1", "tcp://10.0.0.10:1"]
    search = page.field("Search addresses, names and metadata")
    page.press("Drain")
    page.press("Confirm: Drain")
    page.see("Instance w2 of resize is draining.", "60 ready · 1 draining", "started draining")
    assert search == page.field("Search addresses, names and metadata"), "the new filter would interrupt typing"
    assert json.loads(get(server, "/services/resize/w2")) == {**value, "state": "draining"}
    page.press("Next")
    page.see("51–61 of 61", "tcp://10.0.0.69:1")
    page.press("draining", ".choice")
    page.wait("one row", lambda: first_cells(page) == ["tcp://10.0.0.9:1"])
    post(server, "lease/revoke", {"ID": lease})
    page.see("No instances match", "left after draining")
    put(server, "/services/resize/typo", '{"adress":"x"}')
    page.see("Skipped instances: 1", "/services/resize/typo: address must be")
    page.press("‹ All services")
    page.see("healthy", "Skipped instances: 1")


def test_suspects_are_listed_until_a_successor_registers(page, server):
    def registers():
        """Fails if the lease has already expired."""
        instance = json.dumps({"address": "ipc:///w3", "suspect_ms": 600000})
        request = {"key": to64("/services/resize/w3"), "value": to64(instance), "lease": grant(server, 2)}
        return fetch(server, "/v3/kv/put", json.dumps(request).encode())[0] == 200

    support.wait_until("the instance is registered", registers)
    page.open(server.url + "/#/services/resize")
    page.see("0 ready · 1 suspect", "lease expired", "ipc:///w3")
    register(server, "resize/w4", "tcp://w4:5555")
    page.see("tcp://w4:5555")
    page.gone("suspect")
