"""Finds the evidence in a function's value that the action is not done (invariant O11)."""

import dataclasses
import inspect
from collections import deque
from collections.abc import AsyncGenerator, Generator, Iterator
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, NamedTuple

from .evidence import package_of

_LAZY = (Generator, AsyncGenerator, Future, map, filter)
_COLLECTIONS = (dict, list, tuple, set, frozenset, deque)
_STATUS_NAMES = ("status_code", "status", "code")


class Failure(NamedTuple):
    description: str  # completes "the function ..."
    response: object = None


def find_pending(value: object) -> list[object]:
    """Return the parts of `value` that may have yet to run, such as the coroutines in a list."""
    return [part for part in _walk(value) if inspect.isawaitable(part) or isinstance(part, _LAZY)]


def find_failure(value: object, replacing_redirect: int = 0) -> Failure | None:
    """Return None if `value` counts as a success. `replacing_redirect` is that of the scope."""
    responses = []
    for part in _walk(value):
        if _is_refused_recipients(part):
            return Failure("returned a mail that some of its recipients have refused", part)
        # An instance may lead to a client's earlier responses, so only its own fields count.
        for candidate in [part] if _read_status(part) else _read_fields(part):
            if status := _read_status(candidate):
                if not 200 <= status < 300:
                    return Failure(f"returned an HTTP response with status {status}", candidate)
                responses.append(candidate)
    # Some services act and then answer 302, so a function that has read the next page may know.
    if replacing_redirect == 301 or (replacing_redirect and responses):
        return Failure(
            f"had its request redirected with status {replacing_redirect}, and did not send it "
            "to the new address",
            responses[0] if responses else None,
        )
    return None


def _walk(value: object) -> Iterator[object]:
    seen = set()
    parts: list[Any] = [value]
    for part in parts:
        if id(part) in seen:
            continue
        seen.add(id(part))
        yield part
        if isinstance(part, dict):
            parts.extend((*part, *part.values()))
        elif isinstance(part, _COLLECTIONS):
            parts.extend(part)
        elif dataclasses.is_dataclass(type(part)):
            parts.extend(getattr(part, field.name, None) for field in dataclasses.fields(part))


def _read_fields(value: object) -> list[object]:
    with suppress(Exception):  # most values have no `__dict__`
        return list(object.__getattribute__(value, "__dict__").values())
    return []


def _read_status(value: object) -> int:
    """Return 0 unless `value` has the class name, the headers and the status of a response."""
    kind = type(value)
    if not any(base.__name__.endswith(("Response", "addinfourl")) for base in kind.__mro__):
        return 0
    with suppress(Exception):  # a property of the application's class can raise
        if package_of(kind) != "httplib2" and getattr(value, "headers", None) is None:
            return 0
        for name in _STATUS_NAMES:
            status = getattr(value, name, None)
            if isinstance(status, int) and 100 <= status < 600:
                return int(status)
    return 0


def _is_refused_recipients(value: object) -> bool:
    """Recognize the value of smtplib's `sendmail`, which raises only if all of them refuse."""
    return type(value) is dict and bool(value) and all(map(_is_smtp_refusal, value.values()))


def _is_smtp_refusal(reply: object) -> bool:
    if type(reply) is not tuple or [type(item) for item in reply] != [int, bytes]:
        return False
    return reply[0] in range(400, 600)
