package explorer

import (
	"cmp"
	"crypto/sha256"
	"encoding/json/v2"
	"fmt"
	"hash/maphash"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A fingerprint is equal for worlds that have the same future, which [search.checkMerge] tests.
//
// An ID becomes the number of its attempt. A position becomes the number of requests before it, because
// the rules compare positions only with those of requests. A time becomes its minute, because a command
// takes a millisecond, and no wait ends near a deadline.
type fingerprint struct {
	model  uint64
	ledger [sha256.Size]byte
}

var modelSeed = maphash.MakeSeed()

func (w *world) fingerprint() fingerprint {
	b := fmt.Appendln(make([]byte, 0, 1024), minute(w.At))
	for i, id := range w.ids[:w.used.attempts] {
		if e := w.effect(i); e != nil {
			b = w.appendEffect(b, e)
			continue
		}
		c := w.State.CausalOf(id)
		_, hasUnapplied := w.State.Record(aggregate.Key{Kind: aggregate.KindUnapplied, ID: string(id)})
		// Even a record that is kept only for attention lets a revocation find the effect by its ID.
		_, hasNotDone := w.State.Record(aggregate.Key{Kind: aggregate.KindNotDone, ID: string(id)})
		b = fmt.Appendln(b, c.Outcome, c.Contradicted, c.Free, c.ReleasedKey, c.Revised, c.Undone, c.Cleared, hasUnapplied, hasNotDone, c.Keys)
		if c.Call != nil {
			b = fmt.Appendln(b, c.Call.IsFree, c.Completion, w.State.NotDone(id) != nil && w.State.NotDone(id).Interrupted)
		}
	}
	for _, key := range []string{"old/inv-7", "new/inv-7"} {
		w.State.UseRecord(aggregate.Key{Kind: aggregate.KindBusinessKey, ID: "main\x00pay\x00" + key}, func(record []byte) {
			b = w.appendKey(append(b, key...), record)
		})
	}
	b = w.appendGaps(w.appendOffice(b))
	m := w.model
	for i := range m.attempts {
		if !is(wire.StateDispatched)(w, i) {
			clear(m.attempts[i].hidden[:]) // the next send sets it again
		}
	}
	return fingerprint{maphash.Comparable(modelSeed, m), sha256.Sum256(b)}
}

func (w *world) appendEffect(b []byte, e *aggregate.Effect) []byte {
	b = fmt.Appendln(b, e.State, e.BusinessKey(), e.KeyState, minute(e.CreatedAt), len(e.Corrections), e.ContradictionsClosed)
	b = fmt.Appendln(b, e.AdoptedKeys, e.ReplacedBy != "")
	b = fmt.Appendln(b, e.StandsForStep, w.State.NotBefore(e) != 0)
	b = fmt.Appendln(b, e.Reissued, e.Reopened, e.TokenRemoved, e.IsUndecided, e.Dismissed != nil)
	if e.StepEnded != nil {
		b = fmt.Appendln(b, e.StepEnded.Reason)
	}
	switch {
	case e.Refused != nil:
		b = fmt.Appendln(b, e.Refused.Reason)
	case e.Settled != nil && e.Claim == nil:
		b = fmt.Appendln(b, e.Settled.Reason)
	case e.Settled != nil:
		b = fmt.Appendln(b, e.Settled.Outcome, e.Settled.Retry, e.ProviderRef())
	case e.Permit != nil:
		b = fmt.Appendln(b, len(e.Attempts))
		for _, id := range e.Permit.Authorization.Lifts.OrZero().Holders {
			b = fmt.Appendln(b, "names", w.number(id))
		}
	}
	if e.Claim != nil {
		b = fmt.Appendln(b, e.Claim.IdempotencyUntil > w.At)
	}
	if e.IsCall() {
		b = fmt.Appendln(b, e.State == wire.StateUnknown && e.Unknown.SendEnded, e.Accepted(), e.Completion != nil, minute(e.UpdatedAt))
		b = fmt.Appendln(b, e.Settled != nil && e.Settled.Outcome == events.OutcomeNoEffect && e.Settled.Reason == events.ReasonReported)
	}
	if e.IsCall() && e.State == wire.StateUnknown {
		b = fmt.Appendln(b, e.Unknown.Ending, minute(cmp.Or(e.Unknown.EndedAt, e.Unknown.Since)))
	}
	for _, c := range e.Contradicted {
		b = fmt.Appendln(b, c.Outcome, c.Differs)
	}
	return w.appendReturn(b, e)
}

// appendReturn adds what the rules read only if the operation has a rule for a return.
func (w *world) appendReturn(b []byte, e *aggregate.Effect) []byte {
	if !w.hasReturnRule {
		return b
	}
	v := w.State.View(e, w.At)
	b = fmt.Appendln(b, v.Charged, v.Reason == events.ReasonOperatorEstablished, len(e.Attempts), e.MayBeReturned, v.Unapplied != nil)
	if e.Returned != nil {
		b = fmt.Appendln(b, e.Returned.Cost, e.Returned.ProviderRef)
	}
	for _, d := range e.Deferred {
		b = fmt.Appendln(b, d.Outcome, d.Means, d.ProviderRef, d.StatedCost, d.CostInvalid)
	}
	for _, c := range e.Contradicted {
		b = fmt.Appendln(b, c.ProviderRef, c.StatedCost, c.Cost)
	}
	return b
}

// appendOffice adds what the rules read only in the search of one step.
func (w *world) appendOffice(b []byte) []byte {
	if w.asked == 0 {
		return b
	}
	var gap aggregate.Gap
	if w.hasGap {
		gap = *w.State.Head().Gap
	}
	isAfterList := func(p events.Position) bool { return w.list.isOpen && w.listedAt.Less(p) }
	b = fmt.Appendln(b, w.State.Format(), isAfterList(gap.Position), gap.Position.Less(w.State.Head().Format7From))
	for n, o := range w.orders {
		if o.isQueued || o.progress == waiting {
			b = fmt.Appendln(b, minute(w.askedAt[n]), w.askedAt[n] < gap.Since)
		}
	}
	for i, id := range w.ids[:w.used.attempts] {
		e := w.effect(i)
		if e == nil {
			b = fmt.Appendln(b, w.State.NotDone(id) != nil, w.verdict(i, w.At).Attention)
			continue
		}
		binding := &e.Prepared.Binding
		b = fmt.Appendln(b, binding.OperationVersion, binding.TaskID, minute(binding.ExpiresAt), e.Prepared.Context.Auth.TokenID, e.Permit != nil)
		b = fmt.Appendln(b, e.PreparedIn.Less(gap.Position), isAfterList(e.Position), w.list.isOpen && e.Unknown != nil)
		b = fmt.Appendln(b, e.PreparedIn.Less(w.State.Head().Format7From) && !e.OpenInFormat7)
		if e.Stop != nil {
			b = fmt.Appendln(b, e.Stop.PayloadSHA256, e.Stop.TakenBack, w.isLaterThanOrders(e.Stop.RequestedAt))
		}
	}
	return b
}

// appendGaps adds what the rules read only in the search of gaps.
func (w *world) appendGaps(b []byte) []byte {
	if w.stepKeys[0] == "" {
		return b
	}
	for key := range w.State.ListedKeys("pay") {
		b = fmt.Appendln(b, key.Fingerprint, key.Outcome)
	}
	for i := range w.used.attempts {
		e := w.effect(i)
		b = fmt.Appendln(b, w.keyOf(i), e.IsFromGap(), e.AlreadySent, e.MayHaveBeenSent(), e.Stop != nil)
		if e.Stop != nil {
			b = fmt.Appendln(b, e.Stop.PayloadSHA256, e.Stop.TakenBack)
		}
		for g := w.State.Head().Gap; g != nil; g = g.Before {
			b = fmt.Appendln(b, e.PreparedIn.Less(g.Position), e.Position.Less(g.Position))
		}
	}
	return b
}

// isLaterThanOrders compares the time of a stop with that of each order that can still be decided.
func (w *world) isLaterThanOrders(at events.Instant) (isLater [maxOrders]bool) {
	for n, o := range w.orders {
		if o.isQueued || o.progress == waiting {
			isLater[n] = w.askedAt[n] <= at
		}
	}
	return isLater
}

// A mention is an effect in the stored record of a business key.
type mention struct {
	EffectID               events.EffectID
	Position, Contradicted events.Position
	Until, At              events.Instant
}

func (w *world) appendKey(b, record []byte) []byte {
	var k struct {
		Holders, Reservations          []mention
		Dropped, LastTaker, LastDenial mention
	}
	if err := json.Unmarshal(record, &k, json.MatchCaseInsensitiveNames(true)); err != nil {
		w.t.Fatal(err)
	}
	for _, m := range slices.Concat(k.Holders, []mention{k.Dropped, k.LastTaker}, k.Reservations) {
		b = fmt.Appendln(b, w.number(m.EffectID), w.requestsBefore(m.Position), w.requestsBefore(m.Contradicted), minute(m.Until))
		for _, other := range k.Holders { // the holder that lapses first is dropped first
			b = fmt.Append(b, m.Until < other.Until)
		}
	}
	for i := range w.used.attempts {
		if e := w.effect(i); e != nil {
			b = fmt.Appendln(b, k.LastDenial.At > e.CreatedAt, e.State.Terminal() && k.LastDenial.At > e.UpdatedAt)
		}
	}
	return b
}

func (w *world) requestsBefore(p events.Position) (n int) {
	for n < w.used.attempts && w.preparedIn[n].Less(p) {
		n++
	}
	return n
}

func minute(at events.Instant) int64 { return int64(at) / int64(time.Minute) }
