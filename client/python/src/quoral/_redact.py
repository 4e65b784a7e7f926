"""Decides which part of a program's input a message may repeat. base/text/redact.c explains the rules."""

from __future__ import annotations

import re
from typing import Optional

REDACTED = "(not shown: it may be a secret)"
MASK = "***"
PADDING = " \t\r\n\"'"
CONTENT_LEN_MIN = 32
WORD_LEN_MAX = 1024
KEY_MARKS = re.compile("-----BEGIN|PRIVATE KEY|secret-key =|AGE-SECRET-KEY-")
CURVE_KEY = re.compile(r"(?=.*[+^!*?&<>(){}@$#])(?=.*[A-Z])(?!.*://)[0-9a-zA-Z.\-:+=^!/*?&<>()\[\]{}@%$#]{40}")
BASE64 = re.compile(r"[0-9a-zA-Z \t\r\n+/=\-_.]+")
HOST_NAME = re.compile(r"(?!eyJ)[0-9a-zA-Z\-]*(\.[0-9a-zA-Z\-]*){2,}")
SOCKET_SCHEME = re.compile("unixs?:|ipc:", re.IGNORECASE | re.ASCII)


def is_base64(text: str) -> bool:
    return (len(text) >= CONTENT_LEN_MIN and bool(BASE64.fullmatch(text)) and any(map(str.isdigit, text))
            and not HOST_NAME.fullmatch(text)
            and min(sum(map(str.isupper, text)), sum(map(str.islower, text))) * 5 >= len(text))


def is_key(text: str) -> bool:
    return bool(KEY_MARKS.search(text) or CURVE_KEY.fullmatch(text) or is_base64(text)
                or (len(text) > WORD_LEN_MAX and not re.search("[,:]", text)))


def is_content(text: str) -> bool:
    """Guesses whether the text is a key, a token or a file's content, whether plain or encoded."""
    text = text.strip(PADDING)
    is_json = text.startswith("{") and '"' in text and ":" in text
    is_hex = bool(re.fullmatch("[0-9a-fA-F]+", text))
    return is_key(text) or (len(text) >= CONTENT_LEN_MIN and (is_json or is_hex or "\n" in text))


def is_in_socket_path(text: str, at: int) -> bool:
    return bool(SOCKET_SCHEME.search(text, text.rfind(",", 0, at) + 1, at))


def mask_urls(text: str) -> str:
    shown = ""
    for part in re.finditer(r".*?://|.+", text, re.DOTALL):
        start, end = part.span()
        comma = text.rfind(",", start, end) if part[0].endswith("://") else -1
        at = text.rfind("@", start, comma if comma >= 0 and "=" in text[comma:end] else end)
        while at >= 0 and is_in_socket_path(text, at):
            at = text.rfind("@", start, at)
        has_user = at >= 0 and (start > 0 or bool(re.match("[^/@]*:", text)))
        query = text.find("?", start, end) if start else -1
        host = at if has_user else start
        shown += MASK if has_user else ""
        if query >= 0 and not is_in_socket_path(text, query):
            return shown + (text[host:query] + "?" + MASK if query >= host else "")
        shown += text[host:end]
    return shown


def redact(text: str) -> str:
    """Returns REDACTED for content, and otherwise the text with *** for the user information and query of its URLs."""
    return REDACTED if is_content(text) else mask_urls(text)


def check_addresses(text: str) -> Optional[str]:
    """Returns why a list of addresses is invalid, if it may contain a secret."""
    if is_key(text.strip(PADDING)):
        return "expected an address, but got what looks like a key or a file's content"
    return None if mask_urls(text) == text else "an address must not contain a user name, password or query"
