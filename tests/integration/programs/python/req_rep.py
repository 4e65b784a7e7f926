#!/usr/bin/python3
"""The same as req_rep.c, with pyzmq."""

import select
import sys
import time

import zmq


def serve(socket: zmq.Socket, name: str) -> None:
    with open(name, "wb", buffering=0) as log:
        while True:
            request = socket.recv()
            log.write(request + b"\n")
            time.sleep(0.005)
            socket.send_multipart([name.encode(), request])


def call(socket: zmq.Socket, name: str) -> None:
    seen, count = set(), 0
    while not select.select([sys.stdin], [], [], 0)[0]:
        request = f"{name}-{count}".encode()
        count += 1
        socket.send(request)
        server, reply = socket.recv_multipart()
        assert reply == request
        if server not in seen:
            seen.add(server)
            print(server.decode(), flush=True)
    print("sent", count)


def main(role: str, address: str, name: str) -> None:
    with zmq.Context() as context, context.socket(zmq.REP if role == "server" else zmq.REQ) as socket:
        (socket.bind if role == "server" else socket.connect)(address)
        (serve if role == "server" else call)(socket, name)


main(*sys.argv[1:])
