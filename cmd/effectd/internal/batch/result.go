package batch

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// These take the place of the advice for a row for which the ledger has returned no effect.
const (
	Refused      wire.Advice = "refused"
	NoReply      wire.Advice = "no_reply"
	NotSubmitted wire.Advice = "not_submitted"
)

// NotReplaced takes the place of the advice for a row whose step [Options.Replace] has left as it was.
const NotReplaced wire.Advice = "not_replaced"

// Replaced takes the place of the advice for a row whose attempt another request has replaced.
const Replaced wire.Advice = "replaced"

type result struct {
	id              events.EffectID
	state           wire.State
	outcome         events.Outcome
	advice          wire.Advice
	reason          events.Reason
	code            wire.Code
	reference, note string
	next            string // see [nextStep]
	shortfall       *events.Shortfall
	isReplaceable   bool
	isUndone        bool
}

// A Result is the state of a row.
type Result struct {
	Line        int               `json:"line"`
	Step        string            `json:"step"`
	Existing    bool              `json:"existing"`
	Advice      wire.Advice       `json:"advice"`
	EffectID    events.EffectID   `json:"effect_id,omitzero"`
	State       wire.State        `json:"state,omitzero"`
	Outcome     events.Outcome    `json:"outcome,omitzero"`
	ProviderRef string            `json:"provider_ref,omitzero"`
	MaxCost     events.Amounts    `json:"max_cost,omitempty"`
	Reason      string            `json:"reason,omitzero"` // an error code, or the effect's reason
	Message     string            `json:"message,omitzero"`
	Shortfall   *events.Shortfall `json:"shortfall,omitzero"`
	Replaceable bool              `json:"replaceable,omitzero"`
	Undone      bool              `json:"undone,omitzero"` // the action does not stand, whatever Outcome is

	next string
}

// describeNext falls back on the step's verdict unless the advice is the command's own.
func (r Result) describeNext() string {
	switch r.Advice {
	case NotReplaced:
		return "see the reason above"
	case Replaced:
		return "another request has taken its place; see effectd get"
	case Refused:
		return "remove the cause, then " + runAgain
	case NoReply:
		return "may have been submitted; " + runAgain
	case NotSubmitted:
		return runAgain
	}
	return r.next
}

// NeedsAttention reports whether the row is neither done nor on its way.
func (r Result) NeedsAttention() bool {
	if r.State == wire.StateUnknown { // its advice is `wait` while the node queries the service
		return true
	}
	return r.Advice != wire.AdviceDone && r.Advice != wire.AdviceAccepted && r.Advice != wire.AdviceWait
}

// Results yields the rows in the file's order.
func (p *Plan) Results(yield func(Result) bool) {
	for _, r := range p.rows {
		x := r.result
		// An existing step must not look as if it had never been sent, nor an unsent correction as if it were underway.
		if x.advice == "" && r.found != nil && !r.changesRequest() {
			x.advice, x.isReplaceable, x.next = r.found.shown, r.found.isReplaceable, r.found.next
		}
		if x.id == "" && r.found != nil {
			x.id = r.found.id
		}
		if !yield(Result{Line: r.line, Step: r.step, Existing: r.found != nil, Advice: cmp.Or(x.advice, NotSubmitted), EffectID: x.id,
			State: x.state, Outcome: x.outcome, ProviderRef: x.reference, MaxCost: p.terms.amounts(r.cost),
			Reason: cmp.Or(string(x.code), string(x.reason)), Message: x.note, Shortfall: x.shortfall, Replaceable: x.isReplaceable,
			Undone: x.isUndone, next: x.next}) {
			return
		}
	}
}

// A Tally has the number of rows and the sum of their maximum costs for each advice.
type Tally struct {
	Summary
	Counts map[wire.Advice]int            `json:"counts"`
	Sums   map[wire.Advice]events.Amounts `json:"sums"`

	NeedApproval, NeedAttention, Unknown int `json:"-"`
	// Next has the distinct next steps of the rows with each advice.
	Next map[wire.Advice][]string `json:"-"`
}

// Tally sums up the results.
func (p *Plan) Tally() Tally {
	t := Tally{Summary: p.Summary, Counts: map[wire.Advice]int{}, Sums: map[wire.Advice]events.Amounts{}, Next: map[wire.Advice][]string{}}
	for r := range p.Results {
		t.Counts[r.Advice]++
		if t.Sums[r.Advice] == nil {
			t.Sums[r.Advice] = events.Amounts{}
		}
		p.terms.addTo(t.Sums[r.Advice], p.terms.costOf(r.MaxCost))
		if next := r.describeNext(); !slices.Contains(t.Next[r.Advice], next) {
			t.Next[r.Advice] = append(t.Next[r.Advice], next)
		}
		if r.NeedsAttention() {
			t.NeedAttention++
		}
		switch r.State {
		case wire.StatePrepared:
			t.NeedApproval++
		case wire.StateUnknown:
			t.Unknown++
		}
	}
	return t
}
