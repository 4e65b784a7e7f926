"""pool_server.c with the Python client. With the option asyncio=1, it uses quoral.aio. It has four more jobs:

    gil     like `hold`, but without releasing the GIL
    block   like `hold`, but it also blocks an event loop
    cancel  raises asyncio.CancelledError
    alarms  starts a timer signal every 5 ms, as a sampling profiler does
"""

import asyncio
import atexit
import ctypes
import logging
import os
import signal
import sys

import quoral

STATS = quoral.Stats()


def wait_for_input(libc):
    """Blocks in one C call that SIGTERM does not interrupt, so that this thread runs no Python signal handler."""
    libc.siginterrupt(signal.SIGTERM, 0)
    libc.read(0, ctypes.create_string_buffer(1), 1)


def handle(job, *rest):
    os.write(1, b"started %s\n" % job)
    if job in (b"hold", b"block"):
        wait_for_input(ctypes.CDLL(None))
    elif job == b"gil":
        wait_for_input(ctypes.PyDLL(None))
    elif job == b"alarms":
        signal.signal(signal.SIGALRM, lambda *_: None)
        signal.setitimer(signal.ITIMER_REAL, 0.005, 0.005)
        atexit.register(signal.setitimer, signal.ITIMER_REAL, 0)
    elif job == b"crash":
        os._exit(1)
    elif job == b"huge":
        return bytes((64 << 20) + 1)
    elif job == b"cancel":
        raise asyncio.CancelledError()
    elif job == b"fail":
        raise quoral.HandlerError(quoral.Code.NOT_FOUND, "no such café")
    elif job == b"raise":
        raise ValueError("a private detail")
    elif job == b"remaining":
        return "%d" % min(quoral.remaining_time() * 1000, 2**32 - 1)
    elif job == b"caller":
        job = str(quoral.caller())
    elif job == b"trace":
        job = quoral.headers().get("traceparent", "None")
    elif job == b"stats":
        return "%d %d %d %d %d" % (STATS.requests, STATS.errors, STATS.retries, STATS.refusals,
                                   STATS.queue_seconds * 1e6)
    return [job, *rest]


async def handle_async(job, *rest):
    return await asyncio.to_thread(handle, job, *rest) if job == b"hold" else handle(job, *rest)


def register_alias(client, options):
    if "alias" in options:
        client.service(options.pop("alias"), options.pop("alias_address"))


async def serve_async(endpoints, service, options):
    from quoral import aio

    async with aio.Client(endpoints) as client:
        register_alias(client, options)
        await client.serve(service, handle_async, **{"concurrency": 1, **options})


def main(endpoints, service, *words):
    os.dup2(1, 2)  # the tests read the log
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    options = {name: int(value) if value.isdigit() else value for name, value in (word.split("=", 1) for word in words)}
    options = {"bind": "tcp://127.0.0.1:*", "ttl": 600, "drain": 600, **options}
    options = {name: value for name, value in options.items() if value != "default"}
    options["stats"] = STATS
    if "secure" in options:
        options["secure"] = True
    if options.pop("asyncio", False):
        asyncio.run(serve_async(endpoints, service, options))
    else:
        with quoral.Client(endpoints) as client:
            register_alias(client, options)
            client.serve(service, handle, **options)


if __name__ == "__main__":
    main(*sys.argv[1:])
