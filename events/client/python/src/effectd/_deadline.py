"""The caller's deadline."""

import math
import threading
from time import monotonic

from ._errors import InvalidRequest

MARGIN = 0.5
"""Seconds reserved before the deadline, so that the ledger's response arrives in time."""


class Deadline:
    def __init__(self, timeout: float | None) -> None:
        if timeout is not None and not timeout > 0:
            raise InvalidRequest("timeout", "want a positive number of seconds, or None")
        self._end = math.inf if timeout is None else monotonic() + timeout

    def left(self) -> float:
        """Return the remaining seconds, limited to a value that locks and sockets accept."""
        return min(max(0.0, self._end - monotonic()), threading.TIMEOUT_MAX / 2)

    def cap(self, wait: float) -> float:
        """Shorten a wait in the ledger so that its response arrives before the deadline."""
        left = self.left()
        return max(0.001, min(wait, left - min(MARGIN, left / 4)))
