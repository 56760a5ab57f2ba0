package console

import (
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// effectPage is all that is known of one effect.
type effectPage struct {
	*wire.Effect
	Steps    []step
	Asked    *events.Prepared      // nil where its events cannot be read
	Allowed  *events.Authorization // nil while nobody has
	Redacted bool                  // the user sees no payloads
	Missing  *wire.Error           // why there is no history
	Supports map[string]bool       // what its contract guarantees
}

// step is one event of the timeline.
type step struct {
	At    events.Position
	Time  events.Instant
	After time.Duration // since the one before
	First bool
	Type  events.Type
	Words string
	By    string
	Raw   events.Raw
}

// effect shows one effect.
func (v *visit) effect() {
	x, refusal := v.get(events.EffectID(v.r.PathValue("id")))
	if refusal != nil {
		v.refuse(refusal)
		return
	}
	body := effectPage{Effect: x, Supports: v.supports(x)}
	body.Missing = v.timeline(&body)
	v.show("effect", page{Title: string(x.Operation) + " " + policy.Legible(x.Resource), Here: "/effects", Live: true, Body: body})
}

// supports is what the contract of an effect guarantees.
func (v *visit) supports(x *wire.Effect) map[string]bool {
	if o := v.state().Operation(x.Operation, x.Version); o != nil {
		return v.state().OperationView(o).Supports
	}
	return nil
}

// timeline reads the events of an effect, and what they say of its request and its permit.
func (v *visit) timeline(p *effectPage) *wire.Error {
	for r := (wire.HistoryRequest{EffectID: p.EffectID}); ; {
		history, refusal := ask[*wire.History](v, wire.EffectHistory, r)
		if refusal != nil {
			return refusal
		}
		for _, item := range history.Items {
			if v.past != nil && v.past.Position().Less(item.Position) {
				return nil
			}
			ev, err := item.Open()
			if err != nil {
				return wire.NewError(wire.Unsupported, err.Error())
			}
			p.Redacted = p.Redacted || item.Redacted
			p.add(item, &ev)
		}
		if r.Cursor = history.Cursor; r.Cursor == "" {
			return nil
		}
	}
}

func (p *effectPage) add(item wire.HistoryItem, ev *events.Event) {
	s := step{At: item.Position, Time: ev.Time, First: len(p.Steps) == 0, Type: ev.Type, Words: policy.Legible(words.Event(ev)), By: by(ev.Actor), Raw: item.Event}
	if !s.First {
		s.After = ev.Time.Sub(p.Steps[len(p.Steps)-1].Time)
	}
	p.Steps = append(p.Steps, s)
	switch d := ev.Data.(type) {
	case events.Prepared:
		p.Asked = &d
	case events.Permitted:
		p.Allowed = &d.Permit.Authorization
	default: // the effect itself says what became of it
	}
}

func by(a events.Actor) string {
	if a == events.SystemActor {
		return "the ledger"
	}
	return string(a)
}

// Waits reports whether the effect waits for an approval.
func (p effectPage) Waits() bool {
	return p.State == wire.StatePrepared && p.Permit != nil && p.Permit.State == wire.PermitPendingState
}

// Unsent reports whether the effect can still be kept from being sent.
func (p effectPage) Unsent() bool {
	return p.State == wire.StatePrepared || p.State == wire.StatePermitted || p.State == wire.StateAdmitted
}

// OpenJob reports a job that the service has accepted and that is not known to be over.
func (p effectPage) OpenJob() bool {
	return p.State == wire.StateSettled && p.Means == events.MeansAccepted && p.Completion == nil
}

// RetryAfter returns the delay that the service requested before a retry.
func (p effectPage) RetryAfter() time.Duration {
	return time.Duration(p.RetryAfterMS) * time.Millisecond
}

// Sealed reports whether the payload is kept outside of the log.
func (p effectPage) Sealed() bool { return p.Asked != nil && p.Asked.PayloadRef != "" }

// Errors are the policies that could not be evaluated.
func (p effectPage) Errors() string {
	if p.Allowed == nil {
		return ""
	}
	return aggregate.ErrorWords(p.Allowed.Errors)
}

// acting is what the user may do to one effect.
type acting struct {
	*page
	Effect effectPage
	Deeds  []deed
}

// Acting is what the user may do to the effect of a page.
func (p *page) Acting(x effectPage) acting { return acting{p, x, p.Deeds(x.Effect)} }

// Mute reports an unknown effect whose service cannot be asked.
func (a acting) Mute() bool { return isUnknown(a.Effect.Effect) && !a.Effect.Supports["query"] }

// Settles reports whether the user may state an outcome.
func (a acting) Settles() bool {
	return a.past == nil && a.may(wire.EffectSettle) && (isUnknown(a.Effect.Effect) || a.Effect.OpenJob())
}

// Resubmits reports whether the contract allows to send again under the same key.
func (a acting) Resubmits() bool {
	return a.past == nil && a.may(wire.EffectReconcile) && isUnknown(a.Effect.Effect) && a.Effect.Supports["resubmit_same_key"]
}
