"""The synchronous and asynchronous clients."""

from __future__ import annotations

import threading
import time
from collections.abc import AsyncIterator, Iterator, Mapping
from typing import TYPE_CHECKING, Any, TypeVar

import anyio
import httpx

from . import _calls
from ._deadline import Deadline
from ._errors import Unreachable
from ._http import FAILURES, MAX_IN_FLIGHT, Endpoint, Reply, Send
from ._pool import Pool
from ._request import Amendment, Options, amend_body, step_body, submit_body
from ._results import Changes, Result

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

T = TypeVar("T")

DEFAULT_TIMEOUT = 30.0

_BUSY = f"{MAX_IN_FLIGHT} requests are already in flight"


class Client:
    """A client that calls a ledger's HTTP API as one user. It is safe to share between threads.

    `url` and `token` default to the environment variables EFFECTD_URL and EFFECTD_TOKEN. Pass
    `http_client` to configure TLS, a proxy or tracing. If you do, you are responsible for closing
    it. Creating a client does not send any requests.

    A forked process opens its own connections. It cannot use an `http_client` that its parent has
    already used.

    All timeouts are in seconds. Pass `timeout=None` to wait indefinitely.
    """

    def __init__(
        self,
        url: str | None = None,
        token: str | None = None,
        *,
        http_client: httpx.Client | None = None,
    ) -> None:
        self._endpoint = endpoint = Endpoint(url, token)
        self._pool = Pool(
            http_client,
            lambda: httpx.Client(**endpoint.client_options()),
            lambda: threading.Semaphore(MAX_IN_FLIGHT),
        )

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

        `run` and `step` identify the effect, so derive them from the work being done, such as an
        invoice number, and never from random values. The effect then happens at most once, even if
        the program is killed and calls `do` again after a restart. If a response is lost, `do`
        resends the request until the timeout expires.

        If `retry` is true and an attempt is proven to have had no effect, `do` backs off and starts
        a new attempt. It stops when the timeout expires or `max_attempts` is reached.

        A refusal is returned as a result. An exception is raised only if the client did not receive
        a decision from the ledger:

            InvalidRequest  the request is invalid and was not sent
            Denied          the token was rejected, so this call had no effect
            Unreachable     no node processed the request in time, so this call had no effect
            NoAnswer        the effect may have happened; retry with the same run and step
        """
        body = submit_body(task, run, step, operation, payload, options)
        return self._run(_calls.do(body, retry, max_attempts, Deadline(timeout)))

    def step(self, *, run: str, step: str, timeout: float | None = DEFAULT_TIMEOUT) -> Result:
        """Return the current state of a step's latest attempt.

        If this user never submitted the step, the result is Refused with the code "unknown_effect".
        A request that was published to the queue is Underway until it is decided, and Refused with
        `request` set if it was denied.
        """
        return self._run(_calls.step(step_body(run, step), Deadline(timeout)))

    def wait(self, *, run: str, step: str, timeout: float | None = DEFAULT_TIMEOUT) -> Result:
        """Wait until a submitted step is terminal or unknown.

        Unlike `do`, this method keeps waiting if the step needs approval. If the timeout expires,
        it returns the last known state, which is either Waiting or Underway.
        """
        return self._run(_calls.wait(step_body(run, step), Deadline(timeout)))

    def changes(self, after: str | None = None) -> Iterator[Changes]:
        """Follow this producer's effects: yield each page of changes, and wait for the next.

        Store a page's `cursor` once you have handled its items, and pass it as `after` following a
        restart. No final state is then missed, unless a page is `incomplete`.

        Requests are retried for as long as the ledger is unavailable. An invalid cursor raises
        Refusal, and a rejected token raises Denied.
        """
        while True:
            page = self._run(_calls.changes(after))
            after = page.cursor
            yield page

    def call(
        self,
        verb: str,
        body: Mapping[str, object] | None = None,
        *,
        timeout: float | None = DEFAULT_TIMEOUT,
    ) -> dict[str, Any]:
        """Send one request for any verb, such as "task.get", and return the reply.

        The request is not resent. If the ledger replies with an error, `call` raises Refusal. The
        other exceptions have the same meanings as they do for `do`.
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
        """Amend a task and return the updated task. Raises the same exceptions as `call`.

        The ledger refuses the change if the task has been amended since `revision`. Pass the
        revision on which you based the new values. If you omit it, the client first reads the
        task's current revision.
        """
        return self._run(_calls.amend(amend_body(task, changes), revision, Deadline(timeout)))

    def close(self) -> None:
        """Close the client's connections."""
        if http := self._pool.release():
            http.close()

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
        http, slots = self._pool.get()
        if not slots.acquire(timeout=send.deadline.left()):
            return Unreachable(_BUSY)
        try:
            if obstacle := self._pool.check(http):
                return obstacle
            return self._endpoint.read(send, http.post(**self._endpoint.post_options(send)))
        except FAILURES as error:
            return self._endpoint.classify(error)
        finally:
            slots.release()


class AsyncClient:
    """The asynchronous version of `Client`. It is safe to share within a single event loop.

    Canceling a call does not cancel its effect. Repeat the call to learn the outcome.
    """

    def __init__(
        self,
        url: str | None = None,
        token: str | None = None,
        *,
        http_client: httpx.AsyncClient | None = None,
    ) -> None:
        self._endpoint = endpoint = Endpoint(url, token)
        self._pool = Pool(
            http_client,
            lambda: httpx.AsyncClient(**endpoint.client_options()),
            lambda: anyio.Semaphore(MAX_IN_FLIGHT),
        )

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
        """Wait for the outcome of a step, even if it needs approval. See `Client.wait`."""
        return await self._run(_calls.wait(step_body(run, step), Deadline(timeout)))

    async def changes(self, after: str | None = None) -> AsyncIterator[Changes]:
        """Follow this producer's effects. See `Client.changes`."""
        while True:
            page = await self._run(_calls.changes(after))
            after = page.cursor
            yield page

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
        if http := self._pool.release():
            await http.aclose()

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
                reply = await self._send_in_task(action)
            else:
                await anyio.sleep(action)

    async def _send_in_task(self, send: Send) -> Reply:
        """Send from a task of its own, so that the caller's cancellation cannot get lost.

        anyio absorbs an asyncio cancellation that coincides with one of its own, as happens when
        it has just connected. A task group instead keeps canceling its task until it has ended.
        """
        replies: list[Reply] = []
        errors: list[Exception] = []

        async def run() -> None:
            try:
                replies.append(await self._send(send))
            except Exception as error:
                errors.append(error)  # raised below, because the group would wrap it

        async with anyio.create_task_group() as group:
            group.start_soon(run)
        if errors:
            raise errors[0]
        return replies[0]

    async def _send(self, send: Send) -> Reply:
        http, slots = self._pool.get()
        with anyio.move_on_after(send.deadline.left()) as queued:
            await slots.acquire()
        if queued.cancelled_caught:
            return Unreachable(_BUSY)
        try:
            if obstacle := self._pool.check(http):
                return obstacle
            return self._endpoint.read(send, await http.post(**self._endpoint.post_options(send)))
        except FAILURES as error:
            return self._endpoint.classify(error)
        finally:
            slots.release()
