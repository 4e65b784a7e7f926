"""Sends each line of standard input to a randomly chosen worker of the service "capitals" (worker.py).

    python3 ask.py tcp://127.0.0.1:2381
"""

from __future__ import annotations

import sys

import quoral
import zmq


def main(endpoints: str) -> None:
    with quoral.Client(endpoints) as client:
        workers = client.discover("capitals", announce=True).wait()
        for line in sys.stdin:
            worker = workers.choose()
            if worker is None:
                print("no worker is available")
                continue
            with zmq.Context.instance().socket(zmq.REQ) as request:
                request.connect(worker.address)
                request.send(line.strip().encode())
                print("%s: %s" % (worker.address, request.recv().decode()), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
