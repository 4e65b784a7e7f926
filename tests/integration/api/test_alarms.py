"""Alarms, as clients see them: the same calls and pages get the same answers from etcd and from the server under test.

Each step is asked of both. What differs by nature is masked: ids of leases, revisions' positions in the log, and the
order in which etcd lists alarms."""

import shutil
import subprocess
import time
import urllib.error
import urllib.request

from harness import support

RPC, _ = support.load_messages()
GET, ACTIVATE, DEACTIVATE = 0, 1, 2
NOSPACE, CORRUPT = 1, 2
ME = 0x8e9e05c52164694d  # both have the default URLs


def txn(put, nested=False):
    op = RPC.RequestOp()
    if put:
        op.request_put.key = b"t"
    else:
        op.request_delete_range.key = b"t"
    request = RPC.TxnRequest(success=[op])
    return RPC.TxnRequest(success=[RPC.RequestOp(request_txn=request)]) if nested else request


def reading():
    op = RPC.RequestOp()
    op.request_range.key = b"k"
    return RPC.TxnRequest(success=[op])


WRITES = [
    ("KV/Put", RPC.PutRequest(key=b"k", value=b"v"), RPC.PutResponse),
    ("KV/Txn", txn(True), RPC.TxnResponse),
    ("KV/Txn", txn(False), RPC.TxnResponse),
    ("KV/Txn", reading(), RPC.TxnResponse),
    ("KV/DeleteRange", RPC.DeleteRangeRequest(key=b"none"), RPC.DeleteRangeResponse),
    ("KV/Compact", RPC.CompactionRequest(revision=1), RPC.CompactionResponse),
    ("KV/Range", RPC.RangeRequest(key=b"k"), RPC.RangeResponse),
    ("Lease/LeaseGrant", RPC.LeaseGrantRequest(TTL=1000, ID=77), RPC.LeaseGrantResponse),
    ("Lease/LeaseRevoke", RPC.LeaseRevokeRequest(ID=77), RPC.LeaseRevokeResponse),
    ("Lease/LeaseRevoke", RPC.LeaseRevokeRequest(ID=78), RPC.LeaseRevokeResponse),
    ("Maintenance/Status", RPC.StatusRequest(), RPC.StatusResponse),
]
PAGES = ["/health", "/health?exclude=NOSPACE", "/health?exclude=NOSPACE&exclude=CORRUPT", "/health?serializable=true",
         "/readyz", "/readyz/data_corruption?verbose", "/livez"]


def alarm(action, member=0, kind=0):
    return ("Maintenance/Alarm", RPC.AlarmRequest(action=action, memberID=member, alarm=kind), RPC.AlarmResponse)


# With two of different types in force etcd names one at random, so /health is asked while one is.
ROUNDS = [
    [alarm(GET), alarm(DEACTIVATE, ME, NOSPACE), alarm(ACTIVATE, ME, 0)],
    [alarm(ACTIVATE, ME, NOSPACE), alarm(GET, 5), alarm(GET, 0, CORRUPT),
     alarm(DEACTIVATE, 5, NOSPACE), alarm(DEACTIVATE, ME, 0)],
    [alarm(DEACTIVATE, ME, NOSPACE), alarm(ACTIVATE, 5, CORRUPT), alarm(GET)],
    [alarm(DEACTIVATE, 5, CORRUPT), alarm(ACTIVATE, 5, 7), alarm(GET), alarm(GET, 0, 7)],
    [alarm(DEACTIVATE, 5, 7), alarm(GET)],
]


class Asked:
    def __init__(self, server):
        self.server = server
        self.calls = support.Calls(server.target)
        self.answers = []

    def call(self, step):
        method, request, answer_type = step
        try:
            data = self.calls.unary("etcdserverpb." + method)(request.SerializeToString(), timeout=support.PATIENCE_S)
            answer = answer_type.FromString(data)
            if method == "Maintenance/Status":
                answer = " ".join(sorted(answer.errors))
            else:
                answer.header.Clear()
        except self.calls.grpc.RpcError as e:
            answer = "%s: %s" % (e.code(), e.details())
        self.answers.append("%s %s -> %s" % (method, " ".join(str(request).split()), " ".join(str(answer).split())))

    def page(self, path):
        try:
            with urllib.request.urlopen(self.server.url + path, timeout=support.PATIENCE_S) as page:
                answer = (page.status, page.read().decode())
        except urllib.error.HTTPError as e:
            answer = (e.code, e.read().decode())
        self.answers.append("GET %s -> %d %s" % (path, answer[0], sorted(answer[1].splitlines())))

    def gauge(self):
        """The alarms in force. etcd goes on to show those that have ended, as 0."""
        with urllib.request.urlopen(self.server.url + "/metrics", timeout=support.PATIENCE_S) as page:
            lines = [line for line in page.read().decode().splitlines() if "server_alarms{" in line]
        self.answers.append("metrics %s" % sorted(line for line in lines if not line.endswith(" 0")))


def ask_all(binary, label):
    directory = support.scratch("alarms", in_memory=True)
    server = support.Server(binary, directory + "/data", label=label).start()
    asked = Asked(server)
    try:
        wait_until_alarms_are_known(asked)
        for alarms in ROUNDS:
            for step in alarms + WRITES:
                asked.call(step)
            for path in PAGES:
                asked.page(path)
            asked.gauge()
        for _ in range(2):  # etcd's metric counts both, so it is not asked for any more
            asked.call(alarm(ACTIVATE, ME, NOSPACE))
        server.kill()  # an alarm outlives it
        server.start()
        asked.calls.close()
        asked.calls = support.Calls(server.target)
        asked.call(alarm(GET))
        asked.call(WRITES[0])
        return asked.answers
    finally:
        asked.calls.close()
        server.stop()
        shutil.rmtree(directory)


def wait_until_alarms_are_known(asked):
    """A cluster of Quoral's begins without them, and has them once it has agreed that all members know them."""
    end = time.monotonic() + support.PATIENCE_S
    while True:
        asked.call(alarm(ACTIVATE, 99, 9))
        if "not capable" not in asked.answers[-1]:
            break
        if time.monotonic() > end:
            support.fail("no alarm can be raised: " + asked.answers[-1])
        time.sleep(0.01)
    asked.call(alarm(DEACTIVATE, 99, 9))
    asked.answers.clear()


def run_ctl(etcdctl, server, line):
    done = subprocess.run([etcdctl, "--endpoints=" + server.target] + line.split(), stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE, text=True, timeout=support.PATIENCE_S)
    return done.returncode, done.stdout, done.stderr


def check_etcdctl(binary, etcdctl):
    directory = support.scratch("alarms", in_memory=True)
    server = support.Server(binary, directory + "/data").start()
    asked = Asked(server)
    try:
        wait_until_alarms_are_known(asked)
        asked.call(alarm(ACTIVATE, ME, NOSPACE))
        listed = "memberID:%d alarm:NOSPACE" % ME
        for line, code, want in [("alarm list", 0, listed), ("endpoint health", 1, "Active Alarm(s): NOSPACE"),
                                 ("endpoint status -w json", 0, listed), ("put a b", 1, "database space exceeded"),
                                 ("del a", 0, "0"), ("alarm disarm", 0, listed), ("alarm list", 0, ""),
                                 ("put a b", 0, "OK"), ("endpoint health", 0, "is healthy")]:
            got, out, err = run_ctl(etcdctl, server, line)
            text = " ".join((out + err).split())
            if got != code or want not in text or (not want and text):
                support.fail("etcdctl %s: %d %s" % (line, got, text))
    finally:
        asked.calls.close()
        server.stop()
        shutil.rmtree(directory)


def main():
    options = support.parse(support.arguments(__doc__.splitlines()[0]))
    _, etcd, etcdctl = support.reference()
    expected = ask_all(etcd, "reference")
    got = ask_all(options.server, "server")
    differences = [pair for pair in zip(expected, got) if pair[0] != pair[1]]
    for want, answer in differences:
        print("reference: %s\nserver:    %s\n" % (want, answer))
    if differences or len(expected) != len(got):
        support.fail("%d of %d answers differ" % (len(differences), len(expected)))
    check_etcdctl(options.server, etcdctl)
    support.count("%d answers about alarms as etcd's" % len(got))


if __name__ == "__main__":
    main()
