"""Decides what a function's exception or value proves (invariant O2)."""

import dataclasses
import inspect
from collections import deque
from collections.abc import AsyncGenerator, Generator, Iterable
from concurrent.futures import Future
from concurrent.futures import TimeoutError as FutureTimeout
from typing import Any, TypeAlias

import httpx

from .._errors import Declined, InvalidType, NothingDone
from .evidence import INTERRUPTED, NOT_CONNECTED, Evidence

ErrorTypes: TypeAlias = type[Exception] | Iterable[type[Exception]]

# These can be raised after the service has received the request.
_INCONCLUSIVE = (
    ConnectionResetError,
    TimeoutError,
    FutureTimeout,
    httpx.ReadError,
    httpx.ReadTimeout,
    httpx.RemoteProtocolError,
)
_NOT_FINAL = {401, 403, 429}  # the service has not considered the action
_LAZY = (Generator, AsyncGenerator, Future, map, filter)


class ErrorRules:
    """The exception classes that the options `nothing_done` and `declined` list."""

    def __init__(self, nothing_done: ErrorTypes, declined: ErrorTypes) -> None:
        self._nothing_done = _check_classes("nothing_done", nothing_done)
        self._declined = _check_classes("declined", declined)

    def judge(self, error: Exception, evidence: Evidence) -> str:
        """Return the outcome that `error` proves."""
        if isinstance(error, Declined):
            return "failed"
        if isinstance(error, NothingDone):
            return "no_effect"
        # A listed class may also cover, or wrap, a timeout or a server's error.
        if evidence.may_have_acted:
            return "unknown"
        if type(error) in self._declined and not evidence.statuses & _NOT_FINAL:
            return "failed"
        return "no_effect" if isinstance(error, self._nothing_done) else "unknown"


def _check_classes(option: str, given: ErrorTypes) -> tuple[type[Exception], ...]:
    kinds = tuple(given) if isinstance(given, Iterable) else (given,)
    for kind in kinds:
        if not isinstance(kind, type) or not issubclass(kind, Exception):
            raise InvalidType(option, f"{kind!r} is not a subclass of Exception")
        if NOT_CONNECTED.fullmatch(kind.__name__):
            continue
        if INTERRUPTED.search(kind.__name__) or any(issubclass(e, kind) for e in _INCONCLUSIVE):
            raise InvalidType(
                option,
                f"{kind.__name__} can be raised after the service has acted; "
                "list only errors that prove that it has not",
            )
    return kinds


def find_pending(value: object) -> list[object]:
    """Return the parts of `value` that may have yet to run, such as the coroutines in a list."""
    pending: list[object] = []
    seen = set()
    parts: list[Any] = [value]
    for part in parts:
        if id(part) in seen:
            continue
        seen.add(id(part))
        if inspect.isawaitable(part) or isinstance(part, _LAZY):
            pending.append(part)
        elif isinstance(part, dict):
            parts.extend((*part, *part.values()))
        elif isinstance(part, list | tuple | set | frozenset | deque):
            parts.extend(part)
        elif dataclasses.is_dataclass(type(part)):
            parts.extend(getattr(part, field.name, None) for field in dataclasses.fields(part))
    return pending
