"""From Quoral to etcd: quorald, `snapshot save`, the reference's `etcdutl snapshot restore`, and a real etcd.

    snapshot_save.py --server build/release/quorald --ctl build/release/quoralctl [--seed N] [--ops N] [--part PART]

history: after random writes both servers give the same answers at each revision that can be read, the same events,
hashes and leases. upgraded: the same with a store that the first version has begun. load: snapshots that are taken
during writes are of one revision each. clients: those that stop or are killed keep nobody from writing, or from the
next snapshot. backups: those that a member makes by itself.
"""

import json
import os
import random
import shutil
import signal
import subprocess
import threading
import time

from harness import released
from harness import support
from backup.test_quoralutl import History
from backup.test_snapshot_restore import Both

RPC, _ = support.load_messages()
AT_A_TIME = 4  # LIMIT_EXPORTS
REFUSED = 5  # exit code of a client that is one too many


def save(program, server, path):
    """What it prints."""
    return subprocess.run([program, "--endpoints", server.target, "snapshot", "save", path], check=True, timeout=120,
                          stdout=subprocess.PIPE, stderr=subprocess.DEVNULL).stdout


def etcdutl(*arguments):
    run = subprocess.run([support.reference_etcdutl()] + list(arguments), check=False, timeout=120,
                         stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    if run.returncode != 0:
        support.fail("etcdutl %s: %s" % (" ".join(arguments), run.stderr.decode("utf-8", "replace")))
    return run.stdout


def etcd_from(path, directory, name):
    """A real etcd that begins with the file."""
    _, etcd, _ = support.reference()
    server = support.Server(etcd, os.path.join(directory, name))
    etcdutl("snapshot", "restore", path, "--data-dir", server.data_dir)
    return server.start()


# ---- history ----


def check_tools(options, server, history, directory):
    """The path of the file that both clients have saved."""
    _, _, etcdctl = support.reference()
    path = os.path.join(directory, "quoral.db")
    theirs = save(etcdctl, server, path)
    with open(path, "rb") as file:
        content = file.read()
    if save(options.ctl, server, path) != theirs:
        support.fail("quoralctl says something else than etcdctl: %s" % theirs)
    with open(path, "rb") as file:
        if file.read() != content or save(options.ctl, server, "-") != content:
            support.fail("two snapshots of one revision differ")
    status = json.loads(etcdutl("snapshot", "status", path, "-w", "json"))
    if status["revision"] != history.revision or status["version"] != "3.7.0":
        support.fail("etcdutl sees revision %d: %s" % (history.revision, status))
    return path


def compare(options, server, history, directory):
    """With an etcd that begins with the server's snapshot."""
    other = etcd_from(check_tools(options, server, history, directory), directory, "etcd")
    try:
        both = Both(other, server)
        readable = range(history.compacted, history.revision + 1)
        both.ranges(readable)
        both.hashes(readable)
        both.leases()
        both.events(history.compacted + 1, history.revision)
        support.count("%d revisions are the same in etcd" % len(readable))
    finally:
        other.stop()


def test_history(options, directory):
    server = support.Server(options.server, os.path.join(directory, "quoral")).start()
    history = History(server, options.seed)
    try:
        for _ in range(4):
            history.write(options.ops // 5)
            history.compact()
        history.write(options.ops // 5)
        compare(options, server, history, directory)
    finally:
        server.stop()


def test_upgraded(options, directory):
    """What the first version has written lies elsewhere in the store, and stays there."""
    server = support.Server(released.versions()[0].server, os.path.join(directory, "old")).start()
    history = History(server, options.seed)
    rng = random.Random(options.seed)
    try:
        for binary in (server.binary, options.server):
            server.stop()
            server.binary = binary
            server.start()
            history.connect(server)
            for i in range(300):  # some of the first version's are never written again
                history.put_named(b"%s/%d" % (rng.choice((b"a", b"z")), rng.randrange(1000) if i % 10 else 0))
            for _ in range(2):
                history.write(options.ops // 10)
                history.compact()
            history.write(options.ops // 10)
        compare(options, server, history, directory)
    finally:
        server.stop()


# ---- load ----


class Writer(threading.Thread):
    """Puts the same number under two keys, in one transaction each."""

    def __init__(self, server):
        super().__init__()
        self.calls = support.Calls(server.target)
        self.written = 0
        self.ends = False

    def run(self):
        value = os.urandom(2000)
        while not self.ends:
            request = RPC.TxnRequest()
            for key in (b"a", b"b"):
                request.success.add().request_put.CopyFrom(
                    RPC.PutRequest(key=key, value=b"%d " % (self.written + 1) + value))
            self.calls.unary("etcdserverpb.KV/Txn")(request.SerializeToString(), timeout=30)
            self.written += 1

    def stop(self):
        self.ends = True
        self.join()
        self.calls.close()


def number_of(server, key):
    calls = support.Calls(server.target)
    answer = calls.unary("etcdserverpb.KV/Range")(RPC.RangeRequest(key=key).SerializeToString(), timeout=30)
    calls.close()
    return int(RPC.RangeResponse.FromString(answer).kvs[0].value.split(b" ", 1)[0])


def test_load(options, directory):
    server = support.Server(options.server, os.path.join(directory, "loaded")).start()
    writer = Writer(server)
    try:
        writer.start()
        for i in range(5):
            wait_for("writes go on", lambda aim=writer.written + 20: writer.written >= aim)
            path = os.path.join(directory, "load-%d.db" % i)
            before = writer.written
            save(options.ctl, server, path)
            after = writer.written + 1
            etcd = etcd_from(path, directory, "etcd-%d" % i)
            numbers = [number_of(etcd, key) for key in (b"a", b"b")]
            etcd.stop()
            if numbers[0] != numbers[1] or not before <= numbers[0] <= after:
                support.fail("between %d and %d the snapshot has %s" % (before, after, numbers))
        support.count("5 snapshots during %d transactions" % writer.written)
    finally:
        writer.stop()
        server.stop()


# ---- clients ----


def fill(server, megabytes):
    calls = support.Calls(server.target)
    for i in range(megabytes):
        request = RPC.PutRequest(key=b"%d" % i, value=os.urandom(1 << 20))
        calls.unary("etcdserverpb.KV/Put")(request.SerializeToString(), timeout=30)
    return calls


def begin_and_kill(options, server, path, how_much):
    """quoralctl, killed when so many bytes have come. Returns whether it was: it may have been quicker, or be refused
    because the server has not noticed yet that others are gone."""
    command = [options.ctl, "--endpoints", server.target, "snapshot", "save", path]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as client:
        while client.poll() is None:
            if os.path.exists(path + ".part") and os.path.getsize(path + ".part") >= how_much:
                client.send_signal(signal.SIGKILL)
                break
            time.sleep(0.001)
    if client.returncode == 0:
        os.unlink(path)
    return client.returncode == -signal.SIGKILL


def test_clients(options, directory):
    server = support.Server(options.server, os.path.join(directory, "large")).start()
    calls = fill(server, 60)
    path = os.path.join(directory, "large.db")
    rng = random.Random(options.seed)
    try:
        silent = [calls.server_stream("etcdserverpb.Maintenance/Snapshot")(b"") for _ in range(AT_A_TIME)]
        for stream in silent:
            next(stream)
        refused = subprocess.run([options.ctl, "--endpoints", server.target, "snapshot", "save", path], check=False,
                                 timeout=60, stderr=subprocess.PIPE)
        if refused.returncode != REFUSED or b"as many snapshots as it may" not in refused.stderr:
            support.fail("one too many is not refused: %s" % refused)
        request = RPC.PutRequest(key=b"x", value=b"meanwhile").SerializeToString()
        calls.unary("etcdserverpb.KV/Put")(request, timeout=60)
        for stream in silent:
            stream.cancel()
        killed = []
        wait_for("enough clients are killed", lambda: killed.append(
            begin_and_kill(options, server, path, rng.randrange(40 << 20))) or sum(killed) >= 3 * AT_A_TIME)
        if os.path.exists(path):
            support.fail("a client that was killed has left %s" % path)
        wait_for("a client is let in again", lambda: subprocess.run(
            [options.ctl, "--endpoints", server.target, "snapshot", "save", path], check=False, timeout=60,
            stdout=subprocess.DEVNULL).returncode != REFUSED)
        etcdutl("snapshot", "status", path)
        support.count("%d clients were killed" % (3 * AT_A_TIME))
    finally:
        calls.close()
        server.stop()


# ---- backups by themselves ----


def wait_for(what, is_true, seconds=120):
    end = time.monotonic() + seconds
    while not is_true():
        if time.monotonic() > end:
            support.fail("not within %d s: %s" % (seconds, what))
        time.sleep(0.05)


def errors_of(calls):
    answer = calls.unary("etcdserverpb.Maintenance/Status")(b"", timeout=30)
    return " ".join(RPC.StatusResponse.FromString(answer).errors)


def test_backups(options, directory):
    there = os.path.join(directory, "backups")
    os.mkdir(there)
    flags = ["--backup-dir=" + there, "--backup-interval=1s", "--backup-keep=2"]
    server = support.Server(options.server, os.path.join(directory, "member"), flags).start()
    calls = support.Calls(server.target)
    try:
        if b"--backup-dir is on the disk of the data" not in server.log_since_start():
            support.fail("nothing warns of backups beside the data")
        History(server, options.seed).write(300)
        seen = set()

        def has_seen_five():
            seen.update(name for name in os.listdir(there) if name.endswith(".db"))
            return len(seen) >= 5

        wait_for("five backups", has_seen_five)
        wait_for("only two stay", lambda: len([n for n in os.listdir(there) if n.endswith(".db")]) == 2)
        os.rename(there, there + "-gone")
        wait_for("the status says that backups fail", lambda: "backup failed" in errors_of(calls))
        calls.unary("etcdserverpb.KV/Put")(RPC.PutRequest(key=b"x").SerializeToString(), timeout=60)
        os.rename(there + "-gone", there)
        wait_for("the status says nothing", lambda: errors_of(calls) == "")
        server.kill()
        whole = sorted(name for name in os.listdir(there) if name.endswith(".db"))  # one may have been in the making
        for name in whole:
            etcdutl("snapshot", "status", os.path.join(there, name))
        etcd_from(os.path.join(there, whole[-1]), directory, "etcd").stop()
        support.count("%d backups by themselves" % len(seen))
    finally:
        calls.close()
        server.stop()


PARTS = {"history": test_history, "upgraded": test_upgraded, "load": test_load, "clients": test_clients,
         "backups": test_backups}


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--ctl", required=True)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--ops", type=int, default=5000)
    parser.add_argument("--part", choices=sorted(PARTS), action="append")
    options = support.parse(parser)
    support.reference_etcdutl()
    for part in options.part or PARTS:
        directory = support.scratch("save")
        try:
            PARTS[part](options, directory)
        finally:
            shutil.rmtree(directory)
        print("passed: " + part, flush=True)


if __name__ == "__main__":
    main()
