"""The cases of growth.py for services."""

import contextlib
import http.client
import json
import os
import socket
import struct
import sys
import time

from harness import protocols, resources, support
from harness.client import rpc
from trial import TIMEOUT_S, Trial, address, instance, wait_until_idle

REPEATS = 50
QUERIES = 500
A, SRV, AAAA = 1, 33, 28
ECHO = """import sys, zmq
socket = zmq.Context().socket(zmq.ROUTER)
for address in sys.argv[1:]:
    socket.bind(address)
while True:
    socket.send_multipart(socket.recv_multipart())
"""


def query(trial: Trial, name: str, record_type: int = A, over_tcp: bool = False) -> int:
    """Returns the number of answers."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in f"{name}.quoral.".split("."))
    message = struct.pack(">6H", 1, 0, 1, 0, 0, 0) + labels + struct.pack(">2H", record_type, 1)
    with socket.socket(type=socket.SOCK_STREAM if over_tcp else socket.SOCK_DGRAM) as connection:
        connection.settimeout(TIMEOUT_S)
        connection.connect(("127.0.0.1", trial.dns_port))
        connection.send(struct.pack(">H", len(message)) + message if over_tcp else message)
        length = int.from_bytes(connection.recv(2, socket.MSG_WAITALL), "big") if over_tcp else 512
        return int.from_bytes(connection.recv(length, socket.MSG_WAITALL)[6:8], "big")


def wait_for_service(trial: Trial, name: str, record_type: int = A) -> None:
    support.wait_until("DNS lists " + name, lambda: query(trial, name + ".service", record_type), interval=0.001)


def get(client: protocols.JsonClient, path: str) -> None:
    client.connection().request("GET", path)
    response = client.connection().getresponse()
    body = response.read()
    assert response.status == 200, body


def grow_services(trial: Trial, size: int = 500) -> None:
    """services with one instance"""
    trial.ctl(f"credentials export {trial.credentials} exported")
    web = protocols.JsonClient(trial.member, os.path.join(trial.directory, "exported"))
    resources.defer(web.close)
    get(web, "/v3/services")
    with trial.step("register"):
        trial.fill((f"/services/s{i}/a", instance(i)) for i in range(size))
        wait_for_service(trial, f"s{size - 1}")
    with trial.step("register and resolve one more", operations=REPEATS):
        for i in range(REPEATS):
            trial.client.put(f"/services/more{i}/a", instance(i))
            wait_for_service(trial, f"more{i}")
    with trial.step("service list --health", "member", "quoralctl"):
        trial.ctl("service list --health")
    with trial.step("targets and metrics"):
        get(web, "/v3/targets")
        get(web, "/v3/services/metrics")
    with trial.step("remove"):
        trial.call_all("KV/DeleteRange", (rpc.DeleteRangeRequest(key=b"/services/s%d/a" % i) for i in range(size)))
        get(web, "/v3/services")


def grow_dns(trial: Trial, size: int = 1000) -> None:
    """instances of one service"""
    trial.fill((f"/services/four/{i}", instance(i)) for i in range(size))
    trial.fill((f"/services/six/{i}", json.dumps({"address": f"[fd00::{i:x}]:80"})) for i in range(size))
    wait_for_service(trial, "six", AAAA)
    wait_until_idle(trial.clocks["member"])
    for label, name, record_type, over_tcp in (
            ("A", "four.service", A, False), ("AAAA", "six.service", AAAA, False), ("SRV", "four.service", SRV, False),
            ("AAAA without a match", "four.service", AAAA, False),
            ("A with a condition", "four.service.zone-a.filter", A, False),
            ("A by an instance's address", "127-1-0-1.four.service", A, False),
            ("A over TCP, 500 records", "four.service", A, True),
            ("SRV over TCP, 500 records", "four.service", SRV, True)):
        with trial.step("one query: " + label, operations=QUERIES):
            for _ in range(QUERIES):
                assert query(trial, name, record_type, over_tcp) or "without" in label
    with trial.step("one change and one query", operations=REPEATS):
        for i in range(REPEATS):
            trial.client.put(f"/services/four/{i}", instance(i, 81))
            query(trial, "four.service")


def grow_instances(trial: Trial, size: int = 300) -> None:
    """instances of one service"""
    trial.write("template", "{{#service s}}server {{name}} {{ip}}:{{port}} weight {{weight 256}}\n{{/service}}")
    trial.start_ctl("service render", "service render template rendered")
    trial.start_ctl("service watch", "service watch s")
    found = trial.python_client().discover("s").wait()
    clocks = "member", "service render", "service watch", "Python"
    wait_until_idle(trial.clocks["service render"])
    with trial.step("register", *clocks):
        trial.fill((f"/services/s/{i}", instance(i)) for i in range(size))
        found.wait(trial.client.put("/services/s/0", instance(0)))
        wait_until_idle(trial.clocks["service render"])
    with trial.step("one change, and a choice", *clocks, operations=REPEATS):
        for i in range(REPEATS):
            found.wait(trial.client.put(f"/services/s/{i}", instance(i, 81)))
            found.choose()
    with trial.step("service list", "member", "quoralctl"):
        trial.ctl("service list s")
    with trial.step("one choice", "Python", operations=REPEATS):
        for _ in range(REPEATS):
            found.choose()


def post(port: int) -> bool:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
        try:
            connection.request("POST", "/", "x")
        except ConnectionRefusedError:
            return False
        return connection.getresponse().status == 200


def grow_pool(trial: Trial, size: int = 300) -> None:
    """workers of one pool"""
    port, old_port, new_port = support.free_ports(3)
    addresses = [address(i, old_port) for i in range(size)] + [address(i, new_port) for i in range(REPEATS)]
    support.spawn([sys.executable, "-c", ECHO, *addresses])
    trial.fill((f"/services/s/{i}", instance(i, old_port)) for i in range(size))
    trial.start_ctl("libquoral", f"service run --upstream s=http://127.0.0.1:{port} -- sleep {TIMEOUT_S}")
    pool = trial.python_client().pool("s")
    resources.defer(pool.close)
    pool.request(b"x")
    support.wait_until("the upstream serves", lambda: post(port))
    wait_until_idle(trial.clocks["libquoral"])
    with trial.step("one request", "libquoral", "Python", operations=REPEATS):
        for _ in range(REPEATS):
            pool.request(b"x")
            assert post(port)
    with trial.step("replace one worker", "libquoral", "Python", operations=REPEATS):
        for i in range(REPEATS):
            trial.client.put(f"/services/s/{i}", instance(i, new_port))
            time.sleep(0.05)  # so that the pools do not handle several changes at once
