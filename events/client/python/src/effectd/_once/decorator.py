"""The decorator, and the order of a call's steps in plain and in async code."""

import functools
import inspect
import time
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, TypeAlias, TypeVar

import anyio
import anyio.lowlevel

from .call import Call, Found
from .function import Function, is_async
from .outcome import ErrorTypes
from .scope import mark_leaving
from .workers import run_report, run_request

F = TypeVar("F", bound=Callable[..., Any])
Check: TypeAlias = Callable[..., Found[Any] | Awaitable[Found[Any] | None] | None]


def once(
    name: str,
    key: str,
    *,
    task: str | None = None,
    wait: float | None = 30.0,
    check: Check | None = None,
    nothing_done: ErrorTypes = (),
    ignore: str | Iterable[str] = (),
) -> Callable[[F], F]:
    """Run the decorated function at most once for each key. A repeat returns the stored value.

        name          the operation, such as "refund"
        key           a template over the parameters, such as "{order_id}" or "{user.id}/{month}"
        task          whose budget pays; the default is EFFECTD_TASK, or else "default"
        wait          seconds to wait for another call or an approval; None waits indefinitely
        check         gets the same arguments if the outcome is unknown, and returns Found or None
        nothing_done  exception classes which prove that the action did not happen
        ignore        parameters that are not part of the action, such as a connection

    The function's exceptions pass through. They leave the outcome unknown, except for NothingDone,
    Declined and those in `nothing_done`, after which the next call runs the function again.

    A call that neither runs the function nor has a value raises AlreadyDone, InProgress,
    OutcomeUnknown, Mismatch, NeedsApproval, or one of the errors of `Client.call`.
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
        while (pause := call.interpret(call.begin())) is not None:
            time.sleep(pause)
        if not call.is_granted:
            return call.load_value() if call.is_done else _reconcile(call)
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
        while (pause := call.interpret(await run_request(call.begin))) is not None:
            await anyio.sleep(pause)
        if not call.is_granted:
            return call.load_value() if call.is_done else await _reconcile_async(call)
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


def _reconcile(call: Call) -> Any:
    if not call.can_check:
        raise call.unknown()
    try:
        with call.scope:
            found = call.check()
    except Exception as error:
        raise call.unknown(f"check raised {type(error).__name__}") from error
    return call.settle(found)


async def _reconcile_async(call: Call) -> Any:
    if not call.can_check:
        raise call.unknown()
    try:
        with call.scope:
            found = call.check()
            if inspect.isawaitable(found):
                found = await found
    except Exception as error:
        raise call.unknown(f"check raised {type(error).__name__}") from error
    return await run_request(lambda: call.settle(found))
