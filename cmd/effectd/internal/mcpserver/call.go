package mcpserver

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"strings"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// toolArgs contains the arguments that a model can pass when it calls an operation's tool. Any
// other argument is rejected (invariant T3).
type toolArgs struct {
	Step    events.CausalID `json:"step"`
	Payload events.Raw      `json:"payload"`
	Retry   bool            `json:"retry"`

	Replaces     events.EffectID `json:"replaces"`
	Precondition events.Raw      `json:"precondition"`

	version int64     // operation version; 0 selects the latest
	place   stepPlace // zero for the server's own run
}

// parse decodes and validates the arguments of a tool call.
func (a *toolArgs) parse(arguments []byte) (argErr *wire.Error) {
	*a, argErr = wire.Decode[toolArgs](arguments)
	if argErr != nil {
		return argErr
	}
	argErr = wire.CheckID("step", a.Step)
	if argErr == nil && len(a.Payload) == 0 {
		argErr = wire.FieldError(wire.InvalidRequest, "payload", "is required")
	}
	return argErr
}

// handleToolCall handles a tool call by submitting the effect. It replies with the effect's current
// state within [AnswerWithin], even if the effect has not finished.
func (s *Server) handleToolCall(ctx context.Context, r *sdk.CallToolRequest, o catalogEntry) (*sdk.CallToolResult, error) {
	ctx, done := s.beginCall(ctx, r, "submitting "+string(o.Name))
	defer done()
	known := true
	if s.cfg.Profile != Ordinary || o.ReadOnly {
		o, known = s.reloadOperation(ctx, o)
	}
	switch {
	case o.ReadOnly && known:
		return s.callReadOnlyOperation(ctx, o, r.Params.Arguments).toToolResult()
	case o.ReadOnly:
		return newUnreachableResult("").withReadOnlyAdvice().toToolResult()
	}
	var a toolArgs
	switch argErr := a.parse(r.Params.Arguments); {
	case argErr != nil && bytes.Contains(r.Params.Arguments, []byte(`"replaces"`)):
		return newUnreadCorrectionResult(a.Step, argErr).toToolResult()
	case argErr != nil:
		return newRefusedResult(a.Step, argErr).toToolResult()
	case !known:
		return newUnreachableResult(a.Step).toToolResult()
	}
	return s.handleWrite(ctx, o, &a).toToolResult()
}

// handleWrite submits a step in the run to which it belongs.
func (s *Server) handleWrite(ctx context.Context, o catalogEntry, a *toolArgs) Result {
	for {
		var err error
		if a.place, err = s.findStep(ctx, a.Step); err != nil {
			r := newUnsearchedResult(a.Step, err)
			if a.Replaces != "" {
				r.Next += adviceKeepReplaces
			}
			return r
		}
		if s.cfg.Profile != Ordinary && len(o.lacks) > 0 {
			return s.handleUnsupported(ctx, o, a)
		}
		// Another server may have begun the step since the search.
		if r := s.submit(ctx, o.Name, a); r.Code != wire.BindingMismatch || r.Field != "run_id" {
			return r
		}
	}
}

// handleUnsupported handles a call to an operation whose contract does not provide a way to resolve
// an unknown outcome. It never submits a new effect under that version. However, if the step already
// created an effect under an earlier version that had stronger guarantees, it reports or corrects that effect.
func (s *Server) handleUnsupported(ctx context.Context, o catalogEntry, a *toolArgs) Result {
	before, err := s.cfg.Client.Step(ctx, string(a.place.run), string(a.Step))
	if err != nil {
		return newUnreachableResult(a.Step)
	}
	unsupported := wire.NewError(wire.Unsupported, "the contract of "+string(o.Name)+" does not guarantee "+strings.Join(o.lacks, "; nor does it guarantee "))
	switch x := before.Snapshot(); {
	case x == nil:
		return newRefusedResult(a.Step, unsupported)
	case a.Replaces != "" && x.Operation == o.Name && s.hasStrictVersion(ctx, x):
		// The ledger must see the correction whatever the step's state, or the old request is not stopped.
		a.version = x.Version
		return s.submit(ctx, o.Name, a)
	case a.Replaces != "":
		return newUnreadCorrectionResult(a.Step, unsupported)
	case x.Retryable && a.Retry:
		return newRefusedResult(a.Step, unsupported)
	case wasAdmitted(x.State):
		a.Retry = false // resubmitting then only reads the existing effect
		return s.submit(ctx, o.Name, a)
	}
	return convertClientResult(a.Step, before, nil)
}

// hasStrictVersion reports whether x's version of its operation meets the [Strict] profile.
func (s *Server) hasStrictVersion(ctx context.Context, x *wire.Effect) bool {
	own := s.lookUpContract(ctx, x)
	return len(missingGuarantees(&own)) == 0
}

// reloadOperation fetches the current version of an operation, because that version may offer
// weaker guarantees than the one in the tool list (invariant T5). It returns false if the ledger
// does not reply before ctx is done.
func (s *Server) reloadOperation(ctx context.Context, o catalogEntry) (now catalogEntry, known bool) {
	for s.refresh(ctx) != nil {
		if !wait.For(ctx, progressInterval/10) { // the node may be restarting
			return o, false
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// The lookup cannot fail, because operations are never deleted.
	return s.operations[toolName(o.Name)], true
}

// submit submits the step, or returns its outcome if it was already submitted.
func (s *Server) submit(ctx context.Context, o events.OperationName, a *toolArgs) Result {
	answer, err := s.send(ctx, o, a)
	r := s.buildResult(ctx, a.Step, answer, err)
	// Without `replaces`, the repeat of an undecided or refused correction would be a mismatch.
	if a.Replaces != "" && r.EffectID == "" && r.Code != wire.BindingMismatch {
		r.Next += adviceKeepReplaces
	}
	return r
}

// send submits the step. After a binding mismatch, it also fetches the step's existing effect.
func (s *Server) send(ctx context.Context, o events.OperationName, a *toolArgs) (client.Result, error) {
	run := string(cmp.Or(a.place.run, s.cfg.Run))
	request := client.Request{Task: string(s.cfg.Task), Run: run, RunPrefix: a.place.prefix, Step: string(a.Step),
		Operation: string(o), Payload: a.Payload, Retry: a.Retry, Replaces: a.Replaces, MaxAttempts: 1, Version: a.version}
	if len(a.Precondition) > 0 && string(a.Precondition) != "null" {
		request.Precondition = a.Precondition
	}
	answer, err := s.cfg.Client.Do(ctx, request)
	if r, ok := answer.(client.Refused); ok && r.Code == wire.BindingMismatch {
		if first, err := s.cfg.Client.Step(ctx, run, string(a.Step)); err == nil {
			r.Effect = first.Snapshot()
			answer = r
		}
	}
	return answer, err
}

// convertClientResult converts a client result or error into a tool result.
func convertClientResult(step events.CausalID, answer client.Result, err error) Result {
	var refusal *wire.Error
	switch r := answer.(type) {
	case client.Settled, client.Unknown, client.Underway:
		if r.Snapshot() == nil {
			return newQueuedResult(step)
		}
		return describeEffect(r.Snapshot())
	case client.Waiting:
		return newWaitingResult(r)
	case client.Refused:
		return newRefusedResult(step, &wire.Error{Code: r.Code, Field: r.Field, Message: r.Message, Limit: r.Limit, RetryAfterMS: r.RetryAfter.Milliseconds(), Effect: r.Effect,
			Request: r.Request, Mismatch: r.Mismatch, NotReplaced: r.NotReplaced, DueTo: r.DueTo})
	}
	switch {
	case errors.Is(err, client.ErrInvalid) && errors.As(err, &refusal):
		return newRefusedResult(step, refusal)
	case errors.Is(err, client.ErrInvalid):
		return newRefusedResult(step, wire.NewError(wire.InvalidRequest, err.Error()))
	case errors.As(err, &refusal) && refusal.Code == wire.WaitTimeout:
		r := newUnansweredResult(step)
		r.Code, r.summary = refusal.Code, "This call has no result yet: "+refusal.Message+"."
		return r
	case errors.Is(err, client.ErrNoAnswer):
		return newUnansweredResult(step)
	case errors.Is(err, client.ErrDenied):
		return newRefusedResult(step, wire.NewError(wire.Forbidden, err.Error()))
	}
	return newUnreachableResult(step)
}
