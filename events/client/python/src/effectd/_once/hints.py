"""Resolves annotations, including names that a module imports only for type checkers."""

import ast
import functools
import inspect
import sys
from contextlib import suppress
from typing import Any, get_type_hints


def resolve_hints(
    holder: object, module: dict[str, Any] | None, names: dict[str, Any]
) -> dict[str, Any]:
    """Like `get_type_hints`. `module` has the global names of a function, and is None for a class.

    At the time of a call, the cycles for which an import was deferred no longer matter.
    """
    names = dict(names)
    while True:
        try:
            return get_type_hints(holder, module, names or None)
        except NameError as error:
            if error.name is None or error.name in names:
                raise
            bases = getattr(holder, "__mro__", ())
            modules = [module["__name__"]] if module else [base.__module__ for base in bases]
            found = [value for name in modules for value in _import_deferred(name, error.name)]
            if not found:
                raise
            names[error.name] = found[0]


@functools.cache
def _import_deferred(module_name: str, name: str) -> tuple[object, ...]:
    """Run the module's import of `name` under `if TYPE_CHECKING`, and return the value, if any."""
    with suppress(Exception):  # the source or the imported package may be missing
        module = sys.modules[module_name]
        for block in ast.parse(inspect.getsource(module)).body:
            if not isinstance(block, ast.If) or "TYPE_CHECKING" not in ast.unparse(block.test):
                continue
            scope = {"__name__": module_name, "__package__": module.__package__}
            for statement in ast.walk(block):
                if _imports(statement, name):
                    exec(ast.unparse(statement), scope)
            if name in scope:
                return (scope[name],)
    return ()


def _imports(statement: ast.AST, name: str) -> bool:
    if not isinstance(statement, ast.Import | ast.ImportFrom):
        return False
    return any(name == (alias.asname or alias.name.partition(".")[0]) for alias in statement.names)
