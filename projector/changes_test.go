package projector

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// readChanges returns one page without waiting for a change.
func readChanges(t fataler, q *Queries, c aggregate.Caller, after string, limit int) *wire.Changes {
	return mustCall[*wire.Changes](t, q, c, wire.EffectChanges, fmt.Sprintf(`{"after":%q,"limit":%d,"timeout_ms":1}`, after, limit))
}

func changedIDs(page *wire.Changes) (ids []events.EffectID) {
	for _, e := range page.Items {
		ids = append(ids, e.EffectID)
	}
	return ids
}

func wantChanges(t *testing.T, page *wire.Changes, incomplete bool, want ...events.EffectID) {
	t.Helper()
	if got := changedIDs(page); !slices.Equal(got, want) || page.Incomplete != incomplete {
		t.Fatalf("page = %v with incomplete %v, want %v with incomplete %v", got, page.Incomplete, want, incomplete)
	}
}

// A producer that stores its cursor sees every effect after its last event, although each page
// comes from either of two projections, which lag, restart and are rebuilt (invariant P12).
func TestFollowerMissesNoLastChange(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newSimulatedLedger(t)
		files := []vfs.FS{vfs.NewMem(), vfs.NewMem()}
		nodes := []*Projection{mustOpen(rt, "p", files[0]), mustOpen(rt, "p", files[1])}
		defer func() { mustClose(rt, nodes[0]); mustClose(rt, nodes[1]) }()
		cursor, reached := "", len(w.entries)
		seenAt := map[events.EffectID]events.Position{}
		follow := func(i, upTo, limit int) *wire.Changes {
			p := nodes[i]
			reached = max(reached, upTo, int(p.State().Seq()))
			p.recent.window = 8
			mustApply(rt, p, w.entries[p.State().Seq():reached]...)
			page := readChanges(rt, newTestQueries(p, w), producer, cursor, limit)
			hasCollected := false
			for _, e := range page.Items {
				if e.Principal != producer.Principal {
					rt.Fatalf("the page has an effect of %s, want only those of %s", e.Principal, producer.Principal)
				}
				live := p.State().Effect(e.EffectID)
				if seen, known := seenAt[e.EffectID]; known && live != nil && !seen.Less(live.Position) {
					rt.Fatalf("%s was returned again without a change", e.EffectID)
				}
				seenAt[e.EffectID], hasCollected = page.Position, hasCollected || live == nil
			}
			if page.Incomplete != hasCollected || len(page.Items) > limit {
				rt.Fatalf("%d items with incomplete %v, want at most %d with incomplete %v", len(page.Items), page.Incomplete, limit, hasCollected)
			}
			cursor = page.Cursor
			return page
		}
		for range rapid.IntRange(1, 12).Draw(rt, "rounds") {
			w.runRandomBatches(rt, rapid.IntRange(0, 12).Draw(rt, "batches"))
			i := rapid.IntRange(0, 1).Draw(rt, "node")
			if restart := rapid.IntRange(0, 4).Draw(rt, "restart"); restart < 2 {
				mustClose(rt, nodes[i])
				if restart == 0 {
					files[i] = vfs.NewMem()
				}
				nodes[i] = mustOpen(rt, "p", files[i])
			}
			follow(i, rapid.IntRange(0, len(w.entries)).Draw(rt, "position"), rapid.IntRange(1, 4).Draw(rt, "limit"))
		}
		for pages := 0; len(follow(pages%2, len(w.entries), 3).Items) > 0; pages++ {
			if pages > 4*len(w.entries) {
				rt.Fatalf("no empty page after %d pages", pages)
			}
		}
		own := map[events.EffectID]bool{}
		for _, entry := range w.entries {
			for i, ev := range entry.Events {
				if d, ok := ev.Data.(events.Prepared); ok {
					own[ev.EffectID] = d.Context.Principal == producer.Principal
				}
				if at := (events.Position{Seq: entry.Seq, Index: i}); own[ev.EffectID] && seenAt[ev.EffectID].Less(at) {
					rt.Fatalf("%s was last returned at %v, want it after its %s event at %v", ev.EffectID, seenAt[ev.EffectID], ev.Type, at)
				}
			}
		}
	})
}

func TestChangesIncludeLateEvidenceAndCollectedEffects(t *testing.T) {
	w := newSimulatedLedger(t)
	first, second := w.createSettledEffect(), w.createAdmittedEffect()
	w.mustExecute(w.newClaimCommand(second))
	w.mustExecute(w.newReportCommand(second, events.OutcomeNoEffect))
	p, q := newPopulatedProjection(t, w)
	follow := func(after string) *wire.Changes {
		mustApply(t, p, w.entries[p.State().Seq():]...)
		return readChanges(t, q, producer, after, 1000)
	}
	page := follow("")
	wantChanges(t, page, false, first, second)
	wantChanges(t, readChanges(t, q, foreignProducer, "", 10), false)

	w.mustExecute(w.newReportCommand(second, events.OutcomeSucceeded))
	page = follow(page.Cursor)
	if wantChanges(t, page, false, second); len(page.Items[0].Contradicted) != 1 {
		t.Fatalf("%d contradictions, want 1", len(page.Items[0].Contradicted))
	}

	step := w.state.Effect(first).Prepared.Context
	w.at = w.at.Add(200 * time.Hour)
	w.mustExecute(aggregate.Collect{Limit: 10})
	page = follow(page.Cursor)
	wantChanges(t, page, false) // the producer has already seen the collected effect
	wantChanges(t, follow(""), true, first, second)

	w.mustExecute(aggregate.ReportUnapplied{Tenant: "main", RunID: step.RunID, CausalID: step.CausalID, Operation: "charge", Fingerprint: events.ZeroDigest})
	page = follow(page.Cursor)
	if wantChanges(t, page, true, first); page.Items[0].Unapplied == nil {
		t.Fatal("the collected effect has no warning, want one")
	}
	if got, want := mustDigest(t, p), computeRebuiltDigest(t, w, p.State().Seq()); got != want {
		t.Errorf("digest = %s, want that of a rebuild, %s", got, want)
	}

	// The next user of the name inherits neither live nor collected effects.
	users := []events.User{{Tenant: "main", Principal: producer.Principal, PublicKey: "Unext", Role: events.RoleProducer}}
	w.mustExecute(aggregate.ChangeAccess{Users: users})
	wantChanges(t, follow(""), false)
	wantChanges(t, follow(page.Cursor), true)
}

func TestMalformedOrForeignCursorIsRefused(t *testing.T) {
	w := newSimulatedLedger(t)
	w.createSettledEffect()
	_, q := newPopulatedProjection(t, w)
	own := readChanges(t, q, producer, "", 1).Cursor
	bad := []string{"c", "0", "1.0", "\u00e4", own + "A", own + "\n", strings.Repeat("_", 5000), "c" + strings.Repeat("_", 40),
		readChanges(t, q, otherProducer, "", 1).Cursor, readChanges(t, q, foreignProducer, "", 1).Cursor,
		changeCursor{seq: 1}.encode("01OTHER", producer), changeCursor{seq: 1, through: events.Position{Seq: 2}}.encode("01LEDGER", producer)}
	for i := 1; i < len(own); i++ {
		bad = append(bad, own[:i], own[:i-1]+string(own[i-1]^1)+own[i:])
	}
	var want *wire.Error
	for _, cursor := range bad {
		got := mustRefuse(t, q, producer, wire.EffectChanges, string(events.CanonicalOf(wire.ChangesRequest{After: cursor})))
		if want == nil {
			want = wire.FieldError(wire.InvalidRequest, "after", got.Message)
		}
		if *got != *want {
			t.Errorf("cursor %.40q: %v, want %v", cursor, got, want)
		}
	}
	for _, c := range []aggregate.Caller{operator, auditor, unknownCaller} {
		if got := mustRefuse(t, q, c, wire.EffectChanges, "{}"); got.Code != wire.Forbidden {
			t.Errorf("%s: %v, want forbidden", c.Principal, got)
		}
	}
}

// A node that is behind a cursor waits or refuses. Only a log that has lost the cursor's entry, or
// has recorded a gap, makes a page incomplete.
func TestCursorAheadOfNodeOrLog(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		w, restored := newSimulatedLedger(t), newSimulatedLedger(t)
		kept := w.createSettledEffect()
		restored.createSettledEffect()
		behind, behindQueries := newPopulatedProjection(t, w)
		early := readChanges(t, behindQueries, producer, "", 10).Cursor
		w.createSettledEffect()
		_, q := newPopulatedProjection(t, w)
		late := readChanges(t, q, producer, early, 10).Cursor

		if got := mustRefuse(t, behindQueries, producer, wire.EffectChanges, fmt.Sprintf(`{"after":%q}`, late)); got.Code != wire.LedgerUnavailable {
			t.Errorf("behind the cursor: %v, want ledger_unavailable", got)
		}
		if got := mustRefuse(t, NewQueries(behind, w.log, fakeNode(w.state.Seq())), producer, wire.EffectChanges, fmt.Sprintf(`{"after":%q}`, early)); got.Code != wire.LedgerUnavailable {
			t.Errorf("behind an acknowledged entry: %v, want ledger_unavailable", got)
		}
		time.AfterFunc(time.Second, func() { _ = behind.ApplyMany(context.Background(), w.entries[behind.State().Seq():]) })
		wantChanges(t, readChanges(t, behindQueries, producer, late, 10), false)

		p, q := newPopulatedProjection(t, restored)
		wantChanges(t, readChanges(t, q, producer, early, 10), false)
		wantChanges(t, readChanges(t, q, producer, late, 10), true, kept) // the log is shorter

		restored.at = restored.at.Add(time.Second)
		second, third := restored.createSettledEffect(), restored.createSettledEffect()
		mustApply(t, p, restored.entries[p.State().Seq():]...)
		page := readChanges(t, q, producer, late, 2) // the log has grown past the cursor
		wantChanges(t, page, true, kept, second)
		page = readChanges(t, q, producer, page.Cursor, 2)
		wantChanges(t, page, false, third)

		restored.mustExecute(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: "n1", Place: "restored"}, HistoryMissing: true, Since: restored.at})
		mustApply(t, p, restored.entries[p.State().Seq():]...)
		page = readChanges(t, q, producer, page.Cursor, 2)
		wantChanges(t, page, true)
		wantChanges(t, readChanges(t, q, producer, page.Cursor, 2), false)
	})
}

func TestChangesWaitForOwnEffectsOnly(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		w := newSimulatedLedger(t)
		p, q := newPopulatedProjection(t, w)
		began := time.Now()
		page := mustCall[*wire.Changes](t, q, producer, wire.EffectChanges, `{"timeout_ms":3000}`)
		if wantChanges(t, page, false); time.Since(began) != 3*time.Second {
			t.Errorf("waited %v, want 3s", time.Since(began))
		}
		replies := make(chan any, 1)
		go func() {
			reply, _ := call(q, producer, wire.EffectChanges, fmt.Sprintf(`{"after":%q,"timeout_ms":60000}`, page.Cursor))
			replies <- reply
		}()
		woken, leave := p.recent.watch(producer)
		defer leave()
		synctest.Wait()
		w.mustExecute(w.newPrepareCommand(otherProducer, "charge", "root", "theirs", true))
		mustApply(t, p, w.entries[p.State().Seq():]...)
		if synctest.Wait(); len(woken) > 0 || len(replies) > 0 {
			t.Fatal("another producer's change woke the wait")
		}
		began = time.Now()
		id := w.createSettledEffect()
		mustApply(t, p, w.entries[p.State().Seq():]...)
		if wantChanges(t, (<-replies).(*wire.Changes), false, id); time.Since(began) > changeDelay {
			t.Errorf("the change was returned after %v, want at most %v", time.Since(began), changeDelay)
		}
		if p.stored.Seq() != 0 {
			t.Errorf("following stored the backlog up to entry %d, want no write", p.stored.Seq())
		}
	})
}

func TestChangeWaitsAreBounded(t *testing.T) {
	w := newSimulatedLedger(t)
	id := w.createSettledEffect()
	p, q := newPopulatedProjection(t, w)
	for range maxChangeWaits - reservedChangeWaits {
		p.recent.watch(producer)
	}
	page := readChanges(t, q, producer, "", 10)
	wantChanges(t, page, false, id) // a request that need not wait is served
	if got := mustRefuse(t, q, producer, wire.EffectChanges, fmt.Sprintf(`{"after":%q,"timeout_ms":60000}`, page.Cursor)); got.Code != wire.QuotaExceeded {
		t.Errorf("one wait too many: %v, want quota_exceeded", got)
	}
	for i := range reservedChangeWaits + 1 {
		if woken, _ := p.recent.watch(aggregate.Caller{Tenant: "main", Principal: events.Principal(fmt.Sprint(i))}); (woken != nil) != (i < reservedChangeWaits) {
			t.Fatalf("the first wait of producer %d was allowed: %v, want %d to be allowed", i, woken != nil, reservedChangeWaits)
		}
	}
}

func TestChangesPageIsBoundedInBytes(t *testing.T) {
	w := newSimulatedLedger(t)
	commands := make([]aggregate.Command, 100)
	for range 4 {
		for i := range commands {
			commands[i] = w.newPrepareCommand(producer, "charge", "root", "r1", true)
		}
		w.mustExecute(commands...)
	}
	_, q := newPopulatedProjection(t, w)
	page := readChanges(t, q, producer, "", 100_000)
	if n, size := len(page.Items), len(events.CanonicalOf(page)); n == 0 || n == 400 || size > maxPageBytes {
		t.Errorf("%d effects in %d bytes, want fewer than all in at most %d", n, size, maxPageBytes)
	}
}
