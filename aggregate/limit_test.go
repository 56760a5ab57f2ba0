package aggregate_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// prepareNote returns a command that prepares a "note" effect whose payload has an unexposed text
// field of the given size in bytes.
func prepareNote(causal string, size int) aggregate.Prepare {
	return rehearsal.Prepare(rehearsal.Producer, "note", `{"text":"`+strings.Repeat("x", size)+`"}`, "run", events.CausalID(causal))
}

// reloadWithModifiedRecords returns a new [rehearsal.World] whose state is loaded from w's records.
// Each record is passed through the `change` callback, which can modify it before loading it.
func reloadWithModifiedRecords(t *testing.T, w *rehearsal.World, change func(aggregate.Key, []byte, func(aggregate.Key, []byte))) *rehearsal.World {
	t.Helper()
	s := aggregate.New()
	w.State.EachRecord(func(k aggregate.Key, b []byte) {
		change(k, b, func(k aggregate.Key, b []byte) {
			if err := s.Load(k, b); err != nil {
				t.Fatal(err)
			}
		})
	})
	return &rehearsal.World{State: s, At: w.At, Life: w.Life}
}

// A record, including its envelope, may be exactly as large as the limit but no larger
// (specification section 14).
func TestRecordSizeLimitIsExact(t *testing.T) {
	w := rehearsal.New()
	w.At++ // so that every timestamp has the same number of digits
	small := mustSucceed(t, w.Do(prepareNote("1", 0))).Encoded[0]
	fits := int(rehearsal.Limits.RecordBytes) - len(small)
	if n := len(mustSucceed(t, w.Do(prepareNote("2", fits))).Encoded[0]); n != 64<<10 {
		t.Fatalf("a record of %d bytes", n)
	}
	wantRefusal(t, w.Do(prepareNote("3", fits+1)), wire.RecordTooLarge)
}

// The record count may reach the limit of 10,000 but not exceed it.
func TestRecordCountLimitIsExact(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(prepareNote("1", 0))).EffectID
	w = reloadWithModifiedRecords(t, w, func(k aggregate.Key, b []byte, load func(aggregate.Key, []byte)) {
		load(k, b)
		if k.Kind == aggregate.KindTotal {
			load(aggregate.Key{Kind: k.Kind, ID: "main\x00other\x00note"}, []byte(`{"tenant":"main","principal":"other","operation":"note","prepared":9998,"bytes":0}`))
		}
		if k.Kind != aggregate.KindEffect {
			return
		}
		// The copies belong to another principal, so they do not use up the producer's quota.
		for n := range 9998 {
			other := ulid.MustNew(uint64(n), nil).String()
			copied := bytes.ReplaceAll(b, []byte(id), []byte(other))
			copied = bytes.Replace(copied, []byte(`"causal_id":"1"`), fmt.Appendf(nil, `"causal_id":"of-%d"`, n), 1)
			load(aggregate.Key{Kind: k.Kind, ID: other}, bytes.ReplaceAll(copied, []byte(`"principal":"producer"`), []byte(`"principal":"other"`)))
		}
	})
	mustSucceed(t, w.Do(prepareNote("10000", 0)))
	if n := w.State.EffectCount(); n != 10_000 {
		t.Fatalf("%d records", n)
	}
	wantRefusal(t, w.Do(prepareNote("10001", 0)), wire.CapacityExhausted)
	if d := mustSucceed(t, w.Do(prepareNote("10000", 0))); !d.Repeat {
		t.Error("the repeated request was not treated as a repeat")
	}
}

// In log format 1, a new effect is accepted if it brings the total size of the live records to
// exactly 64 MiB, and is refused if the total would be any larger.
func TestLiveBytesLimitIsExactInFormat1(t *testing.T) {
	w := rehearsal.NewInFormat1()
	before := w.State.Head().LiveBytes
	mustSucceed(t, w.Do(prepareNote("1", 0)))
	size := w.State.Head().LiveBytes - before
	with := func(live int64) *rehearsal.World {
		return reloadWithModifiedRecords(t, w, func(k aggregate.Key, b []byte, load func(aggregate.Key, []byte)) {
			if k.Kind == aggregate.KindHead {
				b = bytes.Replace(b, fmt.Appendf(nil, `"live_bytes":%d`, w.State.Head().LiveBytes), fmt.Appendf(nil, `"live_bytes":%d`, live), 1)
			}
			load(k, b)
		})
	}
	fits := with(64<<20 - size)
	mustSucceed(t, fits.Do(prepareNote("2", 0)))
	if live := fits.State.Head().LiveBytes; live != 64<<20 {
		t.Fatalf("%d live bytes", live)
	}
	wantRefusal(t, with(64<<20-size+1).Do(prepareNote("2", 0)), wire.CapacityExhausted)
}

// A change to the ledger's limits must be based on the current revision. Opening the ledger with
// different limits changes them only in log format 1.
func TestLimitsChangeRequiresCurrentRevision(t *testing.T) {
	w := rehearsal.New()
	more := rehearsal.Limits
	more.EffectRecords++
	opens := func(l events.Limits) aggregate.OpenLedger {
		c := w.Takeover().(aggregate.OpenLedger)
		c.Limits = l
		return c
	}
	mustSucceed(t, w.Do(opens(more)))
	if h := w.State.Head(); h.Limits != rehearsal.Limits || h.LimitsRevision != 1 {
		t.Errorf("a takeover changed the limits: %+v", h.Limits)
	}
	mustSucceed(t, w.Do(aggregate.ChangeLimits{Limits: more, Replaces: 1}))
	wantRefusal(t, w.Do(aggregate.ChangeLimits{Limits: rehearsal.Limits, Replaces: 1}), wire.IllegalTransition)
	if h := w.State.Head(); h.Limits != more || h.LimitsRevision != 2 {
		t.Errorf("revision %d: %+v", h.LimitsRevision, h.Limits)
	}
	w = rehearsal.NewInFormat1()
	wantRefusal(t, w.Do(aggregate.ChangeLimits{Limits: more, Replaces: 1}), wire.Unsupported)
	mustSucceed(t, w.Do(opens(more)))
	if h := w.State.Head(); h.Limits != more {
		t.Errorf("%+v", h.Limits)
	}
}
