"""Tracks how much time remains before the caller's timeout expires."""

import functools
import math
import threading
import time

from ._errors import InvalidRequest

MARGIN = 0.5
"""The number of seconds set aside before the deadline for the ledger's response to arrive."""

# freezegun stops `time.monotonic`, also where a module has imported it, but neither of these.
if hasattr(time, "clock_gettime"):
    monotonic = functools.partial(time.clock_gettime, time.CLOCK_MONOTONIC)
else:
    monotonic = functools.partial(time.monotonic)


class Deadline:
    def __init__(self, timeout: float | None) -> None:
        if timeout is not None and not timeout > 0:
            raise InvalidRequest("timeout", "must be a positive number of seconds, or None")
        self._end = math.inf if timeout is None else monotonic() + timeout

    def left(self) -> float:
        """Return the seconds remaining, capped at a timeout that locks and sockets accept."""
        return min(max(0.0, self._end - monotonic()), threading.TIMEOUT_MAX / 2)

    def cap(self, wait: float) -> float:
        """Limit a server-side wait so that the ledger's response arrives before the deadline."""
        left = self.left()
        return max(0.001, min(wait, left - min(MARGIN, left / 4)))
