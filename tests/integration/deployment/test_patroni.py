"""Patroni keeps two PostgreSQL servers through the JSON gateway of three members, while each of these is killed in
turn: the primary stays, and takes writes. Then the primary dies, and the other one takes over with every row.

    patroni.py --server build/release/quorald

Needs Debian's patroni, python3-etcd and postgresql.
"""

import glob
import json
import os
import shutil
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request

from harness import support
from harness.cluster import Cluster

USER = "postgres"  # PostgreSQL does not run as root
CONFIGURATION = """
scope: pair
name: %(name)s
restapi: {listen: '127.0.0.1:%(api)d', connect_address: '127.0.0.1:%(api)d'}
etcd3: {hosts: [%(hosts)s]}
bootstrap:
  dcs: {ttl: 20, loop_wait: 1, retry_timeout: 3, postgresql: {parameters: {max_connections: 20, shared_buffers: 16MB}}}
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
    """A PostgreSQL server, and the Patroni that looks after it."""

    def __init__(self, name, directory, programs, hosts):
        self.name, self.directory, self.process = name, os.path.join(directory, name), None
        self.api, self.port = support.free_ports(2)
        os.mkdir(self.directory, 0o700)
        with open(self.directory + "/patroni.yml", "w", encoding="utf-8") as file:
            file.write(CONFIGURATION % {"name": name, "api": self.api, "port": self.port, "programs": programs,
                                        "directory": self.directory, "hosts": ",".join("'%s'" % h for h in hosts)})
        self.command = ["patroni", self.directory + "/patroni.yml"]
        if os.geteuid() == 0:
            shutil.chown(self.directory, USER, USER)
            self.command = ["setpriv", "--reuid", USER, "--regid", USER, "--clear-groups"] + self.command

    def start(self):
        with open(self.directory + ".log", "ab") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                            cwd=self.directory, start_new_session=True)

    def state(self):
        """What Patroni says of it; {} = nothing."""
        try:
            with urllib.request.urlopen("http://127.0.0.1:%d/patroni" % self.api, timeout=5) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:  # 503: PostgreSQL does not run
            return json.load(error)
        except (OSError, ValueError):
            return {}

    def is_primary(self):
        return self.state().get("role") in ("master", "primary") and self.state().get("state") == "running"

    def sql(self, text):
        """The first value, or None: it did not work."""
        ended = subprocess.run(["psql", "-h", "127.0.0.1", "-p", str(self.port), "-U", "postgres", "-Atqc", text],
                               env=dict(os.environ, PGCONNECT_TIMEOUT="5"), stdout=subprocess.PIPE,
                               stderr=subprocess.DEVNULL, text=True, check=False)
        return ended.stdout.strip() if ended.returncode == 0 else None

    def kill(self):
        """Both at once, as with their machine."""
        try:
            with open(self.directory + "/data/postmaster.pid", encoding="utf-8") as file:
                postgres = int(file.readline())
        except (OSError, ValueError):
            postgres = None
        for pid in [self.process.pid] + [postgres] * bool(postgres):
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                pass
        self.process.wait()

    def stop(self):
        if self.process and self.process.poll() is None:
            self.process.terminate()
            try:
                self.process.wait(20)
            except subprocess.TimeoutExpired:
                self.kill()


def wait(what, condition, seconds, nodes):
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            logs = []
            for node in nodes:
                with open(node.directory + ".log", encoding="utf-8", errors="replace") as file:
                    logs.append(file.read()[-1500:])
            support.fail("%s: not within %d s\n%s" % (what, seconds, "\n----\n".join(logs)))
        time.sleep(0.2)


def kill_members(cluster, primary, nodes):
    """Each dies once; Patroni has to go on with the others, and must not change its mind."""
    rows = 0
    for member in cluster.members:
        member.kill()
        since = time.time()
        # Both have read and written at a member that is alive, several times.
        wait("Patroni without " + member.label,
             lambda: all(n.state().get("dcs_last_seen", 0) > since + 4 for n in nodes), 60, nodes)
        if not primary.is_primary():
            support.fail("%s is not the primary any more after the death of %s" % (primary.name, member.label))
        rows += 1
        if primary.sql("insert into kept values (%d) returning n" % rows) != str(rows):
            support.fail("%s takes no writes after the death of %s" % (primary.name, member.label))
        member.start()
    return rows


def run(cluster, nodes):
    for node in nodes:
        node.start()
    wait("a primary", lambda: any(n.is_primary() for n in nodes), 90, nodes)
    primary = next(n for n in nodes if n.is_primary())
    other = next(n for n in nodes if n is not primary)
    primary.sql("create table kept (n int)")
    wait("a replica", lambda: other.sql("select count(*) from kept") == "0", 90, nodes)
    rows = kill_members(cluster, primary, nodes)
    wait("replication", lambda: other.sql("select count(*) from kept") == str(rows), 30, nodes)
    begin = time.monotonic()
    primary.kill()
    wait("another primary", other.is_primary, 90, nodes)
    took = time.monotonic() - begin
    if other.sql("insert into kept values (0); select count(*) from kept") != str(rows + 1):
        support.fail("rows are missing after the failover, or it takes none")
    return took


def main():
    parser = support.arguments(__doc__.splitlines()[0])
    options = support.parse(parser)
    programs = sorted(glob.glob("/usr/lib/postgresql/*/bin"))
    has_client = subprocess.run(["/usr/bin/python3", "-c", "import etcd; etcd.Client"], stderr=subprocess.DEVNULL,
                                check=False).returncode == 0
    if not programs or not shutil.which("patroni") or not has_client:
        support.skip("patroni, python3-etcd or postgresql is not installed")
    directory = support.scratch("patroni")
    os.chmod(directory, 0o755)
    cluster = Cluster(options.server, directory).start()
    nodes = [Node(name, directory, programs[-1], [m.target for m in cluster.members]) for name in ("a", "b")]
    try:
        took = run(cluster, nodes)
    finally:
        for node in nodes:
            node.stop()
        cluster.stop()
    shutil.rmtree(directory)
    support.count("Patroni: the primary outlived each member, and was replaced %.0f s after its death" % took)


if __name__ == "__main__":
    sys.exit(main())
