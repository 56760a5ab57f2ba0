package aggregate

import (
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// Result is what a send, a query or a resubmission proved. The zero Outcome
// proves nothing; Reason then says why.
type Result struct {
	Outcome     events.Outcome  `json:"outcome"`
	Means       events.Means    `json:"means,omitzero"`
	Reason      events.Reason   `json:"reason"`
	Evidence    events.Evidence `json:"evidence"`
	Cost        events.Amounts  `json:"cost,omitempty"` // measured, per unit; a unit that is absent was not measured
	CostInvalid bool            `json:"cost_invalid,omitzero"`
	ProviderRef string          `json:"provider_ref,omitzero"`
	// Retry reports that the matched rule, which Evidence.Rule identifies, has "retry: true".
	Retry bool `json:"retry,omitzero"`
	// RetryAfterMS is the delay that the service requested, or 0.
	RetryAfterMS int64 `json:"retry_after_ms,omitzero"`
}

// In is the result as a log of a format can hold it. What a program may have left alive
// is never left out: who cannot read that does not take the result.
func (r Result) In(format int) Result {
	if format < 2 && r.over() {
		r.Evidence.Cleanup = nil
	}
	if format < 3 {
		r.Retry, r.RetryAfterMS, r.Evidence.Result, r.Evidence.ResultSealed = false, 0, nil, ""
	}
	if !isEmbeddable(r.Evidence.Result) {
		r.Evidence.Result = nil
	}
	return r
}

// isEmbeddable reports whether a result is canonical JSON that stays within [events.MaxDepth] inside
// any message. Readers refuse a deeper message, and would lose the outcome with the result.
func isEmbeddable(result events.Raw) bool {
	if len(result) == 0 {
		return true
	}
	const envelopeDepth = 16
	nested := strings.Repeat("[", envelopeDepth) + string(result) + strings.Repeat("]", envelopeDepth)
	canonical, err := events.Canonicalize([]byte(nested))
	return err == nil && string(canonical) == nested
}

// over reports whether nothing that was sent, or started, can act any more.
func (r Result) over() bool { return r.Evidence.Cleanup == nil || r.Evidence.Cleanup.Over }

// NotSent is the error of a request of which it is proven that no byte of it left.
type NotSent string

func (e NotSent) Error() string { return string(e) }

// Kept is what may be kept of a result: no secret, and of a protected payload nothing
// that its contract does not expose. With a protected payload, Evidence.Result may still contain
// hidden fields, so the caller must move it into Evidence.ResultSealed.
func (r Result) Kept(c *operation.Contract, p operation.Payload, secrets []string) Result {
	r = r.Scrubbed(secrets)
	if c.Payload == operation.PayloadProtected {
		result := r.Evidence.Result
		r = r.Scrubbed(c.Hidden(p))
		r.Evidence.Result = result
		r.Evidence.SHA256 = "" // of an answer, or a file: whoever guesses the payload could tell by it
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
		quoted = quoted[1 : len(quoted)-1] // as it stands inside a JSON string
		r.ProviderRef = strings.ReplaceAll(r.ProviderRef, secret, scrubbed)
		r.Evidence.Detail = strings.ReplaceAll(r.Evidence.Detail, secret, scrubbed)
		if len(r.Evidence.Named) > 0 {
			r.Evidence.Named = scrubJSON(r.Evidence.Named, quoted)
		}
		if len(r.Evidence.Result) > 0 {
			r.Evidence.Result = scrubJSON(r.Evidence.Result, quoted)
		}
	}
	return r
}

const scrubbed = "[secret]"

// scrubJSON replaces a value inside canonical JSON; if that would break the
// form, nothing of it is kept.
func scrubJSON(raw events.Raw, quoted string) events.Raw {
	out, err := events.Canonicalize([]byte(strings.ReplaceAll(string(raw), quoted, scrubbed)))
	if err != nil {
		return events.CanonicalOf(scrubbed)
	}
	return out
}

// maxWords bounds each text of the evidence of a result, in bytes.
const maxWords = 1 << 10

// bounded is the result with no more evidence than a record takes, whoever
// reported it: what is admitted can always be settled (SPEC 13, 14). What it
// proves stays.
func (r Result) bounded() Result {
	for _, text := range []*string{&r.Evidence.Detail, &r.Evidence.Reference, &r.Evidence.Rule, &r.Evidence.Source} {
		if len(*text) > maxWords {
			*text = strings.ToValidUTF8((*text)[:maxWords], "")
		}
	}
	if len(r.ProviderRef) > MaxEvidence { // a part of it would name something else
		r.ProviderRef = ""
	}
	if len(r.Evidence.Named) > MaxEvidence {
		r.Evidence.Named = events.CanonicalOf("too large to keep")
	}
	return r
}
