"""A cluster with TLS, CURVE and authentication, set up from the output of `quoralutl certificates`."""

import os
import subprocess

import grpc

from harness import cluster
from harness import support
from harness.native_cluster import NativeCluster


class RootCalls(support.Calls):
    """gRPC calls over TLS, with the certificate in a client's directory."""

    def __init__(self, target, credentials):
        def read(name):
            with open(os.path.join(credentials, name), "rb") as file:
                return file.read()

        super().__init__(target)
        self.tls = grpc.ssl_channel_credentials(read("ca.crt"), read("client.key"), read("client.crt"))

    def connect(self):
        options = self.OPTIONS + [("grpc.ssl_target_name_override", "localhost")]
        return grpc.secure_channel(self.target, self.tls, options)


class SecuredCluster(NativeCluster):
    """The test's own calls are made as root. The programs under test run as `app`, who may use only `prefixes`."""

    def __init__(self, binary, directory, size=3, timing=None, prefixes=(), **keywords):
        self.programs = os.path.dirname(binary)
        self.certificates = os.path.join(directory, "certificates")
        self.prefixes = prefixes
        self.issue(*("m%d=127.0.0.1" % i for i in range(size)), "--clients=root,app")
        super().__init__(binary, directory, size, timing, **keywords)

    def issue(self, *arguments):
        subprocess.run([os.path.join(self.programs, "quoralutl"), "certificates", "--dir=" + self.certificates,
                        *arguments], check=True, stdout=subprocess.DEVNULL)

    def credentials(self, name):
        return os.path.join(self.certificates, name)

    def environment(self, user="app"):
        return {"QUORAL_CREDENTIALS": self.credentials(user)}

    def new_server(self, name):
        server = super().new_server(name)
        server.url_scheme = "https"
        own = self.credentials(name)
        for side in ("--", "--peer-"):
            server.extra += [side + "cert-file=%s/member.crt" % own, side + "key-file=%s/member.key" % own,
                             side + "trusted-ca-file=%s/ca.crt" % own, side + "client-cert-auth"]
        server.extra += ["--peer-cert-allowed-hostname=member.quoral",  # client certificates do not have this name
                         "--native-curve-secret-key=%s/native_secret" % own,
                         "--native-curve-allowed-keys=%s/native-clients.keys" % own]
        return server

    def call(self, member, method, request, timeout=cluster.STEP_S):
        if member.target not in self.channels:
            self.channels[member.target] = RootCalls(member.target, self.credentials("root"))
        return super().call(member, method, request, timeout)

    def ctl(self, *words, user="root"):
        """Runs quoralctl and returns its exit code and output."""
        done = subprocess.run([os.path.join(self.programs, "quoralctl"), "--command-timeout=%ds" % support.PATIENCE_S,
                               "--credentials=" + self.credentials(user),
                               "--endpoints=" + ",".join(m.url for m in self.members), *words],
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        return done.returncode, done.stdout

    def administer(self, *words):
        code, output = self.ctl(*words)
        if code != 0:
            support.fail("quoralctl %s: %s" % (" ".join(words), output))

    def start(self):
        super().start().leader()
        self.enable_authentication()
        return self

    def enable_authentication(self):
        self.administer("user", "add", "root", "--no-password")
        self.administer("user", "add", "app", "--no-password")
        self.administer("role", "add", "app")
        for prefix in self.prefixes:
            self.administer("role", "grant-permission", "app", "readwrite", prefix, "--prefix")
        self.administer("user", "grant-role", "app", "app")
        self.administer("auth", "enable")
        if "permission denied" not in self.ctl("get", "/forbidden", user="app")[1]:
            support.fail("app can read outside its prefixes, so authentication is not in effect")
