"""Conversion of arguments to request bodies, without loss."""

import json
from collections.abc import Mapping, Sequence
from datetime import datetime, timezone
from typing import Any, TypedDict

from ._errors import InvalidRequest

MAX_NUMBER = 2**53 - 1
MAX_DEPTH = 64
MAX_BODY = 2 * 1024 * 1024 - 64  # the limit of the API, less the members that control waiting


class Options(TypedDict, total=False):
    """The optional members of a request. Every repeat of a step must pass the same values."""

    version: int | None
    """The operation's version. The default is the latest."""
    max_cost: Mapping[str, int] | None
    """The request is refused if the operation's cost bound is higher in any unit."""
    require: Sequence[str] | None
    """Guarantees that the operation must provide, such as "query"."""
    precondition: object
    """A condition that is checked at send time, if the operation supports one."""
    expires_at: datetime | str | None
    """The latest time at which the effect may start."""
    subject: str | None
    """On whose behalf the effect is requested. Policy and approvers can see it."""
    service: str | None
    session: str | None
    process: str | None
    host_binding: str | None


class Amendment(TypedDict, total=False):
    """The changes to a task. Values are absolute, and absent members stay as they are."""

    budgets: Mapping[str, int]
    exposure: Mapping[str, int]
    limits: Sequence[Mapping[str, object]]
    holders: Sequence[str]
    expires_at: datetime | str
    timezone: str


def step_body(run: str, step: str) -> dict[str, Any]:
    """Return the members that identify a step."""
    return {"run_id": _name("run", run), "causal_id": _name("step", step)}


def submit_body(
    task: str, run: str, step: str, operation: str, payload: object, options: Options
) -> dict[str, Any]:
    """Return the body of effect.submit. It shares no mutable value with the arguments (P1)."""
    _check_keywords(options, Options.__optional_keys__)
    body = {
        "task_id": _name("task", task),
        **step_body(run, step),
        "operation": _name("operation", operation),
        "payload": _copy("payload", payload),
        **to_body({name: value for name, value in options.items() if value is not None}),
    }
    if len(encode(body)) > MAX_BODY:
        raise InvalidRequest("payload", "the request exceeds 2 MiB; send a smaller payload")
    return body


def amend_body(task: str, changes: Amendment) -> dict[str, Any]:
    """Return the body of task.amend, without a revision."""
    _check_keywords(changes, Amendment.__optional_keys__)
    return {"task_id": _name("task", task), **to_body(changes)}


def to_body(members: Mapping[str, object]) -> dict[str, Any]:
    """Return a copy of members that JSON represents exactly, or raise InvalidRequest."""
    if not isinstance(members, Mapping):
        raise InvalidRequest("body", f"want a mapping, not {type(members).__name__}")
    return {_key("body", name): _copy(name, value) for name, value in members.items()}


def encode(body: dict[str, Any]) -> bytes:
    """Return the JSON for a body from this module."""
    return json.dumps(body, ensure_ascii=False, separators=(",", ":")).encode()


def _check_keywords(given: Mapping[str, object], known: frozenset[str]) -> None:
    if unknown := sorted(given.keys() - known):
        raise InvalidRequest(unknown[0], f"unknown argument; want {', '.join(sorted(known))}")


def _name(field: str, value: object) -> str:
    if not isinstance(value, str) or not value:
        raise InvalidRequest(field, "want a string that is not empty")
    return _text(field, value)


def _key(field: str, key: object) -> str:
    if not isinstance(key, str):
        raise InvalidRequest(field, f"want keys that are strings, not {type(key).__name__}")
    return _text(field, key)


def _text(field: str, text: str) -> str:
    try:
        text.encode()
    except UnicodeEncodeError:
        raise InvalidRequest(field, "a string contains a lone surrogate") from None
    return text


def _copy(field: str, value: object, depth: int = 0) -> Any:
    match value:
        case None | bool():
            return value
        case str():
            return _text(field, value)
        case int() | float():
            if not -MAX_NUMBER <= value <= MAX_NUMBER:  # also true for NaN
                raise InvalidRequest(
                    field, "want a finite number within ±(2^53-1); send a larger one as a string"
                )
            return value
        case datetime():
            return _format_time(field, value)
        case Mapping() | list() | tuple() if depth == MAX_DEPTH:
            raise InvalidRequest(field, f"it is circular, or nested more than {MAX_DEPTH} deep")
        case Mapping():
            return {_key(field, k): _copy(f"{field}.{k}", v, depth + 1) for k, v in value.items()}
        case list() | tuple():
            return [_copy(f"{field}.{i}", item, depth + 1) for i, item in enumerate(value)]
    raise InvalidRequest(
        field,
        f"{type(value).__name__} cannot be encoded as JSON; "
        "convert it to a dict, a list, a string or a number",
    )


def _format_time(field: str, time: datetime) -> str:
    """Format a time like the other clients, because a repeat must send the same string."""
    if time.utcoffset() is None:
        raise InvalidRequest(field, "the datetime has no time zone; set tzinfo")
    utc = time.astimezone(timezone.utc).replace(tzinfo=None)
    return utc.isoformat(timespec="microseconds").rstrip("0").rstrip(".") + "Z"
