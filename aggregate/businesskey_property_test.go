package aggregate_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// keyChecker checks the business key invariant (A11) using only the logged events. It derives each
// effect's business key from the payload, and reads approvals from the signed statements.
type keyChecker struct {
	bills map[events.EffectID]*trackedBill
	// part of the log's history is missing, and the "bill" operation has not been allowed again
	blocked bool
	clock   int // number of events so far
	seen    map[string]int
	sent    map[string]bool // the keys that the owner has recorded as already sent, and not removed
	newest  int64           // the newest version of "bill"
}

type trackedBill struct {
	business    string   // empty if the effect has no key
	work        string   // the same, also for an effect without a key
	keys        []string // the business key and then the idempotency keys, as the owner would record them
	version     int64
	preparedAt  int
	createdAt   events.Instant
	maxCost     int64
	waitsUntil  events.Instant // the effect's expiry while it has neither a permit nor a refusal
	statement   string
	possible    bool           // the effect may have happened
	until       events.Instant // the end of the `within` period; zero if that period has not begun
	disputedAt  int            // event number of the latest contradiction
	pending     bool           // the effect is an accepted job that has not completed
	running     bool           // a contradiction has reported a job, which has no result
	succeeded   bool
	outcome     events.Outcome // of the settlement
	job         bool           // the latest corroboration is the acceptance of a job
	finished    bool           // an operator has stated that this job has finished
	resubmitted bool
	sent        bool
	unapplied   bool // some evidence could not be applied
	raised      bool // a correction has charged for the effect
	manual      bool // an operator settled the effect
	reported    bool // a webhook has contradicted the settlement with a final outcome

	reservedUntil events.Instant // the end of its revocation's hold; zero without one
	mayNeverLapse bool           // it was reserved while the newest version had no key, and may have been collected
}

// normalized undoes the variations of a name that the random walks produce.
func normalized(name string) string {
	return strings.ToLower(strings.TrimSpace(strings.ReplaceAll(name, "ａ", "a")))
}

func newKeyChecker(seen map[string]int) *keyChecker {
	return &keyChecker{bills: map[events.EffectID]*trackedBill{}, seen: seen, sent: map[string]bool{}}
}

func (k *keyChecker) checkEntries(t rapid.TB, entries []events.Stored) {
	for _, entry := range entries {
		for i := range entry.Events {
			k.clock++
			k.checkEvent(t, &entry.Events[i])
		}
	}
}

// otherKeyHolders returns the other effects that hold the same business key as b at the given time.
func (k *keyChecker) otherKeyHolders(b *trackedBill, at events.Instant) map[events.EffectID]*trackedBill {
	all := map[events.EffectID]*trackedBill{}
	for id, other := range k.bills {
		if other != b && b.business != "" && other.business == b.business && other.possible && (other.until == 0 || at < other.until) {
			all[id] = other
		}
	}
	return all
}

// hasTwinOrLapsedHolder reports whether an effect with b's key and cost waits for approval, or one with
// b's key has held it while b waited and may have happened (invariants A20 and A21).
func (k *keyChecker) hasTwinOrLapsedHolder(b *trackedBill, at events.Instant) bool {
	for _, other := range k.bills {
		if other == b || other.business != b.business {
			continue
		}
		isTwin := other.maxCost == b.maxCost && at < other.waitsUntil
		hasLapsedSince := other.possible && b.createdAt < other.until
		if isTwin || hasLapsedSince {
			return true
		}
	}
	return false
}

// reservations returns the revoked effects that held b's key when b was requested (invariant A41).
func (k *keyChecker) reservations(b *trackedBill, includesDoubtful bool) (ids []events.EffectID) {
	for id, other := range k.bills {
		isActive := b.createdAt < other.reservedUntil || includesDoubtful && other.mayNeverLapse
		if other != b && other.work == b.business && isActive {
			ids = append(ids, id)
		}
	}
	return ids
}

// hasDisputedRival reports whether an effect for b's work is in doubt, and at most one of the two has a key
// (invariant A26).
func (k *keyChecker) hasDisputedRival(b *trackedBill) bool {
	for _, other := range k.bills {
		lacksKey, isDisputed := b.business == "" || other.business == "", other.disputedAt != 0 || other.unapplied
		if other.work == b.work && other.possible && lacksKey && isDisputed {
			return true
		}
	}
	return false
}

func (k *keyChecker) checkEvent(t rapid.TB, ev *events.Event) {
	if d, ok := ev.Data.(events.LedgerRecovered); ok {
		k.blocked = (k.blocked || d.HistoryMissing) && !slices.Contains(d.Confirmed.Allowed, "bill")
	}
	if ev.Operation != "bill" {
		return
	}
	b := k.bills[ev.EffectID]
	if d, ok := ev.Data.(events.OperationRegistered); ok {
		k.newest = d.Version
	}
	if d, ok := ev.Data.(events.AlreadySent); ok {
		for _, key := range slices.Concat(d.IdempotencyKeys, d.BusinessKeys) {
			k.sent[string(d.Tenant)+key] = !d.Removed
		}
	}
	if _, isNew := ev.Data.(events.Prepared); !isNew && b == nil {
		return
	}
	switch d := ev.Data.(type) {
	case events.Prepared:
		var payload struct{ Account string }
		if err := json.Unmarshal(d.Payload, &payload); err != nil || k.blocked && k.kind(d.Binding.OperationVersion) != billHasNoKey {
			t.Fatalf("%s is prepared; missing history: %v; payload: %v", ev.EffectID, k.blocked, err)
		}
		k.bills[ev.EffectID] = &trackedBill{business: fmt.Sprint(ev.Tenant, " ", normalized(payload.Account)), version: d.Binding.OperationVersion, preparedAt: k.clock, createdAt: ev.Time,
			maxCost: d.Binding.MaxCost["usd_cents"], waitsUntil: d.Binding.ExpiresAt,
			keys: []string{"account/" + normalized(payload.Account), string(d.Binding.IdempotencyKey)}}
		if r := d.Binding.Retry; r != nil && k.bills[r.Previous] != nil { // an idempotency key stands for its whole step
			k.bills[ev.EffectID].keys = append(k.bills[ev.EffectID].keys, k.bills[r.Previous].keys[1:]...)
		}
		k.bills[ev.EffectID].work = k.bills[ev.EffectID].business
		if k.kind(d.Binding.OperationVersion) == billHasNoKey {
			k.bills[ev.EffectID].business = ""
		}
	case events.Permitted:
		b.statement, b.waitsUntil = d.Permit.Statement, 0
	case events.Admitted:
		k.checkAdmission(t, ev, b)
	case events.Dispatched:
		b.sent = true
		if b.business == "" && k.kind(b.version) != billHasNoKey {
			t.Fatalf("%s is claimed without a key, although its operation has one", ev.EffectID)
		}
		for id, rival := range k.otherKeyHolders(b, ev.Time) {
			if rival.disputedAt > b.preparedAt {
				t.Fatalf("%s is claimed after the contradiction of %s", ev.EffectID, id)
			}
		}
	case events.Refused:
		isAlreadySent := slices.ContainsFunc(b.keys, func(key string) bool { return k.sent[key] || k.sent[string(ev.Tenant)+key] })
		b.waitsUntil = 0
		if d.Reason == events.ReasonDuplicate && !isAlreadySent {
			k.seen["refused"]++
			if len(k.otherKeyHolders(b, ev.Time)) == 0 && !k.hasTwinOrLapsedHolder(b, ev.Time) && !k.hasDisputedRival(b) && len(k.reservations(b, true)) == 0 {
				t.Fatalf("%s is refused although its key is free", ev.EffectID)
			}
		}
	case events.KeyReserved:
		k.seen["reserved"]++
		b.reservedUntil, b.mayNeverLapse = aggregate.Never, k.newest%rehearsal.BillKinds == 0
		if k.kind(b.version) < billHoldsKeyForever {
			b.reservedUntil = ev.Time.Add(rehearsal.BillWithin)
		}
	case events.KeyReleased:
		b.reservedUntil, b.mayNeverLapse = 0, false
	case events.Unknown:
		b.possible, b.sent = true, true
	case events.EvidenceUnapplied:
		b.unapplied = true
		if b.sent && !b.possible {
			b.possible, b.disputedAt, b.until = true, k.clock, 0
			if d.Cause != events.UnappliedCollected {
				b.recordOutcome(k, ev.Time, "", false)
			}
		}
	case events.Settled:
		if d.Reason == events.ReasonDuplicate {
			k.seen["ended by a contradiction"]++
		}
		b.outcome, b.pending, b.manual = d.Outcome, d.Means == events.MeansAccepted, d.Evidence.Source == "operator"
		b.recordOutcome(k, ev.Time, d.Outcome, d.Cost["usd_cents"] == 0 && d.Cost["bytes"] == 0 && !d.CostInvalid)
		b.possible = b.possible || d.Late && b.resubmitted
	case events.Corroborated:
		b.job = d.Means == events.MeansAccepted
		if !b.job && b.finished && b.outcome == events.OutcomeSucceeded && !b.possible {
			b.possible, b.disputedAt = true, k.clock
			b.recordOutcome(k, ev.Time, "", false)
		}
		if b.manual && !b.reported && d.Means == events.MeansAccepted {
			if !b.possible {
				b.disputedAt = k.clock
			}
			b.pending, b.possible, b.until = true, true, 0
		} else if b.manual && b.pending {
			b.pending = false
			b.recordOutcome(k, ev.Time, "", false)
		}
	case events.ReconcileStarted:
		b.resubmitted = b.resubmitted || d.Method == events.MethodResubmitSameKey
	case events.Completed:
		b.pending = false
		if b.raised && d.Outcome == events.OutcomeNoEffect {
			b.possible, b.disputedAt = true, k.clock
		}
		b.recordOutcome(k, ev.Time, d.Outcome, d.ZeroCost)
	case events.Contradicted:
		if b.manual && d.Evidence.Source == aggregate.SourceWebhook && d.Means != events.MeansAccepted {
			b.pending, b.reported = false, true
		}
		if d.Evidence.Source != "operator" {
			b.running = d.Means == events.MeansAccepted
		}
		b.possible, b.disputedAt, b.succeeded = true, k.clock, b.succeeded || d.Outcome == events.OutcomeSucceeded
		b.recordOutcome(k, ev.Time, "", false)
	case events.Corrected:
		if d.JobFinished {
			b.running, b.pending, b.finished = false, b.pending && !b.manual, b.manual && b.job
			b.recordOutcome(k, ev.Time, "", false)
		}
		b.raised = b.raised || len(d.Charged) > 0
		if d.ReleaseKey {
			k.seen["released by an operator"]++
			b.possible = false
		} else if !b.possible && d.Cost["usd_cents"] > 0 {
			b.possible, b.disputedAt = true, k.clock
			b.recordOutcome(k, ev.Time, "", false)
		}
	default:
	}
}

func (k *keyChecker) checkAdmission(t rapid.TB, ev *events.Event, b *trackedBill) {
	rivals := k.otherKeyHolders(b, ev.Time)
	for _, id := range k.reservations(b, false) {
		rivals[id] = k.bills[id]
	}
	b.possible = true
	if len(rivals) == 0 {
		for _, other := range k.bills {
			if other.business == b.business && other.until != 0 {
				k.seen["after within"]++
			}
		}
		return
	}
	for id := range rivals {
		if !strings.Contains(b.statement, `"`+string(id)+`"`) {
			t.Fatalf("%s is admitted although %s may have happened for %q, and no approver was shown it", ev.EffectID, id, b.business)
		}
	}
	k.seen["approved"]++
}

// kind returns the kind of `unique` section that governs a version: that of the newest version, if
// it has one.
func (k *keyChecker) kind(version int64) int64 {
	if k.newest%rehearsal.BillKinds != 0 {
		version = k.newest
	}
	return (version-1)%rehearsal.BillKinds + 1
}

func (b *trackedBill) recordOutcome(k *keyChecker, at events.Instant, o events.Outcome, free bool) {
	if b.pending {
		return
	}
	b.succeeded = b.succeeded || o == events.OutcomeSucceeded
	if b.succeeded {
		b.until = 0
		if k.kind(b.version) < billHoldsKeyForever && !b.running {
			b.until = at.Add(rehearsal.BillWithin)
		}
	}
	if b.disputedAt == 0 && !b.unapplied && (o == events.OutcomeNoEffect || o == events.OutcomeFailed && free) {
		b.possible = false
	}
}

// TestBusinessKeyAllowsOnlyOneEffect runs random commands that mostly involve business keys,
// interleaved with takeovers, crashes, restores and clock steps. All finished records are evicted
// from memory.
func TestBusinessKeyAllowsOnlyOneEffect(t *testing.T) {
	seen := map[string]int{}
	rapid.Check(t, func(t *rapid.T) {
		w := rehearsal.Walker{World: rehearsal.New(), Calm: true, Pick: newUniformPicker(t)}
		keys, stored, oldest := newKeyChecker(seen), map[aggregate.Key]string{}, len(w.Entries)
		storeRecords(w.State, recordKeys(w.State), stored)
		for range 200 {
			known := len(w.Entries)
			switch n := w.Pick(200); {
			case n == 0:
				w.Restore(max(oldest, known-w.Pick(30)))
				keys, known, oldest = newKeyChecker(seen), 0, len(w.Entries)
				clear(stored)
				w.Touched = recordKeys(w.State)
			case n < 3:
				w.Restart()
			case n < 6:
				w.Tick(rehearsal.BillWithin)
			case n < 8: // Simulate a crash by reloading the state from its stored records.
				restored, err := aggregate.Restore(newMemSnapshot(w.State, stored), 1)
				if err != nil {
					t.Fatal(err)
				}
				w.State = restored
			case n < 160:
				w.Do(w.Billing())
			default:
				w.Step()
			}
			keys.checkEntries(t, w.Entries[known:])
			if len(w.Entries) > known {
				storeRecords(w.State, w.Touched, stored)
			}
			if w.Pick(16) == 0 {
				w.State = w.State.Branch()
				w.State.Evict(newMemSnapshot(w.State, stored), 0)
			}
		}
		checkAuditAndDigest(t, w.World)
	})
	for _, situation := range []string{"refused", "approved", "after within", "ended by a contradiction", "released by an operator", "reserved"} {
		if seen[situation] == 0 {
			t.Errorf("the runs never reached %q: %v", situation, seen)
		}
	}
}
