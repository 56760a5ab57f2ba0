"""Looks for work that may go on after a function has raised (invariant O8).

Python cannot list everything that a function has started, so these are the cases that show.
"""

import asyncio
import os
import sys
import threading
import time
import traceback
from concurrent.futures import Future
from contextlib import suppress
from contextvars import Context
from itertools import pairwise
from multiprocessing.process import BaseProcess
from pathlib import Path
from subprocess import Popen
from types import FrameType
from typing import Any

from .._deadline import monotonic
from .evidence import Evidence, frames_of, is_cancellation, package_of
from .scope import Scope


def has_running_work(evidence: Evidence, scope: Scope, module: str) -> bool:
    """Report whether the function, which is defined in `module`, has left something running."""
    if scope.has_unfinished_call or _has_task(scope) or _has_thread(scope):
        return True
    if _has_child(scope.created_at):
        return True
    frames = [frame for link in evidence.links for frame in frames_of(link)]
    return any(_holds_work(f) for f in frames if f.f_globals.get("__name__") == module)


def was_interrupted(evidence: Evidence) -> bool:
    """Report whether the function stopped waiting for work that may go on unseen."""
    # Only a canceled request is known to stop. A canceled wait leaves its thread running.
    cancellations = [link for link in evidence.links if is_cancellation(link)]
    if cancellations and not any(map(_has_stopped_request, cancellations)):
        return True
    for link in evidence.links:
        frames = frames_of(link)
        if _is_abandoned_wait(link) or any(_handles_signal(*pair) for pair in pairwise(frames)):
            return True
    return False


def _has_stopped_request(cancellation: object) -> bool:
    return any(package_of(f) in ("httpcore", "aiohttp") for f in frames_of(cancellation))


def _is_abandoned_wait(link: object) -> bool:
    frames = frames_of(link)
    if not frames or "Timeout" not in type(link).__name__:
        return False
    return package_of(frames[-1]) in ("concurrent", "multiprocessing", "subprocess", "celery")


def _handles_signal(caller: FrameType, frame: FrameType) -> bool:
    """A signal handler, such as Celery's soft time limit, gets the frame that it interrupts."""
    return any(item is caller for value in frame.f_locals.values() for item in _unpack(value))


def _holds_work(frame: FrameType) -> bool:
    """Report whether one of a frame's own variables refers to something that is running."""
    code = frame.f_code
    given = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount] + code.co_freevars
    values = [value for name, value in frame.f_locals.items() if name not in given]
    return any(_is_running(item) for value in values for item in _unpack(value))


def _unpack(value: Any) -> list[object]:
    return list(value) if type(value) in (list, tuple, set) else [value]


def _is_running(value: Any) -> bool:
    kind = type(value)  # isinstance would evaluate a lazy proxy
    if issubclass(kind, threading.Thread | BaseProcess):
        return value is not threading.current_thread() and value.is_alive()
    if issubclass(kind, Future | asyncio.Future):
        return not value.done()
    return issubclass(kind, Popen) and value.poll() is None


def _has_task(scope: Scope) -> bool:
    loops = [loop for loop in scope.loops if not loop.is_closed()]
    tasks = {task for loop in loops for task in asyncio.all_tasks(loop)}
    with suppress(RuntimeError):  # no event loop is running
        tasks = (tasks | asyncio.all_tasks()) - {asyncio.current_task()}
    # Before Python 3.12, a task does not reveal its context.
    contexts = [task.get_context() for task in tasks if hasattr(task, "get_context")]
    return any(map(scope.is_inherited_by, contexts))


def _has_thread(scope: Scope) -> bool:
    """Report whether a pool works in the call's context, as after a canceled `to_thread`."""
    frames = [f for top in sys._current_frames().values() for f, _ in traceback.walk_stack(top)]
    for frame in frames:
        if (package_of(frame), frame.f_code.co_name) != ("concurrent", "run"):
            continue
        item = getattr(frame.f_locals.get("self"), "__dict__", {})
        work = item["task"][0] if "task" in item else item.get("fn")  # Python 3.14 has `task`
        context = getattr(getattr(work, "func", work), "__self__", None)
        is_ours = isinstance(context, Context) and scope.is_inherited_by(context)
        if is_ours and not item["future"].done():
            return True
    return False


def _has_child(since: float) -> bool:
    """Report whether a process that this thread has started since then is running, on Linux."""
    try:
        children = Path("/proc/thread-self/children").read_text().split()
    except OSError:
        return False
    boot_time = time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))
    first_tick = int((boot_time - (monotonic() - since)) * os.sysconf("SC_CLK_TCK"))
    for child in children:
        try:
            fields = Path(f"/proc/{child}/stat").read_bytes().rpartition(b")")[2].split()
        except OSError:
            continue
        state, started = fields[0], int(fields[19])
        if state != b"Z" and started >= first_tick:
            return True
    return False
