"""Converts arguments and results to JSON.

pydantic is never imported, so a payload does not depend on whether it is installed.
"""

import dataclasses
import functools
import json
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import date, datetime, timezone
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from .._errors import InvalidRequest, InvalidType
from .._request import MAX_DEPTH, MAX_NUMBER, copy_json, encode

# In a result, an object with one of these as its only member stands for another value.
BIG_INTEGER = "$bigint"  # the digits of an integer that the ledger's JSON cannot hold
MODEL_FIELDS = "$fields"  # a model's fields by name, because it does not accept its own aliases


def argument_to_json(name: str, value: object, keep_zones: bool) -> Any:
    """Return a copy of an argument as JSON, or raise InvalidRequest with the path of the fault."""
    data = _convert(name, value, 0, is_result=False, keep_zones=keep_zones)
    return copy_json(name, _spell_integers(data, str))


def describe_largest(payload: dict[str, Any]) -> str:
    size, name = max((len(encode(value)), name) for name, value in payload.items())
    return (
        f"the largest argument is {name}, with {size} bytes; pass an ID instead, or add "
        f'ignore=["{name}"] if repeats need not compare it'
    )


def result_to_json(value: object) -> Any:
    """Like `argument_to_json`, but keep time zones, and accept sets and keys of other types."""
    data = _convert("result", value, 0, is_result=True, keep_zones=True)
    return copy_json("result", _spell_integers(data, lambda n: {BIG_INTEGER: str(n)}))


def restore_integers(data: Any) -> Any:
    """Return a stored result with its large integers as numbers."""
    match data:
        case {"$bigint": str(digits)} if len(data) == 1 and re.fullmatch(r"-?\d{16,}", digits):
            return int(digits)
        case dict():
            return {name: restore_integers(item) for name, item in data.items()}
        case list():
            return list(map(restore_integers, data))
    return data


def load_model(kind: Any, data: Any) -> Any:
    if not isinstance(data, dict) or data.keys() != {MODEL_FIELDS}:
        return kind.model_validate_json(json.dumps(data))
    text = json.dumps(data[MODEL_FIELDS])
    try:
        return kind.model_validate_json(text, by_alias=False, by_name=True)
    except TypeError:  # these options need pydantic 2.11
        return kind.model_validate_json(text)


def _spell_integers(data: Any, spell: Callable[[int], object]) -> Any:
    match data:
        case int() if abs(data) > MAX_NUMBER:
            return spell(int(data))
        case dict():
            return {name: _spell_integers(item, spell) for name, item in data.items()}
        case list():
            return [_spell_integers(item, spell) for item in data]
    return data


def is_model(kind: object) -> bool:
    """Report whether `kind` is a model class of pydantic 2."""
    return isinstance(kind, type) and hasattr(kind, "model_validate_json")


def _convert(path: str, value: Any, depth: int, *, is_result: bool, keep_zones: bool) -> Any:
    def convert(name: object, item: object) -> Any:
        return _convert(
            f"{path}.{name}", item, depth + 1, is_result=is_result, keep_zones=keep_zones
        )

    if depth > MAX_DEPTH:
        raise InvalidRequest(path, f"is circular, or nested more than {MAX_DEPTH} levels deep")
    if is_model(type(value)):
        return (
            _dump_result_model(path, value) if is_result else _dump_model(path, value, keep_zones)
        )
    match value:
        case Enum():
            return convert("value", value.value)
        case None | str() | int() | float():
            return value
        case datetime() if not is_result and value.utcoffset() is not None:
            return value  # copy_json gives each instant one spelling
        case date():
            return value.isoformat()
        case Decimal() if not value.is_finite():
            raise InvalidRequest(path, "must be a finite number")
        case UUID() | Decimal():
            return str(value)
        case Mapping() if is_result:
            return {str(convert(k, k)): convert(k, item) for k, item in value.items()}
        case Mapping():
            return {k: convert(k, item) for k, item in value.items()}
        case list() | tuple():
            return [convert(i, item) for i, item in enumerate(value)]
        case set() | frozenset() if is_result:
            return [convert(i, item) for i, item in enumerate(value)]
    if dataclasses.is_dataclass(type(value)):
        return {f.name: convert(f.name, getattr(value, f.name)) for f in dataclasses.fields(value)}
    remedy = "" if is_result else "; pass an ID instead, or list the parameter in ignore"
    raise InvalidType(path, f"{type(value).__name__} cannot be converted to JSON{remedy}")


def _dump_result_model(path: str, model: Any) -> Any:
    data = _dump_model(path, model)
    with suppress(ValueError):
        if load_model(type(model), data) == model:
            return data
    by_name = _dump_model(path, model, by_alias=False)
    return data if by_name == data else {MODEL_FIELDS: by_name}


def _dump_model(path: str, model: Any, keep_zones: bool = True, by_alias: bool = True) -> Any:
    options = {"by_alias": by_alias, "round_trip": True}
    try:
        dumped = model.model_dump(mode="json", **options)
        return _normalize(dumped, model.model_dump(**options), keep_zones)
    except (TypeError, ValueError) as error:
        raise InvalidType(path, f"the model cannot be converted to JSON: {error}") from error


def _normalize(dumped: Any, original: Any, keep_zones: bool) -> Any:
    """Give equal values one spelling. The order of a set differs between processes."""
    normalize = functools.partial(_normalize, keep_zones=keep_zones)
    match dumped, original:
        case str(), datetime() if not keep_zones and original.utcoffset():
            if dumped == original.isoformat():  # otherwise the model has its own format
                with suppress(OverflowError):
                    return original.astimezone(timezone.utc).isoformat().replace("+00:00", "Z")
        case list(), set() | frozenset():
            times = {item.isoformat(): item for item in original if isinstance(item, datetime)}
            return sorted((normalize(d, times.get(str(d))) for d in dumped), key=json.dumps)
        case list(), list() | tuple() if len(dumped) == len(original):
            return list(map(normalize, dumped, original))
        case dict(), dict() if len(dumped) == len(original):
            items = map(normalize, dumped.values(), original.values())
            return dict(zip(map(normalize, dumped, original), items, strict=True))
    return dumped
