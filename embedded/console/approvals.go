package console

import (
	"cmp"
	"net/url"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An approval is an effect that awaits approval.
type approval struct {
	*wire.Effect
	// The remaining fields are set only for approvers. The policy can allow an approver to sign an
	// effect without allowing them to observe it, so pages for approvers show only the data in
	// Pending.
	Pending         *wire.Pending
	Fields          []fieldRow
	Call            *toolCall           // replaces Fields for a tool call
	DuplicateFields []fieldRow          // the fields of Pending.Duplicate
	Holders         []*wire.Effect      // see [userRequest.keyHolders]; set only on the signing page
	Denied          *wire.EarlierDenial // an earlier denial of the same business key or payload
	EarlierCalls    []earlierCall       // one for each of Pending.Earlier
	Replaced        *otherRequest
	Rivals          []*otherRequest
	// Shortfall explains why the effect would not be admitted. See
	// [userRequest.forecastShortfalls].
	Shortfall string
	Remedy    string // what would have to happen for the effect to be sent in spite of Shortfall
	IsBarred  bool   // the ledger would refuse the approval itself, so the effect would not be sent later
}

// Validity returns the time within which the effect must be sent if its approval is completed now.
func (a *approval) Validity() time.Duration {
	return time.Duration(a.Pending.PermitMS) * time.Millisecond
}

// An earlierCall is a call that an approval repeats, or may be meant to correct.
type earlierCall struct {
	wire.EarlierCall
	Fields []fieldRow
	Call   *toolCall
}

// PolicyReason returns the reason why approval is required, omitting any details about denials,
// duplicates, other requests, earlier calls and limits. Pages show those details separately, with amounts formatted as currency.
func (a *approval) PolicyReason() string { return *a.Pending.ShortReason }

// An inbox holds one page of the list of effects that are awaiting approval.
type inbox struct {
	Count  int // Count and Total cover all pages
	Total  events.Amounts
	Items  []*approval
	Before int // number of effects on earlier pages
	Sort   sortLinks
	Start  string // URL of the first page
	Next   string // URL of the next page, if any

	Featured  *signPage      // a guarded call that is ready to sign
	Unstarted []*wire.Effect // see [userRequest.callsAwaitingAgent]
}

// First returns the 1-based number of the page's first effect.
func (in inbox) First() int { return in.Before + 1 }

// Last returns the 1-based number of the page's last effect.
func (in inbox) Last() int { return in.Before + len(in.Items) }

// IsApprover reports whether the user can approve effects on this page.
func (v *userRequest) IsApprover() bool { return v.past == nil && v.canUseVerb(wire.PermitPending) }

// loadInbox returns up to `limit` effects that are awaiting approval, in the order and after the
// cursor that q selects. For an approver, it returns the effects that `permit.pending` lists. For
// other users, it returns the ones that they are allowed to see.
func (v *userRequest) loadInbox(q url.Values, limit int) (b inbox) {
	s, now := v.state(), v.now()
	// Only the effects on the page get their views. The others need just the fields to sort and sum.
	var all []*approval
	add := func(e *aggregate.Effect) {
		all = append(all, &approval{Effect: &wire.Effect{EffectID: e.ID, Principal: e.Principal, MaxCost: e.Prepared.Binding.MaxCost, ExpiresAt: e.ExpiresAt()}})
	}
	if v.IsApprover() {
		s.Longest(wire.StatePrepared, func(e *aggregate.Effect, _ events.Instant) bool {
			if s.CanSign(v.caller(), e, now) {
				add(e)
			}
			return true
		})
	} else {
		v.forEachOpenRecord(s, now, wire.StatePrepared, add)
	}
	o := parseOrder(q, ageColumn(false), v.amountColumn(), requesterColumn,
		effectColumn("expiry", "Expiry", false, func(x *wire.Effect) (string, int64) { return "", int64(x.ExpiresAt) }))
	slices.SortFunc(all, func(a, b *approval) int { return o.compare(o.rank(a.Effect), o.rank(b.Effect)) })
	after := parseRank(q.Get("cursor"))
	for _, a := range all {
		b.Count, b.Total = b.Count+1, addAmounts(b.Total, a.MaxCost)
		if after.id != "" && o.compare(o.rank(a.Effect), after) <= 0 {
			b.Before++
		}
	}
	if b.Before == b.Count { // All effects after the cursor have been decided.
		b.Before = 0
	}
	b.Items, b.Sort = all[b.Before:min(b.Count, b.Before+limit)], o.links(v.r.URL)
	for _, a := range b.Items {
		e := s.Effect(a.EffectID)
		a.Effect = s.View(e, now)
		if v.IsApprover() {
			a.Pending = s.Pending(v.caller(), e, now)
			if a.Tool != "" && e.Prepared.PayloadRef != "" { // the row summarizes the arguments
				opened, _ := v.getPending(e.ID) // the signing page reports an error
				a.Pending = cmp.Or(opened, a.Pending)
			}
			a.Call = v.newToolCall(a.Effect, a.Pending.Shown())
		}
	}
	b.Start = buildURL("/approvals", "sort", q.Get("sort"))
	if b.Last() < b.Count {
		b.Next = buildURL("/approvals", "sort", q.Get("sort"), "cursor", o.rank(all[b.Last()-1].Effect))
	}
	return b
}

// serveApprovals serves the approval inbox. The page size is the maximum number of effects that one
// signature can cover.
func (v *userRequest) serveApprovals() { v.showInbox(nil) }

// showInbox renders the inbox below the featured call, which is by default the first guarded one.
func (v *userRequest) showInbox(featured *signPage) {
	body := v.loadInbox(v.r.URL.Query(), events.MaxBatch)
	if v.IsApprover() {
		if !isRefresh(v.r) {
			v.inboxes.expect(v.sessions.now())
		}
		if featured == nil {
			featured = v.firstGuardedCall(body.Items)
		}
		body.Featured, body.Unstarted = featured, v.callsAwaitingAgent()
		v.addDetails(body.Items)
		stalled := v.stalledOperations()
		for _, a := range body.Items {
			v.forecastShortfalls([]*approval{a}, stalled)
		}
	}
	v.showPage("approvals", page{Title: "Approvals", Here: "/approvals", Live: true, Body: body})
}

// addDetails fills in each approval's payload rows, and the most recent denial that concerns it.
func (v *userRequest) addDetails(all []*approval) {
	if len(all) == 0 {
		return
	}
	denials := v.recentDenials()
	for _, a := range all {
		if a.Call == nil {
			a.Fields = v.payloadRows(a.Effect, a.Pending.Shown())
		}
		v.addOtherRequests(a)
		a.Denied = cmp.Or(a.Pending.Denied, denials[v.actionOf(a.EffectID)])
		if d := a.Pending.Duplicate; d != nil && d.Effect != nil {
			a.DuplicateFields = v.payloadRows(d.Effect, d.Exposed)
		}
		for _, x := range a.Pending.Earlier {
			call := earlierCall{EarlierCall: x}
			if effect, refusal := v.getEffect(x.EffectID); refusal == nil && x.Exposed != nil {
				call.Fields, call.Call = v.payloadRows(effect, x.Exposed), v.newToolCall(effect, x.Exposed)
			}
			a.EarlierCalls = append(a.EarlierCalls, call)
		}
	}
}

// keyHolders returns the effects that hold the business key of a pending duplicate. If the user may
// not see a holder, or the holder has been collected, only its ID is set.
func (v *userRequest) keyHolders(p *wire.Pending) (all []*wire.Effect) {
	if p.Duplicate == nil {
		return nil
	}
	ids := p.Lifts.OrZero().Holders
	if len(ids) == 0 { // the duplicate cannot be approved, so no statement names the other holders
		ids = []events.EffectID{p.Duplicate.EffectID}
	}
	for _, id := range ids {
		all = append(all, cmp.Or(v.Visible(id), &wire.Effect{EffectID: id}))
	}
	return all
}

// Visible returns an effect, or nil if the user may not see it or it has been collected.
func (v *userRequest) Visible(id events.EffectID) *wire.Effect {
	s := v.state()
	if e := s.Effect(id); e != nil && v.canSee(e) {
		return s.View(e, v.now())
	}
	return nil
}

// nextApproval returns a link to the oldest effect that still awaits the user's approval, or nil.
func (v *userRequest) nextApproval() *nextApprovalLink {
	v.node.Fresh(v.r.Context())
	b := v.loadInbox(nil, 1)
	if b.Count == 0 {
		return nil
	}
	return &nextApprovalLink{EffectID: b.Items[0].EffectID, Waiting: b.Count}
}

// A nextApprovalLink is a link to the next pending approval. It is shown with the result of a
// decision.
type nextApprovalLink struct {
	EffectID events.EffectID
	Waiting  int
}
