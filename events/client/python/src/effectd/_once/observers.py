"""Watches a function connect and send, through the interpreter's own hooks (invariant O10).

The hooks are permanent, run inside foreign code, and see secrets. So they never read what is sent,
and keep only flags, and weak references to connections and event loops.
"""

import asyncio
import functools
import sys
import threading
import traceback
from contextlib import suppress
from types import CodeType, FrameType

from . import responses
from .scope import current_scope, nearest_scope

_FREE_TOOL_IDS = (4, 3)  # the others are meant for debuggers, coverage, profilers and optimizers

# The connections whose sends raise an audit event.
_AUDITED = frozenset({"http.client.HTTPConnection", "smtplib.SMTP"})
# Those whose sends only `sys.monitoring` shows, which needs Python 3.12.
_MONITORED = frozenset({"httpcore.HTTPConnection", "httpcore.AsyncHTTPConnection"})


@functools.cache
def install() -> None:
    sys.addaudithook(_audit)
    if sys.version_info >= (3, 12):
        monitoring = sys.monitoring
        hooks = {
            "HTTPConnection._new_conn": _mark_connecting,  # gevent hides the lookups of urllib3
            "HTTPConnection._connect": _mark_connecting,  # httpcore
            "AsyncHTTPConnection._connect": _mark_connecting,
            "HTTP11Connection.handle_request": _mark_sent,
            "HTTP2Connection.handle_request": _mark_sent,
            "AsyncHTTP11Connection.handle_async_request": _mark_sent,
            "AsyncHTTP2Connection.handle_async_request": _mark_sent,
            "ClientRequest.send": _mark_sent,  # aiohttp
            "Thread.start": _adopt_thread,
        }
        # The callbacks also run while the interpreter exits, when the module's globals are gone.
        readers, status_readers = responses.READERS, responses.STATUS_READERS
        disable, events = monitoring.DISABLE, monitoring.events

        # A global event also finds code that is imported later, or that a tracer has wrapped. Any
        # other function raises it only once.
        def on_start(code: CodeType, _: int) -> object:
            if code.co_qualname in status_readers:
                monitoring.set_local_events(tool, code, events.PY_RETURN)
            hook = hooks.get(code.co_qualname)
            return hook() if hook else disable

        def on_unwind(code: CodeType, _: int, error: BaseException) -> None:
            if code.co_qualname in readers:
                responses.on_failure(sys._getframe(1), error)

        for tool in _FREE_TOOL_IDS:
            if monitoring.get_tool(tool) is None:
                monitoring.use_tool_id(tool, "effectd")
                monitoring.register_callback(tool, events.PY_START, on_start)
                monitoring.register_callback(tool, events.PY_RETURN, responses.on_return)
                monitoring.register_callback(tool, events.PY_UNWIND, on_unwind)
                monitoring.set_events(tool, events.PY_START | events.PY_UNWIND)
                break


def connection_of(frame: FrameType, kinds: frozenset[str] = _AUDITED | _MONITORED) -> object:
    """Return the connection that `frame` opens, or None unless its class is one of `kinds`."""
    if frame.f_code.co_name not in ("connect", "_connect", "_new_conn"):
        return None
    connection = frame.f_locals.get("self")
    names = {f"{base.__module__}.{base.__name__}" for base in type(connection).__mro__}
    if "urllib3.http2.connection.HTTP2Connection" in names:  # it bypasses its base's `send`
        return None
    return connection if names & kinds else None


def _audit(event: str, _: object) -> None:
    if event in {"http.client.send", "smtplib.send"}:
        _mark_sent()
        responses.inspect_stripe_retry()
    elif event in {
        "http.client.connect",
        "smtplib.connect",
        "socket.getaddrinfo",
        "socket.connect",
    }:
        _mark_connecting(_AUDITED)
        responses.inspect_stripe_retry()
    elif event in {"subprocess.Popen", "os.system", "os.posix_spawn", "os.fork"}:
        # The author vouches for what precedes the request, but not for a fallback such as sendmail.
        scope = nearest_scope()
        if scope and scope.has_tried:
            scope.mark_may_have_sent()


def _adopt_thread() -> None:
    thread = sys._getframe(2).f_locals.get("self")  # of the frame that has raised the event
    if isinstance(thread, threading.Thread) and (scope := nearest_scope()):
        scope.adopt(thread)


def _mark_sent() -> None:
    if scope := current_scope():
        scope.mark_sent()
    elif scope := nearest_scope():  # a pool's thread may also be working for someone else
        scope.mark_may_have_sent()


def _mark_connecting(kinds: frozenset[str] = _AUDITED | _MONITORED) -> None:
    if scope := current_scope():
        for frame, _ in traceback.walk_stack(sys._getframe()):
            if (connection := connection_of(frame, kinds)) is not None:
                scope.watched[id(connection)] = connection
                scope.has_tried = True
                with suppress(RuntimeError):  # no event loop is running
                    scope.loops.add(asyncio.get_running_loop())
                return
