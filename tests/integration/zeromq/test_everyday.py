"""Expiring keys, scans, updates, try-locks and quoral.testing, with a restricted credential."""

import asyncio
import contextlib
import importlib
import itertools
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import support
from harness.program import Program
from harness.support import PATIENCE_S, wait_until

pytestmark = pytest.mark.asan
LONG = 100000  # a TTL whose lease is shared for longer than any test runs
SOURCE = os.path.join(support.ROOT, "client", "python", "src")


@pytest.fixture
def secured(new_cluster):
    cluster = new_cluster(secret=True, size=1)
    cluster.create("web", "--readwrite", "/app/", "--readwrite", "/more/")
    os.environ.update(cluster.environment("web"), QUORAL_NATIVE_ENDPOINTS=cluster.native)
    return cluster


@pytest.fixture
def web(quoral, secured):
    with quoral.Client(timeout=PATIENCE_S) as client:
        yield client


class InC:
    def __init__(self, quoral, build):
        self.quoral, self.program = quoral, Program(build.test_program("everyday_client"))

    def __call__(self, *words):
        self.program.say(" ".join(map(str, words)) + "\n")
        code, text = self.program.expect(r"^= (\d+) (.*)\n").groups()
        if int(code):
            raise self.quoral.Error(self.quoral.Code(int(code)), code)
        return text.split()

    def log(self):
        self.program.read()
        return self.program.text

    def close(self):
        assert self.program.end() == 0


class InPython:
    """The commands of programs/everyday_client.c."""

    def __init__(self, quoral, caplog):
        self.quoral, self.client, self.scan, self.lock = quoral, quoral.Client(timeout=PATIENCE_S), None, None
        self.close, self.log = self.client.close, lambda: caplog.text

    def __call__(self, verb, key, argument=None):
        client, put = self.client, self.quoral.put
        if verb == "put":
            client.put(key, "x", ttl=argument)
        elif verb == "create":
            nested = self.quoral.txn([], [put(key, "again", ttl=2 * argument)])
            client.txn([self.quoral.key(key).missing], [put(key, "new", ttl=argument)], [nested])
        elif verb == "burst":
            for future in [client.begin(put("%s%05d" % (key, i), "x", ttl=LONG)) for i in range(argument)]:
                future.result()
        elif verb == "scan":
            self.scan = client.scan(key, after=argument)
        elif verb == "take":
            return [kv.key.decode() for kv in itertools.islice(self.scan, key)]
        else:
            if self.lock:
                self.lock.close()
            self.lock = client.try_lock(key, ttl=3600)
            return [str(self.lock.token if self.lock else 0)]
        return []


@pytest.fixture(params=["c", "python"])
def app(request, quoral, build, secured, caplog):
    program = InC(quoral, build) if request.param == "c" else InPython(quoral, caplog)
    yield program
    program.close()


def failure(function, *arguments, **options):
    with pytest.raises(sys.modules["quoral"].Error) as caught:
        function(*arguments, **options)
    return caught.value.code.name


def test_keys_expire_and_outlive_their_writer(app, web, secured):
    for granted in (104000, 208000):
        app("create", "/app/long", LONG)
        assert "TTL(%ds)" % granted in secured.ctl("lease", "timetolive", "%x" % web.get("/app/long").lease)[1]
    assert failure(app, "put", "/app/a", 0) == failure(app, "create", "/app/a", 1800000000) == "INVALID_ARGUMENT"
    started = time.monotonic()
    app("put", "/app/short", 2)
    wait_until("the expiry", lambda: not web.get("/app/short"))
    assert time.monotonic() - started >= 2
    app.close()
    assert web.get("/app/long").text == "again"


def test_a_shared_lease_is_replaced_if_it_is_gone_or_forbidden(app, web, secured):
    for _ in range(2):
        app("burst", "/app/", 500)
        found = web.get_all("/app/")
        lease, = {kv.lease for kv in found}
        assert len(found) == 500 and found == sorted(found, key=lambda kv: kv.mod_revision)
        secured.administer("lease", "revoke", "%x" % lease)
    app("put", "/more/a", LONG)
    secured.administer("role", "revoke-permission", "web", "/more/", "--prefix")
    app("put", "/app/a", LONG)
    assert {failure(app, "put", "/more/a", LONG) for _ in range(20)} == {"PERMISSION_DENIED"}
    assert "found 2 leases" in secured.ctl("lease", "list")[1]
    assert app.log().count('the user "web" lacks permission for "/more/a"\n') == (1 if isinstance(app, InC) else 0)


def test_a_scan_reads_one_revision(app, web, secured):
    keys = ["/app/%05d" % i for i in range(700)]
    app("burst", "/app/", len(keys))
    assert failure(app, "scan", "/app/", "00041") == "INVALID_ARGUMENT"
    for after, rest in (("", keys), ("/app/", keys), (keys[41], keys[42:]), (keys[-1], [])):
        app("scan", "/app/", after)
        assert app("take", 1000) == rest
    app("scan", "/app/")
    first = app("take", 1)
    web.delete(keys[600])
    web.put("/app/new", "x")
    assert first + app("take", 1000) == keys
    app("scan", "/app/")
    app("take", 1)
    secured.administer("compaction", str(web.put("/app/new", "y").revision))
    assert failure(app, "take", 1000) == "OUT_OF_RANGE"
    app("scan", "/other/")
    assert failure(app, "take", 1) == "PERMISSION_DENIED"


def test_a_try_lock_shares_the_queue_but_never_joins_it(app, web):
    token, = app("try", "/app/job")
    holder, = web.get_all("/app/job/")
    assert (holder.key, holder.create_revision) == (b"/app/job/%x" % holder.lease, int(token))
    waiter = web.lock("/app/job", ttl=3600)
    wait_until("the waiter's key", lambda: len(web.get_all("/app/job/")) == 2)
    assert not waiter.token
    assert app("try", "/app/job") == ["0"]  # it has first released the lock to the waiter
    with waiter:
        revision = web.get_all("/app/").revision
        assert app("try", "/app/job") == ["0"]
        assert web.get_all("/app/").revision == revision
    assert all(app("try", "/app/free") != ["0"] for _ in range(20))
    web.put("/app/users/ann", "x")
    assert failure(app, "try", "/app/users") == "FAILED_PRECONDITION"
    assert failure(app, "try", "/other") == "PERMISSION_DENIED"
    assert 'the user "web" lacks permission for "/other/"' in app.log()


def increment(old):
    return str(int(old or 0) + 1)


def test_updates_lose_nothing_and_keep_the_deadline(web):
    with ThreadPoolExecutor(8) as pool:
        assert sorted(pool.map(lambda _: int(web.update("/app/n", increment).text), range(80))) == list(range(1, 81))
    lease = web.update("/app/n", increment, ttl=LONG).lease
    assert web.update("/app/n", increment).lease == lease != 0
    assert failure(web.update, "/app/n", lambda old: None) == "INVALID_ARGUMENT"
    assert web.update("/app/n", lambda old: web.delete("/app/n").revision and increment(old)).text == "1"


def test_a_second_thread_cannot_enter_a_lock_object(web):
    with web.lock("/app/job", ttl=3600) as lock, ThreadPoolExecutor(1) as pool:
        assert failure(pool.submit(lock.__enter__).result) == "FAILED_PRECONDITION"
        assert web.txn([lock.guard]).succeeded and lock.token


def test_a_denial_names_the_user_and_the_keys(quoral, web, caplog):
    with pytest.raises(quoral.Error, match="^etcdserver: permission denied$") as caught:
        web.txn([quoral.key("/app/a").missing], [quoral.txn([], [quoral.put("/b\n", "secret")])])
    assert (caught.value.user, caught.value.denied_keys) == ("web", (b"/app/a", b"/b\n"))
    assert caught.value.__notes__ == ['the user "web" lacks permission for "/app/a" or "/b\\n"']
    for name in ("prefix", "key", "watch", "lock"):
        with contextlib.closing(getattr(web, name)("/" + name)):
            wait_until(name, lambda: 'the user "web" lacks permission for "/' + name in caplog.text)


def test_asyncio_has_the_same_calls(quoral, secured):
    async def add(old):
        return increment(old)

    async def main():
        async with quoral.aio.Client(timeout=PATIENCE_S) as client:
            await asyncio.gather(*(client.put("/app/s/%02d" % i, "x", ttl=LONG) for i in range(50)))
            found = [kv async for kv in client.scan("/app/s/", after="/app/s/09", keys_only=True)]
            assert len(found) == 40 and all(not kv.value for kv in found) and (await client.get("/app/s/00")).lease
            await asyncio.gather(*(client.update("/app/n", function) for function in [add, increment] * 10))
            assert (await client.get("/app/n")).text == "20"
            lock, = filter(None, await asyncio.gather(*(client.try_lock("/app/job", ttl=3600) for _ in range(10))))
            async with lock:
                with pytest.raises(quoral.Error, match="another thread or task"):
                    await asyncio.create_task(lock.__aenter__())
                assert lock.token

    asyncio.run(main())


# ---- quoral.testing ----

@pytest.mark.parametrize("permissions", [None, ["--readwrite", "/app/"]])
def test_a_test_member_ignores_the_environment_and_a_taken_port(quoral, build, monkeypatch, permissions):
    testing = importlib.import_module("quoral.testing")
    os.environ.update(QUORALD=build.server, QUORAL_CREDENTIALS="/missing", ETCD_DATA_DIR="/missing")
    with testing.Member() as other:
        other.client(PATIENCE_S).put("/app/a", "other")
        os.environ.update(ETCDCTL_ENDPOINTS=other.url, QUORALCTL_CREDENTIALS="/missing")
        free, taken = testing._free_addresses, [other.endpoint.removeprefix("tcp://")]
        monkeypatch.setattr(testing, "_free_addresses", lambda n: [*free(2), (taken or free(1)).pop(), *free(1)])
        with testing.Member(permissions=permissions) as member:
            client = member.client(PATIENCE_S)
            assert client.get("/app/a") is None and not taken
            subprocess.run([build.ctl, "--command-timeout=1m", "put", "/app/a", "1"], check=True,
                           env={**os.environ, **member.environment})
            assert client.get("/app/a").text == "1"
            assert not permissions or failure(client.get, "/b") == "PERMISSION_DENIED"
    assert not os.path.exists(member._directory) and not client.is_connected
    assert failure(testing.Member, quorald="/missing") == "NOT_FOUND"
    assert failure(testing.Member, quorald="false") == "UNAVAILABLE"


@pytest.mark.parametrize("end", ["pass", "os.kill(os.getpid(), 9)"])
def test_a_test_member_ends_with_its_program(build, directory, end):
    code = "import os, quoral.testing; print(quoral.testing.Member().url, flush=True); " + end
    url = subprocess.run([sys.executable, "-c", code], stdout=subprocess.PIPE, text=True, check=False,
                         env=dict(os.environ, PYTHONPATH=SOURCE, QUORALD=build.server, TMPDIR=directory)).stdout.strip()
    wait_until("the cleanup", lambda: not os.listdir(directory))
    assert url and url not in subprocess.check_output(["ps", "-eww", "-o", "args"], text=True)


def test_mypy_checks_the_options_and_the_handler_of_serve(tmp_path):
    support.need_programs("mypy")
    lines = """import quoral, quoral.aio
def two(a: bytes, b: bytes) -> list[bytes]: return [a, b]
def any_number(*frames: bytes) -> str: return ""
def takes_text(a: str) -> str: return a
def returns_none(a: bytes) -> None: pass
async def later(a: bytes) -> bytes: return a
async def main(plain: quoral.Client, aio: quoral.aio.Client) -> None:
    plain.serve("a", later)  # wrong
    await aio.serve("a", later, exit_timeout=None)""".splitlines()
    lines += ['    %s.serve("a", %s' % (client, rest) for client in ("plain", "await aio") for rest in (
        "two, drain=3)", "any_number)", "bytes.upper)", "lambda a: a.upper())", "lambda a, b: [b, a])",
        "two, drian=3)  # wrong", "two, drain='3')  # wrong", "takes_text)  # wrong", "returns_none)  # wrong")]
    (tmp_path / "app.py").write_text("\n".join(lines))
    output = subprocess.run(["mypy", "--strict", "--cache-dir=/dev/null", "--follow-imports=silent", "app.py"],
                            cwd=tmp_path, env=dict(os.environ, MYPYPATH=SOURCE), capture_output=True, text=True).stdout
    refused = {lines[int(line.split(":")[1]) - 1] for line in output.splitlines() if ": error:" in line}
    assert refused == {line for line in lines if line.endswith("wrong")}, output
