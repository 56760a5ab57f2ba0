package projector

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

const (
	largePayloadBytes = 40_000
	largeEffects      = 1200
)

// newLargeBacklog returns a ledger that admits effects with large payloads, and then sends them. They
// are too few for any limit that only counts records. It also returns the number of entries before the
// first send.
func newLargeBacklog(t *testing.T) (w *simulatedLedger, ids []events.EffectID, admitted int) {
	w = newSimulatedLedger(t)
	text := strings.Replace(fmt.Sprintf(contractTemplate, "charge"), "properties: {", "properties: {text: {type: string}, ", 1)
	contract, err := operation.Compile("charge", []byte(strings.Replace(text, "version: 1", "version: 2", 1)))
	if err != nil {
		t.Fatal(err)
	}
	w.mustExecute(aggregate.RegisterOperation{Contract: contract})
	raw := events.Raw(`{"account":"a1","amount":5,"text":"` + strings.Repeat("x", largePayloadBytes) + `"}`)
	payload, err := operation.ParsePayload(raw)
	if err != nil {
		t.Fatal(err)
	}
	for range largeEffects {
		c := w.newPrepareCommand(producer, "charge", "root", "r1", true).(aggregate.Prepare)
		c.Request.Payload, c.Payload = raw, payload
		c.RequestSHA256 = c.Request.Digest()
		ids = append(ids, w.mustExecute(c)[0].EffectID)
	}
	admitted = len(w.entries)
	for _, id := range ids {
		w.mustExecute(w.newClaimCommand(id))
		w.mustExecute(w.newReportCommand(id, events.OutcomeSucceeded))
	}
	return w, ids, admitted
}

func countInMemory(s *aggregate.State, ids []events.EffectID) (n int) {
	for _, id := range ids {
		if s.InMemory(id) {
			n++
		}
	}
	return n
}

// Every reader of a log keeps a bounded number of bytes in memory, whatever the size of the payloads.
func TestLargeEffectsLeaveMemory(t *testing.T) {
	w, ids, admitted := newLargeBacklog(t)
	const resident = aggregate.Resident / 16
	wantBounded := func(t *testing.T, s *aggregate.State, most int) {
		t.Helper()
		if got := countInMemory(s, ids); got > most {
			t.Fatalf("%d effects are in memory at entry %d, want at most %d", got, s.Seq(), most)
		}
	}
	for name, isCatchingUp := range map[string]bool{"following": false, "catching up": true} {
		t.Run(name, func(t *testing.T) {
			p := newTestProjection(t)
			p.catchingUp.Store(isCatchingUp)
			p.opts.Resident = resident
			// Each call has more than fits in memory. In the second, the entries are small.
			for _, entries := range [][]events.Stored{w.entries[:admitted], w.entries[admitted:]} {
				mustApply(t, p, entries...)
				wantBounded(t, p.State(), largeEffects/2)
			}
			if got, want := p.State().Digest(), w.state.Digest(); got != want {
				t.Errorf("digest = %s, want %s", got, want)
			}
		})
	}
	for name, entries := range map[string][]events.Stored{"starting with a backlog": w.entries[:admitted], "starting": w.entries} {
		t.Run(name, func(t *testing.T) {
			files := vfs.NewMem()
			p := mustOpen(t, "p", files)
			mustApply(t, p, entries...)
			mustClose(t, p)
			p = mustOpen(t, "p", files)
			defer mustClose(t, p)
			wantBounded(t, p.State(), 0)
		})
	}
	t.Run("auditing", func(t *testing.T) {
		t.Setenv("TMPDIR", t.TempDir())
		a, scratch := audit.New(), &countingScratch{Scratch: NewScratch(newTempDirectory)}
		defer scratch.Close()
		a.Keep(scratch, aggregate.Resident)
		scratch.LimitRecords(2 * largeEffects)
		for _, e := range w.entries[:admitted] {
			a.Entry(e)
		}
		if err := a.Unread(); err != nil {
			t.Fatal(err)
		}
		wantBounded(t, a.State(), 3*largeEffects/4)
		if scratch.puts < largeEffects/2 {
			t.Errorf("the audit has stored %d of its own records, want at least %d", scratch.puts, largeEffects/2)
		}
	})
}

// A countingScratch counts the records of effects that an audit stores.
type countingScratch struct {
	*Scratch
	puts int
}

func (s *countingScratch) Put(key string, value []byte) error {
	if strings.HasPrefix(key, "effect ") {
		s.puts++
	}
	return s.Scratch.Put(key, value)
}
