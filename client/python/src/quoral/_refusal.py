"""Decides when a request that the library retries will never succeed. No I/O."""

from __future__ import annotations

import math
from typing import Optional

from ._call import DENIED_TEXT, Call
from ._session import Session
from .errors import Code, Error

# RESOURCE_EXHAUSTED is not among them: a full disk or an overload passes, and a standby must outlast it.
FINAL_CODES = (Code.PERMISSION_DENIED, Code.UNAUTHENTICATED, Code.INVALID_ARGUMENT)
TOO_LARGE_TEXTS = ("request is too large", "message larger than max")  # these come with various codes


class Refusal:
    """Why the server refuses a request.

    A refusal is final once it is repeated. A single one may be due to an expired token, or to a concurrent change of
    the users.
    """

    def __init__(self) -> None:
        self.text = ""  # "" unless the last attempt was refused
        self.error: Optional[Error] = None  # set if the last attempt was refused with one of FINAL_CODES
        self.final_at = -math.inf  # when that attempt ended, if the one before it was refused too

    def note(self, call: Call, session: Session, now: float) -> None:
        """Records the outcome of an attempt."""
        self.text = call.refusal
        code = Code.PERMISSION_DENIED if self.text == DENIED_TEXT else call.code
        if call.error and any(text in call.error.text for text in TOO_LARGE_TEXTS):
            self.text, code = call.error.text, Code.INVALID_ARGUMENT
        may_be_final = code in FINAL_CODES and not session.is_history_untried
        self.final_at = now if may_be_final and self.error else -math.inf
        self.error = Error(code, self.text) if may_be_final else None
