# caller.py
import itertools
import time

import quoral

with quoral.Client() as client, client.pool("resize") as workers:
    for job in itertools.count(1):
        try:
            print(workers.request(f"job {job}", timeout=2, idempotent=True).decode())
        except quoral.Error as error:
            print(error)
        time.sleep(0.2)
