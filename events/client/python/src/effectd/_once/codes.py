"""Translates the codes of RPCs, SMTP and curl to the HTTP statuses that prove the same."""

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
    return _GRPC.get(error.code().name, _DOUBTFUL)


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
