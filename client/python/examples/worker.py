"""A worker of the service "capitals", which converts text to upper case.

    python3 worker.py tcp://127.0.0.1:2381 NAME

On SIGTERM or Ctrl-C it drains: it keeps serving until no client uses it any more, so no request is lost.
"""

import sys

import quoral


def main(endpoints: str, name: str) -> None:
    with quoral.Client(endpoints) as client:
        client.serve("capitals", lambda text: [name, text.upper()], instance=name)


if __name__ == "__main__":
    main(*sys.argv[1:])
