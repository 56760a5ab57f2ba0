"""Submit payments, deletions and other irreversible actions to an effectd ledger.

    with effectd.Client() as client:  # reads EFFECTD_URL and EFFECTD_TOKEN
        result = client.do(
            task="march", run="salaries-3", step="pay-anna",  # run and step identify the payment
            operation="charge", payload={"account": "anna", "amount": 250000},
        )

Invariants:

P1  A request is resent only with the same ids and content.
P2  An error claims that a call had no effect only if none of its requests can have been processed.
    After a lost response, refusals that the ledger issues before it looks up the step are ignored.
P3  Only the ledger decides whether a step may be retried, and the client never renames a step.
P4  A result describes the latest attempt of a step, never one that has a successor.
P5  The token is sent only to the configured URL, and appears in no error.
"""

from ._client import AsyncClient, Client
from ._errors import Denied, EffectdError, InvalidRequest, NoAnswer, Refusal, Unreachable
from ._request import Amendment, Options
from ._results import Outcome, Refused, Result, Settled, Underway, Unknown, Waiting

__all__ = [
    "Amendment",
    "AsyncClient",
    "Client",
    "Denied",
    "EffectdError",
    "InvalidRequest",
    "NoAnswer",
    "Options",
    "Outcome",
    "Refusal",
    "Refused",
    "Result",
    "Settled",
    "Underway",
    "Unknown",
    "Unreachable",
    "Waiting",
]
