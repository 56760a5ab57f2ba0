"""Reads EFFECTD_NODE_WAIT, which has the syntax of the command line's durations."""

import os
import re

from .._errors import InvalidRequest

_VARIABLE = "EFFECTD_NODE_WAIT"
_SECONDS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "h": 3600}
_PART = rf"([0-9]+\.?[0-9]*|\.[0-9]+)({'|'.join(_SECONDS)})"


def read_node_wait() -> float | None:
    """Return a positive number of seconds, or None if the variable is not set."""
    text = os.environ.get(_VARIABLE)
    if not text:
        return None
    if not re.fullmatch(f"0|({_PART})+", text):
        raise InvalidRequest(_VARIABLE, "must be a duration such as 0, 500ms, 2s or 1m30s")
    return max(sum(float(n) * _SECONDS[unit] for n, unit in re.findall(_PART, text)), 1e-9)
