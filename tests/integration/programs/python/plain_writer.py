#!/usr/bin/python3
"""Makes a put every 20 ms, and never repeats one. tests/integration/partial/clients.py describes the output.

    plain_writer.py grpcio|http HOSTS TLS_DIRECTORY
    plain_writer.py command WORD...
"""

import http.client
import itertools
import pathlib
import select
import ssl
import subprocess
import sys
import time

import grpc

INTERVAL_S, TIMEOUT_S = 0.02, 5


def grpcio_writer(hosts, directory):
    files = [pathlib.Path(directory, name).read_bytes() for name in ("ca.crt", "client.key", "client.crt")]
    channel = grpc.secure_channel("ipv4:" + ",".join(host + ":2379" for host in hosts.split(",")),
                                  grpc.ssl_channel_credentials(*files),
                                  [("grpc.ssl_target_name_override", "localhost")])
    call = channel.unary_unary("/etcdserverpb.KV/Put")
    return lambda: call(b"\n\x01k", timeout=TIMEOUT_S, wait_for_ready=True)


def http_writer(hosts, directory):
    """Like urllib3, it checks a kept connection before it uses it. It skips members to which it cannot connect."""
    context = ssl.create_default_context(cafile=directory + "/ca.crt")
    context.load_cert_chain(directory + "/client.crt", directory + "/client.key")
    connections = itertools.cycle([http.client.HTTPSConnection(host, 2379, timeout=TIMEOUT_S, context=context)
                                   for host in hosts.split(",")])
    connection = next(connections)

    def put():
        nonlocal connection
        if connection.sock and select.select([connection.sock], [], [], 0)[0]:
            connection.close()
        while not connection.sock:
            connection = next(connections)
            try:
                connection.connect()
            except OSError:
                connection.close()
                time.sleep(INTERVAL_S)
        try:
            connection.request("POST", "/v3/kv/put", '{"key": "aw=="}')
            response = connection.getresponse()
            body = response.read()
        except OSError:
            connection.close()
            raise
        if response.status != 200:
            raise OSError(body)

    return put


def command_writer(*words):
    def put():
        done = subprocess.run(words, capture_output=True, check=False)
        if done.returncode:
            raise OSError(done.stderr)

    return put


def main():
    put = {"grpcio": grpcio_writer, "http": http_writer, "command": command_writer}[sys.argv[1]](*sys.argv[2:])
    while True:
        began, failure = time.monotonic(), ""
        try:
            put()
        except grpc.RpcError as error:
            failure = repr(error.details())
        except OSError as error:
            failure = repr(error)
        print("put %f %f %d %s" % (began, time.monotonic(), not failure, failure), flush=True)
        time.sleep(INTERVAL_S)


main()
