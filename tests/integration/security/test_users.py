"""Users on three members: clients of etcd log in, go on while the leader and their rights change and a member starts
anew, and lose at once what they may not see any more.

    users.py --server build/release/quorald --ctl build/release/quoralctl
"""

import re
import shutil
import subprocess
import sys
import threading
import time

from harness import native_client
from harness import support
from harness.native_cluster import NativeCluster

KEYS = 150
DENIED = "etcdserver: permission denied"
NOBODY_KNOWS = re.compile("leader changed|timed out|deadline exceeded")  # whether a write was done


class Users:
    def __init__(self, cluster, quoralctl):
        from etcd import auth_pb2  # pylint: disable=import-error,import-outside-toplevel
        self.cluster, self.rpc, self.auth = cluster, cluster.rpc, auth_pb2
        self.etcdctl = support.reference()[2]
        self.calls = {m: support.Calls(m.target) for m in cluster.members}
        self.quoralctl, self.token = quoralctl, None

    def ctl(self, line, user="root:secret"):
        """What etcdctl says."""
        endpoints = ",".join(m.target for m in self.cluster.members)
        who = ["--user", user] if user else []
        run = subprocess.run([self.etcdctl, "--endpoints", endpoints, "--command-timeout=60s"] + who + line.split(),
                             check=False, timeout=90, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        if run.returncode != 0:
            support.fail("etcdctl %s: %s" % (line, run.stderr))
        return run.stdout

    def ask(self, member, method, request, answer, token=None):
        """The answer, or the error's text."""
        calls = self.calls[member]
        metadata = [("token", token)] if token else None
        try:
            return answer.FromString(calls.unary("etcdserverpb." + method)(
                request.SerializeToString(), timeout=60, metadata=metadata, wait_for_ready=True))
        except calls.grpc.RpcError as error:
            return error.details()

    def log_in(self, member, name, password):
        answer = self.ask(member, "Auth/Authenticate", self.auth.AuthRequest(name=name, second=password),
                          self.auth.AuthenticateResponse)
        return answer if isinstance(answer, str) else answer.token

    def get(self, member, key, token):
        """Its value, None, or the error's text."""
        answer = self.ask(member, "KV/Range", self.rpc.RangeRequest(key=key), self.rpc.RangeResponse, token)
        return answer if isinstance(answer, str) else answer.kvs[0].value if answer.kvs else None


def set_up(users):
    for line in ("user add root:secret", "user grant-role root root", "role add app",
                 "role grant-permission app readwrite from/ --prefix",
                 "role grant-permission app readwrite to/ --prefix",
                 "user add alice:word", "user grant-role alice app", "auth enable"):
        users.ctl(line, user=None)


def test_tokens(users):
    """A token counts on each member, also on one that has not heard of the login yet."""
    members = users.cluster.members
    for member in members:
        token = users.log_in(member, "alice", "word")
        for other in members:
            found = users.get(other, b"from/x", token)
            if found is not None:
                support.fail("a token of %s is no good at %s: %s" % (member.label, other.label, found))
        shown = users.get(member, b"elsewhere", token), users.get(member, b"a", None)
        if shown != (DENIED, "etcdserver: user name is empty"):
            support.fail("%s shows what it should not" % member.label)
    if "authentication failed" not in users.log_in(members[0], "alice", "guess"):
        support.fail("a wrong password is right")


def change_leader(users, token):
    members = users.cluster.members
    status = users.ask(members[0], "Maintenance/Status", users.rpc.StatusRequest(), users.rpc.StatusResponse, token)
    ids = {users.ask(m, "Maintenance/Status", users.rpc.StatusRequest(), users.rpc.StatusResponse,
                     token).header.member_id: m for m in members}
    target = next(i for i in ids if i != status.leader)
    users.ask(ids[status.leader], "Maintenance/MoveLeader", users.rpc.MoveLeaderRequest(targetID=target),
              users.rpc.MoveLeaderResponse, token)


class Mirror(threading.Thread):
    """etcdctl make-mirror. It ends when the leader changes under one of its writes, or no answer comes in time, since
    nobody knows whether that was done; then it begins anew."""

    def __init__(self, command):
        super().__init__()
        self.command, self.process, self.error = command, None, None
        self.is_over = threading.Event()

    def run(self):
        while not self.is_over.is_set() and not self.error:
            with subprocess.Popen(self.command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE,
                                  text=True) as process:
                self.process = process
                if self.is_over.is_set():
                    process.kill()
                said = process.communicate()[1]
            if not self.is_over.is_set() and not NOBODY_KNOWS.search(said):
                self.error = said

    def end(self):
        self.is_over.set()
        self.process.kill()
        self.join()
        if self.error:
            support.fail("make-mirror: " + self.error)


def test_clients_go_on(users):
    """clientv3 logs in again by itself: what it copies arrives whole."""
    members = users.cluster.members
    mirror = Mirror([
        users.etcdctl, "--endpoints", ",".join(m.target for m in members), "--user", "alice:word", "make-mirror",
        "--prefix", "from/", "--dest-prefix", "to/", "--dest-user", "alice:word", members[1].target])
    mirror.start()
    try:
        token = users.log_in(members[0], "root", "secret")
        for i in range(KEYS):
            put = users.rpc.PutRequest(key=b"from/%d" % i, value=b"%d" % i)
            while isinstance(users.ask(members[0], "KV/Put", put, users.rpc.PutResponse, token), str):
                token = users.log_in(members[0], "root", "secret")
            if i == KEYS // 3:
                change_leader(users, token)
            elif i == KEYS // 2:
                members[2].kill()
                members[2].start()
        last, token = b"to/%d" % (KEYS - 1), users.log_in(members[2], "root", "secret")
        users.cluster.wait("the copy is whole", lambda: users.get(members[2], last, token) == b"%d" % (KEYS - 1))
        copied = users.rpc.RangeRequest(key=b"to/", range_end=b"to0", count_only=True)
        # One that begins anew copies in the order of the keys: the last one that was written is not the last.
        users.cluster.wait("all keys are copied", lambda: users.ask(
            members[2], "KV/Range", copied, users.rpc.RangeResponse, token).count == KEYS)
    finally:
        mirror.end()


def test_native(users):
    """A native client is who has logged in on its connection."""
    client = native_client.Client(users.cluster.members[1].native)
    client.hello()

    def ask(method, request):
        try:
            return client.finish(client.begin("etcdserverpb." + method, request.SerializeToString()))
        except native_client.Refused as error:
            return error.text

    key = users.rpc.RangeRequest(key=b"from/1")
    before = ask("KV/Range", key)
    ask("Auth/Authenticate", users.auth.AuthRequest(name="alice", second="word"))
    read = users.rpc.RangeResponse.FromString(ask("KV/Range", key))
    denied = ask("KV/Range", users.rpc.RangeRequest(key=b"elsewhere"))
    client.close()
    if (before, read.kvs[0].value, denied) != ("etcdserver: user name is empty", b"1", DENIED):
        support.fail("native clients see %s, %s, %s" % (before, read, denied))


def test_services(users):
    """`quoralctl service` is who --user says: it finds the native port, registers, and sees the service that it may."""
    users.ctl("role add resize")
    users.ctl("role grant-permission resize readwrite /services/resize/ --prefix")
    users.ctl("user add worker:word")
    users.ctl("user grant-role worker resize")

    def command(user, words):
        who = ["--endpoints", users.cluster.members[0].target, "--user", user]
        return [users.quoralctl] + who + ["service"] + words.split()

    def says(user, words):
        run = subprocess.run(command(user, words), check=False, timeout=60, stdout=subprocess.PIPE,
                             stderr=subprocess.STDOUT, text=True)
        return run.stdout

    worker = subprocess.Popen(command("worker:word", "register --name resize --addr tcp://w1:5555 --drain 0s"),
                              stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        users.cluster.wait("the worker is listed", lambda: "tcp://w1:5555" in says("worker:word", "list resize"))
    finally:
        worker.terminate()
        worker.wait(60)
    refusals = [says("worker:word", "list other"), says("worker:wrong", "list resize")]
    if DENIED not in refusals[0] or "authentication failed" not in refusals[1]:
        support.fail("quoralctl service says %s" % refusals)


def test_hints(users):
    """Where etcd's error leaves it open what to do, quoralctl says it before."""
    for user, words, hint in (("alice:", "get from/1", "say with --user who you are"),
                              ("root:secret", "role grant-permission app read b a", "a range of keys ends after"),
                              ("root:secret", "user delete root", "root keeps its role")):
        run = subprocess.run([users.quoralctl, "--endpoints", users.cluster.members[0].target, "--user", user]
                             + words.split(), check=False, timeout=60, stderr=subprocess.PIPE, text=True)
        if run.returncode == 0 or hint not in run.stderr:
            support.fail("quoralctl %s says %s" % (words, run.stderr))


def test_rights_end_at_once(users):
    """When the change is answered, no member shows the key any more, and a watch of it ends."""
    members = users.cluster.members
    token = users.log_in(members[0], "alice", "word")
    create = users.rpc.WatchRequest()
    create.create_request.key = b"from/1"
    over = threading.Event()

    def requests():
        yield create.SerializeToString()
        over.wait(60)

    stream = users.calls[members[2]].stream("etcdserverpb.Watch/Watch")(requests(), metadata=[("token", token)],
                                                                        timeout=60)
    said = (users.rpc.WatchResponse.FromString(data) for data in stream)
    if not next(said).created:
        support.fail("no watch")
    users.ctl("role revoke-permission app from/ --prefix")
    shown = [users.get(m, b"from/1", token) for m in members]
    if shown != [DENIED] * len(members):
        support.fail("after the right was taken: %s" % shown)
    users.ctl("put from/1 secret")
    last = next(said)
    if not last.canceled or last.cancel_reason != DENIED or last.events:
        support.fail("the watch says %s" % last)
    over.set()


def main():
    arguments = support.arguments(__doc__.splitlines()[0])
    arguments.add_argument("--ctl", required=True, help="quoralctl")
    options = support.parse(arguments)
    directory = support.scratch("users", in_memory=True)
    cluster = NativeCluster(options.server, directory)
    begin = time.monotonic()
    try:
        cluster.start()
        users = Users(cluster, options.ctl)
        set_up(users)
        for test in (test_tokens, test_clients_go_on, test_native, test_services, test_hints,
                     test_rights_end_at_once):
            test(users)
            print("%s: fine after %.1f s" % (test.__name__, time.monotonic() - begin), flush=True)
        users.ctl("auth disable")
        if users.get(cluster.members[0], b"from/1", None) != b"secret":
            support.fail("without users not everybody reads")
    finally:
        cluster.stop()
    shutil.rmtree(directory)
    support.count("users on three members: %d checks" % 4)
    sys.exit(0)


if __name__ == "__main__":
    main()
