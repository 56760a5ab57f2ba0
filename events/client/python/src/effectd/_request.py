"""Converts arguments into request bodies without losing information."""

import json
from collections.abc import Mapping, Sequence
from datetime import datetime, timezone
from typing import Any, TypedDict

from ._errors import InvalidRequest

MAX_NUMBER = 2**53 - 1
MAX_DEPTH = 64
MAX_BODY = 2 * 1024 * 1024  # the API's size limit
WAIT_BYTES = 64  # space for the wait parameters


class Options(TypedDict, total=False):
    """The optional fields of a request. Pass the same values every time you submit the step."""

    version: int | None
    """The operation's version. The default is the latest."""
    max_cost: Mapping[str, int] | None
    """The maximum cost per unit. The request is refused if the operation's cost bound is higher."""
    require: Sequence[str] | None
    """Guarantees that the operation must provide, such as "query"."""
    precondition: object
    """A condition that is checked at send time, if the operation supports one."""
    expires_at: datetime | str | None
    """The latest time at which the effect may start."""
    subject: str | None
    """The party on whose behalf the effect is requested. The policy and approvers can see it."""
    replaces: str | None
    """The effect ID that you were given for the request that this one corrects."""
    service: str | None
    session: str | None
    process: str | None
    host_binding: str | None


class Amendment(TypedDict, total=False):
    """Changes to a task. Each value replaces the current one, and omitted fields are unchanged."""

    budgets: Mapping[str, int]
    exposure: Mapping[str, int]
    limits: Sequence[Mapping[str, object]]
    holders: Sequence[str]
    expires_at: datetime | str
    timezone: str


def step_body(run: str, step: str) -> dict[str, Any]:
    """Return the request fields that identify a step."""
    return {"run_id": _name("run", run), "causal_id": _name("step", step)}


def submit_body(
    task: str, run: str, step: str, operation: str, payload: object, options: Options
) -> dict[str, Any]:
    """Return the body of an effect.submit request.

    The arguments are copied, so modifying them later cannot alter a resent request (invariant P1).
    """
    _check_keywords(options, Options.__optional_keys__)
    body = {
        "task_id": _name("task", task),
        **step_body(run, step),
        "operation": _name("operation", operation),
        "payload": copy_json("payload", payload),
        **to_body({name: value for name, value in options.items() if value is not None}),
    }
    return check_size("payload", body)


def check_size(field: str, body: dict[str, Any]) -> dict[str, Any]:
    """Return `body`, or raise InvalidRequest if it does not fit in one request."""
    if len(encode(body)) + WAIT_BYTES > MAX_BODY:
        raise InvalidRequest(
            field,
            f"the request exceeds the limit of {MAX_BODY} bytes; a payload must also fit in the "
            "ledger's record size limit, which is 65536 bytes by default",
            "record_too_large",
        )
    return body


def amend_body(task: str, changes: Amendment) -> dict[str, Any]:
    """Return the body of a task.amend request, without a revision."""
    _check_keywords(changes, Amendment.__optional_keys__)
    return {"task_id": _name("task", task), **to_body(changes)}


def to_body(members: Mapping[str, object]) -> dict[str, Any]:
    """Return a copy of `members`, or raise InvalidRequest if JSON cannot represent it exactly."""
    if not isinstance(members, Mapping):
        raise InvalidRequest("body", f"must be a mapping, not {type(members).__name__}")
    return {_key("body", name): copy_json(name, value) for name, value in members.items()}


def encode(body: dict[str, Any]) -> bytes:
    """Encode a request body that was built by this module as JSON."""
    return json.dumps(body, ensure_ascii=False, separators=(",", ":")).encode()


def _check_keywords(given: Mapping[str, object], known: frozenset[str]) -> None:
    if unknown := sorted(given.keys() - known):
        raise InvalidRequest(
            unknown[0], f"unknown argument; valid arguments are {', '.join(sorted(known))}"
        )


def _name(field: str, value: object) -> str:
    if not isinstance(value, str) or not value:
        raise InvalidRequest(field, "must be a non-empty string")
    return _text(field, value)


def _key(field: str, key: object) -> str:
    if not isinstance(key, str):
        raise InvalidRequest(field, f"keys must be strings, not {type(key).__name__}")
    return _text(field, key)


def _text(field: str, text: str) -> str:
    try:
        text.encode()
    except UnicodeEncodeError:
        raise InvalidRequest(field, "a string contains a lone surrogate") from None
    return text


def copy_json(field: str, value: object, depth: int = 0) -> Any:
    """Return a copy of `value`, or raise InvalidRequest if JSON cannot represent it exactly."""
    match value:
        case None | bool():
            return value
        case str():
            return _text(field, value)
        case int() | float():
            if not -MAX_NUMBER <= value <= MAX_NUMBER:  # also true for NaN
                raise InvalidRequest(
                    field, "must be a finite number within ±(2^53-1); send larger ones as strings"
                )
            return value
        case datetime():
            return _format_time(field, value)
        case Mapping() | list() | tuple() if depth == MAX_DEPTH:
            raise InvalidRequest(
                field, f"the value is circular or is nested more than {MAX_DEPTH} levels deep"
            )
        case Mapping():
            return {
                _key(field, k): copy_json(f"{field}.{k}", v, depth + 1) for k, v in value.items()
            }
        case list() | tuple():
            return [copy_json(f"{field}.{i}", item, depth + 1) for i, item in enumerate(value)]
    raise InvalidRequest(
        field,
        f"{type(value).__name__} cannot be encoded as JSON; "
        "convert it to a dict, a list, a string or a number",
    )


def _format_time(field: str, time: datetime) -> str:
    """Format a time as the other clients do, since a repeated request must use the same string."""
    if time.utcoffset() is None:
        raise InvalidRequest(field, "the datetime has no time zone; set tzinfo")
    utc = time.astimezone(timezone.utc).replace(tzinfo=None)
    return utc.isoformat(timespec="microseconds").rstrip("0").rstrip(".") + "Z"
