"""One directory from `quoralutl certificates` authenticates one user over TLS and CURVE, in every client.

    credentials.py --server build/release/quorald --programs build/release
"""

import os
import shutil
import subprocess
import sys

from harness import support
from harness.program import Program, python_program
from harness.secured_cluster import SecuredCluster


def expect(what, found, wanted):
    if wanted not in found:
        support.fail("%s: expected %r in:\n%s" % (what, wanted, found))


def check_one_identity(members):
    """The certificate and the CURVE key of a directory have the same permissions."""
    expect("TLS", members.ctl("put", "/services/a/note", "1", user="app")[1], "OK")
    expect("TLS", members.ctl("put", "/services/b/note", "1", user="app")[1], "permission denied")
    members.administer("del", "/services/a/note")
    if members.ctl("service", "list", "a", user="app")[0] != 0:
        support.fail("app cannot list its service over CURVE")
    expect("CURVE", members.ctl("service", "list", "b", user="app")[1], "permission denied")


def check_libraries(members, programs):
    """libquoral, Python and quoralctl need nothing but the environment variable."""
    environment = members.environment()
    holders = [Program(program, members.native, "a", name, "1", "30", **environment) for name, program in (
        ("c", os.path.join(programs, "tests/integration/service_holder")), ("py", python_program("service_holder")))]
    watch = Program(os.path.join(programs, "quoralctl"), "service", "watch", "a",
                    "--endpoints=" + members.members[0].url, **environment)
    members.wait("both instances are registered", lambda: all(n in watch.read() for n in ("c-0", "py-0")))
    watch.process.terminate()
    if [watch.wait()] + [holder.end() for holder in holders] != [0, 0, 0]:
        support.fail("a client exited with an error")


def check_python_option(members):
    sys.path.insert(0, os.path.join(support.ROOT, "client", "python", "src"))
    import quoral  # pylint: disable=import-outside-toplevel

    with quoral.Client(members.native, support.PATIENCE_S, credentials=members.credentials("app")) as client:
        client.get("/services/a/x")
    for options, wanted in (({"credentials": members.credentials("m0")}, "m0/native-server: no such file"),
                            ({"credentials": members.credentials("app"), "server_key": "x"}, "not both")):
        try:
            quoral.Client(members.native, **options).close()
            support.fail("accepted: %s" % options)
        except quoral.Error as error:
            expect("Python", str(error), wanted)


def check_added_and_revoked(members):
    """Running members pick up a new client, and drop a revoked one, from the list of keys."""
    def lists():
        return members.ctl("service", "list", "a", "--command-timeout=2s", user="late")

    members.issue("--clients=late")
    members.wait("the new key connects, but has no user yet", lambda: "permission denied" in lists()[1])
    members.administer("user", "add", "late", "--no-password")
    members.administer("user", "grant-role", "late", "app")
    members.wait("the new client can list its service", lambda: lists()[0] == 0)
    path = members.credentials("native-clients.keys")
    with open(path, encoding="utf-8") as file:
        kept = [line for line in file if not line.endswith(" late\n")]
    with open(path, "w", encoding="utf-8") as file:
        file.writelines(kept)
    members.issue("--clients=root")
    members.wait("the revoked key is refused", lambda: "refuses this client's key" in lists()[1])


def check_closed_ports(members):
    """Without CURVE keys, the member's log and quoralctl both say why the ZeroMQ ports are closed."""
    member = members.members[0]
    member.kill()
    member.extra = [a for a in member.extra if not a.startswith(("--native-", "--listen-native", "--listen-publish"))]
    for name in support.NATIVE_OFF:
        del os.environ[name]
    member.start()
    expect("the log", member.log_since_start().decode(), "the ZeroMQ publish port is closed: clients use TLS")
    expect("quoralctl", members.ctl("service", "list", "a", user="app")[1], "only if it has CURVE keys")


def check_wrong_directory(members, programs):
    expect("quoralctl", members.ctl("get", "a", user="m0")[1], "m0/client.crt: No such file")
    done = subprocess.run([os.path.join(programs, "tests/integration/gap_load"), members.native, "1", "1"],
                          env=dict(os.environ, **members.environment("m0")), stdin=subprocess.DEVNULL,
                          stderr=subprocess.PIPE, text=True, check=False)
    expect("libquoral", done.stderr, "m0/native-server: No such file")


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    parser.add_argument("--programs", required=True, help="the build directory")
    options = support.parse(parser)
    directory = support.scratch("credentials", in_memory=True)
    members = SecuredCluster(options.server, directory, size=1, prefixes=["/services/a/"])
    try:
        members.start()
        check_one_identity(members)
        check_libraries(members, options.programs)
        check_python_option(members)
        check_wrong_directory(members, options.programs)
        check_added_and_revoked(members)
        check_closed_ports(members)
    finally:
        members.stop()
        shutil.rmtree(directory, ignore_errors=True)
    print("ok")


if __name__ == "__main__":
    main()
