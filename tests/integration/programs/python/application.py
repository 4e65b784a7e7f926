"""application.c with the Python client:  application.py threads|asyncio NAME ROLE..."""

import asyncio
import inspect
import itertools
import logging
import os
import sys
import threading
import time

import quoral
import quoral.aio

CONFIG, LOCK, SERVICE = "/app/config/", "/app/scheduler", "jobs"
TTL_S = 5
TICK_S = 0.25
API, NAME, *ROLES = sys.argv[1:]
# The upgrade tests also run this with released packages, whose caches are never required.
OPTIONAL = {"required": False} if "required" in inspect.signature(quoral.Client.prefix).parameters else {}
run_numbers = itertools.count()


def report(topic, *words):
    os.write(1, " ".join([topic, *words]).encode() + b"\n")


def entry(kv):
    return "%s=%s@%d" % (kv.key.decode(), kv.text, kv.mod_revision)


def report_change(change):
    report("change", entry(change.kv) if change.kv else change.key.decode())


def report_instances(discovery):
    report("instances", *(instance.name for instance in discovery.instances() if instance.state == "ready"))


def new_run(term, token):
    return quoral.put("/app/runs/%s/%d" % (NAME, next(run_numbers)), "%s %d %d" % (NAME, term, token))


def handle(job):
    return NAME


class Threads:
    def __init__(self, client):
        self.client = client

    def config(self):
        cache = self.client.prefix(CONFIG, on_change=report_change, **OPTIONAL)
        while True:
            report("config", *map(entry, cache.snapshot().kvs()))
            time.sleep(TICK_S)

    def lead(self, lock, term):
        token = lock.token
        while token:
            try:
                if not self.client.txn([lock.guard], then=[new_run(term, token)]).succeeded:
                    return
            except quoral.Error as error:
                logging.info("guarded write: %s", error)
            time.sleep(TICK_S)

    def scheduler(self):
        for term in itertools.count():
            lock = self.client.lock(LOCK, value=NAME, ttl=TTL_S)
            while not lock.wait(quoral.LockState.HELD):
                pass
            self.lead(lock, term)
            lock.close()

    def worker(self):
        self.client.serve(SERVICE, handle, secure=True, instance=NAME, ttl=TTL_S, stop=threading.Event())

    def caller(self):
        pool, discovery = self.client.pool(SERVICE, secure=True), self.client.discover(SERVICE, **OPTIONAL)
        while True:
            report_instances(discovery)
            try:
                report("reply", pool.request("job", idempotent=True).decode())
            except quoral.Error as error:
                logging.info("job: %s", error)
            time.sleep(TICK_S)

    def run(self):
        threads = [threading.Thread(target=getattr(self, role), daemon=True) for role in ROLES]
        for thread in threads:
            thread.start()
        while all(thread.is_alive() for thread in threads):
            report("endpoints", ",".join(self.client.endpoints))
            time.sleep(TICK_S)


class Tasks:
    def __init__(self, client):
        self.client = client

    async def config(self):
        cache = self.client.prefix(CONFIG, **OPTIONAL)

        async def follow(changes):
            async for change in changes:
                report_change(change)

        follower = asyncio.create_task(follow(cache.changes()))
        while not follower.done():
            report("config", *map(entry, cache.snapshot().kvs()))
            await asyncio.sleep(TICK_S)
        await follower

    async def lead(self, lock, term):
        token = lock.token
        while token:
            try:
                if not (await self.client.txn([lock.guard], then=[new_run(term, token)])).succeeded:
                    return
            except quoral.Error as error:
                logging.info("guarded write: %s", error)
            await asyncio.sleep(TICK_S)

    async def scheduler(self):
        for term in itertools.count():
            try:
                async with self.client.lock(LOCK, value=NAME, ttl=TTL_S) as lock:
                    await self.lead(lock, term)
            except quoral.Error as error:
                if error.code != quoral.Code.ABORTED:
                    raise

    async def worker(self):
        await self.client.serve(SERVICE, handle, secure=True, instance=NAME, ttl=TTL_S)

    async def caller(self):
        pool, discovery = self.client.pool(SERVICE, secure=True), self.client.discover(SERVICE, **OPTIONAL)
        while True:
            report_instances(discovery)
            try:
                report("reply", (await pool.request("job", idempotent=True)).decode())
            except quoral.Error as error:
                logging.info("job: %s", error)
            await asyncio.sleep(TICK_S)

    async def run(self):
        tasks = [asyncio.create_task(getattr(self, role)()) for role in ROLES]
        while not any(task.done() for task in tasks):
            report("endpoints", ",".join(self.client.endpoints))
            await asyncio.sleep(TICK_S)
        await next(task for task in tasks if task.done())


async def run_tasks():
    await Tasks(quoral.aio.Client()).run()


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    if API == "asyncio":
        asyncio.run(run_tasks())
    else:
        Threads(quoral.Client()).run()
    sys.exit("a role has ended")
