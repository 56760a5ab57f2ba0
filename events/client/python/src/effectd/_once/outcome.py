"""Decides what a function's exception or value proves (invariant O2)."""

import dataclasses
import inspect
import re
from collections import deque
from collections.abc import AsyncGenerator, Generator, Iterable
from concurrent.futures import Future
from concurrent.futures import TimeoutError as FutureTimeout
from typing import Any, TypeAlias

import httpx

from .._errors import Declined, InvalidType, NothingDone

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
# Other libraries are not imported, so their classes are recognized by name.
_INTERRUPTED = re.compile(
    "Connection(Reset|Aborted|Closed|Lost)?Error|(Remote|Server)Disconnected|BrokenPipe|SSLEOF"
    "|(^|Read|Write|API)Timeout|^(Read|Write|Protocol|RemoteProtocol)Error"
    "|IncompleteRead|BadStatusLine|ExceptionGroup|NoAnswer|OutcomeUnknown"
)
# These precede the request, even if a timeout or a reset has caused them.
_NOT_CONNECTED = re.compile(
    "(Connect|ClientConnector|NewConnection|NameResolution)Error|(Connect|Pool)Timeout(Error)?"
)
_LAZY = (Generator, AsyncGenerator, Future, map, filter)


def check_nothing_done(given: ErrorTypes) -> tuple[type[Exception], ...]:
    kinds = tuple(given) if isinstance(given, Iterable) else (given,)
    for kind in kinds:
        if not isinstance(kind, type) or not issubclass(kind, Exception):
            raise InvalidType("nothing_done", f"{kind!r} is not a subclass of Exception")
        if _NOT_CONNECTED.fullmatch(kind.__name__):
            continue
        if _INTERRUPTED.search(kind.__name__) or any(issubclass(e, kind) for e in _INCONCLUSIVE):
            raise InvalidType(
                "nothing_done",
                f"{kind.__name__} can be raised after the service has acted; "
                "list only errors that prove that it has not",
            )
    return kinds


def outcome_of(
    error: Exception, nothing_done: tuple[type[Exception], ...], earlier: BaseException | None
) -> str:
    """Return the outcome that `error` proves. `earlier` was being handled before the call."""
    if isinstance(error, Declined):
        return "failed"
    if isinstance(error, NothingDone):
        return "no_effect"
    if not isinstance(error, nothing_done):
        return "unknown"
    # The list may have an SDK's base class, which also covers or wraps lost connections.
    chain: list[BaseException] = [error]
    for link in chain:
        if _NOT_CONNECTED.fullmatch(type(link).__name__):
            continue
        if type(link) not in nothing_done and _is_interruption(link):
            return "unknown"
        for cause in (link.__cause__, link.__context__, *link.args):
            if isinstance(cause, BaseException) and all(cause is not e for e in (earlier, *chain)):
                chain.append(cause)
    return "no_effect"


def _is_interruption(error: BaseException) -> bool:
    if isinstance(error, ConnectionRefusedError):
        return False
    names = (kind.__name__ for kind in type(error).__mro__)
    return any("Timeout" in name or _INTERRUPTED.search(name) for name in names)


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
