package client

import (
	stdjson "encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	jsonv1 "github.com/go-json-experiment/json/v1"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// ErrInvalid: the request cannot be sent as it is, and nothing was. A [*wire.Error] in its
// chain names the field.
var ErrInvalid = errors.New("invalid request, nothing was sent")

// Request asks for one effect. Run and Step are its name: the same names are the same effect,
// however often, and from whichever process, they are asked with. So they come from what is to be
// done, such as the month and the invoice, never from chance, and are kept until the answer is known.
type Request struct {
	Task      string // whose budget pays
	Run       string // the invocation, such as "salaries-2026-03"
	Step      string // the step of it, such as "pay-anna"
	Operation string // a registered operation
	Payload   any    // what the operation gets: any value that encoding/json can write

	// What follows may be left out.

	Version      int64            // of the operation; 0: the newest
	MaxCost      map[string]int64 // the most that it may cost, by unit; it is refused if the operation's bound is higher
	Require      []string         // what the operation must guarantee, such as "query"
	Precondition any              // what must hold when it is sent, for operations that check it
	ExpiresAt    time.Time        // when it must not begin any more; to repeat the request give the same time
	Subject      string           // on whose behalf; policy and approvers see it

	// Retry starts another attempt whenever the ledger reports the step as retryable, for example
	// after a rate limit. [Client.Do] waits between attempts, at least as long as the service
	// requested, and returns the last result if the context leaves no time for another one.
	Retry bool
	// MaxAttempts limits the attempts that one call with Retry waits for. If it is 0, only the
	// context and the ledger's limit of ten attempts for a step apply.
	MaxAttempts int

	// Where the request comes from, for the log. To repeat the request give the same.

	Service, Session, Process, HostBinding string
}

// submit is the request as the wire has it. What the ledger would refuse whatever it knows is
// refused here, with [ErrInvalid].
func (r *Request) submit() (wire.SubmitRequest, error) {
	s := wire.SubmitRequest{Wait: wire.WaitTerminal, Retry: r.Retry, PrepareRequest: wire.PrepareRequest{
		TaskID: events.TaskID(r.Task), Operation: events.OperationName(r.Operation), Version: r.Version,
		SealedContext: wire.SealedContext{RunID: sealed(events.RunID(r.Run)), CausalID: sealed(events.CausalID(r.Step)),
			Service: sealed(r.Service), Session: sealed(r.Session), Process: sealed(r.Process), HostBinding: sealed(r.HostBinding), Subject: sealed(r.Subject)},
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
	if s.Payload, err = exact("payload", r.Payload); err != nil {
		return s, err
	}
	if r.Precondition != nil {
		if s.Precondition, err = exact("precondition", r.Precondition); err != nil {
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

// sealed is a field of the context; an empty one is absent.
func sealed[S ~string](text S) *S {
	if text == "" {
		return nil
	}
	return &text
}

// asWritten has values written as encoding/json writes them, but refuses what that would change:
// text that is not UTF-8, and doubled names.
var asWritten = json.JoinOptions(jsonv1.DefaultOptionsV1(), jsonv1.ReportErrorsWithLegacySemantics(false),
	jsontext.AllowInvalidUTF8(false), jsontext.AllowDuplicateNames(false),
	json.WithMarshalers(json.MarshalToFunc(func(to *jsontext.Encoder, n stdjson.Number) error {
		if n == "" {
			n = "0"
		}
		return to.WriteValue(jsontext.Value(n))
	})))

// exact is a value in canonical form, without loss; otherwise [ErrInvalid] names the field.
func exact(field string, v any) (events.Raw, error) {
	raw, err := json.Marshal(v, asWritten)
	if err == nil {
		raw, err = events.Canonicalize(raw)
	}
	if err == nil {
		return raw, nil
	}
	fault := &wire.Error{Code: wire.InvalidPayload, Field: field, Message: err.Error()}
	var (
		value  *json.SemanticError
		syntax *jsontext.SyntacticError
		form   *events.InvalidJSON
		at     jsontext.Pointer
	)
	switch {
	case errors.As(err, &form):
		at, fault.Message = form.At, form.What
	case errors.As(err, &syntax):
		at, fault.Message = syntax.JSONPointer, syntax.Err.Error()
	case errors.As(err, &value):
		at = value.JSONPointer
		if value.Err != nil {
			fault.Message = value.Err.Error()
		}
	}
	for name := range at.Tokens() {
		fault.Field += "." + name
	}
	return nil, fmt.Errorf("%w: %w", ErrInvalid, fault)
}
