"""Clients for tests that are not about a particular client: the etcd API over gRPC, and a command-line tool."""

import subprocess

from google.protobuf import symbol_database

from harness import resources, support

rpc, _ = support.load_messages()


def encoded(text):
    return text.encode() if isinstance(text, str) else text


def prefix_end(prefix):
    stem = encoded(prefix).rstrip(b"\xff")
    return stem[:-1] + bytes([stem[-1] + 1]) if stem else b"\0"


class Client:
    """Calls one member. A call waits while the member is starting, and raises grpc.RpcError if it fails."""

    def __init__(self, member, calls=None):
        self.calls = calls or support.Calls(member.target)
        self.token = None
        resources.defer(self.calls.close)

    def call(self, method, request, timeout=support.PATIENCE_S):
        """Returns the parsed response. `method` is given as in "KV/Put"."""
        name = request.DESCRIPTOR.full_name.removesuffix("Request") + "Response"
        response = symbol_database.Default().GetSymbol(name)
        package = request.DESCRIPTOR.file.package
        return response.FromString(self.calls.unary(package + "." + method)(
            request.SerializeToString(), timeout=timeout, wait_for_ready=True,
            metadata=[("token", self.token)] if self.token else None))

    def put(self, key, value=b"v", **fields):
        """Returns the new revision."""
        return self.call("KV/Put", rpc.PutRequest(key=encoded(key), value=encoded(value), **fields)).header.revision

    def range(self, key, prefix=False, **fields):
        end = {"range_end": prefix_end(key)} if prefix else {}
        return self.call("KV/Range", rpc.RangeRequest(key=encoded(key) or b"\0", **end, **fields))

    def get(self, key, **fields):
        """Returns the value, or None if the key does not exist."""
        kvs = self.range(key, **fields).kvs
        return kvs[0].value if kvs else None

    def delete(self, key, prefix=False, **fields):
        end = {"range_end": prefix_end(key)} if prefix else {}
        return self.call("KV/DeleteRange", rpc.DeleteRangeRequest(key=encoded(key) or b"\0", **end, **fields))

    def grant(self, ttl, **fields):
        """Returns the id of a new lease."""
        return self.call("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=ttl, **fields)).ID

    def compact(self, revision, **fields):
        self.call("KV/Compact", rpc.CompactionRequest(revision=revision, **fields))

    def status(self):
        return self.call("Maintenance/Status", rpc.StatusRequest())


class Ctl:
    """quoralctl or etcdctl, with the endpoints of these members."""

    def __init__(self, program, *members, flags=()):
        self.command = [program, "--endpoints=" + ",".join(member.url for member in members),
                        "--dial-timeout=%ds" % support.PATIENCE_S, "--command-timeout=%ds" % support.PATIENCE_S, *flags]

    def run(self, *words, stdin=""):
        """Returns the CompletedProcess, with text in stdout and stderr."""
        return subprocess.run([*self.command, *words], input=stdin, capture_output=True, text=True, check=False)

    def __call__(self, *words, stdin=""):
        """Returns the output of a command that must succeed."""
        done = self.run(*words, stdin=stdin)
        assert done.returncode == 0, "%s: %s" % (" ".join(words), done.stderr)
        return done.stdout
