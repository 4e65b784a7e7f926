"""Locks and leases of libquoral and of the Python client, behind one interface."""

import ctypes

from harness import support
from security.curve_keys import Bytes, ClientOptions

WAITING, HELD, UNSURE, LOST = range(4)
THEN = 2  # QUORAL_THEN
TTL_S = 3600  # no test waits for an expiry or a periodic check


class LockOptions(ctypes.Structure):
    """The beginning of quoral_lock_options_t."""
    _fields_ = [("size", ctypes.c_size_t), ("ttl_s", ctypes.c_int64), ("value", Bytes), ("on_state", ctypes.c_void_p),
                ("arg", ctypes.c_void_p)]


class C:
    def __init__(self, build, _quoral, endpoints, credentials):
        self.library, self.objects = ctypes.CDLL(build.library), []
        self.library.quoral_error.restype = ctypes.c_char_p
        options = ClientOptions(endpoints.encode(), support.PATIENCE_S * 1000)
        self.client = self.new("client", "new_with_credentials", ctypes.byref(options), credentials.encode(), None)

    def call(self, name, result, *arguments):
        function = getattr(self.library, "quoral_" + name)
        function.restype = result
        return function(*arguments)

    def new(self, kind, function, *arguments):
        handle = ctypes.c_void_p(self.call("%s_%s" % (kind, function), ctypes.c_void_p, *arguments))
        assert handle, self.library.quoral_error()
        self.objects.append((kind, handle))
        return handle

    def is_connected(self):
        return self.call("client_is_connected", ctypes.c_bool, self.client)

    def lock(self, name, value=b""):
        options = LockOptions(ctypes.sizeof(LockOptions), TTL_S, Bytes(value, len(value)))
        return self.new("lock", "new", self.client, name.encode(), ctypes.byref(options))

    def state(self, lock):
        return self.call("lock_state", ctypes.c_int, lock)

    def acquire(self, name, seconds, value=b""):
        """Returns the status code and the error message."""
        code = self.call("lock_acquire", ctypes.c_int, self.lock(name, value), int((seconds or TTL_S) * 1000))
        return code, self.library.quoral_error().decode()

    def guarded_write(self, lock):
        """Builds the transaction now, and returns a function that commits it and returns whether it succeeded."""
        txn = self.new("txn", "new")
        self.call("lock_guard", None, lock, txn)
        self.call("txn_put", None, txn, THEN, Bytes(b"/app/written", 12), Bytes(b"1", 1), None)

        def commit():
            result = ctypes.c_void_p(self.call("commit", ctypes.c_void_p, self.client, txn, 0))
            assert self.call("result_code", ctypes.c_int, result) == 0
            succeeded = self.call("result_succeeded", ctypes.c_bool, result)
            self.call("result_destroy", None, ctypes.byref(result))
            return succeeded
        return commit

    def lease(self):
        """Returns the ID of a new lease, and a function that returns its state."""
        lease = self.new("lease", "new", self.client, ctypes.c_int64(TTL_S), None)
        return (self.call("lease_wait", ctypes.c_int64, lease, support.PATIENCE_S * 1000),
                lambda: self.call("lease_state", ctypes.c_int, lease))

    def close(self):
        for kind, handle in reversed(self.objects):
            self.call(kind + "_destroy", None, ctypes.byref(handle))


class Python:
    def __init__(self, _build, quoral, endpoints, credentials):
        self.quoral = quoral
        self.client = quoral.Client(endpoints, credentials=credentials, timeout=support.PATIENCE_S)

    def is_connected(self):
        return self.client.is_connected

    def lock(self, name):
        return self.client.lock(name, ttl=TTL_S)

    @staticmethod
    def state(lock):
        return lock.state

    def acquire(self, name, seconds, value=b""):
        try:
            with self.client.lock(name, value, ttl=TTL_S, timeout=seconds):
                return 0, ""
        except self.quoral.Error as error:
            return error.code, error.text

    def guarded_write(self, lock):
        guard = lock.guard
        return lambda: self.client.txn([guard], then=[self.quoral.put("/app/written", "1")]).succeeded

    def lease(self):
        lease = self.client.lease(TTL_S)
        return lease.id, lambda: lease.state

    def close(self):
        self.client.close()
