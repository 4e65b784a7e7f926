"""Sends each line of standard input to a worker of the service "capitals" (worker.py).

    python3 ask.py tcp://127.0.0.1:2381
"""

import sys

import quoral


def main(endpoints: str) -> None:
    with quoral.Client(endpoints) as client, client.pool("capitals") as workers:
        for line in sys.stdin:
            try:
                name, text = workers.request([line.strip()], idempotent=True)
                print("%s: %s" % (name.decode(), text.decode()), flush=True)
            except quoral.Error as error:
                print(error, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
