"""Finds a client's CURVE keys and endpoints: in its arguments, then in the environment, then in its credentials file.

docs/internals/design.md#credentials describes the file. Errors never quote its content.
"""

from __future__ import annotations

import json
import os
import stat
from typing import TYPE_CHECKING, List, NamedTuple, Optional, Union

import zmq
import zmq.auth

from . import _checks, _redact
from ._sockets import Keys
from .errors import Code, Error

if TYPE_CHECKING:
    from ._binding import Key

FILE_BYTES_MAX = 65536
DEFAULT_ENDPOINT = "127.0.0.1:2381"
KEY_FIELDS = ("curve_server_key", "curve_public_key", "curve_secret_key")
NOT_CREDENTIALS = "the file is not a Quoral credentials file or cluster secret"


class Credentials(NamedTuple):
    keys: Optional[Keys]
    endpoints: str = ""  # separated by commas; only a credentials file has them
    user: str = ""
    path: str = ""  # absolute; only of a credentials file


def find(credentials: Union[str, os.PathLike[str], None], *keys: Key) -> Credentials:
    source = "QUORAL_CREDENTIALS: " if credentials is None else ""
    if credentials is None:
        credentials = "" if any(keys) else os.environ.get("QUORAL_CREDENTIALS", "")
    path = _checks.text("credentials", os.fspath(credentials) if isinstance(credentials, os.PathLike) else credentials)
    if not path:
        return Credentials(check_keys(*keys))
    if any(keys):
        raise _checks.refuse("pass either CURVE keys or credentials, not both")
    if _redact.is_content(path) and not os.path.exists(path):
        raise _checks.refuse(source + "expected the path of a credentials file, but got its content or a key")
    if os.path.isdir(path):
        return Credentials(check_keys(*read_keys(path, "native-server", False),
                                      *read_keys(path, "native_secret", True)))
    try:
        # The program may change its directory later. Links stay unresolved, because Kubernetes replaces a file by one.
        return parse(read_file(path))._replace(path=path if os.path.isabs(path) else os.path.join(os.getcwd(), path))
    except OSError as error:
        why = "%s: %s" % (_redact.redact(path), error.strerror)
    except ValueError as error:
        why = "%s: %s" % (path, error)
    # Inside the handlers, even `from None` would keep a __context__, which holds the path or the file's content.
    raise _checks.refuse(source + why)


def default_endpoints(credentials: Credentials) -> str:
    endpoints = os.environ.get("QUORAL_NATIVE_ENDPOINTS") or credentials.endpoints
    if not endpoints:
        raise _checks.refuse("no endpoints were given: pass them, or set QUORAL_NATIVE_ENDPOINTS, or set "
                             "QUORAL_CREDENTIALS to a credentials file")
    return endpoints


def read_file(path: str) -> bytes:
    if not stat.S_ISREG(os.stat(path).st_mode):  # opening a FIFO would block
        raise ValueError("not a regular file")
    with open(path, "rb") as file:
        return file.read(FILE_BYTES_MAX + 1)


def parse(content: bytes) -> Credentials:
    """Raises ValueError unless `content` is a credentials file."""
    text = content.decode(json.detect_encoding(content), errors="replace").strip()
    if not text:
        raise ValueError("the file is empty")
    if len(content) > FILE_BYTES_MAX or not text.startswith("{"):
        raise ValueError(NOT_CREDENTIALS)
    try:
        fields = json.loads(text)
    except (ValueError, RecursionError):
        raise ValueError("the file is cut off or damaged; copy it again") from None
    if "quoral_credentials" not in fields:
        raise ValueError(NOT_CREDENTIALS)
    if fields["quoral_credentials"] != 1:
        raise ValueError("the file's format is unknown to this version; upgrade the quoral package")
    endpoints = fields.get("native_endpoints", [])
    if not isinstance(endpoints, list) or not all(isinstance(endpoint, str) for endpoint in endpoints):
        raise ValueError("native_endpoints must be an array of strings")
    try:
        keys = check_keys(*(fields.get(name, "") for name in KEY_FIELDS))
    except Error:
        keys = None
    if not keys:
        raise ValueError("its CURVE keys are missing or damaged")
    # The default is safe, because the keys fit no other cluster that may be running there.
    return Credentials(keys, ",".join(endpoints) or DEFAULT_ENDPOINT, str(fields.get("user", "")))


def read_keys(directory: str, name: str, is_secret: bool) -> List[str]:
    """Returns the public key in a certificate file, followed by the secret key if `is_secret`."""
    path = os.path.join(directory, name)
    try:
        keys = [key.decode("ascii") for key in zmq.auth.load_certificate(path) if key]
        if len(keys) == 1 + is_secret and all(len(key) == 40 for key in keys):
            return keys
        why = "it must hold a key pair" if is_secret else "it must hold only a public key"
    except (OSError, ValueError, IndexError) as error:
        why = str(error) if os.path.exists(path) else "no such file, or no permission for its directory"
    raise Error(Code.INVALID_ARGUMENT, "quoral: %s: %s (expected a client's directory from `quoralutl certificates` "
                                       "0.7.0 or later)" % (path, why))


def check_keys(server: Key, public: Key, secret: Key) -> Optional[Keys]:
    """Validates CURVE keys. A mismatched key pair would otherwise fail every handshake without an explanation."""
    if not (server or public or secret):
        return None
    given = [key.encode() if isinstance(key, str) and key.isascii() else key
             for key in (server, public, secret)]
    valid = [key for key in given if isinstance(key, bytes) and len(key) == 40 and key.isascii()]
    if len(valid) < len(given):
        raise _checks.refuse("CURVE needs server_key, public_key and secret_key of 40 characters, as strings or bytes")
    keys = Keys(*valid)
    try:
        zmq.curve_public(keys.server)  # checks its encoding
        is_pair = zmq.curve_public(keys.secret) == keys.public
    except (zmq.ZMQError, ValueError) as error:
        raise Error(Code.INVALID_ARGUMENT, "quoral: the CURVE keys cannot be used: %s" % error) from None
    if not is_pair:
        raise Error(Code.INVALID_ARGUMENT, "quoral: the CURVE public key does not belong to the secret key")
    return keys
