"""Runs the archive of ./dev package on systems that have none of Quoral's libraries."""

import os
import pathlib
import shutil
import sys

import pytest

from clusters import repair
from deployment import debian_machine, docker_engine
from deployment.docker_engine import docker, run
from deployment.test_installation import check_manual
from deployment.test_uses import CREATE, TIMEOUT, Application, block, check_uses
from harness import disks, netns, resources, support
from harness.certificates import Authority
from harness.name_server import NameServer
from harness.tls_server import LOCAL, TlsServer, pair_flags

USER = 4242  # is not in /etc/passwd
NAMES = ["db%d.example" % number for number in (1, 2, 3)]
UNPACKED = "any: $place"  # these characters have a meaning for the dynamic loader
GUIDE = "docs/guides/production.md"
FIPS_ONLY = "openssl_conf = init\n[init]\nalg_section = algorithms\n[algorithms]\ndefault_properties = fips=yes\n"


@pytest.fixture
def archive(build, directory):
    """The archive of the build under test, or the one in the directory QUORAL_PACKAGES."""
    source = os.environ.get("QUORAL_PACKAGES")
    if not source:
        support.need_programs("busybox", "dpkg-query")
        run(os.path.join(support.ROOT, "packaging", "archive", "pack"), directory, build.programs)
    (path,) = pathlib.Path(source or directory).glob("quoral-*-linux-*.tar.gz")
    return path


def busybox_root(directory):
    """Returns a root with only BusyBox. Its C library is in a directory that no other program searches."""
    root = pathlib.Path(directory, "busybox")
    (root / "private").mkdir(parents=True)
    busybox = shutil.which("busybox")
    libraries = [word for word in run("ldd", busybox, check=False)[1].split() if word.startswith("/")]
    for path in (busybox, *libraries):
        shutil.copy(path, root / "private")
    loader = ["/private/" + os.path.basename(libraries[-1]), "--library-path", "/private"] if libraries else []
    return root, [*loader, "/private/busybox"]


@pytest.mark.xdist_group("docker")
def test_one_line_copies_quoralctl_into_an_empty_image(build):
    docker_engine.need_engine("the image")
    tag = docker_engine.new_project()
    docker_engine.image_of_programs(tag, build.programs)
    line = block("docs/reference/image.md", "COPY --from=quoral /portable").replace("=quoral", "=" + tag)
    docker_engine.extend_image(tag + "-app", "scratch", line)
    resources.defer(run, "docker", "rmi", tag + "-app")
    assert "quoralctl version: " in run("docker", "run", "--rm", "--network=none", "--user=%d" % USER, tag + "-app",
                                        "quoralctl", "service", "run", "--", "quoralctl", "version")[1]


def debian_root(release):
    """Returns a root with a release's essential packages, which are unpacked but not configured."""
    support.need_programs("debootstrap")
    root = pathlib.Path(support.cache_dir(), "unpacked-" + release)
    if not root.exists():
        draft = root.with_suffix(".new")
        shutil.rmtree(draft, ignore_errors=True)
        run("debootstrap", "--foreign", "--variant=minbase", release, str(draft),
            *os.environ.get("QUORAL_DEBIAN_MIRROR", "").split(), timeout=docker_engine.BUILD_S)
        draft.rename(root)
    if (root / "proc").is_symlink():  # in a container, debootstrap links it to /proc, which is a loop inside the root
        (root / "proc").unlink()
    return root, []


class System:
    """A root file system in which an unprivileged user has unpacked the archive. `home` is its /mnt."""

    def __init__(self, name, directory, archive):
        disks.need_mounts()
        self.root, self.toolbox = busybox_root(directory) if name == "busybox" else debian_root(name)
        self.home = pathlib.Path(directory, "home")
        self.unpacked = self.home / UNPACKED
        self.unpacked.mkdir(parents=True)
        for path in (self.home, self.unpacked):
            os.chown(path, USER, USER)
        for part in ("dev", "etc", "mnt", "proc", "usr/lib/ssl"):
            (self.root / part).mkdir(parents=True, exist_ok=True)
        (self.root / "dev/null").touch()
        for source, target in ((str(self.home), "mnt"), ("/proc", "proc"), ("/dev/null", "dev/null")):
            run("mount", "--bind", source, str(self.root / target))
            resources.defer(run, "umount", "--lazy", str(self.root / target))
        (self.root / "etc/resolv.conf").write_text("nameserver %s\n" % netns.HUB, "ascii")
        # The archive cannot use the system's modules.
        (self.root / "etc/nsswitch.conf").write_text("hosts: files resolve\n", "ascii")
        (self.root / "usr/lib/ssl/openssl.cnf").write_text(FIPS_ONLY, "ascii")
        self.enter = ["unshare", "--root=%s" % self.root, "--wd=/mnt", "--setuid=%d" % USER, "--setgid=%d" % USER]
        shutil.copy(archive, self.home)
        run(*self.enter, *self.toolbox, "tar", "-xzf", archive.name, "-C", UNPACKED, "--strip-components=1")

    def command(self, program, *words):
        return [*self.enter, "%s/bin/%s" % (UNPACKED, program), *words]

    def ctl(self, *words, **more):
        return run(*self.command("quoralctl", "--credentials=root.creds", TIMEOUT, *words), **more)[1]


class Member(support.Server):
    def __init__(self, system, name, node):
        super().__init__("quorald", str(system.home / name), label=name)
        self.system = system
        self.in_child.append(node.enter)

    def command(self):
        return self.system.command("quorald", "--name=" + self.label, "--data-dir=" + self.label,
                                   "--join=" + ",".join(NAMES), "--secret=cluster.secret", "--snapshot-count=1",
                                   *self.extra)

    def environment(self):
        return {"PATH": os.environ["PATH"]}


@pytest.fixture(params=["busybox", *(pytest.param(name, marks=pytest.mark.hunt) for name in ("bullseye", "trixie"))])
def system(request, directory, archive):
    """Debian 11 has an older glibc than the archive, and Debian 13 a newer one. List it before `network`."""
    return System(request.param, directory, archive)


def check_self_repair(system, member):
    """A member that reads a damaged record executes itself again, and rejoins with a new ID."""
    value = os.urandom(100).hex()
    system.ctl("put", "history", value)
    revision = system.ctl("get", "history", "-w", "fields").split('"ModRevision" : ')[1].split()[0]

    def find_record():
        system.ctl("put", "history", "later")
        return [(path, at) for path in repair.paths(member, "store/*/records-*")
                if (at := pathlib.Path(path).read_bytes().find(value.encode())) >= 0]

    def voter_ids():
        rows = [line.split(", ") for line in system.ctl("member", "list").splitlines()]
        return {row[0] for row in rows if member.label in row and "false" in row}

    former_ids = voter_ids()
    repair.overwrite(*support.wait_until("the value is in the record log", find_record)[0], bytes(100))
    read = ("get", "history", "--rev=" + revision, "--endpoints=https://%s:2379" % member.label)
    system.ctl(*read, check=False)
    member.wait_for_log(repair.SET_ASIDE)
    support.wait_until("the member votes with a new ID", lambda: voter_ids() - former_ids, interval=0.2)
    assert value in system.ctl(*read)
    assert pathlib.Path("/proc/%d/comm" % member.process.pid).read_text("ascii") == "quorald\n"


@pytest.mark.long
def test_secured_cluster_repairs_itself_and_serves_the_uses_of_the_readme(system, network, directory):
    nodes = {name: network.add_node() for name in NAMES}
    NameServer(directory).addresses = {name: node.address for name, node in nodes.items()}
    run(*system.command("quoralutl", "init", ",".join(NAMES)))
    members = [Member(system, name, node) for name, node in nodes.items()]
    members[0].extra += ["--backup-dir=/mnt", "--backup-interval=1s"]
    for member in members:
        member.start(wait=False)
    for member in members:
        member.wait_ready(support.PATIENCE_S)
    check_self_repair(system, members[1])
    members[0].wait_for_log("scheduled backup completed")  # a second quorald process writes it
    maps = pathlib.Path("/proc/%d/maps" % members[1].process.pid).read_text("utf-8")
    assert {UNPACKED in line for line in maps.splitlines() if ".so" in line} == {True}
    # A child process gets the caller's environment, and the system's own libraries.
    variables = {"PATH": os.environ["PATH"], "app.mode": "a b"}
    printed = system.ctl("lock", "job", "--", *system.toolbox, "env", env=variables)
    assert dict(line.split("=", 1) for line in printed.splitlines() if "_LOCK_" not in line) == variables

    # The applications run outside of the root, which has no Python.
    system.ctl(*CREATE.split()[:-1], "app.creds")
    (system.home / "quoralctl").symlink_to(system.unpacked / "bin/quoralctl")
    (wheel,) = system.unpacked.glob("*.whl")
    run(sys.executable, "-m", "pip", "install", "--no-index", "--no-deps", "--target=%s/python" % directory, str(wheel))
    app = Application("env", "-C", str(system.home), "PATH=%s:%s" % (system.home, os.environ["PATH"]),
                      "PYTHONPATH=%s/python" % directory, python=sys.executable)
    check_uses(app, NAMES[1] + ":2382", members[2].stop)


@pytest.mark.hunt
def test_client_trusts_the_cas_of_a_system_with_other_paths(network, build, directory, archive):
    system, authority = System("busybox", directory, archive), Authority(directory, "ca")
    server = TlsServer(build.server, directory + "/data", pair_flags(authority.issue("server", LOCAL))).start()
    put = system.command("quoralctl", "--endpoints=" + server.url, "put", "a", "b")
    variables = {"PATH": os.environ["PATH"]}
    assert run(*put, check=False, env=variables)[0] != 0
    bundle = system.root / "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"
    bundle.parent.mkdir(parents=True)
    shutil.copy(authority.cert, bundle)
    run(*put, TIMEOUT, env=variables)
    assert run(*put, check=False, env={**variables, "SSL_CERT_FILE": "/dev/null"})[0] != 0
    assert run(*put, check=False, env={**variables, "OPENSSL_CONF": "/usr/lib/ssl/openssl.cnf"})[0] != 0
    lock = system.command("quoralctl", "--endpoints=" + server.url, TIMEOUT, "lock", "job", "--")
    assert "SSL_" not in run(*lock, *system.toolbox, "env", env=variables)[1]


@pytest.mark.hunt
def test_archive_has_the_manual_and_a_notice_for_each_library(directory, archive):
    run("tar", "-xf", str(archive), "-C", directory, "--strip-components=1")
    top = pathlib.Path(directory)
    check_manual(directory + "/manual")
    run("diff", "-r", support.ROOT + "/packaging/proxy", directory + "/proxy")
    _, owners = run("dpkg-query", "-S", *("*-linux-gnu/" + path.name for path in top.glob("libexec/quoral/lib/lib*")))
    packages = {line.split(":")[0] for line in owners.splitlines()}
    assert {path.parent.name for path in top.glob("notices/*/copyright")} == packages | {"quoral"}
    assert packages <= set((top / "notices/README").read_text("utf-8").split())

    code, output = run(shutil.copy(top / "bin/quorald", top / "manual/docs"), "--version", check=False)
    assert code == 127 and "use a symbolic link" in output


@pytest.mark.hunt
@pytest.mark.xdist_group("docker")
def test_service_is_installed_upgraded_and_uninstalled_as_the_guide_says(archive):
    docker_engine.need_engine("the archive's service")
    project = docker_engine.new_project()
    debian_machine.build(project, "python3")
    machine = debian_machine.Machine(project, "db1")
    docker("cp", str(archive), machine.name + ":/root/")
    install = "cd /root; umask 077\n" + block(GUIDE, "install-service")
    machine.sh(install)
    machine.sh("quoralctl put greeting hello %s; echo '# edited' >>/etc/quoral/quorald.yaml" % TIMEOUT)
    main_pid = "systemctl show --value -p MainPID quorald"
    former_pid = machine.sh(main_pid)
    machine.sh(install.replace("cd /root", "mv /root/*.tar.gz /opt; cd /opt"))
    assert machine.sh(main_pid) != former_pid
    machine.sh("chown -R nobody /opt/quoral; /opt/quoral/install-service")
    machine.equal("find /opt/quoral ! -user root", "")
    machine.equal("stat -c %%U /proc/$(%s); systemctl is-enabled quorald" % main_pid, "quoral\nenabled")
    machine.equal("quoralctl get greeting --print-value-only " + TIMEOUT, "hello")
    machine.equal("tail -1 /etc/quoral/quorald.yaml", "# edited")

    machine.sh(block(GUIDE, "rm -rf /opt/quoral"))
    machine.equal(block(GUIDE, "echo uninstalled"), "uninstalled")
    machine.sh("touch /usr/local/bin/other; tar -xf /opt/*.tar.gz -C /usr/local --strip-components=1; ldconfig")
    machine.sh("quoralctl version; ! ldconfig -p | grep /usr/local")
    machine.equal("/usr/local/install-service 2>/dev/null; ls /opt/quoral/bin", "quoralctl\nquorald\nquoralutl")
    machine.equal("quoralctl get greeting --print-value-only " + TIMEOUT, "hello")
    machine.sh(block(GUIDE, "rm -rf /opt/quoral") + block(GUIDE, "rm -rf /var/lib/quoral"))
    machine.equal("find /etc /opt/*/ /var/lib /var/backups -name '*quoral*' 2>/dev/null || true", "/var/backups/quoral")
