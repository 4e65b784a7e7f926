"""The alert rules and the dashboard of packaging/monitoring in a real Prometheus that scrapes three members."""

import json
import os
import re
import shutil
import subprocess
import urllib.error
import urllib.parse
import urllib.request

from harness import resources, support
from harness.cluster import CALM

FOLDER = os.path.join(support.ROOT, "packaging", "monitoring")
RULES = ["cluster.rules.yml", "quoral.rules.yml"]
METRIC = re.compile(r"\b(?:up|(?:etcd|quoral|grpc|process)_\w+)\b(?:\{[^}]*\})?")
# The metrics, with their labels, that etcd's own alerts and dashboard query.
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


def wait_until(what, condition):
    return support.wait_until(what, condition, interval=0.25)  # queries are expensive


def page(name):
    with open(os.path.join(FOLDER, name), encoding="utf-8") as file:
        return file.read()


class Prometheus:
    def __init__(self, directory, members):
        """Uses the example configuration. Only addresses and intervals are changed."""
        self.port = support.free_ports(1)[0]
        self.directory = directory
        for name in RULES:
            shutil.copy(os.path.join(FOLDER, name), directory)
        config = page("prometheus.yml").replace("15s", "1s")
        for printed, member in zip(("127.0.0.1:12379", "127.0.0.1:22379", "127.0.0.1:32379"), members):
            config = config.replace(printed, member.target)
        with open(os.path.join(directory, "prometheus.yml"), "w", encoding="utf-8") as file:
            file.write(config)
        self.label, self.log_path = "prometheus", os.path.join(directory, "prometheus.log")
        resources.add_server(self)

    def start(self):
        with open(self.log_path, "wb") as log:
            support.spawn(["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data",
                           "--web.listen-address=127.0.0.1:%d" % self.port], cwd=self.directory, stdout=log, stderr=log)

    def ask(self, path, **arguments):
        """Returns the `data` field of the response, or None if Prometheus is not ready yet."""
        url = "http://127.0.0.1:%d/api/v1/%s?%s" % (self.port, path, urllib.parse.urlencode(arguments))
        try:
            with urllib.request.urlopen(url, timeout=support.PATIENCE_S) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as error:
            if error.code == 503:  # it is starting
                return None
            support.fail("%s: %s" % (arguments, error.read().decode()))
        except OSError:
            return None

    def rules(self):
        found = wait_until("Prometheus answers", lambda: self.ask("rules"))
        return [rule for group in found["groups"] for rule in group["rules"]]

    def has_data(self, expression):
        answer = self.ask("query", query=expression)
        return bool(answer and answer["result"])


def test_rules_pass_promtool():
    support.need_programs("promtool")
    for words in (["check", "rules", *RULES], ["test", "rules", "rules.test.yml"]):
        done = subprocess.run(["promtool", *words], cwd=FOLDER, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr


def list_members(build, member, directory):
    """Writes members.json with the command from the manual."""
    with open(os.path.join(support.ROOT, "docs", "guides", "monitoring.md"), encoding="utf-8") as manual:
        command = re.search(r"```sh\n *(quoralctl member list.*?)```", manual.read(), re.S)[1]
    environment = dict(os.environ, ETCDCTL_ENDPOINTS=member.target, ETCDCTL_DIAL_TIMEOUT="60s",
                       ETCDCTL_COMMAND_TIMEOUT="60s",
                       PATH=os.path.dirname(build.ctl) + ":" + os.environ["PATH"])
    subprocess.run(command, shell=True, cwd=directory, env=environment, check=True)


def test_the_manual_has_a_remedy_for_every_alert():
    with open(os.path.join(support.ROOT, "docs", "guides", "monitoring.md"), encoding="utf-8") as manual:
        with_remedy = re.findall(r"^\| (`Quoral.*`) \| \S.* \|$", manual.read(), re.M)
    alerts = set(re.findall(r"alert: (\w+)", "".join(map(page, RULES))))
    assert alerts and set(re.findall(r"\w+", " ".join(with_remedy))) == alerts


def panels():
    """Returns (title, expression) for each panel, with the expression as Grafana would send it."""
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
        wait_until("%s has data: %s" % (what, expression), lambda e=expression: prometheus.has_data(e))


def check_alerts(prometheus):
    """All rules are evaluated. The alert that was provoked fires, and no other."""
    def firing():
        rules = prometheus.rules()
        assert not [(r["name"], r["lastError"]) for r in rules if r["health"] == "err"]
        return all(r["health"] == "ok" for r in rules) and {r["name"] for r in rules if r["state"] == "firing"}

    wait_until("the alarm's alert fires", lambda: "QuoralAlarm" in (firing() or ()))
    assert firing() == {"QuoralAlarm"}


def test_panels_and_alerts_have_data_in_prometheus(build, new_cluster):
    support.need_programs("prometheus", "jq")
    directory = support.scratch("monitoring", in_memory=True)
    cluster = new_cluster("--metrics=extensive", timing=CALM, start=False)
    os.mkdir(directory + "/backups")
    cluster.members[0].extra += ["--backup-dir=" + directory + "/backups", "--backup-interval=1s"]
    prometheus = Prometheus(directory, cluster.members)
    leader = cluster.start().leader()
    service = json.dumps({"address": "127.0.0.1:%d" % prometheus.port}).encode()
    cluster.call(leader, "KV/Put", cluster.rpc.PutRequest(key=b"/services/watcher/one", value=service))
    cluster.call(leader, "Maintenance/Alarm", cluster.rpc.AlarmRequest(action=1, alarm=1))
    list_members(build, leader, directory)
    prometheus.start()
    wait_until("Prometheus scrapes three members, and itself as a service", lambda: prometheus.has_data(
        'count(up{cluster="quoral"} == 1) == 3 and on () up{service="watcher", name="one"} == 1'))
    check_data(prometheus)
    check_alerts(prometheus)
