"""A protected function with its options, which are checked when it is decorated."""

import inspect
import logging
import os
import re
import sys
import warnings
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from .._errors import InvalidRequest, InvalidType
from .._request import check_size
from .key import KeyTemplate
from .misuse import register_name
from .outcome import ErrorRules, ErrorTypes
from .values import argument_to_json, describe_largest


class Function:
    def __init__(
        self,
        run: Callable[..., Any],
        *,
        name: str,
        key: str,
        task: str | None,
        wait: float | None,
        check: Callable[..., Any] | None,
        nothing_done: ErrorTypes,
        declined: ErrorTypes,
        ignore: str | Iterable[str],
    ) -> None:
        _check_callables(run, check)
        _check_options(name, task, wait)
        self.run, self.name, self.wait, self.check, self._task = run, name, wait, check, task
        self.signature = _read_signature(run)
        parameters = self.signature.parameters
        has_keywords = any(p.kind is p.VAR_KEYWORD for p in parameters.values())
        self._key = KeyTemplate(key, parameters, has_keywords)
        self.rules = ErrorRules(nothing_done, declined)
        self._ignored = _read_ignore(ignore)
        unknown = self._ignored - parameters.keys()
        if unknown and not has_keywords:
            raise InvalidRequest("ignore", f"{min(unknown)} is not a parameter of the function")
        self._ignored |= {"self", "cls"}.intersection(list(parameters)[:1])
        if problem := register_name(name, run, self._key):
            self.warn(f"effectd.once: {problem}")

    def build_request(
        self, args: tuple[Any, ...], kwargs: Mapping[str, Any], keep_zones: bool = False
    ) -> dict[str, Any]:
        """Return the body of effect.begin, with copies of the arguments and without a secret."""
        bound = self.signature.bind(*args, **kwargs)
        bound.apply_defaults()
        named, ignored = dict(bound.arguments), set(self._ignored)
        for name, parameter in self.signature.parameters.items():
            if parameter.kind is parameter.VAR_POSITIONAL and not named[name]:
                ignored.add(name)
            if parameter.kind is parameter.VAR_KEYWORD:
                keywords = named.pop(name)
                if twice := keywords.keys() & named.keys():
                    raise InvalidRequest(min(twice), "names two arguments; rename the parameter")
                named.update(keywords)
                ignored.update(keywords if name in ignored else ())
        body: dict[str, Any] = {
            "operation": self.name,
            "key": self._key.fill(named),
            "payload": {
                name: argument_to_json(name, value, keep_zones)
                for name, value in named.items()
                if value is not None and name not in ignored
            },
            "task_id": self._task or os.environ.get("EFFECTD_TASK") or "default",
        }
        try:
            return check_size("payload", body)
        except InvalidRequest as error:
            message = f"{error.message}; {describe_largest(body['payload'])}"
            raise InvalidRequest(error.field, message, error.code) from None

    def warn(self, message: str) -> None:
        """Warn at the function's definition, without ever raising (invariant O3)."""
        code = getattr(inspect.unwrap(self.run), "__code__", None)
        file, line = (code.co_filename, code.co_firstlineno) if code else ("effectd", 0)
        try:
            warnings.warn_explicit(message, RuntimeWarning, file, line, module="effectd")
        except RuntimeWarning:  # a filter turns warnings into errors
            logging.getLogger("effectd").warning(message)


def is_async(function: object) -> bool:
    return any(map(inspect.iscoroutinefunction, (function, type(function).__call__)))


def _read_signature(function: Callable[..., Any]) -> inspect.Signature:
    if sys.version_info >= (3, 14):  # an annotation may name a class that is not defined yet
        from annotationlib import Format

        return inspect.signature(function, annotation_format=Format.FORWARDREF)
    return inspect.signature(function)


def _check_callables(run: Callable[..., Any], check: object) -> None:
    for layer in (run, inspect.unwrap(run)):
        if inspect.isgeneratorfunction(layer) or inspect.isasyncgenfunction(layer):
            raise InvalidType(
                getattr(run, "__name__", "function"),
                "a generator returns before it has run; protect the call inside it instead",
            )
    if check is not None and not callable(check):
        raise InvalidType("check", "must be a function that returns Found(value), NotFound or None")
    if is_async(check) and not is_async(run):
        raise InvalidType("check", "can be async only if the protected function is async")


def _read_ignore(ignore: object) -> set[str]:
    names = [ignore] if isinstance(ignore, str) or not isinstance(ignore, Iterable) else [*ignore]
    if not all(isinstance(name, str) for name in names):
        raise InvalidType("ignore", "must be the name of a parameter, or a list of names")
    return set(map(str, names))


def _check_options(name: object, task: object, wait: object) -> None:
    if not isinstance(name, str) or not re.fullmatch(r"[a-z0-9_-]{1,64}", name):
        raise InvalidRequest("name", 'must have 1 to 64 of the characters a-z, 0-9, "-" and "_"')
    if not isinstance(task, str | None) or task == "":
        raise InvalidRequest("task", "must be a non-empty string, or None")
    is_duration = isinstance(wait, int | float) and wait >= 0
    if wait is not None and not is_duration:
        raise InvalidRequest("wait", "must be zero or more seconds, or None")
