"""Sends the signs of life of slow calls (invariant O9).

One thread in each process waits for calls to become slow, so a short call starts none. A slow call
gets a thread of its own, so that its signs never wait for another request.
"""

import functools
import math
import os
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from .._deadline import monotonic
from .node import Node

# All durations are in seconds.
INTERVAL = 1.0
SIGN_TIME = 2.0


class Pulse:
    """One call's signs of life. It has no lock, because an interrupt could leave one held."""

    def __init__(self, node: Node, secret: str) -> None:
        self._node = node
        self._body: dict[str, object] = {"claim": secret, "outcome": "running"}
        self._watcher: _Watcher | None = None
        self._is_stopped = False
        self._pid = os.getpid()
        self.due = math.inf

    def start(self, grant: dict[str, Any]) -> None:
        """Send signs once the call is slow, unless `stop` came first."""
        self._body["effect_id"] = grant["effect_id"]
        self.due = monotonic() + grant.get("alive_after_ms", 0) / 1000
        with suppress(RuntimeError):  # no thread can start while the interpreter shuts down
            self._watcher = _get_watcher(os.getpid())
            self._watcher.add(self)

    def stop(self) -> None:
        self._is_stopped = True
        if self._watcher:
            self._watcher.discard(self)

    def run(self) -> None:
        timer = threading.Event()  # tests replace `time.sleep`
        while not self._is_stopped and os.getpid() == self._pid:  # a greenlet survives a fork
            next_at = monotonic() + INTERVAL
            with suppress(Exception):
                self._node.send("effect.finish", self._body, SIGN_TIME)
            timer.wait(next_at - monotonic())


class _Watcher:
    def __init__(self) -> None:
        self._pulses: set[Pulse] = set()
        self._wake_at = math.inf
        # Releasing it wakes the thread. gevent patches locks together with threads, possibly after
        # this module was imported, so the wait never blocks the other greenlets.
        self._wakeup = threading.Lock()
        _start_thread(self._run)

    def add(self, pulse: Pulse) -> None:
        self._pulses.add(pulse)
        if pulse.due < self._wake_at:
            with suppress(RuntimeError):  # a wakeup is already pending
                self._wakeup.release()

    def discard(self, pulse: Pulse) -> None:
        self._pulses.discard(pulse)

    def _run(self) -> None:
        while True:
            self._wake_at = math.inf  # so that a call which this pass misses causes another
            self._wake_at = self._start_due()
            self._wakeup.acquire(timeout=min(max(self._wake_at - monotonic(), 0), 3600))

    def _start_due(self) -> float:
        """Start the signs that are due, and return when the next are."""
        for pulse in self._pulses.copy():
            if pulse.due > monotonic():
                continue
            try:
                _start_thread(pulse.run)
                self.discard(pulse)
            except RuntimeError:  # the process has too many threads
                pulse.due = monotonic() + INTERVAL
        return min((pulse.due for pulse in self._pulses.copy()), default=math.inf)


@functools.cache
def _get_watcher(pid: int) -> _Watcher:
    """A forked child has its own watcher, and sends no signs for the calls of its parent."""
    return _Watcher()


def _start_thread(work: Callable[[], None]) -> None:
    threading.Thread(target=work, name="effectd-alive", daemon=True).start()
