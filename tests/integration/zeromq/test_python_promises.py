"""What the Python client tells others of a program is true, also if its callbacks fail, it is slow to take what has
happened, drops its client, or gives a wrong password.

    python_promises.py --server build/release/quorald --ctl build/release/quoralctl
"""

import asyncio
import gc
import json
import logging
import os
import queue
import shutil
import subprocess
import sys

from harness import support
from harness.cluster_load import until
from harness.support import PATIENCE_S

sys.path.insert(0, os.path.join(support.ROOT, "client", "python", "src"))
try:
    import quoral
    import quoral.aio
    from quoral import LockState, ServiceState, put
except ModuleNotFoundError as missing:
    if missing.name != "zmq":
        raise
    support.skip("python3-zmq is not installed")

NOT_APPLIED = 7
LONG = 10 * PATIENCE_S  # of leases and windows: none of them ends by its time


def expect(what, found, wanted=True):
    if found != wanted:
        support.fail("%s: %r, not %r" % (what, found, wanted))


class Member:
    """The server, and a client that stands for all other programs."""

    def __init__(self, options, directory):
        self.program = options.ctl
        self.native, publish = ("tcp://127.0.0.1:%d" % port for port in support.free_ports(2))
        self.server = support.Server(options.server, directory + "/data", [
            "--listen-native-urls=" + self.native, "--listen-publish-urls=" + publish,
            "--native-progress-interval=100ms"])
        self.other = self.client()

    def client(self, kind=quoral.Client):
        return kind(self.native, PATIENCE_S)

    def ctl(self, *words):
        return subprocess.run([self.program, "--endpoints", self.server.url, "--command-timeout=%ds" % PATIENCE_S,
                               *words], capture_output=True, check=False).returncode

    def expect_applied(self, what, service, revision, wanted=True):
        """A report that must not come is given a moment; a longer one would only find more."""
        timeout = "%ds" % PATIENCE_S if wanted else "400ms"
        code = self.ctl("service", "applied", service, "--rev", str(revision), "--timeout", timeout)
        expect(what + ": exit code", code, 0 if wanted else NOT_APPLIED)

    def wait_for_key(self, prefix):
        changes = queue.Queue()
        with self.other.prefix(prefix, changes.put):
            changes.get(timeout=PATIENCE_S)

    def draining(self, name):
        """An instance, and the revision in which it has begun to drain, once a subscriber is known."""
        self.wait_for_key("/subscribers/%s/" % name)
        service = self.other.service(name, "address", ttl=LONG)
        expect("registered", service.wait())
        events = queue.Queue()
        with self.other.discover(name, on_event=events.put):
            events.get(timeout=PATIENCE_S)
            service.drain(LONG)
            return service, events.get(timeout=PATIENCE_S).instance.revision

    def announced(self, name):
        self.other.put("barrier", "")  # what was sent before has had its chance
        return int(self.other.get_all("/subscribers/%s/" % name)[0].value)


# ---- callbacks that fail ----

def check_failed_changes(member):
    other, seen, revisions = member.other, [], queue.Queue()

    def on_change(change):
        seen.append(change.key)
        json.loads(change.kv.value)

    def write(*operations):
        """Until the prefix has told of it, and of a later progress mark."""
        revision = other.txn([], operations).revision
        later = other.put("elsewhere", "").revision
        while revisions.get(timeout=PATIENCE_S) < later:
            pass
        return revision

    other.txn([], [put("config/a", "{broken"), put("config/b", "1")])
    with member.client() as client:
        config = client.prefix("config/", on_change, revisions.put).wait()
        service = client.service("changes", "address", ttl=LONG, follows=[config])
        member.wait_for_key("/services/changes/")
        write(put("config/b", "2"))
        expect("told after a failure in the first snapshot", seen, [b"config/a", b"config/b", b"config/b"])
        expect("ready after a failure in the first snapshot", service.wait(timeout=0.2), False)
        write(put("config/a", "1"))
        expect("ready when it is mended", service.wait())
        seen.clear()
        failed = write(put("config/a", "{broken"), put("config/b", "3"))
        write(put("config/b", "4"))
        expect("told after a failure", seen, [b"config/a", b"config/b", b"config/b"])
        member.expect_applied("after a mark and another key", "changes", failed, False)
        member.expect_applied("when it is mended", "changes", write(put("config/a", "2")))


def check_failed_events(member):
    seen = queue.Queue()

    def on_event(event):
        seen.put(event.instance.state)
        if event.instance.state == "draining":
            sys.exit()

    with member.client() as client:
        discovery = client.discover("events", announce=True, on_event=on_event).wait()
        service, revision = member.draining("events")
        discovery.wait(member.other.put("elsewhere", "").revision)
        client.put("barrier", "")
        expect("told", [seen.get(timeout=PATIENCE_S) for _ in range(2)], ["ready", "draining"])
        expect("announced after a failure", member.announced("events") >= revision, False)
        service.close()


# ---- clients that are dropped or closed ----

def check_dropped_clients(member):
    lock, service = member.client().lock("dropped", ttl=LONG), member.client().service("dropped", "address", ttl=LONG)
    gc.collect()
    expect("held and registered without a client", lock.wait() and service.wait())
    expect("still held", member.other.txn([lock.guard]).succeeded)
    expect("still registered", len(member.other.get_all("/services/dropped/")), 1)
    lock.close()
    expect("a closed lock", (lock.state, lock.token, lock.wait()), (LockState.LOST, 0, False))
    service.close()
    with member.other.lock("dropped") as next_one:
        expect("the next holder", next_one.wait())


def check_close_in_callback(member):
    client = member.client()
    service = client.service("closed", "address", ttl=LONG)
    expect("registered", service.wait())
    client.prefix("stop", on_change=lambda change: client.close()).wait()
    member.other.put("stop", "")
    expect("gone after close() in a callback", service.wait(ServiceState.GONE))
    with member.other.prefix("/services/closed/") as keys:
        until("its key is gone", lambda: not keys.wait(member.other.put("barrier", "").revision))


# ---- asyncio ----

async def check_views(member, client):
    async with client.prefix("view/") as prefix:
        await prefix.wait(member.other.txn([], [put("view/a", "1"), put("view/b", "1")]).revision)
        views = prefix.keys(), prefix.values(), prefix.items()
        await prefix.wait(member.other.txn([], [put("view/a", "2"), quoral.delete("view/b")]).revision)
        expect("views of one revision", list(map(list, views)),
               [[b"view/a", b"view/b"], [b"1", b"1"], [(b"view/a", b"1"), (b"view/b", b"1")]])


async def check_first_changes(member, client):
    member.other.put("first/a", "")
    prefix = client.prefix("first/")
    client._client.prefix("first/").wait().close()  # as if this thread had not run for so long
    changes = prefix.changes()
    expect("the first change", (await asyncio.wait_for(changes.__anext__(), PATIENCE_S)).key, b"first/a")


async def check_untaken_events(member, client):
    async with client.discover("untaken", announce=True) as discovery:
        events = discovery.events()
        service, revision = member.draining("untaken")
        await discovery.wait(revision)
        for state in ("ready", "draining"):
            await client.put("barrier", "")
            expect("announced before %s is taken" % state, member.announced("untaken") >= revision, False)
            expect("the event", (await events.__anext__()).instance.state, state)
        event = await asyncio.wait_for(events.__anext__(), PATIENCE_S)
        expect("when it is taken", (event.kind, event.reason), ("removed", quoral.Reason.DRAINED))
        service, _ = member.draining("untaken")
        del events
        expect("gone when nobody has the stream", service.wait(ServiceState.GONE))


async def check_untaken_changes(member, client):
    async with client.prefix("halves/") as config:
        changes = config.changes()
        service = client.service("halves", "address", ttl=LONG, follows=[config])
        service.applied(config.revision)
        expect("registered", await service.wait())
        revision = member.other.txn([], [put("halves/a", ""), put("halves/b", "")]).revision
        for is_whole in (False, True):
            service.applied((await changes.__anext__()).revision)
            member.expect_applied("all of a revision" if is_whole else "half a revision", "halves", revision, is_whole)


async def check_two_streams(member, client):
    """One revision changes two prefixes. What one task says counts neither for the other's work, nor for what that has
    left undone when it died."""
    async with client.prefix("two/a") as first, client.prefix("two/b") as second:
        quick, slow = first.changes(), second.changes()
        service = client.service("two", "address", ttl=LONG, follows=[first, second])
        service.applied(max(first.revision, second.revision))
        expect("registered", await service.wait())
        revision = member.other.txn([], [put("two/a", ""), put("two/b", "")]).revision
        await slow.__anext__()
        service.applied((await quick.__anext__()).revision)
        asking = asyncio.ensure_future(quick.__anext__())
        await asyncio.sleep(0)  # it has begun
        member.expect_applied("while another task works", "two", revision, False)
        slow.close()
        member.expect_applied("after that has died", "two", revision, False)
        service.applied(revision)
        member.expect_applied("when the program says so again", "two", revision)
        asking.cancel()


def check_asyncio(member):
    async def main():
        async with member.client(quoral.aio.Client) as client:
            for check in (check_views, check_first_changes, check_untaken_events, check_untaken_changes,
                          check_two_streams):
                await check(member, client)

    asyncio.run(main())


# ---- users ----

def check_wrong_login(member):
    for words in ("user add root:secret", "user grant-role root root", "auth enable"):
        expect(words, member.ctl(*words.split()), 0)
    with member.client() as client:
        client.login("root", "secret")
        try:
            client.login("root", "guess")
            support.fail("a wrong password is taken")
        except quoral.Error as error:
            expect("a wrong password", error.code, quoral.Code.INVALID_ARGUMENT)
        client.put("user", "root")
        member.server.terminate()
        member.server.start()
        expect("after a new connection", client.get("user").text, "root")


CHECKS = (check_failed_changes, check_failed_events, check_dropped_clients, check_close_in_callback, check_asyncio,
          check_wrong_login)


def main():
    parser = support.arguments(__doc__.split("\n\n", maxsplit=1)[0])
    parser.add_argument("--ctl", required=True, help="quoralctl")
    options = support.parse(parser)
    logging.getLogger("quoral").setLevel(logging.CRITICAL)  # the failures are meant
    directory = support.scratch("python-promises", in_memory=True)
    member = Member(options, directory)
    try:
        member.server.start()
        for check in CHECKS:
            check(member)
    finally:
        member.other.close()
        member.server.stop()
        shutil.rmtree(directory, ignore_errors=True)
    print("ok")


if __name__ == "__main__":
    sys.exit(main())
