"""Gives a test a ledger of its own. Under pytest, the fixture `effectd_node` does the same."""

import json
import os
import queue
import shutil
import subprocess
import sysconfig
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO

__all__ = ["TemporaryNode", "node"]

_PATIENCE = 120  # seconds for the node to start or to stop


@dataclass(frozen=True)
class TemporaryNode:
    """A running node with an empty ledger."""

    api_url: str
    token: str = field(repr=False)
    data: Path
    """The data directory, for the `--data` flag of an operator's commands."""

    @property
    def environment(self) -> dict[str, str | None]:
        """The variables that select this node. Those with the value None must be unset."""
        return {
            "EFFECTD_URL": self.api_url,
            "EFFECTD_TOKEN": self.token,
            "EFFECTD_DATA": None,
            "EFFECTD_TASK": None,
        }


@contextmanager
def node() -> Iterator[TemporaryNode]:
    """Run a node with an empty ledger, which `once`, `Client()` and child processes all use.

    With unittest or Django, call `self.enterContext(effectd.testing.node())` in `setUp`. Raises
    RuntimeError if the `effectd` command is missing or does not start.
    """
    with _run_node() as temporary:
        before = {name: os.environ.get(name) for name in temporary.environment}
        try:
            _set_environment(temporary.environment)
            yield temporary
        finally:
            _set_environment(before)


def _set_environment(values: Mapping[str, str | None]) -> None:
    for name, value in values.items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value


@contextmanager
def _run_node() -> Iterator[TemporaryNode]:
    command = [_find_binary(), "dev", "--temporary", "--json"]
    # The developer's settings are meant for another node.
    env = {name: value for name, value in os.environ.items() if not name.startswith("EFFECTD_")}
    process = subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
    try:
        yield _wait_until_ready(process)
    finally:
        process.terminate()
        try:
            process.wait(_PATIENCE)
        finally:
            process.kill()


def _find_binary() -> str:
    # The virtual environment need not be activated.
    binary = shutil.which("effectd", path=sysconfig.get_path("scripts")) or shutil.which("effectd")
    if binary is None:
        raise RuntimeError(
            "the effectd command is not in the PATH; add it, or install a wheel that contains it"
        )
    return binary


def _wait_until_ready(process: subprocess.Popen[bytes]) -> TemporaryNode:
    first: queue.Queue[bytes] = queue.Queue()

    def read(output: IO[bytes]) -> None:
        with output:
            first.put(output.readline())
            for _ in output:  # a full pipe would block the node
                pass

    threading.Thread(target=read, args=(process.stdout,), daemon=True).start()
    line = b""
    try:
        line = first.get(timeout=_PATIENCE)
        ready = json.loads(line)
        return TemporaryNode(ready["api_url"], ready["token"], Path(ready["data"]))
    except (queue.Empty, ValueError, KeyError):
        problem = line.decode(errors="replace") or "see its standard error"
    raise RuntimeError(f"`effectd dev --temporary` did not start: {problem}")
