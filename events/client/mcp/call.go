package mcp

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// asked are the arguments of an operation's tool. There are no others (T3).
type asked struct {
	Step    events.CausalID `json:"step"`
	Payload events.Raw      `json:"payload"`
	Retry   bool            `json:"retry"`

	Precondition events.Raw `json:"precondition"`
}

// read takes the arguments of a call.
func (a *asked) read(arguments []byte) (fault *wire.Error) {
	if *a, fault = wire.Decode[asked](arguments); fault != nil {
		return fault
	}
	if fault = wire.CheckID("step", a.Step); fault == nil && len(a.Payload) == 0 {
		fault = wire.FieldError(wire.InvalidRequest, "payload", "it is required")
	}
	return fault
}

// call asks for an effect, and says how it stands when the time for an answer is over.
func (s *Server) call(ctx context.Context, r *sdk.CallToolRequest, o offer) (*sdk.CallToolResult, error) {
	ctx, done := s.answering(ctx, r, string(o.Name)+" is asked for")
	defer done()
	var a asked
	if fault := a.read(r.Params.Arguments); fault != nil {
		return refused(a.Step, fault).answer()
	}
	if s.cfg.Profile != Ordinary {
		o, known := s.offered(ctx, o)
		switch {
		case !known:
			return unreachable(a.Step).answer()
		case len(o.lacks) > 0:
			return s.unsupported(ctx, o, &a).answer()
		}
	}
	return s.ask(ctx, o.Name, &a).answer()
}

// unsupported answers for an operation whose contract could not settle a doubt: nothing new is asked for. What the step
// has asked for before, when the contract promised more, stands.
func (s *Server) unsupported(ctx context.Context, o offer, a *asked) Result {
	before, err := s.cfg.Client.Step(ctx, string(s.cfg.Run), string(a.Step))
	if err != nil {
		return unreachable(a.Step)
	}
	switch x := before.Snapshot(); {
	case x == nil, x.Retryable && a.Retry:
		return refused(a.Step, wire.NewError(wire.Unsupported, "the contract of "+string(o.Name)+" does not promise "+strings.Join(o.lacks, "; nor ")))
	case begun(x.State):
		a.Retry = false // a repeat without retry sends nothing
		return s.ask(ctx, o.Name, a)
	}
	return resultFrom(a.Step, before, nil)
}

// offered is an operation as it is now: the one that was listed may have a newer version that promises less (T5).
// It is not known while the ledger does not answer.
func (s *Server) offered(ctx context.Context, o offer) (now offer, known bool) {
	for s.refresh(ctx) != nil {
		select {
		case <-ctx.Done():
			return o, false
		case <-time.After(beat / 10): // the node is being started again
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.operations[toolName(o.Name)], true // contracts do not go away
}

// ask has the ledger do it, or say what became of it.
func (s *Server) ask(ctx context.Context, o events.OperationName, a *asked) Result {
	request := client.Request{Task: string(s.cfg.Task), Run: string(s.cfg.Run), Step: string(a.Step),
		Operation: string(o), Payload: json.RawMessage(a.Payload), Retry: a.Retry, MaxAttempts: 1}
	if len(a.Precondition) > 0 && string(a.Precondition) != "null" {
		request.Precondition = json.RawMessage(a.Precondition)
	}
	answer, err := s.cfg.Client.Do(ctx, request)
	if r, ok := answer.(client.Refused); ok && r.Code == wire.BindingMismatch {
		if first, err := s.cfg.Client.Step(ctx, string(s.cfg.Run), string(a.Step)); err == nil {
			r.Effect = first.Snapshot()
			answer = r
		}
	}
	return resultFrom(a.Step, answer, err)
}

// resultFrom is what an answer of the ledger means, or that there is none.
func resultFrom(step events.CausalID, answer client.Result, err error) Result {
	var refusal *wire.Error
	switch r := answer.(type) {
	case client.Settled, client.Unknown, client.Underway:
		return standing(r.Snapshot())
	case client.Waiting:
		return waiting(r)
	case client.Refused:
		return refused(step, &wire.Error{Code: r.Code, Field: r.Field, Message: r.Message, Effect: r.Effect})
	}
	switch {
	case errors.Is(err, client.ErrInvalid) && errors.As(err, &refusal):
		return refused(step, refusal)
	case errors.Is(err, client.ErrInvalid):
		return refused(step, wire.FieldError(wire.RecordTooLarge, "payload", "the request is larger than the NATS server accepts"))
	case errors.Is(err, client.ErrNoAnswer):
		return unanswered(step)
	case errors.Is(err, client.ErrDenied):
		return refused(step, wire.NewError(wire.Forbidden, err.Error()))
	}
	return unreachable(step)
}
