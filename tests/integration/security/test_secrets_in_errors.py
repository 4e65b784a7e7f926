"""No program or library repeats input that may be a secret. Each test plants secrets where they do not belong."""

import base64
import importlib
import os
import random
import re
import subprocess
import traceback
from pathlib import Path

import pytest
import zmq.utils.z85

from harness import support
from harness.support import PATIENCE_S

PASSWORD = "hunter2Zq"
URLS = ["https://root:%s@127.0.0.1:1" % PASSWORD, "root:%s@127.0.0.1:1" % PASSWORD,
        "tcp://root:%s,/#%s@127.0.0.1:1" % (PASSWORD, PASSWORD), "http://127.0.0.1:1/?token=" + PASSWORD]
CURVE_KEY = zmq.utils.z85.encode(random.Random(1).randbytes(32)).decode()
NOWHERE = {"QUORAL_ENDPOINTS": "unix:nowhere", "QUORAL_NATIVE_ENDPOINTS": "ipc://nowhere",
           "DOCKER_HOST": "unix:///nowhere"}
DOCKER = Path(__file__).resolve().parents[3] / "docker"


@pytest.fixture(scope="module")
def files(build):
    """The content of a cluster secret, in each encoding that platforms use."""
    directory = support.scratch("secret")
    subprocess.run([build.utl, "init"], cwd=directory, check=True, capture_output=True)
    text = Path(directory, "cluster.secret").read_bytes()
    return [text.decode(), base64.b64encode(text).decode(), base64.encodebytes(text).decode(), text.hex()]


@pytest.fixture(scope="module")
def contents(files):
    pem = re.search(r'"key": ?"(.*)"', files[0])[1].replace("\\n", "\n")
    return files + [pem, base64.b64encode(pem.encode()).decode(), CURVE_KEY, "AGE-SECRET-KEY-1" + "Q7ZX" * 14,
                    "eyJhbGciOiJIUzI1NiJ9.eyJ1c2VybmFtZSI6InJvb3QifQ.c2lnbmF0dXJlT2ZUaGVUb2tlbjEyMw"]


def test_a_hex_token_is_not_taken_for_a_path(run):
    token = random.Random(2).randbytes(32).hex()
    for line in "QUORAL_SECRET=% quorald", "QUORAL_CREDENTIALS=% client", "QUORAL_CREDENTIALS=% quoralctl get a":
        assert_hidden(token, run(line, token))


def assert_hidden(secret, output):
    pieces = [PASSWORD] if PASSWORD in secret else re.findall(r"[A-Za-z0-9+/]{20}", secret) or [secret[-12:]]
    assert not any(piece in output for piece in pieces), output


@pytest.fixture
def run(build, directory):
    """run("NAME=value program word < input", secret) puts the secret in place of %, and returns the output.
    The input is also in the file `file`. In it, ; is a line break. In a word, ~ is a space."""
    programs = {"quoralctl": [build.ctl, "--dial-timeout=1ms"], "quoralutl": [build.utl],
                "quorald": [build.server, "--check-config"], "client": [build.test_program("default_client"), "a", "1"],
                "worker": [build.ctl, "service", "run", "--name=a", "--proxy=tcp://127.0.0.1:1", "--", "sleep", "60"]}

    def run_line(line, secret, must_fail=True):
        command, _, text = line.partition(" < ")
        text = text.replace(";", "\n").replace("%", secret) + "\n"
        Path(directory, "file").write_text(text, encoding="utf-8")
        words = [word.replace("~", " ").replace("%", secret) for word in command.split()]
        variables = dict(NOWHERE, PATH=os.environ["PATH"], **{
            name: value for name, value in os.environ.items() if name.endswith("SAN_OPTIONS")})
        while re.match("[A-Z_]+=", words[0]):
            variables.update([words.pop(0).split("=", 1)])
        done = subprocess.run(programs.get(words[0], [DOCKER / words[0]]) + words[1:], cwd=directory, env=variables,
                              input=text, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
                              timeout=PATIENCE_S)
        assert done.returncode >= must_fail, done.stdout
        return done.stdout

    return run_line


# Each row has a command, and the text with which its output must name the place.
PATHS = [
    ("QUORAL_CREDENTIALS=% client", "QUORAL_CREDENTIALS"),
    ("QUORAL_CREDENTIALS=% quoralctl get a", "QUORAL_CREDENTIALS"),
    ("quoralctl get a --credentials=%", "--credentials"),
    ("ETCDCTL_CACERT=% quoralctl get a", "ETCDCTL_CACERT"),
    ("quoralctl get a --key=%", "key"),
    ("quoralctl get a --cert % --key %", "cert"),
    ("quoralctl get a --command-timeout=%", "--command-timeout"),
    ("quoralctl migrate --from=unix:nowhere --from-cacert=%", "from-cacert"),
    ("quoralctl import -- %", ""),
    ("quoralctl credentials apply -- %", ""),
    ("quoralctl %", ""),
    ("quoralutl snapshot status -- %", ""),
    ("quoralutl backup fetch remote: dir --age-identity=%", ""),
    ("QUORAL_SECRET=% quorald", "secret"),
    ("ETCD_KEY_FILE=% quorald", "key-file"),
    ("quorald --peer-trusted-ca-file=%", "peer-trusted-ca-file"),
    ("quorald --native-curve-secret-key=%", "native-curve-secret-key"),
    ("QUORAL_CONFIG_FILE=% quorald", "configuration file"),
    ("QUORAL_AUTH_TOKEN=jwt,sign-method=HS256,priv-key=% quorald", "--auth-token"),
    ("quorald %", ""),
    ("quorald --logger=%", "--logger"),
    ("quoralctl get a --consistency=%", "--consistency"),
]
ADDRESSES = [
    ("QUORAL_NATIVE_ENDPOINTS=% client", "endpoint"),
    ("QUORAL_ENDPOINTS=% quoralctl endpoint health", "QUORAL_ENDPOINTS"),
    ("QUORAL_NATIVE_ENDPOINTS=% quoralctl service list", "QUORAL_NATIVE_ENDPOINTS"),
    ("ETCDCTL_ENDPOINTS=% quoralctl endpoint status --debug", "ETCDCTL_ENDPOINTS"),
    ("quoralctl get a --endpoints=%", "--endpoints"),
    ("quoralctl make-mirror -- %", ""),
    ("quoralctl migrate --from=%", "--from"),
    ("quoralctl member add a --peer-urls=%", "--peer-urls"),
    ("quoralctl credentials create a --read=/ --advertise-endpoints=%", "--advertise-endpoints"),
    ("quoralctl console --listen=%", ""),
    ("quoralctl service run --name=a --proxy=% -- true", ""),
    ("quoralctl service run --name=a --health-tcp=% --addr=a:1 -- true", "--health-tcp"),
    ("quoralutl init --endpoints=%", "--endpoints"),
    ("quoralutl snapshot restore file --initial-cluster=%", "--initial-cluster"),
    ("quorald --advertise-client-urls=%", "advertise-client-urls"),
    ("quorald --listen-native-urls=%", "listen-native-urls"),
    ("ETCD_INITIAL_CLUSTER=% quorald", "ETCD_INITIAL_CLUSTER"),
    ("QUORAL_JOIN=% quorald", "QUORAL_JOIN"),
]
PASSWORDS = [
    ("ETCDCTL_PASWORD=% quoralctl get a", "ETCDCTL_PASWORD"),
    ("quoralctl get a --pasword=%", "--pasword"),
    ("quoralctl get a --password~%", "--password"),
    ("quoralctl get a ---password=%", "---password"),
    ("quoralctl get a -password=%", "-password"),
    ("quoralctl get a -p%", "-p"),
    ("quoralctl \N{EM DASH}password=% get a", "password"),
    ("quoralctl get a --debug --user=root:%", "ETCDCTL_USER"),
    ("quoralctl import file < a: 1;password: *%", "line 2"),
    ("quoralctl import file < password: &% [*%]", "line 1"),
    ("quoralctl import file < password: !%", "line 1"),
    ("quoralctl import file < password: @%", "line 1"),
    ("quoralctl import file < {\"password\": \"%\\q\"}", "line 1"),
    ("quoralctl import file < PASSWORD=%", "file"),
    ("quoralctl credentials apply file < PASSWORD=%", "line 1"),
    ("quoralctl txn < put /password %;;;", "put /password"),
    ("quoralctl txn < ;put /password % --wrong;;", "put /password"),
    ("quoralctl txn < value(\"/password\") = %;;;", 'value("/password")'),
    ("quoralctl get a --credentials=file < {\"key\": %}", "line 1"),
    ("quoralutl backup fetch :local,secret=%:nowhere dir", "rclone"),
    ("quorald --discovery-pasword=%", "discovery-pasword"),
    ("quorald --discovery-password~%", "discovery-password"),
    ("quorald --auth-token=$%", "--auth-token"),
    ("quorald ETCD_ROOT_PASSWORD=%", "ETCD_ROOT_PASSWORD"),
    ("ETCD_PASWORD=% ETCD_DISCOVERY_TOKEN=% ETCD_AUTH_TOKEN=% quorald", "ETCD_PASWORD"),
    ("quorald --config-file=file < name: a;password: *%", "line 2"),
    ("quorald --config-file=file < {password:%, logger: wrong}", "password"),
    ("quorald --config-file=file < name: a;join: root:%@a", "line 2"),
    ("quorald --config-file=file < name: a;secret: '{\"quoral_credentials\": 1, \"key\": \"%\"}'", "line 2"),
]


@pytest.mark.parametrize("line, place", PATHS + ADDRESSES)
def test_a_key_or_url_in_the_wrong_place_is_not_repeated(run, contents, line, place):
    for secret in contents + URLS:
        output = run(line, secret)
        assert_hidden(secret, output)
        assert place in output or "***" in output, output


@pytest.mark.parametrize("line, place", PASSWORDS)
def test_a_password_is_not_repeated(run, line, place):
    output = run(line, PASSWORD)
    assert_hidden(PASSWORD, output)
    assert place in output


def test_restore_does_not_repeat_a_signed_url(run):
    output = run("quorald restore % --data-dir=data", URLS[-1])
    assert_hidden(PASSWORD, output)
    assert "restore takes the path" in output


def test_a_secret_in_place_of_the_list_of_programs_is_not_repeated(run, contents):
    for secret in contents:
        output = run("quoralctl credentials apply file < %", secret)
        assert_hidden(secret, output)
        assert "line 1" in output


@pytest.mark.parametrize("line", ["QUORAL_SECRET=% secure-entrypoint", "quoral-compose secret restore %",
                                  "QUORAL_PROGRAMS=a QUORAL_CREDENTIALS=% credentials"])
def test_scripts_do_not_repeat_a_secret(run, files, line):
    for secret in files:
        output = run(line, secret)
        assert_hidden(secret, output)
        assert "content" in output


@pytest.mark.parametrize("line, typo", [
    *((line, "/Users/Jane/App2/worker@1/Missing.creds") for line in (
        "QUORAL_CREDENTIALS=% client", "quoralctl get a --cacert=%", "quoralutl snapshot status %",
        "quorald --secret=%")),
    *((line, "htps://127.0.0.1:1") for line in (
        "QUORAL_NATIVE_ENDPOINTS=% client", "quoralctl get a --endpoints=%", "quorald --advertise-client-urls=%"))])
def test_a_typo_is_still_named(run, line, typo):
    assert typo in run(line, typo)


def test_a_file_whose_name_looks_like_a_key_is_used(run, quoral, files, directory, monkeypatch):
    name = "aB3dE6gH9jK2mN5pQ8sT1vW4yZ7bC0eF"
    assert "not its content" in run("quorald --secret=%", name)
    Path(directory, name).write_text(files[0], encoding="ascii")
    assert "not its content" not in run("quorald --secret=%", name, must_fail=False)
    assert "no member could be reached" in run("QUORAL_CREDENTIALS=% client", name)
    monkeypatch.chdir(directory)
    quoral.Client("ipc://nowhere", credentials=name).close()


# ---- Python ----

def failure(quoral, attempt):
    """Returns all that an error tracker could record of the exception and its chain."""
    with pytest.raises(quoral.Error) as raised:
        attempt()
    error, texts = raised.value, []
    while error:
        texts += [repr(error), repr(vars(error)), *traceback.format_exception_only(type(error), error)]
        error = error.__cause__ or error.__context__
    return "\n".join(texts)


def test_python_does_not_repeat_a_key_or_url(quoral, contents, monkeypatch):
    for secret in contents + URLS:
        monkeypatch.setenv("QUORAL_CREDENTIALS", secret)
        output = failure(quoral, lambda: quoral.Client("ipc://nowhere"))
        monkeypatch.delenv("QUORAL_CREDENTIALS")
        assert "QUORAL_CREDENTIALS" in output
        for arguments in ((secret,), (["ipc://nowhere", secret],), ("ipc://nowhere", secret)):
            output += failure(quoral, lambda given=arguments: quoral.Client(*given))
        assert_hidden(secret, output)


def test_python_keeps_secrets_out_of_chains_and_reprs(quoral, files, directory):
    path = Path(directory, "cut.creds")
    path.write_text(files[0][:-9], encoding="ascii")
    assert_hidden(files[0], failure(quoral, lambda: quoral.Client(credentials=path)))
    with quoral.Client("ipc://nowhere") as client:
        assert_hidden(PASSWORD, failure(quoral, lambda: client.login("root", PASSWORD + "\udc80")))
    found = importlib.import_module(quoral.__name__ + "._credentials").parse(files[0].encode())
    assert repr(found.keys.secret) not in repr(found)


@pytest.mark.parametrize("variable", ["QUORAL_WORKER_BIND", "QUORAL_WORKER_ADDRESS"])
def test_a_worker_refuses_an_address_with_a_password(run, quoral, monkeypatch, variable):
    address = "tcp://root:%s@127.0.0.1:*" % PASSWORD
    monkeypatch.setenv(variable, address)
    with quoral.Client("ipc://nowhere") as client:
        said = failure(quoral, lambda: client.serve("a", bytes))
    for output in said, run(variable + "=% worker", address):
        assert "must not contain a user name" in output
        assert_hidden(address, output)


def test_both_libraries_hide_the_same_input(run, quoral, seed):
    rng = random.Random(seed)
    pieces = ["http://", "unix:", "ipc://", "a", "B7", ":", "@", "?", ",", "/", "=", ".", "aB3dE6gH9jK2mN5p", "\n",
              "{\":", CURVE_KEY]
    for _ in range(150):
        path = "x" + "".join(rng.choices(pieces, k=rng.randrange(7)))
        error = failure(quoral, lambda given=path: quoral.Client("ipc://nowhere", credentials=given))
        assert error.partition("quoral.errors.Error: quoral: ")[2] in run("QUORAL_CREDENTIALS=% client", path), path
