"""What can go wrong."""

from __future__ import annotations

import enum


class Code(enum.IntEnum):
    """As gRPC has them."""

    OK = 0
    CANCELLED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    ALREADY_EXISTS = 6
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    ABORTED = 10
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    DATA_LOSS = 15
    UNAUTHENTICATED = 16

    @classmethod
    def of(cls, number: int) -> Code:
        return cls(number) if 0 <= number <= 16 else cls.UNKNOWN


class Error(Exception):
    """A call that failed. Texts that begin with "quoral:" are the library's, others the server's.

    With `may_have_happened` the store may have been changed all the same: the connection broke, or time ran out, before
    the answer came. Writes are never sent twice.
    """

    def __init__(self, code: Code, text: str, may_have_happened: bool = False):
        super().__init__(code, text, may_have_happened)
        self.code = code
        self.text = text
        self.may_have_happened = may_have_happened

    def __str__(self) -> str:
        return self.text
