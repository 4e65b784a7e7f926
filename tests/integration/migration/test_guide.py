"""Follows docs/guides/migrating.md as printed, while real clients keep working."""

import contextlib
import csv
import json
import re
import signal
import socket
import subprocess
from typing import Any

import pytest

from deployment import test_kube_apiserver
from harness import netns, support
from harness.program import Program
from harness.stores import History
from migration.site import EVERY, PASSWORD, Site, blocks

pytestmark = pytest.mark.long

# Each of these fills two cores for minutes, so two at once would starve the clusters of other tests.
HEAVY = [pytest.mark.hunt, pytest.mark.xdist_group("heavy_migrations")]
COPY_S = 800
FOLLOWING, STOP_ETCD = "The copy has caught up", "systemctl disable --now etcd"
CERTIFICATES = "../../certificates/"  # from a machine's /root
FROM_TLS = " --from-cacert %sca.crt" % CERTIFICATES
AS_ROOT = " --user root:" + PASSWORD
# HAProxy gives a check's TLS handshake only `inter`, whatever `timeout check` says, so one timeout proves little.
BALANCER = """
global
    stats socket 127.0.0.1:2378
defaults
    mode tcp
    timeout connect 5s
    timeout client 1h
    timeout server 1h
listen store
    bind :2379
    option httpchk GET /health
    default-server check check-ssl verify none on-marked-down shutdown-sessions
    default-server inter 1s fastinter 200ms downinter 200ms rise 1 fall 10
    timeout check 30s
"""


@pytest.fixture(scope="session")
def kubernetes():
    return test_kube_apiserver.built("kube-apiserver", "kubectl")


def start_quoral(site):
    for block in blocks("Start an empty cluster"):
        site.type(block)


def start_quoral_with_secret(site: Site) -> None:
    site.type("quoralutl init 10.0.0.1:3379,10.0.0.2:3379,10.0.0.3:3379\nexport QUORAL_CREDENTIALS=/root/root.creds")
    settings = "secret: ../../m1/root/cluster.secret\nallow-password-login: true\nextra-names: " + netns.HUB
    block = blocks("Start an empty cluster")[1].replace("http:", "https:")
    site.type(re.sub(r"peer-transport-security:[^}]*}", settings, block))


def migrate(site, edit=lambda command: command, while_following=lambda: None, takes_port=True):
    copy, _, switch = blocks("Copy and switch")
    same_machines, new_machines = blocks("Stop etcd and move the clients")
    command = site.first.start(edit(copy.strip()))
    while command.expect("^(Downloaded|Copied) |" + FOLLOWING, COPY_S)[1]:
        pass  # each line of progress restarts the time limit
    while_following()
    command.signal(signal.SIGINT)
    command.wait()
    command = site.first.start(edit(switch.strip()))
    command.expect(STOP_ETCD, COPY_S)
    site.type((same_machines if takes_port else new_machines).replace("http:", "https:" if site.has_tls else "http:"))
    assert command.wait(COPY_S) == 0, command.text
    return command.text


def start_application(go: str, site: Site) -> Program:
    application = Program(go, "application", ",".join(m.address + ":2379" for m in site.machines), "", "100")
    application.expect("running")
    return application


def stop_writers(application: Program, site: Any, tool: str) -> float:
    """Waits until the application writes to the tool's cluster, and returns its longest pause in seconds."""
    def revision():
        return json.loads(site.type(tool + " get /app/ -w json"))["header"]["revision"]

    before = revision()
    support.wait_until("the application writes", lambda: revision() > before + 100, interval=0.5)
    application.say("\n")
    return float(application.expect(r"longest pause (\S+) s")[1])


@pytest.mark.parametrize("etcd_program", [
    "reference", *(pytest.param(version, marks=pytest.mark.hunt) for version in ("3.5", "3.6"))], indirect=True)
def test_an_unchanged_client_moves_to_quoral(go, etcd_program, network, build, directory, seed):
    site = Site(network, build, directory, etcd_program)
    site.first.etcd.host, site.first.etcd.client_port = site.first.address, 2379
    History(site.first.etcd, seed).write(200)
    site.enable_auth()
    application = start_application(go, site)

    start_quoral(site)
    printed = migrate(site)
    assert not re.search("Warning: (clients|Quoral|etcd requires|etcd appears)", printed)
    support.count("longest pause %.2f s" % stop_writers(application, site, "quoralctl" + AS_ROOT))
    alice = "etcdctl --user alice:wonderland "
    assert site.type(alice + "put /app/greeting hello") == "OK\n"
    assert "permission denied" in site.type("! " + alice + "put /other hello")
    assert application.end() == 0, application.text


@pytest.mark.hunt
def test_the_cluster_repairs_itself_and_can_start_over_after_a_test_write(network, build, directory):
    site = Site(network, build, directory)
    site.enable_auth()
    start_quoral(site)
    site.type("quoralctl%s put test written" % AS_ROOT)
    empty = "sed -i '/^data-dir/s/$/.new/' /etc/quoral/quorald.yaml\nsystemctl restart quorald\n"
    site.type(empty)
    assert "written" in site.type("quoralctl%s --endpoints 10.0.0.1:3379 get test" % AS_ROOT)

    copy = blocks("Copy and switch")[0].strip()
    assert "stop ALL Quoral members, and only then start each" in site.type("! " + copy)
    site.type(EVERY + "systemctl stop quorald\n")
    site.type(EVERY + empty)
    site.type(blocks("Start an empty cluster")[-1])
    site.first.start(copy).expect(FOLLOWING)


def balancer_states():
    with contextlib.suppress(ConnectionError), socket.create_connection(("127.0.0.1", 2378)) as connection:
        connection.sendall(b"show stat -1 4 -1\n")  # only the servers
        return [row["status"] for row in csv.DictReader(connection.makefile())]
    return []


def start_balancer(site):
    support.need_programs("haproxy")
    servers = ["    server %s-%d %s:%d\n" % (m.name, port, m.address, port) for m in site.machines
               for port in (2379, 3379)]
    (site.directory / "haproxy.cfg").write_text(BALANCER + "".join(servers), encoding="ascii")
    support.spawn(["haproxy", "-db", "-f", site.directory / "haproxy.cfg"])
    # Every server starts as "UP 1/10": it gets connections, and its first failed check closes them.
    support.wait_until("the balancer uses only etcd", lambda: balancer_states() == ["UP", "DOWN"] * len(site.machines))
    return netns.HUB + ":2379"


def restart_leaders(site):
    for tool, units in (("etcdctl --user root:" + PASSWORD, [m.etcd for m in site.machines]),
                        ("quoralctl", [m.quorald for m in site.machines])):
        statuses = json.loads(site.type(tool + " endpoint status --cluster -w json"))
        leader, = (s["Endpoint"] for s in statuses if s["Status"]["leader"] == s["Status"]["header"]["member_id"])
        unit, = (unit for unit in units if unit.machine.address + ":" in leader)
        unit.terminate()
        unit.start()


@pytest.mark.parametrize("route, etcd", [
    ("same port", None), pytest.param("balancer", None, marks=HEAVY),
    pytest.param("balancer", support.debian_etcd, marks=HEAVY)], ids=["same_port", "balancer", "debian"])
def test_clientv3_moves_to_a_cluster_with_a_secret(go, network, build, directory, scale, route, etcd):
    site = Site(network, build, directory, etcd and etcd(), has_tls=True)
    site.enable_auth()
    start_quoral_with_secret(site)
    site.type("quoralctl credentials export root.creds root")
    trusted = site.directory / "both.crt"
    trusted.write_bytes(site.ca.read_bytes() + (site.first.directory / "root/root/ca.crt").read_bytes())
    direct = site.first.address + ":2379"
    megabytes = scale(5, hunt=1000 if route == "balancer" else 50)
    subprocess.run([go, "fill", direct, trusted, str(megabytes)], check=True)
    endpoint = direct
    if route == "balancer":
        copy = site.first.start(blocks("Copy and switch")[0].strip() + FROM_TLS)
        # A member of etcd may still be catching up with that data, and a call to it waits for the command's timeout.
        copy.expect("Copying etcd", COPY_S)  # from here on, Quoral fails the balancer's checks
        copy.process.kill()
        endpoint = start_balancer(site)
    application = Program(go, "application", endpoint, str(trusted), str(scale(100, hunt=1000)))
    application.expect("running")

    migrate(site, lambda command: command + FROM_TLS, takes_port=route == "same port",
            while_following=lambda: route == "balancer" or restart_leaders(site))

    support.count("%d MB: longest pause %.2f s" % (megabytes, stop_writers(application, site, "quoralctl")))
    assert application.end() == 0, application.text


@pytest.mark.hunt
def test_kube_apiserver_moves_without_a_restart(kubernetes, network, build, directory):
    """Quoral uses etcd's certificate and takes over its port, so the API server's configuration stays as it is."""
    site = Site(network, build, directory, has_tls=True)
    kube = test_kube_apiserver.standalone(
        kubernetes, directory, "--etcd-servers=" + ",".join("https://%s:2379" % m.address for m in site.machines),
        "--etcd-cafile=%s" % site.ca, "--etcd-certfile=certificates/root/client.crt",
        "--etcd-keyfile=certificates/root/client.key", "--etcd-compaction-interval=30s")
    kube.start()
    watch = kube.popen([*kube.kubectl, "get", "configmaps", "--watch", "-o", "name"], directory + "/watch")
    created = []

    def create():
        name = "object-%d" % len(created)
        support.wait_until(name + " exists", lambda: re.search(
            "created|already exists", kube.run("create", "configmap", name, "--from-literal=a=b").stdout), interval=0.5)
        created.append(name)

    create()
    for machine in site.machines:
        machine.type("cd /etc/quoral; c=%s; cp $c/ca.crt etcd-ca.crt; for f in server.{crt,key}; do "
                     "cp $c/%s/member.${f#*.} $f; done" % ("../" + CERTIFICATES.rstrip("/"), machine.name))
    (certificates, members, *_), (security,) = blocks("Start an empty cluster"), blocks("If etcd uses TLS")
    site.type(certificates)
    site.type(members.replace("http:", "https:").replace("data-dir:", security + "data-dir:"))
    flags = "--cacert {0}ca.crt --cert {0}root/client.crt --key {0}root/client.key"
    flags = flags.format(CERTIFICATES) + FROM_TLS
    migrate(site, lambda command: command.replace("--from-user root", flags), while_following=create)
    create()
    site.type(EVERY + "systemctl restart quorald\n")
    create()

    def watched():
        return re.findall(r"object-\d+", (site.directory / "watch").read_text(encoding="utf-8"))

    support.wait_until("the watch reports every object", lambda: watched() == created)
    assert kube.names() == created and watch.poll() is None and kube.process.poll() is None
