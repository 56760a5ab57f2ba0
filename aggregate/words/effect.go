package words

import (
	"encoding/json/v2"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// DuringHold explains what happens to the effects that wait because of `hold_after`.
const DuringHold = "one effect at a time is sent to test the service, and the others follow as soon as it works"

// WhileFailing is the advice appended to the report about an operation whose sends keep failing.
const WhileFailing = "the service may already have recovered, but this report remains until a send succeeds or an hour " +
	"has passed since the last send; effectd attention shows the work that the node cannot finish"

// State describes an effect's state, including the reason for that state.
func State(x *wire.Effect) string {
	return joinNonEmpty(describeLifecycleState(x)+describeLaterEvents(x), x.DescribeRunning())
}

func describeLifecycleState(x *wire.Effect) string {
	if text := describeOpenCall(x); text != "" {
		return text
	}
	switch x.State {
	case wire.StatePrepared:
		if x.Permit != nil && x.Permit.State == wire.PermitPendingState {
			return "prepared, waiting for approval"
		}
		return "prepared"
	case wire.StatePermitted:
		return "permitted, not admitted"
	case wire.StateAdmitted:
		return "admitted, waiting to be sent"
	case wire.StateDispatched:
		return "dispatched, no response yet"
	case wire.StateRefused:
		if x.AdmitError != nil && x.Reason == events.ReasonExpired {
			return "refused: expired after admission failed with " + string(x.AdmitError.Code)
		}
		if x.Detail != "" {
			return "refused: " + string(x.Reason) + ", " + x.Detail
		}
		if x.Refusal != nil && x.Refusal.Reason != "" {
			return "refused: " + string(x.Reason) + ", " + x.Refusal.Reason
		}
		return "refused: " + string(x.Reason)
	case wire.StateUnknown:
		if x.Guarded && x.Advice == wire.AdviceCheckFirst {
			return "unknown: the tool returned an error"
		}
		if x.Unknown != nil {
			return "unknown: " + string(x.Unknown.Reason)
		}
	case wire.StateSettled:
		if c := x.Completion; c != nil {
			return "settled: " + string(x.Outcome) + " (accepted), completion: " + string(c.Outcome)
		}
		return "settled: " + describeOutcome(x.Outcome, x.Means)
	}
	return string(x.State)
}

// describeOpenCall describes the states that mean something else if the producer performs the effect.
func describeOpenCall(x *wire.Effect) string {
	switch {
	case !x.ByCaller:
	case x.State == wire.StateAdmitted:
		return "admitted, waiting for the next call"
	case x.State == wire.StateDispatched:
		return "dispatched, no result from its producer yet"
	case x.Unknown != nil && x.Unknown.Reason == events.ReasonReported:
		return "unknown: its producer reported an error"
	case HasEndedLate(x):
		return "unknown: its producer reported an error after the deadline"
	}
	return ""
}

func describeOutcome(o events.Outcome, m events.Means) string {
	if m == events.MeansAccepted {
		return string(o) + " (accepted, completion not confirmed)"
	}
	return string(o)
}

// Evidence describes the source and contents of evidence.
func Evidence(e *events.Evidence) string {
	text := e.Source
	if e.Status != 0 {
		text += ", status " + strconv.FormatInt(e.Status, 10)
	}
	if e.Rule != "" {
		text += ", rule " + e.Rule
	}
	if e.Who != "" {
		text += ", by " + string(e.Who)
	}
	text += describeDocument(e)
	if e.Detail != "" {
		text += ": " + e.Detail
	}
	return joinNonEmpty(text, describeCleanup(e.Cleanup))
}

// describeCleanup describes how the processes that a program started were terminated.
func describeCleanup(c *events.Cleanup) string {
	switch {
	case c == nil:
		return ""
	case !c.Over:
		return "the program's processes or sockets may still be active"
	case c.Killed > 0:
		return "leftover processes killed: " + Number(int64(c.Killed))
	}
	return "all of the program's processes have exited"
}

// describeDocument summarizes an operator's evidence document: where the evidence came from, its
// reference, and who observed it.
func describeDocument(e *events.Evidence) string {
	if e.Reference == "" {
		return ""
	}
	var stated struct {
		Source string `json:"source"`
		Who    string `json:"who"`
	}
	_ = json.Unmarshal(e.Named, &stated) // an invalid document leaves both fields empty
	text := ", "
	if stated.Source != "" {
		text += "from " + stated.Source + ": "
	}
	text += e.Reference
	if stated.Who != "" && stated.Who != string(e.Who) {
		text += ", seen by " + stated.Who
	}
	return text
}

// Attempt describes the result of a reconciliation attempt. If the attempt was inconclusive, the
// description includes the details.
func Attempt(a *wire.Attempt, result string) string {
	if a.Unanswered {
		result = "unanswered, so this attempt does not count toward the attempt limit"
	}
	if a.Evidence != nil && a.Evidence.Detail != "" {
		result += ": " + a.Evidence.Detail
	}
	return result
}

// Guarantees formats guarantees as a comma-separated list.
func Guarantees(all []events.Guarantee) string {
	out := make([]string, len(all))
	for i, g := range all {
		out[i] = string(g)
	}
	return strings.Join(out, ", ")
}
