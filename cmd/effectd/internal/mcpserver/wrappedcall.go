package mcpserver

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// wrappedAnswerWithin is how long a call waits for a wrapped tool. The client would have waited for
// the tool's own server too, but the official SDKs give up after a minute.
const wrappedAnswerWithin = 50 * time.Second

// handleWrappedCall handles a call of a wrapped tool, whose arguments are the payload and, for a
// write, the step.
func (s *Server) handleWrappedCall(ctx context.Context, r *sdk.CallToolRequest, o catalogEntry) (*sdk.CallToolResult, error) {
	ctx, done := s.beginCallWithin(ctx, r, wrappedAnswerWithin, "calling "+r.Params.Name)
	defer done()
	a, argErr := parseWrappedArguments(r.Params.Arguments, o)
	order := callOrderOf(ctx)
	var result Result
	switch {
	case argErr != nil:
		result = newRefusedResult(a.Step, argErr)
	case o.ReadOnly:
		order.endTurn(r.ID)
		result = s.submitWrapped(ctx, o.Name, &a)
	default:
		order.awaitTurn(ctx, r.ID)
		a.onSubmit = func() { order.endTurn(r.ID) }
		result = s.submitWrite(ctx, o.Name, &a)
	}
	if result.Code == wire.OperationRetired && o.ReadOnly {
		_ = s.refresh(ctx) // a read names its version, so the next call needs the new one
	}
	if o.ReadOnly {
		return s.newReadResult(result)
	}
	return s.newWriteResult(result)
}

// submitWrite is like [Server.submitWrapped], but also recognizes a stale result. It reads the step
// first, because a repeated request can be the one that admits its effect.
func (s *Server) submitWrite(ctx context.Context, o events.OperationName, a *toolArgs) Result {
	earlier, _ := withinAnswerTime(ctx, func(ctx context.Context) (client.Result, error) { // the submission reports an error
		return s.cfg.Client.Step(ctx, string(s.cfg.Run), string(a.Step))
	})
	r := s.submitWrapped(ctx, o, a)
	wasAwaited := s.trackWait(r)
	if x := snapshotOf(earlier); x != nil && x.EffectID == r.EffectID && !wasAwaited {
		r.isStale = x.State.Terminal() || x.State == wire.StateUnknown
	}
	return r
}

// maxAwait is how long a repeat can count as the continuation of a call that had to wait.
const maxAwait = time.Hour

// trackWait records whether r tells the agent to wait, and reports whether the effect's previous
// result did.
func (s *Server) trackWait(r Result) (wasAwaited bool) {
	id := r.EffectID
	if r.Advice != wire.AdviceWait {
		_, wasAwaited = s.awaited.LoadAndDelete(id)
	} else {
		_, wasAwaited = s.awaited.LoadOrStore(id, true)
		if !wasAwaited {
			time.AfterFunc(maxAwait, func() { s.awaited.Delete(id) })
		}
	}
	return wasAwaited
}

// placeholderPattern matches the placeholder of any wrapped server's secret, also if it has been
// escaped for Markdown or a URL.
var placeholderPattern = regexp.MustCompile(`(?:\[|%5[Bb])secret(?: |\+|%20)WRAP\\*_`)

func parseWrappedArguments(arguments []byte, o catalogEntry) (a toolArgs, argErr *wire.Error) {
	members := map[string]jsontext.Value{}
	if len(arguments) > 0 && json.Unmarshal(arguments, &members) != nil {
		return a, wire.NewError(wire.InvalidRequest, "the arguments must be a JSON object with valid Unicode and no repeated names")
	}
	if o.ReadOnly {
		// The version is pinned, because a later one might have side effects (invariant T9).
		a.Step, a.version = events.CausalID(readStepPrefix+rand.Text()), o.Version
	} else {
		if step := members[o.stepArgument]; step.Kind() != '"' || json.Unmarshal(step, &a.Step) != nil {
			return a, wire.FieldError(wire.InvalidRequest, o.stepArgument, "is required: a string that names this action")
		}
		argErr = wire.CheckID(o.stepArgument, a.Step)
		if argErr != nil {
			return a, argErr
		}
		delete(members, o.stepArgument)
	}
	payload, err := json.Marshal(members, json.Deterministic(true))
	if err != nil {
		return a, wire.NewError(wire.InvalidRequest, err.Error())
	}
	if !o.ReadOnly && placeholderPattern.Match(payload) {
		return a, wire.NewError(wire.InvalidPayload, "the arguments contain a [secret WRAP_…] placeholder, which would overwrite the hidden value; "+
			"make an edit that does not touch that value or, if it is not a credential, ask your user to run effectd wrap with --plain NAME")
	}
	a.Payload = payload
	return a, nil
}

// submitWrapped submits the step, and waits while the tool is running. A wrapped tool has no `retry`
// argument, so repeating a step that provably was not performed starts its next attempt.
func (s *Server) submitWrapped(ctx context.Context, o events.OperationName, a *toolArgs) Result {
	answer, err := s.exchange(ctx, func(ctx context.Context) (client.Result, error) { return s.send(ctx, o, a) })
	previous := ""
	if x := snapshotOf(answer); x != nil && x.Advice == wire.AdviceRetry && (x.Repeat || x.State == wire.StateRefused) && !isMismatch(answer) {
		a.Retry = true
		answer, err = s.exchange(ctx, func(ctx context.Context) (client.Result, error) { return s.send(ctx, o, a) })
		if next := snapshotOf(answer); next != nil && next.EffectID != x.EffectID {
			previous = "The previous attempt did not happen (" + string(x.Reason) + describeFailure(x) + "), so this call started another. "
		}
	}
	first := snapshotOf(answer)
	for ctx.Err() == nil {
		running, ok := answer.(client.Underway)
		if !ok || !wasAdmitted(running.State) || running.HeldBy == wire.HeldByPause {
			break
		}
		next, waitErr := s.exchange(ctx, func(ctx context.Context) (client.Result, error) {
			return s.cfg.Client.Wait(ctx, string(s.cfg.Run), string(a.Step))
		})
		if x := snapshotOf(next); x != nil && x.EffectID != running.EffectID { // it may have other arguments
			a.Retry = false
			next, waitErr = s.exchange(ctx, func(ctx context.Context) (client.Result, error) { return s.send(ctx, o, a) })
		}
		if snapshotOf(next) != nil {
			answer = next
		} else if !errors.Is(waitErr, client.ErrNoAnswer) { // the ledger is absent, not just slow
			break // report the last known state
		}
	}
	// The wait may have used up the call's time.
	ctx, cancel := outlast(ctx, AnswerWithin)
	defer cancel()
	r := s.buildResult(ctx, a.Step, answer, err)
	if x := snapshotOf(answer); r.EffectID != "" && r.toolResult == nil && describeFailure(x) != "" {
		r.responseNote = strings.TrimSpace("Cause" + describeFailure(x) + ". " + r.responseNote)
	}
	r.summary = previous + r.summary
	if r.EffectID != "" {
		r.Repeat = first.Repeat // a read of the step never reports a repeat
	}
	return r
}

// outlast returns a context that ends the given time after ctx does.
func outlast(ctx context.Context, by time.Duration) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(by, cancel) })
	return longer, func() { stop(); cancel() }
}

// exchange submits or reads a step, which is safe to repeat. If the ledger cannot be reached, it
// prepares for the request again and repeats it once, because a node that was dying during the
// first preparation still seemed to be running.
func (s *Server) exchange(ctx context.Context, f func(context.Context) (client.Result, error)) (client.Result, error) {
	answer, err := withinAnswerTime(ctx, f)
	if !errors.Is(err, client.ErrUnreachable) || s.beforeRequest == nil || ctx.Err() != nil || s.beforeRequest(ctx) != nil {
		return answer, err
	}
	again, againErr := withinAnswerTime(ctx, f)
	if againErr != nil && errors.Is(err, client.ErrNoAnswer) {
		return answer, err // the first request may still have been accepted
	}
	return again, againErr
}

// withinAnswerTime limits one exchange with the ledger, so that an unavailable ledger is reported
// as quickly as for any other tool.
func withinAnswerTime(ctx context.Context, f func(context.Context) (client.Result, error)) (client.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, AnswerWithin-progressInterval/4)
	defer cancel()
	return f(ctx)
}

func snapshotOf(answer client.Result) *wire.Effect {
	if answer == nil {
		return nil
	}
	return answer.Snapshot()
}

func isMismatch(answer client.Result) bool {
	refused, ok := answer.(client.Refused)
	return ok && refused.Code == wire.BindingMismatch
}

// describeFailure returns the adapter's explanation of why the tool gave no result, after a colon.
func describeFailure(x *wire.Effect) string {
	if x.Evidence == nil || x.Evidence.Detail == "" || x.Evidence.SHA256 != "" || x.Outcome == events.OutcomeSucceeded {
		return ""
	}
	return ": " + x.Evidence.Detail
}

// adviceRestartServer is for a server that hangs, which runs in the node and so outlives the client.
const adviceRestartServer = " If the server has stopped responding, restarting this client does not restart it. " +
	"For that, your user can run effectd stop, with the --data of this server's entry."

// newReadResult returns the server's answer to a read, and adds nothing. If there is no answer, it
// returns an error that explains why.
func (s *Server) newReadResult(r Result) (*sdk.CallToolResult, error) {
	if u := r.toolResult; u != nil && u.protocolError != nil {
		return nil, u.protocolError
	} else if u != nil {
		return u.toToolResult(), nil
	}
	switch {
	case isCorrectable(r.Code):
		r.Next = "Correct the reported problem, and call the tool again."
	case r.Outcome == events.OutcomeSucceeded:
		r.summary, r.Next = "effectd cannot return the result of this read.", ""
		if r.isTooLarge {
			r.Next = "Ask for less."
		}
	case r.EffectID == "":
		r = r.withReadOnlyAdvice()
	case wasAdmitted(r.State):
		r.Next += adviceRestartServer
	}
	return &sdk.CallToolResult{Content: []sdk.Content{s.newNotice(r)}, IsError: true}, nil
}

// newWriteResult returns the server's answer to a write, if there is one, followed by effectd's
// verdict. It is an error only if a corrected call is allowed (invariant T4).
func (s *Server) newWriteResult(r Result) (*sdk.CallToolResult, error) {
	out := cmp.Or(r.toolResult, &upstreamResult{}).toToolResult()
	switch {
	case r.toolResult == nil:
	case r.toolResult.protocolError != nil:
		out.Content = append(out.Content, &sdk.TextContent{Text: r.toolResult.protocolError.Message})
		r.responseNote = "The text above is the server's error."
	default:
		r.responseNote = ""
	}
	at := r.updatedAt.Time().Format(time.RFC3339)
	if r.Advice == wire.AdviceDone {
		r.summary, r.Next = "Done.", adviceContinuePlan
		if r.Repeat {
			r.summary = "Done. The step was performed once, and this is its result from " + at + "."
		}
		if r.isStale {
			r.summary = "Done. The step was performed once, and this is its stored result."
			r.Next = "If you meant that action, continue with your plan. A new action needs a new step."
		}
		r.summary += " Effect ID: " + string(r.EffectID) + "." + describeRemaining(r.Remaining)
	}
	if r.isStale {
		r.summary = "Not performed now, because an earlier call already used this step. That call, as of " + at + ": " + r.summary
	}
	if r.WaitingFor != nil || r.State == wire.StateAdmitted || r.State == wire.StateDispatched {
		r.Next = strings.Replace(r.Next, callStatusTool, callToolAgain, 1)
	}
	canStartOver := r.Advice == wire.AdviceNewStep && !r.isOutOfScope
	hasWrongArguments := r.EffectID == "" && isCorrectable(r.Code)
	out.IsError = r.Advice == wire.AdviceCheckFirst || canStartOver || hasWrongArguments
	if r.Earlier != nil { // the step was used for another call
		out.IsError = !slices.Contains([]wire.Advice{wire.AdviceAskOperator, wire.AdviceWait, wire.AdviceStop}, r.Earlier.Advice)
	}
	notice := s.newNotice(r)
	out.Content = append(out.Content, notice)
	if isPlainSuccess := r.Advice == wire.AdviceDone && !r.isStale; out.StructuredContent != nil && !isPlainSuccess {
		out.StructuredContent = addNotice(r.toolResult.Structured, notice.Text)
	}
	r.Next, r.Response, r.StructuredResponse = s.rewordForWrappedTool(r.Next), "", nil
	data, err := json.Marshal(r, json.Deterministic(true))
	out.Meta["effectd"] = jsontext.Value(data)
	return out, err
}

// addNotice adds effectd's text to a server's structured content, because many clients give the
// model only that content.
func addNotice(structured jsontext.Value, notice string) map[string]jsontext.Value {
	var members map[string]jsontext.Value
	if json.Unmarshal(structured, &members) != nil || members == nil || members["effectd"] != nil {
		members = map[string]jsontext.Value{"result": structured}
	}
	members["effectd"], _ = jsontext.AppendQuote(nil, notice) // invalid UTF-8 is replaced
	return members
}

// isCorrectable reports whether a call was refused only because of its arguments.
func isCorrectable(c wire.Code) bool {
	return slices.Contains([]wire.Code{wire.InputSchemaViolation, wire.InvalidPayload, wire.InvalidRequest, wire.CostUnbounded, wire.RecordTooLarge,
		wire.ConditionUnmet}, c)
}

// newNotice returns the text block in which effectd speaks in the result of a wrapped tool.
func (s *Server) newNotice(r Result) *sdk.TextContent {
	if r.toolResult == nil && len(r.content) > 0 {
		r.responseNote = "The server's response is not a tool result."
	}
	if r.Code == wire.Forbidden {
		r.Next += " If this entry's token was revoked by mistake, your user can run effectd wrap FILE --write again, and restart this client."
	}
	parts := slices.DeleteFunc([]string{"[effectd]", r.summary, r.responseNote, s.rewordForWrappedTool(r.Next)}, func(part string) bool { return part == "" })
	return &sdk.TextContent{Text: strings.Join(parts, " ")}
}

// rewordForWrappedTool adapts advice to a tool that has neither `payload` nor `retry`, and to the
// current names of effectd's own tools.
func (s *Server) rewordForWrappedTool(advice string) string {
	s.mu.Lock()
	own := s.own
	s.mu.Unlock()
	return strings.NewReplacer(samePayloadAndRetry, " and the same arguments", payloadAndRetry, "arguments",
		adviceRestartWithNewTask, " To continue, your user must run effectd wrap FILE --write again, and restart this client.",
		changedPayload, "changed arguments", correctWrongPayload, "If the arguments are wrong, correct them",
		"payload", "arguments", toolStatus, own.status, toolBudget+" tool", own.budget+" tool").Replace(advice)
}
