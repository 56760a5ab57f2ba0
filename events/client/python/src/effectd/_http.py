"""Builds HTTP requests, and interprets their responses and failures."""

import functools
import ipaddress
import math
import os
import re
import secrets
import ssl
from dataclasses import dataclass, field
from typing import Any, TypeAlias

import httpx

from ._advice import NEXT
from ._deadline import Deadline
from ._errors import Denied, EffectdError, InvalidRequest, NoAnswer, Unreachable, refusal_of
from ._request import encode
from ._stray import STRAY_REPLY, is_stray

GRACE = 5.5
"""The number of extra seconds allowed for a response to arrive after the requested wait ends."""

MAX_IN_FLIGHT = 256
"""The maximum number of concurrent requests per client.

Each request needs its own connection. Requests beyond this limit are queued.
"""

REQUEST_ID = "Effectd-Request-Id"
"""A header with a random value, which the node copies to its response."""

TLS_CA = "EFFECTD_TLS_CA"
"""A variable that names a file of further CA certificates, which are trusted only for the node."""

FAILURES = (httpx.RequestError, ssl.SSLError)
"""The exceptions that a failed HTTP request can raise.

`ssl.SSLError` is included because httpx does not wrap TLS errors raised by an asynchronous read.
"""


class Misconfigured(Unreachable):
    """The request did not reach a node, and resending it cannot help."""


Reply: TypeAlias = dict[str, Any] | EffectdError


@dataclass(frozen=True)
class Send:
    """A request to send once. If `wait` is set, the ledger waits at most that many seconds."""

    verb: str
    body: dict[str, Any]
    deadline: Deadline
    wait: float | None = None
    headers: dict[str, str] | None = None
    connect_time: float = math.inf  # limits the seconds to connect, for `once`
    id: str = field(default_factory=lambda: secrets.token_hex(16))


class Endpoint:
    """The address of a node's HTTP API, and the token used to authenticate with it."""

    def __init__(self, url: str | None, token: str | None) -> None:
        self.url = _parse_url(os.environ.get("EFFECTD_URL", "") if url is None else url)
        token = (os.environ.get("EFFECTD_TOKEN", "") if token is None else token).strip()
        if not re.fullmatch(r"[!-~]+", token):
            raise ValueError(
                "the token is missing or malformed; pass token= or set EFFECTD_TOKEN to the token "
                "that `effectd user token NAME` prints"
            )
        self._headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}

    @property
    def is_loopback(self) -> bool:
        """Whether the node is on this machine, so that requests must bypass any proxy."""
        return _is_loopback(self.url)

    def client_options(self) -> dict[str, Any]:
        """Return the keyword arguments for creating an httpx client for this endpoint."""
        limits = httpx.Limits(max_connections=MAX_IN_FLIGHT, max_keepalive_connections=20)
        # Loopback requests must bypass any proxy configured in the environment (invariant P5).
        return {"limits": limits, "trust_env": not self.is_loopback, "verify": self.load_tls()}

    def load_tls(self) -> ssl.SSLContext:
        """Return the TLS settings. Plain HTTP must work without readable certificates."""
        if self.url.scheme == "http":
            return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        return create_tls(os.environ.get(TLS_CA))

    def post_options(self, send: Send) -> dict[str, Any]:
        """Return the keyword arguments for httpx's `post`. The request must be sent right away."""
        body, timeout = send.body, max(send.deadline.left(), 0.001)
        if send.wait is not None:
            wait = send.deadline.cap(send.wait)
            body, timeout = {**body, "timeout_ms": int(wait * 1000)}, min(timeout, wait + GRACE)
        return {
            "url": f"{str(self.url).rstrip('/').removesuffix('/v1')}/v1/{send.verb}",
            "content": encode(body),
            "headers": {**self._headers, REQUEST_ID: send.id, **(send.headers or {})},
            "timeout": timeout,
            "follow_redirects": False,
        }

    def read(self, send: Send, response: httpx.Response) -> Reply:
        """Return the ledger's reply, or an error that indicates what happened to the request."""
        reply = self._parse(response)
        has_other_id = response.headers.get(REQUEST_ID, "") not in ("", send.id)
        if has_other_id or is_stray(send.verb, send.body, reply):
            return NoAnswer(f"{self.url}: {STRAY_REPLY}")
        return reply

    def _parse(self, response: httpx.Response) -> Reply:
        try:
            body = response.json()
        except ValueError:
            body = None
        status = response.status_code
        match body:
            case dict() if status == 200:
                return body
            # A proxy may return errors in the same format as the ledger, and it may also strip the
            # Effectd-Error header. Accept an error if it has that header or a known code.
            case {"error": {"code": str(code)} as error} if (
                response.headers.get("Effectd-Error") == code
                or code in _NOT_REFUSALS
                or code in NEXT
                or code == "wait_timeout"
            ):
                refusal = refusal_of(error)
                return _NOT_REFUSALS[code](str(refusal)) if code in _NOT_REFUSALS else refusal
        return NoAnswer(  # a proxy may have forwarded the request
            f"{self.url} returned status {status}, which is not an effectd response; "
            "check the URL and any proxy"
        )

    def classify(self, error: Exception) -> EffectdError:
        """Convert a connection failure into an error.

        The error's class indicates whether the request may have been processed (invariant P2).
        """
        problem = f"{self.url}: {str(error) or type(error).__name__}"
        if _is_certificate_error(error):
            return Misconfigured(f"{problem}; to trust a private CA, set {TLS_CA}")
        if isinstance(error, _BEFORE_REQUEST):
            return Unreachable(f"connect to {problem}")
        return NoAnswer(f"no response from {problem}")


# These error codes do not represent a decision on the request, so they are not treated as refusals.
_NOT_REFUSALS: dict[str, type[EffectdError]] = {
    "commit_unknown": NoAnswer,
    "token_invalidated": NoAnswer,
    "ledger_unavailable": Unreachable,
    "request_timeout": Unreachable,
    "unauthenticated": Denied,
}

# These failures occur before any part of the request has been sent.
_BEFORE_REQUEST = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout, httpx.ProxyError)


def create_tls(ca_file: str | None) -> ssl.SSLContext:
    """Trust the usual roots and those in `ca_file`. Raises OSError."""
    source = "SSL_CERT_FILE"
    try:
        context = httpx.create_ssl_context()
        if ca_file:
            source = TLS_CA
            context.load_verify_locations(ca_file)
    except OSError as error:
        error.strerror = f"{error.strerror}; check {source}"
        raise
    return context


def check_verb(verb: str) -> str:
    """Return `verb`, or raise InvalidRequest if it is not safe to use in a URL path."""
    if not re.fullmatch(r"[a-z][a-z0-9_.-]*", verb):
        raise InvalidRequest("verb", 'must be a verb such as "task.get"')
    return verb


@functools.lru_cache(maxsize=16)
def _parse_url(text: str) -> httpx.URL:
    advice = "pass url= or set EFFECTD_URL to the node's address, such as http://127.0.0.1:8222"
    try:
        url = httpx.URL(text)
    except httpx.InvalidURL:
        raise ValueError(f"the URL is malformed; {advice}") from None
    if url.scheme not in ("http", "https") or not url.host:
        raise ValueError(f"the URL is missing or is not an HTTP URL; {advice}")
    if url.userinfo or url.query or url.fragment:
        raise ValueError(f"the URL must not contain a user name, query or fragment; {advice}")
    return url


def _is_loopback(url: httpx.URL) -> bool:
    try:
        return ipaddress.ip_address(url.host).is_loopback
    except ValueError:
        return url.host == "localhost"


def _is_certificate_error(error: BaseException | None) -> bool:
    for _ in range(3):  # httpx wraps httpcore's error, which wraps the TLS error
        if error is None or isinstance(error, ssl.SSLCertVerificationError):
            return error is not None
        error = error.__cause__ or error.__context__
    return False
