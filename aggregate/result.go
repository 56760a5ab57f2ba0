package aggregate

import (
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// Result is the result of a send, a query or a resubmission. A zero Outcome means that nothing is
// proven, and Reason then explains why.
type Result struct {
	Outcome  events.Outcome  `json:"outcome"`
	Means    events.Means    `json:"means,omitzero"`
	Reason   events.Reason   `json:"reason"`
	Evidence events.Evidence `json:"evidence"`
	// Cost is the measured cost. Units that were not measured are omitted.
	Cost        events.Amounts `json:"cost,omitempty"`
	CostInvalid bool           `json:"cost_invalid,omitzero"`
	ProviderRef string         `json:"provider_ref,omitzero"`
	// Retry is true if the outcome rule that matched specifies "retry: true". `Evidence.Rule`
	// identifies that rule.
	Retry bool `json:"retry,omitzero"`
	// RetryAfterMS is the delay that the service requested, or 0.
	RetryAfterMS int64 `json:"retry_after_ms,omitzero"`
}

// In returns a copy of the result without the fields that the given log format cannot store. The
// exception is evidence that processes are still running. That evidence is always kept, so that an
// older version of effectd rejects the result instead of overlooking those processes.
func (r Result) In(format int) Result {
	if format < formatWithCleanup && r.isQuiescent() {
		r.Evidence.Cleanup = nil
	}
	if format < formatWithRetries {
		r.Retry, r.RetryAfterMS = false, 0
	}
	if format < formatWithResultsInLog {
		r.Evidence.Result, r.Evidence.ResultSealed = nil, ""
	}
	if !isEmbeddable(r.Evidence.Result) {
		r.Evidence.Result = nil
	}
	return r
}

// customRule is recorded as the rule of a result that a custom adapter drew from a response by its
// own means. The audit can then tell such a result from one whose rule was removed from the log.
const customRule = "custom"

// hasUnnamedRule reports whether r draws an outcome from a response without naming a rule, and is not
// the file adapter's report of a written file.
func (e *Effect) hasUnnamedRule(r Result) bool {
	isWrite := e.Prepared.Binding.Adapter.Kind == operation.KindFile && r.Outcome == events.OutcomeSucceeded && len(r.Cost) == 0
	return r.Outcome != events.OutcomeUnknown && r.Evidence.SHA256 != "" && r.Evidence.Rule == "" && !isWrite
}

// isEmbeddable reports whether a result is canonical JSON that can be embedded in any message
// without exceeding [events.MaxDepth]. Readers reject messages that exceed this depth, and would
// then lose the outcome along with the result.
func isEmbeddable(result events.Raw) bool {
	if len(result) == 0 {
		return true
	}
	const envelopeDepth = 16
	nested := strings.Repeat("[", envelopeDepth) + string(result) + strings.Repeat("]", envelopeDepth)
	canonical, err := events.Canonicalize([]byte(nested))
	return err == nil && string(canonical) == nested
}

// isQuiescent reports whether every request and process that the send started has finished.
func (r Result) isQuiescent() bool { return r.Evidence.Cleanup == nil || r.Evidence.Cleanup.Over }

// NotSent is the error for a request that is known to have failed before any of its bytes were
// sent.
type NotSent string

func (e NotSent) Error() string { return string(e) }

// Kept returns the part of a result that may be stored. It removes secrets and the hidden fields of
// a protected payload. Evidence.Result may still contain hidden fields, so the caller must move
// that value into Evidence.ResultSealed.
func (r Result) Kept(c *operation.Contract, p operation.Payload, secrets []string) Result {
	r = r.Scrubbed(secrets)
	if c.Payload == operation.PayloadProtected {
		result := r.Evidence.Result
		r = r.Scrubbed(c.Hidden(p))
		r.Evidence.Result = result
		// The digest of a response or file could be used to confirm a guess about the payload.
		r.Evidence.SHA256 = ""
	}
	return r
}

// Scrubbed replaces secret values wherever a service may have echoed them.
func (r Result) Scrubbed(secrets []string) Result {
	if r.Evidence.Detail != "" { // an error message may quote an encoded secret
		var encoded operation.Scrubber
		encoded.Add(secrets...)
		r.Evidence.Detail = encoded.Text(r.Evidence.Detail)
	}
	for _, secret := range secrets {
		if secret == "" {
			continue
		}
		quoted := string(events.CanonicalOf(secret))
		quoted = quoted[1 : len(quoted)-1] // as it appears inside a JSON string
		r.ProviderRef = strings.ReplaceAll(r.ProviderRef, secret, secretPlaceholder)
		r.Evidence.Detail = strings.ReplaceAll(r.Evidence.Detail, secret, secretPlaceholder)
		if len(r.Evidence.Named) > 0 {
			r.Evidence.Named = scrubJSON(r.Evidence.Named, quoted)
		}
		if len(r.Evidence.Result) > 0 {
			r.Evidence.Result = scrubJSON(r.Evidence.Result, quoted)
		}
	}
	return r
}

const secretPlaceholder = "[secret]"

// scrubJSON replaces a secret inside canonical JSON. If the result would be invalid, it replaces
// the whole document.
func scrubJSON(raw events.Raw, quoted string) events.Raw {
	out, err := events.Canonicalize([]byte(strings.ReplaceAll(string(raw), quoted, secretPlaceholder)))
	if err != nil {
		return events.CanonicalOf(secretPlaceholder)
	}
	return out
}

// maxEvidenceString is the maximum length in bytes of each string in a result's evidence.
const maxEvidenceString = 1 << 10

// truncateEvidence returns a copy of the result whose evidence is truncated to fit in a record, so
// that an admitted effect can always be settled (specification sections 13, 14). The outcome is
// never changed.
func (r Result) truncateEvidence() Result {
	for _, text := range []*string{&r.Evidence.Detail, &r.Evidence.Reference, &r.Evidence.Rule, &r.Evidence.Source} {
		if len(*text) > maxEvidenceString {
			*text = strings.ToValidUTF8((*text)[:maxEvidenceString], "")
		}
	}
	// Drop the reference, because a truncated one could identify something else.
	if len(r.ProviderRef) > MaxEvidence {
		r.ProviderRef = ""
	}
	if len(r.Evidence.Named) > MaxEvidence {
		r.Evidence.Named = events.CanonicalOf("too large to keep")
	}
	return r
}
