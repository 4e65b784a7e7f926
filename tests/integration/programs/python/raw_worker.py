"""A plain pool worker on raw sockets, which answers no PING:  raw_worker.py 2.0|3.0|3.1

It prints its address, and echoes each request. The job "sleep-N" first takes N milliseconds, and "trickle-N" takes as
long to send its reply. As ZMTP 3.0 it reports commands, which go-zeromq/zmq4 would pass to the application.
"""

import contextlib
import os
import socket
import sys
import threading
import time

VERSION = sys.argv[1]
SIGNATURE = b"\xff" + bytes(7) + b"\x01\x7f"
READY = b"\x04\x19\x05READY\x0bSocket-Type\0\0\0\x03REP"
MORE, COMMAND = 1, 4


def say(line):
    os.write(1, line.encode() + b"\n")


def read_frame(file):
    flags, size = file.read(2)
    return flags, file.read(size)


def reply(link, message, job):
    say("started " + job)
    kind, _, milliseconds = job.partition("-")
    seconds = int(milliseconds or 0) / 1000
    time.sleep(seconds if kind == "sleep" else 0)
    link.sendall(message[:-len(job)])
    for byte in message[-len(job):]:
        time.sleep(seconds / len(job) if kind == "trickle" else 0)
        link.sendall(bytes([byte]))


def serve(link):
    with link, link.makefile("rb") as file, contextlib.suppress(OSError, ValueError):
        if VERSION == "2.0":
            link.sendall(SIGNATURE + b"\x01\x04\0\0")
            file.read()
            say("closed")
            return
        link.sendall((SIGNATURE + bytes([3, int(VERSION[-1])]) + b"NULL").ljust(64, b"\0") + READY)
        file.read(64)
        read_frame(file)
        message = b""
        while True:
            flags, body = read_frame(file)
            if flags & COMMAND:
                if VERSION == "3.0":
                    say("unexpected command %r" % body)
                continue
            message += bytes([flags, len(body)]) + body
            if not flags & MORE:
                reply(link, message, body.decode())
                message = b""


server = socket.create_server(("127.0.0.1", 0))
say("address tcp://%s:%d" % server.getsockname())
while True:
    threading.Thread(target=serve, args=server.accept()[:1], daemon=True).start()
