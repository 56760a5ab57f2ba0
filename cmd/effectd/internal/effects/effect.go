package effects

import (
	"cmp"
	"encoding/json/v2"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// Print shows the fate of an effect's step, and the effect's request, state and evidence.
func Print(p *cli.Page, x *wire.Effect, now time.Time) {
	printFate(p, x)
	if x.Request != nil {
		p.Field("newest request", describeNewestRequest(x)+"; an earlier request created this effect")
	}
	p.Field("effect", string(x.EffectID))
	p.Field("state", words.State(x))
	if x.Collected {
		p.Field("collected", "only a summary remains; for the request and the evidence, run: "+p.Suggest(hint.New("history", "%s", x.EffectID)))
	}
	if x.Outcome == events.OutcomeNoEffect && x.Reason != events.ReasonClassified {
		p.Field("reason", string(x.Reason))
	}
	p.Message("held by", view.DescribeHold(x.HeldBy, x.HeldUntil, x.HeldDetail, now))
	if x.Operation != "" {
		p.Field("operation", string(x.Operation)+" v"+strconv.FormatInt(x.Version, 10))
	}
	p.Field("resource", x.Resource)
	printRefusal(p, x)
	p.Field("task", string(x.TaskID))
	p.Field("run", string(x.RunID))
	p.Field("step", string(x.CausalID))
	printRetryInfo(p, x)
	if x.Principal != "" {
		p.Field("requested by", string(events.ActorOf(x.Tenant, x.Principal)))
	}
	if x.Process != nil {
		p.Field("process", fmt.Sprintf("%d on %s, as stated by its producer", x.Process.PID, x.Process.Host))
	}
	p.Field("with token", x.TokenID)
	p.Field("on behalf of", x.Subject)
	p.Field("requires", words.Guarantees(x.Require))
	p.Field("permit", describePermit(x.Permit))
	p.Field("approvals", formatPermitApprovals(x.Permit))
	printPreview(p, x.Preview, x.Previewed, now)
	printCost(p, x)
	printReceiptAndEvidence(p, x, now)
	printProblems(p, x, now)
	p.Field("created", cli.FormatTime(x.CreatedAt, now))
	p.Field("updated", cli.FormatTime(x.UpdatedAt, now))
	if x.Receipt == nil && !x.State.Terminal() {
		p.Field("expires", cli.FormatTime(x.ExpiresAt, now))
	}
	if x.ByCaller && x.State == wire.StateDispatched {
		p.Field("deadline", cli.FormatTime(x.Deadline, now))
	}
	if !x.Position.IsZero() {
		p.Field("as of", "position "+x.Position.String())
	}
	if x.Repeat {
		p.Field("repeat", "yes; this was a repeated request, so nothing new was created")
	}
}

// printFate shows the fate of the step of x.
func printFate(p *cli.Page, x *wire.Effect) {
	p.Field("fate", words.Fate(x))
	p.Field("superseded", describeSuperseded(p, x))
}

// describeSuperseded formats both amounts of a step that a correction has stopped, or returns "".
func describeSuperseded(p *cli.Page, x *wire.Effect) string {
	if x.Verdict == nil || x.Verdict.Superseded == nil {
		return ""
	}
	return describeAmounts(p, x.Verdict.Superseded.Requested, x.Verdict.Superseded.Corrected)
}

// describeAmounts formats the amounts of a request, and those of its correction if there are any.
func describeAmounts(p *cli.Page, requested, corrected events.Amounts) string {
	if len(corrected) == 0 {
		return p.Amounts(requested)
	}
	if words.IsSameCost(requested, corrected) {
		return p.Cost(requested) + ", which the correction does not change"
	}
	return words.SupersededAmounts(p.Cost(requested), p.Cost(corrected))
}

// printRetryInfo prints an effect's retry information: its retry number, the latest attempt of the
// same step, and whether it can be retried.
func printRetryInfo(p *cli.Page, x *wire.Effect) {
	if x.RetryNumber > 0 {
		p.Field("retry number", strconv.Itoa(x.RetryNumber))
	}
	if x.RetriedBy == events.SystemActor {
		p.Field("retried by", "the node (keep_trying)")
	} else {
		p.Field("retried by", string(x.RetriedBy))
	}
	p.Field("replaces", string(x.Replaces))
	p.Field("replaced by", string(x.ReplacedBy))
	p.Field("latest attempt", string(x.LatestAttempt))
	for _, id := range x.ReliedOnBy {
		p.Field("relied on by", string(id))
	}
	switch {
	case x.Retryable && x.RetryAfterMS > 0:
		p.Field("retryable", "yes, after "+words.Duration(time.Duration(x.RetryAfterMS)*time.Millisecond))
	case x.Retryable:
		p.Field("retryable", "yes")
	}
	p.Field("not done", describeNotDone(x))
	if d := x.Dismissed; d != nil {
		p.Field("dismissed", "by "+string(d.By)+": "+d.Reason)
	}
	if end := x.StepEnded; end != nil {
		text := string(end.Reason) + " by " + string(end.By) + ", so it cannot be retried"
		if end.Detail != "" {
			text += ": " + end.Detail
		}
		p.Field("step ended", text)
	}
}

func describePermit(permit *wire.Permit) string {
	if permit == nil {
		return ""
	}
	text := string(permit.State)
	switch {
	case permit.Kind == events.AuthorizationPolicy:
		text += ", by policy"
	case permit.Approver != "":
		text += ", by " + string(permit.Approver)
	}
	return text
}

// printPreview prints the preview that the service returned before admission, along with the
// preview's guarantees.
func printPreview(p *cli.Page, shown events.Raw, read *events.Previewed, now time.Time) {
	p.Field("preview", describePreview(shown, read))
	if shown != nil && read != nil {
		p.Field("previewed", cli.FormatTime(read.At, now))
		p.Field("guarantees", read.Guarantees)
		p.Field("checked again", read.CheckedAgain)
	}
}

func describePreview(shown events.Raw, read *events.Previewed) string {
	if read != nil && read.Failed != "" {
		return "unavailable: " + read.Failed
	}
	return display.Fields(shown)
}

// printCost shows the amount that is now charged for an effect. If the cost is not known yet, it shows
// the reserved amount instead.
func printCost(p *cli.Page, x *wire.Effect) {
	switch charged := words.Charged(x); {
	case x.Undone && !words.IsFree(charged):
		p.Field("cost", p.Cost(charged)+", a fee; the action does not stand (first settled at "+p.Cost(x.Cost)+")")
		return
	case hasLaterEvidence(x) && !words.IsSameCost(charged, x.Cost):
		p.Field("cost", p.Cost(charged)+" (first settled at "+p.Cost(x.Cost)+")")
		return // the settlement's overrun is outdated too
	case x.State == wire.StateSettled && x.CostInvalid:
		p.Field("cost", p.Amounts(x.Cost)+" (the maximum was charged because the service did not report a valid cost)")
	case x.State == wire.StateSettled:
		p.Field("cost", p.Amounts(x.Cost))
	case len(x.Reservation) > 0:
		p.Field("holds", p.Cost(words.OwnLines(x.TaskID, x.Reservation)))
	default:
		p.Field("maximum cost", p.Amounts(x.MaxCost))
	}
	if len(x.Overrun) > 0 {
		p.Field("overrun", p.Amounts(x.Overrun))
	}
}

func printReceiptAndEvidence(p *cli.Page, x *wire.Effect, now time.Time) {
	if r := x.Receipt; r != nil {
		p.Field("receipt", string(r.ReceiptID)+" at "+r.DurablePosition.String())
	}
	p.Field("from a gap", words.FromGap(x))
	p.Field("reference", x.ProviderRef)
	p.Field("result", string(x.Result))
	if x.Evidence != nil && x.State != wire.StateUnknown {
		p.Field("evidence", words.Evidence(x.Evidence))
		printRecordedValues(p, x.Evidence)
	}
	if x.State == wire.StateUnknown {
		p.Field("key", cmp.Or(x.KeySent, string(x.IdempotencyKey)))
	}
	if !x.IdempotencyUntil.IsZero() && x.State == wire.StateUnknown {
		p.Field("key valid", cli.FormatTime(x.IdempotencyUntil, now))
	}
}

// printRecordedValues shows the audit values and cleanup conditions that the contract requires as
// evidence of success.
func printRecordedValues(p *cli.Page, e *events.Evidence) {
	var recorded struct {
		Audit   map[string]string `json:"audit"`
		Cleanup map[string]bool   `json:"cleanup"`
	}
	// It is safe to ignore the error, because other kinds of evidence do not contain either of
	// these fields.
	_ = json.Unmarshal(e.Named, &recorded)
	for _, name := range slices.Sorted(maps.Keys(recorded.Audit)) {
		p.Field("recorded", name+": "+recorded.Audit[name])
	}
	if cleaned := slices.Sorted(maps.Keys(recorded.Cleanup)); len(cleaned) > 0 {
		p.Field("cleaned up", strings.Join(cleaned, ", "))
	}
}

// printProblems shows the details that may need an operator's attention.
func printProblems(p *cli.Page, x *wire.Effect, now time.Time) {
	if x.Unknown != nil {
		p.Field("unknown since", cli.FormatTime(x.Unknown.Since, now))
		if x.Unknown.Evidence != nil && !words.HasEndedLate(x) {
			p.Field("last evidence", words.Evidence(x.Unknown.Evidence))
		}
	}
	for _, a := range x.Attempts {
		result := cmp.Or(string(a.Result), "running, with a deadline of "+cli.FormatTime(a.Deadline, now))
		p.Field("attempt", string(a.Method)+": "+words.Attempt(&a, result))
	}
	if a := x.Acknowledged; a != nil {
		p.Field("acknowledged", "by "+string(a.By)+": "+a.Reason)
	}
	if c := x.Completion; c != nil {
		further := ""
		if len(c.Cost) > 0 {
			further = ", additional cost " + p.Amounts(c.Cost)
		}
		if len(c.Released) > 0 {
			further += ", released " + p.Amounts(c.Released)
		}
		if c.ProviderRef != "" && c.ProviderRef != x.ProviderRef {
			further += ", reference " + c.ProviderRef
		}
		p.Field("completion", string(c.Outcome)+further+", "+cli.FormatTime(c.At, now))
		p.Field("proven by", words.Evidence(&c.Evidence))
	}
	printLaterEvidence(p, x, now)
	if x.AdmitError != nil {
		p.Message("not admitted", string(x.AdmitError.Code)+": "+p.AllUnits().AdmitError(x.AdmitError))
		p.Field("since", cli.FormatTime(x.AdmitError.At, now))
	}
	if x.Late {
		p.Field("late", "the result arrived after the effect was marked unknown")
	}
	if x.AuditIncomplete {
		p.Field("audit", "incomplete: the ledger was unavailable when the result arrived, so the result was saved to the spool first")
	}
}

func mayHaveComeBack(x *wire.Effect) bool {
	isUnapplied := x.Unapplied != nil && x.Unapplied.Cause == events.UnappliedNoReturnRule
	return isUnapplied || x.Returned != nil || slices.ContainsFunc(x.Contradicted, words.IsReturn)
}

// OutcomeExitCode returns the exit code for the outcome of an effect that the command waited for
// (cli's invariant M1).
func OutcomeExitCode(x *wire.Effect) error {
	switch {
	case x.State == wire.StateUnknown, x.Fate == wire.FateUnknown && !x.Undone && mayHaveComeBack(x):
		return cli.ExitUnknown
	case x.Undone, x.State == wire.StateRefused, x.State == wire.StateSettled && x.Outcome != events.OutcomeSucceeded,
		x.Completion != nil && x.Completion.Outcome != events.OutcomeSucceeded:
		return cli.ExitRefused
	case x.AdmitError != nil:
		return cli.ExitRefused // the effect is not sent unless its producer repeats the request
	}
	return nil
}
