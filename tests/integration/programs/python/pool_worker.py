"""A worker that echoes requests, and appends the first frame of each to a file before it replies.

    pool_worker.py ENDPOINTS SERVICE INSTANCE BIND FILE
"""

import os
import sys

import quoral


def main(endpoints, service, instance, bind, path):
    log = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)

    def handle(body):
        os.write(log, body[:64] + b"\n")
        return body

    with quoral.Client(endpoints) as client:
        client.serve(service, handle, instance=instance, bind=bind, ttl=600, drain=600)


if __name__ == "__main__":
    main(*sys.argv[1:])
