#!/usr/bin/python3
"""Writes through another project's client. tests/integration/partial/clients.py describes the output.

    etcd_writer.py grpcio|Patroni|Patroni-renewals HOST:PORT,... TLS_DIRECTORY NAME

It starts on the first endpoint. Patroni has its default timeouts, and holds the leader key /patroni/NAME/leader.
Patroni-renewals only renews that key's lease, and returns to the first endpoint each time.
"""

import inspect
import logging
import os
import pathlib
import sys
import time

kind, endpoints, tls, name = sys.argv[1:]
ca, key, certificate = (pathlib.Path(tls, file) for file in ("ca.crt", "client.key", "client.crt"))


def grpcio():
    import grpc
    credentials = grpc.ssl_channel_credentials(ca.read_bytes(), key.read_bytes(), certificate.read_bytes())
    # One channel checks all members' certificates for the same name.
    channel = grpc.secure_channel("ipv4:" + endpoints, credentials, [("grpc.ssl_target_name_override", "localhost")])
    put = channel.unary_unary("/etcdserverpb.KV/Put")
    return lambda: put(b"\n\x06grpcio", timeout=int(os.environ["REQUEST_TIMEOUT_S"]), wait_for_ready=True)


def patroni():
    from patroni.dcs.etcd3 import Etcd3
    hosts = endpoints.split(",")
    config = dict(namespace="/patroni/", scope=name, name=name, ttl=30, retry_timeout=10, loop_wait=10, hosts=hosts,
                  use_proxies=len(hosts) == 1, protocol="https", cacert=str(ca), cert=str(certificate), key=str(key))
    is_new = "mpp" in inspect.signature(Etcd3).parameters
    if is_new:
        from patroni.postgresql.mpp import get_mpp
    dcs = Etcd3(config, get_mpp({})) if is_new else Etcd3(config)
    dcs._client.set_base_uri("https://" + hosts[0])
    assert dcs.attempt_to_acquire_leader()

    def cycle():
        cluster = dcs.get_cluster()
        return dcs.update_leader(*[cluster] * is_new, None) and dcs.touch_member({"at": time.monotonic()})

    def renew():
        dcs._client.set_base_uri("https://" + hosts[0])
        dcs._last_lease_refresh = 0
        return not dcs.refresh_lease()  # it returns whether it needed a new lease

    return renew if kind == "Patroni-renewals" else cycle


logging.disable()
write, interval_s = (grpcio(), 0.1) if kind == "grpcio" else (patroni(), 1)
while True:
    began, detail = time.monotonic(), ""
    try:
        has_succeeded = bool(write())
    except Exception as error:
        has_succeeded, detail = False, " ".join(str(error).split())
    print("put %f %f %d %s" % (began, time.monotonic(), has_succeeded, detail), flush=True)
    time.sleep(interval_s)
