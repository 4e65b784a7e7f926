"""Patroni manages two PostgreSQL servers through the JSON gateway of three members. While each member is killed in
turn, the primary keeps its role and accepts writes. Then the primary is killed, and the replica takes over without
losing a row.

Needs Debian's patroni, python3-etcd and postgresql.
"""

import contextlib
import glob
import json
import os
import shutil
import signal
import subprocess
import time
import urllib.error
import urllib.request

import pytest

from harness import resources, support
from harness.support import wait_until

pytestmark = [pytest.mark.hunt, pytest.mark.long]

START_S = 300
POLL_S = 0.5
USER = "postgres"  # PostgreSQL refuses to run as root
CONFIGURATION = """
scope: pair
name: %(name)s
restapi: {listen: '127.0.0.1:%(api)d', connect_address: '127.0.0.1:%(api)d'}
etcd3: {hosts: [%(hosts)s]}
bootstrap:
  dcs: {ttl: 20, loop_wait: 1, retry_timeout: 9, postgresql: {parameters: {max_connections: 20, shared_buffers: 16MB}}}
  initdb: [{encoding: UTF8}, data-checksums]
postgresql:
  listen: 127.0.0.1:%(port)d
  connect_address: 127.0.0.1:%(port)d
  data_dir: %(directory)s/data
  bin_dir: %(programs)s
  pgpass: %(directory)s/pgpass
  pg_hba: [local all all trust, host all all 127.0.0.1/32 trust, host replication all 127.0.0.1/32 trust]
  parameters: {unix_socket_directories: '%(directory)s', fsync: 'off'}
  authentication: {superuser: {username: postgres, password: x}, replication: {username: copy, password: x}}
"""


class Node:
    """A PostgreSQL server, and the Patroni process that manages it."""

    def __init__(self, name, directory, programs, hosts):
        self.label, self.directory = name, os.path.join(directory, name)
        self.log_path = self.directory + ".log"
        self.api, self.port = support.free_ports(2)
        os.mkdir(self.directory, 0o700)
        with open(self.directory + "/patroni.yml", "w", encoding="utf-8") as file:
            file.write(CONFIGURATION % {"name": name, "api": self.api, "port": self.port, "programs": programs,
                                        "directory": self.directory, "hosts": ",".join("'%s'" % h for h in hosts)})
        self.command = ["patroni", self.directory + "/patroni.yml"]
        if os.geteuid() == 0:
            shutil.chown(self.directory, USER, USER)
            self.command = ["setpriv", "--reuid", USER, "--regid", USER, "--clear-groups"] + self.command
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                            cwd=self.directory, start_new_session=True)
        resources.add_server(self)
        resources.defer(self.stop)

    def state(self):
        """Returns the status that Patroni reports, or {} if it does not respond."""
        try:
            with urllib.request.urlopen("http://127.0.0.1:%d/patroni" % self.api, timeout=support.PATIENCE_S) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:  # 503: PostgreSQL is not running
            return json.load(error)
        except (OSError, ValueError):
            return {}

    def is_primary(self):
        return self.state().get("role") in ("master", "primary") and self.state().get("state") == "running"

    def sql(self, text):
        """Runs a statement. Returns the first value of the result, or None if it failed."""
        ended = subprocess.run(["psql", "-h", "127.0.0.1", "-p", str(self.port), "-U", "postgres", "-Atqc", text],
                               env=dict(os.environ, PGCONNECT_TIMEOUT="60"), stdout=subprocess.PIPE,
                               stderr=subprocess.DEVNULL, text=True, check=False)
        return ended.stdout.strip() if ended.returncode == 0 else None

    def kill(self):
        """Kills Patroni and PostgreSQL together, as a machine failure would."""
        try:
            with open(self.directory + "/data/postmaster.pid", encoding="utf-8") as file:
                postgres = int(file.readline())
        except (OSError, ValueError):
            postgres = None
        for pid in [self.process.pid] + [postgres] * bool(postgres):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self.process.wait()

    def stop(self):
        if self.process.poll() is None:
            self.process.terminate()
            try:
                self.process.wait(20)
            except subprocess.TimeoutExpired:
                self.kill()


@pytest.fixture
def nodes(cluster):
    programs = sorted(glob.glob("/usr/lib/postgresql/*/bin"))
    has_client = subprocess.run(["/usr/bin/python3", "-c", "import etcd; etcd.Client"], stderr=subprocess.DEVNULL,
                                check=False).returncode == 0
    if not programs or not shutil.which("patroni") or not has_client:
        support.missing("patroni, python3-etcd or postgresql is not installed")
    directory = support.scratch("patroni", in_memory=True)
    os.chmod(directory, 0o755)
    return [Node(name, directory, programs[-1], [m.target for m in cluster.members]) for name in ("a", "b")]


def test_primary_outlives_each_member_and_is_replaced_when_it_dies(cluster, nodes):
    primary = wait_until("there is a primary", lambda: next(filter(Node.is_primary, nodes), None), START_S, POLL_S)
    (replica,) = set(nodes) - {primary}
    wait_until("the table is created", lambda: primary.sql("create table kept (n int)") is not None, interval=POLL_S)
    wait_until("there is a replica", lambda: replica.sql("select count(*) from kept") == "0", START_S, POLL_S)
    for row, member in enumerate(cluster.members):
        member.kill()
        since = time.time()
        wait_until("Patroni has used the other members for several seconds",
                   lambda: all(node.state().get("dcs_last_seen", 0) > since + 4 for node in nodes), interval=POLL_S)
        assert primary.is_primary()
        assert primary.sql("insert into kept values (%d) returning n" % row) == str(row)
        member.start()
    wait_until("all rows are replicated", lambda: replica.sql("select count(*) from kept") == "3", interval=POLL_S)
    primary.kill()
    wait_until("the replica takes over", replica.is_primary, START_S, POLL_S)
    assert replica.sql("insert into kept values (0); select count(*) from kept") == "4"
