"""The two setups in which the ZeroMQ tests run: open, and with --secret. See the fixture `setup`."""

import os

from harness import native_client, resources, support
from harness.secret_cluster import CredentialCalls, curve_keys


class SecretServer(support.Server):
    """A member of a SecretCluster. Its metrics need no credentials, and its gRPC calls use root's."""

    def __init__(self, *arguments, **keywords):
        super().__init__(*arguments, **keywords)
        self.metrics_url = "http://%s:%d" % (self.host, support.free_ports(1)[0])
        self.extra.append("--listen-metrics-urls=" + self.metrics_url)
        self.credentials = os.path.join(os.path.dirname(self.data_dir), "keys", "root.creds")

    def calls(self):
        return CredentialCalls(self.target, self.credentials)


class Setup:
    """Starts members with ZeroMQ ports. After that, the test's ZeroMQ sockets and client programs use root's keys."""

    def __init__(self, is_secured, new_member, new_cluster):
        self.is_secured, self.new_member, self.new_cluster = is_secured, new_member, new_cluster
        self.keys = None  # for harness.zmtp
        self.secured = None  # the SecretCluster

    def cluster(self, *flags, start=True, **keywords):
        if not self.is_secured:
            return self.new_cluster(*flags, zeromq=True, start=start, **keywords)
        self.secured = self.new_cluster(*flags, secret=True, make=SecretServer, start=start, **keywords)
        self.keys = native_client.default_curve = curve_keys(self.secured.credentials("root"))
        resources.defer(setattr, native_client, "default_curve", None)
        os.environ.update(self.secured.environment())
        return self.secured

    def member(self, *flags, start=True, wrapper=()):
        """`wrapper` is a command that the member runs under."""
        if self.is_secured:
            member = self.cluster(*flags, size=1, timing=[], start=False).members[0]
        else:
            member = self.new_member(*flags, zeromq=True, start=False)
        command = member.command
        member.command = lambda: [*wrapper, *command()]
        return member.start() if start else member
