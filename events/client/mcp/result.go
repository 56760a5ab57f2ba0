package mcp

import (
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// Result is how an effect stands, for a model: what a tool answers, beside the same in words.
type Result struct {
	State      wire.State      `json:"state,omitzero"` // of the effect; absent where there is none, or nobody knows
	Outcome    events.Outcome  `json:"outcome,omitzero"`
	Means      events.Means    `json:"means,omitzero"`
	EffectID   events.EffectID `json:"effect_id,omitzero"`
	Step       events.CausalID `json:"step,omitzero"`
	Repeat     bool            `json:"repeat"` // it had been asked for before
	Reference  string          `json:"reference,omitzero"`
	Cost       events.Amounts  `json:"cost,omitempty"`
	WaitingFor *Decision       `json:"waiting_for,omitzero"`
	Code       wire.Code       `json:"code,omitzero"`
	Field      string          `json:"field,omitzero"`
	Message    string          `json:"message,omitzero"`
	Next       string          `json:"next"` // what to do now

	Resource string   `json:"resource,omitzero"`
	Earlier  *Result  `json:"earlier,omitzero"` // with binding_mismatch: the step's earlier call
	Steps    []Result `json:"steps,omitzero"`   // from effect_status without arguments

	Result       events.Raw  `json:"result,omitzero"` // from the service's response
	Retryable    bool        `json:"retryable,omitzero"`
	RetryAfterMS int64       `json:"retry_after_ms,omitzero"`
	RetryNumber  int         `json:"retry_number,omitzero"`
	HeldBy       wire.HeldBy `json:"held_by,omitzero"`

	what   string // what has happened, in words
	failed bool   // it is an error: nothing happened, and nothing will by itself
}

// Decision is what an effect waits for.
type Decision struct {
	Who   string         `json:"who"`
	Until events.Instant `json:"until,omitzero"`
}

// answer is the result as the protocol has it.
func (r Result) answer() (*sdk.CallToolResult, error) {
	return answer(r, r.what+"\n"+r.Next, r.failed)
}

// answer says something structured, and in words.
func answer(structured any, words string, failed bool) (*sdk.CallToolResult, error) {
	text, err := json.Marshal(structured, json.Deterministic(true))
	if err != nil {
		return nil, err
	}
	return &sdk.CallToolResult{Content: []sdk.Content{&sdk.TextContent{Text: words}}, StructuredContent: jsontext.Value(text), IsError: failed}, nil
}

// standing says how an effect stands.
func standing(x *wire.Effect) Result {
	r := Result{State: x.State, Outcome: x.Outcome, Means: x.Means, EffectID: x.EffectID, Step: stepOf(x), Repeat: x.Repeat, Reference: x.ProviderRef, Cost: x.Cost,
		Resource: x.Resource, Result: x.Result, Retryable: x.Retryable, RetryAfterMS: x.RetryAfterMS, RetryNumber: x.RetryNumber, HeldBy: x.HeldBy}
	switch x.State {
	case wire.StateSettled:
		r.what, r.Next = settled(x)
	case wire.StateUnknown:
		r.what, r.Next = unknown(x)
	case wire.StateRefused:
		r.what, r.Next = "It was refused, and never sent.", afterRefusal(x.Reason)
	case wire.StatePrepared, wire.StatePermitted:
		r.what, r.Next = notAdmitted(x)
	default:
		r.what, r.Next = inFlight(x)
	}
	r.what += identify(x)
	if x.Retryable {
		r.Next = retryAdvice(x.RetryAfterMS)
	}
	if len(x.Result) > 0 {
		r.what += " Data from the service's response: " + string(x.Result)
	}
	return r
}

// stepOf returns the name under which the agent submitted the step of an attempt. The ledger names
// attempt n "STEP#n".
func stepOf(x *wire.Effect) events.CausalID {
	if x.RetryNumber == 0 {
		return x.CausalID
	}
	return events.CausalID(strings.TrimSuffix(string(x.CausalID), "#"+strconv.Itoa(x.RetryNumber)))
}

// waiting reports that a person must approve the effect.
func waiting(w client.Waiting) Result {
	r := standing(&w.Effect)
	r.WaitingFor = &Decision{Who: w.Who, Until: w.ExpiresAt}
	r.what = "It waits for a person: " + w.Who + " decides, until " + w.Until.UTC().Format(time.RFC3339) +
		". If it is approved, it is sent automatically." + identify(&w.Effect)
	return r
}

// unreachable reports a call that no ledger received. An earlier call for the step may have been.
func unreachable(step events.CausalID) Result {
	r := unanswered(step)
	r.Code, r.what = wire.LedgerUnavailable, "The ledger is not available, so this call has sent nothing. That says nothing about earlier calls for this step."
	return r
}

// mismatch reports a call whose step is already bound to another request. The earlier effect is
// nil if it could not be read. It never appears at the top level, where a model would take its
// outcome for that of this call (T7).
func mismatch(step events.CausalID, e *wire.Error) Result {
	r := Result{Step: step, Code: e.Code, Field: e.Field, Message: e.Message}
	r.what = "This call was NOT done, and nothing was sent for it. The step " + strconv.Quote(string(step)) +
		" was already called with other arguments, or under another task."
	r.Next = "Call effect_status for this step before you do anything else about it."
	if x := e.Effect; x != nil {
		earlier := standing(x)
		r.Earlier = &earlier
		r.what += "\nThe earlier call: " + earlier.what
		r.Next = afterMismatch(x)
	}
	return r
}

// unanswered says that nobody knows what the ledger has done.
func unanswered(step events.CausalID) Result {
	return Result{Step: step, Code: wire.CommitUnknown, what: "The ledger gave no answer in time. It may have taken the request.",
		Next: "Call the tool again with the same step and the same payload: it is never done twice. Do not use another step."}
}

// refused says why the ledger did not do what was asked for.
func refused(step events.CausalID, e *wire.Error) Result {
	if e.Code == wire.BindingMismatch {
		return mismatch(step, e)
	}
	r := Result{Step: step}
	if e.Effect != nil {
		r = standing(e.Effect)
		r.Step = step
	}
	r.Code, r.Field, r.Message = e.Code, e.Field, e.Message
	why := e.Message
	if e.Field != "" && !strings.HasPrefix(why, e.Field) {
		why = e.Field + ": " + why
	}
	switch {
	case e.Effect != nil && begun(e.Effect.State):
		r.what = "The ledger does nothing more for this step (" + why + "). " + r.what
	default:
		r.failed = true
		r.what = "This call has sent nothing. " + string(e.Code) + ": " + why + "."
		if e.Effect == nil || e.Effect.State != wire.StateRefused {
			r.Next = advice(e.Code)
		}
		if e.Effect != nil {
			r.what += identify(e.Effect)
		}
	}
	return r
}

// begun reports an effect that is admitted: it was sent, or may be.
func begun(s wire.State) bool {
	return s == wire.StateAdmitted || s == wire.StateDispatched || s == wire.StateUnknown || s == wire.StateSettled
}
