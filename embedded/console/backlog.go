package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Limits on a retry or a dismissal.
const (
	maxBacklog         = 30_000 // the IDs must fit in maxFormBytes
	maxOrderedRetries  = 1000   // a backlog up to this size is retried one step at a time
	backlogConcurrency = 64
)

// The names of the actions.
const (
	labelRetry   = "Retry"
	labelReplace = "Request again"
	labelReopen  = "Let its producer replace it"
	labelDismiss = "Dismiss"
)

// backlogPage confirms a retry or a dismissal, or shows its result.
type backlogPage struct {
	IsRetry, IsResult bool
	// IsReplace and Task are `replace` and `task_id` of a retry.
	IsReplace bool
	Task      events.TaskID
	TaskError *wire.Error
	Selection []queryParam // the parameters that select the steps
	Steps     effectGroup
	Notes     notedSteps // the risks of Steps, or what is unusual about their results
	Skipped   notedSteps
	Pending   int                 // the new attempts that need approval
	IDs       string              // oldest first
	Reviewed  events.Position     // the end of the log before the effects were read
	Denials   *wire.AttentionItem // set instead of Steps
	Reliance  *reliance           // set if other effects rely on the only step
	Reopens   bool                // no attempt will be made, or none was
}

// notedSteps groups steps by a clause that applies to them.
type notedSteps []*stepNote

type stepNote struct {
	effectGroup
	Text string
}

func (all *notedSteps) add(x *wire.Effect, text string) {
	i := slices.IndexFunc(*all, func(n *stepNote) bool { return n.Text == text })
	if i < 0 {
		i, *all = len(*all), append(*all, &stepNote{Text: text})
	}
	(*all)[i].addRequested(x)
}

// addRequested adds x with its maximum cost.
func (g *effectGroup) addRequested(x *wire.Effect) {
	g.Count++
	g.Total = addAmounts(g.Total, x.MaxCost)
	if len(g.Items) < maxSummaryItems {
		g.Items = append(g.Items, x)
	}
}

// Label returns the name of the action.
func (p *backlogPage) Label() string {
	switch {
	case p.Reopens:
		return labelReopen
	case p.IsReplace:
		return labelReplace
	case p.IsRetry:
		return labelRetry
	}
	return labelDismiss
}

// ChoiceURL returns the address of the page for the same selection, with or without `replace`.
func (p *backlogPage) ChoiceURL(replace bool) string {
	var query []any
	for _, param := range p.Selection {
		query = append(query, param.Name, param.Value)
	}
	if replace {
		query = append(query, "replace", 1)
	}
	return buildURL("/retry", query...)
}

func (v *userRequest) newBacklogPage() *backlogPage {
	p := &backlogPage{IsRetry: v.r.URL.Path == "/retry", IsResult: v.r.Method == http.MethodPost, Reviewed: v.state().Head().Last}
	if p.IsRetry && v.formText("replace") != "" {
		p.IsReplace, p.Task = true, events.TaskID(v.r.FormValue("task"))
	}
	for _, name := range []string{"effect", "operation", "cause", "absent"} {
		if value := v.formText(name); value != "" {
			p.Selection = append(p.Selection, queryParam{name, value})
		}
	}
	return p
}

// handleBacklog shows what a retry or a dismissal would do, and does that when the form is posted.
func (v *userRequest) handleBacklog() {
	p := v.newBacklogPage()
	var refusal *wire.Error
	switch {
	case !v.canUseVerb(wire.EffectRetry), v.past != nil:
		refusal = v.newRoleError()
	case wire.CheckOptionalID("task", p.Task) != nil:
		refusal = wire.CheckOptionalID("task", p.Task)
	case wire.AttentionCause(v.r.FormValue("cause")).IsDismissedAsItem() && !p.IsRetry:
		refusal = v.handleDenials(p)
	case p.IsResult:
		refusal = v.applyToBacklog(p, strings.Fields(v.formText("effects")))
	default:
		refusal = v.selectBacklog(p)
	}
	if refusal != nil {
		v.renderRefusal(refusal)
		return
	}
	v.showPage("backlog", page{Title: p.Label(), Here: "/", Body: p})
}

func (v *userRequest) formText(name string) string {
	return strings.TrimSpace(strings.ToValidUTF8(v.r.FormValue(name), "\ufffd"))
}

func (v *userRequest) selectBacklog(p *backlogPage) (refusal *wire.Error) {
	if p.Task != "" {
		_, p.TaskError = v.getTask(p.Task)
		if p.TaskError != nil {
			return nil //nolint:nilerr // the form shows the error beside its field
		}
	}
	var respelled respellings
	if p.IsRetry {
		refusal = v.visitSelection(p, func(x *wire.Effect) {
			if p.findObstacle(x, v.verdictOf(x)) == "" {
				respelled.add(x)
			}
		})
		refusal = cmp.Or(refusal, v.findRespellings(p, &respelled))
		if refusal != nil {
			return refusal
		}
	}
	var ids []string
	refusal = v.visitSelection(p, func(x *wire.Effect) {
		verdict := v.verdictOf(x)
		needsReview := p.IsReplace && isReliedOn(verdict.Remedy(wire.EffectRetry, true))
		switch why := cmp.Or(p.findObstacle(x, verdict), respelled.reasons[x.EffectID]); {
		case why != "":
			p.Skipped.add(x, why)
		case needsReview && v.formText("effect") == "":
			p.Skipped.add(x, unreviewedReliance)
		case len(ids) == maxBacklog:
			p.Skipped.add(x, "one form cannot hold more; repeat the action, or use the command line to keep their order")
		default:
			p.Steps.addRequested(x)
			ids = append(ids, string(x.EffectID))
			if needsReview {
				p.Reliance, p.Reopens = v.newReliance(x), verdict.Remedy(wire.EffectRetry, true).Reopens
			}
			for _, text := range p.listCautions(x, verdict) {
				p.Notes.add(x, text)
			}
		}
	})
	slices.Reverse(ids)
	p.IDs = strings.Join(ids, " ")
	return refusal
}

// visitSelection calls `visit` for each selected step, newest first.
func (v *userRequest) visitSelection(p *backlogPage, visit func(*wire.Effect)) *wire.Error {
	if id := v.formText("effect"); id != "" {
		x, refusal := v.getNamedStep(p, events.EffectID(id))
		if refusal == nil {
			visit(v.withNotDoneDetails(x))
		}
		return refusal
	}
	r := wire.ListRequest{Operation: events.OperationName(v.formText("operation")), EffectFilter: wire.EffectFilter{Attention: true,
		ForRetry: p.IsRetry && !p.IsReplace, ForReplace: p.IsReplace, Cause: wire.AttentionCause(v.formText("cause")),
		Absent: parseAbsent(v.formText("absent"))}}
	refusal, _ := errors.AsType[*wire.Error](v.forEachEffect(r, func(x *wire.Effect) error { visit(x); return nil }))
	return refusal
}

// getNamedStep returns the attempt to which the action applies, given any attempt of its step.
func (v *userRequest) getNamedStep(p *backlogPage, id events.EffectID) (*wire.Effect, *wire.Error) {
	x, refusal := v.getEffect(id)
	if refusal != nil {
		return nil, refusal
	}
	verdict := v.verdictOf(x)
	target := verdict.Latest
	if r := verdict.Remedy(wire.EffectDismiss, false); r != nil && !p.IsRetry {
		target = cmp.Or(r.EffectID, target)
	}
	if target == id {
		return x, nil
	}
	return v.getEffect(target)
}

// findObstacle returns the ledger's reason why the action does not apply to x, or "".
func (p *backlogPage) findObstacle(x *wire.Effect, verdict *wire.StepVerdict) string {
	verb, listed := wire.EffectRetry, cmp.Or(x.Attention, &wire.Concern{}).NoRetry // a list also finds repeated work
	if !p.IsRetry {
		verb, listed = wire.EffectDismiss, ""
	}
	switch o := verdict.Obstacle(verb, p.IsReplace); {
	case o == nil:
		return listed
	case o.UnlessTask && p.Task != "" && p.Task != x.TaskID:
		return ""
	case p.IsReplace:
		return cmp.Or(verdict.WhyNotReplace(), listed)
	default:
		return o.Why
	}
}

// listCautions returns what an operator must know before retrying x.
func (p *backlogPage) listCautions(x *wire.Effect, verdict *wire.StepVerdict) (all []string) {
	if !p.IsRetry {
		return nil
	}
	// With `replace`, the ledger decides a waiting attempt that would not change as a plain retry.
	r := *cmp.Or(verdict.Remedy(wire.EffectRetry, p.IsReplace), verdict.Remedy(wire.EffectRetry, false), &wire.Remedy{})
	if x.ByCaller {
		all = append(all, "nothing is sent for a call; its key is freed, so that its producer can call again")
	}
	if r.Version != 0 {
		all = append(all, fmt.Sprintf("the new attempt takes version %d of %s, if that accepts its payload", r.Version, x.Operation))
	}
	if p.Task != "" { // these two concern the old task
		r.After = slices.DeleteFunc(slices.Clone(r.After), func(a wire.Prerequisite) bool { return a == wire.AfterTask || a == wire.AfterRoom })
	}
	if first := words.Prerequisites(r); first != "" {
		all = append(all, "this can succeed only "+first)
	}
	if r.Verb == "" && x.BusinessKey == "" { // a verdict has no remedy for a move to another task
		r.Risks = []wire.Risk{wire.RiskNoBusinessKey}
	}
	for _, risk := range r.Risks {
		all = append(all, words.Risk(risk))
	}
	return all
}

func (v *userRequest) applyToBacklog(p *backlogPage, ids []string) (refusal *wire.Error) {
	if p.IsRetry {
		ids, refusal = v.skipRespellings(p, ids)
		if refusal != nil {
			return refusal
		}
	}
	if p.IsReplace {
		ids = v.skipUnreviewedReliances(p, ids)
	}
	width := backlogConcurrency
	if p.IsRetry && len(ids) <= maxOrderedRetries {
		width = 1
	}
	for chunk := range slices.Chunk(ids, width) {
		results := make([]actionResult, len(chunk))
		var all sync.WaitGroup
		for i, id := range chunk {
			all.Go(func() { results[i].Effect, results[i].Refusal = v.retryOrDismiss(p, events.EffectID(id)) })
		}
		all.Wait()
		for i, r := range results {
			v.addBacklogResult(p, events.EffectID(chunk[i]), r)
		}
	}
	return nil
}

func (v *userRequest) addSkipped(p *backlogPage, id events.EffectID, why string) {
	x, _ := v.getEffect(id)
	p.Skipped.add(cmp.Or(x, &wire.Effect{EffectID: id}), why)
}

func (v *userRequest) addBacklogResult(p *backlogPage, id events.EffectID, r actionResult) {
	if r.Refusal != nil {
		v.addSkipped(p, id, strings.TrimSuffix(describeRefusal(v.units, r.Refusal), ".")) // equal reasons share a card
		return
	}
	p.Steps.addRequested(v.withNotDoneDetails(r.Effect))
	if r.VersionKept != "" {
		p.Notes.add(r.Effect, fmt.Sprintf("the new attempt has kept version %d, because %s", r.Version, r.VersionKept))
	}
	switch {
	case !p.IsRetry:
	case words.IsReopened(id, r.Effect):
		p.Reopens = true
		p.Notes.add(r.Effect, words.Reopened)
	case r.Repeat:
		p.Notes.add(r.Effect, "a later attempt already existed, so no new one was made")
	case r.ByCaller:
		p.Notes.add(r.Effect, "the key is free, and the next call with it performs the action")
	case r.State == wire.StatePrepared:
		p.Pending++
	}
}

func (v *userRequest) retryOrDismiss(p *backlogPage, id events.EffectID) (*wire.Effect, *wire.Error) {
	if time.Since(v.began) > bulkTimeout {
		return nil, errNotAttempted
	}
	if !p.IsRetry {
		return call[*wire.Effect](v, wire.EffectDismiss, wire.DismissRequest{EffectID: id, Reason: v.formText("reason"), UnchangedSince: v.formText(reviewedField)})
	}
	r := wire.RetryRequest{EffectID: id, Replace: p.IsReplace, TaskID: p.Task, UnchangedSince: v.formText(reviewedField)}
	x, refusal := call[*wire.Effect](v, wire.EffectRetry, r)
	if refusal != nil || words.IsReopened(id, x) {
		return x, refusal
	}
	return x, words.CheckRetried(x)
}

// handleDenials is [userRequest.handleBacklog] for the denied requests or the listed keys of one operation.
func (v *userRequest) handleDenials(p *backlogPage) *wire.Error {
	operation, cause := events.OperationName(v.formText("operation")), wire.AttentionCause(v.r.FormValue("cause"))
	if p.IsResult {
		through, _ := events.ParseInstant(v.formText("through")) // the ledger refuses zero
		p.Denials = &wire.AttentionItem{Cause: cause}
		r := wire.DenialDismissRequest{Operation: operation, Through: through, Reason: v.formText("reason")}
		if cause.ConcernsKeys() { // a leader of 0.10.0 has no such items, and refuses the member
			r.Cause = cause
		}
		_, refusal := call[any](v, wire.DenialDismiss, r)
		return refusal
	}
	a, refusal := call[*wire.Attention](v, wire.LedgerAttention, wire.EmptyRequest{})
	if refusal != nil {
		return refusal
	}
	for _, item := range a.Items {
		if item.Cause == cause && item.Operation == operation {
			p.Denials = &item
		}
	}
	return nil
}
