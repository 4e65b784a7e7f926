"""Claims the tasks under /queue/tasks/, and counts their words (docs/guides/coordination.md).

    QUORAL_NATIVE_ENDPOINTS=127.0.0.1:2381 python3 queue_worker.py
"""

import time

import quoral
from quoral import delete, key, put


def run_unclaimed_tasks(client: quoral.Client, queue: quoral.Prefix, lease: quoral.Lease) -> None:
    for task in queue.snapshot().kvs():
        folder, _, name = task.key.decode().rpartition("/")
        claim = "/queue/claims/" + name
        if folder != "/queue/tasks" or claim.encode() in queue:
            continue
        claimed = client.txn([key(task.key).exists, key(claim).missing], then=[put(claim, "", lease)])
        if not claimed.succeeded:
            continue
        print("started", name)
        words = len(task.text.split())
        time.sleep(0.3)  # do the work here
        finished = client.txn([key(claim).lease == lease.id],
                              then=[put("/queue/results/" + name, str(words)), delete(task.key), delete(claim)])
        print("done" if finished.succeeded else "lost the claim on", name)


with quoral.Client() as client:
    queue = client.prefix("/queue/").wait()
    while True:
        try:
            with client.lease(ttl=10) as lease:
                while lease.state != quoral.LeaseState.LOST:
                    run_unclaimed_tasks(client, queue, lease)
                    time.sleep(0.1)
        except quoral.Error as error:
            # A failed request may have created a claim. Replacing the lease releases it.
            print("request failed:", error)
