package console

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// effectPage shows the details and history of one effect.
type effectPage struct {
	*wire.Effect
	Purpose        string   // the operation's description
	Audit, Cleanup []string // the evidence that the contract requires for a success
	NeedsReference bool     // a success cannot be recorded without the service's reference
	Steps          []timelineStep
	Request        *events.Prepared      // nil if the effect's events cannot be read
	Allowed        *events.Authorization // nil until the effect is permitted
	AllowedAt      events.Instant
	Demand         *wire.Ruling // the latest ruling that demanded an approval
	RefusedBy      events.Actor // the user who denied, revoked or withdrew the effect
	IsHistoryOpen  bool
	Redacted       bool            // the user may not see payloads
	Missing        *wire.Error     // the error from reading the history
	Supports       map[string]bool // the contract's guarantees
	Fields         []fieldRow      // the part of the payload that the user may see
	Call           *toolCall       // nil unless the effect is a tool call
	Response       *wire.Response  // nil if none was stored or the user may not read it
	Exception      string          // the error of a call, if the user may read it
	ExceptionError *wire.Error     // the error from reading it
	Step           stepSummary
	Pending        *wire.Pending // set if this user can approve or deny the effect
}

// A timelineStep is one event in the timeline.
type timelineStep struct {
	At      events.Position
	Time    events.Instant
	After   time.Duration // time since the previous step
	First   bool
	Title   string
	Kind    string // selects the color; same values as badge.Kind
	Words   string
	By      string
	Raw     events.Raw
	Remarks []string // see [words.Explanation]
}

// serveEffect serves the details page for a single effect.
func (v *userRequest) serveEffect() {
	id := events.EffectID(v.r.PathValue("id"))
	var pending *wire.Pending
	if v.IsApprover() {
		pending, _ = v.getPending(id) // reading the effect reports an error
	}
	// Notifications link to this page. An approver who follows such a link wants to approve or deny
	// the effect, so redirect them straight to the signing page.
	if pending != nil && !pending.Signed && len(v.Passkeys()) > 0 && !v.r.URL.Query().Has("history") && !isRefresh(v.r) {
		v.redirect("/approvals/sign?effect=" + url.QueryEscape(string(id)))
		return
	}
	x, refusal := v.getEffect(id)
	// The policy can allow an approver to sign an effect without being able to view it.
	if refusal != nil && pending != nil {
		v.redirect("/approvals")
		return
	}
	if refusal != nil {
		v.renderRefusal(refusal)
		return
	}
	body := effectPage{Effect: x, Supports: v.contractGuarantees(x), Pending: pending, IsHistoryOpen: v.r.URL.Query().Has("history")}
	body.Step = v.summarizeStep(x)
	body.Missing = v.loadTimeline(&body)
	if o := v.state().Operation(x.Operation, x.Version); o != nil {
		body.Purpose, body.Audit, body.Cleanup = o.Contract.Description, o.Contract.Audit, o.Contract.Cleanup
		body.NeedsReference = x.ProviderRef == "" && o.Contract.Webhook.FindsReturnsByReference()
	}
	body.Fields, body.Call = v.payloadRows(x, body.Payload()), v.newToolCall(x, body.Payload())
	if mayHaveException(x) && v.checkExceptionAccess() == nil {
		body.Exception, body.ExceptionError = v.readException(x)
	} else if x.Evidence != nil && x.Evidence.Status != 0 && x.Outcome != events.OutcomeSucceeded {
		body.Response = v.loadStoredResponse(id)
	}
	v.showPage("effect", page{Title: policy.Legible(nameEffect(x).String()), Here: "/effects", Live: true, Body: body})
}

// Payload returns the payload, or only its exposed fields if the user may not see the rest.
func (p effectPage) Payload() events.Raw {
	switch {
	case p.IsOpened():
		return p.Pending.Payload
	case p.Request == nil:
		return nil
	case p.Sealed() || len(p.Request.Exposed) > 0 || p.Redacted:
		return p.Request.Exposed
	}
	return p.Request.Payload
}

// Recorded returns the evidence with which an operator recorded the final outcome, or nil.
func (p effectPage) Recorded() *events.Evidence {
	e := p.Evidence
	if p.Completion != nil {
		e = &p.Completion.Evidence
	}
	if e == nil || e.Reference == "" {
		return nil
	}
	return e
}

// maxSummaryFields is the number of payload fields that the summary of an effect shows.
const maxSummaryFields = 8

// FirstFields returns the payload fields that the summary shows, with long values shortened.
func (p effectPage) FirstFields() []fieldRow {
	rows := slices.Clone(p.Fields[:min(len(p.Fields), maxSummaryFields)])
	for i := range rows {
		rows[i].Value = truncate(rows[i].Value, 200)
	}
	return rows
}

// guaranteeQuery is the contract guarantee that a reconciliation query requires.
const guaranteeQuery = "query"

type contractVersion struct {
	name    events.OperationName
	version int64
}

// contractGuarantees returns the guarantees of x's contract.
func (v *userRequest) contractGuarantees(x *wire.Effect) map[string]bool {
	key := contractVersion{x.Operation, x.Version}
	if _, cached := v.supported[key]; !cached {
		if o := v.state().Operation(x.Operation, x.Version); o != nil {
			v.supported[key] = v.state().OperationView(o).Supports
		}
	}
	return v.supported[key]
}

// loadTimeline reads the effect's events into p, and extracts the request and the authorization.
func (v *userRequest) loadTimeline(p *effectPage) *wire.Error {
	for r := (wire.HistoryRequest{EffectID: p.EffectID}); ; {
		history, refusal := call[*wire.History](v, wire.EffectHistory, r)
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
			if v.past != nil { // the node has added what happened later
				item.Waits = slices.DeleteFunc(item.Waits, func(w wire.Wait) bool { return max(w.Since, w.Until) > v.past.Time() })
			}
			p.Redacted = p.Redacted || item.Redacted
			p.addTimelineStep(v.units, item, &ev)
		}
		r.Cursor = history.Cursor
		if r.Cursor == "" {
			return nil
		}
	}
}

func (p *effectPage) addTimelineStep(units words.Units, item wire.HistoryItem, ev *events.Event) {
	s := timelineStep{At: item.Position, Time: ev.Time, First: len(p.Steps) == 0, Title: cmp.Or(eventTitles[ev.Type], strings.ReplaceAll(string(ev.Type), "-", " ")),
		Words: describeEvent(units, ev), By: actorLabel(ev.Actor), Raw: item.Event, Remarks: words.Explanation(item)}
	if !s.First {
		s.After = ev.Time.Sub(p.Steps[len(p.Steps)-1].Time)
	}
	if item.Policy != nil && item.Policy.Decision == policy.ActionRequestApproval {
		p.Demand = item.Policy
	}
	switch d := ev.Data.(type) {
	case events.Prepared:
		p.Request = &d
	case events.Permitted:
		p.Allowed, p.AllowedAt = &d.Permit.Authorization, ev.Time
	case events.Refused:
		s.Kind, p.RefusedBy = "bad", d.By
	case events.Settled:
		s.Kind = outcomeBadge(&wire.Effect{Outcome: d.Outcome, Means: d.Means}).Kind
	case events.Completed:
		s.Kind = outcomeBadge(&wire.Effect{Outcome: d.Outcome}).Kind
	case events.Returned:
		s.Kind = "over"
	case events.Unknown, events.EvidenceDeferred:
		s.Kind = "unknown"
	case events.Contradicted, events.AdmissionRefused, events.EvidenceUnapplied:
		s.Kind = "bad"
	default: // The data from all other events is already included in p.Effect.
	}
	if isCollected(p.Effect) {
		p.restoreResult(ev)
	}
	p.Steps = append(p.Steps, s)
}

// isCollected reports whether x is the short view that remains of a collected effect.
func isCollected(x *wire.Effect) bool { return x.Operation == "" }

// restoreResult adds an event's part of the result to the view of a collected effect. The view has
// only the settled outcome, which a completion or a contradiction may have superseded.
func (p *effectPage) restoreResult(ev *events.Event) {
	switch d := ev.Data.(type) {
	case events.Settled:
		p.Means, p.Cost, p.ProviderRef = d.Means, d.Cost, d.ProviderRef
	case events.Completed:
		p.Completion = &wire.Completion{Outcome: d.Outcome, Evidence: d.Evidence, Cost: d.Cost, Released: d.Released, ProviderRef: d.ProviderRef, At: ev.Time}
	case events.Returned:
		first := cmp.Or(p.Returned, &wire.Return{At: ev.Time})
		p.Returned = &wire.Return{ProviderRef: d.ProviderRef, Cost: d.Cost, Evidence: d.Evidence, At: first.At}
	case events.Contradicted:
		p.Contradicted = append(p.Contradicted, d)
	default: // The timeline shows all other events.
	}
}

func actorLabel(a events.Actor) string {
	if a == events.SystemActor {
		return "the ledger"
	}
	return string(a)
}

// Waits reports whether the effect awaits approval.
func (p effectPage) Waits() bool {
	return p.State == wire.StatePrepared && p.Permit != nil && p.Permit.State == wire.PermitPendingState
}

// RetryAfter returns the delay that the service requested before a retry.
func (p effectPage) RetryAfter() time.Duration {
	return time.Duration(p.RetryAfterMS) * time.Millisecond
}

// IsOpened reports whether the page has a protected payload, because it awaits the user's approval.
func (p effectPage) IsOpened() bool { return p.Pending != nil && p.Pending.Payload != nil }

// Sealed reports whether the payload is stored outside the log.
func (p effectPage) Sealed() bool { return p.Request != nil && p.Request.PayloadRef != "" }

// Errors describes the policies that could not be evaluated.
func (p effectPage) Errors() string {
	if p.Allowed == nil {
		return ""
	}
	return aggregate.ErrorWords(p.Allowed.Errors)
}

// effectActions is the template data for the actions that the user may apply to one effect.
type effectActions struct {
	*page
	Effect  effectPage
	Actions []action
}

// Acting returns the actions that the user may apply to x.
func (p *page) Acting(x effectPage) effectActions { return effectActions{p, x, p.Actions(x.Effect)} }

// Unqueryable reports whether the effect is unknown and its contract does not define a
// reconciliation query.
func (a effectActions) Unqueryable() bool {
	return isUnknown(a.Effect.Effect) && !a.Effect.Supports[guaranteeQuery]
}

// IsPaused reports whether a pause keeps an unknown effect from being resent.
func (a effectActions) IsPaused() bool {
	e := a.state().Effect(a.Effect.EffectID)
	return isUnknown(a.Effect.Effect) && a.Effect.Supports["resubmit_same_key"] && a.May(wire.EffectReconcile) && e != nil && a.state().PauseOf(e) != nil
}

// Settles reports whether the user may settle the effect manually.
func (a effectActions) Settles() bool {
	return a.May(wire.EffectSettle) && a.Effect.IsSettleable()
}

// Corrects reports whether the user may correct the effect's cost.
func (a effectActions) Corrects() bool {
	return a.May(wire.EffectCorrect) && a.Effect.IsCorrectable()
}

// RecordsReturn reports whether the user may record that an unknown effect succeeded and came back.
func (a effectActions) RecordsReturn() bool {
	return isUnknown(a.Effect.Effect) && a.Settles() && a.May(wire.EffectCorrect) && a.ReleasesKey() && a.state().Format() >= 9
}

// ReleasesKey reports whether a correction of the effect can release a key.
func (a effectActions) ReleasesKey() bool {
	if a.Effect.BusinessKey != "" {
		return true
	}
	o := a.state().Operation(a.Effect.Operation, a.Effect.Version)
	return o != nil && !o.Contract.Guarded && !o.Contract.ReadOnly
}
