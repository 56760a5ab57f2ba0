package sealed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// newPresentFixture returns a fixture whose ledger time is ten minutes ahead of the server's clock, so that
// no payload looks restored.
func newPresentFixture(t *testing.T, c Config) *fixture {
	f := newFixture(t, c)
	f.At, f.task = events.InstantOf(time.Now().Add(10*time.Minute)), "present"
	task := f.OpenTask(rehearsal.Operator, f.task, "", events.Amounts{"effects": 1000, "usd_cents": 1000}, rehearsal.Producer)
	task.ExpiresAt = f.At.Add(time.Hour)
	f.mustDo(task)
	return f
}

func (f *fixture) mustDo(c aggregate.Command) {
	f.t.Helper()
	if d := f.Do(c); d.Refusal != nil {
		f.t.Fatal(d.Refusal)
	}
}

func (f *fixture) revoke(e *aggregate.Effect) {
	f.t.Helper()
	f.mustDo(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: e.ID})
}

func (f *fixture) readState(context.Context) (*aggregate.State, events.Instant, error) {
	return f.State, f.At, nil
}

// wantTidy runs one pass, and checks how many payloads it removes and how many requests it makes at most.
func (f *fixture) wantTidy(when string, keep time.Duration, want int, maxRequests uint64) {
	f.t.Helper()
	before, recorded, closed := f.js.Conn().Stats().OutMsgs, f.expiry.recorded, f.tidied.closedThrough
	gone, err := f.Tidy(f.t.Context(), keep, f.readState)
	if f.expiry.recorded != recorded {
		maxRequests += 4 // for the record of the expiry, and its stream
	}
	if f.tidied.closedThrough > closed {
		maxRequests += 2 * (maxBlockBytes/fillerBytes + 1) // to store and delete the fillers
	}
	if requests := f.js.Conn().Stats().OutMsgs - before; err != nil || gone != want || requests > maxRequests {
		f.t.Fatalf("%s: removed %d payloads with %d requests (%v), want %d with at most %d", when, gone, requests, err, want, maxRequests)
	}
}

func (f *fixture) restart() {
	f.Store = New(f.js, f.config, f.load, f.log)
	f.Off(f.t.Context()) // looks up the stream
}

// isOnDisk reports whether one of the server's files contains the bytes.
func (f *fixture) isOnDisk(ciphertext []byte) (found bool) {
	f.t.Helper()
	err := filepath.WalkDir(f.storeDir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		found = found || bytes.Contains(text, ciphertext)
		return err
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return found
}

func TestTidyReadsOnlyWhatHasChanged(t *testing.T) {
	t.Parallel()
	const keep, stored, idle = 15 * time.Minute, 40, 3
	f := newPresentFixture(t, Config{})
	var open []*aggregate.Effect
	for i := range stored {
		open = append(open, f.submitLetter(fmt.Sprint(i)))
	}
	f.restart()
	f.tidyBatch = 10
	for range stored / 10 {
		f.wantTidy("after a restart", keep, 0, 10+idle)
	}
	f.wantTidy("without changes", keep, 0, idle)

	f.At = f.At.Add(keep)
	f.wantTidy("as the open effects outlast payload_keep", keep, 0, stored+idle)
	f.wantTidy("while they stay open", keep, 0, idle)
	f.revoke(open[7])
	f.wantTidy("as one ends", keep, 0, idle)
	f.At = f.At.Add(keep + time.Second)
	f.wantTidy("as its payload expires", keep, 1, idle+2)

	f.revoke(open[3])
	f.At = f.At.Add(keep + time.Second)
	f.restart()
	f.wantTidy("after another restart", keep, 1, 3*stored)
	for i, e := range open {
		if want := i != 3 && i != 7; f.canOpen(e) != want {
			t.Errorf("payload %d exists = %v, want %v", i, !want, want)
		}
	}
}

// The sweep has already passed the payload when its effect is collected.
func TestTidyRemovesPayloadOfCollectedEffect(t *testing.T) {
	t.Parallel()
	const keep = 1000 * time.Hour
	f := newPresentFixture(t, Config{})
	f.revoke(f.submitLetter("ended"))
	f.At = f.At.Add(100 * time.Hour)
	f.wantTidy("before the collection", keep, 0, 10)
	f.mustDo(aggregate.Collect{Limit: 1})
	f.wantTidy("after the collection", keep, 1, 10)
}

// A restore stores payloads again, so their stamps are later than the ends of their effects.
func TestTidyRemovesRestoredPayloadOnTime(t *testing.T) {
	t.Parallel()
	const keep = 24 * time.Hour
	f := newFixture(t, Config{})
	f.revoke(f.submitLetter("ended"))
	for range 2 {
		f.wantTidy("before the expiry", keep, 0, 10)
	}
	f.At = f.At.Add(keep + time.Second)
	f.wantTidy("after the expiry", keep, 1, 10)
}

// The cursors of a stream that has been replaced would skip the new stream's payloads.
func TestTidyStartsOverInReplacedStream(t *testing.T) {
	t.Parallel()
	f := newPresentFixture(t, Config{})
	for _, step := range []string{"before", "after"} {
		f.revoke(f.submitLetter(step))
		f.wantTidy(step, 0, 1, 10)
		key, _ := f.load()
		if err := f.js.DeleteStream(t.Context(), wire.PayloadStream); err != nil {
			t.Fatal(err)
		}
		if err := Create(t.Context(), f.js, f.config, key); err != nil {
			t.Fatal(err)
		}
	}
}

// recordedDrops is a [blockStore] that deletes nothing.
type recordedDrops struct{ ranges [][2]uint64 }

func (*recordedDrops) BoundCaches() {}

func (*recordedDrops) EraseDeleted(string, string) (bool, error) { return false, nil }

func (*recordedDrops) OpenBlock(string) (uint64, error) { return 1, nil }

func (*recordedDrops) CompactBlocks(string) error { return nil }

func (r *recordedDrops) DropOldestBlocks(_ string, first, last uint64) (uint64, error) {
	r.ranges = append(r.ranges, [2]uint64{first, last})
	return 0, nil
}

// Invariant S5. The third payload is needed by its effect, or by a request that is being repeated.
func TestTidyDropsNoBlockWithNeededPayload(t *testing.T) {
	t.Parallel()
	for _, isRepeated := range []bool{false, true} {
		drops := &recordedDrops{}
		f := newPresentFixture(t, Config{Embedded: drops})
		for _, step := range []string{"1", "2", "3", "4"} {
			if e := f.submitLetter(step); step != "3" || isRepeated {
				f.revoke(e)
			}
		}
		if isRepeated {
			f.repeatRequest("3", "hush")
		}
		f.wantTidy("the pass", 0, 3, 20)
		if got := fmt.Sprint(drops.ranges); got != "[[1 2]]" {
			t.Errorf("repeated = %v: ranges to drop = %s, want [[1 2]]", isRepeated, got)
		}
	}
}

func TestOnlyExpiredPayloadStaysUntilItsBlockIsClosed(t *testing.T) {
	t.Parallel()
	for _, overwrite := range []bool{false, true} {
		f := newPresentFixture(t, Config{Overwrite: overwrite, ResponseKeep: time.Second})
		expired, shredded := f.submitLetter("expired"), f.submitLetter("shredded")
		open := f.submitLetter("open") // keeps the block's file
		call := newUnprotectedEffect("call")
		call.Prepared.Binding.Adapter.Kind = operation.KindCaller
		f.storeResponse(call, false, events.OutcomeUnknown, "boom")
		f.readStoredResponse(call)
		exception, err := f.responses.getLastMessage(t.Context(), responseSubject(call.Tenant, call.ID))
		if err != nil {
			t.Fatal(err)
		}
		ciphertexts := map[string][]byte{"expired exception": exception.Data}
		for name, e := range map[string]*aggregate.Effect{"expired payload": expired, "shredded payload": shredded} {
			p, err := f.unseal(t.Context(), e)
			if err != nil {
				t.Fatal(err)
			}
			ciphertexts[name] = p.ciphertext
			f.revoke(e)
		}

		if found, err := f.Shred(t.Context(), shredded, "main/operator", ""); !found || err != nil {
			t.Fatalf("Shred = %v, %v, want true", found, err)
		}
		f.wantTidy("the pass", 0, 1, 20)
		if err := f.responses.Tidy(t.Context(), f.readState); err != nil {
			t.Fatal(err)
		}
		for name, ciphertext := range ciphertexts {
			if got, want := f.isOnDisk(ciphertext), !overwrite && name == "expired payload"; got != want {
				t.Errorf("Overwrite = %v: the %s is on disk = %v, want %v", overwrite, name, got, want)
			}
		}
		if found, err := f.Shred(t.Context(), expired, "main/operator", ""); found || !errors.Is(err, ErrAlreadyDeleted) {
			t.Errorf("Shred of an expired payload = %v, %v, want false and %v", found, err, ErrAlreadyDeleted)
		}
		f.At = f.At.Add(minBlockSpan)
		f.wantTidy("as the block is closed", 0, 0, 10)
		if f.isOnDisk(ciphertexts["expired payload"]) || !f.canOpen(open) || f.Usage(t.Context()).Count != 1 {
			t.Errorf("Overwrite = %v: want only the open effect's payload in the stream and on the disk", overwrite)
		}
	}
}

func TestTidyOfResponsesReadsEachMarkerOnce(t *testing.T) {
	t.Parallel()
	f := newPresentFixture(t, Config{ResponseKeep: time.Hour})
	for i := range 10 {
		call := newUnprotectedEffect(fmt.Sprint("call-", i))
		call.Prepared.Binding.Adapter.Kind = operation.KindCaller
		f.storeResponse(call, false, events.OutcomeUnknown, "boom")
		f.readStoredResponse(call)
	}
	for _, want := range []uint64{12, 2} {
		before := f.js.Conn().Stats().OutMsgs
		err := f.responses.Tidy(t.Context(), f.readState)
		if got := f.js.Conn().Stats().OutMsgs - before; err != nil || got > want {
			t.Errorf("requests = %d (%v), want at most %d", got, err, want)
		}
	}
}

// A payload that a batch omitted could be dropped with its block (invariant S5).
func TestBatchHasEveryPayloadDespiteGaps(t *testing.T) {
	t.Parallel()
	f := newPresentFixture(t, Config{})
	var want, got []uint64
	for seq := uint64(1); seq <= 30; seq++ {
		e := f.submitLetter(fmt.Sprint(seq))
		if seq != 2 && seq != 9 && seq != 10 && seq != 20 && seq != 30 {
			want = append(want, seq)
		} else if _, err := f.Shred(t.Context(), e, "main/operator", ""); err != nil {
			t.Fatal(err)
		}
	}
	batch, err := (&tidyPass{store: f.Store}).readBatch(t.Context(), 1, 100, aggregate.Never)
	for _, p := range batch {
		got = append(got, p.seq)
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("batch = %v, %v, want %v", got, err, want)
	}
}

// The request comes and goes after the scan has read the state, which therefore does not have its effect.
func TestTidyKeepsPayloadThatWasHeldSinceItReadTheState(t *testing.T) {
	t.Parallel()
	drops := &recordedDrops{}
	f := newPresentFixture(t, Config{Embedded: drops})
	e := f.submitLetter("ended")
	f.revoke(e)
	gone, err := f.Tidy(t.Context(), 0, func(ctx context.Context) (*aggregate.State, events.Instant, error) {
		f.Hold(e.Prepared.PayloadRef)()
		return f.readState(ctx)
	})
	if gone != 0 || err != nil || len(drops.ranges) > 0 || len(f.holds.count) > 0 {
		t.Errorf("removed %d (%v), dropped %v, still held %v; want none of each", gone, err, drops.ranges, f.holds.count)
	}
	f.wantTidy("the next pass", 0, 1, 10)
}

// A request must not find a payload that is about to vanish, and others must not wait for the disk.
func TestHoldWaitsOnlyForRemovalOfItsPayload(t *testing.T) {
	t.Parallel()
	var s Store
	s.holds.startExamining([]storedPayload{{ref: "expired"}})
	held := make(chan struct{})
	_, _ = s.holds.remove("expired", func() error {
		s.Hold("new")()
		go func() { s.Hold("expired"); close(held) }()
		select {
		case <-held:
			t.Error("Hold returned during the removal, want it to wait")
		case <-time.After(50 * time.Millisecond):
		}
		return nil
	})
	<-held
}

func TestSweepLeavesPayloadThatExpiresDuringThePass(t *testing.T) {
	t.Parallel()
	const keep = time.Hour
	f := newPresentFixture(t, Config{})
	f.revoke(f.submitLetter("ended"))
	gone, err := f.Tidy(t.Context(), keep, func(ctx context.Context) (*aggregate.State, events.Instant, error) {
		defer func() { f.At = f.At.Add(2 * keep) }()
		return f.readState(ctx)
	})
	if gone != 0 || err != nil {
		t.Fatalf("removed %d payloads (%v), want none", gone, err)
	}
	f.wantTidy("the next pass", keep, 1, 10)
}
