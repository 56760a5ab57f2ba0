"""Checks that a released library and this one share their keys, on each of the given nodes.

Usage: share_keys.py RELEASED_SOURCE BINARY...
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

TESTS = Path(__file__).parents[1]
sys.path[:0] = [str(TESTS), str(TESTS.parent / "src")]

from harness import PATIENCE, Project  # noqa: E402

PROGRAM = """
import dataclasses, datetime, decimal, sys, uuid
import effectd

@dataclasses.dataclass
class Line:
    price: decimal.Decimal
    note: str | None = None

@effectd.once("refund", key="{round}/{end}/{user}", nothing_done=KeyError)
def refund(round, end, user, lines, at, largest=2**53 - 1, added=None) -> list[Line]:
    print("ran")
    if end != "returns":
        raise {"refuses": KeyError, "times out": TimeoutError}[end]
    return lines

lines = [Line(decimal.Decimal("14.00"))]
at = datetime.datetime(2026, 3, 1, tzinfo=datetime.timezone.utc)
for end in ("returns", "refuses", "times out"):
    try:
        print(refund(sys.argv[1], end, uuid.UUID(int=7), lines, at) == lines)
    except Exception as error:
        print(type(error).__name__)
"""
FIRST = ["ran", "True", "ran", "KeyError", "ran", "TimeoutError"]
REPEAT = ["True", "ran", "KeyError", "OutcomeUnknown"]


def run(source, project, round):
    env = {**os.environ, "PYTHONPATH": source, "EFFECTD_DATA": project.data}
    command = [sys.executable, "-W", "error", "-c", PROGRAM, round]
    return subprocess.check_output(command, env=env, text=True, timeout=PATIENCE).split()


def main(released, *binaries):
    current = TESTS.parent / "src"
    for binary in binaries:
        with tempfile.TemporaryDirectory() as directory:
            project = Project(binary, Path(directory, "effectd-data"))
            project.start()
            try:
                for round, order in (("a", (released, current)), ("b", (current, released))):
                    got = [run(source, project, round) for source in order]
                    assert got == [FIRST, REPEAT], f"{order} on {binary} printed {got}"
            finally:
                project.kill()


if __name__ == "__main__":
    main(*sys.argv[1:])
