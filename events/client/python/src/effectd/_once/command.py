"""Cooperates with `effectd once`, if this process runs inside it (invariant O2)."""

import json
import os
from contextlib import suppress
from pathlib import Path


def tell_enclosing_commands() -> None:
    """Remove each command's marker file, so that no exit code frees its key."""
    with suppress(ValueError, TypeError, AttributeError):  # effectd has not set the variable
        for call in json.loads(os.environ.get("EFFECTD_ONCE_CALLS", "[]")):
            marker = Path(call.get("marker", ""))
            if marker.name.startswith("effectd-once-"):
                with suppress(OSError):  # an earlier call may have removed it
                    marker.unlink()
