#!/usr/bin/python3
"""Prints the instances of the service "web" like `quoralctl service watch`, with asyncio. For test_watch_only.py."""

import asyncio
import sys

import quoral.aio


async def print_changes(changes):
    async for change in changes:
        print("added" if change.kv else "removed", change.key.decode().rpartition("/")[2], flush=True)


async def main():
    async with quoral.aio.Client(sys.argv[1]) as client:
        cache = client.prefix("/services/web/")
        printer = asyncio.ensure_future(print_changes(cache.changes()))
        was_stale = True
        while not printer.done():
            if cache.is_stale != was_stale:
                was_stale = not was_stale
                print("stale" if was_stale else "fresh", flush=True)
            await asyncio.sleep(0.02)


if __name__ == "__main__":
    asyncio.run(main())
