"""A table of the store is truncated while the server has it mapped."""

import calendar
import glob
import json
import os
import signal
import time

import grpc
import pytest

from harness import support
from harness.client import rpc
from harness.load import Ledger, write


def files(store, pattern):
    return glob.glob(os.path.join(glob.escape(store), pattern))


def truncate_mapped_tables(server, store):
    """Returns their paths."""
    found = set()
    for table in files(store, "*.ldb"):
        try:
            with open("/proc/%d/maps" % server.process.pid, encoding="utf-8") as maps:
                if table in maps.read():
                    os.truncate(table, 0)
                    found.add(table)
        except (FileNotFoundError, ProcessLookupError):
            pass  # the table has been merged, or the server has exited
    return found


def can_read_all(server):
    calls = support.Calls(server.target)
    try:
        calls.unary("etcdserverpb.KV/Range")(rpc.RangeRequest(key=b"\0", range_end=b"\0").SerializeToString(),
                                             timeout=support.PATIENCE_S)
        return True
    except grpc.RpcError:
        return False
    finally:
        calls.close()


@pytest.mark.smoke
def test_truncated_table_is_logged_before_sigbus(new_member, directory):
    began = int(time.time())
    # JSON has to escape this name.
    server = new_member("--snapshot-count=100", data_dir=os.path.join(directory, 'the "data"'))
    store = os.path.join(server.data_dir, "member", "store", "1")
    Ledger().check(server.target, write(server, "c", 150, value_bytes=(4000, 16000)))
    # Reads use a new table only after LevelDB has removed the log that it replaces.
    support.wait_until("the store is flushed", lambda: files(store, "*.ldb") and len(files(store, "[0-9]*.log")) == 1)
    assert can_read_all(server)

    truncated = truncate_mapped_tables(server, store)
    assert truncated, "no table is mapped"
    while can_read_all(server):  # the server may have merged the tables into new ones
        more = truncate_mapped_tables(server, store) - truncated
        assert more, "the server answers from truncated tables"
        truncated |= more

    code, server.process = server.process.wait(support.PATIENCE_S), None
    last = json.loads(server.log_since_start().splitlines()[-1])
    assert (code, last["level"]) == (-signal.SIGBUS, "fatal") and last["file"] in truncated
    assert began <= calendar.timegm(time.strptime(last["ts"][:19], "%Y-%m-%dT%H:%M:%S")) <= time.time()
