# worker.py
import os

import quoral


def handle(job: bytes) -> str:
    return f"worker {os.getpid()} finished {job.decode()}"


with quoral.Client() as client:
    client.serve("resize", handle)
