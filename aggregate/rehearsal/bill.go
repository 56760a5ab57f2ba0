package rehearsal

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// BillPolicy extends [Policy] with rules for the "bill" operation. A bill requires an approval if
// it can cost more than 100 usd_cents.
const BillPolicy = Policy + billPolicies

const billPolicies = `
permit(principal in Role::"producer", action in [Action::"commit", Action::"request_approval"], resource == Operation::"bill");
forbid(principal, action == Action::"commit", resource == Operation::"bill") when { context.max_cost.usd_cents > 100 };
`

// BillWithin is how long a successful effect holds its business key in versions 1 and 2 of [Bill].
const BillWithin = 2 * time.Minute

// BillKinds is the number of different versions of [Bill].
const BillKinds = 4

// Bill returns a version of the operation "bill", which is like [RetryingCharge] but uses the
// account as the business key. Version 1 refuses duplicates. Version 2 requires an approval for
// duplicates. Version 3 refuses duplicates and never releases the key of a successful effect.
// Version 4 has no key, and later versions repeat these [BillKinds] kinds.
func Bill(version int64) *operation.Contract {
	unique := map[int64]string{1: ", within: 2m", 2: ", within: 2m, duplicate: approval"}[version%BillKinds]
	text := strings.Replace(RetryingCharge().Text, "name: charge\nversion: 3\n", fmt.Sprintf("name: bill\nversion: %d\n", version), 1)
	if version%BillKinds == 0 {
		return Contract(text)
	}
	return Contract(text + `unique: {key: "account/${payload.account}"` + unique + "}\n")
}

// Billing returns a random command for exercising business keys. The command is a request, an
// approval, a claim, a result, a job completion, or evidence that contradicts a result.
func (w *Walker) Billing() aggregate.Command {
	newest := int64(0)
	for w.State.Operation("bill", newest+1) != nil {
		newest++
	}
	// The versions that allow duplicates stay the newest for longest, because they have the most cases.
	if newest < 2 || w.Pick(map[bool]int{true: 64, false: 12}[newest%BillKinds == 2]) == 0 {
		next := Bill(newest + 1)
		if w.Pick(2) == 0 {
			next = Contract(next.Text + "keep_trying: true\n")
		}
		if w.State.Format() >= 9 && w.Pick(4) == 0 { // it closes the others, unless it is refused for its key
			return aggregate.RegisterOperation{Contract: next}
		}
		return w.RegisterBeside(next)
	}
	if text, _, _ := w.State.Policy(); strings.HasPrefix(text, Policy) && !strings.Contains(text, billPolicies) {
		return aggregate.ChangePolicy{Text: text + billPolicies}
	}
	if gap := w.State.Head().Gap; gap != nil && !slices.Contains(gap.Allowed, "bill") && w.Pick(8) == 0 {
		return aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: Node, Place: "restored", Allowed: []events.OperationName{"bill"}}}
	}
	if w.Pick(40) == 0 {
		return w.randomAlreadySent()
	}
	if w.Pick(16) == 0 {
		return w.replacing()
	}
	if w.State.Format() >= 9 && w.Pick(20) == 0 {
		id := w.pickEnded(func(v *wire.Effect) bool {
			return v.BusinessKey != "" && (v.NotDone != nil || v.ReservedBy == v.EffectID)
		})
		return aggregate.Revoke{Caller: Operator, EffectID: id, ReleaseKey: w.Pick(2) == 0}
	}
	switch w.Pick(17) {
	case 16:
		return w.randomCorrection()
	case 0, 1:
		return w.Approve(Approver, w.pickEffect(wire.StatePrepared))
	case 2: // approve with a statement whose overrides are missing or made up
		id := w.pickEffect(wire.StatePrepared)
		return aggregate.Approve{Caller: Approver, EffectID: id, Signed: w.Signed(Approver, id, "approve", func(s map[string]any) {
			if delete(s, "lifts"); w.Pick(2) == 0 {
				s["lifts"] = map[string]any{"duplicate_of": w.pickEffect(wire.StateSettled)}
			}
		})}
	case 3:
		return w.randomAdmit()
	case 4, 5, 6:
		return w.Claim(w.pickEffect(wire.StateAdmitted))
	case 7, 8:
		return w.Report(w.pickEffect(wire.StateDispatched), w.pickOutcome(), events.Amounts{"usd_cents": int64(w.Pick(2))})
	case 9:
		return w.Report(w.pickEffect(wire.StateSettled), w.pickOutcome(), nil)
	case 10:
		if id := w.pickEffect(wire.StateSettled); w.State.Effect(id).Accepted() {
			return w.Settle(Operator, id, w.pickOutcome())
		}
		return w.Retrying()
	}
	account := []string{"a", "A", " a", "ａ", "b", "B\t", "c"}[w.Pick(7)]
	r := wire.PrepareRequest{TaskID: "t", Operation: "bill", Version: newest - int64(w.Pick(int(min(newest, BillKinds)))),
		Payload:       events.Raw(fmt.Sprintf(`{"account":%q,"amount":%d}`, account, []int{0, 5, 5, 101}[w.Pick(4)])),
		SealedContext: Sealed(w.pickRunID(), events.CausalID(fmt.Sprint("bill-", w.Pick(1000))))}
	if w.State.Task("main", w.shortLivedTaskID()) != nil {
		r.TaskID = w.shortLivedTaskID()
	}
	cmd := PrepareAs(w.pickProducer(), r)
	cmd.Admit = w.Pick(4) > 0
	if closedAt := w.State.Operation("bill", r.Version).ClosedAt; closedAt != 0 && cmd.Admit {
		cmd.Queued = w.State.Head().Clock.WallTime(closedAt.Add(time.Duration(w.Pick(4)-3) * time.Millisecond))
	}
	w.requests = append(w.requests, cmd)
	return cmd
}

// randomAlreadySent records or removes a business key, or the idempotency key of an effect.
func (w *Walker) randomAlreadySent() aggregate.Command {
	c := aggregate.RecordAlreadySent{Operation: "bill", Remove: w.Pick(3) == 0}
	if e := w.State.Effect(w.pickEffect(wire.StateAdmitted, wire.StateSettled)); e != nil && w.Pick(2) == 0 {
		c.Operation, c.IdempotencyKeys = e.Operation(), []string{string(e.Prepared.Binding.IdempotencyKey)}
		return c
	}
	c.BusinessKeys, c.Tenant = []string{"account/c"}, []events.Tenant{"", Producer.Tenant, Stranger.Tenant}[w.Pick(3)]
	return c
}
