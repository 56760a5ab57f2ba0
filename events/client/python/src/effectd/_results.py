"""The five result types of a step, and the functions that convert the ledger's replies to them."""

import dataclasses
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import Any, Literal, TypeAlias

from ._advice import (
    MEANINGS,
    Advice,
    Fate,
    advice_of,
    advise,
    has_unapplied_correction,
    next_of,
    replacement_advice,
)

Outcome: TypeAlias = Literal["succeeded", "failed", "partial", "no_effect"]


class _Advised:
    """The members of every result that describes an effect, except for a refusal."""

    effect: dict[str, Any]

    @property
    def advice(self) -> Advice:
        """The ledger's advice on what to do next."""
        return advice_of(self.effect)

    @property
    def fate(self) -> Fate | None:
        """What has become of the step as a whole. None if it is queued."""
        return self.effect.get("fate")

    @property
    def next(self) -> str:
        """The advice in words."""
        return next_of(self.effect)


@dataclass(frozen=True, kw_only=True)
class Settled(_Advised):
    """The outcome is proven and final.

    Act on `advice` rather than on `outcome`, which stays as it is even if `contradicted` lists
    later evidence against it.

    If `means` is "accepted", the service has accepted a job that it may finish later, and
    `completion` reports the job's outcome. If `retryable` is true, nothing happened, and you can
    start another attempt by calling `do` with `retry=True`.
    """

    outcome: Outcome
    means: Literal["completed", "accepted"] | None
    reason: str | None
    provider_ref: str | None
    """The service's identifier for the effect."""
    cost: dict[str, int]
    """The cost at settlement. See `charged` for the current cost."""
    result: Any
    """The service's result, if the operation defines one."""
    retryable: bool
    effect: dict[str, Any] = dataclasses.field(repr=False)
    """The ledger's complete reply."""

    @property
    def completion(self) -> Outcome | None:
        """The outcome of an accepted job, or None if it is not known yet."""
        outcome: Outcome | None = self.effect.get("completion", {}).get("outcome")
        return outcome

    @property
    def charged(self) -> dict[str, int]:
        """The cost that is charged now, after any completion, contradiction or correction."""
        return dict(self.effect.get("charged", {}))

    @property
    def contradicted(self) -> list[dict[str, Any]]:
        """Later evidence that contradicts the recorded result."""
        return list(self.effect.get("contradicted", []))

    @property
    def corrections(self) -> list[dict[str, Any]]:
        """An operator's corrections of the cost, oldest first."""
        return list(self.effect.get("corrections", []))

    @property
    def returned(self) -> dict[str, Any] | None:
        """The service's report that it has undone the action, with the cost that it has kept."""
        return self.effect.get("returned")

    def __str__(self) -> str:
        text: str = self.outcome
        if self.completion:
            text += f" (accepted), completion: {self.completion}"
        elif self.means == "accepted":
            text += " (accepted, completion not confirmed)"
        if self.outcome == "no_effect" and self.reason not in (None, "classified"):
            text += f" ({self.reason})"
        if self.provider_ref:
            text += f", reference {self.provider_ref}"
        if self.charged:
            text += ", cost " + " ".join(f"{unit}={n}" for unit, n in sorted(self.charged.items()))
        if self.corrections:
            text += ", corrected by an operator"
        for later in self.contradicted:
            text += f", contradicted by later evidence ({later['outcome']})"
        if self.effect.get("step_in_doubt") and not self.contradicted:
            text += ", but the step may have taken effect"
        if has_unapplied_correction(self.effect):
            text += "; a correction has not been applied"
        return text


@dataclass(frozen=True, kw_only=True)
class Waiting(_Advised):
    """The effect needs human approval, and is sent automatically once it is approved.

    To get the outcome, call `wait`, or call `do` again. Submitting the same payload under another
    step would create a second effect.
    """

    approvers: list[str]
    until: datetime
    """When the effect expires if it is not approved."""
    effect: dict[str, Any] = dataclasses.field(repr=False)

    def __str__(self) -> str:
        who = " or ".join(self.approvers) or "an approver"
        permit = self.effect["permit"]
        if (missing := permit.get("needed", 1) - len(permit.get("approvals", []))) > 1:
            who = f"{missing} of {', '.join(self.approvers) or 'the approvers'}"
        return f"waiting for approval by {who}, until {self.until:%Y-%m-%dT%H:%M:%SZ}"


@dataclass(frozen=True, kw_only=True)
class Unknown(_Advised):
    """The effect may have happened, but there is no proof either way.

    The effect's budget stays reserved until the outcome is resolved. Never repeat the action under
    another step or by other means, because it could then happen twice. While `advice` is "wait",
    the node is still querying the service.
    """

    reason: str | None
    effect: dict[str, Any] = dataclasses.field(repr=False)

    def __str__(self) -> str:
        why = f" ({self.reason})" if self.reason else ""
        return (
            f"unknown{why}: the action may have been done, so do not attempt it again by any other "
            "means"
        )


@dataclass(frozen=True, kw_only=True)
class Underway(_Advised):
    """The effect is still in progress. To keep waiting, call `wait`, or call `do` again.

    For a request that is still in the queue, `effect` has only the state "queued" and the advice.
    """

    effect: dict[str, Any] = dataclasses.field(repr=False)

    def __str__(self) -> str:
        return f"underway: {self.effect['state']}"


@dataclass(frozen=True, kw_only=True)
class Refused:
    """The ledger rejected the request, so this call did not perform the action."""

    code: str | None
    """The error code, such as "budget_exceeded". None if the ledger no longer stores the reason."""
    field: str | None
    """The JSON name of the field that caused the refusal, such as "payload.amount"."""
    message: str
    next: str
    """Advice on what to do next. Includes a warning if an earlier request may have taken effect."""
    again: bool
    """Whether the run and step can be reused. Only `replaces` changes an effect's payload."""
    limit: dict[str, Any] | None
    """The limit that was exceeded, if the code is "limit_exceeded"."""
    retry_after: float | None
    """Seconds to wait until `limit` allows the effect. None if waiting alone is not enough."""
    effect: dict[str, Any] | None = dataclasses.field(repr=False)
    """The effect, or None if no effect was created."""
    error: dict[str, Any] = dataclasses.field(repr=False)
    """The complete error object that the ledger returned."""
    advice: Advice | None = None
    """The ledger's advice for the effect. None if there is none, and `request` has no advice."""
    fate: Fate | None = None
    """The fate of the effect's step. None if this request has no effect."""

    @property
    def request(self) -> dict[str, Any] | None:
        """The denial of the request that was published for the step, if there is one.

        If it has "advice", the step may have taken effect. Any `effect` beside a denial was created
        by an earlier request.
        """
        return self.error.get("request")

    @property
    def mismatch(self) -> dict[str, Any] | None:
        """How the request differs from its step's, if the code is "binding_mismatch"."""
        return self.error.get("mismatch")

    @property
    def not_replaced(self) -> str | None:
        """The open attempt that the request was meant to replace. It can still be sent."""
        return self.error.get("not_replaced")

    def __str__(self) -> str:
        return ": ".join(filter(None, ("refused", self.code, self.field, self.message)))


Result: TypeAlias = Settled | Waiting | Unknown | Refused | Underway


@dataclass(frozen=True, kw_only=True)
class Changes:
    """A page of the producer's effects, in the order of their last change, and of its denials."""

    items: list[dict[str, Any]]
    cursor: str
    """Continues after this page. Store it only after the page has been handled."""
    incomplete: bool
    """Whether a final state may be missing or abridged, as after a restore or a collection."""
    denied: list[dict[str, Any]] = dataclasses.field(default_factory=list)
    """The queued requests that were denied, oldest first. Handle them after the items."""
    denied_incomplete: bool = False
    """Whether denials may have been dropped."""


# Maps the reason why an effect was refused to an error code and message.
_REFUSALS = {
    "policy_denied": ("policy_denied", "the owner's policy does not allow the effect"),
    "approval_denied": ("policy_denied", "the approver denied the effect"),
    "expired": ("expired", "the effect expired before it was admitted"),
    "withdrawn": ("revoked", "the producer withdrew the effect"),
    "revoked": ("revoked", "an operator revoked the effect"),
    "superseded": ("revoked", "a correction from the producer stopped the effect"),
    "reissued": ("revoked", "an operator has requested the step again in place of the effect"),
    "task_closed": ("task_closed", "the effect's task or a parent task is closed"),
    "run_cancelled": ("run_cancelled", "the effect's run was canceled"),
    "operation_retired": ("operation_retired", "this version of the operation has been retired"),
    "business_key_outdated": (
        "operation_retired",
        "the operation's business key was declared or changed after the effect was prepared",
    ),
    "condition_unmet": (
        "condition_unmet",
        "an effect that the payload refers to was returned, replaced, contradicted or corrected",
    ),
    "contradicted": (
        "revoked",
        "new evidence shows that an earlier attempt of the step may have taken effect",
    ),
    "effect_context_mismatch": (
        "effect_context_mismatch",
        "the request's context differs from the context that the effect was prepared with",
    ),
    "duplicate_effect": (
        "duplicate_effect",
        "another effect already held the same business key, or was waiting for approval with it",
    ),
    None: (None, "the effect was refused; the ledger no longer stores the reason"),
}


def result_of(effect: dict[str, Any]) -> Result:
    """Return the result for the current state of an effect."""
    match effect:
        case {"state": "settled"}:
            return Settled(
                outcome=effect["outcome"],
                means=effect.get("means"),
                reason=effect.get("reason"),
                provider_ref=effect.get("provider_ref"),
                cost=effect.get("cost", {}),
                result=effect.get("result"),
                retryable=effect.get("retryable", False),
                effect=effect,
            )
        case {"state": "unknown"}:
            return Unknown(reason=effect.get("unknown", {}).get("reason"), effect=effect)
        case {"state": "refused"}:
            other = ("illegal_transition", "the effect ended before it was admitted")
            code, message = _REFUSALS.get(effect.get("reason"), other)
            if code == "duplicate_effect" and effect.get("key_reserved"):
                revoked = effect.get("reserved_by", "REVOKED_EFFECT")
                message = (
                    "a revoked step holds the business key, because its work may have been done "
                    "by hand; if it was not, an operator can free the key "
                    f"(effectd revoke {revoked} --release-key), and the work then needs a new step"
                )
            if reason := effect.get("refusal", {}).get("reason"):
                message += f": {reason}"
            return refused({"code": code, "message": message, "effect": effect})
        case {"state": "prepared", "permit": {"state": "pending"}}:
            return Waiting(
                approvers=effect["permit"].get("approvers", []),
                until=_parse_time(effect["expires_at"]),
                effect=effect,
            )
        case {"state": "permitted", "admit_error": error}:
            return refused({**error, "effect": effect})
    return Underway(effect=effect)


def refused(error: dict[str, Any]) -> Refused:
    """Convert an error from the ledger into a result that includes advice on what to do next."""
    denial = error.get("request", {})
    # After a denial, the effect and its advice belong to a different request.
    effect = None if denial else error.get("effect")
    advice, again, words = advise(denial.get("code", error["code"]), effect)
    words = replacement_advice(error) or words
    if "advice" in denial:
        advice, again, words = "ask_operator", False, MEANINGS["ask_operator"]
    elif denial.get("code") == "binding_mismatch":
        words = (
            "the step's newest queued request was denied, because the step already has the effect "
            "of a different request; check that effect, and use a new step only for a different "
            "action"
        )
    elif denial and again:
        words += ". Never use a new step for this action"
    elif not denial and error.get("due_to") == "gap":
        words = (
            "the log may have lost this step; if it may have been submitted before, check the "
            "service's records first, and never use a new step"
        )
    return Refused(
        code=error["code"],
        field=error.get("field"),
        message=error.get("message", ""),
        advice=advice,
        fate=effect.get("fate") if effect and advice else None,
        next=words,
        again=again,
        limit=error.get("limit"),
        retry_after=error.get("retry_after_ms", 0) / 1000 or None,
        effect=error.get("effect"),
        error=error,
    )


def _parse_time(text: str) -> datetime:
    # The ledger writes up to nine fractional digits, but Python 3.10 parses only three or six.
    seconds, _, fraction = text.removesuffix("Z").partition(".")
    return datetime.fromisoformat(f"{seconds}.{fraction:0<6.6}").replace(tzinfo=timezone.utc)
