"""Starting: command line, environment, configuration file, locks, foreign data, identity, systemd.

Where etcd's behaviour is the measure, the reference runs the same command lines and exit codes are compared.
"""

import contextlib
import glob
import json
import os
import pty
import shutil
import socket
import stat
import subprocess
import urllib.error
import urllib.request

import pytest

from harness import membership, resources, support
from harness.client import Client, Ctl
from harness.support import PATIENCE_S, check

rpc, _ = support.load_messages()


def put(server, key=b"a", value=b"1"):
    return Client(server).call("KV/Put", rpc.PutRequest(key=key, value=value)).header


def get(server, key=b"a"):
    return Client(server).range(key)


def run(binary, arguments, directory, env=None, timeout=PATIENCE_S):
    """(exit code or None if it serves, output). Started in the directory, so that a default data dir lands there."""
    process = subprocess.Popen(support.dying_with_parent([binary] + arguments), stdout=subprocess.PIPE,
                               stderr=subprocess.STDOUT, cwd=directory, env=dict(os.environ, **(env or {})),
                               stdin=subprocess.DEVNULL)
    try:
        out, _ = process.communicate(timeout=timeout)
        return process.returncode, out.decode("utf-8", "replace")
    except subprocess.TimeoutExpired:
        process.kill()
        return None, process.communicate()[0].decode("utf-8", "replace")


def ends_badly(server, words, what):
    """Starts it, expects an end with a non-zero code and one of the words in the log."""
    server.start(wait=False)
    try:
        code = server.process.wait(PATIENCE_S)
    except subprocess.TimeoutExpired:
        text = server.tail()
        server.stop()
        support.fail("%s: it keeps running:\n%s" % (what, text))
    server.process = None
    text = server.log_since_start().decode("utf-8", "replace")
    check(code not in (0, None) and code > 0, "%s: exit code %s" % (what, code))
    check(any(w in text.lower() for w in words), "%s: none of %s in its output:\n%s" % (what, words, server.tail()))


@pytest.mark.smoke
def test_second_process_on_a_data_directory_is_refused(new_member, directory):
    first = new_member()
    put(first)
    second = new_member(data_dir=first.data_dir, start=False)
    second.log_path = directory + "/second.log"
    ends_badly(second, ("lock", "in use", "another"), "a second process on the data directory")
    check(get(first).count == 1, "the first server after the other tried")


def test_start_on_a_taken_port_leaves_no_member_behind(new_member):
    """The corrected start, here with another token, begins the cluster that it is told to."""
    first = new_member()
    header = put(first)
    third = new_member(start=False)
    own_ports = third.client_port, third.peer_port
    taken = "127.0.0.1:%d" % first.client_port
    for client_port, peer_port, extra in (
            (first.client_port, own_ports[1], []), (own_ports[0], first.peer_port, []),
            own_ports + (["--listen-native-urls=tcp://" + taken],), own_ports + (["--listen-publish-urls=tcp://" + taken],),
            own_ports + (["--listen-metrics-urls=http://" + taken],)):
        third.client_port, third.peer_port, third.extra = client_port, peer_port, extra
        ends_badly(third, ("address already in use",), "a second process on a port")
    third.client_port, third.peer_port = own_ports
    third.extra = ["--initial-cluster-token=corrected"]
    third.start()
    check(put(third).cluster_id != header.cluster_id, "a failed start has left a member behind")
    check(get(first).count == 1, "the first server after the others tried")


def test_data_directory_of_etcd_is_refused_and_left_alone(build, directory):
    _, etcd, _ = support.reference()
    other = support.Server(etcd, directory + "/etcd").start()
    put(other)
    other.terminate()

    def contents():
        return {p: os.stat(p).st_size for p in glob.glob(directory + "/etcd/**", recursive=True) if os.path.isfile(p)}

    before = contents()
    ours = support.Server(build.server, directory + "/etcd", label="server")
    ours.log_path = directory + "/ours.log"
    ends_badly(ours, ("etcd",), "a data directory of etcd")
    check(contents() == before, "the foreign directory was changed: %s, before %s" % (contents(), before))
    other.start()
    check(get(other).count == 1, "etcd on its directory afterwards")


def check_first_line(server):
    """The log's line "starting" says which node it is and where it listens."""
    lines = [json.loads(line) for line in server.log_since_start().rpartition(b"\n")[0].splitlines()]
    starting = [line for line in lines if line["msg"] == "starting"]
    expected = {"name": "default", "data-dir": server.data_dir, "listen-client-urls": server.url,
                "listen-peer-urls": server.listen_peer_url}
    check(len(starting) == 1 and {name: starting[0].get(name) for name in expected} == expected and
          "listen-native-urls" not in starting[0], "the log's line about what starts: %s" % starting)


@pytest.mark.smoke
def test_existing_data_wins_over_bootstrap_flags(build, directory):
    """Existing data wins over the bootstrap flags, even over a template's; the directory is private and has member/."""
    server = support.Server(build.server, directory + "/data").start()
    header = put(server)
    check_first_line(server)
    check(stat.S_IMODE(os.stat(directory + "/data").st_mode) == 0o700, "mode of the data directory")
    check(os.path.isdir(directory + "/data/member"), "member/ in the data directory")
    server.terminate()
    server.extra = ["--initial-cluster-token=${OTHER}", "--initial-advertise-peer-urls=http://localhost:9",
                    "--initial-cluster=default=http://localhost:9"]
    server.start()
    said = [json.loads(line) for line in server.log_since_start().splitlines() if b"already initialized" in line]
    check([(line["level"], line["member-id"], line["cluster-id"], line["members"]) for line in said] ==
          [("warn", "%x" % header.member_id, "%x" % header.cluster_id, "default=http://localhost:2380")],
          "what is said of ignored bootstrap flags: %s" % said)
    again = get(server)
    check((again.header.cluster_id, again.header.member_id) == (header.cluster_id, header.member_id),
          "ids after a restart with other bootstrap flags")
    check(again.count == 1, "data after a restart")


def test_wal_dir_holds_the_log_and_is_required_afterwards(build, directory):
    wal = directory + "/wal"
    split = support.Server(build.server, directory + "/split", extra=["--wal-dir=" + wal]).start()
    put(split)
    check(os.listdir(wal), "files in --wal-dir")
    split.kill()
    split.start()
    check(get(split).count == 1, "data after kill -9 with --wal-dir")
    split.kill()
    code, text = run(build.server, [], directory + "/split", {
        "ETCD_DATA_DIR": ".", "ETCD_LISTEN_CLIENT_URLS": split.url, "ETCD_ADVERTISE_CLIENT_URLS": split.url,
        "ETCD_LISTEN_PEER_URLS": split.listen_peer_url})
    check(code == 1 and "there is no write-ahead log in" in text, "a start without the log: %r %s" % (code, text))
    split.start()
    check(get(split).count == 1, "data after a start without the log")


WRONG_COMMAND_LINES = [
    (["--no-such-flag"], {}), (["-no-such-flag=1"], {}), (["word"], {}), (["--name"], {}), (["--help"], {}),
    (["-h"], {}), (["--version"], {}), (["--heartbeat-interval=x"], {}), (["--pre-vote=maybe"], {}),
    (["--listen-client-urls=localhost:1"], {}), (["--listen-client-urls=http://127.0.0.1:1"], {}),
    (["--listen-client-urls=http://example.com:2379", "--advertise-client-urls=http://example.com:2379"], {}),
    (["--initial-cluster-state=old"], {}), (["--heartbeat-interval=500", "--election-timeout=1000"], {}),
    (["--election-timeout=60000"], {}), (["--log-format=xml"], {}),
    (["--logger=capnslog"], {}), (["--config-file=/nonexistent"], {}), (["--name=a"], {"ETCD_NAME": "b"}),
    (["--auto-compaction-mode=sometimes"], {}), (["--initial-cluster=other=http://localhost:2380"], {}),
    ([], {"ETCD_HEARTBEAT_INTERVAL": "x"}),
    (["--snapshot-count=-1"], {}), (["--max-txn-ops=abc"], {})]


@pytest.mark.parametrize("arguments, env", WRONG_COMMAND_LINES,
                         ids=[" ".join([*env, *arguments]) for arguments, env in WRONG_COMMAND_LINES])
def test_exit_code_is_etcds(build, arguments, env):
    etcd = support.reference()[1]
    code, text = run(build.server, arguments, support.scratch("start", in_memory=True), env)
    assert code is not None and text.strip()
    if support.has_current_reference():  # other flags, other codes: only that it ends is checked
        their_code, their_text = run(etcd, arguments, support.scratch("start", in_memory=True), env)
        assert code == their_code, "%s\n--- reference:\n%s" % (text[-1500:], their_text[-1500:])


def test_version_names_the_etcd_version(build, directory):
    assert "etcd Version: 3.7.1" in run(build.server, ["--version"], directory)[1].splitlines()


@pytest.mark.parametrize("source", [pytest.param("environment", marks=pytest.mark.smoke),
                                    pytest.param("--config-file", marks=pytest.mark.smoke), "ETCD_CONFIG_FILE"])
def test_configuration_is_read_and_systemd_is_notified(build, new_member, directory, source):
    client, peer, _, _ = support.free_port_row(4)  # with a file no variable counts, so it takes the native ports too
    urls = {"listen-client-urls": "http://127.0.0.1:%d" % client, "advertise-client-urls": "http://127.0.0.1:%d" % client,
            "listen-peer-urls": "http://127.0.0.1:%d" % peer, "initial-advertise-peer-urls": "http://127.0.0.1:%d" % peer,
            "initial-cluster": "me=http://127.0.0.1:%d" % peer, "name": "me"}
    path = directory + "/config.yml"
    with open(path, "w", encoding="utf-8") as f:
        f.write("".join("%s: %s\n" % item for item in dict(urls, **{"data-dir": directory + "/from-file"}).items()))
    env = {"ETCD_" + k.upper().replace("-", "_"): v for k, v in
           dict(urls, **{"data-dir": directory + "/from-env"}).items()}
    arguments, more, data = {
        "environment": ([], env, "/from-env"),
        "--config-file": (["--config-file=" + path], {"ETCD_DATA_DIR": directory + "/ignored"}, "/from-file"),
        "ETCD_CONFIG_FILE": (["--name=ignored"], {"ETCD_CONFIG_FILE": path}, "/from-file")}[source]
    notify = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    resources.defer(notify.close)
    notify.bind(directory + "/notify")
    notify.settimeout(PATIENCE_S)
    os.chdir(directory)
    os.environ.update(more, NOTIFY_SOCKET=directory + "/notify")
    server = new_member(start=False)
    server.client_port = client
    server.command = lambda: [build.server] + arguments
    server.start(wait=False)
    told = notify.recv(2000)
    while told.startswith((b"STATUS=", b"EXTEND_TIMEOUT_USEC=")):
        told = notify.recv(2000)
    check(told.startswith(b"READY=1"), "systemd is told %r" % told)
    put(server)
    check(os.path.isdir(directory + data), "data directory")
    check(not os.path.exists(directory + "/ignored"), "a configuration file makes the environment ignored")


@pytest.mark.parametrize("taken", ["client", "peer"])
@pytest.mark.parametrize("name, code", [("default", 78), ("db1", 1)])
def test_systemd_retries_a_taken_port_except_for_the_default_member(build, directory, taken, name, code):
    ports = dict(zip(("client", "peer"), support.free_ports(2)))
    with socket.create_server(("127.0.0.1", ports[taken])):
        done = subprocess.run(
            [build.server, "--name=" + name, "--initial-cluster=%s=http://127.0.0.1:2380" % name,
             "--initial-advertise-peer-urls=http://127.0.0.1:2380",
             "--advertise-client-urls=http://127.0.0.1:%d" % ports["client"],
             *("--listen-%s-urls=http://127.0.0.1:%d" % pair for pair in ports.items())], cwd=directory,
            env={**os.environ, "NOTIFY_SOCKET": directory + "/notify"}, capture_output=True, text=True, check=False,
            timeout=PATIENCE_S)
    assert done.returncode == code and "already in use" in done.stderr, done.stderr


def test_log_damaged_in_the_middle_is_refused_with_file_and_offset(new_member):
    server = new_member()
    client = Client(server)
    client.put("k", b"x" * 10000)
    for _ in range(100):
        client.put("a", b"x" * 100)
    server.kill()
    logs = sorted(glob.glob(server.data_dir + "/member/wal/*"), key=os.path.getsize)
    check(logs, "no log files in member/wal")
    with open(logs[-1], "r+b") as f:
        data = f.read(1 << 16)
        at = data.find(b"x" * 60)
        check(at > 0, "the log does not hold what was written")
        f.seek(at + 30)
        f.write(b"Y")
    server.start(wait=False)
    support.wait_until("the server exits or is ready", lambda: not server.alive() or server.log_entries("ready to serve"))
    check(not server.alive(), "it starts on a damaged log:\n%s" % server.tail())
    text = server.log_since_start().decode("utf-8", "replace")
    check(os.path.basename(logs[-1]) in text and "offset" in text.lower(),
          "the damage is not named by file and offset:\n%s" % server.tail())


ACTORS = {"election", "replicator", "wal_writer", "applier", "keeper", "lease", "watch", "grpc_gateway", "zmq_gateway"}


def threads(pid):
    """{name: nice value}."""
    found = {}
    for name in os.listdir("/proc/%d/task" % pid):
        try:
            with open("/proc/%d/task/%s/stat" % (pid, name), encoding="ascii") as f:
                rest = f.read()
        except (FileNotFoundError, ProcessLookupError):
            continue  # it has ended: some do their work at the start alone
        found[rest[rest.index("(") + 1:rest.rindex(")")]] = int(rest[rest.rindex(")") + 2:].split()[16])
    return found


def may_lower_nice():
    try:
        return subprocess.run(["nice", "-n", "-10", "nice"], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
                              check=False, text=True).stdout.strip() == str(os.nice(0) - 10)
    except OSError:
        return False


def test_threads_have_their_actors_names_and_the_wal_writer_has_priority(new_member):
    pid = new_member().process.pid
    support.wait_until("each actor has named its thread", lambda: ACTORS <= set(threads(pid)))
    found = threads(pid)
    first = os.nice(0) - (10 if may_lower_nice() else 0)
    check(all(nice == (first if name == "wal_writer" else os.nice(0)) for name, nice in found.items()),
          "nice values: %s" % found)


def test_member_serves_without_the_privilege_to_raise_priority(new_member):
    support.need_root("dropping a capability")
    os.environ["QUORAL_WRAP"] = "setpriv --bounding-set -sys_nice --pdeathsig KILL"
    server = new_member()
    check(set(threads(server.process.pid).values()) == {os.nice(0)}, "nice values without the privilege")
    put(server)


def page(port, path):
    """The status and the text of one page."""
    try:
        with urllib.request.urlopen("http://127.0.0.1:%d%s" % (port, path), timeout=PATIENCE_S) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as e:
        return e.code, e.read().decode()


def test_command_line_of_kubeadm(build, new_member):
    """The command line of kubeadm's static pod, but for TLS: metrics and probes on the client port + 2."""
    client, peer, metrics, _ = support.free_port_row(4)
    client_url, peer_url = "http://127.0.0.1:%d" % client, "http://127.0.0.1:%d" % peer
    server = new_member(start=False)
    server.client_port = client
    server.command = lambda: [
        build.server, "--advertise-client-urls=" + client_url, "--data-dir=" + server.data_dir,
        "--feature-gates=InitialCorruptCheck=true", "--initial-advertise-peer-urls=" + peer_url,
        "--initial-cluster=node=" + peer_url,
        "--listen-client-urls=" + client_url, "--listen-metrics-urls=http://127.0.0.1:%d" % metrics,
        "--listen-peer-urls=" + peer_url, "--name=node", "--snapshot-count=10000",
        "--watch-progress-notify-interval=5s"]
    server.environment = lambda: {k: v for k, v in os.environ.items() if k not in support.NATIVE_OFF}
    server.start()
    put(server)
    for path in ("/livez", "/readyz", "/health"):
        check(page(metrics, path)[0] == 200, "%s on the port for metrics: %s" % (path, page(metrics, path)))
    check("etcd_server_has_leader 1" in page(metrics, "/metrics")[1], "metrics on their own port")
    check(page(metrics, "/version")[0] == 404, "the port for metrics serves nothing else")
    with socket.create_connection(("127.0.0.1", metrics), timeout=PATIENCE_S) as grpc:
        grpc.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        check(grpc.recv(1000).startswith(b"HTTP/1.1 505 "), "gRPC is let in on the port for metrics")
    check(b"--listen-metrics-urls uses port %d" % metrics in server.log_since_start(),
          "nothing says where native clients are served:\n" + server.tail())


def said_on(directory, command, terminal):
    """What it says until it ends, on a terminal or into a file."""
    ours, theirs = pty.openpty() if terminal else os.pipe()
    path = directory + "/bin:" + os.environ["PATH"]
    process = support.spawn([directory + "/dev"] + command, stdin=subprocess.DEVNULL, stdout=theirs, stderr=theirs,
                            env=dict(os.environ, PATH=path))
    os.close(theirs)
    text = b""
    with contextlib.suppress(OSError):  # the end of a terminal
        while chunk := os.read(ours, 65536):
            text += chunk
            if any(ready in text for ready in support.READY):
                process.terminate()
    os.close(ours)
    process.wait(PATIENCE_S)
    return text.decode()


def test_dev_logs_for_people_on_a_terminal(build, directory):
    """On a terminal ./dev shows a log for people. What it would build is there: nothing is built."""
    for path, text in {"bin/cmake": "", "bin/dpkg-query": "echo installed",
                       "docker/cluster": 'echo "format: ${QUORAL_LOG_FORMAT:-}"'}.items():
        os.makedirs(os.path.dirname(directory + "/" + path), exist_ok=True)
        with open(directory + "/" + path, "w", encoding="utf-8") as f:
            f.write("#!/bin/sh\n%s\n" % text)
        os.chmod(directory + "/" + path, 0o755)
    shutil.copy(os.path.join(support.ROOT, "dev"), directory)
    os.makedirs(directory + "/build/release")
    os.symlink(build.server, directory + "/build/release/quorald")
    client, peer = support.free_ports(2)
    flags = ["--listen-client-urls=http://127.0.0.1:%d" % client, "--advertise-client-urls=http://127.0.0.1:%d" % client,
             "--listen-peer-urls=http://127.0.0.1:%d" % peer]
    for terminal, more, is_json in ((True, [], False), (True, ["--log-format=json"], True), (False, [], True)):
        text = said_on(directory, ["run"] + flags + more, terminal)
        check(('"msg":"starting"' if is_json else "\tstarting\t") in text, "./dev run %s: %s" % (more, text))
    check("format: console" in said_on(directory, ["cluster", "stop"], True), "./dev cluster on a terminal")
    check("format: \n" in said_on(directory, ["cluster", "stop"], False), "./dev cluster into a file")


def test_systemd_does_not_retry_a_removed_member(build, new_cluster, directory, monkeypatch):
    cluster = new_cluster(size=1, join=True)
    removed = cluster.add("db2", "--replica")  # the name is also a hexadecimal number
    Ctl(build.ctl, cluster.members[0])("member", "remove", "db2")
    membership.ends(removed, membership.REMOVED, code=0)
    monkeypatch.setenv("NOTIFY_SOCKET", directory + "/notify")
    for _ in ("with its data", "empty"):
        membership.ends(removed.start(wait=False), "removed", code=78)
        shutil.rmtree(removed.data_dir)


@pytest.mark.parametrize("gateways", [1, 3])
def test_a_member_that_is_ready_after_a_crash_has_its_last_write(build, new_member, gateways):
    """The log does not record that its last entry was committed, and the slow disk delays committing it again."""
    server = new_member("--gateways=%d" % gateways)
    revision = put(server).revision
    server.kill()
    os.environ.update(LD_PRELOAD=build.test_program("libslow_sync.so"), SLOW_SYNC_FILE=server.data_dir)
    server.start()
    read = rpc.RangeRequest(key=b"a", serializable=True)
    assert Client(server).call("KV/Range", read).header.revision == revision
