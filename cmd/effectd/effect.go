package main

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// printEffect shows an effect's request, state and evidence.
func printEffect(p *page, x *wire.Effect, now time.Time) {
	if x.Request != nil {
		p.field("newest request", describeNewestRequest(x)+"; an earlier request created this effect")
	}
	p.field("effect", string(x.EffectID))
	p.field("state", describeState(x))
	if x.Outcome == events.OutcomeNoEffect && x.Reason != events.ReasonClassified {
		p.field("reason", string(x.Reason))
	}
	p.field("held by", describeHold(x.HeldBy, x.HeldUntil, x.HeldDetail, now))
	if x.Operation != "" {
		p.field("operation", string(x.Operation)+" v"+strconv.FormatInt(x.Version, 10))
	}
	p.field("resource", x.Resource)
	printRefusal(p, x)
	p.field("task", string(x.TaskID))
	p.field("run", string(x.RunID))
	p.field("step", string(x.CausalID))
	printRetryInfo(p, x)
	if x.Principal != "" {
		p.field("requested by", string(events.ActorOf(x.Tenant, x.Principal)))
	}
	p.field("with token", x.TokenID)
	p.field("on behalf of", x.Subject)
	p.field("requires", formatGuarantees(x.Require))
	p.field("permit", describePermit(x.Permit))
	p.field("approvals", formatPermitApprovals(x.Permit))
	printPreview(p, x.Preview, x.Previewed, now)
	printCost(p, x)
	printReceiptAndEvidence(p, x, now)
	printProblems(p, x, now)
	p.field("created", formatTime(x.CreatedAt, now))
	p.field("updated", formatTime(x.UpdatedAt, now))
	if x.Receipt == nil && !x.State.Terminal() {
		p.field("expires", formatTime(x.ExpiresAt, now))
	}
	if x.ByCaller && x.State == wire.StateDispatched {
		p.field("deadline", formatTime(x.Deadline, now))
	}
	if !x.Position.IsZero() {
		p.field("as of", "position "+x.Position.String())
	}
	if x.Repeat {
		p.field("repeat", "yes; this was a repeated request, so nothing new was created")
	}
}

// printRetryInfo prints an effect's retry information: its retry number, the latest attempt of the
// same step, and whether it can be retried.
func printRetryInfo(p *page, x *wire.Effect) {
	if x.RetryNumber > 0 {
		p.field("retry number", strconv.Itoa(x.RetryNumber))
	}
	if x.RetriedBy == events.SystemActor {
		p.field("retried by", "the node (keep_trying)")
	} else {
		p.field("retried by", string(x.RetriedBy))
	}
	p.field("replaces", string(x.Replaces))
	p.field("replaced by", string(x.ReplacedBy))
	p.field("latest attempt", string(x.LatestAttempt))
	switch {
	case x.Retryable && x.RetryAfterMS > 0:
		p.field("retryable", "yes, after "+formatDuration(time.Duration(x.RetryAfterMS)*time.Millisecond))
	case x.Retryable:
		p.field("retryable", "yes")
	}
	p.field("not done", describeNotDone(x))
	if d := x.Dismissed; d != nil {
		p.field("dismissed", "by "+string(d.By)+": "+d.Reason)
	}
	if end := x.StepEnded; end != nil {
		text := string(end.Reason) + " by " + string(end.By) + ", so it cannot be retried"
		if end.Detail != "" {
			text += ": " + end.Detail
		}
		p.field("step ended", text)
	}
}

// describeHold describes why an admitted effect is waiting. It returns "" if the effect is not
// waiting.
func describeHold(by wire.HeldBy, until events.Instant, detail string, now time.Time) string {
	text := string(by)
	if detail != "" {
		text += " (" + detail + ")"
	}
	if by != "" && !until.IsZero() {
		text += ", next attempt in " + formatDuration(max(0, until.Time().Sub(now)))
	}
	if by == wire.HeldByFailing {
		text += "; " + words.DuringHold
	}
	return text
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
func printPreview(p *page, shown events.Raw, read *events.Previewed, now time.Time) {
	p.field("preview", describePreview(shown, read))
	if shown != nil && read != nil {
		p.field("previewed", formatTime(read.At, now))
		p.field("guarantees", read.Guarantees)
		p.field("checked again", read.CheckedAgain)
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
func printCost(p *page, x *wire.Effect) {
	switch charged := words.Charged(x); {
	case (x.Completion != nil || len(x.Contradicted)+len(x.Corrections) > 0) && !words.IsSameCost(charged, x.Cost):
		p.field("cost", p.cost(charged)+" (first settled at "+p.cost(x.Cost)+")")
		return // the settlement's overrun is outdated too
	case x.State == wire.StateSettled && x.CostInvalid:
		p.field("cost", p.amounts(x.Cost)+" (the maximum was charged because the service did not report a valid cost)")
	case x.State == wire.StateSettled:
		p.field("cost", p.amounts(x.Cost))
	case len(x.Reservation) > 0:
		p.field("holds", p.cost(ownReservationAmounts(x.TaskID, x.Reservation)))
	default:
		p.field("maximum cost", p.amounts(x.MaxCost))
	}
	if len(x.Overrun) > 0 {
		p.field("overrun", p.amounts(x.Overrun))
	}
}

func printReceiptAndEvidence(p *page, x *wire.Effect, now time.Time) {
	if r := x.Receipt; r != nil {
		p.field("receipt", string(r.ReceiptID)+" at "+r.DurablePosition.String())
	}
	p.field("reference", x.ProviderRef)
	p.field("result", string(x.Result))
	if x.Evidence != nil && x.State != wire.StateUnknown {
		p.field("evidence", describeEvidence(x.Evidence))
		printRecordedValues(p, x.Evidence)
	}
	if x.State == wire.StateUnknown {
		p.field("key", cmp.Or(x.KeySent, string(x.IdempotencyKey)))
	}
	if !x.IdempotencyUntil.IsZero() && x.State == wire.StateUnknown {
		p.field("key valid", formatTime(x.IdempotencyUntil, now))
	}
}

// printRecordedValues shows the audit values and cleanup conditions that the contract requires as
// evidence of success.
func printRecordedValues(p *page, e *events.Evidence) {
	var recorded struct {
		Audit   map[string]string `json:"audit"`
		Cleanup map[string]bool   `json:"cleanup"`
	}
	// It is safe to ignore the error, because other kinds of evidence do not contain either of
	// these fields.
	_ = json.Unmarshal(e.Named, &recorded)
	for _, name := range slices.Sorted(maps.Keys(recorded.Audit)) {
		p.field("recorded", name+": "+recorded.Audit[name])
	}
	if cleaned := slices.Sorted(maps.Keys(recorded.Cleanup)); len(cleaned) > 0 {
		p.field("cleaned up", strings.Join(cleaned, ", "))
	}
}

// printProblems shows the details that may need an operator's attention.
func printProblems(p *page, x *wire.Effect, now time.Time) {
	if x.Unknown != nil {
		p.field("unknown since", formatTime(x.Unknown.Since, now))
		if x.Unknown.Evidence != nil {
			p.field("last evidence", describeEvidence(x.Unknown.Evidence))
		}
	}
	for _, a := range x.Attempts {
		result := string(a.Result)
		if result == "" {
			result = "running, with a deadline of " + formatTime(a.Deadline, now)
		}
		p.field("attempt", string(a.Method)+": "+describeAttempt(&a, result))
	}
	if a := x.Acknowledged; a != nil {
		p.field("acknowledged", "by "+string(a.By)+": "+a.Reason)
	}
	if c := x.Completion; c != nil {
		further := ""
		if len(c.Cost) > 0 {
			further = ", additional cost " + p.amounts(c.Cost)
		}
		if len(c.Released) > 0 {
			further += ", released " + p.amounts(c.Released)
		}
		if c.ProviderRef != "" && c.ProviderRef != x.ProviderRef {
			further += ", reference " + c.ProviderRef
		}
		p.field("completion", string(c.Outcome)+further+", "+formatTime(c.At, now))
		p.field("proven by", describeEvidence(&c.Evidence))
	}
	printLaterEvidence(p, x, now)
	if x.AdmitError != nil {
		p.field("not admitted", string(x.AdmitError.Code)+": "+p.allUnits().AdmitError(x.AdmitError))
		p.field("since", formatTime(x.AdmitError.At, now))
	}
	if x.Late {
		p.field("late", "the result arrived after the effect was marked unknown")
	}
	if x.AuditIncomplete {
		p.field("audit", "incomplete: the ledger was unavailable when the result arrived, so the result was saved to the spool first")
	}
}

// printEffectTable shows a page of effects as a table.
func printEffectTable(p *page, items []wire.Effect, now time.Time) {
	if len(items) == 0 {
		p.line("no effects")
		return
	}
	columns := []string{"EFFECT", "STATE", "OPERATION", "RESOURCE", "TASK", "COST", "AGE"}
	if slices.ContainsFunc(items, func(x wire.Effect) bool { return x.TokenID != "" }) {
		columns = append(columns, "TOKEN")
	}
	beforeKey := len(columns)
	if slices.ContainsFunc(items, func(x wire.Effect) bool { return x.BusinessKey != "" }) {
		columns = append(columns, "KEY")
	}
	beforeCall := len(columns)
	if slices.ContainsFunc(items, func(x wire.Effect) bool { return x.Directory != "" }) {
		columns = append(columns, "DIRECTORY", "ARGUMENTS")
	}
	p.row(columns...)
	for i := range items {
		x := &items[i]
		cost := words.Charged(x)
		if !x.State.Terminal() {
			cost = x.MaxCost
		}
		operation := ""
		if x.Operation != "" {
			operation = string(x.Operation) + " v" + strconv.FormatInt(x.Version, 10)
		}
		state := describeState(withFinalOutcome(x))
		if x.State == wire.StateSettled && x.Reason == events.ReasonExpired {
			state += ", expired"
		}
		switch {
		case x.LatestAttempt != "" && x.ReplacedBy == "":
			state += ", retried"
		case x.Dismissed != nil:
			state += ", dismissed"
		}
		cells := []string{string(x.EffectID), state, operation, x.Resource, string(x.TaskID), p.amounts(cost), formatAge(x.CreatedAt, now), x.TokenID}
		cells = append(cells[:beforeKey], x.BusinessKey)
		cells = append(cells[:beforeCall], x.Directory, truncateTo(x.ShortArguments, 120))
		p.row(cells[:len(columns)]...)
	}
}

// withFinalOutcome returns x, or a copy that shows a completed job as settled with its final outcome.
func withFinalOutcome(x *wire.Effect) *wire.Effect {
	if x.Completion == nil {
		return x
	}
	shown := *x
	shown.Outcome, shown.Means, shown.Completion = x.FinalOutcome(), events.MeansCompleted, nil
	return &shown
}

// outcomeExitCode returns the exit code for the outcome of an effect that the command waited for
// (invariant M1).
func outcomeExitCode(x *wire.Effect) error {
	switch {
	case x.State == wire.StateUnknown:
		return exitUnknown
	case x.State == wire.StateRefused, x.State == wire.StateSettled && x.Outcome != events.OutcomeSucceeded,
		x.Completion != nil && x.Completion.Outcome != events.OutcomeSucceeded:
		return exitRefused
	case x.AdmitError != nil:
		return exitRefused // the effect is not sent unless its producer repeats the request
	}
	return nil
}
