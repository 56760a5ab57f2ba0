"""The pytest fixture `effectd_node`. pytest loads this module if the package is installed."""

import json
import os
import shutil
import subprocess
import sysconfig
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import IO

import pytest

__all__ = ["TemporaryNode", "effectd_node"]

_PATIENCE = 120  # seconds for the node to start or to stop


@dataclass(frozen=True)
class TemporaryNode:
    """A running node with an empty ledger."""

    api_url: str
    token: str = field(repr=False)
    data: Path
    """The data directory, for the `--data` flag of an operator's commands."""


@pytest.fixture
def effectd_node(monkeypatch: pytest.MonkeyPatch) -> Iterator[TemporaryNode]:
    """Give the test a ledger of its own, which `once`, `Client()` and child processes all use."""
    for name in ("URL", "TOKEN", "DATA", "TASK"):
        monkeypatch.delenv(f"EFFECTD_{name}", raising=False)
    command = [_find_binary(), "dev", "--temporary", "--json"]
    # The developer's settings are meant for another node.
    env = {name: value for name, value in os.environ.items() if not name.startswith("EFFECTD_")}
    process = subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
    try:
        node = _wait_until_ready(process)
        monkeypatch.setenv("EFFECTD_URL", node.api_url)
        monkeypatch.setenv("EFFECTD_TOKEN", node.token)
        yield node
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
        pytest.fail(
            "effectd_node: the effectd command is not in the PATH; add it, or install a wheel "
            "that contains it",
            pytrace=False,
        )
    return binary


def _wait_until_ready(process: subprocess.Popen[bytes]) -> TemporaryNode:
    first: SimpleQueue[bytes] = SimpleQueue()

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
    except (Empty, ValueError, KeyError):
        problem = line.decode(errors="replace") or "see its standard error"
    pytest.fail(f"effectd_node: `effectd dev --temporary` did not start: {problem}", pytrace=False)
