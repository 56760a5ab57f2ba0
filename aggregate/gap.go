package aggregate

import (
	"math"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Gap is what a ledger does not know of itself: another copy of it may have gone on, or a
// part of its log is lost (A9).
type Gap struct {
	Position  events.Position `json:"position"`           // of the event that says so: what was open there may have been sent
	From      events.Instant  `json:"from"`               // of the last entry before the gap
	Store     events.Digest   `json:"store"`              // fingerprint of the one that goes on behind it
	Confirmed bool            `json:"confirmed,omitzero"` // somebody has the ledger go on
	Since     events.Instant  `json:"since,omitzero"`     // of its being confirmed
	// Allowed are operations that take new effects though nobody would notice a second one,
	// behind this gap or an earlier one.
	Allowed []events.OperationName `json:"allowed,omitempty"`
	// OtherKeys: what is missing was done in format 1, which gave the same request another key.
	OtherKeys bool `json:"other_keys,omitzero"`
	// Before is the gap before this one: it is still there.
	Before *Gap `json:"before,omitzero"`
}

// decide says in the log where the ledger goes on.
func (c ConfirmPlace) decide(t *draft) *wire.Error {
	h := t.s.head
	if t.s.Format() < 2 {
		if c.HistoryMissing || len(c.Place.Allowed) > 0 {
			return wire.NewError(wire.Unsupported, "the log cannot say in format 1 that a part of its history is missing: effectd ledger upgrade")
		}
		return nil // where it goes on is for people alone
	}
	said := events.LedgerRecovered{Confirmed: &c.Place, From: "place", LastGood: h.Last, OldFingerprint: h.Fingerprint, NewFingerprint: h.Fingerprint}
	if c.HistoryMissing {
		said.HistoryMissing, said.Since = true, c.Since
	}
	t.emit(system, said)
	return nil
}

// recovered pins another store, or another place, and keeps what may be missing.
func (s *State) recovered(ev *events.Event, pos events.Position, d *events.LedgerRecovered) {
	if d.NewFingerprint != d.OldFingerprint {
		s.head.Former = append(slices.Clip(s.head.Former), d.OldFingerprint)
		s.head.Fingerprint = d.NewFingerprint
	}
	gap := s.head.Gap
	if d.HistoryMissing {
		gap = s.gapSince(d.Since)
		gap.Position, gap.Store = pos, d.NewFingerprint
	}
	if gap == nil {
		return
	}
	next := *gap
	if d.Confirmed != nil {
		if !next.Confirmed {
			next.Confirmed, next.Since = true, ev.Time
		}
		if d.Confirmed.HeadKey != "" {
			s.head.Keys = append(slices.Clip(s.head.Keys), events.KeyChanged{Key: events.KeyOfHeads, Former: s.head.HeadKey(), PublicKey: d.Confirmed.HeadKey})
		}
		next.Allowed = append(slices.Clip(next.Allowed), d.Confirmed.Allowed...)
	}
	s.head.Gap = &next
}

// gapSince is the last gap if the history was missing since a time. One that is not confirmed
// yet is part of it: nothing was done behind it.
func (s *State) gapSince(from events.Instant) *Gap {
	gap := &Gap{From: from, Before: s.head.Gap}
	if last := s.head.Gap; last != nil {
		if !last.Confirmed {
			gap.From, gap.Before = min(from, last.From), last.Before
		}
	}
	gap.OtherKeys = s.Format() < 2 || gap.From < s.head.Upgraded
	return gap
}

// astray reports whether an effect that is open here may have been sent elsewhere.
func (s *State) astray(e *Effect) bool {
	return s.head.Gap != nil && (e.beforeClaim() || e.State == wire.StateDispatched) && e.Position.Less(s.head.Gap.Position) &&
		!s.IsInadmissible(e)
}

// IsInadmissible reports whether an effect exceeds a budget or exposure cap even if every
// reservation is released. Budgets never grow and spending never shrinks, so no copy of the ledger
// can have admitted the effect, and a gap does not make it unknown. Before format 3 it is false.
func (s *State) IsInadmissible(e *Effect) bool {
	if s.Format() < 3 || !e.beforeAdmission() {
		return false
	}
	amounts := needs(e)
	for _, task := range s.ancestry(e.Tenant, e.TaskID()) {
		for unit, want := range amounts {
			// Another copy may have admitted the effect before it learned of an overrun.
			account := task.Accounts[unit]
			if limit, capped := task.Exposure[unit]; capped && want > limit || want > account.Max-account.Spent+account.Overrun {
				return true
			}
		}
	}
	return false
}

// Astray lists effects that are open here and may have been sent elsewhere, up to a limit.
func (s *State) Astray(limit int) (out []events.EffectID) {
	if s.head.Gap == nil {
		return nil
	}
	s.due.Scan(func(_ string, id events.EffectID) bool { // every open effect is due some time
		if s.astray(s.Effect(id)) {
			out = append(out, id)
		}
		return len(out) < limit
	})
	return out
}

// decide makes unknown what may have been sent elsewhere. It holds its maximum, whatever the
// budget has left: the other ledger may have spent it.
func (c LoseTrack) decide(t *draft) *wire.Error {
	for _, id := range t.s.Astray(c.Limit) {
		e := t.s.Effect(id)
		unknown := events.Unknown{Reason: events.ReasonHistoryMissing, Evidence: &events.Evidence{Source: "ledger", At: t.in.At,
			Detail: "it was open where the history of this ledger ends: it may have been sent since"}}
		if e.Admission == nil {
			unknown.Reservation = &events.Reservation{ReservationID: events.ReservationID(t.id()),
				Lines: reservationLines(e, t.s.ancestry(e.Tenant, e.TaskID()))}
		}
		t.about(e, events.SystemActor, unknown)
	}
	return nil
}

// Never is when something ends that does not.
const Never events.Instant = math.MaxInt64

// Recognized is until when the service of an operation recognizes each request that may be
// missing in the history: later it could do one again, so it takes no new effects. That is when
// the gap begins if the service promises nothing, and [Never] where nothing is missing or the
// owner has allowed the operation.
func (s *State) Recognized(c *operation.Contract) events.Instant {
	return s.head.Gap.recognized(c, Never)
}

// WouldRecognize is [State.Recognized] if the history was missing since a time, and these
// operations were allowed.
func (s *State) WouldRecognize(c *operation.Contract, since events.Instant, allowed []events.OperationName) events.Instant {
	gap := s.gapSince(since)
	gap.Allowed = allowed
	return gap.recognized(c, Never)
}

// recognized asks the last gap first: who allows an operation there knows of those before it.
// That is said of new requests. One that was asked for before has waited in the queue, which a
// copy has as well: the other ledger may have taken it.
func (g *Gap) recognized(c *operation.Contract, asked events.Instant) events.Instant {
	until := Never
	for ; g != nil && (asked < g.Since || !slices.Contains(g.Allowed, c.Name)); g = g.Before {
		known := g.From
		if i := c.Idempotency; !g.OtherKeys && i != nil && i.Concurrent && i.MismatchHarmless() {
			known = known.Add(max(i.Retention-c.Timeout-time.Minute, 0)) // a send takes time, and clocks differ
		}
		until = min(until, known)
	}
	return until
}
