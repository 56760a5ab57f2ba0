"""Detects two mistakes after which a call returns a result that is not its own."""

import inspect
import os
import sys
import threading
import warnings
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from .key import KeyTemplate


class _Definition(NamedTuple):
    """Identifies a function's source, also after its module has been reloaded."""

    file: str
    name: str

    def is_in_other_test(self, other: "_Definition") -> bool:
        mine, theirs = (d.name.rpartition(".<locals>.")[0] for d in (self, other))
        return all((mine, theirs)) and mine != theirs and _is_in_test()


_definitions: dict[str, dict[_Definition, KeyTemplate]] = {}


def register_name(name: str, function: Callable[..., Any], key: KeyTemplate) -> str | None:
    """Return a warning if another function has the same name, and may have the same keys."""
    function = inspect.unwrap(function)
    code = getattr(function, "__code__", None)
    title = getattr(function, "__qualname__", type(function).__qualname__)
    if code and title.endswith("<lambda>"):
        title += f" at line {code.co_firstlineno}"
    this = _Definition(code.co_filename if code else "an unknown file", title)
    known = _definitions.setdefault(name, {})
    known[this] = key
    for other, other_key in list(known.items()):
        if other != this and key.may_overlap(other_key) and not this.is_in_other_test(other):
            return (
                f"{this.name} has the same name, {name!r}, as {other.name} in {other.file}, so "
                "only one of them runs for each key; unless they perform the same action, give "
                "each its own name"
            )
    return None


def warn_in_test(directory: Path) -> None:
    """Warn if a test has discovered the project's ledger. A filter can make this an error."""
    if _is_in_test():
        warnings.warn(
            f"effectd.once: this test uses the project's own ledger in {directory}, so the "
            "application will get the results of its mocks; use the pytest fixture effectd_node "
            "or effectd.testing.node(), or set EFFECTD_DATA if you intend this",
            RuntimeWarning,
            stacklevel=4,  # the caller of the protected function
        )


def _is_in_test() -> bool:
    if "PYTEST_CURRENT_TEST" in os.environ:
        return True
    if "unittest" not in sys.modules:
        return False
    # Django's runner uses unittest, and the call may come from another thread than the test's.
    frame = sys._current_frames().get(threading.main_thread().ident or 0)
    while frame:
        if frame.f_globals.get("__name__") in ("unittest.case", "unittest.suite"):
            return True
        frame = frame.f_back
    return False
