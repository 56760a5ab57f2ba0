"""Notices a request that may have acted, although a retry then hides its failure (invariant O2).

These hooks run inside foreign code. They keep a flag and a count, and read only the status.
"""

import sys
import traceback
from contextlib import suppress
from types import CodeType, FrameType
from typing import Any

from . import connections
from .evidence import (
    NOT_CONNECTED,
    Evidence,
    follows_redirect,
    frames_of,
    is_method,
    is_refusal,
    package_of,
)
from .scope import Scope, current_scope, find_callers

_PACKAGES = ("http", "urllib3", "httpcore", "aiohttp", "smtplib")
# These identify httpcore and aiohttp under another name.
_TRANSPORTS = frozenset(
    {
        *("ConnectionPool.handle_request", "AsyncConnectionPool.handle_async_request"),
        "TCPConnector._create_connection",
    }
)

# These return a response, or its status line.
STATUS_READERS = frozenset(
    {
        "HTTPResponse._read_status",  # http.client
        *("HTTP11Connection.handle_request", "AsyncHTTP11Connection.handle_async_request"),
        *("HTTP2Connection.handle_request", "AsyncHTTP2Connection.handle_async_request"),
        "ClientResponse.start",  # aiohttp
    }
)
# These raise if a response is lost or cut off.
READERS = STATUS_READERS | {
    *("HTTPResponse.begin", "HTTPResponse.read", "HTTPResponse.read_chunked"),
    *("PoolByteStream.__iter__", "PoolByteStream.__aiter__"),  # httpcore
    *("ClientResponse.read", "StreamReader.read"),  # aiohttp
    "SMTP.data",
}
# The caller stops reading, a pool chooses another connection, or a mail is refused.
_HARMLESS = ("GeneratorExit", "ConnectionNotAvailable", "SMTPDataError")


def hides_retries(kind: type) -> bool:
    """Report whether `kind` belongs to an SDK whose errors do not show its earlier tries."""
    return any(base.__name__ == "StripeError" for base in kind.__mro__)


def comes_from_transport(evidence: Evidence) -> bool:
    """Report whether an error has passed through a library whose sends can be observed."""
    frames = [frame for link in evidence.links for frame in frames_of(link)]
    return any(package_of(f) in _PACKAGES or is_method(f, _TRANSPORTS) for f in frames)


def has_other_request(evidence: Evidence, scope: Scope) -> bool:
    """Report whether there were several requests, of which one was not seen to be refused.

    Requests can overlap, so their order does not show which of them the error describes.
    """
    if scope.requests > 1:
        return scope.requests > scope.refusals
    if connections.is_monitored or not scope.requests:
        return False
    return any(map(_has_reused_connection, evidence.links))


def _has_reused_connection(error: Any) -> bool:
    """Without `sys.monitoring`, only its response shows that httpx has used a connection before."""
    with suppress(Exception):  # a property of a foreign class can raise
        stream = error.response.stream._stream._httpcore_stream._stream
        return bool(stream._connection._request_count > 1)
    return False


def on_return(_code: CodeType, _offset: int, value: object) -> None:
    reader = sys._getframe(1)
    if not _reads_response(reader):
        return
    if _is_inconclusive(value):
        _mark_open_request()
    # In another package, or without the context, the request may not have been counted.
    elif is_refusal(_read_status(value)) and package_of(reader) in _PACKAGES and current_scope():
        for scope in find_callers():
            scope.refusals += 1


def on_failure(reader: FrameType, error: BaseException) -> None:
    if type(error).__name__ not in _HARMLESS and _reads_response(reader):
        _mark_open_request()


def _reads_response(reader: FrameType) -> bool:
    """A reader in an unknown package counts, because it may be a fork or a vendored copy."""
    if getattr(reader.f_code, "co_qualname", "") == "StreamReader.read":
        return hasattr(type(reader.f_locals.get("self")), "readany")  # only aiohttp's has it
    return not connections.is_tunneling(reader)


def inspect_previous_try() -> None:
    """Without `sys.monitoring`, only the stack shows a redirect, or how Stripe's last try ended."""
    if not find_callers():
        return
    for frame, _ in traceback.walk_stack(sys._getframe()):
        if follows_redirect(frame):
            _mark_open_request()
        if frame.f_code.co_name == "_request_with_retries_internal":
            response, error = map(frame.f_locals.get, ("response", "connection_error"))
            if _is_inconclusive(response) or _is_loss(error):
                _mark_open_request()


def _is_loss(error: object) -> bool:
    return isinstance(error, Exception) and not any(
        NOT_CONNECTED.fullmatch(type(link).__name__)
        for link in Evidence(error, sys.exc_info()[1]).links
    )


def _is_inconclusive(response: object) -> bool:
    status = _read_status(response)
    return status >= 300 and not is_refusal(status)


def _read_status(response: object) -> int:
    """In the tuples of http.client and Stripe, the status is the second item."""
    status = response[1] if isinstance(response, tuple) else getattr(response, "status", None)
    return status if isinstance(status, int) else 0


def _mark_open_request() -> None:
    for scope in find_callers():
        scope.has_open_request = True
