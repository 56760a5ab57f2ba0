"""The synchronous and the asynchronous client."""

from __future__ import annotations

import threading
import time
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, TypeVar

import anyio
import httpx

from . import _calls
from ._deadline import Deadline
from ._errors import Unreachable
from ._http import FAILURES, MAX_IN_FLIGHT, Endpoint, Misconfigured, Reply, Send
from ._request import Amendment, Options, amend_body, step_body, submit_body
from ._results import Result

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

T = TypeVar("T")

DEFAULT_TIMEOUT = 30.0

_BUSY = f"{MAX_IN_FLIGHT} requests are already in flight"
_CLOSED = "the client is closed"


class Client:
    """One user's client for the HTTP API of a ledger. Threads can share it.

    `url` and `token` default to the environment variables EFFECTD_URL and EFFECTD_TOKEN. Pass
    `http_client` to configure TLS, a proxy or tracing; closing it is then up to you. Creating a
    client sends no request.

    Every `timeout` is in seconds, and None waits indefinitely.
    """

    def __init__(
        self,
        url: str | None = None,
        token: str | None = None,
        *,
        http_client: httpx.Client | None = None,
    ) -> None:
        self._endpoint = Endpoint(url, token)
        self._http = http_client or httpx.Client(**self._endpoint.client_options())
        self._owns_http = http_client is None
        self._slots = threading.Semaphore(MAX_IN_FLIGHT)

    def do(
        self,
        *,
        task: str,
        run: str,
        step: str,
        operation: str,
        payload: object,
        retry: bool = False,
        max_attempts: int | None = None,
        timeout: float | None = DEFAULT_TIMEOUT,
        **options: Unpack[Options],
    ) -> Result:
        """Submit an effect, and wait until it is terminal or unknown, or needs approval.

        `run` and `step` identify the effect, so derive them from the work and never from random
        values. The effect then happens at most once, even if the program is killed and calls `do`
        again. If a response is lost, `do` resends the request until the timeout.

        With `retry`, `do` also starts new attempts of a step that provably did not happen, with
        backoff, until the timeout or `max_attempts`.

        A refusal is a result. An exception means that there was no decision from the ledger:

            InvalidRequest  the request is invalid and was not sent
            Denied          the token was rejected, so this call had no effect
            Unreachable     no node decided the request in time, so this call had no effect
            NoAnswer        the effect may have happened; retry with the same run and step
        """
        body = submit_body(task, run, step, operation, payload, options)
        return self._run(_calls.do(body, retry, max_attempts, Deadline(timeout)))

    def step(self, *, run: str, step: str, timeout: float | None = DEFAULT_TIMEOUT) -> Result:
        """Return the current state of a step's latest attempt.

        A step that this user never submitted is Refused with the code "unknown_effect".
        """
        return self._run(_calls.step(step_body(run, step), Deadline(timeout)))

    def wait(self, *, run: str, step: str, timeout: float | None = DEFAULT_TIMEOUT) -> Result:
        """Wait until a submitted step is terminal or unknown, even while it needs approval.

        At the timeout, the result is the last known state: Waiting or Underway.
        """
        return self._run(_calls.wait(step_body(run, step), Deadline(timeout)))

    def call(
        self,
        verb: str,
        body: Mapping[str, object] | None = None,
        *,
        timeout: float | None = DEFAULT_TIMEOUT,
    ) -> dict[str, Any]:
        """Send one request for any verb, such as "task.get", and return the reply.

        The request is not resent. If the ledger replies with an error, `call` raises Refusal. The
        other exceptions mean the same as for `do`.
        """
        return self._run(_calls.call(verb, body, Deadline(timeout)))

    def amend_task(
        self,
        task: str,
        *,
        revision: int | None = None,
        timeout: float | None = DEFAULT_TIMEOUT,
        **changes: Unpack[Amendment],
    ) -> dict[str, Any]:
        """Amend a task and return it. It raises the same exceptions as `call`.

        The ledger refuses the change if the task has been amended since `revision`. Pass the
        revision from which you computed the new values; by default, the current one is read first.
        """
        return self._run(_calls.amend(amend_body(task, changes), revision, Deadline(timeout)))

    def close(self) -> None:
        """Close the client's connections."""
        if self._owns_http:
            self._http.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _run(self, call: _calls.Call[T]) -> T:
        reply = None
        while True:
            try:
                action = call.send(reply)
            except StopIteration as end:
                result: T = end.value
                return result
            if isinstance(action, Send):
                reply = self._send(action)
            else:
                time.sleep(action)

    def _send(self, send: Send) -> Reply:
        if not self._slots.acquire(timeout=send.deadline.left()):
            return Unreachable(_BUSY)
        try:
            if self._http.is_closed:
                return Misconfigured(_CLOSED)
            return self._endpoint.read(self._http.post(**self._endpoint.post_options(send)))
        except FAILURES as error:
            return self._endpoint.classify(error)
        finally:
            self._slots.release()


class AsyncClient:
    """The asynchronous form of `Client`. The tasks of one event loop can share it.

    Canceling a call does not cancel its effect. Repeat the call to learn the outcome.
    """

    def __init__(
        self,
        url: str | None = None,
        token: str | None = None,
        *,
        http_client: httpx.AsyncClient | None = None,
    ) -> None:
        self._endpoint = Endpoint(url, token)
        self._http = http_client or httpx.AsyncClient(**self._endpoint.client_options())
        self._owns_http = http_client is None
        self._slots = anyio.Semaphore(MAX_IN_FLIGHT)

    async def do(
        self,
        *,
        task: str,
        run: str,
        step: str,
        operation: str,
        payload: object,
        retry: bool = False,
        max_attempts: int | None = None,
        timeout: float | None = DEFAULT_TIMEOUT,
        **options: Unpack[Options],
    ) -> Result:
        """Submit an effect and wait for its result. See `Client.do`."""
        body = submit_body(task, run, step, operation, payload, options)
        return await self._run(_calls.do(body, retry, max_attempts, Deadline(timeout)))

    async def step(self, *, run: str, step: str, timeout: float | None = DEFAULT_TIMEOUT) -> Result:
        """Return the current state of a step. See `Client.step`."""
        return await self._run(_calls.step(step_body(run, step), Deadline(timeout)))

    async def wait(self, *, run: str, step: str, timeout: float | None = DEFAULT_TIMEOUT) -> Result:
        """Wait for the outcome of a step, including its approval. See `Client.wait`."""
        return await self._run(_calls.wait(step_body(run, step), Deadline(timeout)))

    async def call(
        self,
        verb: str,
        body: Mapping[str, object] | None = None,
        *,
        timeout: float | None = DEFAULT_TIMEOUT,
    ) -> dict[str, Any]:
        """Send one request for any verb. See `Client.call`."""
        return await self._run(_calls.call(verb, body, Deadline(timeout)))

    async def amend_task(
        self,
        task: str,
        *,
        revision: int | None = None,
        timeout: float | None = DEFAULT_TIMEOUT,
        **changes: Unpack[Amendment],
    ) -> dict[str, Any]:
        """Amend a task and return it. See `Client.amend_task`."""
        return await self._run(_calls.amend(amend_body(task, changes), revision, Deadline(timeout)))

    async def aclose(self) -> None:
        """Close the client's connections."""
        if self._owns_http:
            await self._http.aclose()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def _run(self, call: _calls.Call[T]) -> T:
        reply = None
        while True:
            try:
                action = call.send(reply)
            except StopIteration as end:
                result: T = end.value
                return result
            if isinstance(action, Send):
                reply = await self._send(action)
            else:
                await anyio.sleep(action)

    async def _send(self, send: Send) -> Reply:
        with anyio.move_on_after(send.deadline.left()) as queued:
            await self._slots.acquire()
        if queued.cancelled_caught:
            return Unreachable(_BUSY)
        try:
            if self._http.is_closed:
                return Misconfigured(_CLOSED)
            return self._endpoint.read(await self._http.post(**self._endpoint.post_options(send)))
        except FAILURES as error:
            return self._endpoint.classify(error)
        finally:
            self._slots.release()
