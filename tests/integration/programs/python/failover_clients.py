#!/usr/bin/python3
"""The Python version of ../failover_clients.c."""

import logging
import os
import queue
import sys
import threading
import time

import quoral

INTERVAL_S, WAIT_S = 0.2, 60
first, name, ttl = sys.argv[1:]


def report(kind, began, revision, detail=""):
    os.write(1, ("%s %f %f %d %s\n" % (kind, began, time.monotonic(), revision, detail)).encode())


class Log(logging.Handler):
    """Each client logs on its own thread."""

    placements = queue.SimpleQueue()
    placed_threads = set()

    def emit(self, record):
        line, thread = record.getMessage(), threading.current_thread()
        if thread in self.placed_threads:
            report("log", time.monotonic(), 0, line)
        elif line.startswith("connected to "):
            if first in line:
                self.placed_threads.add(thread)
            self.placements.put(first in line)


def connect_to_first():
    """A client starts on a random endpoint, so this tries until it is the right one."""
    while True:
        Log.placements = queue.SimpleQueue()  # a discarded client may have connected twice
        client = quoral.Client(timeout=int(os.environ.get("REQUEST_TIMEOUT_S", 5)))
        if Log.placements.get():
            return client
        client.close()


def write_forever(client):
    while True:
        began = time.monotonic()
        try:
            report("put", began, client.put("/app/python", "").revision)
        except quoral.Error as error:
            report("put", began, 0, error.text)
        time.sleep(float(os.environ.get("PUT_INTERVAL_US", INTERVAL_S * 1e6)) / 1e6)


def sample_forever(cache):
    while True:
        report("cache", time.monotonic(), 0 if cache.is_stale else cache.revision)
        time.sleep(INTERVAL_S)


logging.basicConfig(level=logging.INFO, handlers=[Log()])
writer, reader, watcher, worker = (connect_to_first() for _ in range(4))
service = worker.service("worker", "x", instance=name, ttl=int(ttl))
service.wait(timeout=WAIT_S)
threading.Thread(target=write_forever, args=[writer], daemon=True).start()
threading.Thread(target=sample_forever, args=[reader.prefix("/app/")], daemon=True).start()
for change in watcher.watch_all("/app/"):
    report("watch", time.monotonic(), change.revision)
