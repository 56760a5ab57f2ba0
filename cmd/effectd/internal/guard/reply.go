package guard

import (
	"cmp"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A reply is either a response of the server, or the guard's own text.
type reply struct {
	response object
	text     string
	quoted   []jsontext.Value // the content of an earlier result, which follows the text
	delivery *delivery        // set if the reply has the result of a write
}

// responseTo returns the JSON-RPC response. The guard's own has isError, so that clients accept it for
// a tool with an output schema, and no structuredContent, beside which they hide the text.
func (r reply) responseTo(c *call) []byte {
	if r.response != nil {
		return r.response.with("id", c.id).text()
	}
	content := append([]jsontext.Value{newTextBlock(r.text)}, r.quoted...)
	result := object{}.with("content", arrayOf(content...)).with("isError", jsontext.Value("true"))
	if c.params.child("_meta").has(protocolMeta + "protocolVersion") {
		result = result.with("resultType", quote("complete"))
	}
	return envelope.with("id", c.id).with("result", result.text()).text()
}

func replyf(format string, args ...any) reply { return reply{text: fmt.Sprintf(format, args...)} }

const (
	repeatCall = "repeat this call with the same step and arguments"
	checkFirst = "Check what happened, and ask the user before you request that action again."
	mayHaveRun = "effectd: the call may have changed something in spite of this error, so check first, and give any corrected call its own step."
)

// addWarning adds a warning to the server's error.
func addWarning(response object) object {
	if response.get("error") != nil {
		e := response.child("error")
		return response.with("error", e.with("message", quote(stringOf(e.get("message"))+"\n"+mayHaveRun)).text())
	}
	result := response.child("result")
	content := append(contentOf(result), newTextBlock(mayHaveRun))
	return response.with("result", result.without("structuredContent").with("content", arrayOf(content...)).text())
}

// contentOf returns a result's content. Its structuredContent becomes a block, because it would hide the guard's text.
func contentOf(result object) []jsontext.Value {
	content := itemsOf(result.get("content"))
	if structured := result.get("structuredContent"); structured != nil {
		content = append(content, newTextBlock(string(structured)))
	}
	return content
}

func replyInvalid(cause error) reply { return replyf("Not performed: %v.", cause) }

// replyUnrecorded is for a call that got no effect. An earlier call may have used its step.
func replyUnrecorded(cause error) reply {
	if errors.Is(cause, errTooLarge) || codeOf(cause) == wire.InvalidRequest {
		return replyInvalid(cause)
	}
	return replyf("Not performed now: effectd did not send this call: %v. Tell the user, and keep the same step if you try again.", cause)
}

func replyPostponed(cause error) reply {
	return replyf("This call was not sent: %v. Tell the user. When that is resolved, %s.", cause, repeatCall)
}

func replyUnknown(x wire.Effect, cause error) reply {
	return replyf("The outcome is unknown: the call was sent, and may have changed something, but has no result (%v). %s Effect: %s.", cause, checkFirst, x.EffectID)
}

// replyWaiting is for a call whose hold has ended. It runs under guard.mu.
func (w *write) replyWaiting() reply {
	switch w.stage {
	case stagePreparing:
		return replyf("This call has not been sent, because effectd's ledger has not responded yet. To continue, %s.", repeatCall)
	case stageApproval:
		why := ""
		if n := len(w.undelivered); n > 0 {
			why = fmt.Sprintf(" The same call was already sent as the effect %s, and its result may not have reached the client, so an approval could perform the action twice.",
				w.undelivered[n-1].EffectID)
		} else if w.whyAsked != "" {
			why = " Tell the user why: " + w.whyAsked + "."
		} else if w.g.isAllowed(w.payload.Tool) {
			why = " The tool is allowed, but this call repeats an unfinished or unknown one, or meets a limit or a policy."
		}
		return replyf("Not performed yet: this call is waiting for approval, which only the user can give.%s Show the user this:\n%s\nAfter the approval, %s. "+
			"The request and its link end with this connection: after the client has exited, the call needs a new step and a new approval.",
			why, w.directions, repeatCall)
	case stageTurn:
		if ahead := w.g.running; ahead != nil {
			return replyf("Not performed yet: this call waits for the step %q, which is still running, and may take up to 10 minutes. To continue, %s.", ahead.step, repeatCall)
		}
		return replyf("Not performed yet: this call is waiting for its turn. To continue, %s.", repeatCall)
	case stageAdmitted:
		return replyf("This call is still running: effectd has accepted it, and is waiting to send it. To get its result, %s.", repeatCall)
	}
	return replyf("This call is still running. To get its result, %s.", repeatCall)
}

// replyUnsent is for a write of this session that has ended without being sent. The cause may be nil.
func replyUnsent(step string, x wire.Effect, cause error) reply {
	why, next := describeRefusal(x), adviseAfterRefusal(x)
	if !x.State.Terminal() {
		why, next = "effectd's ledger was interrupted", "The ledger has not recorded that, so ask the user how to continue."
	}
	if cause != nil && !isDenied(x) {
		why = cause.Error()
	}
	fate := "was not sent"
	if _, ok := errors.AsType[transportError](cause); ok {
		fate = "did not reach the tool"
	}
	return replyf("Not performed now: the call of %s %s: %s. %s", describeCall(step, x), fate, why, next)
}

// replyUsedStep is for a call whose step belongs to an earlier call. It suggests a new step only if
// that call is neither running nor unknown.
func replyUsedStep(step string, x wire.Effect, difference string) reply {
	outcome := x.Outcome
	if x.Completion != nil {
		outcome = x.Completion.Outcome
	}
	var fate string
	switch {
	case x.Advice == wire.AdviceCheckFirst:
		fate = "returned an error, and may have changed something, so its outcome is unknown. " + checkFirst
	case x.AwaitsReview():
		fate = "does not stand, but another action relies on it. Ask the user how to continue."
	case x.State == wire.StateUnknown, x.Advice == wire.AdviceAskOperator, x.IsBeingQueried():
		fate = "may have changed something: its outcome is unknown. " + checkFirst
	case x.State == wire.StateAdmitted, x.State == wire.StateDispatched:
		fate = "is still running, or its result was lost. " + checkFirst
	case x.Advice == wire.AdviceAccepted:
		fate = "was accepted by the server as a task, which may still be running. " + checkFirst
	case isBeforeAdmission(x):
		fate = "has not been sent, and is waiting for approval or for a repeat. Only the session that made it can continue it, with the same " +
			"arguments. If this is another action, or that session has ended, use a new step."
	case outcome == events.OutcomeSucceeded && x.Reason == events.ReasonClassified: // some servers return an error as a result
		fate = "was sent, and the tool returned a result. Only if this is a further action, use a new step."
	case outcome == events.OutcomeSucceeded:
		fate = "is recorded as performed. Only if this is a further action, use a new step."
	case outcome == events.OutcomeFailed:
		fate = "failed. To try again, use a new step."
	default:
		fate = "was not performed: " + describeRefusal(x) + ". " + adviseAfterRefusal(x)
	}
	if difference != "" {
		fate = difference + ". It " + fate
	}
	return replyf("Not performed now: this step belongs to an earlier call of %s. That call %s", describeCall(step, x), fate)
}

func describeCall(step string, x wire.Effect) string {
	at := ""
	if x.CreatedAt != 0 {
		at = " at " + x.CreatedAt.Time().UTC().Format(time.RFC3339)
	}
	return fmt.Sprintf("%s%s (step %q, effect %s)", cmp.Or(x.Resource, "a tool"), at, step, x.EffectID)
}

func isDenied(x wire.Effect) bool {
	return x.Reason == events.ReasonApprovalDenied || x.Reason == events.ReasonPolicyDenied || x.Reason == events.ReasonRevoked
}

func describeRefusal(x wire.Effect) string {
	why := cmp.Or(map[events.Reason]string{
		events.ReasonApprovalDenied: "the user denied it",
		events.ReasonPolicyDenied:   "the policy denied it",
		events.ReasonRevoked:        "an operator revoked it",
		events.ReasonWithdrawn:      "it was withdrawn",
		events.ReasonExpired:        "it expired",
		events.ReasonNotSent:        "it did not reach the server",
		events.ReasonClassified:     "it did not reach the tool",
	}[x.Reason], strings.ReplaceAll(string(x.Reason), "_", " "), "it had no effect")
	detail := x.Detail
	if x.Refusal != nil {
		detail = cmp.Or(x.Refusal.Reason, detail)
	}
	if detail != "" {
		why += " (" + detail + ")"
	}
	return why
}

func adviseAfterRefusal(x wire.Effect) string {
	if isDenied(x) || x.Advice == wire.AdviceStop { // a collected effect has lost its reason
		return "Do not request that action again unless the user asks for it. Any other action needs its own step."
	}
	return "If the action is still wanted, use a new step."
}
