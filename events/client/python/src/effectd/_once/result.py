"""Stores a function's value, and rebuilds it from the return annotation (invariant O5)."""

import copy
import dataclasses
import inspect
import json
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import date
from decimal import Decimal
from enum import Enum
from types import NoneType, SimpleNamespace, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin
from uuid import UUID

from .hints import resolve_hints
from .values import is_model, load_model, restore_integers, result_to_json

MAX_RESULT = 8 * 1024  # bytes
_UNDEFINED = {"$undefined": True}  # stored by a TypeScript function that returns nothing


class ResultType:
    """A return annotation. Resolve it for each call, because it may name a later definition."""

    def __init__(self, function: Callable[..., Any], annotation: object, args: Any) -> None:
        self._self: Any = Any  # the class for which `Self` stands
        if args:
            self._self = args[0] if issubclass(type(args[0]), type) else type(args[0])
        self._names: dict[str, Any] = {}
        self._hint: Any = Any
        if annotation is inspect.Signature.empty:
            return
        function = inspect.unwrap(function)
        # A string annotation can find a local class only in the closure.
        for i, cell in enumerate(getattr(function, "__closure__", None) or ()):
            with suppress(ValueError):  # the variable is not assigned yet
                if isinstance(cell.cell_contents, type):
                    self._names[function.__code__.co_freevars[i]] = cell.cell_contents
        holder = SimpleNamespace(__annotations__={"return": annotation})
        with suppress(Exception):  # JSON values need no annotation
            module = getattr(function, "__globals__", {})
            self._hint = resolve_hints(holder, module, self._names)["return"]

    @property
    def is_none(self) -> bool:
        return self._hint is NoneType

    def dump(self, value: object) -> Any:
        """Return `value` as JSON. Raise an exception if a repeat would not get it back."""
        data = result_to_json(value)
        text = json.dumps(data, ensure_ascii=False, separators=(",", ":"), sort_keys=True)
        if len(text.encode()) > MAX_RESULT:
            raise ValueError("it is larger than 8 KiB")
        rebuilt, kind = self.load(json.loads(text)), type(value)
        # An SDK's subclass of dict is equal to a plain dict, which lacks its attributes.
        is_alike = isinstance(rebuilt, kind) or kind.__module__ in ("builtins", "collections")
        if rebuilt != value or not is_alike:
            raise ValueError(f"the return annotation does not rebuild an equal {kind.__name__}")
        return data

    def load(self, data: Any) -> Any:
        """Rebuild a value. Raise an exception if `data` does not fit the annotation."""
        return self._build(self._hint, None if data == _UNDEFINED else restore_integers(data))

    def _build(self, hint: Any, data: Any) -> Any:
        kind, parameters = get_origin(hint) or hint, get_args(hint)
        if kind in (Union, UnionType):
            for member in parameters:
                with suppress(Exception):
                    return self._build(member, data)
            raise _misfit(hint, data)
        if kind is Annotated:
            return self._build(parameters[0], data)
        if kind is Literal:
            return {restore_integers(result_to_json(choice)): choice for choice in parameters}[data]
        if repr(kind) in ("typing.Self", "typing_extensions.Self"):
            return self._build(self._self, data)
        if kind in (Any, object):
            return data
        if isinstance(kind, type):
            return self._build_class(kind, parameters, data)
        target = getattr(kind, "__supertype__", None) or getattr(kind, "__value__", Any)
        return self._build(target, data)  # a NewType, an alias or a type variable

    def _build_class(self, kind: Any, parameters: tuple[Any, ...], data: Any) -> Any:
        if is_model(kind):
            return load_model(kind, data)
        if issubclass(kind, Enum):
            return kind(data)
        match data:
            case dict():
                return self._build_object(kind, parameters, data)
            case list():
                return self._build_array(kind, parameters, data)
            case str() if issubclass(kind, date):
                return kind.fromisoformat(data)
            case str() if issubclass(kind, UUID | Decimal):
                return kind(data)
            case int() if kind is float:
                return float(data)  # the node stores 1.0 as 1
        if not isinstance(data, kind):
            raise _misfit(kind, data)
        return data

    def _build_object(self, kind: Any, parameters: tuple[Any, ...], data: dict[str, Any]) -> Any:
        if hasattr(kind, "__dataclass_fields__"):
            members = self._build_members(kind, data)
            derived = {f.name: members.pop(f.name) for f in dataclasses.fields(kind) if not f.init}
            instance = kind(**members)
            for name, value in derived.items():
                object.__setattr__(instance, name, value)
            return instance
        if hasattr(kind, "__required_keys__"):  # a TypedDict
            return self._build_members(kind, data)
        if not issubclass(kind, Mapping):
            raise _misfit(kind, data)
        keys, values = parameters if len(parameters) == 2 else (Any, Any)
        return {
            int(k) if keys is int else self._build(keys, k): self._build(values, item)
            for k, item in data.items()
        }

    def _build_array(self, kind: Any, parameters: tuple[Any, ...], data: list[Any]) -> Any:
        if hasattr(kind, "_fields"):  # a named tuple
            return kind(**self._build_members(kind, dict(zip(kind._fields, data, strict=True))))
        if kind is tuple and parameters and ... not in parameters:
            return tuple(self._build(*pair) for pair in zip(parameters, data, strict=True))
        items = [self._build(parameters[0] if parameters else Any, item) for item in data]
        if kind in (tuple, set, frozenset):
            return kind(items)
        if not isinstance(items, kind):
            raise _misfit(kind, data)
        return items

    def _build_members(self, kind: type, data: dict[str, Any]) -> dict[str, Any]:
        hints = resolve_hints(kind, None, self._names)
        inner = copy.copy(self)
        inner._self = kind
        return {name: inner._build(hints.get(name, Any), item) for name, item in data.items()}


def _misfit(hint: object, data: object) -> TypeError:
    name = getattr(hint, "__name__", hint)
    return TypeError(f"{type(data).__name__} does not fit the annotation {name}")
