"""The Python client as its users get it: installed with pip from a repository's subdirectory into an environment of its
own, where docs/python.md and the examples are run; then programs that fork, just end, and have CURVE keys and users.

    python_client.py --server build/release/quorald --ctl build/release/quoralctl
"""

import os
import re
import shutil
import signal
import subprocess
import sys

from harness import support
from harness.native_cluster import NativeCluster
from harness.program import Program

PAGE = os.path.join(support.ROOT, "docs", "python.md")
PRINTED = "tcp://127.0.0.1:2381"
SAYS = ["hello 2", "b'greeting' b'hello'", "True [", "changed: b'config/color'", "b'red' 1 ", "ALIVE",
        "written while held: True ", "tcp://127.0.0.1:5555 {'zone': 'a'}", "{b'config/color': b'blue'}"]
LOOK = "import quoral, sys; print(quoral.Client(sys.argv[1]).get('leased'))"
FORK = """
import os, quoral, sys
client = quoral.Client(sys.argv[1])
client.put("forked", "no")
client.put("leased", "x", lease=client.lease(60))
if not os.fork():
    try:
        client.put("forked", "yes")
    except quoral.Error as error:
        print(error.code.name, flush=True)
    sys.exit()
os.wait()
print(client.get("forked").text)
"""


# The page's last program, which connects with CURVE keys, stands before this one.
SECURE = """
import sys
client = connect(*sys.argv[1:])
prefix = client.prefix("a/").wait()

def ask(method, *texts):
    client.call("etcdserverpb.Auth/" + method,
                b"".join(bytes([i * 8 + 10, len(text)]) + text for i, text in enumerate(texts)))

ask("UserAdd", b"root", b"secret")
ask("UserGrantRole", b"root", b"root")
ask("AuthEnable")
for password in ("", "guess", "secret"):
    try:
        if password:
            client.login("root", password)
        written = client.put("a/b", "c")
    except quoral.Error as error:
        print(error.code.name)
print(prefix.wait(written.revision)["a/b"])
written = client.put("a/b", "d")
print(prefix.wait(written.revision)["a/b"], prefix.counts.snapshots)
"""


def run(*command, **more):
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=200,
                          check=False, **more)
    if done.returncode != 0:
        support.fail("%s ended with %d:\n%s" % (" ".join(command), done.returncode, done.stdout))
    return done.stdout


def install(directory):
    """Into a new environment that sees Debian's packages, without an index. Returns its Python."""
    repository, environment = directory + "/repository", directory + "/environment"
    package = os.path.join(repository, "client", "python")
    shutil.copytree(os.path.join(support.ROOT, "client", "python"), package,
                    ignore=shutil.ignore_patterns("build", "*.egg-info", "__pycache__"))
    git = ["git", "-C", repository, "-c", "user.name=test", "-c", "user.email=test@localhost"]
    for words in (["init", "--quiet"], ["add", "."], ["commit", "--quiet", "--message=test"]):
        run(*git, *words)
    python = environment + "/bin/python3"
    run(sys.executable, "-m", "venv", "--without-pip", "--system-site-packages", environment)
    run(python, "-m", "pip", "install", "--no-index", "--no-build-isolation", "--disable-pip-version-check",
        "git+file://%s#subdirectory=client/python" % repository, cwd=directory, env=dict(os.environ, TMPDIR=directory))
    return python


def follow_page(python, native, directory):
    """All of its programs, one after the other, as one."""
    with open(PAGE, encoding="utf-8") as file:
        blocks = re.findall("^```python\n(.*?)^```$", file.read(), re.M | re.S)
    said = run(python, "-c", "\n".join(blocks).replace(PRINTED, native), cwd=directory)
    for line in SAYS:
        if line not in said:
            support.fail("docs/python.md: nobody says %r:\n%s" % (line, said))
    return len(blocks)


def follow_examples(python, native):
    """Two workers are asked until one has drained; then the other one is asked."""
    examples = os.path.join(support.ROOT, "client", "python", "examples")
    addresses = ["tcp://127.0.0.1:%d" % port for port in support.free_ports(2)]
    workers = [Program(python, examples + "/worker.py", native, address) for address in addresses]
    asker, seen = Program(python, examples + "/ask.py", native), set()
    while seen != set(addresses):
        asker.say("hello\n")
        seen.add(asker.expect("^(.*): HELLO$|^nobody").group(1) or "nobody")
        seen.discard("nobody")
    workers[0].signal(signal.SIGTERM)
    while workers[0].process.poll() is None:
        asker.say("still\n")
        asker.expect("^(.*): STILL$")
    asker.say("who\n")
    asker.expect("^%s: WHO$" % addresses[1])
    workers[1].signal(signal.SIGTERM)
    for code in (workers[0].wait(), workers[1].wait(), asker.end()):
        if code != 0:
            support.fail("an example has ended with %d" % code)


def check_security(python, options, directory):
    """A member with CURVE keys, where users begin to be enforced while a prefix is followed."""
    with open(PAGE, encoding="utf-8") as file:
        connect = re.findall("^```python\n(.*?)^```$", file.read(), re.M | re.S)[-1]
    keys, allowed = directory + "/keys", directory + "/allowed"
    for path in (keys, allowed):
        os.mkdir(path)
    for name in ("member", "somebody"):
        run(options.ctl, "keygen", os.path.join(keys, name))
    shutil.copy(keys + "/somebody", allowed)
    port, publish = support.free_ports(2)
    native = "tcp://127.0.0.1:%d" % port
    server = support.Server(options.server, directory + "/secure", [
        "--listen-native-urls=" + native, "--listen-publish-urls=tcp://127.0.0.1:%d" % publish,
        "--native-curve-secret-key=%s/member_secret" % keys, "--native-curve-allowed-keys=" + allowed]).start()
    try:
        said = run(python, "-c", "import quoral\n" + connect.replace(PRINTED, native) + SECURE, keys + "/member",
                   keys + "/somebody")
    finally:
        server.stop()
    lines = [line for line in said.splitlines() if not line.startswith("a cache is refused: ")]
    if lines != ["PERMISSION_DENIED", "INVALID_ARGUMENT", "b'c'", "b'd' 1"]:
        support.fail("with keys and users:\n" + said)


def main():
    parser = support.arguments(__doc__.split("\n\n", maxsplit=1)[0])
    parser.add_argument("--ctl", required=True, help="quoralctl")
    options = support.parse(parser)
    for module in ("pip", "wheel", "zmq"):
        if subprocess.run([sys.executable, "-c", "import " + module], capture_output=True, check=False).returncode:
            support.skip("python3-%s is not installed" % module)
    directory = support.scratch("python", in_memory=True)
    cluster = NativeCluster(options.server, directory)
    try:
        cluster.start().leader()
        python = install(directory)
        blocks = follow_page(python, cluster.native, directory)
        follow_examples(python, cluster.native)
        if run(python, "-c", FORK, cluster.native).split() != ["FAILED_PRECONDITION", "no"]:
            support.fail("a child uses its parent's client")
        if run(python, "-c", LOOK, cluster.native) != "None\n":
            support.fail("a program has ended, and its lease has not")
        check_security(python, options, directory)
    finally:
        cluster.stop()
        shutil.rmtree(directory, ignore_errors=True)
    support.count("installed from a repository; %d pieces of docs/python.md and two examples run" % blocks)
    print("ok")


if __name__ == "__main__":
    sys.exit(main())
