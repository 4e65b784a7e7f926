"""quoralctl log and undo: showing the history of keys, and reverting one revision."""

import base64
import json
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import support
from harness.client import rpc


@pytest.fixture
def member(new_member):
    server = new_member("--bcrypt-cost=4")
    server.wait_for_log("feature level has risen")  # the time and user of a change are recorded only from then on
    return server


def txn(client, *operations):
    """Applies (key, value) as a put and (key,) as a delete. Returns the revision."""
    request = rpc.TxnRequest()
    for key, *value in operations:
        if value:
            request.success.add().request_put.CopyFrom(rpc.PutRequest(key=key, value=value[0]))
        else:
            request.success.add().request_delete_range.key = key
    return client.call("KV/Txn", request).header.revision


def keys(client):
    return {kv.key: kv.value for kv in client.range("", prefix=True).kvs}


def error_of(ctl, *words, code=1):
    done = ctl.run(*words)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stderr


def write_changes(client):
    """Returns the first and the last revision."""
    first = client.put("/a/x", "12345")
    client.put("/ab", "")
    client.put("/a/x", "123")
    return first, txn(client, (b"/a/x",), (b"/a/\n\x1b[2J", b"\xff" * 300))


@pytest.mark.smoke
def test_log_shows_each_change(client, ctl):
    begin_ms = time.time() * 1000
    first, last = write_changes(client)
    times, changes = zip(*[line.split(" ", 1) for line in ctl("log", "--prefix", "/a/").splitlines()])
    assert changes == ('%d - - PUT "/a/x" - -> 5' % first, '%d - - PUT "/a/x" 5 -> 3' % (first + 2),
                       '%d - - DELETE "/a/x" 3 -> -' % last, '%d - - PUT "/a/\\n\\x1b[2J" - -> 300' % last)
    assert all(re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", at) for at in times)
    assert list(times) == sorted(times)
    assert len(ctl("log", "/a/x").splitlines()) == 3
    found = [json.loads(line) for line in ctl("log", "--prefix=/a/", "-w", "json").splitlines()]
    assert begin_ms - 1000 < found[0].pop("time_ms") < time.time() * 1000 + 1000
    assert found[0] == {"revision": first, "type": "PUT", "key": base64.b64encode(b"/a/x").decode(), "bytes_after": 5}


def test_log_warns_if_its_period_has_been_compacted(client, ctl):
    _, last = write_changes(client)
    assert ctl.run("log", "--prefix=/a/", "--since=72h").stderr == ""
    ctl("compaction", "--physical", str(last))
    assert "before revision %d has been compacted" % last in error_of(ctl, "log", "/a/x", "--since=72h", code=0)
    support.wait_until("the period begins after the compacted revision",
                       lambda: ctl.run("log", "/a/x", "--since=1ms").stderr == "")


def test_log_warns_only_if_a_compaction_has_cut_its_keys_short(client, ctl, tmp_path):
    def check(expected):
        ctl("snapshot", "save", backup)
        for source in [], ["--from", backup]:
            runs = {target: ctl.run("log", target, *source) for target in expected}
            assert {target: done.stderr.count("has been compacted") for target, done in runs.items()} == expected
            assert not any(done.returncode or "Warning" in done.stdout for done in runs.values())

    backup = str(tmp_path / "backup.db")
    for key in "/old/edited", "/old/idle", "/gone", "/last":
        client.put(key)
    client.delete("/gone")
    check({"/old/edited": 0, "/missing": 0, "--prefix=": 0})
    compacted = txn(client, (b"/last",), (b"/new/1", b""))
    client.compact(compacted, physical=True)
    for key in "/old/edited", "/new/1", "/new/2", "/old", "/old/i":
        client.put(key)
    client.delete("/new/2")
    check({"/old/edited": 1, "/old/idle": 1, "/gone": 1, "/last": 1, "--prefix=/old/i": 1, "--prefix=": 1,
           "/new/1": 0, "/new/2": 0, "/old": 0, "--prefix=/new/": 0})


def test_wrong_arguments_are_rejected(ctl):
    error_of(ctl, "log", code=128)
    error_of(ctl, "log", "/a/x", "-w", "table", code=4)
    error_of(ctl, "undo", "0", code=128)


def test_log_since_omits_older_changes(client, ctl):
    # quoralctl counts back from the moment it runs, so the gap must be longer than the time it takes to start.
    for gap_s in (0.5, 2, 8, 32):
        key = "/gap/%g" % gap_s
        client.put(key, "old")
        time.sleep(0.2)
        between = time.time()
        time.sleep(gap_s)
        recent = [client.put(key, ""), client.put(key, "1")]
        begin = time.time()
        lines = ctl("log", key, "--since=%dms" % ((begin - between) * 1000)).splitlines()
        if time.time() - begin < gap_s - 0.2:
            break
    assert [int(line.split()[1]) for line in lines] == recent
    assert len(ctl("log", key, "--since=1h").splitlines()) == 3


def test_log_starts_at_the_compacted_revision(client, ctl):
    _, last = write_changes(client)
    client.put("/a/late")
    assert len(ctl("log", "--prefix=", "--since=1h").splitlines()) == 6
    client.compact(last, physical=True)
    lines = ctl("log", "--prefix=", "--since=1h").splitlines()
    assert len(lines) == 3
    assert lines[0].split(" ", 1)[1] == '%d - - DELETE "/a/x" ? -> -' % last


@pytest.mark.smoke
def test_undo_reverts_one_revision(client, ctl):
    txn(client, (b"/u/1", b"one"), (b"/u/2", b"two"))
    before = keys(client)
    revision = txn(client, (b"/u/1", b"1"), (b"/u/2",), (b"/u/3", b"3"))
    after = keys(client)
    client.put("/u/other", "")
    assert ctl("undo", str(revision), "--dry-run") == 'PUT "/u/1"\nPUT "/u/2"\nDELETE "/u/3"\n'
    assert keys(client) == {**after, b"/u/other": b""}
    assert ctl("undo", str(revision)).splitlines()[3] == "undone in revision %d" % (revision + 2)
    assert keys(client) == {**before, b"/u/other": b""}
    assert ctl("undo", str(revision + 2)).splitlines()[3] == "undone in revision %d" % (revision + 3)
    assert keys(client) == {**after, b"/u/other": b""}
    error = error_of(ctl, "undo", str(revision))
    assert 'revision %d changed "/u/1" again, so nothing was undone' % (revision + 2) in error


def test_undo_refuses_a_key_that_was_recreated_and_deleted_again(client, ctl):
    client.put("/u/3")
    revision = txn(client, (b"/u/3",))
    client.put("/u/3", "new")
    client.delete("/u/3")
    assert "nothing was undone" in error_of(ctl, "undo", str(revision))


def test_undo_reports_when_there_is_nothing_to_revert(client, ctl):
    revision = client.put("/u/1")
    assert "does not exist yet" in error_of(ctl, "undo", str(revision + 100))
    assert "did not change any matching key" in error_of(ctl, "undo", str(revision), "--prefix=/x/")


def test_oversized_undo_explains_its_limit(client, ctl):
    keys = [b"/u/%02d" % i for i in range(32)]
    for key in keys:
        client.put(key, "x" * 2 ** 20)
    revision = str(txn(client, *[(key,) for key in keys]))
    for flags in ([], ["--dry-run"]):
        assert "total 33 MiB, but one undo is limited to 32 MiB" in error_of(ctl, "undo", revision, *flags)
    for prefix in ("/u/00*", "/u/01*"):
        assert "undone in revision" in ctl("undo", revision, "--prefix=" + prefix)


def test_undo_succeeds_while_other_keys_are_written(client, ctl):
    revision = txn(client, (b"/c/1", b"1"), (b"/c/9", b"9"))
    is_over = threading.Event()

    def write():
        client.put("/c/5")
        while not is_over.wait(0.002):
            client.put("/c/5")

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            ctl("undo", str(revision))
        finally:
            is_over.set()
        writer.result()
    assert list(keys(client)) == [b"/c/5"]


def test_log_names_users_and_undo_needs_permission_for_every_key(ctl):
    for line in ("user add root:pw", "user grant-role root root", "user add eve:pw", "role add r",
                 "role grant-permission r readwrite /w/1", "user grant-role eve r", "auth enable"):
        ctl(*line.split())
    ctl("--user=eve:pw", "put", "/w/1", "x")
    ctl("--user=root:pw", "txn", stdin="\nput /w/1 y\nput /w/2 y\n\n\n")
    lines = [line.split(" ") for line in ctl("--user=eve:pw", "log", "/w/1").splitlines()]
    assert [(line[2], re.sub(r":\d+$", "", line[3])) for line in lines] == [("eve", "127.0.0.1"), ("root", "127.0.0.1")]
    revision = lines[1][1]
    assert "permission denied" in error_of(ctl, "--user=eve:pw", "log", "--prefix=/w/")
    assert "permission denied" in error_of(ctl, "--user=eve:pw", "undo", revision)
    ctl("--user=root:pw", "undo", revision)
    assert ctl("--user=root:pw", "get", "--prefix", "/w/") == "/w/1\nx\n"
