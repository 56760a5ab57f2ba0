package aggregate_test

import (
	"bytes"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A command to claim an effect, abandon it or report its result is refused unless it identifies the
// exact intent that was admitted (specification section 3).
func TestCommandsRequireAdmittedIntent(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	unknown := func(c aggregate.Command) {
		t.Helper()
		d := w.Do(c)
		if wantRefusal(t, d, wire.UnknownEffect); len(d.Events) > 0 || d.Claimed {
			t.Errorf("%T left events", c)
		}
	}
	claim, abandon := w.Claim(id), w.Abandon(id)
	claim.IntentSHA256, abandon.IntentSHA256 = events.ZeroDigest, ""
	unknown(claim)
	unknown(abandon)
	mustSucceed(t, w.Do(w.Claim(id)))
	report := w.Report(id, events.OutcomeSucceeded, nil)
	report.IntentSHA256 = events.ZeroDigest
	unknown(report)
	mustSucceed(t, w.Do(w.Report(id, events.OutcomeSucceeded, nil)))
}

// If a result had to be spooled, the effect records that fact even when the result is inconclusive
// (specification section 8).
func TestInconclusiveSpooledResultMarksEffect(t *testing.T) {
	for _, spooled := range []bool{true, false} {
		w := rehearsal.New()
		id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
		mustSucceed(t, w.Do(w.Claim(id)))
		report := w.Report(id, events.OutcomeUnknown, nil)
		report.AuditIncomplete = spooled
		mustSucceed(t, w.Do(report))
		e := w.State.Effect(id)
		if v := w.State.View(e, w.At); e.State != wire.StateUnknown || e.Unknown.AuditIncomplete != spooled || v.AuditIncomplete != spooled {
			t.Errorf("spooled %v: %+v", spooled, e.Unknown)
		}
	}
}

// However large a reported result is, its evidence is trimmed to fit in a record and its outcome is
// preserved (specification sections 13, 14).
func TestEvidenceIsBounded(t *testing.T) {
	for _, outcome := range []events.Outcome{events.OutcomeSucceeded, events.OutcomeUnknown} {
		w := rehearsal.New()
		id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
		mustSucceed(t, w.Do(w.Claim(id)))
		report := w.Report(id, outcome, nil)
		large := strings.Repeat("ä", 1<<20)
		report.Result.Evidence.Detail, report.Result.Evidence.Reference, report.Result.ProviderRef = large, large, large
		report.Result.Evidence.Named = events.CanonicalOf(large)
		d := mustSucceed(t, w.Do(report))
		for _, record := range d.Encoded {
			if limit := w.State.Head().Limits.RecordBytes; limit == 0 || int64(len(record)) > limit {
				t.Errorf("%q: a record of %d bytes, the limit is %d", outcome, len(record), limit)
			}
			if bytes.Contains(record, []byte("\ufffd")) {
				t.Error("a string was truncated inside a character")
			}
		}
		if e := w.State.Effect(id); outcome == events.OutcomeSucceeded && (e.Settled == nil || e.Settled.Outcome != outcome || e.Settled.ProviderRef != "") {
			t.Errorf("%+v", e.Settled)
		}
	}
}

// [aggregate.Follows] accepts an entry only if it is the next entry of the same log.
func TestFollowsAcceptsOnlyNextEntry(t *testing.T) {
	w := rehearsal.New()
	before := w.State
	mustSucceed(t, w.Do(submitCharge("1")))
	next := w.Entries[len(w.Entries)-1]
	if err := aggregate.Follows(before, &next); err != nil {
		t.Fatal(err)
	}
	for what, change := range map[string]func(*events.Stored){
		"a gap":          func(e *events.Stored) { e.Seq++ },
		"a repeat":       func(e *events.Stored) { e.Seq-- },
		"another chain":  func(e *events.Stored) { e.Prev = events.ZeroDigest },
		"another ledger": func(e *events.Stored) { e.LedgerID = "01K0000000000000000000ELSE" },
	} {
		e := next
		if change(&e); aggregate.Follows(before, &e) == nil {
			t.Errorf("Follows accepted %s", what)
		}
	}
	first := w.Entries[0]
	if err := aggregate.Follows(aggregate.New(), &first); err != nil {
		t.Errorf("the first entry: %v", err)
	}
}

// A producer that becomes an operator cannot reconcile, settle or acknowledge its own effect
// (specification section 9).
func TestOperatorCannotActOnOwnEffect(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	mustSucceed(t, w.Do(w.Claim(id)))
	mustSucceed(t, w.Do(w.Report(id, events.OutcomeUnknown, nil)))
	users := rehearsal.Users()
	for i := range users {
		if users[i].Principal == rehearsal.Producer.Principal && users[i].Tenant == rehearsal.Producer.Tenant {
			users[i].Role = events.RoleOperator
		}
	}
	mustSucceed(t, w.Do(aggregate.ChangeAccess{Users: users}))
	wantRefusal(t, w.Do(w.Start(rehearsal.Producer, id, "")), wire.Forbidden)
	wantRefusal(t, w.Do(w.Settle(rehearsal.Producer, id, events.OutcomeSucceeded)), wire.Forbidden)
	wantRefusal(t, w.Do(aggregate.Acknowledge{Caller: rehearsal.Producer, EffectID: id}), wire.Forbidden)
	mustSucceed(t, w.Do(w.Start(rehearsal.Operator, id, "")))
}

// A producer that becomes an approver cannot approve or deny its own effect (specification section
// 11).
func TestApproverCannotApproveOwnEffect(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(rehearsal.Prepare(rehearsal.Producer, "wire", plainPayload, "run", "1"))).EffectID
	users := rehearsal.Users()
	for i := range users {
		if users[i].Principal == rehearsal.Producer.Principal && users[i].Tenant == rehearsal.Producer.Tenant {
			users[i].Role = events.RoleApprover
		}
	}
	mustSucceed(t, w.Do(aggregate.ChangeAccess{Users: users}))
	wantRefusal(t, w.Do(w.Approve(rehearsal.Producer, id)), wire.SelfApproval)
	wantRefusal(t, w.Do(w.Deny(rehearsal.Producer, id)), wire.SelfApproval)
}

// A claim or attempt is orphaned only after a later incarnation of its node has opened the ledger.
func TestOrphansRequireLaterIncarnation(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	nothing := func() {
		t.Helper()
		if d := mustSucceed(t, w.Do(aggregate.Orphaned{EffectID: id})); len(d.Events) > 0 || len(w.State.Orphans()) > 0 {
			t.Fatalf("%+v", d)
		}
	}
	mustSucceed(t, w.Do(w.Claim(id)))
	nothing()
	mustSucceed(t, w.Do(w.Report(id, events.OutcomeUnknown, nil)))
	nothing()
	mustSucceed(t, w.Do(w.Start(rehearsal.Operator, id, "")))
	nothing()
	mustSucceed(t, w.Restart())
	if o := w.State.Orphans(); len(o) != 1 || o[0] != id {
		t.Fatal(o)
	}
	if d := mustSucceed(t, w.Do(aggregate.Orphaned{EffectID: id})); len(d.Events) != 1 {
		t.Fatalf("%+v", d)
	}
}

// A record is not collected while the service may still retain the effect's idempotency key
// (specification section 14).
func TestCollectWaitsForKeyRetention(t *testing.T) {
	w := rehearsal.New()
	w.Tick(time.Hour)
	id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	mustSucceed(t, w.Do(w.Claim(id)))
	mustSucceed(t, w.Do(w.Report(id, events.OutcomeSucceeded, nil)))
	until := w.State.Effect(id).Claim.IdempotencyUntil
	if task := w.State.Task("main", "t"); until <= task.ExpiresAt {
		t.Fatal("the window ends before the task")
	}
	w.At = until - events.Instant(time.Second)
	if d := mustSucceed(t, w.Do(aggregate.Collect{Limit: 10})); len(d.Events) > 0 {
		t.Fatal("collected while the service still retains the key")
	}
	w.At = until
	if d := mustSucceed(t, w.Do(aggregate.Collect{Limit: 10})); len(d.Events) != 1 || w.State.Effect(id) != nil {
		t.Fatal("not collected after the retention window")
	}
}

// Collection deletes an effect's claim, so the state can no longer tell which claim was the last.
func TestLastClaimIsUnknownAfterCollection(t *testing.T) {
	w := rehearsal.New()
	first, second := mustSucceed(t, w.Do(submitCharge("1"))).EffectID, mustSucceed(t, w.Do(submitCharge("2"))).EffectID
	if last, isKnown := w.State.LastClaimed(); last != nil || !isKnown {
		t.Errorf("LastClaimed before any claim = %v, %t; want nil, true", last, isKnown)
	}
	for _, id := range []events.EffectID{second, first} {
		mustSucceed(t, w.Do(w.Claim(id)))
		mustSucceed(t, w.Do(w.Report(id, events.OutcomeSucceeded, nil)))
	}
	if last, isKnown := w.State.LastClaimed(); last == nil || last.ID != first || !isKnown {
		t.Errorf("LastClaimed = %v, %t; want %s, true", last, isKnown, first)
	}
	w.Tick(1000 * 24 * time.Hour)
	mustSucceed(t, w.Do(aggregate.Collect{Limit: 10}))
	if _, isKnown := w.State.LastClaimed(); isKnown {
		t.Error("the last claim is known although its effect has been collected")
	}
}

// When a policy change invalidates more effects than one sweep can handle, each sweep resumes where
// the previous one stopped, until all of those effects have been ended.
func TestRecheckResumesAcrossSweeps(t *testing.T) {
	w := rehearsal.New()
	for _, causal := range []string{"1", "2", "3", "4", "5"} {
		mustSucceed(t, w.Do(submitCharge(causal)))
	}
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: rehearsal.DenyAll}))
	var rounds int
	var next events.EffectID
	for rounds = 1; ; rounds++ {
		d := mustSucceed(t, w.Do(aggregate.Sweep{Limit: 2, Recheck: true, From: next}))
		if len(d.Events) > 2 {
			t.Fatalf("%d events", len(d.Events))
		}
		if next = d.Next; next == "" {
			break
		}
	}
	if rounds != 3 || w.State.Open() != 0 {
		t.Fatalf("%d rounds, %d effects are open", rounds, w.State.Open())
	}
}

// A sweep that rechecks open effects examines only a limited number of them, even if they are all
// still valid, so that it cannot block other commands.
func TestRecheckIsBounded(t *testing.T) {
	w := rehearsal.New()
	for i := range 40 {
		mustSucceed(t, w.Do(submitCharge(strconv.Itoa(i))))
	}
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: rehearsal.Policy + "\n// as before"}))
	rounds, next := 1, events.EffectID("")
	for ; ; rounds++ {
		if next = mustSucceed(t, w.Do(aggregate.Sweep{Limit: 1, Recheck: true, From: next})).Next; next == "" {
			break
		}
	}
	if rounds != 5 || w.State.Open() != 40 {
		t.Fatalf("%d rounds, %d effects are open", rounds, w.State.Open())
	}
}
