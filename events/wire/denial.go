package wire

import (
	"strings"

	"github.com/effectd/effectd/events"
)

// A Denial is a message in the EFFECT_DENIALS stream. It records a request that was denied without
// any event being written to the log, or any refused request of a bearer token. A Denial may contain
// field names, but never contains values from the payload.
type Denial struct {
	V         int              `json:"v"`
	Time      events.Instant   `json:"time"`
	Tenant    events.Tenant    `json:"tenant"`
	Principal events.Principal `json:"principal"`
	Verb      Verb             `json:"verb"`
	Code      Code             `json:"code"`
	Field     string           `json:"field,omitzero"`
	Message   string           `json:"message"`
	// TokenID identifies the request's bearer token. Versions before 0.8.0 did not set it.
	TokenID string `json:"token_id,omitzero"`
	// EffectID is set if the request refers to a known effect.
	EffectID events.EffectID `json:"effect_id,omitzero"`
	// RequestSeq is the request's sequence number in EFFECT_REQUESTS, if it was queued.
	RequestSeq uint64          `json:"request_seq,omitzero"`
	RunID      events.RunID    `json:"run_id,omitzero"`
	CausalID   events.CausalID `json:"causal_id,omitzero"`
	// QueuedAt is the time at which the request was queued. Versions before 0.4.0 did not set it.
	QueuedAt events.Instant `json:"queued_at,omitzero"`
	// RetryOf is the `retry_of` of a queued request. Versions before 0.5.0 did not set it.
	RetryOf events.EffectID `json:"retry_of,omitzero"`
	// Replaces is the `replaces` of a queued request.
	Replaces events.EffectID `json:"replaces,omitzero"`
	// Continues is the latest attempt that the step had when a queued retry or correction was denied,
	// whichever attempt the request named. Versions before 0.11.0 did not set it.
	Continues events.EffectID `json:"continues,omitzero"`
	// Operation is the operation that a queued request named. Versions before 0.6.0 did not set it.
	Operation events.OperationName `json:"operation,omitzero"`
	// LatestAttempt and Superseded are those of the [Mismatch] of a queued request. Superseded is not
	// set if the request reverts.
	LatestAttempt events.EffectID `json:"latest_attempt,omitzero"`
	Superseded    bool            `json:"superseded,omitzero"`
	// Advice is [AdviceAskOperator] if a queued request may have taken effect in history that the
	// log lacks. It is set by `denial.list`, and is never stored.
	Advice Advice `json:"advice,omitzero"`
	// Shortfall and Obsolete are as in [Error].
	Shortfall *events.Shortfall `json:"shortfall,omitzero"`
	Obsolete  bool              `json:"obsolete,omitzero"`
}

// Queued identifies a request that is stored in the intake queue and has not been decided yet.
type Queued struct {
	Stream string `json:"stream"`
	Seq    uint64 `json:"seq"`
}

// Intake is the status of the work queue that holds submitted requests.
type Intake struct {
	Serving        bool   `json:"serving"`
	Reason         string `json:"reason,omitzero"` // why the queue is not being served
	Waiting        uint64 `json:"waiting"`
	DenialsDropped uint64 `json:"denials_dropped"` // denials dropped since the node started
}

// RequestState is the state of a published request that has not created an effect.
type RequestState string

// These are the states of a published request.
const (
	RequestQueued RequestState = "queued"
	RequestDenied RequestState = "denied"
)

// RequestStatus describes a published request that has not created an effect. Code, Field and
// Message are those of its [Denial].
type RequestStatus struct {
	State   RequestState `json:"state"`
	Code    Code         `json:"code,omitzero"`
	Field   string       `json:"field,omitzero"`
	Message string       `json:"message,omitzero"`
	// Advice is [AdviceAskOperator] if the step may have taken effect in spite of the denial.
	Advice Advice `json:"advice,omitzero"`
}

// Refusal returns the [UnknownEffect] error that reports the status.
func (s *RequestStatus) Refusal() *Error {
	refusal := NoSuchEffect()
	refusal.Request, refusal.Message = s, "no such effect yet; the request is in the queue"
	if s.State != RequestDenied {
		return refusal
	}
	cause := FieldError(s.Code, s.Field, s.Message)
	if strings.HasPrefix(s.Message, s.Field) {
		cause.Field = ""
	}
	refusal.Message = "no such effect; the request was denied: " + cause.Error()
	if s.Advice != "" {
		refusal.Message = "the step may have taken effect, although no effect was found and the request was denied: " + cause.Error()
	}
	return refusal
}

// RequestError returns the denial of the step's newest queued request as an error, or nil if e reports
// none. The error's effect is e, which an earlier request created.
func (e *Effect) RequestError() *Error {
	s := e.Request
	if s == nil || s.State != RequestDenied {
		return nil
	}
	denial := FieldError(s.Code, s.Field, s.Message)
	denial.Effect, denial.Request = e, s
	return denial
}
