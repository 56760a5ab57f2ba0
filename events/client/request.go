package client

import (
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// ErrInvalid is returned when a request is invalid and was not sent. If the error wraps a
// [*wire.Error], the wrapped error identifies the invalid field.
var ErrInvalid = errors.New("the request is invalid, so nothing was sent")

// A Request describes one effect, which is identified by Run and Step. All requests with the same
// run and step refer to the same effect, no matter which process sends them. Derive both values
// from the work being done (for example, from the month and the invoice number) rather than
// generating them randomly, and do not change them until the outcome is known.
type Request struct {
	Task      string // the task whose budget pays for the effect
	Run       string // identifies this run of the program, such as "salaries-2026-03"
	Step      string // the step within the run, such as "pay-anna"
	Operation string // the name of a registered operation
	Payload   any    // the operation's input; any value that encoding/json can marshal

	// The remaining fields are optional.

	Version int64 // operation version; 0 selects the latest
	// MaxCost is the most that the caller is willing to spend, in each unit. The request is refused
	// if the operation's maximum cost is higher.
	MaxCost map[string]int64
	Require []string // guarantees that the operation must provide, such as "query"
	// Precondition is checked at send time, if the operation supports preconditions.
	Precondition any
	// ExpiresAt is the latest time at which the effect may start. Retries must use the same value.
	ExpiresAt time.Time
	// Subject is the person on whose behalf the effect is requested. It is visible to the policy
	// and to approvers.
	Subject string

	// Retry makes [Client.Do] start another attempt whenever the ledger reports that the step is
	// retryable, for example after the service has applied a rate limit. Between attempts, Do waits
	// at least as long as the service requested. If there is not enough time for another attempt
	// before the context's deadline, Do returns the last result.
	Retry bool
	// MaxAttempts limits the number of attempts per call when Retry is set. If it is 0, the call is
	// limited only by the context and by the ledger's maximum of ten attempts per step.
	MaxAttempts int
	// Replaces corrects the step. It is the effect ID that you were given for the request to correct,
	// even if the step has been retried since. If the step is replaceable, the request becomes its next
	// attempt, and its payload may differ. Repeating it never creates a second replacement.
	Replaces events.EffectID
	// RunPrefix refuses the request with "binding_mismatch" if its step belongs to another of your runs
	// that is named by this prefix and a task's ID. It needs a node of version 0.11.0 or later.
	RunPrefix string

	// These fields describe where the request came from, and are recorded in the log. Retries must
	// use the same values.

	Service, Session, Process, HostBinding string
}

// toWire converts r to its wire form. It returns [ErrInvalid] for a request that the ledger would
// refuse regardless of its state.
func (r *Request) toWire() (wire.SubmitRequest, error) {
	s := wire.SubmitRequest{Wait: wire.WaitTerminal, Retry: r.Retry, Replaces: r.Replaces, RunPrefix: r.RunPrefix, PrepareRequest: wire.PrepareRequest{
		TaskID: events.TaskID(r.Task), Operation: events.OperationName(r.Operation), Version: r.Version,
		SealedContext: wire.SealedContext{RunID: pointerOrNil(events.RunID(r.Run)), CausalID: pointerOrNil(events.CausalID(r.Step)),
			Service: pointerOrNil(r.Service), Session: pointerOrNil(r.Session), Process: pointerOrNil(r.Process), HostBinding: pointerOrNil(r.HostBinding), Subject: pointerOrNil(r.Subject)},
	}}
	if r.MaxCost != nil {
		s.MaxCost = events.Amounts{}
		for unit, n := range r.MaxCost {
			s.MaxCost[events.Unit(unit)] = n
		}
	}
	for _, g := range r.Require {
		s.Require = append(s.Require, events.Guarantee(g))
	}
	if !r.ExpiresAt.IsZero() {
		s.ExpiresAt = events.InstantOf(r.ExpiresAt).String()
	}
	var err error
	if s.Payload, err = marshalExact("payload", r.Payload); err != nil {
		return s, err
	}
	if r.Precondition != nil {
		if s.Precondition, err = marshalExact("precondition", r.Precondition); err != nil {
			return s, err
		}
	}
	body, err := json.Marshal(s)
	if err != nil {
		return s, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	s, refusal := wire.Decode[wire.SubmitRequest](body)
	if refusal != nil {
		return s, fmt.Errorf("%w: %w", ErrInvalid, refusal)
	}
	return s, nil
}

// pointerOrNil returns a pointer to text, or nil if text is empty.
func pointerOrNil[S ~string](text S) *S {
	if text == "" {
		return nil
	}
	return &text
}

// losslessOptions marshals values like encoding/json, but rejects input that encoding/json would
// silently alter: invalid UTF-8 and duplicate member names.
var losslessOptions = json.JoinOptions(jsonv1.DefaultOptionsV1(), jsonv1.ReportErrorsWithLegacySemantics(false),
	jsontext.AllowInvalidUTF8(false), jsontext.AllowDuplicateNames(false),
	json.WithMarshalers(json.MarshalToFunc(func(to *jsontext.Encoder, n jsonv1.Number) error {
		if n == "" {
			n = "0"
		}
		return to.WriteValue(jsontext.Value(n))
	})))

// marshalExact returns the canonical JSON for v. If v cannot be encoded without loss, it returns an
// [ErrInvalid] that identifies the field.
func marshalExact(field string, v any) (events.Raw, error) {
	raw, err := json.Marshal(v, losslessOptions)
	return canonicalizeField(field, raw, err)
}

// canonicalizeField completes [marshalExact], given the results of marshaling.
func canonicalizeField(field string, raw []byte, err error) (events.Raw, error) {
	if err == nil {
		raw, err = events.Canonicalize(raw)
	}
	if err == nil {
		return raw, nil
	}
	fieldErr := &wire.Error{Code: wire.InvalidPayload, Field: field, Message: err.Error()}
	var (
		value  *json.SemanticError
		syntax *jsontext.SyntacticError
		form   *events.InvalidJSON
		at     jsontext.Pointer
	)
	switch {
	case errors.As(err, &form):
		at, fieldErr.Message = form.At, form.What
	case errors.As(err, &syntax):
		at, fieldErr.Message = syntax.JSONPointer, syntax.Err.Error()
	case errors.As(err, &value):
		at = value.JSONPointer
		if value.Err != nil {
			fieldErr.Message = value.Err.Error()
		}
	}
	for name := range at.Tokens() {
		fieldErr.Field += "." + name
	}
	return nil, fmt.Errorf("%w: %w", ErrInvalid, fieldErr)
}
