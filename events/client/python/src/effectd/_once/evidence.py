"""Reads what an exception, and the errors behind it, show about a request (invariant O2).

Other libraries are never imported, so their errors are recognized by names and attributes. Signs of
an earlier try count in any package, because a fork or a vendored copy has another name. An
application can use the same names, so each sign needs a second one.
"""

import json
import re
import traceback
from collections.abc import Iterator, Mapping
from contextlib import suppress
from inspect import getattr_static
from types import FrameType
from typing import Any

from .._errors import Declined, NothingDone
from .codes import (
    follows_refused_hello,
    is_connect_rpc,
    is_made_up,
    read_smtp_replies,
    translate_code,
    translate_rpc_code,
)

# `once` refuses a listed class with such a name, so additions belong in _DOUBTFUL.
INTERRUPTED = re.compile(
    "Connection(Reset|Aborted|Closed|Lost)?Error|(Remote|Server)Disconnected|BrokenPipe|SSLEOF"
    "|(^|Read|Write|API)Timeout|^(Read|Write|Protocol|RemoteProtocol)Error"
    "|IncompleteRead|BadStatusLine|ExceptionGroup|NoAnswer|OutcomeUnknown"
)
# These precede the request, even if a timeout or a reset has caused them.
NOT_CONNECTED = re.compile(
    "(Connect|ClientConnector(DNS)?|NewConnection|NameResolution)Error"
    "|(Connect|Pool)Timeout(Error)?"
)
_DOUBTFUL = re.compile(
    f"{INTERRUPTED.pattern}|Timeout|TimedOut|DeadlineExceeded|^(Abort|Cancelled|EOF)Error"
    "|StreamTerminatedError"
    # The response cannot be read.
    "|Decod(e|ing)Error|ChunkedEncoding|ClientPayload|ContentTypeError|HttpProcessingError"
    "|LineTooLong|UnknownProtocol|HeaderParsing|Response(Parser|Streaming|Validation)|ChecksumError"
    # The service has responded, but not with a refusal.
    "|TooManyRedirects|RedirectClientError|^ResponseError|IdempotencyError"
)
# These mean an unreadable response, but their subclasses and namesakes do not.
_UNREADABLE = (
    "ssl.SSLError",
    "botocore.exceptions.HTTPClientError",
    "http.client.HTTPException",
    "urllib3.exceptions.InvalidHeader",
    "xml.etree.ElementTree.ParseError",
)
_DOUBTFUL_CODES = (
    *("ETIMEDOUT", "ECONNABORTED", "ECONNRESET", "EPIPE", "request-timeout", "invalid-json"),
    *("approval_required", "idempotency_error"),  # Stripe may yet perform, or has performed, it
)
# A timeout, a conflict, a failed dependency, or a cancellation can follow the action.
_DOUBTFUL_STATUSES = (408, 409, 424, 444, 460, 499)
_STATUS_NAMES = ("status", "status_code", "http_status", "statusCode", "HTTPStatusCode")
_CAUSE_NAMES = ("__cause__", "args", "cause", "reason", "detail", "errors", "exceptions")
_SOCKET_LAYER = ("builtins", "ssl", "socket", "asyncio", "anyio", "trio", "exceptiongroup")
_TESTED_FORKS = {"httpx2": "httpx", "httpcore2": "httpcore"}
_HISTORY_KEEPERS = frozenset(
    {
        *("Client._send_handling_redirects", "AsyncClient._send_handling_redirects"),  # httpx
        "ClientSession._request",  # aiohttp
    }
)
_REDIRECTORS = frozenset(
    {"SessionRedirectMixin.resolve_redirects", "HTTPRedirectHandler.http_error_302"}
)
_OVERSIZED = "message larger than max"  # a gRPC gateway answers 429 for such a response
_MAX_BODY = 64 * 1024  # bytes


class Evidence:
    """An exception and the errors behind it, except `earlier`, which preceded the call."""

    def __init__(self, error: BaseException, earlier: BaseException | None) -> None:
        self.links: list[object] = []  # exceptions, or their descriptions in a mapping
        seen = {(id(earlier), False), (id(earlier), True)} - {(id(error), False)}
        queue: list[tuple[object, bool]] = [(error, False)]
        for link, is_connecting in queue:
            if (id(link), is_connecting) in seen:
                continue
            seen.add((id(link), is_connecting))
            is_excused = is_connecting and package_of(type(link)) in _SOCKET_LAYER
            if not is_excused:
                self.links.append(link)
            queue.extend(_find_causes(link, is_excused or _is_not_connected(link)))

    @property
    def may_have_acted(self) -> bool:
        return any(_is_doubtful(link) or _follows_doubtful_try(link) for link in self.links)

    @property
    def statuses(self) -> set[int]:
        return {status for link in self.links for status in _read_statuses(link)}

    def describe_status(self) -> str:
        """Return the outermost status, such as "HTTP 502" or "SMTP 451", or else ""."""
        for link in self.links:
            if replies := _select_statuses([*read_smtp_replies(link)], 100):
                return f"SMTP {replies[0]}"
            if statuses := _read_http_statuses(link):
                return f"HTTP {statuses[0]}"
        return ""


def package_of(source: type | FrameType) -> str:
    """Return the top-level package of a class or a frame, or the original of a tested fork."""
    module = source.__module__ if isinstance(source, type) else source.f_globals.get("__name__")
    package = str(module).partition(".")[0]
    return _TESTED_FORKS.get(package, package)


def is_method(frame: FrameType, methods: frozenset[str]) -> bool:
    """Report whether `frame` runs one of `methods`, each named "Class.method", in any package."""
    bases = type(frame.f_locals.get("self")).__mro__
    return any(f"{base.__name__}.{frame.f_code.co_name}" in methods for base in bases)


def frames_of(link: object) -> list[FrameType]:
    """Return the frames through which an exception has passed, with the innermost last."""
    if not isinstance(link, BaseException):
        return []
    return [frame for frame, _ in traceback.walk_tb(link.__traceback__)]


def is_cancellation(link: object) -> bool:
    return type(link).__name__ in ("CancelledError", "Cancelled")


def find_wrapped(link: object) -> list[object]:
    """Return the values in which `link` may keep the errors that it wraps."""
    values = [_read(link, name) for name in _CAUSE_NAMES]
    return [v for value in values for v in (value if isinstance(value, list | tuple) else [value])]


def _find_causes(link: object, is_connecting: bool) -> Iterator[tuple[object, bool]]:
    """Yield the errors behind `link`, each with whether it is a part of a failure to connect."""
    items = find_wrapped(link) + [_read(earlier, "error") for earlier in _find_earlier_tries(link)]
    causes = [item for item in items if isinstance(item, BaseException | dict)]
    for cause in causes:
        yield cause, is_connecting
    # A context that is not also a cause may be the failure of an earlier request.
    context = _read(link, "__context__")
    if context is not None and all(context is not cause for cause in causes):
        is_hangup = follows_refused_hello(link) and frames_of(context)[:1] == frames_of(link)[-1:]
        yield context, is_hangup or (is_connecting and is_cancellation(context))


def _is_not_connected(link: object) -> bool:
    if is_connect_rpc(type(link)) or _read_rpc_statuses(link):
        return False
    return isinstance(link, ConnectionRefusedError) or bool(
        NOT_CONNECTED.fullmatch(type(link).__name__)
    )


def _is_doubtful(link: object) -> bool:
    if _is_not_connected(link) or follows_refused_hello(link):
        return False
    kind = type(link)
    if f"{kind.__module__}.{kind.__name__}" in _UNREADABLE:
        return True
    names = [base.__name__ for base in kind.__mro__] + _read_texts(link, "name", "type")
    # A subclass of these has the application's name, which shows nothing.
    if not isinstance(link, NothingDone | Declined) and any(map(_DOUBTFUL.search, names)):
        return True
    if is_made_up(link) or _is_oversized(link):
        return True
    if any(code in _DOUBTFUL_CODES for code in _read_texts(link, "code", "type")):
        return True
    return not all(map(is_refusal, _read_statuses(link)))


def _is_oversized(link: object) -> bool:
    content = _read(_read(link, "response"), "_content")
    if isinstance(content, bytes) and _OVERSIZED.encode() in content:
        return True
    return any(isinstance(text, str) and _OVERSIZED in text for text in _read(link, "args") or ())


def is_refusal(status: int) -> bool:
    return 400 <= status < 500 and status not in _DOUBTFUL_STATUSES


def _follows_doubtful_try(link: object) -> bool:
    """Report whether the library has retried, or followed a redirect, after a possible action."""
    if _read(_read(_read(link, "response"), "ResponseMetadata"), "RetryAttempts"):
        return True  # botocore does not keep what happened to its earlier tries
    if any(map(_is_later_try, frames_of(link))):
        return True
    return any(map(_is_doubtful, _find_earlier_tries(link)))


def _is_later_try(frame: FrameType) -> bool:
    if frame.f_code.co_name == "_send_request" and "operation_model" in frame.f_locals:  # botocore
        attempts = frame.f_locals.get("attempts")
        return isinstance(attempts, int) and attempts > 1
    return _follows_redirect(frame)


def _follows_redirect(frame: FrameType) -> bool:
    match frame.f_code.co_name:
        case "resolve_redirects" | "http_error_302":  # requests and urllib
            return is_method(frame, _REDIRECTORS)
        case "urlopen":  # urllib3
            history = _read(frame.f_locals.get("retries"), "history") or ()
            return any(_read(earlier, "redirect_location") for earlier in history)
    return False


def _find_earlier_tries(link: object) -> list[object]:
    """Return the records of earlier responses and errors that the HTTP libraries keep.

    An exception without a response does not have them, but the frames of its traceback do.
    """
    response = _read(link, "response")
    holders = [link, response, *(_read(r, "retries") for r in (response, _read(response, "raw")))]
    for frame in frames_of(link):
        if is_method(frame, _HISTORY_KEEPERS):
            holders.append(frame.f_locals)
        if frame.f_code.co_name == "urlopen":  # urllib3
            holders.append(frame.f_locals.get("retries"))
        # A function that raises its own error for a status usually still has the response.
        holders += [v for v in list(frame.f_locals.values()) if _is_response(v)]
    histories = [_read(holder, "history") for holder in holders]
    return [item for items in histories if isinstance(items, list | tuple) for item in items]


def _is_response(value: object) -> bool:
    """The value may be the application's own, so none of its properties is evaluated."""
    if not type(value).__name__.endswith("Response"):
        return False
    has_status = any(isinstance(getattr_static(value, name, None), int) for name in _STATUS_NAMES)
    return has_status and getattr_static(value, "headers", None) is not None


def _find_parts(link: object) -> list[object]:
    """Return `link`, and the objects in which libraries keep its status and its code."""
    response = _read(link, "response")
    parts = [link, response, _read(response, "ResponseMetadata")]
    error = _read(link, "error")
    if not isinstance(error, BaseException):
        parts.append(error)
    content = _read(response, "_content")  # unlike `content`, this never reads from the network
    if isinstance(content, bytes) and len(content) <= _MAX_BODY:
        with suppress(ValueError, RecursionError):
            body = _read(json.loads(content), "error")
            parts.append({name: _read(body, name) for name in ("code", "type")})
    return [part for part in parts if part is not None]


def _read_texts(link: object, *names: str) -> list[str]:
    values = [_read(part, name) for part in _find_parts(link) for name in names]
    return [value for value in values if isinstance(value, str)]


def _read_statuses(link: object) -> list[int]:
    if status := translate_code(link):
        return [status]
    # Most numeric codes are the service's own, but some libraries have the status there.
    statuses = _read_http_statuses(link) or _select_statuses([_read(link, "code")], 400)
    return statuses + _read_rpc_statuses(link)


def _read_rpc_statuses(link: object) -> list[int]:
    if not isinstance(link, BaseException):
        return []
    is_grpclib = any(base.__name__ == "GRPCError" for base in type(link).__mro__)
    status = translate_rpc_code(_read(link, "status" if is_grpclib else "code"))
    return [status] if status else []


def _read_http_statuses(link: object) -> list[int]:
    values = [_read(part, name) for part in _find_parts(link) for name in _STATUS_NAMES]
    return _select_statuses(values, 100)


def _select_statuses(values: list[object], lowest: int) -> list[int]:
    numbers = [int(v) if isinstance(v, str) and re.fullmatch(r"\d{3}", v) else v for v in values]
    return [number for number in numbers if isinstance(number, int) and lowest <= number < 600]


def _read(source: object, name: str) -> Any:
    """Return an attribute or an item, or None. A property of a foreign class can raise."""
    if name == "code" and package_of(type(source)) == "aiohttp":
        return None  # a deprecated alias of `status`, which warns
    try:
        if isinstance(source, Mapping) and not isinstance(source, BaseException):
            return source.get(name)
        return getattr(source, name, None)
    except Exception:
        return None
