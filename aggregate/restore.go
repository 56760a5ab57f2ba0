package aggregate

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Restores and gaps
//
// After a restore or a move, the log can lack entries that were lost, or that another copy of the
// ledger wrote. Such a period is a [Gap], in which anything may have been sent.
//
// For example, the owner restores Monday's backup on Wednesday. A payout that was waiting on Monday
// may have been paid since, so [LoseTrack] makes it unknown. Tuesday's payouts are not in the log
// at all, so a repeat of one looks new. An operation that writes therefore accepts new effects only
// while its service would recognize the repeat ([State.Recognized]), or once the owner has allowed
// it.
//
// The owner confirms the ledger's place before it resumes, and can record the keys under which a
// service has already acted. An effect with such a key is not permitted, admitted, claimed or
// resubmitted, and its advice invites no further request (A22). An effect is astray if it was open
// at the gap and has not been made unknown yet.
//
// restore_alreadysent.go has those keys, and restore_fromgap.go turns a repeated request with such a
// key into an unknown effect (A45). restore_reference.go guards references to it (A47), and
// restore_unclaimed.go reports the keys that no effect has.
// restore_older.go keeps an older step from being continued, unless lists show that no gap performed
// it (A46). restore_feed.go gives the feed new numbers after a gap. See "Effects from a gap" in
// specification section 9, and "Location", "Missing history" and "Keys that were already sent" in
// section 16.
//
// Replay: Apply reaches [State.applyRecovered], [State.newGap], [State.applyAlreadySent], the
// lookups of recorded keys, such as [State.isAlreadySent], and restore_older.go. An edit there can
// change how existing logs are replayed. The rest only serves new commands and views.
// aggregate/audit rechecks astray effects in its gap.go, recorded keys in its alreadysent.go and
// their effects in its fromgap.go, which need the same change. It calls [State.Recognized] itself,
// so a stricter rule there can make `effectd verify` reject an existing log.

// Gap describes a period of history that is missing from the log, either because another copy of
// the ledger may have kept running or because part of the log was lost.
type Gap struct {
	// Position is the position of the event that records the gap. Effects that were open at that
	// point may have been sent.
	Position events.Position `json:"position"`
	From     events.Instant  `json:"from"` // time of the last entry before the gap
	// Store is the fingerprint of the store that is used after the gap.
	Store events.Digest `json:"store"`
	// Confirmed is set once the owner has confirmed that the ledger may resume.
	Confirmed bool           `json:"confirmed,omitzero"`
	Since     events.Instant `json:"since,omitzero"` // time of the confirmation
	// Allowed lists the operations for which the owner has chosen to accept new effects, even
	// though a duplicate of a request from this gap or an earlier one would go undetected.
	Allowed []events.OperationName `json:"allowed,omitempty"`
	// Lists has the allowed operations for which the owner has listed this gap's keys, since log format 9.
	Lists []events.SentList `json:"lists,omitempty"`
	// OtherKeys is set if the missing history was written in log format 1. That format derives
	// idempotency keys differently, so a repeated request would not get the key that it had
	// originally.
	OtherKeys bool `json:"other_keys,omitzero"`
	// Before is the previous gap, which still applies.
	Before *Gap `json:"before,omitzero"`
}

// HasGapDuring reports whether history is missing from a period of ledger time. A zero `until` has no limit.
func (s *State) HasGapDuring(since, until events.Instant) bool {
	for g := s.head.Gap; g != nil; g = g.Before {
		if g.From < cmp.Or(until, Never) && since < cmp.Or(g.Since, Never) {
			return true
		}
	}
	return false
}

// decide records the location from which the ledger resumes writing.
func (c ConfirmPlace) decide(tx *draft) *wire.Error {
	h := tx.s.head
	if tx.s.Format() < formatWithGapEffects {
		c.Place.Lists = nil
	}
	recovered := events.LedgerRecovered{Confirmed: &c.Place, From: "place", LastGood: h.Last, OldFingerprint: h.Fingerprint, NewFingerprint: h.Fingerprint}
	if c.HistoryMissing {
		recovered.HistoryMissing, recovered.Since = true, c.Since
	}
	tx.emit(systemSubject, recovered)
	return nil
}

// applyRecovered applies a LedgerRecovered event. It records the new store or location, and any
// missing history.
func (s *State) applyRecovered(ev *events.Event, pos events.Position, d *events.LedgerRecovered) {
	if d.NewFingerprint != d.OldFingerprint {
		s.head.Former = append(slices.Clip(s.head.Former), d.OldFingerprint)
		s.head.Fingerprint = d.NewFingerprint
	}
	gap := s.head.Gap
	if d.HistoryMissing {
		gap = s.newGap(d.Since)
		gap.Position, gap.Store = pos, d.NewFingerprint
		s.skipFeedNumbers(ev.Time)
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
		next.Lists = append(slices.Clip(next.Lists), d.Confirmed.Lists...)
	}
	s.head.Gap = &next
}

// newGap returns a Gap for the history that is missing since the given time. If the previous gap
// is unconfirmed, the two are merged, because nothing was written after the previous gap.
func (s *State) newGap(from events.Instant) *Gap {
	gap := &Gap{From: from, Before: s.head.Gap}
	if last := s.head.Gap; last != nil {
		if !last.Confirmed {
			gap.From, gap.Before = min(from, last.From), last.Before
		}
	}
	gap.OtherKeys = s.Format() < formatWithKeysFromSteps || gap.From < s.head.Upgraded
	return gap
}

// mayHaveBeenSentByCopy reports whether an open effect may have been sent by another copy of the
// ledger.
func (s *State) mayHaveBeenSentByCopy(e *Effect) bool {
	return s.head.Gap != nil && (e.isBeforeClaim() || e.State == wire.StateDispatched) && e.Position.Less(s.head.Gap.Position)
}

// needsAmendment reports whether an effect would exceed a budget or exposure cap even if every
// reservation were released. Another copy of the ledger could have admitted such an effect only
// after amending the task.
func (s *State) needsAmendment(e *Effect) bool {
	amounts := requiredAmounts(e)
	for _, task := range s.taskWithAncestors(e.Tenant, e.TaskID()) {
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

// Astray returns up to limit open effects that another copy of the ledger may have sent.
func (s *State) Astray(limit int) (out []events.EffectID) {
	if s.head.Gap == nil {
		return nil
	}
	// Every open effect has a due time. The gap stays on record, so a later backlog is not read.
	byDue := iter.Seq2[string, events.EffectID](s.due.Scan)
	hasEarlierBacklog := false
	s.eachGroup(func(_ string, first, _ *cohortRecord) {
		hasEarlierBacklog = hasEarlierBacklog || first.Earliest.Admission.Less(s.head.Gap.Position)
	})
	if hasEarlierBacklog {
		byDue = s.mergeIndex(s.due, waitingByDue, "", afterAllKeys)
	}
	for _, id := range byDue {
		if e := s.Effect(id); e != nil && s.mayHaveBeenSentByCopy(e) {
			out = append(out, id)
		}
		if len(out) >= limit {
			break
		}
	}
	return out
}

// decide marks an effect as unknown if another copy of the ledger may have sent it. Each such
// effect reserves its maximum cost, even if that exceeds the budget, because the other copy may
// have spent that amount.
//
// The exception is an effect that could have been admitted only after its task was amended. If that
// effect was sent, its cost was covered by a budget increase that is missing from this log.
// Reserving the cost against the old budget would block the task unnecessarily, so nothing is
// reserved.
func (c LoseTrack) decide(tx *draft) *wire.Error {
	for _, id := range tx.s.Astray(c.Limit) {
		e := tx.s.Effect(id)
		if e == nil { // it cannot be read, so the decision is discarded
			return nil
		}
		tx.loseTrack(e)
	}
	return nil
}

func (tx *draft) loseTrack(e *Effect) *Effect {
	unknown := events.Unknown{Reason: events.ReasonHistoryMissing, Evidence: &events.Evidence{Source: "ledger", At: tx.in.At,
		Detail: "the effect may have been sent, because it was still open when a gap in the ledger's history began"}}
	if e.Admission == nil {
		unknown.Reservation = &events.Reservation{ReservationID: events.ReservationID(tx.nextID())}
		if !tx.s.needsAmendment(e) {
			unknown.Reservation.Lines = reservationLines(e, tx.s.taskWithAncestors(e.Tenant, e.TaskID()))
		}
	}
	return tx.emitEffectEvent(e, events.SystemActor, unknown)
}

// Never is an instant that is never reached.
const Never events.Instant = math.MaxInt64

// Recognized returns the time until which an operation's service can be relied on to deduplicate
// requests that were first sent during a gap in the history. After that time the ledger refuses new
// effects for the operation, because the service could execute a request twice.
//
// If the service does not guarantee deduplication, Recognized returns the start of the gap. It does
// the same if the operation uses business keys or relies on earlier effects, because the keys and
// contradictions of the gap are lost. There is no cutoff, and the result is [Never], for a ledger
// without a gap and for an operation that the owner has allowed. From log format 4, a read-only
// version has none either.
func (s *State) Recognized(c *operation.Contract) events.Instant {
	return s.deduplicatedUntil(s.head.Gap, c, Never)
}

// WouldRecognize returns the value that [State.Recognized] would return if history were missing
// since the given time and the given operations were allowed.
func (s *State) WouldRecognize(c *operation.Contract, since events.Instant, allowed []events.OperationName) events.Instant {
	gap := s.newGap(since)
	gap.Allowed = allowed
	return s.deduplicatedUntil(gap, c, Never)
}

// deduplicatedUntil implements [State.Recognized]. It walks the gaps from newest to oldest, and
// stops at the first one for which the owner has allowed the operation, because that exemption also
// covers all earlier gaps.
//
// The exemption applies only to requests that were made after the owner's confirmation. An earlier
// request was already in the queue, so another copy of the ledger may have processed it.
func (s *State) deduplicatedUntil(g *Gap, c *operation.Contract, requested events.Instant) events.Instant {
	if g != nil && c.ReadOnly && s.Format() >= formatWithReadsAfterGap && s.keyContract(c).Unique == nil {
		return Never // a repeated read is harmless
	}
	until := Never
	for ; g != nil && (requested < g.Since || !slices.Contains(g.Allowed, c.Name)); g = g.Before {
		known := g.From
		usesLostRecords := s.keyContract(c).Unique != nil || c.ReliesOnReferences()
		hasKnownAge := g.From > s.head.Clock.Latest().At // otherwise it may have begun under a wrong clock
		if i := c.Idempotency; hasKnownAge && !usesLostRecords && !g.OtherKeys && i != nil && i.Concurrent && i.MismatchHarmless() {
			// Allow for the duration of a send and for clock skew.
			known = known.Add(max(i.Retention-c.Timeout-time.Minute, 0))
		}
		until = min(until, known)
	}
	return until
}

// checkRecognized refuses a new effect once the time that [State.Recognized] returns has passed.
func (tx *draft) checkRecognized(c *operation.Contract) *wire.Error {
	recognized := tx.s.Recognized(c)
	if recognized <= tx.in.At && tx.s.keyContract(c).Unique != nil {
		return wire.FieldError(wire.Unsupported, "operation", "cannot check for duplicate business keys, because part of the ledger's history is missing; the owner can run "+HowToUnblock(c.Name))
	}
	if recognized <= tx.in.At {
		return wire.FieldError(wire.Unsupported, "operation", "part of the ledger's history is missing, so this request could duplicate an effect that was sent during the missing period; the owner can run "+HowToUnblock(c.Name))
	}
	return nil
}

// ExplainAbsence adds a warning to the error for a missing effect or run if the log may have lost
// it, because the log is not trusted or has a gap. It returns any other error unchanged. The warning
// does not depend on whether the effect exists, so it reveals nothing about other users.
func (s *State) ExplainAbsence(refusal *wire.Error, isTrusted bool) *wire.Error {
	var subject string
	switch {
	case refusal == nil, isTrusted && s.head.Gap == nil:
		return refusal
	case isTrusted && refusal.Request != nil && refusal.Request.State == wire.RequestDenied:
		return refusal // its advice depends on whether it was queued before the gap
	case refusal.Code == wire.UnknownEffect && refusal.Field == "effect_id":
		subject = "the effect"
	case refusal.Code == wire.UnknownRun:
		subject = "its effects"
	default:
		return refusal
	}
	cause := "part of the ledger's history was lost"
	if !isTrusted {
		cause = "the ledger is not trusted, and its log may be incomplete"
	}
	warned := *refusal
	warned.Message += "; " + subject + " may have happened nevertheless, because " + cause
	warned.DueTo = wire.CauseGap
	return &warned
}

// RecoverLedger records that the log was copied from a damaged store into a new one, or that
// entries are missing from it. It is the first command written after the recovery.
type RecoverLedger struct {
	From        string // the source of the recovered entries
	Fingerprint events.Digest
	// HistoryMissing reports that entries after the end of the log were lost, or may have been
	// written by another copy of the ledger.
	HistoryMissing bool
	// Since is the time at which the missing history began, if that is before the end of the log.
	Since events.Instant
}

// decide records the fingerprint of the new store, which pins the ledger to that store.
func (c RecoverLedger) decide(tx *draft) *wire.Error {
	h := tx.s.head
	if h.LedgerID == "" || h.Fingerprint == c.Fingerprint && !c.HistoryMissing {
		return wire.NewError(wire.LedgerUntrusted, "cannot record a recovery: the log is empty or already belongs to this store")
	}
	recovered := events.LedgerRecovered{From: c.From, LastGood: h.Last, OldFingerprint: h.Fingerprint, NewFingerprint: c.Fingerprint}
	if c.HistoryMissing && tx.s.Format() >= formatWithGaps {
		recovered.HistoryMissing, recovered.Since = true, min(cmp.Or(c.Since, h.Time), h.Time)
	}
	tx.emit(systemSubject, recovered)
	return nil
}

// Pinned reports whether a fingerprint belongs to the ledger's current store or to a store from
// which the ledger was recovered.
func (h Head) Pinned(store events.Digest) bool {
	return h.Fingerprint == store || slices.Contains(h.Former, store)
}

// Generation identifies the history since the newest gap, by a time that is not earlier than that
// gap and not later than any send after it. It is 0 if the log has no gap, and stays the same from
// the confirmation of one gap to the next gap.
func (h Head) Generation() events.Instant {
	switch {
	case h.Gap == nil:
		return 0
	case h.Gap.Confirmed:
		return h.Gap.Since
	}
	return h.Time
}

// ForgetMark records that a node no longer requires its backup or the archive.
type ForgetMark struct{ Mark events.MarkForgotten }

func (c ForgetMark) decide(tx *draft) *wire.Error {
	if c.Mark.Mark != "backup" && c.Mark.Mark != "archive" {
		return wire.NewError(wire.InvalidRequest, "only the backup and the archive can be forgotten")
	}
	tx.emit(systemSubject, c.Mark)
	return nil
}

// SentKeysFile explains the placeholder in [UnblockCommand].
const SentKeysFile = "FILE lists the idempotency keys and any business keys of the actions that the service has performed, " +
	"one on each line, and must reach back before the gap"

// UnblockCommand returns the command that lets an operation accept new effects after a gap. It is
// never suggested without the keys, because a repeated request would then be sent again.
func UnblockCommand(name events.OperationName) string {
	return "effectd ledger confirm-place --allow " + string(name) + " --already-sent FILE"
}

// HowToUnblock returns [UnblockCommand] with its explanation.
func HowToUnblock(name events.OperationName) string {
	return UnblockCommand(name) + "; " + SentKeysFile
}

// CutoffWarning returns the warning for a newly registered operation that accepts new effects only
// until the given ledger time, which is not [Never]. The missing history may have had that operation too.
func (s *State) CutoffWarning(name events.OperationName, until events.Instant) string {
	when := " is blocked"
	if until > s.head.Time {
		when += " from " + s.head.Clock.WallTime(until).Time().UTC().Format(time.RFC3339)
	}
	return "operation " + string(name) + when + ", because of a gap in the ledger's history; if no other copy of the ledger has sent it, run " +
		"effectd ledger confirm-place --allow " + string(name) + "; otherwise add --already-sent FILE; " + SentKeysFile
}
