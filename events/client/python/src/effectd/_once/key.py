"""Builds a key from a template and a call's arguments (invariant O6)."""

import re
from collections.abc import Collection, Mapping
from datetime import date, datetime
from enum import Enum
from string import Formatter
from uuid import UUID

from .._errors import InvalidRequest, InvalidType

MAX_KEY = 250  # bytes
_FORBIDDEN = re.compile("[\x00-\x1f\x7f-\x9f\ud800-\udfff]")
_EXAMPLE = 'such as "{refund_id}"'


class KeyTemplate:
    """A format string whose fields name parameters, or their attributes and items.

    The value of a single field is not escaped, so other languages easily arrive at the same key.
    """

    def __init__(self, template: str, parameters: Collection[str], has_keywords: bool) -> None:
        if not isinstance(template, str) or not template:
            raise InvalidType("key", f"must be a non-empty string, {_EXAMPLE}")
        if template in parameters:
            raise InvalidRequest("key", f'is the same for every call; write "{{{template}}}"')
        _check_characters("key", template)
        self._literals, self._fields = _parse(template)
        for field in self._fields:
            name = re.split(r"[.\[]", field)[0]
            if not name.isidentifier():
                raise InvalidRequest("key", f"{{{field}}} must name a parameter, {_EXAMPLE}")
            if name not in parameters and not has_keywords:
                known = ", ".join(parameters) or "none"
                raise InvalidRequest("key", f"{name} is not a parameter; the function has {known}")
        marks = "".join(_choose_mark(separator) for separator in self._literals[1:-1])
        self._escapes = {ord(c): _percent_encode(c) for c in marks + "%"} if marks else {}

    def may_overlap(self, other: "KeyTemplate") -> bool:
        """Report whether the texts at both ends allow the two templates to give the same key."""
        if not self._fields and not other._fields:
            return self._literals == other._literals
        starts = zip(self._literals[0], other._literals[0], strict=False)
        ends = zip(self._literals[-1][::-1], other._literals[-1][::-1], strict=False)
        return all(mine == theirs for mine, theirs in (*starts, *ends))

    def fill(self, arguments: Mapping[str, object]) -> str:
        """Return the key, or raise InvalidRequest with the name of the offending parameter."""
        key = self._literals[0]
        for field, literal in zip(self._fields, self._literals[1:], strict=True):
            try:
                value, _ = Formatter().get_field(field, (), arguments)
            except (AttributeError, LookupError, TypeError, ValueError) as error:
                raise InvalidRequest(field, f"cannot be read for the key: {error!r}") from error
            key += _format(field, value).translate(self._escapes) + literal
        if len(key.encode()) > MAX_KEY:
            fields = ", ".join(self._fields) or "key"
            raise InvalidRequest(fields, f"the key is longer than {MAX_KEY} bytes; use a short ID")
        return key


def _parse(template: str) -> tuple[list[str], list[str]]:
    """Return the texts before, between and after the fields, and the fields."""
    try:
        parts = list(Formatter().parse(template))
    except ValueError as error:
        raise InvalidRequest("key", f"must be a template, {_EXAMPLE}: {error}") from None
    literals, fields = [""], []
    for literal, field, spec, conversion in parts:
        literals[-1] += literal
        if spec or conversion:
            raise InvalidRequest(
                "key", f"a format could give two values of {field} one key; write {{{field}}}"
            )
        if field is not None:
            fields.append(field)
            literals.append("")
    return literals, fields


def _choose_mark(separator: str) -> str:
    """Return a character of `separator` that escaping can keep out of values, ideally a symbol."""
    candidates = [c for c in separator if c not in "%0123456789ABCDEF"]
    if not candidates:
        raise InvalidRequest("key", 'needs a separator such as "/" between its fields')
    return min(candidates, key=str.isalnum)


def _percent_encode(character: str) -> str:
    return "".join(f"%{byte:02X}" for byte in character.encode())


def _format(field: str, value: object) -> str:
    if isinstance(value, Enum) and isinstance(value, str | int):
        value = value.value  # the text of such an enum depends on the version of Python
    match value:
        case bool() | datetime():
            pass
        case "":
            raise InvalidRequest(field, "is part of the key, so it must not be empty")
        case str():
            _check_characters(field, value)
            return str.__str__(value)
        case int():
            return str(int(value))
        case UUID():
            return str(value)
        case date():
            return value.isoformat()
    raise InvalidType(
        field,
        "is part of the key, so it must be a string, an integer, a UUID or a date, "
        f"not {type(value).__name__}",
    )


def _check_characters(field: str, text: str) -> None:
    if _FORBIDDEN.search(text):
        raise InvalidRequest(field, "a key must not contain control characters or lone surrogates")
