package console

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// approvalsPage lists the effects that await approval.
type approvalsPage struct {
	Signs    bool // the user is an approver
	Items    []wire.Pending
	Older    string
	Selected []events.EffectID                // effects to combine in one command
	Waiting  group                            // shown to users who are not approvers
	Denied   map[events.EffectID]*wire.Effect // earlier denials of the same payload
}

// Cost returns the maximum amount that x can charge to its budget.
func (approvalsPage) Cost(x wire.Pending) events.Amounts {
	out := events.Amounts{}
	for u, b := range x.Budget {
		out[u] = b.Before - b.After
	}
	return out
}

// approvals shows approvers exactly what they would sign. Other users see only the waiting effects.
func (v *visit) approvals() {
	body := approvalsPage{Signs: v.may(wire.PermitPending) && v.past == nil}
	if !body.Signs {
		body.Waiting = v.oldestInState(wire.StatePrepared)
		v.show("approvals", page{Title: "Approvals", Here: "/approvals", Live: true, Body: body})
		return
	}
	q := v.r.URL.Query()
	list, refusal := call[*wire.PendingList](v, wire.PermitPending, wire.PendingRequest{Limit: 50, Cursor: q.Get("cursor")})
	if refusal != nil {
		v.refuse(refusal)
		return
	}
	body.Items, body.Denied = list.Pending, v.denials(list.Pending)
	if list.Cursor != "" {
		body.Older = "/approvals?cursor=" + list.Cursor
	}
	// only pending IDs may reach the command, never arbitrary URL input
	for _, x := range body.Items {
		if slices.Contains(q["effect"], string(x.EffectID)) {
			body.Selected = append(body.Selected, x.EffectID)
		}
	}
	v.show("approvals", page{Title: "Approvals", Here: "/approvals", Live: true, Body: body})
}

// Amount formats n units of u.
func (approvalsPage) Amount(u events.Unit, n int64) string { return amount(u, n) }

// Statement returns the statement that an approval of x signs.
func (approvalsPage) Statement(x wire.Pending) events.Raw { return events.Raw(x.Statement) }
