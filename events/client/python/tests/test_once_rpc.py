"""What errors in the shapes of connectrpc, twirp and grpclib prove."""

import enum
from typing import Any

import pytest

from once_harness import load_cases, throw


class RpcError(Exception):
    def __init__(self, **attributes: object) -> None:
        vars(self).update(attributes)


class ConnectError(RpcError):
    """In connectrpc, this is any error of a call, and not a failure to connect."""


class GRPCError(RpcError):
    pass


class StreamTerminatedError(Exception):
    pass


def judge(ledger: Any, error: Exception, listed: str = "nothing_done") -> str:
    key = f"k{len(ledger.begun)}"
    with pytest.raises(type(error)):
        ledger.once(key, **{listed: type(error)})(lambda: throw(error))()
    return str(ledger.finished[key]["outcome"])


def member(name: str, value: object) -> enum.Enum:
    return enum.Enum("Code", {name: value})[name]


@pytest.mark.parametrize("case", load_cases("once_codes", "grpc"), ids=lambda case: case["name"])
def test_grpc_case(plain: Any, case: dict[str, Any]) -> None:
    name = case["name"].split()[-1]
    text = name.lower().replace("cancelled", "canceled")
    errors = {
        "a string": RpcError(code=text),
        "connectrpc": ConnectError(code=member(text.upper(), text)),
        "twirp": RpcError(code=member(text.title().replace("_", ""), text)),
        "grpclib": GRPCError(status=member(name, case["grpc"])),
    }
    outcomes = {shape: judge(plain, error, case["listed"]) for shape, error in errors.items()}
    assert outcomes == dict.fromkeys(errors, case["outcome"])


@pytest.mark.parametrize(
    ("error", "want"),
    [
        (StreamTerminatedError(), "unknown"),
        (RpcError(code="not_found", status=500), "unknown"),
        (RpcError(code="unauthenticated", status=500), "unknown"),
        (RpcError(code="resource_exhausted", status=429), "unknown"),
        (RpcError(code="bad_route", meta={"http_error_from_intermediary": "true"}), "unknown"),
        (GRPCError(status=member("PERMISSION_DENIED", 7), message="Received :status"), "unknown"),
        (RpcError(code="slow_down", status=429), "no_effect"),
        (RpcError(status=member("CANCELLED", 1)), "no_effect"),  # of an order
    ],
)
def test_code_only_adds_doubt(plain: Any, error: Exception, want: str) -> None:
    assert judge(plain, error) == want


# The places at which connectrpc raises, by their names in its source.
CONNECTRPC = """
class ConnectError(Exception):
    code = CODE

def _send_request_unary(cause=None):
    raise ConnectError from cause

def handle_response_complete(error=None):
    raise ConnectError

def decode_message():
    raise ConnectError

def validate_response():
    raise ConnectError
"""


@pytest.mark.parametrize(
    ("statement", "want"),
    [
        ("_send_request_unary()", "no_effect"),
        ("handle_response_complete()", "no_effect"),
        ("_send_request_unary(Exception('reset'))", "unknown"),
        ("handle_response_complete(ConnectError())", "unknown"),
        ("decode_message()", "unknown"),
        ("validate_response()", "unknown"),
        ("throw(ConnectError)", "unknown"),  # by an interceptor
    ],
)
@pytest.mark.parametrize("code", ["invalid_argument", "permission_denied"])
def test_code_of_connect_counts_only_from_the_service(
    plain: Any, code: str, statement: str, want: str
) -> None:
    module: dict[str, Any] = {"__name__": "connectrpc._client", "throw": throw, "CODE": code}
    exec(CONNECTRPC, module)
    with pytest.raises(module["ConnectError"]):
        plain.once(nothing_done=module["ConnectError"])(lambda: exec(statement, module))()
    assert plain.outcomes == {"k": want}
