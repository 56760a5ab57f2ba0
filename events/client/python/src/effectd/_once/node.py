"""Finds the node, and sends single requests to it (invariant O7)."""

import json
import math
import os
import re
import socket
from contextlib import suppress
from pathlib import Path
from typing import ClassVar

from .._deadline import Deadline
from .._errors import Denied, Unreachable
from .._http import FAILURES, Endpoint, Misconfigured, Reply, Send
from . import transport
from .scope import outside_calls

DIRECTORY = "effectd-data"


class Node:
    """One call's route to its ledger."""

    # The directory whose node replied last. A process keeps its ledger if it changes directory.
    _recent: Path | None = None
    _reached: ClassVar[set[Path | None]] = set()  # the directories whose nodes have ever replied

    def __init__(self) -> None:
        self._url = os.environ.get("EFFECTD_URL")
        self._token = os.environ.get("EFFECTD_TOKEN")
        data = os.environ.get("EFFECTD_DATA")
        self._is_configured = bool(self._url or data)
        self._directory = Path(data).absolute() if data else Node._recent
        self._ledger_id: str | None = None
        self.was_reached = False
        if not self._is_configured and self._directory is None:
            self._search()

    @property
    def discovered(self) -> Path | None:
        """The data directory, if only the working directory has selected it."""
        return None if self._is_configured else self._directory

    @property
    def is_expected(self) -> bool:
        """Whether the node is known to exist, so that its absence is an outage."""
        return bool(self._url) or self._directory in Node._reached

    def send(
        self, verb: str, body: dict[str, object], timeout: float, connect_time: float = math.inf
    ) -> Reply:
        headers = {"Effectd-Process": _describe_process()} if verb == "effect.begin" else None
        reply = self._try(Send(verb, body, Deadline(timeout), None, headers, connect_time))
        can_move = not self._is_configured and not self.was_reached
        if can_move and self._search():
            reply = self._try(Send(verb, body, Deadline(timeout), None, headers, connect_time))
        if self.was_reached and not self._url:
            Node._reached.add(self._directory)
        if self.was_reached and not self._is_configured:
            Node._recent = self._directory
        return reply

    def _search(self) -> bool:
        """Move to the nearest data directory, and report whether it is another one."""
        with suppress(OSError):  # the working directory may have been removed
            here = Path.cwd()
            for parent in (here, *here.parents):
                if (parent / DIRECTORY).is_dir():
                    previous, self._directory = self._directory, parent / DIRECTORY
                    return previous != self._directory
        return False

    def _try(self, send: Send) -> Reply:
        try:
            endpoint = self._locate()
        except Unreachable as error:
            return error
        was_reached, self.was_reached = self.was_reached, True  # the request may be interrupted
        try:
            reply = endpoint.read(send, outside_calls().run(transport.post, endpoint, send))
        except Misconfigured as error:
            reply, self.was_reached = error, was_reached
        except FAILURES as error:
            reply = endpoint.classify(error)
            if isinstance(reply, Unreachable):
                self.was_reached = was_reached
        if isinstance(reply, Denied) and not self._url:
            self.was_reached = was_reached
            return Denied(
                f"{reply}; check the token, and that `effectd dev` is running for "
                f"{self._directory}, because another ledger's node may have taken its port"
            )
        return reply

    def _locate(self) -> Endpoint:
        if self._url and not self._token:
            raise Misconfigured("EFFECTD_URL is set, but EFFECTD_TOKEN is not")
        try:
            return Endpoint(self._url, self._token) if self._url else self._read_directory()
        except (OSError, ValueError) as error:
            source = "EFFECTD_URL and EFFECTD_TOKEN" if self._url else self._directory
            raise Misconfigured(f"read {source}: {error}") from None

    def _read_directory(self) -> Endpoint:
        """Read the files for each request, because a restart can change the port."""
        directory = self._directory
        if directory is None:
            raise Misconfigured(f"there is no {DIRECTORY} in the working directory or above it")
        try:
            # Anyone can create a directory in a shared parent such as /tmp.
            if not self._is_configured and not _is_trusted(directory):
                raise Misconfigured(f"{directory} belongs to another user; EFFECTD_DATA selects it")
            info = json.loads(_read(directory, "node.json"))
        except FileNotFoundError:
            raise Unreachable(f"no node is running for {directory}") from None
        original = info.get("data", "")
        has_moved = original != str(directory) and os.path.exists(original)
        if has_moved and not directory.samefile(original):
            raise Misconfigured(f"no node is running for {directory}, a copy of {original}")
        if _has_exited(info.get("pid")):  # another program may have taken the port
            raise Unreachable(f"the node of {directory} has stopped")
        if self.was_reached and info.get("ledger_id") != self._ledger_id:
            raise Misconfigured(f"the ledger in {directory} was replaced during the call")
        self._ledger_id = info.get("ledger_id")
        if not info.get("api_url"):
            raise Unreachable(f"the node of {directory} does not serve the HTTP API")
        url = info["api_url"]
        if not url.startswith("http://"):  # avoid the proxy or the certificate, if possible
            local = info.get("console_local_url", "")
            url = local if local.startswith("http://") else url
        return Endpoint(url, self._token or _read(directory, "token"))


def _read(directory: Path, name: str) -> str:
    """Avoid pathlib and buffering, which would take a twentieth of a call's time."""
    with open(f"{directory}{os.sep}{name}", "rb", buffering=0) as file:
        return file.read().decode()


def _describe_process() -> str:
    host = re.sub("[^A-Za-z0-9._-]", "_", socket.gethostname())[:253]
    return f"{os.getpid()}@{host or '_'}"


def _is_trusted(directory: Path) -> bool:
    return os.name != "posix" or directory.stat().st_uid in (0, os.getuid())


def _has_exited(pid: int | None) -> bool:
    if not pid or os.name != "posix":
        return False
    try:
        os.kill(pid, 0)
    except OSError as error:
        return isinstance(error, ProcessLookupError)
    return False
