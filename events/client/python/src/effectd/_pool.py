"""Gives each process its own connections and locks (invariant P7).

It compares process IDs, because a server such as uWSGI forks without running Python's hooks.
"""

import os
from collections.abc import Callable
from typing import Generic, TypeVar
from weakref import WeakKeyDictionary

import httpx

from ._http import Misconfigured

Http = TypeVar("Http", httpx.Client, httpx.AsyncClient)
Slots = TypeVar("Slots")

_first_user: WeakKeyDictionary[object, int] = WeakKeyDictionary()


class Pool(Generic[Http, Slots]):
    """An httpx client, and the semaphore that limits its requests."""

    def __init__(
        self, given: Http | None, new_http: Callable[[], Http], new_slots: Callable[[], Slots]
    ) -> None:
        self._is_given, self._is_closed = given is not None, False
        self._create: Callable[[], tuple[Http, Slots]] = lambda: (given or new_http(), new_slots())
        # A parent's entry stays untouched, because closing it could end the parent's TLS sessions.
        self._by_pid: dict[int, tuple[Http, Slots]] = {os.getpid(): self._create()}

    def get(self) -> tuple[Http, Slots]:
        pid = os.getpid()
        return self._by_pid.get(pid) or self._by_pid.setdefault(pid, self._create())

    def check(self, http: Http) -> Misconfigured | None:
        """Return the reason why this process must not send a request with `http`, if any."""
        if self._is_closed or http.is_closed:
            return Misconfigured("the client is closed")
        if _first_user.setdefault(http, os.getpid()) != os.getpid():
            return Misconfigured(
                "http_client was used before this process was forked, so another process shares "
                "its connections; create it after the fork"
            )
        return None

    def release(self) -> Http | None:
        """Return the httpx client that the caller must now close, if any."""
        if self._is_given:
            return None
        self._is_closed = True
        own = self._by_pid.get(os.getpid())
        return own[0] if own else None
