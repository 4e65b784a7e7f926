"""A member that serves clients over TLS, and the flags that go with it."""

from harness import support

LOCAL = "DNS:localhost,IP:127.0.0.1"  # the subject alternative names of a server on loopback


class TlsServer(support.Server):
    """A member whose client URL uses TLS. Its peer URL does not."""

    scheme = "https"

    @property
    def url(self):
        return "%s://%s" % (self.scheme, self.target)


def pair_flags(pair):
    """The server's flags for its certificate and key."""
    return ["--cert-file=" + pair[0], "--key-file=" + pair[1]]


def client_flags(authority, pair=None):
    """The flags of etcdctl and quoralctl for a CA and, optionally, a client certificate."""
    return ["--cacert=" + authority.cert] + (["--cert=" + pair[0], "--key=" + pair[1]] if pair else [])


class PeerTlsServer(support.Server):
    """A member whose peer URL uses TLS. Its client URL does not."""

    @property
    def listen_peer_url(self):
        return "https://%s:%d" % (self.host, self.peer_port)


def peer_flags(pair, trusted=None):
    """The server's flags for its peer certificate and key and, optionally, the file of trusted CAs."""
    flags = ["--peer-cert-file=" + pair[0], "--peer-key-file=" + pair[1]]
    return flags + (["--peer-trusted-ca-file=" + trusted] if trusted else [])
