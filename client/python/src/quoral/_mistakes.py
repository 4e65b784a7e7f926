"""Warns about calls that are probably mistakes, but whose results must not change for existing programs."""

from __future__ import annotations

import functools
import sys

from ._log import logger


def warn(text: str) -> None:
    """Logs `text` once for each line of the program that causes it."""
    frame = sys._getframe()
    while frame.f_back and frame.f_globals.get("__name__", "").rpartition(".")[0] == __name__.rpartition(".")[0]:
        frame = frame.f_back
    log_once(frame.f_code.co_filename, frame.f_lineno, text)


@functools.lru_cache(maxsize=1024)
def log_once(path: str, line: int, text: str) -> None:
    logger.warning("%s:%s: %s", path, line, text)
