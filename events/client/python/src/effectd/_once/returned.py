"""Finds the evidence in a function's value that the action is not done (invariant O11)."""

import dataclasses
import inspect
from collections import deque
from collections.abc import AsyncGenerator, Generator, Iterator
from concurrent.futures import Future
from contextlib import suppress
from types import FunctionType, MappingProxyType, MemberDescriptorType, ModuleType
from typing import Any, NamedTuple

from .evidence import package_of
from .scope import Scope

_LAZY = (Generator, AsyncGenerator, Future, map, filter)
_VIEWS: tuple[type[Any], ...] = (type({}.keys()), type({}.values()), type({}.items()))
_COLLECTIONS: tuple[type[Any], ...] = (list, tuple, set, frozenset, deque, *_VIEWS)
_OPAQUE = (type, ModuleType, FunctionType, Scope)  # their attributes lead to the whole program
_STATUS_NAMES = ("status_code", "status", "code")


class Failure(NamedTuple):
    description: str  # completes "the function ..."
    response: object = None
    is_running: bool = False


def find_pending(value: object) -> list[object]:
    """Return the parts of `value` that may have yet to run, such as the coroutines in a list."""
    parts = _walk([value], {})
    return [part for part in parts if inspect.isawaitable(part) or isinstance(part, _LAZY)]


def find_failure(value: object, scope: Scope | None = None) -> Failure | None:
    """Return None if `value` counts as a success. `scope` is that of the function."""
    responses = []
    for part, status in _find_results(value, scope.write_statuses if scope else set()):
        if not status:
            return Failure("returned a mail that some of its recipients have refused", part)
        if not 200 <= status < 300:
            return Failure(f"returned an HTTP response with status {status}", part)
        responses.append(part)
    if not scope:
        return None
    # Some services act and then answer 302, so a function that has read the next page may know.
    if scope.replacing_redirect == 301 or (scope.replacing_redirect and responses):
        return Failure(
            f"had its request redirected with status {scope.replacing_redirect}, and did not send "
            "it to the new address",
            responses[0] if responses else None,
        )
    if scope.awaits_action:
        return Failure("returned without waiting for the response to its request", is_running=True)
    return None


def _find_results(value: object, write_statuses: set[int]) -> Iterator[tuple[object, int]]:
    """Yield each response with its status, and each refused mail with 0.

    An instance inside an instance may be a client that keeps its earlier responses. So there, only
    a status counts with which one of the function's own writes has failed.
    """
    failed = {status for status in write_statuses if status >= 300}
    seen: dict[int, object] = {}
    roots, depth = [value], 0
    while roots:
        fields = []
        for part in _walk(roots, seen):
            if status := _read_status(part):
                if depth < 2 or status in failed:
                    yield part, status
            elif depth < 2 and _is_refused_recipients(part):
                yield part, 0
            elif depth == 0 or failed:
                fields.extend(_read_fields(part))
        roots, depth = fields, depth + 1


def _walk(parts: list[Any], seen: dict[int, object]) -> Iterator[object]:
    """Enter collections and dataclasses. `seen` keeps its values, so that no `id` is reused."""
    for part in parts:
        if id(part) in seen:
            continue
        seen[id(part)] = part
        yield part
        kind = type(part)  # isinstance would evaluate a lazy proxy
        with suppress(Exception):  # another thread can change a collection
            if issubclass(kind, dict | MappingProxyType):
                parts.extend((*part, *part.values()))
            elif issubclass(kind, _COLLECTIONS):
                parts.extend(part)
            elif dataclasses.is_dataclass(kind):
                parts.extend(getattr(part, field.name, None) for field in dataclasses.fields(part))


def _read_fields(value: object) -> list[object]:
    fields: list[object] = []
    if issubclass(type(value), _OPAQUE):
        return fields
    with suppress(Exception):  # most values have no `__dict__`
        fields.extend(object.__getattribute__(value, "__dict__").values())
    slotted = [vars(base) for base in type(value).__mro__ if "__slots__" in vars(base)]
    for member in [member for members in slotted for member in members.values()]:
        if type(member) is MemberDescriptorType:
            with suppress(AttributeError, TypeError):  # it is unset, or another class's
                fields.append(member.__get__(value))
    return fields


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
