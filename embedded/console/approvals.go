package console

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// approvalsPage is what waits for a person.
type approvalsPage struct {
	Signs   bool // the user approves
	Items   []wire.Pending
	Older   string
	Chosen  []events.EffectID                // for which the commands are shown together
	Waiting group                            // for who does not approve
	Denied  map[events.EffectID]*wire.Effect // before, with the same payload
}

// Cost is what an effect takes of its budget at most.
func (approvalsPage) Cost(x wire.Pending) events.Amounts {
	out := events.Amounts{}
	for u, b := range x.Budget {
		out[u] = b.Before - b.After
	}
	return out
}

// approvals shows an approver exactly what is to be signed; everybody else, what waits.
func (v *visit) approvals() {
	body := approvalsPage{Signs: v.may(wire.PermitPending) && v.past == nil}
	if !body.Signs {
		body.Waiting = v.longest(wire.StatePrepared)
		v.show("approvals", page{Title: "Approvals", Here: "/approvals", Live: true, Body: body})
		return
	}
	q := v.r.URL.Query()
	list, refusal := ask[*wire.PendingList](v, wire.PermitPending, wire.PendingRequest{Limit: 50, Cursor: q.Get("cursor")})
	if refusal != nil {
		v.refuse(refusal)
		return
	}
	body.Items, body.Denied = list.Pending, v.denials(list.Pending)
	if list.Cursor != "" {
		body.Older = "/approvals?cursor=" + list.Cursor
	}
	// a command names what waits, and nothing else that an address may hold
	for _, x := range body.Items {
		if slices.Contains(q["effect"], string(x.EffectID)) {
			body.Chosen = append(body.Chosen, x.EffectID)
		}
	}
	v.show("approvals", page{Title: "Approvals", Here: "/approvals", Live: true, Body: body})
}

// Amount is a number of a unit, in words.
func (approvalsPage) Amount(u events.Unit, n int64) string { return amount(u, n) }

// Statement is what an approval signs.
func (approvalsPage) Statement(x wire.Pending) events.Raw { return events.Raw(x.Statement) }
