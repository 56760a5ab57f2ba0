"""Perform payments, deletions and other irreversible actions at most once.

Protect a function of your own:

    @effectd.once("refund", key="{refund_id}")
    def refund(refund_id: str, cents: int) -> str: ...

Or let the node perform the action:

    with effectd.Client() as client:  # reads EFFECTD_URL and EFFECTD_TOKEN
        result = client.do(
            task="march", run="salaries-3", step="pay-anna",  # run and step identify the payment
            operation="charge", payload={"account": "anna", "amount": 250000},
        )

Invariants:

P1  A request is only ever resent with the same IDs and the same content.
P2  An error reports that a call had no effect only if none of the call's requests could have been
    processed. For this reason, once a response has been lost, the client ignores any refusal that
    the ledger issues before it has looked up the step.
P3  Only the ledger decides whether a retry or a new step is safe. The client never renames a step.
P4  A result always describes the latest attempt of a step, never a superseded attempt.
P5  The token is sent only to the configured URL and never appears in an error.
P6  A reply that is about another request counts as lost.
P7  A process never uses a connection or a lock that it has inherited through a fork.
"""

from . import testing
from ._advice import Advice, Fate
from ._client import AsyncClient, Client
from ._errors import (
    AlreadyDone,
    Declined,
    Denied,
    EffectdError,
    InProgress,
    InvalidRequest,
    Mismatch,
    NeedsApproval,
    NoAnswer,
    NotConnected,
    NothingDone,
    OutcomeUnknown,
    Refusal,
    TryLater,
    Unreachable,
)
from ._once.call import Found, NotFound
from ._once.decorator import once
from ._once.scope import idempotency_key
from ._request import Amendment, Options
from ._results import Changes, Outcome, Refused, Result, Settled, Underway, Unknown, Waiting

__all__ = [
    "Advice",
    "AlreadyDone",
    "Amendment",
    "AsyncClient",
    "Changes",
    "Client",
    "Declined",
    "Denied",
    "EffectdError",
    "Fate",
    "Found",
    "InProgress",
    "InvalidRequest",
    "Mismatch",
    "NeedsApproval",
    "NoAnswer",
    "NotConnected",
    "NotFound",
    "NothingDone",
    "Options",
    "Outcome",
    "OutcomeUnknown",
    "Refusal",
    "Refused",
    "Result",
    "Settled",
    "TryLater",
    "Underway",
    "Unknown",
    "Unreachable",
    "Waiting",
    "idempotency_key",
    "once",
    "testing",
]
