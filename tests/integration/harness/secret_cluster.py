"""A cluster that is secured with --secret, from the output of `quoralutl init`."""

import json
import os
import pathlib
import subprocess

import grpc

from harness import cluster, support
from harness.native_cluster import NativeCluster
from harness.secured_cluster import SecuredCluster


def read_credentials(path):
    return json.loads(pathlib.Path(path).read_text(encoding="utf-8"))


def curve_keys(path):
    """Returns ((public, secret), the server's public key) from a credentials file."""
    public, secret, server = (read_credentials(path)["curve_%s_key" % name].encode()
                              for name in ("public", "secret", "server"))
    return (public, secret), server


class CredentialCalls(support.Calls):
    """gRPC calls over TLS, with a credentials file."""

    def __init__(self, target, path):
        super().__init__(target)
        fields = read_credentials(path)
        self.tls = grpc.ssl_channel_credentials(*(fields[name].encode() for name in ("ca", "key", "certificate")))

    def connect(self):
        return grpc.secure_channel(self.target, self.tls, self.OPTIONS)


class SecretCluster(NativeCluster):
    """`secret` is the path of the cluster secret. The test's own calls use root.creds, which has no endpoints."""

    def __init__(self, binary, directory, size=3, timing=None, **keywords):
        self.programs = os.path.dirname(binary)
        self.keys = os.path.join(directory, "keys")
        self.secret = os.path.join(self.keys, "cluster.secret")
        self.init()
        super().__init__(binary, directory, size, timing, **keywords)

    def init(self):
        subprocess.run([os.path.join(self.programs, "quoralutl"), "init", "--dir=" + self.keys], check=True,
                       stdout=subprocess.DEVNULL)

    def credentials(self, user):
        return os.path.join(self.keys, user + ".creds")

    def create(self, user, *rights):
        """Creates credentials with the flags of `quoralctl credentials create`, and returns their path."""
        self.administer("credentials", "create", user, "--output=" + self.credentials(user), *rights)
        return self.credentials(user)

    def environment(self, user="root"):
        return {"QUORAL_CREDENTIALS": self.credentials(user)}

    def new_server(self, name):
        server = super().new_server(name)
        server.url_scheme = "https"
        server.extra.append("--secret=" + self.secret)
        return server

    def call(self, member, method, request, timeout=cluster.STEP_S):
        if member.target not in self.channels:
            self.channels[member.target] = CredentialCalls(member.target, self.credentials("root"))
        return super().call(member, method, request, timeout)

    ctl = SecuredCluster.ctl
    administer = SecuredCluster.administer
