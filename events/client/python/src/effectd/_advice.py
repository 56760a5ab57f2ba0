"""The next step after a refusal.

The advice never suggests a new step while the original step may have taken effect.
"""

from typing import Any

BEFORE_LOOKUP = frozenset(
    {
        "capacity_exhausted",
        "clock_untrusted",
        "forbidden",
        "ledger_untrusted",
        "method_not_allowed",
        "not_dispatching",
        "quota_exceeded",
        "unknown_verb",
    }
)
"""Refusals that may precede the lookup of the step. They prove nothing about earlier requests."""

# Refusals that create no effect but still rule out reusing the run and step.
_USED_UP = frozenset({"binding_mismatch", "unknown_run", "run_cancelled", "run_finished"})

_EARLIER = ". An earlier request for this step may still have taken effect"
_OPERATIONS = "call operation.list for the registered operations, then retry the same step"
_ANOTHER_RUN = "call run.get for its outcome, and use another run only for new actions"
_NO_OTHER_STEP = "make sure that this action was not submitted under another step"

NEXT: dict[str | None, str] = {
    "invalid_request": "correct the request and retry the same step",
    "invalid_payload": "correct the payload and retry the same step",
    "input_schema_violation": "make the payload match the operation's input schema and retry the "
    "same step",
    "record_too_large": "reduce the size of the payload and retry the same step",
    "cost_unbounded": "the operation's cost expression cannot be evaluated for this payload; "
    "correct the payload or the expression and retry the same step",
    "precondition_required": "read the current state of the resource, pass it as the "
    "precondition, and retry the same step",
    "precondition_unsupported": "the operation does not support preconditions; retry the same "
    "step without one",
    "unknown_operation": _OPERATIONS,
    "operation_retired": _OPERATIONS,
    "unsupported": "the operation or the ledger does not provide a required guarantee; see the "
    "error message for details",
    "unknown_task": "an operator must open the task with this user as a holder; then retry the "
    "same step",
    "task_closed": f"the task is closed; {_NO_OTHER_STEP}, then use an open task",
    "expired": f"the task or the request has expired; {_NO_OTHER_STEP}, then use a task and an "
    "expiry time that are still valid",
    "unknown_run": "the run belongs to another user; use your own run, but only for new actions",
    "run_cancelled": f"the run was canceled; {_ANOTHER_RUN}",
    "run_finished": f"the run has finished; {_ANOTHER_RUN}",
    "binding_mismatch": "this step was already used for a different request; call step() for its "
    "outcome. To repeat that request, send it unchanged. Use a new step only for a new action",
    "policy_denied": "the owner's policy does not allow this request",
    "paused": "this request had no effect; retry the same step after an operator has lifted the "
    "pause",
    "limit_exceeded": "the cost exceeds a limit of the task; retry the same step when the limit "
    "has reset or has been raised, with retry=True in case the effect has expired by then",
    "duplicate_effect": "this action was already requested; check the earlier effect's outcome, "
    "and do not submit the action under another step",
    "unknown_verb": f"correct the URL of the HTTP API; then retry the same step{_EARLIER}",
    "method_not_allowed": "configure the proxy to preserve the request's method; then retry the "
    f"same step{_EARLIER}",
    "budget_exceeded": "the cost exceeds the task's budget or the request's maximum cost; raise "
    "the budget (effectd task amend) or the maximum cost, or wait for budget to be released, then "
    "retry the same step",
    "exposure_exceeded": "too much of the task's budget is held by unknown effects; retry the "
    "same step after they are settled",
    "capacity_exhausted": "the ledger is full; retry the same step after an operator has freed "
    "space",
    "quota_exceeded": "this user has too many open requests or effects; retry the same step "
    f"later{_EARLIER}",
    "forbidden": f"this user's role may not submit effects, or the user has expired{_EARLIER}",
    "ledger_untrusted": "the ledger cannot record or send effects until an operator repairs it; "
    f"then retry the same step{_EARLIER}",
    "clock_untrusted": "an operator must correct the ledger's clock; then retry the same "
    f"step{_EARLIER}",
    "not_dispatching": "the ledger is not sending effects at the moment; retry the same step "
    f"later{_EARLIER}",
    "unknown_effect": "this user has no effect with this run and step; call do() to submit the "
    "step, which is safe even if it was already submitted",
}


def advise(code: str | None, effect: dict[str, Any] | None) -> tuple[bool, str]:
    """Return whether the run and step can be reused, and the next step."""
    advice = NEXT.get(code, "follow the advice in the message, and keep using the same step")
    match effect:
        case _ if code == "duplicate_effect":
            return False, advice
        case None:
            return code not in _USED_UP, advice
        case {"state": "prepared" | "permitted"}:
            return True, advice
        case {"state": "refused", "retryable": True} if code == "expired":
            return True, "it was not sent; to try again, repeat the same request with retry=True"
        case {"state": "refused"}:
            return False, (
                "it was not sent and never will be; if you still need it, fix the cause given in "
                "the message and submit it as a new step"
            )
    return False, "call step() for its outcome, and do not submit it under another step"
