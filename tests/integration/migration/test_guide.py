"""Follows docs/guides/migrating.md as printed, while real clients keep working."""

import json
import re
import signal
import subprocess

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
BALANCER = """
defaults
    mode tcp
    timeout connect 5s
    timeout client 1h
    timeout server 1h
listen store
    bind :2379
    option httpchk GET /health
    default-server check check-ssl verify none on-marked-down shutdown-sessions
    default-server inter 1s fastinter 200ms downinter 200ms rise 1 fall 2
    timeout check 30s
"""


@pytest.fixture(scope="session")
def kubernetes():
    return test_kube_apiserver.built("kube-apiserver", "kubectl")


def start_quoral(site, edit=lambda block: block):
    for block in blocks("Start an empty cluster"):
        site.type(edit(block))


def migrate(site, edit=lambda command: command, while_following=lambda: None, takes_port=True):
    copy, switch = blocks("Copy and switch")
    same_machines, new_machines = blocks("Stop etcd and move the clients")
    command = site.first.start(edit(copy.strip()))
    command.expect(FOLLOWING, COPY_S)
    while_following()
    command.signal(signal.SIGINT)
    command.wait()
    command = site.first.start(edit(switch.strip()))
    command.expect(STOP_ETCD, COPY_S)
    site.type(same_machines if takes_port else new_machines)
    assert command.wait(COPY_S) == 0, command.text
    support.count(command.text)


def hashes(printed):
    """The distinct pairs of hash and revision."""
    return set(re.findall(r"^\S+, (\d+), (\d+)$", printed, re.M))


def test_from_etcd_to_quoral_and_back_with_reboots(network, build, directory, seed):
    support.reference_etcdutl()
    site = Site(network, build, directory)
    site.first.etcd.host, site.first.etcd.client_port = site.first.address, 2379
    History(site.first.etcd, seed).write(200)
    site.enable_auth()
    before = hashes(site.type("etcdctl --user root:%s endpoint hashkv" % PASSWORD))
    assert len(before) == 1

    start_quoral(site)
    migrate(site)
    site.reboot()
    assert site.running() == [machine.quorald for machine in site.machines]
    assert hashes(site.type("quoralctl endpoint hashkv --cluster")) == before
    site.type("quoralctl credentials export root.creds root")
    alice = "ENDPOINTS=https://10.0.0.2:2379 etcdctl --cacert root/ca.crt --user alice:wonderland "
    assert site.type(alice + "put /app/greeting hello") == "OK\n"
    assert "permission denied" in site.type("! " + alice + "put /other hello")

    site.type("quoralctl user passwd root --interactive=false")
    after = hashes("".join(map(site.type, blocks("Migrate back to etcd"))))
    assert len(after) == 1 and after != before
    site.reboot()
    assert site.running() == [machine.etcd for machine in site.machines]
    assert "hello" in site.type("etcdctl --user alice:wonderland get /app/greeting")


@pytest.mark.hunt
def test_etcd_stays_read_only_if_the_machines_reboot_before_it_is_disabled(network, build, directory):
    site = Site(network, build, directory)
    site.enable_auth()
    start_quoral(site)
    (_, switch), (_, stop_etcd) = blocks("Copy and switch"), blocks("Stop etcd and move the clients")
    command = site.first.start(switch.strip())
    command.expect(STOP_ETCD, COPY_S)
    command.process.kill()
    site.reboot()
    assert "corrupt" in site.type("! etcdctl --user alice:wonderland put /app/greeting stale")
    site.type("quoralctl put /app/greeting hello")
    command = site.first.start(switch.strip())
    command.expect(STOP_ETCD)
    site.type(stop_etcd)
    assert command.wait() == 0, command.text


def start_balancer(site):
    support.need_programs("haproxy")
    servers = ["    server %s-%d %s:%d\n" % (m.name, port, m.address, port) for m in site.machines
               for port in (2379, 3379)]
    (site.directory / "haproxy.cfg").write_text(BALANCER + "".join(servers), encoding="ascii")
    support.spawn(["haproxy", "-db", "-f", site.directory / "haproxy.cfg"])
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
def test_clientv3_keeps_its_writes_watch_and_lock(go, network, build, directory, scale, route, etcd):
    site = Site(network, build, directory, etcd and etcd(), has_tls=True)
    site.enable_auth()
    start_quoral(site, lambda block: block.replace("data-dir:", "extra-names: %s\ndata-dir:" % netns.HUB))
    site.type("quoralctl credentials export root.creds root")
    trusted = site.directory / "both.crt"
    trusted.write_bytes(site.ca.read_bytes() + (site.first.directory / "root/root/ca.crt").read_bytes())
    direct = site.first.address + ":2379"
    megabytes = scale(5, hunt=1000 if route == "balancer" else 50)
    subprocess.run([go, "fill", direct, trusted, str(megabytes)], check=True)
    endpoint = direct
    if route == "balancer":
        copy = site.first.start(blocks("Copy and switch")[0].strip() + FROM_TLS)
        copy.expect("Copying etcd")  # from here on, Quoral fails the balancer's checks
        copy.process.kill()
        endpoint = start_balancer(site)
    application = Program(go, "application", endpoint, str(trusted), str(scale(100, hunt=1000)))
    application.expect("running")

    migrate(site, lambda command: command + FROM_TLS, takes_port=route == "same port",
            while_following=lambda: route == "balancer" or restart_leaders(site))

    def revision():
        return json.loads(site.type("quoralctl get /app/ -w json"))["header"]["revision"]

    switched = revision()
    support.wait_until("the application writes to Quoral", lambda: revision() > switched + 100, interval=0.2)
    assert application.end() == 0, application.text
    support.count("%d MB: %s" % (megabytes, application.text.splitlines()[-1]))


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
        machine.type("cd /etc/quoral; c=%s; cp $c/ca.crt .; for f in {server,peer}.{crt,key}; do "
                     "cp $c/%s/member.${f#*.} $f; done" % ("../" + CERTIFICATES.rstrip("/"), machine.name))
    security, = blocks("Leave the clients unchanged")
    site.type(re.sub(r"scp .*\n", "", re.sub(r"secret: .*\nallow-password-login: .*\n", security,
                                             blocks("Start an empty cluster")[1])))
    flags = "--endpoints 10.0.0.1:3379 --cacert {0}ca.crt --cert {0}root/client.crt --key {0}root/client.key"
    flags = flags.format(CERTIFICATES) + FROM_TLS
    migrate(site, lambda command: command.replace("--from-user root", flags), while_following=create)
    create()
    site.type(EVERY + "systemctl restart quorald\n")
    create()

    def watched():
        return re.findall(r"object-\d+", (site.directory / "watch").read_text(encoding="utf-8"))

    support.wait_until("the watch reports every object", lambda: watched() == created)
    assert kube.names() == created and watch.poll() is None and kube.process.poll() is None
