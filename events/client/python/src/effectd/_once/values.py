"""Converts arguments and results to JSON.

pydantic is never imported, so a payload does not depend on whether it is installed.
"""

import dataclasses
import json
from collections.abc import Mapping
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from .._errors import InvalidRequest, InvalidType
from .._request import MAX_DEPTH, copy_json


def argument_to_json(name: str, value: object) -> Any:
    """Return a copy of an argument as JSON, or raise InvalidRequest with the path of the fault."""
    return copy_json(name, _convert(name, value, 0, is_result=False))


def result_to_json(value: object) -> Any:
    """Like `argument_to_json`, but keep time zones, and accept sets and keys of other types."""
    return copy_json("result", _convert("result", value, 0, is_result=True))


def is_model(kind: object) -> bool:
    """Report whether `kind` is a model class of pydantic 2."""
    return isinstance(kind, type) and hasattr(kind, "model_validate_json")


def _convert(path: str, value: Any, depth: int, *, is_result: bool) -> Any:
    def convert(name: object, item: object) -> Any:
        return _convert(f"{path}.{name}", item, depth + 1, is_result=is_result)

    if depth > MAX_DEPTH:
        raise InvalidRequest(path, f"is circular, or nested more than {MAX_DEPTH} levels deep")
    if is_model(type(value)):
        return _dump_model(path, value)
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


def _dump_model(path: str, model: Any) -> Any:
    options = {"by_alias": True, "round_trip": True}
    try:
        return _sort_sets(model.model_dump(mode="json", **options), model.model_dump(**options))
    except (TypeError, ValueError) as error:
        raise InvalidType(path, f"the model cannot be converted to JSON: {error}") from error


def _sort_sets(dumped: Any, original: Any) -> Any:
    """Sort the lists that were sets, because the order of a set differs between processes."""
    match dumped, original:
        case list(), set() | frozenset():
            return sorted(dumped, key=json.dumps)
        case list(), list() | tuple() if len(dumped) == len(original):
            return list(map(_sort_sets, dumped, original))
        case dict(), dict() if len(dumped) == len(original):
            items = map(_sort_sets, dumped.values(), original.values())
            return dict(zip(dumped, items, strict=True))
    return dumped
