package console

import (
	"cmp"
	"errors"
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

// backlogPage confirms a retry or a dismissal, or shows its result.
type backlogPage struct {
	IsRetry, IsResult bool
	LacksKeys         bool // a step has no business key
	Steps             effectGroup
	Skipped           []*skippedSteps
	Pending           int                 // the new attempts that need approval
	IDs               string              // oldest first
	Reviewed          events.Position     // the end of the log before the effects were read
	Denials           *wire.AttentionItem // set instead of Steps
}

type skippedSteps struct {
	effectGroup
	Why string
}

func (p *backlogPage) skip(x *wire.Effect, why string) {
	i := slices.IndexFunc(p.Skipped, func(s *skippedSteps) bool { return s.Why == why })
	if i < 0 {
		i, p.Skipped = len(p.Skipped), append(p.Skipped, &skippedSteps{Why: why})
	}
	p.Skipped[i].addRequested(x)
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
	if p.IsRetry {
		return "Retry"
	}
	return "Dismiss"
}

// handleBacklog shows what a retry or a dismissal would do, and does that when the form is posted.
func (v *userRequest) handleBacklog() {
	p := &backlogPage{IsRetry: v.r.URL.Path == "/retry", IsResult: v.r.Method == http.MethodPost, Reviewed: v.state().Head().Last}
	var refusal *wire.Error
	switch {
	case !v.canUseVerb(wire.EffectRetry), v.past != nil:
		refusal = v.newRoleError()
	case v.r.FormValue("cause") == string(wire.AttentionDenied) && !p.IsRetry:
		refusal = v.handleDenials(p)
	case p.IsResult:
		v.applyToBacklog(p, strings.Fields(v.formText("effects")))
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
	var ids []string
	add := func(x *wire.Effect, c *wire.Concern) {
		const settled = "it does not need attention"
		c = cmp.Or(c, &wire.Concern{NoRetry: settled, NoDismissal: settled})
		switch {
		case p.IsRetry && c.NoRetry != "":
			p.skip(x, c.NoRetry)
		case !p.IsRetry && c.NoDismissal != "":
			p.skip(x, c.NoDismissal)
		case len(ids) == maxBacklog:
			p.skip(x, "one form cannot hold more; repeat the action, or use the command line to keep their order")
		default:
			p.Steps.addRequested(x)
			p.LacksKeys = p.LacksKeys || x.BusinessKey == ""
			ids = append(ids, string(x.EffectID))
		}
	}
	if id := v.formText("effect"); id != "" {
		x, refusal := v.getEffect(events.EffectID(id))
		if refusal != nil {
			return refusal
		}
		add(v.withNotDoneDetails(x), v.concernAboutEffect(x))
	} else {
		r := wire.ListRequest{Operation: events.OperationName(v.formText("operation")),
			EffectFilter: wire.EffectFilter{Attention: true, ForRetry: p.IsRetry, Cause: wire.AttentionCause(v.formText("cause"))}}
		refusal, _ = errors.AsType[*wire.Error](v.forEachEffect(r, func(x *wire.Effect) error { add(x, x.Attention); return nil }))
	}
	slices.Reverse(ids)
	p.IDs = strings.Join(ids, " ")
	return refusal
}

func (v *userRequest) applyToBacklog(p *backlogPage, ids []string) {
	width := backlogConcurrency
	if p.IsRetry && len(ids) <= maxOrderedRetries {
		width = 1
	}
	for chunk := range slices.Chunk(ids, width) {
		results := make([]actionResult, len(chunk))
		var all sync.WaitGroup
		for i, id := range chunk {
			all.Go(func() { results[i].Effect, results[i].Refusal = v.retryOrDismiss(p.IsRetry, events.EffectID(id)) })
		}
		all.Wait()
		for i, r := range results {
			if r.Refusal != nil {
				x, _ := v.getEffect(events.EffectID(chunk[i]))
				p.skip(cmp.Or(x, &wire.Effect{EffectID: events.EffectID(chunk[i])}), strings.TrimSuffix(describeRefusal(v.units, r.Refusal), "."))
				continue
			}
			p.Steps.addRequested(v.withNotDoneDetails(r.Effect))
			if r.State == wire.StatePrepared {
				p.Pending++
			}
		}
	}
}

func (v *userRequest) retryOrDismiss(isRetry bool, id events.EffectID) (*wire.Effect, *wire.Error) {
	if time.Since(v.began) > bulkTimeout {
		return nil, errNotAttempted
	}
	if !isRetry {
		return call[*wire.Effect](v, wire.EffectDismiss, wire.DismissRequest{EffectID: id, Reason: v.formText("reason"), UnchangedSince: v.formText(reviewedField)})
	}
	x, refusal := call[*wire.Effect](v, wire.EffectRetry, wire.RetryRequest{EffectID: id})
	if refusal != nil {
		return nil, refusal
	}
	return x, words.CheckRetried(x)
}

// handleDenials is [userRequest.handleBacklog] for the denied requests of one operation.
func (v *userRequest) handleDenials(p *backlogPage) *wire.Error {
	operation := events.OperationName(v.formText("operation"))
	if p.IsResult {
		through, _ := events.ParseInstant(v.formText("through")) // the ledger refuses zero
		p.Denials = &wire.AttentionItem{}
		_, refusal := call[any](v, wire.DenialDismiss, wire.DenialDismissRequest{Operation: operation, Through: through, Reason: v.formText("reason")})
		return refusal
	}
	a, refusal := call[*wire.Attention](v, wire.LedgerAttention, wire.EmptyRequest{})
	if refusal != nil {
		return refusal
	}
	for _, item := range a.Items {
		if item.Cause == wire.AttentionDenied && item.Operation == operation {
			p.Denials = &item
		}
	}
	return nil
}
