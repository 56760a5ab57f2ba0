"""Watches a function connect and send, mostly through the interpreter's hooks (invariant O10).

The hooks are permanent, run inside foreign code, and see secrets. So they never read what is sent,
and keep nothing beyond the end of the call.
"""

import asyncio
import functools
import sys
import threading
import traceback
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from itertools import islice
from types import CodeType, FrameType
from typing import Any

from . import connections, responses, wrappers
from .evidence import package_of
from .scope import active, adopt, current_scope, find_callers

_FREE_TOOL_IDS = (4, 3)  # the others are meant for debuggers, coverage, profilers and optimizers
_LOOKUP_DEPTH = 4  # frames, from a future's constructor up to the lookup of asyncio


def install() -> None:
    """Prepare for a function that is about to run."""
    _install_hooks()
    if not connections.is_monitored:
        wrappers.wrap_imported()


@functools.cache
def _install_hooks() -> None:
    sys.addaudithook(_audit)
    _observe_delegation()
    if sys.version_info >= (3, 12):
        monitoring = sys.monitoring
        hooks: dict[str, Callable[[FrameType], None]] = {
            "HTTPConnection._new_conn": _watch,  # gevent hides the lookups of urllib3
            "HTTPConnection._connect": _watch_httpcore,
            "AsyncHTTPConnection._connect": _watch_httpcore,
            "TunnelHTTPConnection.handle_request": _watch_httpcore,
            "AsyncTunnelHTTPConnection.handle_async_request": _watch_httpcore,
            "HTTP11Connection.handle_request": _mark_sent,
            "HTTP2Connection.handle_request": _mark_sent,
            "AsyncHTTP11Connection.handle_async_request": _mark_sent,
            "AsyncHTTP2Connection.handle_async_request": _mark_sent,
            "TCPConnector._create_connection": connections.on_transport,  # aiohttp
            "ClientRequest.send": _mark_sent,
        }
        # The callbacks also run while the interpreter exits, when the module's globals are gone.
        readers, status_readers = responses.READERS, responses.STATUS_READERS
        disable, events, get_frame = monitoring.DISABLE, monitoring.events, sys._getframe
        calls = active

        # A global event also finds code that is imported later, or that a tracer has wrapped. Any
        # other function raises it only once.
        def on_start(code: CodeType, _: int) -> object:
            if code.co_qualname in status_readers:
                monitoring.set_local_events(tool, code, events.PY_RETURN)
            hook = hooks.get(code.co_qualname)
            return hook(get_frame(1)) if hook else disable

        def on_unwind(code: CodeType, _: int, error: BaseException) -> None:
            if code.co_qualname in readers:
                responses.on_failure(get_frame(1), error)
            if calls and code.co_name in connections.OPENER_NAMES:
                connections.on_failure(get_frame(1))

        for tool in _FREE_TOOL_IDS:
            if monitoring.get_tool(tool) is None:
                monitoring.use_tool_id(tool, "effectd")
                monitoring.register_callback(tool, events.PY_START, on_start)
                monitoring.register_callback(tool, events.PY_RETURN, responses.on_return)
                monitoring.register_callback(tool, events.PY_UNWIND, on_unwind)
                monitoring.set_events(tool, events.PY_START | events.PY_UNWIND)
                connections.is_monitored = True
                break


def _observe_delegation() -> None:
    """Work reaches a thread without the context, and before Python 3.12 without any event."""
    start, initialize = threading.Thread.start, Future.__init__

    @functools.wraps(start)
    def adopt_and_start(thread: threading.Thread, *args: Any, **kwargs: Any) -> None:
        adopt(thread, find_callers())
        start(thread, *args, **kwargs)

    @functools.wraps(initialize)
    def initialize_and_adopt(future: Future[Any], *args: Any, **kwargs: Any) -> None:
        initialize(future, *args, **kwargs)
        if (callers := find_callers()) and not _is_lookup(sys._getframe(1)):
            adopt(future, callers)

    threading.Thread.start = adopt_and_start  # type: ignore[method-assign, assignment]
    Future.__init__ = initialize_and_adopt  # type: ignore[method-assign, assignment]


def _is_lookup(frame: FrameType) -> bool:
    """A lookup goes on after its timeout, but cannot send a request."""
    stack = islice(traceback.walk_stack(frame), _LOOKUP_DEPTH)
    return any((package_of(f), f.f_code.co_name) == ("asyncio", "getaddrinfo") for f, _ in stack)


def _audit(event: str, args: tuple[Any, ...]) -> None:
    if event in {"http.client.send", "smtplib.send"}:
        sender = sys._getframe(1)
        _mark_sent(sender, bool(active) and connections.begins_request(sender, args[1]))
    elif event in {
        "http.client.connect",
        "smtplib.connect",
        "socket.getaddrinfo",
        "socket.connect",
    }:
        caller = sys._getframe().f_back or sys._getframe()  # a thread can begin in C
        _watch(caller, connections.AUDITED)
        if event == "socket.connect":
            connections.on_socket(caller, args[0])
            if active and not connections.is_monitored:  # the function may have imported a library
                wrappers.wrap_imported()
    elif event in {"subprocess.Popen", "os.system", "os.posix_spawn", "os.fork"}:
        # SDKs run programs such as uname before a request. A later one may be a fallback.
        for scope in find_callers():
            scope.may_have_sent |= scope.has_tried
            scope.has_started_process = True


def _mark_sent(sender: FrameType, begins_request: bool = True) -> None:
    callers = find_callers()
    if callers and not connections.is_tunneling(sender):
        is_mail = package_of(sender) == "smtplib"
        for scope in callers:
            connections.count_established(scope)
            scope.mark_sent(is_delegated=not current_scope())
            if begins_request:
                scope.count_request(sender.f_locals.get("self"))
                scope.mails += is_mail
                scope.http_requests += not is_mail
        if begins_request and not is_mail:
            responses.on_request(sender)


def _watch_httpcore(frame: FrameType) -> None:
    if package_of(frame) == "httpcore":
        connections.on_transport(frame)
        _watch(frame)


def _watch(caller: FrameType, kinds: frozenset[str] = connections.OBSERVED) -> None:
    if scope := current_scope():
        for frame, _ in traceback.walk_stack(caller):
            if (connection := connections.connection_of(frame, kinds)) is not None:
                scope.watched[id(connection)] = connection
                scope.has_tried = True
                with suppress(RuntimeError):  # no event loop is running
                    scope.loops.add(asyncio.get_running_loop())
                return
