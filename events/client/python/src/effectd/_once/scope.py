"""Tracks the `once` functions that are running in the current context, and their nesting."""

import threading
from asyncio import AbstractEventLoop
from collections.abc import Iterator
from contextvars import Context, ContextVar, copy_context
from weakref import WeakSet, WeakValueDictionary

from .._deadline import monotonic

_current: ContextVar["Scope | None"] = ContextVar("effectd_once", default=None)

# The time at which an exception last left a call. It is kept on the exception, which a future can
# carry out of a thread that has no context.
_LEFT_AT = "_effectd_left_at"
_STARTED_BY = "_effectd_started_by"  # on a thread, the call that has started it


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
        self.has_tried = False  # to connect
        self.may_have_sent = False  # from a process, or a thread without the context
        self.loops: WeakSet[AbstractEventLoop] = WeakSet()  # those in which it has connected
        # The connections that it has tried to open, and whose sends are observed, by their `id`.
        self.watched: WeakValueDictionary[int, object] = WeakValueDictionary()

    def __enter__(self) -> None:
        _current.set(self)
        self.is_running = True

    def __exit__(self, *_: object) -> None:
        self.is_running = False  # a task that outlives the function still has this scope
        if _current.get() is self:  # a coroutine can be closed from another context
            _current.set(self._parent)

    def is_recursive(self) -> bool:
        return any(outer._work == self._work for outer in _running(self._parent))

    def is_inherited_by(self, context: Context) -> bool:
        return context.get(_current) is self

    @property
    def has_unfinished_call(self) -> bool:
        return bool(self._unfinished)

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

    def mark_sent(self) -> None:
        for scope in _running(self):
            scope.has_sent = True

    def mark_may_have_sent(self) -> None:
        for scope in _running(self):
            scope.may_have_sent = True

    def mark_open_request(self) -> None:
        for scope in _running(self):
            scope.has_open_request = True

    def forget_sends(self) -> None:
        self.has_sent = self.has_tried = self.may_have_sent = self.has_open_request = False

    def adopt(self, thread: threading.Thread) -> None:
        vars(thread)[_STARTED_BY] = self

    def can_trust(self, error: BaseException) -> bool:
        """Report whether `error` can describe everything that the function did (invariant O2)."""
        return not self._performed and vars(error).get(_LEFT_AT, 0) < self.created_at


def current_scope() -> Scope | None:
    return _current.get()


def nearest_scope() -> Scope | None:
    """Return the call of the context or, without a context, the one that started this thread."""
    starter: Scope | None = vars(threading.current_thread()).get(_STARTED_BY)
    return _current.get(starter)


def outside_calls() -> Context:
    """Return a context for the library's own requests, which are not sends of a function."""
    context = copy_context()
    context.run(_current.set, None)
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
