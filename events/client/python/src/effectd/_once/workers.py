"""Runs the requests of async calls in threads.

A thread belongs to no event loop, so calls from any number of loops share the connections, and a
report survives the cancellation of its task and the end of its loop (invariant O4).
"""

import asyncio
import functools
import inspect
import os
import time
from collections.abc import Callable
from concurrent import futures
from typing import TypeVar

import anyio.to_thread

T = TypeVar("T")

MAX_THREADS = 16


async def run_request(work: Callable[[], T]) -> T:
    """Run `work`, unless the task is canceled before it starts."""
    return await _run(work, is_report=False)


async def run_report(work: Callable[[], None]) -> None:
    """Run `work` to its end, even if the task is canceled and stops waiting."""
    with anyio.CancelScope(shield=True):
        await _run(work, is_report=True)


async def sleep(seconds: float) -> None:
    if inspect.isbuiltin(time.monotonic):
        await anyio.sleep(seconds)
    else:  # a test has frozen the event loop's clock
        await run_request(lambda: time.sleep(seconds))


async def _run(work: Callable[[], T], is_report: bool) -> T:
    try:
        future = _get_pool(os.getpid(), is_report).submit(work)
    except RuntimeError:  # the interpreter is shutting down
        return work()
    if not _is_asyncio():
        return await anyio.to_thread.run_sync(future.result)
    waiter = asyncio.wrap_future(future)
    return await (asyncio.shield(waiter) if is_report else waiter)


@functools.cache
def _get_pool(pid: int, is_report: bool) -> futures.Executor:
    """Reports have their own pool, so that they never wait behind new calls."""
    # Importing the class earlier would create a global lock before gevent can patch it.
    return futures.ThreadPoolExecutor(MAX_THREADS, "effectd-report" if is_report else "effectd")


def _is_asyncio() -> bool:
    try:
        return asyncio.current_task() is not None
    except RuntimeError:
        return False
