"""The part of a payment tool that does not depend on the agent framework."""

from typing import Any

import effectd

# Your own records. The model selects an invoice, and supplies no other part of the request.
INVOICES = {"INV-117": {"account": "acme", "cents": 4200}}


def payment(invoice: str) -> dict[str, Any] | None:
    """Return the request that pays an invoice, or None if there is no such invoice."""
    number = invoice.strip().upper()  # a model may spell the same invoice in several ways
    if number not in INVOICES:
        return None
    return {
        "task": "payables",
        "run": "invoices",  # the same in every conversation and process
        "step": f"pay-{number}",  # one invoice is one step
        "operation": "charge",
        "payload": INVOICES[number],
    }


def report(result: effectd.Result) -> str:
    """Describe a result to the model."""
    match result:
        case effectd.Settled(advice="done"):
            return str(result)
        case effectd.Refused(code="binding_mismatch"):
            return "This invoice was already submitted with other details. Ask a person to check."
        case effectd.Settled() | effectd.Refused():
            return f"{result}; {result.next}"
        case _:
            return f"{result}. Do not pay it in another way. Call this tool later for the outcome."
