"""A table of the store is cut short while the server has it mapped: the log names the file, then SIGBUS ends it.

    cut_table.py --server build/release/quorald
"""

import json
import os
import shutil
import signal
import sys
import time

from harness import support
from harness.load import Ledger, Load

rpc, _ = support.load_messages()
RANGE = "etcdserverpb.KV/Range"


def tables(store):
    return [os.path.join(store, name) for name in os.listdir(store) if name.endswith(".ldb")]


def mapped(server, table):
    with open("/proc/%d/maps" % server.process.pid, encoding="utf-8") as maps:
        return table in maps.read()


def cut_mapped(server, store):
    """All tables that are mapped: the server may merge some of them into new ones meanwhile."""
    found = set()
    for table in tables(store):
        try:
            if mapped(server, table):
                os.truncate(table, 0)
                found.add(table)
        except (FileNotFoundError, ProcessLookupError):
            pass  # it is merged, or the server has ended
    return found


def read_all(server):
    """False: the server has gone meanwhile."""
    calls = support.Calls(server.target)
    try:
        calls.unary(RANGE)(rpc.RangeRequest(key=b"\0", range_end=b"\0").SerializeToString(), timeout=support.PATIENCE_S)
        return True
    except calls.grpc.RpcError:
        return False
    finally:
        calls.close()


def main():
    options = support.parse(support.arguments(__doc__.splitlines()[0]))
    directory = support.scratch("cut")
    # A name that JSON has to escape.
    server = support.Server(options.server, os.path.join(directory, 'the "data"'), extra=["--snapshot-count=100"])
    store = os.path.join(server.data_dir, "member", "store", "1")
    try:
        server.start()
        load = Load(server.client_port, "c", 1, value_bytes=(4000, 16000)).start()
        end = time.monotonic() + support.PATIENCE_S
        while not tables(store):
            if time.monotonic() > end:
                support.fail("no table after %d s:\n%s" % (support.PATIENCE_S, server.tail()))
            time.sleep(0.01)
        load.stop()
        load.join()
        Ledger().check(server.target, load)
        if not read_all(server):
            support.fail("the server does not answer:\n%s" % server.tail())
        gone = cut_mapped(server, store)
        if not gone:
            support.fail("no table is mapped: %s" % tables(store))
        while read_all(server):
            more = cut_mapped(server, store) - gone
            if not more:
                support.fail("the server answers from tables that are gone:\n%s" % server.tail())
            gone |= more
        code = server.process.wait(support.PATIENCE_S)
        server.process = None
        last = json.loads(server.log_since_start().splitlines()[-1])
        if code != -signal.SIGBUS or last["level"] != "fatal" or last["file"] not in gone:
            support.fail("ended with %d and these last words: %s" % (code, last))
        now = time.strftime("%Y-%m-%dT%H", time.gmtime())
        before = time.strftime("%Y-%m-%dT%H", time.gmtime(time.time() - 60))
        if not last["ts"].startswith((now, before)):
            support.fail("a wrong time: %s" % last["ts"])
        print("%s: %s" % (last["msg"], last["file"]))
    finally:
        server.stop()
    shutil.rmtree(directory)
    support.count("a mapped table that is cut short: named in the log")
    sys.exit(0)


if __name__ == "__main__":
    main()
