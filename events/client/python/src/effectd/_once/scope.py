"""Tracks the `once` functions that are running in the current context, and their nesting."""

import sys
import threading
import traceback
from asyncio import AbstractEventLoop
from collections.abc import Iterator
from concurrent.futures import Future
from contextvars import Context, ContextVar, copy_context
from dataclasses import dataclass
from socket import socket as Socket
from types import CodeType, FrameType
from typing import Any
from weakref import WeakSet, WeakValueDictionary

from .._deadline import monotonic
from .evidence import package_of

_current: ContextVar["Scope | None"] = ContextVar("effectd_once", default=None)
_is_own_request = ContextVar("effectd_request", default=False)
active: set["Scope"] = set()  # the calls that are running, in any context

# The time at which an exception last left a call. It is kept on the exception, which a future can
# carry out of a thread that has no context.
_LEFT_AT = "_effectd_left_at"
_STARTED_BY = "_effectd_started_by"  # on a thread or a future, the calls that have started it


@dataclass(eq=False)
class Attempt:
    """A try to connect. It counts as a request, unless its transport is monitored."""

    is_delegated: bool  # to a thread without the context
    is_monitored: bool = False
    connection_id: int | None = None  # of an audited transport
    socket: Socket | None = None


class Scope:
    """One call. It is entered while the function or its check runs."""

    def __init__(self, name: str, key: str) -> None:
        self._work = (name, key)
        self._parent = next(_running(_current.get()), None)
        self.created_at = monotonic()
        self._performed: set[object] = set()  # the nested calls that may have been performed
        self._unfinished: set[object] = set()  # the nested calls whose work may go on
        self.is_running = False
        self.idempotency_key = ""
        self.has_sent = False
        self.has_open_request = False  # one whose response was lost or inconclusive
        self.open_status = 0  # the first redirect or inconclusive status
        self.last_status = self.last_write_status = 0
        self.has_tried = False  # to connect
        self.may_have_sent = False  # from a process, or a thread without the context
        self.requests = 0  # a new connection stands for its first request
        self.refusals = 0  # the requests that were seen to be refused
        self.writes = 0  # the HTTP requests, other than reads, that got a 2xx
        self.mails = 0
        self.http_requests = 0
        self.unanswered_writes = 0
        self.write_statuses: set[int] = set()
        self.has_started_process = False
        self.has_other_refusal = False  # of a write, or of a read after a write or a mail
        # The 301 or 302 that a write got, unless a later one was accepted. Clients follow these
        # with a GET.
        self.replacing_redirect = 0
        self.unused: set[int] = set()  # the `id` of each counted connection without a request
        # The tries that are undecided, by the frame that opens the connection, or else by the
        # instruction that connects the socket.
        self.attempts: dict[FrameType | tuple[CodeType, int], Attempt] = {}
        # By their `id`, because a subclass may have no hash.
        self.futures: WeakValueDictionary[int, Future[Any]] = WeakValueDictionary()
        self._thread_id = 0
        self.loops: WeakSet[AbstractEventLoop] = WeakSet()  # those in which it has connected
        # The connections that it has tried to open, and whose sends are observed, by their `id`.
        self.watched: WeakValueDictionary[int, object] = WeakValueDictionary()

    def __enter__(self) -> None:
        _current.set(self)
        self._thread_id = threading.get_ident()
        self.is_running = True
        active.add(self)

    def __exit__(self, *_: object) -> None:
        self.end()
        if _current.get() is self:  # a coroutine can be closed from another context
            _current.set(self._parent)

    def end(self) -> None:
        self.is_running = False  # a task that outlives the function still has this scope
        active.discard(self)

    def is_recursive(self) -> bool:
        return any(outer._work == self._work for outer in _running(self._parent))

    def is_inherited_by(self, context: Context) -> bool:
        return context.get(_current) is self

    @property
    def has_unfinished_call(self) -> bool:
        return bool(self._unfinished)

    @property
    def has_unfinished_future(self) -> bool:
        return not all(future.done() for future in list(self.futures.values()))

    @property
    def awaits_action(self) -> bool:
        """Whether a write is unanswered, and nothing else can have been the action.

        After another action, the write cannot be told from telemetry.
        """
        is_accepted = any(status < 300 or status in (302, 303) for status in self.write_statuses)
        has_other_send = self.requests > self.http_requests or self.has_started_process
        return self.unanswered_writes > 0 and not (is_accepted or has_other_send or self._performed)

    def mark_begun(self) -> None:
        for outer in _running(self._parent):
            outer._unfinished.add(self)

    def mark_finished(self) -> None:
        for outer in _running(self._parent):
            outer._unfinished.discard(self)

    def mark_performed(self) -> None:
        for outer in _running(self._parent):
            outer._performed.add(self)

    def mark_nothing_done(self) -> None:
        for outer in _running(self._parent):
            outer._performed.discard(self)

    def mark_sent(self, is_delegated: bool) -> None:
        if is_delegated:  # the thread may also be working for someone else
            self.may_have_sent = True
        else:
            self.has_sent = True

    def count_request(self, connection: object) -> None:
        if id(connection) in self.unused:
            self.unused.discard(id(connection))
        else:
            self.requests += 1

    def forget_sends(self) -> None:
        self.has_sent = self.has_tried = self.may_have_sent = self.has_open_request = False
        self.requests = self.refusals = self.writes = self.mails = self.replacing_redirect = 0
        self.open_status = self.last_status = self.last_write_status = 0
        self.http_requests = self.unanswered_writes = 0
        self.has_other_refusal = self.has_started_process = False
        self.write_statuses.clear()
        self.unused.clear()
        self.attempts.clear()

    def can_trust(self, error: BaseException) -> bool:
        """Report whether `error` can describe everything that the function did (invariant O2)."""
        return not self._performed and vars(error).get(_LEFT_AT, 0) < self.created_at


def current_scope() -> Scope | None:
    return next(_running(_current.get()), None)


def find_callers(includes_waiting: bool = True) -> list[Scope]:
    """Return the running calls of the context, or else those that this thread may be serving."""
    if not active or _is_own_request.get():
        return []
    if scopes := list(_running(_current.get())):
        return scopes
    holders: list[object] = [threading.current_thread()]
    for frame, _ in traceback.walk_stack(sys._getframe()):
        if frame.f_code.co_name == "run" and package_of(frame) == "concurrent":
            holders.append(getattr(frame.f_locals.get("self"), "future", None))
    starters = [scope for holder in holders for scope in getattr(holder, _STARTED_BY, ())]
    waiting = _find_waiting() if includes_waiting else []
    return list({s for scope in (*starters, *waiting) for s in _running(scope)})


def _find_waiting() -> list[Scope]:
    """Return the calls that wait for some thread. A queue does not show whose work it carries."""
    tops = sys._current_frames()
    waiting = {thread for thread, top in tops.items() if package_of(top) == "threading"}
    del tops  # it refers to this frame
    return [scope for scope in active.copy() if scope._thread_id in waiting]


def adopt(work: threading.Thread | Future[Any], callers: list[Scope]) -> None:
    if callers:
        vars(work)[_STARTED_BY] = callers
    if isinstance(work, Future):  # those of a thread that serves others need not be the call's
        for scope in _running(_current.get()):
            scope.futures[id(work)] = work


def outside_calls() -> Context:
    """Return a context for the library's own requests, which are not sends of a function."""
    context = copy_context()
    context.run(_current.set, None)
    context.run(_is_own_request.set, True)
    return context


def mark_leaving(error: BaseException) -> None:
    """Record that `error` is about one call, so that it proves nothing for the calls around it."""
    vars(error)[_LEFT_AT] = monotonic()


def _running(scope: Scope | None) -> Iterator[Scope]:
    while scope:
        if scope.is_running:
            yield scope
        scope = scope._parent


def idempotency_key() -> str:
    """Return the idempotency key to pass to the service, inside a `once` function or its check.

    It stays the same until an attempt is declined or undone. Raises RuntimeError anywhere else.
    """
    scope = _current.get()
    if scope is None or not scope.is_running:
        raise RuntimeError(
            "idempotency_key() works only inside an effectd.once function or its check; "
            "call it there, and pass the key to any other thread"
        )
    if not scope.idempotency_key:
        raise RuntimeError("the attempt's idempotency key is visible only to its own producer")
    return scope.idempotency_key
