"""A cluster, and the programs that register and discover services in it."""

import json

import grpc

from harness import support
from harness.client import Ctl, encoded, prefix_end, rpc
from harness.program import Program, python_program

# For instances whose expiry is not under test. No pause of a busy machine lasts that long.
LONG_TTL_S = 120
POLL_S = 0.2  # for conditions that start a process each time
NOT_APPLIED = 7  # quoralctl's exit code when a change is written, but not applied by every instance


def with_stderr(*command):
    """The command, with its standard error redirected to its standard output."""
    return ("sh", "-c", 'exec "$@" 2>&1', "sh", *command)


class World:
    """`members` is a running cluster with ZeroMQ ports. With `python`, test programs use the Python client."""

    def __init__(self, build, members, python=False):
        self.build, self.members, self.python = build, members, python
        self.ctl = Ctl(build.ctl, *members.members)

    def run(self, *command, **environment):
        return Program(*command, **self.members.environment(), **environment)

    def test_program(self, name):
        return python_program(name) if self.python else self.build.test_program(name)

    def service(self, command, *arguments, endpoints=None, **environment):
        """Starts `quoralctl service COMMAND`. Its output includes its standard error."""
        program = self.run(*with_stderr(
            self.build.ctl, "service", command, "--native-endpoints=" + (endpoints or self.members.native),
            "--command-timeout=%ds" % support.PATIENCE_S, *arguments), **environment)
        program.name = "quoralctl service " + command
        return program

    def service_json(self, command, *arguments):
        """The parsed output of a `quoralctl service` command."""
        native = "--native-endpoints=" + self.members.native
        return json.loads(self.ctl("service", command, *arguments, native, "-w", "json"))

    def call(self, method, request):
        """Sends an idempotent request to one member after another until there is a response, and returns its bytes."""
        def attempt():
            for member in self.members.members:
                try:
                    return [self.members.call(member, method, request, timeout=5)]
                except grpc.RpcError as error:
                    if error.code() == grpc.StatusCode.NOT_FOUND:  # a lease that has been revoked already
                        return [b""]
            return None

        return support.wait_until("a member answers " + method, attempt)[0]

    def keys(self, prefix):
        request = rpc.RangeRequest(key=encoded(prefix), range_end=prefix_end(prefix))
        return list(rpc.RangeResponse.FromString(self.call("KV/Range", request)).kvs)

    def wait_for_revocation(self, lease):
        """Renews the lease while it waits, so that an expiry cannot pass for a revocation."""
        def is_revoked():
            answer = self.call("Lease/LeaseKeepAlive", rpc.LeaseKeepAliveRequest(ID=lease))
            return rpc.LeaseKeepAliveResponse.FromString(answer).TTL <= 0

        support.wait_until("the lease is revoked", is_revoked)

    def names(self, prefix):
        """The keys under the prefix, without it."""
        return {kv.key[len(prefix):].decode() for kv in self.keys(prefix)}

    def put(self, key, value):
        self.call("KV/Put", rpc.PutRequest(key=encoded(key), value=encoded(value)))
