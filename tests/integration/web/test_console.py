"""The console in a real browser, used as people use it (docs/console.md).

Parts: repair (a bad write is found and undone with one member down), edit, services, hostile, login, foreign,
unfinished, keys.
"""

import http.server
import json
import os
import shutil
import signal
import threading
import time
import urllib.request

from harness import browser
from harness import cluster
from harness import netns
from harness import support

HOSTILE = "<img src=x onerror=document.title='BAD'><script>document.title='BAD'</script>\"'&lt;"


class Story:
    """One browser, and servers as the parts want them."""

    def __init__(self, options):
        self.options = options
        self.directory = support.scratch("console", in_memory=True)
        self.rpc, _ = support.load_messages()
        self.page = browser.Browser()
        self.running = []
        self.calls = {}

    def close(self):
        self.page.close()
        for calls in self.calls.values():
            calls.close()
        for server in self.running:
            server.stop()
        shutil.rmtree(self.directory)

    def server(self, *flags):
        path = os.path.join(self.directory, "s%d" % len(self.running))
        server = support.Server(self.options.server, path, flags)
        self.running.append(server)
        return server.start()

    def call(self, server, method, request):
        if server.target not in self.calls:
            self.calls[server.target] = support.Calls(server.target)
        return self.calls[server.target].unary("etcdserverpb." + method)(
            request.SerializeToString(), timeout=support.PATIENCE_S)

    def put(self, server, key, value, lease=0):
        self.call(server, "KV/Put", self.rpc.PutRequest(key=key.encode(), value=value.encode(), lease=lease))

    def get(self, server, key):
        answer = self.rpc.RangeResponse.FromString(
            self.call(server, "KV/Range", self.rpc.RangeRequest(key=key.encode())))
        return answer.kvs[0].value.decode() if answer.kvs else None

    def check(self, fine, text):
        if not fine:
            support.fail("%s\n%s" % (text, self.page.text()))


def script(server, path, body):
    """What a page does, a script can: the same call without a browser."""
    request = urllib.request.Request(server.url + "/v3/" + path, json.dumps(body).encode())
    with urllib.request.urlopen(request, timeout=support.PATIENCE_S) as answer:
        return json.load(answer)


# That of a double click, as soon as there is a button again. Returns how many requests it has made.
SECOND_CLICK = """
const button = document.querySelector('.history li:first-child button:enabled');
if (!button) return null;
const before = window.fetch;
let requests = 0;
window.fetch = (...all) => (requests++, before(...all));
button.dispatchEvent(new MouseEvent('click', {detail: 2}));
window.fetch = before;
return {requests};"""


def repair(story):
    """Somebody has written nonsense, and one member is down."""
    members = cluster.Cluster(story.options.server, os.path.join(story.directory, "cluster"))
    os.mkdir(members.directory)
    for member in members.members:
        member.extra.append("--console=write")
    story.running += members.members
    members.start()
    leader = members.leader()
    looked_at, other = [m for m in members.members if m is not leader]
    for i in range(20):
        story.put(leader, "/app/flags/%02d" % i, '{"on":true}')
    story.put(leader, "/app/limits", '{"requests":1000,"burst":20}')
    story.put(leader, "/app/limits", '{"requests":0,"burst":20}')
    other.kill()

    page = story.page
    page.open(looked_at.url)
    page.see(other.label + " does not answer", "The cluster goes on.", "reached · " + other.url)
    page.press("Keys")
    page.press("/app/")
    page.see("Changes below", '"requests": 1000,', '"requests": 0,')
    page.press("Undo", "li:first-child")
    page.wait("undone", lambda: story.get(leader, "/app/limits") == '{"requests":1000,"burst":20}')
    clicked = page.wait("a button for the new change", lambda: page.run(SECOND_CLICK))
    story.check(clicked["requests"] == 0, "a double click undoes twice")
    page.press("/app/limits", ".history")
    page.see("Version\n3")

    # Somebody deletes a whole folder, which is one revision.
    page.press("Keys")
    delete = story.rpc.DeleteRangeRequest(key=b"/app/flags/", range_end=b"/app/flags0")
    story.call(leader, "KV/DeleteRange", delete)
    page.press("/app/")
    page.see("20 keys changed together in revision")
    page.press("Undo all")
    page.wait("all of them", lambda: story.get(leader, "/app/flags/00") and story.get(leader, "/app/flags/19"))

    # The member that shows the page is left alone: it shows what it has, also to who comes now.
    leader.kill()
    page.see("No leader: nothing can be written", "This is what the member has.")
    page.open("about:blank")
    page.open(looked_at.url + "/#/keys//app/limits")
    page.see("This is what the member has.", '"requests": 1000,', "History")
    story.check("Edit" not in page.text(), "it offers to write")
    leader.start()
    page.see("Edit")
    leader = members.leader()
    if leader is looked_at:
        looked_at = next(m for m in members.members if m.alive() and m is not leader)
        page.open(looked_at.url + "/#/keys//app/limits")
        page.see("Version\n3")

    # The member that shows the page goes, too; the page says so, and goes on when it is back.
    looked_at.kill()
    page.see("This member does not answer", leader.label)
    looked_at.start(wait=False)
    page.gone("This member does not answer")
    looked_at.wait_ready(support.PATIENCE_S)
    looked_at.pause()  # it hangs: its connections stay open, so no call fails
    page.see("This member does not answer", leader.label)
    looked_at.process.send_signal(signal.SIGCONT)
    page.gone("This member does not answer")
    other.start()
    page.press("Cluster")
    page.see("All 3 members serve")
    leader = members.leader()  # without two of them there was none, so it may be another one
    page.open(leader.url)
    page.press("Make leader")
    page.wait("another leader", lambda: members.leader() is not leader)
    for member in members.members:
        member.stop()


def edit(story):
    """A key from its beginning to its end, while somebody else writes as well."""
    server, page = story.server("--console=write"), story.page
    page.open(server.url + "/#/keys")
    page.see("No keys yet")
    page.press("New key")
    page.write("Key", "/app/one")
    page.write("Value", "first\nsecond")
    page.press("Save")
    page.see("created", "first")
    story.check(story.get(server, "/app/one") == "first\nsecond", "another value was written")

    # Enter and Escape lead back to where one was.
    page.run("return [...document.querySelectorAll('button')].find((each) => each.innerText === 'Edit')").send_keys(
        "\ue007")
    page.field("Value").send_keys("\ue00c")
    page.see("Delete")
    page.wait("the focus", lambda: page.run("return document.activeElement.tagName") == "BUTTON")

    page.press("Edit")
    page.write("Value", "mine")
    story.put(server, "/app/one", "theirs")
    page.press("Save")
    page.see("Somebody else has changed this key meanwhile")
    story.check(story.get(server, "/app/one") == "theirs", "it was written over")
    page.press("Write mine over it")
    page.see("Saved.")
    story.check(story.get(server, "/app/one") == "mine", "it was not written")

    page.press("Restore this", "li:last-child")
    page.wait("the first value", lambda: story.get(server, "/app/one") == "first\nsecond")
    page.press("Delete")
    page.press("Delete", "[role=alertdialog]")
    page.see("There is no such key", "deleted")
    story.check(story.get(server, "/app/one") is None, "it is still there")
    page.press("Undo", "li:first-child")
    page.wait("the key again", lambda: story.get(server, "/app/one") == "first\nsecond")

    story.put(server, "/app/empty", "")
    page.open(server.url + "/#/keys//app/empty")
    page.see("created", "The value is empty.")
    story.check("The same value" not in page.text(), "an empty value is no repetition")

    # Line ends of Windows do not survive a text field, so such a value is edited as bytes.
    story.put(server, "/app/two", "a\r\nb")
    page.open(server.url + "/#/keys//app/two")
    page.see("Size\n4 B")
    page.press("Edit")
    story.check(page.field("Value, as bytes in hexadecimal").get_attribute("value") == "61 0d 0a 62", "other bytes")
    page.press("Save")
    page.see("Saved.")
    story.check(story.get(server, "/app/two") == "a\r\nb", "other line ends")


def streams(server):
    """How many watches a member has."""
    members = script(server, "quoral/overview", {})["members"]
    return int(members[0].get("watchers", 0))


# Of streams that begin from now on.
COUNT_OCTETS = """
window.octets = 0;
window.EventSource = class extends EventSource {
    constructor(...given) {
        super(...given);
        this.addEventListener('message', ({data}) => { window.octets += data.length; });
    }
};"""


def live_after_a_compaction(story, server):
    """A tab behind others, whose place is compacted meanwhile, goes on from now: it does not read all that is there."""
    page, keys, each = story.page, 200, 10000
    for i in range(keys):
        story.put(server, "/large/%d" % i, "x" * each)
    page.run(COUNT_OCTETS)
    page.hide()
    page.wait("no stream", lambda: not streams(server))
    for i in range(2):
        put = story.call(server, "KV/Put", story.rpc.PutRequest(key=b"/app/e"))
    revision = story.rpc.PutResponse.FromString(put).header.revision
    story.call(server, "KV/Compact", story.rpc.CompactionRequest(revision=revision))
    page.hide(False)
    page.wait("a stream", lambda: streams(server))
    story.put(server, "/app/f", "two, after it")
    page.see("two, after it")
    story.check(page.run("return window.octets") < keys * each / 2, "it reads all keys")


def services(story):
    """Instances come, drain and go, and Live tells of it."""
    server, page = story.server("--console=write"), story.page
    lease = story.rpc.LeaseGrantResponse.FromString(
        story.call(server, "Lease/LeaseGrant", story.rpc.LeaseGrantRequest(TTL=600))).ID
    page.open(server.url + "/#/services")
    page.see("No services yet")
    for name in ("w1", "w2"):
        value = {"address": "tcp://%s:5555" % name, "metadata": {"zone": "a"}}
        story.put(server, "/services/resize/" + name, json.dumps(value), lease)
    page.see("2 of 2 ready", "tcp://w2:5555", " / 10 min", "came")
    page.press("Drain")
    page.see("1 of 2 ready", "draining")
    drained = json.loads(story.get(server, "/services/resize/w1"))
    story.check(drained == {"address": "tcp://w1:5555", "metadata": {"zone": "a"}, "state": "draining"}, str(drained))

    page.press("Live")
    page.see("listening")
    story.put(server, "/app/a", "one")
    story.put(server, "/app/b", "two")
    page.see("/app/a", "two")
    page.write("Find in key, value or user", "TWO")
    page.gone("/app/a")
    page.press("Pause")
    story.put(server, "/app/c", "two again")
    page.see("paused, 1 wait")
    story.check("two again" not in page.text(), "it does not pause")
    page.press("Go on")
    page.see("two again")
    # A tab behind others needs no connection, of which a browser has six, and misses nothing.
    page.hide()
    story.put(server, "/app/d", "two, unseen")
    page.wait("no stream", lambda: not streams(server))
    story.check("unseen" not in page.text(), "it listens")
    page.hide(False)
    page.see("two, unseen")
    live_after_a_compaction(story, server)
    page.press("/app/c")
    page.see("two again", "History")

    page.press("Access")
    page.see("%x" % lease, "/services/resize/w2")
    page.press("Revoke")
    page.press("Yes: Revoke")
    page.see("There are none.")
    story.check(story.get(server, "/services/resize/w2") is None, "its keys are still there")
    suspects(story, server)


def suspects(story, server):
    """The page lists suspects although their keys are gone, until a successor replaces them."""
    page = story.page
    page.press("Services")
    lease = story.rpc.LeaseGrantResponse.FromString(
        story.call(server, "Lease/LeaseGrant", story.rpc.LeaseGrantRequest(TTL=2))).ID
    story.put(server, "/services/resize/w3", json.dumps({"address": "ipc:///w3", "suspect_ms": 600000}), lease)
    page.see("suspect", "lease expired", "ipc:///w3", "none is ready")
    story.put(server, "/services/resize/w4", json.dumps({"address": "tcp://w4:5555"}))
    page.see("1 of 1 ready")


def hostile(story):
    """What users stored stays text, wherever it is shown."""
    server, page = story.server("--console=write"), story.page
    name = HOSTILE.replace("/", "|")
    story.put(server, "/h/" + HOSTILE, HOSTILE)
    story.put(server, "/h/" + HOSTILE, HOSTILE + "\n\x1b[31m\u202etxt")
    story.put(server, "/services/%s/%s" % (name, name), json.dumps(
        {"address": HOSTILE, "state": HOSTILE, "reason": HOSTILE, "metadata": {HOSTILE: HOSTILE}}))
    script(server, "auth/role/add", {"name": HOSTILE})
    script(server, "auth/user/add", {"name": HOSTILE, "password": "x"})
    script(server, "auth/user/grant", {"user": HOSTILE, "role": HOSTILE})
    for place, seen in {"keys//h/": HOSTILE, "services": name, "access": HOSTILE, "live": "listening"}.items():
        page.open("about:blank")
        page.open(server.url + "/#/" + place)
        page.see(seen)
        if place == "live":
            story.put(server, "/h/live" + HOSTILE, HOSTILE)
            page.see("/h/live" + HOSTILE)
        if place == "keys//h/":
            page.see("\\x1b[31m\\u{202e}txt")
            page.press("/h/" + HOSTILE, ".history")
            page.see("Version\n2")
            page.press("Edit")
        story.check(page.run("return document.querySelectorAll('img, main script').length") == 0, "markup in " + place)
        story.check("BAD" not in page.run("return document.title"), "a script has run in " + place)
        errors = page.errors()
        story.check(not errors, "%s: %s" % (place, errors))
    # Even a script that somebody smuggled in could not make markup.
    makes_none = "try { document.body.innerHTML = 'x'; return false } catch { return true }"
    story.check(page.run(makes_none), "innerHTML works")
    story.check("TrustedHTML" in str(page.errors()), "another reason")


def enforce_users(server):
    script(server, "auth/role/add", {"name": "app"})
    prefix = {"permType": "READWRITE", "key": "L2FwcC8=", "range_end": "L2FwcDA="}  # /app/ up to /app0
    script(server, "auth/role/grant", {"name": "app", "perm": prefix})
    script(server, "auth/role/grant", {"name": "app", "perm": {"permType": "READ", "key": "L3NpbmdsZQ=="}})  # /single
    for user, role in (("root", "root"), ("alice", "app")):
        script(server, "auth/user/add", {"name": user, "password": "secret"})
        script(server, "auth/user/grant", {"user": user, "role": role})
    script(server, "auth/enable", {})


def login(story):
    """Without users a page only reads; then who has logged in does what is permitted."""
    server, page = story.server(), story.page
    story.put(server, "/app/one", "value")
    story.put(server, "/other", "value")
    story.put(server, "/single", "read alone")
    page.open(server.url + "/#/keys//app/one")
    page.see("read-only", "History")
    story.check("Edit" not in page.text() and "Undo" not in page.text(), "it offers to write")
    put = {"key": "L2FwcC9vbmU=", "value": "eA=="}
    status, text = page.fetch("/v3/kv/put", put)
    story.check(status == 403 and "read-only" in text and story.get(server, "/app/one") == "value", "a page writes")

    enforce_users(server)
    page.open("about:blank")
    page.open(server.url)
    page.write("Name", "alice")
    page.write("Password", "wrong")
    page.press("Log in", "form")
    page.see("authentication failed, invalid user ID or password")
    page.write("Password", "secret")
    page.press("Log in", "form")
    page.see("alice", "The member serves")
    cookie = next(each for each in page.driver.get_cookies() if each["name"].startswith("quoral-"))
    story.check(cookie["httpOnly"] and cookie["sameSite"] == "Strict", str(cookie))
    page.press("Keys")
    page.press("/single")
    page.see("read alone")
    page.press("/app/")
    page.press("one")
    page.press("Edit")
    page.write("Value", "hers")
    page.press("Save")
    page.see("Saved.", "alice")
    story.check(page.fetch("/v3/kv/range", {"key": "L290aGVy"})[0] == 403, "she reads what is not hers")
    page.press("Access")
    page.see("Users and roles are for those with the role root.")
    page.press("Log out")
    page.see("Log in")
    story.check(page.fetch("/v3/kv/range", {"key": "L2FwcC9vbmU="})[0] != 200, "she is still logged in")

    off = story.server("--console=false")
    page.open(off.url)
    page.see("404 page not found")


def foreign(story):
    """A page of another server cannot use the browser of somebody who is logged in."""
    server, page = story.server("--console=write"), story.page
    story.put(server, "key", "value")

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):  # pylint: disable=invalid-name
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b"another page")

        def log_message(self, *_arguments):  # pylint: disable=arguments-differ
            pass

    other = http.server.HTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=other.serve_forever, daemon=True).start()
    page.open("http://127.0.0.1:%d/" % other.server_port)
    page.see("another page")
    put = {"key": "a2V5", "value": "eA=="}
    for more in ({}, {"mode": "no-cors", "credentials": "include"}):
        status, text = page.fetch(server.url + "/v3/kv/put", put, **more)
        story.check(status == 0, text)  # the browser shows it nothing
    story.check(story.get(server, "key") == "value", "it writes")
    story.check(all("CORS" in error for error in page.errors()), "another error")
    other.shutdown()


def unfinished(story):
    """A page of which a part does not come, since the network changes or the member goes meanwhile, comes by itself."""
    server, page = story.server("--console=write"), story.page
    story.put(server, "/app/one", "before")
    story.put(server, "/app/one", "after")
    for name in ("console.css", "app.js", "view.js"):
        page.block(name)
        page.open(server.url + "/#/keys//app/one")
        page.see("A part of this page did not come.")
        if name == "app.js":
            page.see("It is asked for again in 4 s.")  # each time later
        page.block()  # from now on it may come by itself, before anybody presses
        page.run("[...document.querySelectorAll('button')].find((each) => each.innerText === 'Try now')?.click()")
        page.see("History", "created")
        page.open("about:blank")
    # What compares values comes when it is needed.
    page.block("diff.js")
    page.open(server.url + "/#/keys//app/one")
    page.see("That did not work")
    page.block()
    page.press("all", ".history")
    page.see("before")
    page.errors()  # those were wanted


def keys(story):
    """However many keys there are, the first rows are there at once, and the keyboard leads to all."""
    server, page = story.server(), story.page
    began = time.monotonic()
    for first in range(0, story.options.keys, 100):
        txn = story.rpc.TxnRequest()
        for i in range(first, first + 100):
            folder = "/many/" if i % 2 else "/folders/%04d/" % (i // 2 % 1000)
            txn.success.add().request_put.key = b"%s%08d" % (folder.encode(), i)
        story.call(server, "KV/Txn", txn)
    wrote = time.monotonic() - began
    began = time.monotonic()
    page.open("about:blank")
    page.open(server.url + "/#/keys")
    page.see("/folders/", "/many/", "{:,}".format(story.options.keys // 2).replace(",", "\u2009"))
    first_view = time.monotonic() - began
    sizes = page.run("return performance.getEntries().map((each) => [each.name, each.transferSize || 0])")
    story.check(sum(size for _, size in sizes) < 100000, str(sizes))
    story.check(all(name.startswith(server.url) for name, _ in sizes if name.startswith("http")), str(sizes))
    began = time.monotonic()
    page.press("/many/")
    page.see("%08d" % 1)
    opened = time.monotonic() - began
    tree = page.run("return document.getElementById('tree')")

    def has_more():
        tree.send_keys("\ue010")  # End
        return page.run("return document.querySelector('.rows').clientHeight") > 600 * 26

    page.wait("600 rows", has_more)
    rows = page.run("return document.querySelectorAll('.row').length")
    story.check(rows < 100, "%d rows are drawn" % rows)
    tree.send_keys("\ue011\ue015\ue014")  # Home, down, right
    page.write("Keys that begin with…", "/folders/0007/")
    page.wait("only what fits", lambda: page.run(
        "return document.querySelector('.rows')?.innerText.startsWith('00000014')"))
    print("%d keys, written in %.1f s: first view after %.2f s, a folder of %d after %.2f s" %
          (story.options.keys, wrote, first_view, story.options.keys // 2, opened))


PARTS = {part.__name__: part for part in (repair, edit, services, hostile, login, foreign, unfinished, keys)}


def main():
    parser = support.arguments(__doc__)
    parser.add_argument("--part", action="append", choices=sorted(PARTS))
    parser.add_argument("--keys", type=int, default=4000, help="in the store of the part keys")
    options = support.parse(parser)
    netns.enter_loopback()  # Chromium ends connections, and calls with them, whenever an interface comes or goes
    story = Story(options)
    try:
        for name in story.options.part or PARTS:
            began = time.monotonic()
            PARTS[name](story)
            errors = story.page.errors()
            if errors:
                support.fail("%s: %s" % (name, errors))
            print("%s: %.1f s" % (name, time.monotonic() - began), flush=True)
    finally:
        story.close()
    support.count("console: %d stories" % len(story.options.part or PARTS))


if __name__ == "__main__":
    main()
