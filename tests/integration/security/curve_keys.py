"""CURVE key pairs for tests, and the ctypes declarations that pass them to libquoral."""

import ctypes
import os
import subprocess

import zmq.auth


class Keys:
    """Key pairs from quoralctl keygen, and a directory of allowed public keys."""

    def __init__(self, ctl, directory):
        self.ctl, self.own, self.allowed = ctl, os.path.join(directory, "own"), os.path.join(directory, "allowed")
        os.makedirs(self.own)
        os.makedirs(self.allowed)

    def make(self, name, peer_url=None, allow=True):
        path = os.path.join(self.own, name)
        subprocess.run([self.ctl, "keygen", path] + (["--peer-urls=" + peer_url] if peer_url else []),
                       check=True, stdout=subprocess.DEVNULL)
        assert os.stat(path + "_secret").st_mode & 0o777 == 0o600
        if allow:
            self.allow(name)
        return path

    def allow(self, name):
        with open(os.path.join(self.own, name), "rb") as f:
            self.write(name, f.read())

    def write(self, name, content):
        """Writes the file atomically, because members may scan the directory at any moment."""
        new = os.path.join(self.allowed, ".new")
        with open(new, "wb") as f:
            f.write(content)
        os.rename(new, os.path.join(self.allowed, name))

    def revoke(self, name):
        os.unlink(os.path.join(self.allowed, name))

    def flags(self, name, side="peer"):
        return ["--%s-curve-secret-key=%s_secret" % (side, os.path.join(self.own, name)),
                "--%s-curve-allowed-keys=%s" % (side, self.allowed)]

    def pair(self, name):
        """(public, secret), as pyzmq reads the files."""
        return zmq.auth.load_certificate(os.path.join(self.own, name + "_secret"))

    def public(self, name):
        return zmq.auth.load_certificate(os.path.join(self.own, name))[0]


class Bytes(ctypes.Structure):
    """quoral_bytes_t"""
    _fields_ = [("data", ctypes.c_char_p), ("size", ctypes.c_size_t)]


class ClientOptions(ctypes.Structure):
    """quoral_client_options_t"""
    _fields_ = [("endpoints", ctypes.c_char_p), ("timeout_ms", ctypes.c_uint32), ("dial_timeout_ms", ctypes.c_uint32),
                ("heartbeat_ms", ctypes.c_uint32), ("server_key", ctypes.c_char_p), ("public_key", ctypes.c_char_p),
                ("secret_key", ctypes.c_char_p), ("on_log", ctypes.c_void_p), ("log_arg", ctypes.c_void_p)]
