"""Expiring keys, limited locks, export and import, with a restricted credential."""

import base64
import json
import os
import pathlib
import signal
import subprocess
import sys
from concurrent import futures

import pytest

from harness import manual, support
from harness.client import Ctl

CRON = ("lock", "--cron", "--cron-window=1h", "--ttl=600", "/locks/job", "--")


@pytest.fixture(scope="module")
def secured(new_cluster):
    cluster = new_cluster("--max-txn-ops=100", secret=True, size=1)
    cluster.create("app", "--readwrite=/app/", "--readwrite=/config/", "--readwrite=/locks/job/")
    return cluster


@pytest.fixture
def app(build, secured):
    secured.administer("del", "--prefix", "/")
    return Ctl(build.ctl, *secured.members, flags=["--credentials=" + secured.credentials("app")])


def kvs(app, prefix="/app/"):
    return json.loads(app("get", "--prefix", prefix, "-w", "json")).get("kvs", [])


def pairs(app):
    return {base64.b64decode(kv["key"]): base64.b64decode(kv.get("value", "")) for kv in kvs(app)}


def granted(app, kv):
    return json.loads(app("lease", "timetolive", "%x" % kv["lease"], "-w", "json"))["granted-ttl"]


def outcome(done):
    return done.returncode, done.stdout, done.stderr


def start(app, *words):
    return support.spawn([*app.command, *words], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def at_once(function):
    with futures.ThreadPoolExecutor(4) as pool:
        return sorted(pool.map(lambda _: function(), range(4)))


def queue(app):
    return sorted(kvs(app, "/locks/job/"), key=lambda kv: kv["create_revision"])


def end_window(app):
    app("lease", "revoke", "%x" % queue(app)[-1]["lease"])


def test_keys_with_a_ttl_outlive_the_command(app):
    app("put", "/app/a", "1", "--ttl=15m")
    app("txn", stdin="\nput /app/b 1 --ttl 600\nput /app/c 1 --ttl 1h\nput /app/d 1 --ttl 10m\nput /app/e 1\n\n\n")
    a, b, c, d, e = kvs(app)
    assert [granted(app, kv) for kv in (a, b, c)] == [901, 601, 3601]
    assert b["lease"] == d["lease"] and "lease" not in e


@pytest.mark.parametrize("line", [
    "put k v --ttl=0", "put k v --ttl=", "put k v --ttl=1.5s", "put k v --ttl=9 --lease=1", "lock k --cron",
    "lock k --wait=-1s", "lock k true --cron --wait=0", "lock k true --cron-window=1m", "export", "import - --delete"])
def test_bad_arguments_are_refused(app, line):
    assert app.run(*line.split()).returncode == 128


@pytest.mark.parametrize("words, stdin, code, cause", [
    (["put", "/app/a", "hunter2", "hunter2"], "", 128, "got 2 words"),
    (["put", "/app/a", "@/dev/null"], "", 128, "<FILE"),
    (["put", "/app/a", "@/dev/null", "--applied-by=a"], "", 128, "<FILE"),
    (["txn"], "\nput /app/b 1\nput /app/a = hunter2\n\n\n", 3, "got 2 words"),
    (["txn"], "\nput /app/a @/dev/null\n\n\n", 3, "in quotes"),
    (["txn"], 'mod("/app/a") = "0" && value("/app/b") = "hunter2"\n\nput /app/a 1\n\n\n', 3, "alone on its line"),
    (["txn"], "\nput /app/a 1\n\nput /app/b 2\n\n", 3, "second empty line"),
    (["txn"], "\nput /app/a 1 --ttl=1h\n\n\n\nput /app/b 2\n", 3, "third empty line")])
def test_input_that_would_be_dropped_is_an_error(app, words, stdin, code, cause):
    done = app.run(*words, stdin=stdin)
    assert (done.returncode, done.stdout) == (code, "") and not pairs(app)
    assert cause in done.stderr and "hunter2" not in done.stderr


@pytest.mark.parametrize("words, stdin, stored", [
    (["put", "/app/a", "two words"], "", b"two words"),
    (["put", "/app/a", "@alice"], "", b"@alice"),
    (["put", "/app/a", "@/dev"], "", b"@/dev"),
    (["put", "/app/a"], "@/dev/null", b"@/dev/null"),
    (["txn"], '\nput /app/a "@/dev/null"\n\n\n', b"@/dev/null"),
    (["txn"], 'mod("/app/a") = "0" \n\nput /app/a "1 2"\n\nput /app/b 2\n\n\r\n\n', b"1 2")])
def test_input_that_only_resembles_a_mistake_is_stored(app, words, stdin, stored):
    done = app.run(*words, stdin=stdin)
    assert (done.returncode, done.stderr) == (0, "") and pairs(app) == {b"/app/a": stored}


def test_txn_does_not_wait_for_the_end_of_its_input(app):
    txn = start(app, "txn")
    print("\nput /app/a 1\n\n", file=txn.stdin, flush=True)
    assert txn.wait(support.PATIENCE_S) == 0


def test_a_limited_wait_gives_up_or_acquires_the_lock(app):
    holder = start(app, "lock", "--ttl=600", "--wait=0", "/locks/job")
    assert holder.stdout.readline().startswith("/locks/job/")
    for wait in ("0", "300ms"):
        done = app.run("lock", "--wait", wait, "/locks/job", "echo", "ran")
        assert outcome(done) == (75, "", "Error: another client holds the lock\n")
    assert outcome(app.run(*CRON, "echo", "ran")) == (0, "", "")
    assert len(kvs(app, "/locks/job/")) == 1
    waiter = start(app, "lock", "--wait=1h", "/locks/job", "echo", "ran")
    support.wait_until("it queues", lambda: len(kvs(app, "/locks/job/")) == 2)
    holder.terminate()
    assert waiter.communicate()[0] == "ran\n"


def test_a_short_job_runs_once_in_each_window(app):
    for _ in range(2):
        results = at_once(lambda: outcome(app.run(*CRON, "sh", "-c", "cat; exit 7", stdin="input")))
        assert results == [(0, "", "")] * 3 + [(7, "input", "")]
        assert app(*CRON, "echo", "late") == ""
        assert [granted(app, kv) for kv in kvs(app, "/locks/job/")] == [3600]
        end_window(app)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGUSR1])
def test_a_long_job_excludes_the_next_run_and_gets_signals(app, number):
    job = start(app, *CRON, "sh", "-c", "echo started; exec cat")
    assert job.stdout.readline() == "started\n"
    end_window(app)
    assert app(*CRON, "echo", "overlap") == ""
    job.send_signal(number)
    assert job.wait(support.PATIENCE_S) == 128 + number


@pytest.mark.parametrize("flags, ttl", [((), 30), (("--ttl=40",), 40)])
def test_a_job_has_a_lease_of_30_seconds_by_default(app, flags, ttl):
    job = start(app, "lock", "--cron", "--cron-window=1h", *flags, "/locks/job", "--", "sh", "-c", "echo; exec cat")
    assert job.stdout.readline() == "\n"
    assert sorted(granted(app, kv) for kv in kvs(app, "/locks/job/")) == [ttl, 3600]
    job.terminate()
    job.wait(support.PATIENCE_S)


def test_a_crashed_job_is_not_retried(app):
    job = start(app, *CRON, "sh", "-c", "echo started; exec cat")
    assert job.stdout.readline() == "started\n"
    job.kill()
    job.wait()
    app("lease", "revoke", "%x" % queue(app)[0]["lease"])
    assert app(*CRON, "echo", "again") == ""


@pytest.mark.parametrize("line, cause", [
    ("put /locks/job/setting 1", "never expires"), ("put /locks/job/42 1 --ttl=1h", "does not belong"),
    ("lock --cron --cron-window=1h --ttl=600 /locks/job/db true", "does not belong")])
def test_a_job_that_can_never_run_is_an_error(app, line, cause):
    app(*line.split())
    done = app.run(*CRON, "true")
    assert done.returncode == 1 and cause in done.stderr


@pytest.mark.parametrize("flag", ["--cron", "--wait=0"])
def test_a_hanging_cluster_is_an_error(member, ctl, flag):
    member.pause()
    done = ctl.run("lock", flag, "--command-timeout=200ms", "job", "echo", "ran")
    member.kill()
    assert (done.returncode, done.stdout) == (1, "")


def test_an_export_is_readable_and_keeps_every_byte(app):
    text = ('/app/a: "no"\n/app/b: \'{"port": 1}\'\n/app/c: |\n  two\n  lines\n/app/d: "数据 😀"\n/app/e: ""\n'
            "/app/f: db:5432\n!!binary L2FwcC//: !!binary AP8=\n")
    app("import", "-", stdin=text)
    before = pairs(app)
    assert before[b"/app/\xff"] == b"\0\xff" and app("export", "--prefix=/app/") == text
    for command in ("export", "get"):
        text = app(command, "--prefix", "/app/", "-w", "json")
        app("del", "--prefix", "/app/")
        app("import", "-", stdin=text)
        assert pairs(app) == before
    with open("/dev/full", "wb") as full:
        assert subprocess.call([*app.command, "export", "--prefix=/app/"], stdout=full) == 1


def test_a_large_import_is_one_revision_that_undo_reverts(app):
    app("import", "-", stdin="/app/0: old\n/app/gone: old")
    before, text = pairs(app), "".join("/app/%d: new\n" % i for i in range(10000))
    words = ("import", "-", "--prefix=/app/", "--delete")
    assert app(*words, "--dry-run", stdin=text).endswith("9999 to create, 1 to update, 1 to delete, 0 unchanged\n")
    assert pairs(app) == before
    revision = app(*words, stdin=text).split()[-1]
    assert app("import", "-", stdin=text) == "0 to create, 0 to update, 0 to delete, 10000 unchanged\n"
    assert [kv["mod_revision"] for kv in kvs(app)] == [int(revision)] * 10000
    assert "pass a --prefix" in app.run("undo", revision).stderr
    app("undo", revision, "--prefix=/app/")
    assert pairs(app) == before


def test_a_nested_file_is_imported_under_a_prefix(app):
    app("put", "/app/db/hosts/2", "gone")
    text = "db:\n  hosts: [a, b]\n"
    assert "--under" in app.run("import", "-", stdin=text).stderr
    app("import", "-", "--under=/app/", "--prefix=/app/", "--delete", stdin=text)
    assert app("export", "--prefix=/app/", "-w", "yaml") == "/app/db/hosts/0: a\n/app/db/hosts/1: b\n"


@pytest.mark.parametrize("old, new, left", [
    ("[ann, eve]", "[ann]", {"a/0": "ann"}),
    ("[{name: eve, admin: 1}, {name: ann}]", "[{name: ann}]", {"a/0/name": "ann"}),
    (str(list(range(300))), "[0]", {"a/0": "0"}),
    ("[ann, eve]", "[]", {"a": ""}),
    ("[ann, eve]", "", {"a": ""}),
    ("{1: ann, 2: eve}", "[ann]\na/1: []", {"a/0": "ann", "a/1": ""}),
    ("[[1], [1]]", "[]\na/1: []", {"a": "", "a/1": ""}),
    ("{80: web}", "", {"a": "", "a/80": "web"}),
    ("{2fa: x, 007: y, z: z}", "[ann]", {"a/0": "ann", "a/2fa": "x", "a/007": "y", "a/z": "z"}),
    ("{0: ann, 1: eve}", "{0: ann}", {"a/0": "ann", "a/1": "eve"}),
], ids=lambda value: str(value)[:20])
def test_a_list_replaces_the_old_one_and_nothing_else(app, old, new, left):
    app("import", "-", "--under=/app/", stdin="a: " + old)
    app("import", "-", "--under=/app/", stdin="a: " + new)
    assert pairs(app) == {b"/app/" + key.encode(): value.encode() for key, value in left.items()}


def test_a_file_that_is_only_an_empty_list_neither_deletes_a_list_nor_ignores_it(app):
    words = ("import", "-", "--under=/app/")
    app(*words, stdin="80: web")
    app(*words, stdin="[]")
    app(*words, stdin="[ann]")
    app(*words, "--only-missing", stdin="[]")
    refused = app.run(*words, stdin="[]")
    assert refused.returncode != 0 and "del --prefix" in refused.stderr
    assert pairs(app) == {b"/app/0": b"ann"}


@pytest.mark.parametrize("flags, edited", [
    ((), "[]"), (("--prefix=/app/", "--delete"), "[b]"),
], ids=["plain", "delete"])
def test_seeding_keeps_an_edited_list_whole_and_creates_a_missing_one(app, flags, edited):
    words = ("import", "-", "--under=/app/")
    defaults = "users: [{name: eve, admin: 1}, {name: ann}]\nshort: [a, b]\nnew: [a, b]\nnew/2fa: x\nusers/max: 9\n"
    app(*words, stdin=f"users: [{{name: ann}}]\nshort: {edited}\nnew/2fa: y\n")
    before = pairs(app)
    app(*words, "--only-missing", *flags, stdin=defaults)
    assert pairs(app) == {**before, b"/app/new/0": b"a", b"/app/new/1": b"b", b"/app/users/max": b"9"}


def test_seeding_adds_no_empty_list_to_a_filled_one_and_takes_no_prefix_for_a_list(app):
    app("import", "-", "--under=/app/", stdin="filled: [a]\nfile: x\n")
    before = pairs(app)
    app("import", "-", "--under=/app/", "--only-missing", stdin="filled: []")
    for text in "[a]", "[b, a]":
        app("import", "-", "--under=/app/file/", "--only-missing", stdin=text)
    assert pairs(app) == {**before, b"/app/file/0": b"a"}


def test_old_items_survive_seeding_and_a_dry_run_and_return_with_undo(app):
    def lists(items):
        return "".join("list%d: %s\n" % (i, items) for i in range(150))

    words = ("import", "-", "--under=/app/")
    app(*words, stdin=lists("[a, b]"))
    app("put", "/app/list0/2", "leased", "--ttl=1h")
    before = pairs(app)
    app(*words, "--only-missing", stdin=lists("[a]"))
    assert app(*words, "--dry-run", stdin=lists("[a]")).endswith("150 to delete, 150 unchanged\n")
    assert pairs(app) == before
    revision = app(*words, stdin=lists("[a]")).split()[-1]
    assert set(pairs(app)) == {key for key in before if not key.endswith(b"/1")}
    app("undo", revision, "--prefix=/app/")
    assert pairs(app) == before


def test_only_a_list_needs_permission_for_the_keys_under_its_name(app, secured):
    secured.administer("role", "grant-permission", "app", "readwrite", "/single/a")
    app("import", "-", "--under=/single/", stdin="a:")
    done = app.run("import", "-", "--under=/single/", stdin="a: []")
    assert done.returncode == 1 and 'may not read "/single/a/0" and the later items' in done.stderr


def test_null_and_empty_input_are_errors_but_every_export_imports(app):
    for text, cause in ("/app/a: 1\n/app/b: null", 'write "" for an empty value'), ("", "empty"):
        done = app.run("import", "-", stdin=text)
        assert done.returncode == 3 and cause in done.stderr and not pairs(app)
    for text in "{}\n", '/app/a: "null"\n/app/b: "~"\n/app/c: "//d"\n':
        assert not app.run("import", "-", stdin=text).stderr
        assert app("export", "--prefix=/app/") == text


@pytest.mark.parametrize("heading, name, text, expected", [
    (".env", ".env", "export A='é #1' # note\r\nB=${A}\r\n", {"A": "é #1", "B": "${A}"}),
    (".properties", "app.properties", "a.b é\\u00e9\nc:1\\\n  0\n", {"a.b": "éé", "c": "10"}),
    ("TOML", "app.toml", "[db]\nv = 1.10\nday = 2027-01-04\nhosts = ['é']\n",
     {"db/v": "1.10", "db/day": "2027-01-04", "db/hosts/0": "é"}),
    ("INI", "app.ini", "; note\n[db]\nHost = é\nload = 5%\n", {"db/Host": "é", "db/load": "5%"}),
    ("Store a whole file", "app.toml", "a = 1\n", {"app.toml": "\ufeffa = 1\n"}),
], ids=["env", "properties", "toml", "ini", "whole"])
def test_other_formats_are_converted_as_the_guide_prints(app, secured, tmp_path, heading, name, text, expected):
    guide = "docs/guides/importing.md"
    (tmp_path / name).write_text(text, "utf-8-sig")
    done = app.run("import", str(tmp_path / name), "--under=/app/")
    assert (done.returncode, done.stdout) == (3, "") and guide in done.stderr
    (_, _, command), = dict(manual.sections(os.path.join(support.ROOT, guide)))[heading]
    path = os.pathsep.join(os.path.dirname(program) for program in (app.command[0], sys.executable))
    subprocess.run(["/bin/sh", "-c", command], cwd=tmp_path, check=True,
                   env=dict(os.environ, **secured.environment("app"), PATH=path))
    assert pairs(app) == {b"/app/" + key.encode(): value.encode() for key, value in expected.items()}


@pytest.mark.parametrize("command", ["import", "restore", "undo"])
def test_a_prefix_deletes_its_neighbors_only_if_it_ends_in_a_star(app, command):
    def keys():
        return app("get", "/app/a", "--prefix", "--keys-only").split()

    app("del", "/app/a", "--prefix")
    before = json.loads(app("put", "/app/a/port", "80", "-w", "json"))["header"]["revision"]
    words = {"import": ["-", "--under=/app/a", "--delete"], "restore": ["--rev=%d" % before]}.get(command)
    for prefix, kept in [("/app/a/", ["/app/a-staging/port"]), ("/app/a*", [])]:
        app("del", "/app/a-", "--prefix")
        revision = app("import", "-", stdin="/app/a/old: 1\n/app/a-staging/port: 1").split()[-1]
        done = app.run(command, *words or [revision], "--prefix=/app/a", stdin="port: 80")
        assert done.returncode == 128 and "write /app/a/, or '/app/a*'" in done.stderr and len(keys()) == 3
        app(command, *words or [revision], "--prefix=" + prefix, stdin="port: 80")
        assert keys() == [*kept, "/app/a/port"]


def test_commands_that_read_take_the_same_prefixes(app):
    app("del", "/app/r", "--prefix")
    app("import", "-", stdin="/app/r/a: 1\n/app/r-staging/a: 1")
    for command in "export", "log":
        assert "/app/r-staging/a" in app(command, "--prefix=/app/r*") == app(command, "--prefix=/app/r")


def test_an_error_repeats_a_prefix_that_looks_like_a_secret(app):
    for prefix in "user:alice@example.com", "/tenants/01HZX3K9QW7B2M4N6P8R/config":
        assert "write %s/," % prefix in app.run("undo", "2", "--prefix", prefix).stderr


def test_only_an_import_that_deletes_needs_a_safe_prefix(app):
    app("import", "-", "--prefix=/app", stdin="/app/a: 1")
    for under in ("", "/"):
        assert "not empty" in app.run("import", "-", "--under=" + under, "--prefix=", "--delete", stdin="a: 1").stderr


@pytest.mark.hunt
@pytest.mark.parametrize("keys, cause", [(1, "--max-request-bytes"), (400, "32 MiB"), (10**6, "500,000 keys")])
def test_a_file_of_43_megabytes_is_refused_in_256_mebibytes(app, keys, cause):
    if b"san_init" in pathlib.Path(app.command[0]).read_bytes():
        pytest.skip("a sanitizer needs more address space")
    text = "".join("/app/%06d: %s\n" % (i, "x" * (43 * 10**6 // keys - 14)) for i in range(keys))
    done = subprocess.run(["prlimit", "--as=%d" % 2**28, *app.command, "import", "-"], input=text, text=True,
                          capture_output=True, check=False)
    assert done.returncode > 0 and cause in done.stderr


def test_concurrent_seeding_keeps_edits(app):
    app("put", "/app/0", "edited")
    text = "/config/a: 1\n" + "".join("/app/%d: default\n" % i for i in range(1000))
    assert at_once(lambda: "imported" in app("import", "-", "--only-missing", stdin=text)) == [False] * 3 + [True]
    assert pairs(app)[b"/app/0"] == b"edited"


def test_leased_keys_are_skipped(app):
    app("txn", stdin="\nput /app/a 1 --ttl 1h\nput /app/b 1 --ttl 1h\nput /app/c 1\n\n\n")
    before, note = app("get", "--prefix", "/app/", "-w", "json"), "Note: skipped 2 leased keys\n"
    assert outcome(app.run("export", "--prefix=/app/")) == (0, '/app/c: "1"\n', note)
    done = app.run("import", "-", "--prefix=/app/", "--delete", stdin="/app/a: 2\n/app/c: 1")
    assert done.stderr == 'Note: skipped 2 leased keys, including "/app/a"\n'
    assert kvs(app) == json.loads(before)["kvs"]
    app("del", "--prefix", "/app/")
    assert outcome(app.run("export", "--prefix=/app/")) == (0, "{}\n", "Note: no key has this prefix\n")
    assert app.run("import", "-", stdin=before).stderr == note
    assert pairs(app) == {b"/app/c": b"1"}


def test_a_bad_file_changes_nothing(app, directory):
    app("put", "/app/a", "1")
    path = pathlib.Path(directory, "keys")
    for text, cause in [("# nothing", "empty"), ("{}", "no keys"), ("/app/a: 2\n/config/a: 2", "line 2: --prefix"),
                        ("/app/a: " + "[" * 10**6, "nested"), ("/app/a: " + "x" * 2**21, "--max-request-bytes")]:
        path.write_text(text)
        done = app.run("import", str(path), "--prefix=/app/", "--delete")
        assert done.returncode == 3 and cause in done.stderr
    os.truncate(path, 2**30)
    assert "larger than 64 MiB" in app.run("import", str(path)).stderr
    assert 'may not read "/other/a"' in app.run("import", "-", stdin="/app/a: 2\n/other/a: 2").stderr
    assert pairs(app) == {b"/app/a": b"1"}
