#!/usr/bin/python3
"""Compares three members each of Quoral, etcd, NATS JetStream and ZooKeeper (docs/BENCHMARKS.md#nats-and-zookeeper).

Debian's NATS 2.9 cannot sync a write before acknowledging it. For equal durability, all data is therefore on tmpfs,
where no system pays for a sync. With --disk, the data is on disk, every system syncs, and NATS is left out.
"""

import argparse
import json
import os
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import urllib.request

from bench import ROOT, cpu_seconds, memory_mib, number
from harness import cluster, resources, support

PROGRAMS = os.path.join(ROOT, "build", "release")
KEYS, VALUE_BYTES, MEMBERS = 10000, 256, 3
ROWS = [(operation, inflight) for inflight in (64, 1) for operation in ("put", "get")]
CONNECTIONS = {1: 1, 64: 8}


def result_of(*command):
    return json.loads(subprocess.run(list(map(str, command)), stdout=subprocess.PIPE, check=True).stdout)


def spawn(directory, name, *command):
    with open(os.path.join(directory, name + ".log"), "wb") as log:
        return support.spawn(command, stdout=log, stderr=log).pid


def write(path, *lines):
    with open(path, "w", encoding="ascii") as file:
        file.write("\n".join(lines) + "\n")
    return path


def start_etcd_api(binary, directory):
    """Like the other start functions, returns the members' process IDs and a function that loads the leader."""
    members = cluster.Cluster(binary, directory, size=MEMBERS, timing=[]).start()
    target = members.leader().target

    def load(operation, inflight, seconds):
        # Gets are serializable, because NATS and ZooKeeper also read without asking a quorum.
        return result_of(os.path.join(PROGRAMS, "tests", "bench", "load"), "--mode", operation, "--endpoint", target,
                         "--keys", KEYS, "--value-bytes", VALUE_BYTES, "--inflight", inflight, "--connections",
                         CONNECTIONS[inflight], "--seconds", seconds, *["--serializable"] * (operation == "get"))

    return [member.process.pid for member in members.members], load


def library_load(system, port, operation, inflight, seconds):
    return result_of(os.path.join(PROGRAMS, "tests", "bench", "compare_load"), system, operation,
                     "127.0.0.1:%d" % port, KEYS, VALUE_BYTES, inflight, CONNECTIONS[inflight], seconds)


def start_nats(directory):
    clients, routes, monitors = (support.free_ports(MEMBERS) for _ in range(3))
    pids = [spawn(directory, "n%d" % i, shutil.which("nats-server") or "/usr/sbin/nats-server", "--name=n%d" % i,
                  "--addr=127.0.0.1", "--port=%d" % clients[i], "--http_port=%d" % monitors[i], "--jetstream",
                  "--store_dir=%s/n%d" % (directory, i), "--cluster_name=bench",
                  "--cluster=nats://127.0.0.1:%d" % routes[i],
                  "--routes=" + ",".join("nats://127.0.0.1:%d" % port for port in routes)) for i in range(MEMBERS)]

    def ask(i, path):
        try:
            with urllib.request.urlopen("http://127.0.0.1:%d/%s" % (monitors[i], path), timeout=5) as page:
                return json.load(page)
        except OSError:
            return {}

    def has_all_replicas(i):
        replicas = ask(i, "jsz").get("meta_cluster", {}).get("replicas", [])
        return sum(replica["current"] for replica in replicas) == MEMBERS - 1 and ask(i, "healthz")

    support.wait_until("NATS is ready", lambda: all(ask(i, "healthz") for i in range(MEMBERS))
                       and any(map(has_all_replicas, range(MEMBERS))), interval=0.2)

    def load(operation, inflight, seconds):
        leader = 0
        if operation != "fill":  # the fill creates the stream
            stream = ask(0, "jsz?streams=true&accounts=true")["account_details"][0]["stream_detail"][0]
            leader = int(stream["cluster"]["leader"][1:])
        return library_load("nats", clients[leader], operation, inflight, seconds)

    return pids, load


def start_zookeeper(directory):
    clients, quorums, elections = (support.free_ports(MEMBERS) for _ in range(3))
    servers = ["server.%d=127.0.0.1:%d:%d" % (i + 1, quorums[i], elections[i]) for i in range(MEMBERS)]
    pids = []
    for i in range(MEMBERS):
        data = os.path.join(directory, "z%d" % i)
        os.mkdir(data)
        write(os.path.join(data, "myid"), str(i + 1))
        config = write(data + ".cfg", "tickTime=2000", "initLimit=10", "syncLimit=5", "dataDir=" + data,
                       "clientPortAddress=127.0.0.1", "clientPort=%d" % clients[i], "admin.enableServer=false",
                       *servers)
        pids.append(spawn(directory, "z%d" % i, "java", "-Xmx1g", "-cp", "/usr/share/java/zookeeper.jar",
                          "org.apache.zookeeper.server.quorum.QuorumPeerMain", config))

    def leads(port):
        try:
            with socket.create_connection(("127.0.0.1", port), timeout=5) as connection:
                connection.sendall(b"srvr")
                return b"Mode: leader" in connection.makefile("rb").read()
        except OSError:
            return False

    leader = support.wait_until("ZooKeeper has a leader", lambda: list(filter(leads, clients)), interval=0.2)[0]
    return pids, lambda *arguments: library_load("zookeeper", leader, *arguments)


SYSTEMS = {
    "Quoral": lambda directory: start_etcd_api(os.path.join(PROGRAMS, "quorald"), directory),
    "etcd": lambda directory: start_etcd_api(support.reference()[1], directory),
    "NATS": start_nats,
    "ZooKeeper": start_zookeeper,
}


def measure(system, options):
    """Yields (row, value) for a new cluster."""
    with resources.scope():
        directory = tempfile.mkdtemp(prefix="quoral-compare-", dir=options.disk or "/dev/shm")
        resources.defer(shutil.rmtree, directory, ignore_errors=True)
        pids, load = SYSTEMS[system](directory)
        load("fill", 64, 120)
        for operation, inflight in ROWS:
            if system == "ZooKeeper" and inflight > 1:  # Java compiles the code while it runs
                load(operation, inflight, options.warm_up)
            before = sum(map(cpu_seconds, pids))
            got = load(operation, inflight, options.seconds)
            used = sum(map(cpu_seconds, pids)) - before
            yield "%s @%d, /s" % (operation, inflight), got["per_second"]
            yield "%s @%d, CPU s/100k" % (operation, inflight), used / got["requests"] * 100000
        yield "VmRSS MiB per member", statistics.mean(memory_mib(pid)["VmRSS MiB"] for pid in pids)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--disk", metavar="DIR", help="keep the data in this directory, and leave NATS out")
    parser.add_argument("--system", choices=SYSTEMS, action="append", help="only this one; may be repeated")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=5, help="of each row")
    parser.add_argument("--warm-up", type=int, default=30, help="seconds of puts, and of gets, for ZooKeeper's JVM")
    options = parser.parse_args()
    if options.disk and "NATS" in (options.system or ()):
        parser.error("NATS does not sync its writes, so it cannot be compared on a disk")
    systems = options.system or [system for system in SYSTEMS if system != "NATS" or not options.disk]
    results = {}
    for _ in range(options.rounds):
        for system in systems:
            for row, value in measure(system, options):
                print("  %-10s %-24s %s" % (system, row, number(value)), file=sys.stderr)
                results.setdefault(row, {}).setdefault(system, []).append(value)
    print("| | %s |\n|---|%s" % (" | ".join(systems), "--:|" * len(systems)))
    for row, values in results.items():
        print("| %s | %s |" % (row, " | ".join(number(statistics.median(values[system])) for system in systems)))


if __name__ == "__main__":
    main()
