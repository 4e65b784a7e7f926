"""The alert rules and the dashboard of docker/monitoring in a real Prometheus that watches three members.

    monitoring.py --server build/release/quorald --ctl build/release/quoralctl

Every panel gets data, every alert's expression finds its series, and the only alert is the one that was made.
"""

import json
import os
import re
import shutil
import subprocess
import urllib.error
import urllib.parse
import urllib.request

from harness import support
from harness.cluster import Cluster

FOLDER = os.path.join(support.ROOT, "docker", "monitoring")
RULES = ["cluster.rules.yml", "quoral.rules.yml"]
METRIC = re.compile(r"\b(?:up|(?:etcd|quoral|grpc|process)_\w+)\b(?:\{[^}]*\})?")
# What etcd's own alerts and dashboard ask for, with their labels.
ETCDS = """
etcd_server_has_leader etcd_server_leader_changes_seen_total etcd_server_proposals_failed_total
etcd_server_proposals_pending etcd_server_proposals_committed_total etcd_server_proposals_applied_total
etcd_server_quota_backend_bytes etcd_mvcc_db_total_size_in_bytes etcd_mvcc_db_total_size_in_use_in_bytes
etcd_disk_wal_fsync_duration_seconds_bucket{le!=""} etcd_disk_backend_commit_duration_seconds_bucket{le!=""}
etcd_network_peer_round_trip_time_seconds_bucket{To!="",le!=""} etcd_network_peer_sent_bytes_total{To!=""}
etcd_network_peer_received_bytes_total{From!=""} etcd_network_peer_sent_failures_total{To!=""}
etcd_network_client_grpc_sent_bytes_total etcd_network_client_grpc_received_bytes_total
grpc_server_started_total{grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"}
grpc_server_started_total{grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream"}
grpc_server_handled_total{grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"}
grpc_server_handled_total{grpc_type="unary",grpc_code="Unavailable"}
grpc_server_handling_seconds_bucket{grpc_type="unary",grpc_method!="",le!=""} process_resident_memory_bytes
""".split()


def page(name):
    with open(os.path.join(FOLDER, name), encoding="utf-8") as file:
        return file.read()


class Prometheus:
    def __init__(self, directory, members):
        """With the example's configuration; only addresses and times are the test's."""
        self.port = support.free_ports(1)[0]
        self.directory = directory
        for name in RULES:
            shutil.copy(os.path.join(FOLDER, name), directory)
        config = page("prometheus.yml").replace("15s", "1s")
        for printed, member in zip(("127.0.0.1:12379", "127.0.0.1:22379", "127.0.0.1:32379"), members):
            config = config.replace(printed, member.target)
        with open(os.path.join(directory, "prometheus.yml"), "w", encoding="utf-8") as file:
            file.write(config)
        self.process = None

    def start(self):
        with open(os.path.join(self.directory, "prometheus.log"), "wb") as log:
            self.process = subprocess.Popen(
                support.dying_with_parent(["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data",
                                           "--web.listen-address=127.0.0.1:%d" % self.port]),
                cwd=self.directory, stdout=log, stderr=log)

    def ask(self, path, **arguments):
        """The answer's data; None while it does not answer yet."""
        url = "http://127.0.0.1:%d/api/v1/%s?%s" % (self.port, path, urllib.parse.urlencode(arguments))
        try:
            with urllib.request.urlopen(url, timeout=60) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as error:
            if error.code == 503:  # it is starting
                return None
            support.fail("%s: %s" % (arguments, error.read().decode()))
        except OSError:
            return None

    def rules(self):
        found = []

        def there():
            found[:] = [self.ask("rules")]
            return found[0]

        Cluster.wait("Prometheus answers", there)
        return [rule for group in found[0]["groups"] for rule in group["rules"]]

    def has_data(self, expression):
        answer = self.ask("query", query=expression)
        return bool(answer and answer["result"])

    def stop(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()


def begin_check():
    """promtool on the rules, beside the rest."""
    return subprocess.Popen("promtool check rules %s && promtool test rules rules.test.yml" % " ".join(RULES),
                            shell=True, cwd=FOLDER, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def list_members(options, member, directory):
    """members.json, by the command that the manual has for it."""
    with open(os.path.join(support.ROOT, "docs", "operations.md"), encoding="utf-8") as manual:
        command = re.search(r"```sh\n(quoralctl member list.*?)```", manual.read(), re.S)[1]
    environment = dict(os.environ, ETCDCTL_ENDPOINTS=member.target,
                       PATH=os.path.dirname(options.ctl) + ":" + os.environ["PATH"])
    subprocess.run(command, shell=True, cwd=directory, env=environment, check=True, timeout=60)


def check_names():
    """The alerts that the manual speaks of."""
    with open(os.path.join(support.ROOT, "docs", "operations.md"), encoding="utf-8") as manual:
        named = set(re.findall(r"`(Quoral\w+)`", manual.read()))
    missing = named - set(re.findall(r"alert: (\w+)", "".join(map(page, RULES))))
    if missing or not named:
        support.fail("docs/operations.md names alerts that are not there: %s" % missing)


def panels():
    """(title, expression) of each, as Grafana would send it."""
    for panel in json.loads(page("dashboard.json"))["panels"]:
        for target in panel.get("targets", ()):
            yield panel["title"], target["expr"].replace("$cluster", "quoral").replace("$__rate_interval", "15s")


def check_data(prometheus):
    wanted = [("panel %r" % title, expression) for title, expression in panels()]
    alerts = prometheus.rules()
    for alert in alerts:
        wanted += [("alert " + alert["name"], selector) for selector in METRIC.findall(alert["query"])]
    wanted += [("etcd's own", selector) for selector in ETCDS]
    for what, expression in wanted:
        Cluster.wait("%s has data: %s" % (what, expression), lambda e=expression: prometheus.has_data(e))
    return len(wanted), len(alerts)


def check_alerts(prometheus):
    """All are evaluated. The one that was made is there, and no other."""
    def found():
        rules = prometheus.rules()
        sick = [(r["name"], r["lastError"]) for r in rules if r["health"] == "err"]
        if sick:
            support.fail("alerts with errors: %s" % sick)
        return {r["name"] for r in rules if r["state"] == "firing"}

    Cluster.wait("the alarm is told", lambda: "QuoralAlarm" in found())
    if found() != {"QuoralAlarm"}:
        support.fail("alerts without a reason: %s" % found())


def main():
    parser = support.arguments(__doc__)
    parser.add_argument("--ctl", required=True, type=os.path.abspath)
    options = support.parse(parser)
    for program in ("prometheus", "promtool", "jq"):
        if not shutil.which(program):
            support.skip("%s is not installed" % program)
    check_names()
    directory = support.scratch("monitoring", in_memory=True)
    checks = begin_check()
    cluster = Cluster(options.server, directory)
    for member in cluster.members:
        member.extra.append("--metrics=extensive")
    os.mkdir(directory + "/backups")
    cluster.members[0].extra += ["--backup-dir=" + directory + "/backups", "--backup-interval=1s"]
    prometheus = Prometheus(directory, cluster.members)
    try:
        cluster.start()
        leader = cluster.leader()
        service = json.dumps({"address": "127.0.0.1:%d" % prometheus.port}).encode()
        cluster.call(leader, "KV/Put", cluster.rpc.PutRequest(key=b"/services/watcher/one", value=service))
        cluster.call(leader, "Maintenance/Alarm", cluster.rpc.AlarmRequest(action=1, alarm=1))
        list_members(options, leader, directory)
        prometheus.start()
        cluster.wait("it watches three members, and itself as a service", lambda: prometheus.has_data(
            'count(up{cluster="quoral"} == 1) == 3 and on () up{service="watcher", name="one"} == 1'))
        expressions, alerts = check_data(prometheus)
        check_alerts(prometheus)
        said = checks.communicate(timeout=100)[0]
        if checks.returncode:
            support.fail("promtool\n" + said)
    finally:
        checks.kill()
        prometheus.stop()
        cluster.stop()
    shutil.rmtree(directory)
    support.count("%d expressions of the dashboard and %d alerts have data in Prometheus" % (expressions, alerts))


if __name__ == "__main__":
    main()
