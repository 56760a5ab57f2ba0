package main

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// effectPage shows one effect: what was asked, where it stands, what is proven.
func effectPage(p *page, x *wire.Effect, now time.Time) {
	p.field("effect", string(x.EffectID))
	p.field("state", stateWords(x))
	if x.Outcome == events.OutcomeNoEffect && x.Reason != events.ReasonClassified {
		p.field("reason", string(x.Reason))
	}
	p.field("held by", heldWords(x.HeldBy, x.HeldUntil, x.HeldDetail, now))
	if x.Operation != "" {
		p.field("operation", string(x.Operation)+" v"+strconv.FormatInt(x.Version, 10))
	}
	p.field("resource", x.Resource)
	p.field("task", string(x.TaskID))
	p.field("run", string(x.RunID))
	p.field("causal id", string(x.CausalID))
	attemptFields(p, x)
	if x.Principal != "" {
		p.field("asked by", string(events.ActorOf(x.Tenant, x.Principal)))
	}
	p.field("on behalf of", x.Subject)
	p.field("requires", guaranteeWords(x.Require))
	p.field("permit", permitWords(x.Permit))
	previewFields(p, x.Preview, x.Previewed, now)
	costFields(p, x)
	proofFields(p, x, now)
	troubleFields(p, x, now)
	p.field("created", when(x.CreatedAt, now))
	p.field("updated", when(x.UpdatedAt, now))
	if x.Receipt == nil && !x.State.Terminal() {
		p.field("expires", when(x.ExpiresAt, now))
	}
	if !x.Position.IsZero() {
		p.field("as of", "position "+x.Position.String())
	}
	if x.Repeat {
		p.field("repeat", "yes: this request created nothing new")
	}
}

// attemptFields shows the effect's place among the attempts of its step.
func attemptFields(p *page, x *wire.Effect) {
	if x.RetryNumber > 0 {
		p.field("retry number", strconv.Itoa(x.RetryNumber))
	}
	p.field("latest attempt", string(x.LatestAttempt))
	switch {
	case x.Retryable && x.RetryAfterMS > 0:
		p.field("retryable", "yes, after "+duration(time.Duration(x.RetryAfterMS)*time.Millisecond))
	case x.Retryable:
		p.field("retryable", "yes")
	}
}

// heldWords describes why an admitted effect is waiting. It returns "" if by is empty.
func heldWords(by wire.HeldBy, until events.Instant, detail string, now time.Time) string {
	text := string(by)
	if detail != "" {
		text += " (" + detail + ")"
	}
	if by != "" && !until.IsZero() {
		text += ", next try in " + duration(max(0, until.Time().Sub(now)))
	}
	return text
}

func permitWords(permit *wire.Permit) string {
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

// previewFields shows what the service said before commitment, and what that is worth.
func previewFields(p *page, shown events.Raw, read *events.Previewed, now time.Time) {
	p.field("preview", previewWords(shown, read))
	if shown != nil && read != nil {
		p.field("previewed", when(read.At, now))
		p.field("guarantees", read.Guarantees)
		p.field("checked again", read.CheckedAgain)
	}
}

func previewWords(shown events.Raw, read *events.Previewed) string {
	if read != nil && read.Failed != "" {
		return "none: " + read.Failed
	}
	return display.Fields(shown)
}

// costFields shows what is charged or, until that is known, what is held.
func costFields(p *page, x *wire.Effect) {
	switch {
	case x.State == wire.StateSettled && x.CostInvalid:
		p.field("cost", amountsText(x.Cost)+" (the maximum: the service named no valid cost)")
	case x.State == wire.StateSettled:
		p.field("cost", amountsText(x.Cost))
	case len(x.Reservation) > 0:
		p.field("holds", amountsText(ownLines(x.TaskID, x.Reservation)))
	default:
		p.field("bound", amountsText(x.MaxCost))
	}
	if len(x.Overrun) > 0 {
		p.field("overrun", amountsText(x.Overrun))
	}
}

func proofFields(p *page, x *wire.Effect, now time.Time) {
	if r := x.Receipt; r != nil {
		p.field("receipt", string(r.ReceiptID)+" at "+r.DurablePosition.String())
	}
	p.field("reference", x.ProviderRef)
	p.field("result", string(x.Result))
	if x.Evidence != nil && x.State != wire.StateUnknown {
		p.field("evidence", evidenceWords(x.Evidence))
		recordedFields(p, x.Evidence)
	}
	if x.State == wire.StateUnknown {
		p.field("key", cmp.Or(x.KeySent, string(x.IdempotencyKey)))
	}
	if !x.IdempotencyUntil.IsZero() && x.State == wire.StateUnknown {
		p.field("key valid", when(x.IdempotencyUntil, now))
	}
}

// recordedFields shows what the contract wants of a success.
func recordedFields(p *page, e *events.Evidence) {
	var has struct {
		Audit   map[string]string `json:"audit"`
		Cleanup map[string]bool   `json:"cleanup"`
	}
	_ = json.Unmarshal(e.Named, &has) // what is no such document has neither
	for _, name := range slices.Sorted(maps.Keys(has.Audit)) {
		p.field("recorded", name+": "+has.Audit[name])
	}
	if over := slices.Sorted(maps.Keys(has.Cleanup)); len(over) > 0 {
		p.field("over", strings.Join(over, ", "))
	}
}

// troubleFields shows what a person should look at.
func troubleFields(p *page, x *wire.Effect, now time.Time) {
	if x.Unknown != nil {
		p.field("unknown since", when(x.Unknown.Since, now))
		if x.Unknown.Evidence != nil {
			p.field("seen so far", evidenceWords(x.Unknown.Evidence))
		}
	}
	for _, a := range x.Attempts {
		result := string(a.Result)
		if result == "" {
			result = "running, until " + when(a.Deadline, now)
		}
		p.field("attempt", string(a.Method)+": "+attemptWords(&a, result))
	}
	if a := x.Acknowledged; a != nil {
		p.field("acknowledged", "by "+string(a.By)+": "+a.Reason)
	}
	if c := x.Completion; c != nil {
		further := ""
		if len(c.Cost) > 0 {
			further = ", cost " + amountsText(c.Cost) + " more"
		}
		p.field("completion", string(c.Outcome)+further+", "+when(c.At, now))
		p.field("known from", evidenceWords(&c.Evidence))
	}
	for _, c := range x.Contradicted {
		p.field("contradicted", string(c.Outcome)+", "+evidenceWords(&c.Evidence))
	}
	if x.AdmitError != nil {
		p.field("not admitted", string(x.AdmitError.Code)+": "+x.AdmitError.Message)
		p.field("since", when(x.AdmitError.At, now))
	}
	if x.Late {
		p.field("late", "the result came after the effect was called unknown")
	}
	if x.AuditIncomplete {
		p.field("audit", "incomplete: the result waited while the ledger was away")
	}
}

// effectRows is the table of a page of effects.
func effectRows(p *page, items []wire.Effect, now time.Time) {
	if len(items) == 0 {
		p.line("no effects")
		return
	}
	p.row("EFFECT", "STATE", "OPERATION", "RESOURCE", "TASK", "COST", "AGE")
	for i := range items {
		x := &items[i]
		cost := x.Cost
		if x.State != wire.StateSettled {
			cost = x.MaxCost
		}
		operation := ""
		if x.Operation != "" {
			operation = string(x.Operation) + " v" + strconv.FormatInt(x.Version, 10)
		}
		p.row(string(x.EffectID), stateWords(x), operation, x.Resource, string(x.TaskID), amountsText(cost), age(x.CreatedAt, now))
	}
}

// proven is the exit code that an effect stands for, once its end was awaited (M1).
func proven(x *wire.Effect) error {
	switch {
	case x.State == wire.StateUnknown:
		return exitUnknown
	case x.State == wire.StateRefused, x.State == wire.StateSettled && x.Outcome != events.OutcomeSucceeded,
		x.Completion != nil && x.Completion.Outcome != events.OutcomeSucceeded:
		return exitRefused
	}
	return nil
}
