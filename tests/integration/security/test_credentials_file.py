"""`quoralctl credentials`, and the resulting file in quoralctl, libquoral, the Python package and other clients."""

import asyncio
import contextlib
import importlib
import json
import os
import random
import re
import shlex
import socket
import ssl
import subprocess
import sys
from pathlib import Path

import pytest
import zmq
import zmq.auth

from harness import support
from harness.program import Program
from harness.secret_cluster import SecretCluster, read_credentials
from harness.support import PATIENCE_S, wait_until

PATIENT = "--command-timeout=%ds" % PATIENCE_S


@pytest.fixture(scope="module")
def cluster(build):
    secured = SecretCluster(build.server, support.scratch("cluster", in_memory=True), size=1)
    secured.start().leader()
    secured.create("reader", "--read=/app/")
    return secured


def run(*command, cwd=None, **variables):
    done = subprocess.run(command, env=dict(os.environ, **variables), cwd=cwd, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False, timeout=PATIENCE_S)
    return done.returncode, done.stdout


@pytest.fixture
def errors(build, quoral, monkeypatch):
    """errors(path) reads a key with each client, configured only by variables, and returns their errors or ""."""
    def read(path, seconds=PATIENCE_S, **variables):
        async def read_async():
            async with quoral.aio.Client(timeout=seconds) as client:
                await client.get("/app/a")

        def read_sync():
            with quoral.Client(timeout=seconds) as client:
                client.get("/app/a")

        with monkeypatch.context() as patch:
            for name, value in dict(variables, QUORAL_CREDENTIALS=str(path)).items():
                patch.setenv(name, value)
            found = ["failed: " + output if code else "" for code, output in (
                run(build.ctl, "get", "/app/a", PATIENT),
                run(build.test_program("default_client"), "/app/a", str(int(seconds * 1000))))]
            for attempt in (read_sync, lambda: asyncio.run(read_async())):
                try:
                    attempt()
                    found.append("")
                except quoral.Error as error:
                    found.append(str(error))
        return found

    return read


def assert_all(found, pattern):
    assert all(re.search(pattern, error) for error in found), found


def edited(path, directory, **fields):
    copy = Path(directory, "edited.creds")
    copy.write_text(json.dumps(dict(read_credentials(path), **fields)), encoding="utf-8")
    return str(copy)


def create(cluster, directory, *words, user="root"):
    output = os.path.join(directory, "%d.creds" % len(os.listdir(directory)))
    return cluster.ctl("credentials", "create", "--output=" + output, *words, user=user)


def permissions(result):
    assert result[0] == 0, result[1]
    return [" ".join(line.split()) for line in result[1].split("Permissions:\n")[1].splitlines()]


def listed(cluster, user):
    return [json.loads(line) for line in cluster.ctl("credentials", "list", user, "-w", "json")[1].splitlines()]


# ---- reading the file ----

@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_clients_need_only_the_file_even_if_windows_saved_it(cluster, errors, directory, encoding):
    path = Path(directory, "saved.creds")
    text = Path(cluster.credentials("reader")).read_text(encoding="utf-8")
    path.write_bytes(text.strip().replace("\n", "\r\n").encode(encoding))
    assert_all(errors(path), "^$")


def test_flags_override_variables_which_override_the_file(build, cluster, errors, quoral, directory, monkeypatch):
    member = cluster.members[0]
    path = edited(cluster.credentials("root"), directory, endpoints=["x://file"], native_endpoints=["x://file"])
    assert_all(errors(path), "endpoint .x://file")
    assert_all(errors(path, QUORAL_ENDPOINTS=member.target, QUORAL_NATIVE_ENDPOINTS=member.native), "^$")
    ctl = (build.ctl, "--credentials=" + path, PATIENT)
    assert "must be tcp" in run(*ctl, "service", "list")[1]
    assert run(*ctl, "service", "list", QUORAL_ENDPOINTS=member.target) == (0, "")
    for name in ("QUORAL_ENDPOINTS", "QUORAL_NATIVE_ENDPOINTS", "QUORAL_CREDENTIALS"):
        monkeypatch.setenv(name, "x://variable")
    assert run(*ctl, "service", "list", "--endpoints=" + member.target) == (0, "")
    with quoral.Client(member.native, PATIENCE_S, credentials=path) as client:
        client.get("a")
    assert "conflicting" in run(*ctl, "get", "a", "--endpoints=" + member.target, ETCDCTL_ENDPOINTS=member.target)[1]


def test_snapshot_chooses_among_default_endpoints(build, cluster, directory):
    endpoints = "unixs://%s/down,%s" % (directory, cluster.members[0].url)
    code, output = run(build.ctl, "snapshot", "save", directory + "/a.db", PATIENT, QUORAL_ENDPOINTS=endpoints,
                       **cluster.environment())
    assert code == 0, output


@pytest.mark.hunt
def test_datascale_reads_metrics_under_a_name_that_is_not_in_the_certificate(build, cluster):
    code, output = run(build.ctl, "check", "datascale", "--endpoints=127.1:%d" % cluster.members[0].client_port,
                       PATIENT, **cluster.environment())
    assert code == 0, output


def test_unusable_files_are_explained_without_their_content(build, cluster, errors, directory):
    path = Path(directory, "bad.creds")
    text = Path(cluster.credentials("reader")).read_text(encoding="utf-8")
    assert "QUORAL_CREDENTIALS" in run(build.ctl, "get", "a", "--endpoints=" + cluster.members[0].target, PATIENT)[1]
    assert_all(errors(path), "bad.creds: No such file")
    for content, error in ((text[:-20], "cut off"), ("", "empty"), ("{}", "not a Quoral credentials file")):
        path.write_text(content, encoding="utf-8")
        assert_all(errors(path), "bad.creds: the file is " + error)
    assert_all(errors(text), "^[^{]*got its content[^{]*$")
    os.mkfifo(directory + "/fifo")
    assert_all(errors(directory + "/fifo"), "not a regular file")


def test_python_parser_raises_only_value_errors(cluster, quoral):
    parse = importlib.import_module(quoral.__name__ + "._credentials").parse
    content = Path(cluster.credentials("reader")).read_bytes().strip()
    for length in range(1, len(content)):
        with pytest.raises(ValueError, match="cut off"):
            parse(content[:length])
    fields, rng = json.loads(content), random.Random(1)
    inputs = [json.dumps({**fields, name: value}).encode() for name in fields
              for value in (None, 1.5, [], [1], {}, "", "\0" * 40, "é" * 40, "~" * 40)]
    inputs += [content[:at] + rng.randbytes(rng.randrange(3)) + content[at + 1:] for at in range(len(content))]
    for damaged in inputs + [b'{"a":' * 10000]:
        with contextlib.suppress(ValueError):
            assert all(len(zmq.curve_public(key)) == 40 for key in parse(damaged).keys)  # libzmq accepts the keys


def test_revoked_credential_fails_and_its_successor_works(build, cluster, errors, quoral, directory):
    old = cluster.create("rotated", "--read=/app/")
    assert permissions(create(cluster, directory, "rotated")) == ["read /app/*"]
    first, second = listed(cluster, "rotated")
    assert cluster.ctl("credentials", "revoke", "rotated", "")[0] == 128
    cluster.administer("credentials", "revoke", "rotated", first["id"])
    assert listed(cluster, "rotated") == [second]
    assert_all(errors(directory + "/0.creds"), "^$")
    assert_all(errors(old), "revoked")
    for words in ("watch /app/a", "lock /app/a", "service list", "service list --endpoints " + cluster.members[0].url):
        code, output = run(build.ctl, "--credentials=" + old, PATIENT, *words.split())
        assert code != 0 and "revoked" in output, words

    async def lock():
        async with quoral.aio.Client(credentials=old) as client, client.lock("/app/a"):
            pass

    with pytest.raises(quoral.Error, match="revoked"):
        asyncio.run(lock())
    with pytest.raises(quoral.Error, match="revoked"), quoral.Client(credentials=old) as client, client.lock("/app/a"):
        pass


def test_expired_credential_is_named(cluster, errors):
    path = cluster.create("brief", "--read=/app/", "--expires=1s")
    wait_until("it has expired", lambda: listed(cluster, "brief")[0]["expired"], interval=0.5)
    assert_all(errors(path), "the credential has expired")


def test_credentials_of_another_cluster_are_named(build, cluster, errors, directory):
    assert run(os.path.join(build.programs, "quoralutl"), "init", cwd=directory)[0] == 0
    path = edited(directory + "/root.creds", directory, endpoints=[cluster.members[0].url],
                  native_endpoints=[cluster.native])
    # A failed CURVE handshake looks like a member that restarts, so the libraries report it when the call times out.
    wait_until("all clients name the cause", lambda: all("credentials belong to" in text for text in errors(path, 1)))


@pytest.mark.parametrize("host, name", [("localhost", "localhost"), ("127.0.0.1", "member.quoral")])
def test_server_name_is_the_host_and_only_a_member_is_trusted(build, cluster, directory, host, name):
    """The server has a certificate of the cluster's CA for the endpoint's host, but not a member's."""
    secret, ca, pem = read_credentials(cluster.secret), Path(directory, "ca.pem"), Path(directory, "server.pem")
    ca.write_text(secret["ca"] + secret["cluster"]["ca_key"], encoding="utf-8")
    assert run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-CA", ca,
               "-subj", "/CN=a", "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1", "-keyout", pem,
               "-out", pem)[0] == 0
    context, names = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), []
    context.load_cert_chain(pem)
    context.sni_callback = lambda connection, sent, context: names.append(sent)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(PATIENCE_S)
        Program(build.ctl, "get", "a", PATIENT, "--endpoints=%s:%d" % (host, listener.getsockname()[1]),
                **cluster.environment())
        with listener.accept()[0] as connection, pytest.raises(ssl.SSLError, match="alert"):
            context.wrap_socket(connection, server_side=True)
    assert names == [name]


# ---- credentials create ----

def test_flags_stand_for_permissions(cluster, directory):
    assert permissions(create(cluster, directory, "w", "--serve=a", "--call=b", "--read=/x,y/", "--read=/z/")) == [
        "readwrite /services/a/*", "read /services/b/*", "readwrite /shards/a/*", "read /subscribers/a/*",
        "readwrite /subscribers/b/*", "read /x,y/*", "read /z/*"]
    assert os.stat(directory + "/0.creds").st_mode & 0o777 == 0o600


def test_a_file_for_an_existing_user_has_exactly_the_named_permissions(cluster, directory):
    cluster.create("store", "--readwrite=/prod/", "--read=/config/")
    before = cluster.ctl("auth", "status")
    for flags, advice in (("--read=/public/", "grant-permission store read /public/ --prefix"),
                          ("--read=/prod/ --read=/config/", "revoke-permission"),
                          ("--readwrite=/prod/", "revoke-permission"),
                          ("--readwrite=/prod/ --readwrite=/config/", "store readwrite /config/ --prefix"),
                          ("--readwrite-all", "store readwrite '' --prefix")):
        code, output = create(cluster, directory, "store", *flags.split())
        assert code == 1 and advice in output and "another name" in output and "readwrite /prod/*" in output, output
    assert cluster.ctl("auth", "status") == before and not os.listdir(directory)
    for flags in ("", "--read=/config/ --readwrite=/prod/", "--read=/config/ --read=/prod/a/ --readwrite=/prod/"):
        assert permissions(create(cluster, directory, "store", *flags.split())) == [
            "read /config/*", "readwrite /prod/*"]


@pytest.mark.parametrize("steps", [
    ["user grant-role NAME root"], ["role grant-permission NAME read /b"], ["role grant-permission NAME read /a/x /b"],
    ["role grant-permission NAME write /a/x"], ["role grant-permission NAME read /a/x --from-key"],
    ["role add NAME-b", "role grant-permission NAME-b read /b", "user grant-role NAME NAME-b"]])
def test_permissions_that_were_granted_by_hand_count_too(cluster, directory, steps):
    name = "manual%d" % len(cluster.ctl("user", "list")[1].split())
    cluster.create(name, "--read=/a/")
    cluster.administer("role", "grant-permission", name, "read", "/a/single")
    assert create(cluster, directory, name, "--read=/a/")[0] == 0
    for step in steps:
        cluster.administer(*step.replace("NAME", name).split())
    assert "other permissions" in create(cluster, directory, name, "--read=/a/")[1]


def test_the_suggested_commands_add_the_permissions(cluster, directory):
    cluster.create("it's")
    flags = ("it's", "--serve=a", "--read=/a b/")
    for line in re.findall("^  quoralctl (.*)", create(cluster, directory, *flags)[1], re.M):
        cluster.administer(*shlex.split(line))
    assert len(permissions(create(cluster, directory, *flags))) == 4


def test_a_prefix_without_a_separator_must_be_explicit_or_already_granted(cluster, directory):
    assert "write /app/, or '/app*'" in create(cluster, directory, "bare", "--readwrite=/app")[1]
    assert "bare" not in cluster.ctl("user", "list")[1]
    for prefix in ("/app*", "/app"):
        assert permissions(create(cluster, directory, "bare", "--readwrite=" + prefix)) == ["readwrite /app*"]
    assert permissions(create(cluster, directory, "star", "--read=/a/**")) == [r"read /a/\x2a*"]


def test_all_keys_include_those_without_a_slash(cluster):
    for flag, right, may_write in (("--read-all", "read", False), ("--readwrite-all", "readwrite", True)):
        assert permissions(cluster.ctl("credentials", "create", right, flag,
                                       "--output=" + cluster.credentials(right))) == [right + " all keys"]
        assert cluster.ctl("get", "", "--prefix", user=right)[0] == 0
        assert (cluster.ctl("put", "!", "v", user=right)[0] == 0) == may_write
    assert "permission denied" in cluster.ctl("user", "list", user="readwrite")[1]


def test_interrupted_command_can_be_repeated(cluster, directory):
    steps = ["user add NAME --no-password", "role add NAME", "user grant-role NAME NAME",
             "role grant-permission NAME read /a/ --prefix"]
    for done in range(1, len(steps) + 1):
        name = "half%d" % done
        for step in steps[:done]:
            cluster.administer(*step.replace("NAME", name).split())
        assert permissions(create(cluster, directory, name, "--read=/a/", "--read=/b/")) == ["read /a/*", "read /b/*"]


def test_refused_command_changes_nothing(cluster, directory):
    for step in ("role add admins", "role grant-permission admins readwrite / --prefix", "role add team",
                 "user grant-role reader team"):
        cluster.administer(*step.split())
    before = cluster.ctl("auth", "status"), cluster.ctl("credentials", "list")
    for words, error in (("admins --read=/a/", "already exists"), ("team --read=/a/", "other users"),
                         ("root --read=/a/", "may do everything"), ("n --read=/a/ --read=", "empty"),
                         ("n --readwrite-all=", "invalid argument"),
                         ("n --call=", "empty"), ("n --serve=a/b", "slash"), ("n --expires=0d", "--expires"),
                         ("n --read=/a/*", "write /a/,"), ("n --readwrite=/a/,/b/", "one prefix"),
                         ("../n", "not a valid"), ("n --advertise-endpoints=host", "HOST:PORT"),
                         ("n --advertise-native-endpoints=host", "HOST:PORT"),
                         ("n --output=" + cluster.secret, "already exists"),
                         ("n --output=%s/no/n.creds" % directory, "No such file")):
        code, output = create(cluster, directory, *words.split())
        assert code != 0 and error in output, words
    assert "nothing was revoked" in cluster.ctl("credentials", "revoke", "reader.creds")[1]
    assert "permission denied" in create(cluster, directory, "n", user="reader")[1]
    assert (cluster.ctl("auth", "status"), cluster.ctl("credentials", "list")) == before and not os.listdir(directory)
    assert permissions(create(cluster, directory, "admins")) == ["none"]


def test_an_existing_file_leads_to_the_command_that_adds_permissions(cluster, directory):
    file = "--output=%s/lim.creds" % directory
    assert create(cluster, directory, "lim", file, "--read=/a/")[0] == 0
    code, output = create(cluster, directory, "lim", file, "--readwrite-all")
    assert code != 0 and "role grant-permission lim read|readwrite PREFIX --prefix`, with '' for all keys" in output
    cluster.administer("role", "grant-permission", "lim", "readwrite", "", "--prefix")
    assert cluster.ctl("--credentials=%s/lim.creds" % directory, "put", "any", "v")[0] == 0
    assert len(cluster.ctl("credentials", "list", "lim")[1].splitlines()) == 1


def test_report_shows_the_endpoints_that_libraries_will_use(cluster, directory):
    output = create(cluster, directory, "remote", "--advertise-endpoints=a:1")[1]
    assert "Endpoints: a:1\nZeroMQ endpoints: tcp://127.0.0.1:" in output


def test_standard_output_has_only_the_file(build, cluster):
    command = [build.ctl, "--credentials=" + cluster.secret, "--endpoints=" + cluster.members[0].target, PATIENT,
               "credentials", "create", "piped", "--output=-", "--advertise-endpoints=a:1, b:2",
               "--advertise-native-endpoints=a:3"]
    fields = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)
    assert (fields["endpoints"], fields["native_endpoints"]) == (["a:1", "b:2"], ["tcp://a:3"])
    assert "cluster" not in fields
    with open("/dev/full", "wb") as full:
        assert subprocess.run(command, stdout=full, check=False).returncode != 0
    assert len(listed(cluster, "piped")) == 1


# ---- other clients ----

ETCD3 = """import etcd3, sys
client = etcd3.client("127.0.0.1", sys.argv[1], ca_cert="ca.crt", cert_cert="client.crt", cert_key="client.key")
print(client.get("/app/exported")[0].decode())"""


def test_exported_files_work_in_other_clients(build, cluster, etcdctl, errors, directory):
    support.need_programs("curl")
    member = cluster.members[0]
    assert "cannot be revoked" in run(build.ctl, "credentials", "export", cluster.secret, directory)[1]
    assert run(build.ctl, "credentials", "export", cluster.credentials("reader"), directory)[0] == 0
    assert {os.stat(Path(directory, name)).st_mode & 0o777
            for name in ("client.key", "client.p12", "native_secret")} == {0o600}
    with zmq.Context() as context, context.socket(zmq.SUB) as changes:
        changes.linger, changes.rcvtimeo = 0, int(PATIENCE_S * 1000)
        changes.curve_publickey, changes.curve_secretkey = zmq.auth.load_certificate(directory + "/native_secret")
        changes.curve_serverkey, _ = zmq.auth.load_certificate(directory + "/native-server")
        changes.connect(member.publish)
        changes.subscribe("W/app/*")
        changes.recv_multipart()  # the state: the subscription is in effect
        cluster.administer("put", "/app/exported", "yes")
        wait_until("the change arrives", lambda: b"yes" in changes.recv_multipart())
    assert run(etcdctl, "--cacert=ca.crt", "--cert=client.crt", "--key=client.key", "--endpoints=" + member.url,
               "--dial-timeout=60s", PATIENT, "get", "/app/exported", cwd=directory) == (0, "/app/exported\nyes\n")
    assert '"eWVz"' in run("curl", "--cacert", "ca.crt", "--cert-type", "P12", "--cert", "client.p12:quoral", "-d",
                           '{"key":"L2FwcC9leHBvcnRlZA=="}', member.url + "/v3/kv/range", cwd=directory)[1]
    assert run(sys.executable, "-c", ETCD3, str(member.client_port), cwd=directory) == (0, "yes\n")
    assert_all(errors(directory, QUORAL_ENDPOINTS=member.url, QUORAL_NATIVE_ENDPOINTS=member.native), "^$")


def test_export_replaces_only_an_earlier_export(build, cluster, directory):
    export = (build.ctl, "credentials", "export", cluster.credentials("reader"), directory)
    for name in ("ca.key", "ca.crt", "client.key", "native_secret"):
        Path(directory, name).write_bytes(b"the only copy")
        assert "contains " + name in run(*export)[1] and os.listdir(directory) == [name]
        Path(directory, name).unlink()
    assert (run(*export)[0], run(*export)[0]) == (0, 0)


def test_commands_in_the_authentication_guide(build, cluster, directory):
    support.need_programs("curl")
    page = Path(support.ROOT, "docs", "guides", "authentication.md").read_text(encoding="utf-8")
    page = re.sub("(?m)^   ", "", page.split("## Enable authentication")[0])
    page = page.replace("https://10.0.0.1:2379", cluster.members[0].url)
    script = "".join(re.findall("^```sh\n(.*?)^```", page, flags=re.M | re.S))
    script = script.replace(" --command-timeout 60s", "")  # it is an error to set both the flag and its variable
    script = script.replace(" ID\n", " $(quoralctl credentials list app | awk 'NR == 1 { print $2 }')\n")
    os.rename(edited(cluster.credentials("root"), directory, endpoints=[cluster.members[0].url]),
              directory + "/root.creds")
    code, output = run("bash", "-ec", script, cwd=directory, PATH=build.programs + ":" + os.environ["PATH"],
                       QUORALCTL_COMMAND_TIMEOUT="%ds" % PATIENCE_S)
    assert code == 0, output
    varying = re.compile(r"\w{16} \(expires .*")
    for shown in re.findall("^```text\n(.*?)\n```", page, flags=re.M | re.S):
        assert varying.sub("", shown) in varying.sub("", output)
    lines = output.splitlines()
    assert lines.count("OK") == 2 and {"shop: create the file shop.creds", "Made 10 changes"} <= set(lines), output
    assert {"No changes", "200"} <= set(lines) and "Revoked app " in output, output
    assert output.count(" is healthy: ") == len(cluster.members), output
