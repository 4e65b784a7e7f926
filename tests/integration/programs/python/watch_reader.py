#!/usr/bin/python3
"""Prints the changes under a prefix, like watch_reader.c.

    watch_reader.py python|asyncio ENDPOINTS PREFIX REVISION
"""

import asyncio
import sys
import threading

import quoral
import quoral.aio


def summary(kv):
    value = kv.value if kv else b""
    return "%d:%d" % (len(value), value[-1] if value else 0)


def show(watch, change):
    print("put" if change.kv else "delete", change.revision, change.key.decode(), summary(change.kv),
          summary(change.previous), "last" if watch.revision >= change.revision else "more")


def read(watch):
    with watch:
        print("started")
        for change in watch:
            show(watch, change)


async def read_async(watch):
    async with watch:
        print("started")
        async for change in watch:
            show(watch, change)


def main(mode, endpoints, prefix, revision):
    sys.stdout.reconfigure(line_buffering=True)
    client = (quoral.aio.Client if mode == "asyncio" else quoral.Client)(endpoints, 60)
    watch = client.watch_all(prefix, int(revision), previous=True)
    threading.Thread(target=lambda: (sys.stdin.read(), watch.close())).start()
    try:
        if mode == "asyncio":
            asyncio.run(read_async(watch))
        else:
            read(watch)
        print("ended %d at %d: closed" % (quoral.Code.CANCELLED, watch.revision))
    except quoral.Error as error:
        print("ended %d at %d: %s" % (error.code, watch.revision, error.text))


main(*sys.argv[1:])
