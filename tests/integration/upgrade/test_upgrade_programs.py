"""Programs of the released versions go on to work: with the new server, with the new libquoral, compiled anew; and new
programs with old servers.

    upgrade_programs.py --server build/release/quorald --programs build/release [--part names|tools|library|…]

What a program has to do is what the tests say that were released with it.
"""

import importlib.util
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import urllib.request

from cli import test_etcdctl as etcdctl
from harness import released
from harness import support
from zeromq.test_libquoral_install import declared, public_text, run, shown
from harness.native_cluster import NativeCluster
from harness.program import Program

EXAMPLES = "client/examples/"
START_S = 120
LEASE_S = 6


# ---- the server's own names ----


def names_of_server(binary, directory):
    """Its flags; its metrics with their types."""
    flags = re.findall(r"^  (--[\w-]+)", run(binary, "--help"), re.M)
    server = support.Server(binary, directory).start()
    try:
        with urllib.request.urlopen(server.url + "/metrics", timeout=20) as page:
            metrics = re.findall("^# TYPE (.*)$", page.read().decode(), re.M)
    finally:
        server.stop()
    return flags + metrics


def part_names(options, version, directory):
    """Command lines, configurations and dashboards have them."""
    old = names_of_server(version.server, directory + "/old")
    missing = set(old) - set(names_of_server(options.server, directory + "/new"))
    if missing:
        support.fail("the new server is without %s" % sorted(missing))
    return "%d flags and metrics" % len(old)


# ---- quoralctl ----


def part_tools(options, version, directory):
    """Both tools with both servers, each on an empty store: the same output and exit codes for all that
    the old one knows."""
    spec = importlib.util.spec_from_file_location(
        "released_ctl_script", os.path.join(version.source, "tests/integration/ctl_script.py"))
    script = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(script)
    results = {}
    for server, binary in (("old", version.server), ("new", options.server)):
        for tool, ctl in (("old", version.ctl), ("new", options.programs + "/quoralctl")):
            name = "the %s quoralctl with the %s server" % (tool, server)
            member = support.Server(binary, "%s/%s-%s" % (directory, tool, server)).start()
            try:
                results[name] = etcdctl.known(script.Tool(ctl, member.target, True).run_all())
            finally:
                member.stop()
    expected, *others = results
    different = sum(script.compare(expected, results[expected], name, results[name]) for name in others)
    if different:
        support.fail("%d commands have another result" % different)
    return "%d commands of quoralctl, old and new, with both servers" % len(results[expected])


# ---- libquoral ----


def names_of(directory):
    """What the structures and enumerations of the quoral.h there consist of, as expressions that are numbers."""
    for kind, body, name in re.findall(r"typedef (struct|enum) \{(.*?)\} (\w+);", public_text(directory), re.S):
        if not body.lstrip().startswith("size_t size;"):  # such a structure says itself how large it is, and may grow
            yield "sizeof(%s)" % name
        if kind == "enum":
            yield from re.findall(r"\b(QUORAL_\w+)", body)
            continue
        for member in body.split(";")[:-1]:
            field = (re.search(r"\(\*(\w+)\)", member) or re.search(r"(\w+)\s*$", member)).group(1)
            yield "offsetof(%s, %s)" % (name, field)
            yield "sizeof(((%s *)0)->%s)" % (name, field)


def numbers(names, include, directory):
    """Their values with this header."""
    source = os.path.join(directory, "numbers.c")
    with open(source, "w", encoding="utf-8") as out:
        out.write("#include <quoral.h>\n#include <stddef.h>\n#include <stdio.h>\nint main(void)\n{\n%s}\n" % "".join(
            '    printf("%%s = %%ld\\n", "%s", (long)%s);\n' % (n, n) for n in names))
    run("cc", "-I", include, source, "-o", source[:-2])
    return run(source[:-2]).splitlines()


def part_library(options, version, directory):
    """The new library has all functions of the old header, and takes the same structures and numbers."""
    old, new = (os.path.join(root, "client") for root in (version.source, support.ROOT))
    missing = declared(old) - shown(options.programs + "/client/native/libquoral.so", "-D")
    if missing:
        support.fail("the new libquoral is without %s" % sorted(missing))
    names = list(names_of(old))
    for before, now in zip(numbers(names, old, directory), numbers(names, new, directory)):
        if before != now:
            support.fail("programs that were compiled with the old quoral.h have %s; now %s" % (before, now))
    return "%d functions and %d numbers of quoral.h" % (len(declared(old)), len(names))


# ---- the example programs ----


def compile_examples(options, version, directory):
    """Their old sources with the new header and the new static library."""
    os.makedirs(os.path.join(directory, EXAMPLES))
    libraries = run("pkg-config", "--cflags", "--libs", "libzmq", "jansson").split() + ["-lpthread"]
    for name in ("basics", "cache"):
        run("cc", "-I", support.ROOT + "/client", "%s/%s%s.c" % (version.source, EXAMPLES, name),
            "-o", "%s/%sexample_%s" % (directory, EXAMPLES, name),
            options.programs + "/client/native/libquoral.a", *libraries)


def share_name(directory):
    """Debian's python3-etcd has the name of the package that old tests and examples generate, and would come first.
    Returns a PYTHONUSERBASE, whose packages come before Debian's: it makes all packages of this name one."""
    base = os.path.join(directory, "user")
    package = os.path.join(sysconfig.get_path("purelib", "posix_user", {"userbase": base}), "etcd")
    os.makedirs(package)
    with open(os.path.join(package, "__init__.py"), "w", encoding="utf-8") as out:
        out.write("import pkgutil\n__path__ = pkgutil.extend_path(__path__, __name__)\n")
    return base


def part_examples(options, version, directory):
    """All at the same time: they wait a lot. Released tests cannot be changed, and in some a client has three seconds
    to answer a heartbeat: so ctest runs nothing beside this part."""
    compile_examples(options, version, directory)
    shared = share_name(directory)
    old, new = (os.path.join(root, "tests/integration") for root in (version.source, support.ROOT))

    def examples(tests, server, programs):
        return [tests + "/libquoral.py", "--server", server, "--programs", programs, "--part=examples"]

    runs = {
        "old programs, new server": examples(old, options.server, version.programs),
        "old programs with the new library, new server": examples(old, options.server, version.programs),
        "old programs compiled anew, new server": examples(old, options.server, directory),
        "new programs, old server": examples(new, version.server, options.programs),
        "old tests of the protocol, new server": [
            old + "/native.py", "--server", options.server, "--part=calls", "--part=streams", "--part=errors"],
    }

    def start(name):
        environment = dict(os.environ, PYTHONUSERBASE=shared)
        if "with the new library" in name:
            environment["LD_LIBRARY_PATH"] = options.programs + "/client/native"
        with open(os.path.join(directory, name), "wb") as output:
            return subprocess.Popen(support.dying_with_parent([sys.executable] + runs[name]), env=environment,
                                    stdout=output, stderr=subprocess.STDOUT)

    processes = {name: start(name) for name in runs}
    failed = [name for name, process in processes.items() if process.wait() != 0]
    for name in failed:
        with open(os.path.join(directory, name), encoding="utf-8", errors="replace") as output:
            print("%s:\n%s" % (name, output.read()))
    if failed:
        support.fail("; ".join(failed))
    return "; ".join(runs)


# ---- clients that stay ----


def part_services(options, version, directory):
    """Workers and those who look for them, old ones and new ones, do not lose each other while all members are
    upgraded; caches hear of every change, and of the end of a lease."""
    members = NativeCluster(version.server, directory).start()
    rpc = members.rpc
    programs = []

    def start(where, name, *arguments):
        programs.append(Program("%s/%sexample_%s" % (where, EXAMPLES, name), members.native, *arguments))
        return programs[-1]

    try:
        members.leader()
        caches = [start(where, "cache", "config/") for where in (version.programs, options.programs)]
        finders = [start(where, "discover", "resize") for where in (version.programs, options.programs)]
        for program in caches + finders:
            program.expect("^fresh at")
        for i, where in enumerate((version.programs, options.programs)):
            start(where, "worker", "resize", "tcp://w:%d" % i)
            for finder in finders:
                finder.expect("^added .* tcp://w:%d ready" % i)
        members.call(members.members[0], "Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=7, TTL=LEASE_S))
        members.call(members.members[0], "KV/Put", rpc.PutRequest(key=b"config/leased", lease=7))
        for member in members.members:
            member.terminate(START_S)
            members.channels.pop(member.target).close()
            member.binary = options.server
            member.start(timeout=START_S)
            members.leader()
            members.call(member, "KV/Put", rpc.PutRequest(key=b"config/last", value=member.label.encode()))
            for cache in caches:
                cache.expect("^[0-9]+ put config/last %s$" % member.label)
        for finder in finders:
            finder.say("\n")
            finder.expect("^chosen tcp://w:")
            if re.search("^(removed|changed)", finder.text, re.M):
                support.fail("a worker was lost:\n" + finder.text)
        lists = {run(ctl, "service", "list", "resize", "--native-endpoints=" + members.native)
                 for ctl in (version.ctl, options.programs + "/quoralctl")}
        if len(lists) != 1 or lists.pop().count(" ready ") != 2:
            support.fail("quoralctl does not list both workers")
        for cache in caches:
            cache.seen = 0  # the lease ends when it does
            cache.expect("^[0-9]+ delete config/leased")
            changes = re.findall("^[0-9]+ (?:put|delete) (.*)$", cache.text, re.M)
            if cache.end() != 0 or len(changes) != 2 + len(members.members):
                support.fail("a cache has told of other changes:\n" + cache.text)
    finally:
        for program in programs:
            program.process.kill()
        members.stop()
    return "%d clients through the upgrade of %d members" % (len(programs), len(members.members))


PARTS = {"names": part_names, "tools": part_tools, "library": part_library, "examples": part_examples,
         "services": part_services}


def main():
    parser = support.arguments(__doc__.split("\n\n")[0])
    parser.add_argument("--programs", required=True, help="the build directory")
    parser.add_argument("--part", choices=sorted(PARTS), action="append")
    released.add_choice(parser)
    options = support.parse(parser)
    options.programs = os.path.abspath(options.programs)
    for version in released.chosen(options):
        for part in options.part or PARTS:
            directory = support.scratch("upgrade", in_memory=True)
            text = PARTS[part](options, version, directory)
            shutil.rmtree(directory)
            support.count("programs of %s: %s" % (version.name, text))


if __name__ == "__main__":
    sys.exit(main())
