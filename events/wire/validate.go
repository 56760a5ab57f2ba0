package wire

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/effectd/effectd/events"
)

// This file contains the request validation that does not depend on the ledger's state. Values that
// are well-formed but incorrect are rejected later by the ledger, with more specific error codes.
// For example, it returns `unknown_effect` for an effect ID that does not exist, and
// `binding_mismatch` for the wrong binding digest.

// These are the valid values of a request's `wait` field.
const (
	WaitNone     = "none"
	WaitAdmitted = "admitted"
	WaitTerminal = "terminal"
)

func checkWait(wait string, timeoutMS int64) *Error {
	if wait != "" {
		if refusal := CheckOneOf("wait", wait, WaitNone, WaitAdmitted, WaitTerminal); refusal != nil {
			return refusal
		}
	}
	return CheckMS("timeout_ms", timeoutMS)
}

func (r *TaskOpenRequest) check() *Error {
	return firstError(checkHolders(r.Holders), CheckID("task_id", r.TaskID), CheckOptionalID("parent", r.Parent), CheckAmounts("budgets", r.Budgets),
		CheckAmounts("exposure", r.Exposure), checkExpiry(r.ExpiresAt, r.ExpiresInMS, true), checkRequiredGuarantees(&r.Require),
		CheckLimits(r.Limits), CheckOptionalID("timezone", r.Timezone))
}

func (r *TaskCloseRequest) check() *Error { return CheckID("task_id", r.TaskID) }

func (r *TaskGetRequest) check() *Error {
	return firstError(CheckID("task_id", r.TaskID), CheckPosition("min_position", r.MinPosition), CheckOptionalToken("principal", r.Principal))
}

func (r *TaskListRequest) check() *Error {
	return firstError(CheckOptionalID("under", r.Under), CheckOptionalID("cursor", r.Cursor), CheckAmount("limit", r.Limit),
		CheckPosition("min_position", r.MinPosition))
}

// check validates the context. It rejects fields that are present but empty, because the sealed
// context cannot distinguish an empty field from an absent one.
func (c *SealedContext) check() *Error {
	if c.RunID == nil {
		return FieldError(InvalidRequest, "run_id", "is required")
	}
	if c.CausalID == nil {
		return FieldError(InvalidRequest, "causal_id", "is required")
	}
	return firstError(CheckID("run_id", *c.RunID), CheckID("causal_id", *c.CausalID), checkContextField("service", c.Service),
		checkContextField("session", c.Session), checkContextField("process", c.Process), checkContextField("host_binding", c.HostBinding), checkContextField("subject", c.Subject))
}

func checkContextField(field string, text *string) *Error {
	if text == nil {
		return nil
	}
	if *text == "" {
		return FieldError(InvalidRequest, field, "must not be empty if present")
	}
	return CheckOptionalID(field, *text)
}

func (r *PrepareRequest) check() *Error {
	if string(r.Precondition) == "null" {
		r.Precondition = nil
	}
	if r.Payload == nil {
		return FieldError(InvalidRequest, "payload", "is required")
	}
	if r.Version < 0 {
		return FieldError(InvalidRequest, "version", "must be a positive integer")
	}
	return firstError(CheckID("task_id", r.TaskID), CheckToken("operation", r.Operation), CheckAmounts("max_cost", r.MaxCost),
		checkExpiry(r.ExpiresAt, r.ExpiresInMS, false), checkRequiredGuarantees(&r.Require), r.SealedContext.check())
}

// checkExpiry validates an expiry, which can be specified either as an absolute time or as a
// duration, but not as both.
func checkExpiry(at string, inMS int64, needed bool) *Error {
	switch {
	case inMS == 0 && needed:
		return CheckTime("expires_at", at)
	case inMS == 0:
		return CheckOptionalTime("expires_at", at)
	case at != "":
		return FieldError(InvalidRequest, "expires_in_ms", "set either \"expires_at\" or \"expires_in_ms\", not both")
	}
	if longest := int64(100 * 365 * 24 * time.Hour / time.Millisecond); inMS < 0 || inMS > longest {
		return FieldError(InvalidRequest, "expires_in_ms", fmt.Sprintf("must be between 1 and %d milliseconds", longest))
	}
	return nil
}

// checkRequiredGuarantees validates a list of guarantees, and then sorts and deduplicates the list
// so that the order does not affect the request digest.
func checkRequiredGuarantees(of *[]events.Guarantee) *Error {
	if *of != nil && len(*of) == 0 {
		return FieldError(InvalidRequest, "require", "must not be empty if present")
	}
	for i, g := range *of {
		if refusal := CheckOneOf("require."+strconv.Itoa(i), g, events.Guarantees()...); refusal != nil {
			return refusal
		}
	}
	slices.Sort(*of)
	*of = slices.Compact(*of)
	return nil
}

func (r *SubmitRequest) check() *Error {
	return firstError(r.PrepareRequest.check(), checkWait(r.Wait, r.TimeoutMS), CheckOptionalID("retry_of", r.RetryOf),
		CheckOptionalID("replaces", r.Replaces), CheckOptionalID("run_prefix", r.RunPrefix))
}

// check validates the effect ID and the binding digest. It does not need to validate the context
// fields, because the ledger compares them with the context that was sealed when the effect was
// prepared.
func (r *AdmitRequest) check() *Error {
	return firstError(CheckID("effect_id", r.EffectID), CheckID("binding_digest", r.BindingDigest))
}

func (r *GetRequest) check() *Error {
	named := firstError(CheckOptionalID("effect_id", r.EffectID), CheckOptionalID("run_id", r.RunID), CheckOptionalID("causal_id", r.CausalID),
		CheckOptionalID("intent_sha256", r.IntentSHA256), CheckOptionalID("idempotency_key", r.IdempotencyKey))
	if named != nil {
		return named
	}
	names := 0
	for _, given := range []bool{r.EffectID != "", r.RunID != "" || r.CausalID != "", r.IntentSHA256 != "", r.IdempotencyKey != ""} {
		if given {
			names++
		}
	}
	switch {
	case names == 0 || (r.RunID == "") != (r.CausalID == "") && names == 1:
		return FieldError(InvalidRequest, "effect_id", "identify the effect by \"effect_id\", \"intent_sha256\" or \"idempotency_key\", "+
			"or by \"run_id\" together with \"causal_id\"")
	case names > 1:
		return FieldError(InvalidRequest, "effect_id", "identify the effect in only one way: by \"effect_id\", \"intent_sha256\" or \"idempotency_key\", "+
			"or by \"run_id\" together with \"causal_id\"")
	case r.RunPrefix != "" && r.RunID == "":
		return FieldError(InvalidRequest, "run_id", "is required with \"run_prefix\"")
	}
	return firstError(checkWait(r.Wait, r.TimeoutMS), CheckPosition("min_position", r.MinPosition), CheckOptionalID("run_prefix", r.RunPrefix))
}

func (r *ListRequest) check() *Error {
	if r.State != "" {
		if refusal := CheckOneOf("state", State(r.State), States()...); refusal != nil {
			return refusal
		}
	}
	return firstError(r.EffectFilter.check(), r.Fields.check(), checkShownFields(r.ShowFields), CheckOptionalToken("operation", r.Operation), CheckOptionalID("task_id", r.TaskID), CheckOptionalTime("since", r.Since),
		CheckOptionalTime("until", r.Until), CheckOptionalID("search", r.Search), CheckAmount("limit", r.Limit), CheckPosition("min_position", r.MinPosition))
}

func (r *HistoryRequest) check() *Error {
	return firstError(CheckID("effect_id", r.EffectID), CheckPosition("min_position", r.MinPosition))
}

func (r *EffectReasonRequest) check() *Error { return CheckID("effect_id", r.EffectID) }

func (r *RevokeRequest) check() *Error { return CheckID("effect_id", r.EffectID) }

func (r *PendingRequest) check() *Error {
	return firstError(CheckOptionalID("effect_id", r.EffectID), CheckAmount("limit", r.Limit), CheckPosition("min_position", r.MinPosition))
}

// check validates the request, except for the statement, signature and public key. The ledger
// checks those fields itself, and reports any problems with them as `approval_invalid`.
func (r *ApprovalRequest) check() *Error {
	if refusal := checkSingleSignature(r.WebAuthn, r.Signature, r.PublicKey); refusal != nil {
		return refusal
	}
	if r.Effects == nil {
		return CheckID("effect_id", r.EffectID)
	}
	if r.EffectID != "" {
		return FieldError(InvalidRequest, "effect_id", "specify either \"effect_id\" or \"effects\", not both")
	}
	if n := len(*r.Effects); n == 0 || n > events.MaxBatch {
		return FieldError(InvalidRequest, "effects", fmt.Sprintf("must contain 1 to %d effects", events.MaxBatch))
	}
	named := map[events.EffectID]bool{}
	for i, x := range *r.Effects {
		field := "effects." + strconv.Itoa(i) + ".effect_id"
		if refusal := CheckID(field, x.EffectID); refusal != nil {
			return refusal
		}
		if named[x.EffectID] {
			return FieldError(InvalidRequest, field, "the effect is listed twice")
		}
		named[x.EffectID] = true
	}
	return nil
}

// checkSingleSignature rejects a request that is signed with both a passkey and a user's key.
func checkSingleSignature(by *events.WebAuthn, signature, publicKey string) *Error {
	if by != nil && (signature != "" || publicKey != "") {
		return FieldError(InvalidRequest, "webauthn", "cannot be combined with \"signature\" or \"public_key\"")
	}
	return nil
}

func (r *ReconcileRequest) check() *Error {
	if r.Method != "" {
		if refusal := CheckOneOf("method", r.Method, events.MethodQuery, events.MethodResubmitSameKey); refusal != nil {
			return refusal
		}
	}
	return firstError(CheckID("effect_id", r.EffectID), CheckMS("deadline_ms", r.DeadlineMS))
}

func (r *SettleRequest) check() *Error {
	return firstError(checkEvidenceDocument(r.Evidence), checkSingleSignature(r.WebAuthn, r.Signature, r.PublicKey), CheckID("effect_id", r.EffectID),
		CheckOneOf("outcome", r.Outcome, events.OutcomeSucceeded, events.OutcomeFailed, events.OutcomePartial, events.OutcomeNoEffect),
		CheckAmounts("cost", r.Cost), CheckOptionalID("provider_ref", r.ProviderRef), CheckPosition("unchanged_since", r.UnchangedSince))
}

func checkEvidenceDocument(document events.Raw) *Error {
	if len(document) == 0 || document[0] != '{' {
		return FieldError(InvalidRequest, "evidence", "must be an object")
	}
	return nil
}

func (r *RunRequest) check() *Error {
	if r.Outcome != "" {
		if refusal := CheckOneOf("outcome", r.Outcome, events.RunSucceeded, events.RunRejected, events.RunApplicationFailed,
			events.RunExecutionFailed, events.RunOutcomeCancelled); refusal != nil {
			return refusal
		}
	}
	return CheckID("run_id", r.RunID)
}

func (r *OperationListRequest) check() *Error { return CheckAmount("limit", r.Limit) }

func (r *DenialListRequest) check() *Error {
	if _, err := strconv.ParseUint(r.Cursor, 10, 63); r.Cursor != "" && err != nil {
		return FieldError(InvalidRequest, "cursor", "is not a valid cursor for this ledger; pass the cursor from the "+
			"previous page unchanged")
	}
	return CheckAmount("limit", r.Limit)
}
