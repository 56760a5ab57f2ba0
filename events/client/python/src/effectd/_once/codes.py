"""Translates the codes of RPCs, SMTP and curl to the HTTP statuses that prove the same."""

import re
import traceback
from contextlib import suppress
from enum import Enum
from itertools import pairwise
from typing import Any

_REFUSED, _UNAUTHORIZED, _DEFERRED, _DOUBTFUL = 400, 401, 429, 500

# A client produces RESOURCE_EXHAUSTED and UNIMPLEMENTED itself, for a response that it rejects.
_GRPC = {
    "INVALID_ARGUMENT": _REFUSED,
    "NOT_FOUND": _REFUSED,
    "FAILED_PRECONDITION": _REFUSED,
    "OUT_OF_RANGE": _REFUSED,
    "PERMISSION_DENIED": _UNAUTHORIZED,
    "UNAUTHENTICATED": _UNAUTHORIZED,
}
# The same codes in any spelling. A final refusal adds no doubt, so those are missing.
_RPC = {
    **dict.fromkeys(("canceled", "cancelled", "unknown", "deadlineexceeded"), _DOUBTFUL),
    **dict.fromkeys(("alreadyexists", "resourceexhausted", "aborted"), _DOUBTFUL),
    **dict.fromkeys(("unimplemented", "internal", "unavailable", "dataloss"), _DOUBTFUL),
    **dict.fromkeys(("permissiondenied", "unauthenticated"), _UNAUTHORIZED),
}
# Only their text shows that grpcio or grpclib has derived these from a reset, a proxy's page or a
# failed login.
_GRPC_OWN_MESSAGE = re.compile(
    "Received (RST_STREAM|http2 header with status|:status)|Stream removed|Getting metadata from"
)
# The functions in which connectrpc raises an error that it has received.
_CONNECT_RECEIVERS = ("_send_request_unary", "handle_end_message", "handle_response_complete")
_SMTP_SESSION = {"SMTPConnectError", "SMTPHeloError", "SMTPAuthenticationError"}
_SMTP_MESSAGE = {"SMTPSenderRefused", "SMTPRecipientsRefused", "SMTPDataError"}
_SMTP_LOGIN_REQUIRED = 530
_CURL_NOT_CONNECTED = (5, 6, 7, 60)  # two name lookups, the connection and the certificate


def translate_code(error: object) -> int | None:
    """Return None for an error of any other protocol."""
    bases = type(error).__mro__
    names = {base.__name__ for base in bases}
    with suppress(Exception):  # a code that cannot be read proves nothing
        if any(base.__module__ == "grpc" for base in bases):
            return _translate_grpc(error)
        if any(base.__module__ == "pycurl" for base in bases):
            return _translate_curl(error)
        return _translate_smtp(error, names) if "SMTPException" in names else None
    return _DOUBTFUL


def _translate_grpc(error: Any) -> int:
    # An error that an interceptor has created lacks the description of the transport.
    if not error.debug_error_string() or _GRPC_OWN_MESSAGE.search(error.details() or ""):
        return _DOUBTFUL
    return _GRPC.get(error.code().name, _DOUBTFUL)


def is_made_up(error: Any) -> bool:
    """Report whether the client of Connect, Twirp or grpclib has chosen an error's code itself."""
    if not isinstance(error, BaseException):
        return False
    if is_connect_rpc(type(error)):
        return not _is_received_by_connect(error)
    fields = vars(error)
    if any(base.__name__ == "GRPCError" for base in type(error).__mro__):
        return bool(_GRPC_OWN_MESSAGE.match(str(fields.get("message"))))
    meta = fields.get("meta") or fields.get("_meta")
    return isinstance(meta, dict) and "http_error_from_intermediary" in meta


def is_connect_rpc(kind: type) -> bool:
    """Every error of the Connect protocol is a ConnectError, not only a failure to connect."""
    return any(base.__module__.startswith(("connectrpc", "connecpy")) for base in kind.__mro__)


def _is_received_by_connect(error: BaseException) -> bool:
    """The error has no mark for this, so the place that has raised it must tell."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    if not frames or frames[-1].f_code.co_name not in _CONNECT_RECEIVERS:
        return False
    # A reset stream is the cause of the error, or the receiver's argument `error`.
    return error.__cause__ is None and not isinstance(frames[-1].f_locals.get("error"), Exception)


def translate_rpc_code(code: object) -> int | None:
    """Return None unless the name of `code` limits what an error proves."""
    name = code.name if isinstance(code, Enum) else code
    return _RPC.get(name.lower().replace("_", "")) if isinstance(name, str) else None


def read_smtp_replies(error: Any) -> list[int]:
    names = {base.__name__ for base in type(error).__mro__}
    if "SMTPRecipientsRefused" in names:
        return [reply for reply, _ in error.recipients.values()]
    return [error.smtp_code] if "SMTPResponseException" in names else []


def follows_refused_hello(error: object) -> bool:
    """Report whether a server hung up after it refused EHLO, which precedes a session's mail.

    Only that refusal makes smtplib try HELO. EHLO itself also fails in a session that has ended.
    """
    if not isinstance(error, OSError) or type(error).__name__ != "SMTPServerDisconnected":
        return False
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    names = [f.f_code.co_name for f in frames if f.f_globals.get("__name__") == "smtplib"]
    return ("ehlo_or_helo_if_needed", "helo") in pairwise(names)


def _translate_smtp(error: Any, names: set[str]) -> int:
    replies = read_smtp_replies(error)
    if not all(400 <= reply < 600 for reply in replies):
        return _DOUBTFUL
    if names & _SMTP_MESSAGE and _SMTP_LOGIN_REQUIRED in replies:
        return _UNAUTHORIZED
    if names & _SMTP_MESSAGE:
        return _REFUSED if all(reply >= 500 for reply in replies) else _DEFERRED
    return _UNAUTHORIZED if names & _SMTP_SESSION or follows_refused_hello(error) else _DOUBTFUL


def _translate_curl(error: Any) -> int:
    """curl also fails to connect when it resends or redirects, which only an open handle shows."""
    if error.args[0] not in _CURL_NOT_CONNECTED:
        return _DOUBTFUL
    *_, (frame, _) = traceback.walk_tb(error.__traceback__)
    handles = [value for value in frame.f_locals.values() if type(value).__name__ == "Curl"]
    sizes = {handle.getinfo(handle.REQUEST_SIZE) for handle in handles}
    return _DEFERRED if sizes == {0} else _DOUBTFUL
