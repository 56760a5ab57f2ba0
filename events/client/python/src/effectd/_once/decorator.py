"""The decorator, and the order of a call's steps in plain and in async code."""

import functools
import inspect
import time
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, TypeAlias, TypeVar

import anyio.lowlevel

from .call import Call, Found, NotFound
from .function import Function, is_async
from .outcome import ErrorTypes
from .scope import mark_leaving
from .workers import run_report, run_request, sleep

F = TypeVar("F", bound=Callable[..., Any])
Finding: TypeAlias = Found[Any] | NotFound | type[NotFound] | None
Check: TypeAlias = Callable[..., Finding | Awaitable[Finding]]


def once(
    name: str,
    key: str,
    *,
    task: str | None = None,
    wait: float | None = 30.0,
    check: Check | None = None,
    nothing_done: ErrorTypes = (),
    declined: ErrorTypes = (),
    ignore: str | Iterable[str] = (),
) -> Callable[[F], F]:
    """Run the decorated function at most once for each key. A repeat returns the stored value.

        name          the operation, such as "refund"
        key           a template over the parameters, such as "{refund_id}" or "{user.id}/{day}"
        task          whose budget pays; the default is EFFECTD_TASK, or else "default"
        wait          seconds to wait for another call or an approval; None waits indefinitely
        check         gets the same arguments if the outcome is unknown; returns Found(value),
                      NotFound, or None if it cannot tell
        nothing_done  exception classes which prove that the action did not happen
        declined      exception classes for a final refusal, which changes the idempotency key
        ignore        parameters that are not part of the action, such as a connection

    Returning is a success, except that an HTTP response that is not 2xx raises OutcomeUnknown.
    Exceptions pass through, and leave the outcome unknown. After NothingDone, Declined or a listed
    class, the next call runs the function again, unless a timeout, a lost connection, a server's
    error or another request shows that the service may have acted.

    With NotConnected in `nothing_done`, a call that was seen to fail to connect, and to send
    nothing, raises NotConnected. By listing `NotConnected`, you state that the function makes one
    request. Load data before it, and notify after it.

    A call that neither runs the function nor has a value raises AlreadyDone, InProgress,
    OutcomeUnknown, Mismatch, NeedsApproval, or one of the errors of `Client.call`. The error is
    also a TryLater if you should make the same call again later.
    """

    def decorate(run: Any) -> Any:
        if isinstance(run, staticmethod | classmethod):
            return type(run)(decorate(run.__func__))
        function = Function(
            run,
            name=name,
            key=key,
            task=task,
            wait=wait,
            check=check,
            nothing_done=nothing_done,
            declined=declined,
            ignore=ignore,
        )

        def call(*args: Any, **kwargs: Any) -> Any:
            try:
                return _run(Call(function, args, kwargs))
            except Exception as error:
                mark_leaving(error)
                raise

        async def call_async(*args: Any, **kwargs: Any) -> Any:
            try:
                return await _run_async(Call(function, args, kwargs))
            except Exception as error:
                mark_leaving(error)
                raise

        return functools.wraps(run)(call_async if is_async(run) else call)

    return decorate


def _run(call: Call) -> Any:
    try:
        call.scope.mark_begun()
        _begin(call)
        if call.can_check:
            if found := call.settle(_check(call)):
                return found.value
            _begin(call)
        if not call.is_granted:
            return call.load_value()
        value = _perform(call)
        call.record_value(value)
        call.report()
    except BaseException as error:
        call.record_error(error)
        call.report()
        raise
    return value


async def _run_async(call: Call) -> Any:
    try:
        call.scope.mark_begun()  # before the first await, at which an outer call can end
        await _begin_async(call)
        if call.can_check:
            finding = await _check_async(call)
            if found := await run_request(lambda: call.settle(finding)):
                return found.value
            await _begin_async(call)
        if not call.is_granted:
            return call.load_value()
        await anyio.lowlevel.checkpoint_if_cancelled()
        value = await _perform_async(call)
        call.record_value(value)
    except BaseException as error:
        call.record_error(error)
        if isinstance(error, GeneratorExit):  # a closed coroutine cannot await
            call.report()
        elif call.needs_report:
            await run_report(call.report)
        raise
    await run_report(call.report)
    return value


def _begin(call: Call) -> None:
    while (pause := call.interpret(call.begin())) is not None:
        time.sleep(pause)


async def _begin_async(call: Call) -> None:
    while (pause := call.interpret(await run_request(call.begin))) is not None:
        await sleep(pause)


def _perform(call: Call) -> Any:
    try:
        with call.scope:
            return call.start()
    except Exception as error:
        call.classify(error)
        raise


async def _perform_async(call: Call) -> Any:
    try:
        with call.scope:
            return await call.start()
    except Exception as error:
        call.classify(error)
        raise


def _check(call: Call) -> object:
    try:
        with call.scope:
            return call.check()
    except Exception as error:
        raise call.unknown(f"check raised {type(error).__name__}") from error


async def _check_async(call: Call) -> object:
    try:
        with call.scope:
            finding = call.check()
            return await finding if inspect.isawaitable(finding) else finding
    except Exception as error:
        raise call.unknown(f"check raised {type(error).__name__}") from error
