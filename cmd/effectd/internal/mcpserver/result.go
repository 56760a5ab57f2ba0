package mcpserver

import (
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// Result is the structured result of a tool call. It describes the state of an effect to the model.
// The same information is also sent as text.
//
// The text tells the model what to do:
//
//   - While the effect waits for approval, it is to call `effect_status`, and not to repeat the
//     call under another step.
//   - For `unknown`, the text states that the effect may have happened, that its budget is held,
//     that the node or an operator will determine the outcome, and that the model must not achieve the action
//     in another way. With the advice `check_first`, it allows a corrected call instead.
//   - It is to repeat a waiting correction, and to tell its user about a late one.
//   - After `duplicate_effect`, it must not request the action again in any way.
type Result struct {
	// State is omitted if there is no effect, or if the effect's state could not be read.
	State      wire.State      `json:"state,omitzero"`
	Outcome    events.Outcome  `json:"outcome,omitzero"`
	Means      events.Means    `json:"means,omitzero"`
	EffectID   events.EffectID `json:"effect_id,omitzero"`
	Step       events.CausalID `json:"step,omitzero"`
	Repeat     bool            `json:"repeat"` // whether the step had already been submitted
	Reference  string          `json:"reference,omitzero"`
	Cost       events.Amounts  `json:"cost,omitempty"`
	WaitingFor *Decision       `json:"waiting_for,omitzero"`
	Code       wire.Code       `json:"code,omitzero"`
	Field      string          `json:"field,omitzero"`
	Message    string          `json:"message,omitzero"`
	Next       string          `json:"next"` // advice on what the agent should do next

	Resource string `json:"resource,omitzero"`
	// on `binding_mismatch`, the result of the earlier call for this step
	Earlier *Result `json:"earlier,omitzero"`
	// Steps is set only when the `effect_status` tool is called without arguments.
	Steps []Result `json:"steps,omitzero"`

	Result       events.Raw  `json:"result,omitzero"` // extracted from the service's response
	Retryable    bool        `json:"retryable,omitzero"`
	RetryAfterMS int64       `json:"retry_after_ms,omitzero"`
	RetryNumber  int         `json:"retry_number,omitzero"`
	HeldBy       wire.HeldBy `json:"held_by,omitzero"`

	Replaceable bool `json:"replaceable,omitzero"`

	Refusal     *events.Refusal `json:"refusal,omitzero"`
	DuplicateOf events.EffectID `json:"duplicate_of,omitzero"`
	// Original describes the effect DuplicateOf, if the caller may see it.
	Original *Result `json:"original,omitzero"`
	// Remaining is the task's remaining budget in the units that the operation uses.
	Remaining events.Amounts `json:"remaining,omitempty"`

	// Advice is the ledger's advice for the effect, which Next puts into words.
	Advice wire.Advice `json:"advice,omitzero"`
	// Fate is that of the effect's step.
	Fate wire.Fate `json:"fate,omitzero"`
	// Charged is the cost that is charged now, whereas Cost is the cost at settlement.
	Charged      events.Amounts  `json:"charged,omitempty"`
	Contradicted []Contradiction `json:"contradicted,omitempty"`
	Corrections  []Correction    `json:"corrections,omitempty"`
	Undone       bool            `json:"undone,omitzero"`

	// Response is the text of the service's stored response, for clients that show only structured
	// content.
	Response string `json:"response,omitzero"`
	// StructuredResponse is the `structuredContent` of an MCP tool's response.
	StructuredResponse events.Raw `json:"structured_response,omitzero"`

	responseNote string        // text that introduces `content`, or explains why there is none
	content      []sdk.Content // the service's stored response
	reason       events.Reason // why the effect ended, unless a rule classified it; may be empty

	summary string // human-readable description of the state
	// failed marks the result as a tool error. It means that nothing has happened, and that nothing
	// will happen unless the agent makes another call.
	failed bool
}

// A Decision describes the approval that an effect is waiting for.
type Decision struct {
	Who   string         `json:"who"`
	Until events.Instant `json:"until,omitzero"`
	// URL is the console's page for the approval. It signs nobody in.
	URL string `json:"url,omitzero"`
	// BlockedBy is the reason why the effect would not be sent even if it were approved now.
	BlockedBy wire.Code `json:"blocked_by,omitzero"`
}

// A Contradiction summarizes evidence that contradicts an effect's recorded result.
type Contradiction struct {
	Outcome events.Outcome `json:"outcome"`
}

// A Correction summarizes an operator's correction of an effect's cost.
type Correction struct {
	Cost events.Amounts `json:"cost"`
}

// toToolResult converts r to an MCP tool result.
func (r Result) toToolResult() (*sdk.CallToolResult, error) {
	out, err := newToolResult(r, strings.TrimSuffix(r.summary+"\n"+r.Next+"\n"+r.responseNote, "\n"), r.failed)
	if err == nil {
		out.Content = append(out.Content, r.content...)
	}
	return out, err
}

// newToolResult returns an MCP tool result with both structured and text content.
func newToolResult(structured any, words string, failed bool) (*sdk.CallToolResult, error) {
	text, err := json.Marshal(structured, json.Deterministic(true))
	if err != nil {
		return nil, err
	}
	return &sdk.CallToolResult{Content: []sdk.Content{&sdk.TextContent{Text: words}}, StructuredContent: jsontext.Value(text), IsError: failed}, nil
}

// describeEffect returns a [Result] that describes the current state of an effect.
func describeEffect(x *wire.Effect) Result {
	r := Result{State: x.State, Outcome: x.Outcome, Means: x.Means, EffectID: x.EffectID, Step: events.CausalID(display.OriginalCausalID(x)), Repeat: x.Repeat, Reference: x.ProviderRef, Cost: x.Cost,
		Resource: x.Resource, Result: x.Result, Retryable: x.Retryable, RetryAfterMS: x.RetryAfterMS, RetryNumber: x.RetryNumber, HeldBy: x.HeldBy}
	r.Refusal, r.DuplicateOf, r.Replaceable = x.Refusal, x.DuplicateOf, x.Replaceable
	r.Undone = x.Undone
	r.Advice, r.Fate, r.Next, r.Charged = x.AdviceOrFallback(), x.Fate, describeAdvice(x), x.Charged
	for _, c := range x.Contradicted {
		r.Contradicted = append(r.Contradicted, Contradiction{Outcome: c.Outcome})
	}
	for _, c := range x.Corrections {
		r.Corrections = append(r.Corrections, Correction{Cost: c.Cost})
	}
	switch x.State {
	case wire.StateSettled:
		r.summary = describeSettled(x)
	case wire.StateUnknown:
		r.summary = describeUnknown(x)
	case wire.StateRefused:
		r.summary = describeRefused(x)
	case wire.StatePrepared, wire.StatePermitted:
		r.summary = describeNotAdmitted(x)
	default:
		r.summary = describeInFlight(x)
	}
	r.summary += describeIdentity(x)
	if x.Reason != events.ReasonClassified {
		r.reason = x.Reason
	}
	if len(x.Result) > 0 {
		r.summary += " Data from the service's response: " + string(x.Result)
	}
	return r
}

// newWaitingResult returns the result for an effect that is waiting for a person's approval.
func newWaitingResult(w client.Waiting) Result {
	r := describeEffect(&w.Effect)
	r.WaitingFor = &Decision{Who: w.Who, Until: w.ExpiresAt, URL: w.ApprovalURL}
	lead := "The effect is waiting for a person's approval: "
	if p := w.Permit; p != nil && p.Needed > 1 && p.Approvals != nil {
		lead = "The effect needs approvals from " + strconv.Itoa(p.Needed) + " different people and has received " + strconv.Itoa(len(*p.Approvals)) + " so far: "
	}
	r.summary = lead + w.Who + " can approve it until " + w.Until.UTC().Format(time.RFC3339) + "."
	if b := w.BlockedBy; b != nil {
		r.WaitingFor.BlockedBy = b.Code
		r.summary += " An approval alone would NOT send it now (" + string(b.Code) + ": " + b.Message + ")."
		r.Next = "Tell your user what blocks the effect. " + r.Next
	} else {
		r.summary += " If the effect is approved, it will be sent automatically, provided that the budget and limits still allow it."
	}
	if w.ApprovalURL != "" {
		r.summary += " Show your user this link to the approval: " + w.ApprovalURL
	}
	r.summary += describeIdentity(&w.Effect)
	if w.DuplicateOf != "" {
		r.summary += " This request is a duplicate of effect " + string(w.DuplicateOf) + "."
	}
	return r
}

// newUnreachableResult returns the result for a call that did not reach the ledger. The result
// warns that an earlier call for the same step may still have taken effect.
func newUnreachableResult(step events.CausalID) Result {
	r := newUnansweredResult(step)
	r.Code, r.summary = wire.LedgerUnavailable, "The ledger is not available, so this call did not send anything. Earlier calls "+
		"for this step may still have taken effect."
	return r
}

// newQueuedResult returns the result for a step whose request another program has published to the
// queue under the same user and run.
func newQueuedResult(step events.CausalID) Result {
	return Result{Step: step, Advice: wire.AdviceWait, summary: "The request for this step is in the ledger's queue, and may still be sent.",
		Next: "Check the step again later. Do not request the action under another step."}
}

// newMismatchResult returns the result for a call whose step name was already used for a different
// request. The earlier request's effect, e.Effect, is nil if it could not be read.
//
// The earlier effect is never described in the top-level fields of the result, because a model
// would mistake it for the outcome of this call (invariant T7).
func newMismatchResult(step events.CausalID, e *wire.Error) Result {
	r := Result{Step: step, Code: e.Code, Field: e.Field, Message: e.Message}
	r.summary = "This call was NOT done, and nothing was sent. An earlier call already used the step " + strconv.Quote(string(step)) + " with a different tool, arguments or task."
	r.Next = "Call effect_status for this step before you take any further action on it."
	mismatch := cmp.Or(e.Mismatch, &wire.Mismatch{})
	switch {
	case e.Field == "replaces":
		r.summary = `This call was NOT done, and nothing was sent, because "replaces" is not an attempt of the step ` + strconv.Quote(string(step)) + "."
		r.Next = "Call effect_status to find the step of that effect. Do not request the action under another step."
		return r
	case mismatch.Superseded:
		r.summary = "This call was NOT done, because a different request has superseded it in the step " + strconv.Quote(string(step)) + "."
	case isTooLate(mismatch):
		r.summary = "This correction was NOT done, because it came too late: the earlier call for the step " + strconv.Quote(string(step)) + " has taken effect, or may have."
	}
	if x := e.Effect; x != nil {
		isSameTool := !slices.Contains(mismatch.Members, "operation")
		x.Replaceable = x.Replaceable && isSameTool
		earlier := describeEffect(x)
		r.Earlier = &earlier
		r.summary += "\nResult of the earlier call: " + earlier.summary
		r.Next = adviceForMismatch(x, isSameTool)
	}
	switch {
	case mismatch.Superseded:
		r.Next = adviceSupersededPayload
	case isTooLate(mismatch):
		r.Next = adviceTooLate
	}
	return r
}

// newUnansweredResult returns the result for a call that received no reply. The ledger may or may
// not have processed the call.
func newUnansweredResult(step events.CausalID) Result {
	return Result{Step: step, Code: wire.CommitUnknown, summary: "The ledger did not reply in time, but it may still have " +
		"accepted the request.",
		Next: "Call the tool again with the same step and the same payload. Retrying is safe, because a step is never executed " +
			"twice. Do not use another step."}
}

// newRefusedResult returns the result for a request that the ledger refused, including the reason
// for the refusal.
func newRefusedResult(step events.CausalID, e *wire.Error) Result {
	if e.Code == wire.BindingMismatch {
		return newMismatchResult(step, e)
	}
	denial := e.Request // a queued request is never reported as refused
	if denial != nil && denial.Advice != "" {
		return Result{Step: step, Advice: wire.AdviceAskOperator, Message: e.Message, summary: "The action may have happened, but its outcome is not available.",
			Next: "Do not request the action again, under any step or in any other way. Tell your user that an operator must check the service's records."}
	}
	if denial != nil {
		e = wire.FieldError(denial.Code, denial.Field, denial.Message)
	}
	r := Result{Step: step}
	if e.Effect != nil {
		r = describeEffect(e.Effect)
		r.Step = step
	}
	r.Code, r.Field, r.Message = e.Code, e.Field, e.Message
	why := e.Message
	if e.Field != "" && !strings.HasPrefix(why, e.Field) {
		why = e.Field + ": " + why
	}
	switch {
	case e.Effect != nil && wasAdmitted(e.Effect.State):
		r.summary = "The ledger will take no further action for this step (" + why + "). " + r.summary
	default:
		mayHaveHappened := r.Fate == wire.FateUnknown
		r.failed = r.Advice != wire.AdviceAskOperator && !mayHaveHappened // invariant T4
		r.summary = "This call has sent nothing. " + string(e.Code) + ": " + why + "."
		if !mayHaveHappened && slices.Contains([]wire.Advice{"", wire.AdviceRepeat, wire.AdviceWait}, r.Advice) {
			r.Next = adviceForCode(e.Code)
		}
		if e.DueTo == wire.CauseGap {
			r.Next = "The ledger cannot tell whether this step was performed. If it may have been requested before, do not request it again " +
				"in any way, and tell your user that an operator must check the service's records."
		}
		if e.NotReplaced != "" {
			r.failed = false // invariant T4
			r.Next += " The earlier request can still be sent, so do not request the action under another step."
		}
		if denial != nil {
			r.Next += " Do not request the action under another step."
		}
		if e.RetryAfterMS > 0 {
			r.RetryAfterMS = e.RetryAfterMS
			r.summary += " This effect will fit within the limit in " + strconv.FormatInt((e.RetryAfterMS+999)/1000, 10) + "s."
		}
		if e.Effect != nil {
			r.summary += describeRefusal(e.Effect, why) + describeIdentity(e.Effect)
		}
	}
	return r
}

// wasAdmitted reports whether an effect in state s has been admitted, which means that it has
// either been sent already or may still be sent.
func wasAdmitted(s wire.State) bool {
	return s == wire.StateAdmitted || s == wire.StateDispatched || s == wire.StateUnknown || s == wire.StateSettled
}
