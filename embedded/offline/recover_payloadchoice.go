package offline

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
)

// A backup also has payloads that have expired or been shredded. A restore chooses those that
// [sealed.Store.Tidy] would keep at the log's last entry, unless the log shows that they were shredded.
//
// A new attempt can seal such a payload again, under the same subject. The key of a result is derived
// from the ciphertext, so only the newest copy opens that attempt's result, and an older one would
// open a result that was erased.

// payloadHistory is what the log shows about payloads, and its final state does not.
type payloadHistory struct {
	Shreds map[string]shred // the last one of each subject
	// These sets have the subjects that were prepared since the wall time PreparedSince, and in the
	// period before. Such a payload is not an orphan, even if it is recent and its effect was collected.
	Prepared, PreparedBefore map[string]bool
	PreparedSince            events.Instant
}

// A shred is an erasure that the log records. Its times are ledger times.
type shred struct {
	Attempts []events.EffectID
	Ended    events.Instant // when the last of those attempts had ended
	Logged   events.Instant
}

// observe must be called with the state that follows the entry.
func (h *payloadHistory) observe(s *events.Stored, state *aggregate.State) {
	if h.Shreds == nil {
		h.Shreds, h.Prepared = map[string]shred{}, map[string]bool{}
	}
	if !sealed.IsRecentOrphan(state, h.PreparedSince, s.Time) {
		h.Prepared, h.PreparedBefore, h.PreparedSince = map[string]bool{}, h.Prepared, state.Head().Clock.WallTime(s.Time)
	}
	for i := range s.Events {
		switch d := s.Events[i].Data.(type) {
		case events.Prepared:
			if d.PayloadRef != "" {
				h.Prepared[strings.Clone(d.PayloadRef)] = true
			}
		case events.PayloadShredded:
			if e := state.Effect(s.Events[i].EffectID); e != nil && !d.ResponsesOnly {
				subject := strings.Clone(e.Prepared.PayloadRef)
				before := h.Shreds[subject]
				h.Shreds[subject] = shred{append(before.Attempts, e.ID), max(before.Ended, e.UpdatedAt), s.Time}
			}
		default:
		}
	}
}

// A chosenPayload is a payload that the restored ledger should have.
type chosenPayload struct {
	// effect is the newest attempt for which the payload is known to have been stored, or empty.
	effect       events.EffectID
	isUnfinished bool
	// erasedUpTo is the timestamp up to which a copy is one that was shredded.
	erasedUpTo events.Instant
	copy       backedUpCopy // zero if the backup lacks the payload
}

// A backedUpCopy identifies a message in the backup.
type backedUpCopy struct {
	seq   uint64
	time  events.Instant
	bytes int64
}

func copyOf(m archive.Message) backedUpCopy {
	return backedUpCopy{m.Seq, m.Time, storedSize(m.Subject, m.Data)}
}

// A payloadChoice has the payloads that the ledger should have after an entry.
type payloadChoice struct {
	after     uint64
	bySubject map[string]*chosenPayload
	// shredded lists the subjects that were shredded, and that no later attempt has used.
	shredded    []string
	expiredUpTo events.Instant // see [sealed.ExpiredUpTo]
	hasBackup   bool           // the backup has payloads, whether or not any is chosen
}

// bytes returns the size that the chosen copies have in a stream.
func (c *payloadChoice) bytes() (sum int64) {
	for _, p := range c.bySubject {
		sum += p.copy.bytes
	}
	return sum
}

// choosePayloads chooses the backup's payloads for the entries that have been audited.
func (rec *recovery) choosePayloads(ctx context.Context, store backupstore.Store) (*payloadChoice, error) {
	if rec.payloads != nil && rec.payloads.after == rec.Last {
		return rec.payloads, nil
	}
	state, history := rec.audit.State(), &rec.PayloadHistory
	expiredUpTo, err := rec.readExpiry(ctx, store)
	if err != nil {
		return nil, err
	}
	keep := min(time.Duration(rec.node.dir.Config.PayloadKeep), state.Head().Time.Sub(expiredUpTo))
	c := &payloadChoice{after: rec.Last, bySubject: listNeededPayloads(state, keep), expiredUpTo: expiredUpTo}
	c.applyShreds(state, history.Shreds)
	isOrphan := func(m archive.Message) bool {
		_, isShredded := history.Shreds[m.Subject]
		if isShredded || history.Prepared[m.Subject] || history.PreparedBefore[m.Subject] || !sealed.IsRecentOrphan(state, m.Time, rec.Time) {
			return false
		}
		isReferenced := false // an earlier restore may have given an old payload a recent timestamp
		state.EachSealed(map[string]bool{m.Subject: true}, func(*aggregate.Effect) { isReferenced = true })
		return !isReferenced
	}
	err = store.Payloads(ctx, func(m archive.Message) error {
		c.hasBackup = true
		if c.bySubject[m.Subject] == nil && isOrphan(m) {
			c.bySubject[m.Subject] = &chosenPayload{}
		}
		if p := c.bySubject[m.Subject]; p != nil && m.Time > p.erasedUpTo && m.Time >= p.copy.time {
			p.copy = copyOf(m)
		}
		return ctx.Err()
	})
	if err != nil {
		return nil, err
	}
	rec.payloads = c
	return c, state.Unread()
}

func listNeededPayloads(state *aggregate.State, keep time.Duration) map[string]*chosenPayload {
	needed, at := map[string]*chosenPayload{}, state.Head().Time
	if !state.Protects("") {
		return needed
	}
	state.EachEffect(func(e *aggregate.Effect) bool {
		subject := e.Prepared.PayloadRef
		if subject == "" || !sealed.NeedsPayload(state, e, keep, at) {
			return true
		}
		p := needed[subject]
		if p == nil {
			p = &chosenPayload{}
			needed[strings.Clone(subject)] = p
		}
		if hasStoredPayload(e) {
			p.effect = events.EffectID(strings.Clone(string(e.ID)))
		}
		p.isUnfinished = p.isUnfinished || !e.State.Terminal()
		return true
	})
	return needed
}

// hasStoredPayload reports whether e's payload was certainly stored. That of an effect that was
// refused at once may not have been.
func hasStoredPayload(e *aggregate.Effect) bool { return e.Permit != nil || !e.State.Terminal() }

// applyShreds removes the shredded payloads, and rules out the erased copies of those that a later
// attempt may have sealed again.
func (c *payloadChoice) applyShreds(state *aggregate.State, shreds map[string]shred) {
	for subject, s := range shreds {
		hasLaterAttempt, isSealedAgain := false, false
		state.EachSealed(map[string]bool{subject: true}, func(e *aggregate.Effect) {
			if e.CreatedAt >= s.Ended && !slices.Contains(s.Attempts, e.ID) {
				hasLaterAttempt, isSealedAgain = true, isSealedAgain || hasStoredPayload(e)
			}
		})
		switch p := c.bySubject[subject]; {
		case !hasLaterAttempt:
			delete(c.bySubject, subject)
			c.shredded = append(c.shredded, subject)
		case p == nil:
		case isSealedAgain: // an erasure is logged afterward, so the new copy can precede its entry
			p.erasedUpTo = state.Head().Clock.WallTime(s.Ended)
		default:
			p.effect, p.erasedUpTo = "", state.Head().Clock.WallTime(s.Logged)
		}
	}
}
