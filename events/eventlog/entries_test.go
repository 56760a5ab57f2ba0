package eventlog

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

const testLedgerID events.LedgerID = "01LEDGER"

// newTestEntry returns a sealed entry that follows `prev`, or the first entry of a log if `prev` is
// nil. The `by` argument names the writer, so that different writers produce different entries for
// the same sequence number. The `pad` argument controls the entry's size.
func newTestEntry(prev *events.Stored, by string, pad int) events.Stored {
	seq, digest := uint64(1), events.ZeroDigest
	if prev != nil {
		seq, digest = prev.Seq+1, prev.SHA256
	}
	return events.Seal(events.Entry{
		V: events.Format, LedgerID: testLedgerID, Seq: seq, Prev: digest, Time: events.Instant(seq), Writer: events.Incarnation(by),
		Events: []events.Event{{
			V: events.Format, ID: events.EventID(fmt.Sprintf("%s-%d", by, seq)), Type: events.TypeTaskClosed, Time: events.Instant(seq),
			Tenant: events.SystemTenant, Actor: events.SystemActor, TaskID: "t", Data: events.TaskClosed{Reason: "r" + strings.Repeat("x", pad)},
		}},
	})
}

// newTestEntries returns a chain of n sealed entries.
func newTestEntries(n int, by string, pad int) []events.Stored {
	var out []events.Stored
	var prev *events.Stored
	for range n {
		out = append(out, newTestEntry(prev, by, pad))
		prev = &out[len(out)-1]
	}
	return out
}

func appendAll(t testing.TB, l Log, list []events.Stored) {
	t.Helper()
	for _, e := range list {
		if err := l.Append(testContext(t), e); err != nil {
			t.Fatal(err)
		}
	}
}

// readAll reads the whole log in batches of at most `step` entries.
func readAll(ctx context.Context, l Log, step int) ([]events.Stored, error) {
	var all []events.Stored
	for {
		part, err := l.Read(ctx, uint64(len(all))+1, step)
		all = append(all, part...)
		if err != nil || len(part) == 0 {
			return all, err
		}
	}
}

func mustReadAll(t testing.TB, l Log) []events.Stored {
	t.Helper()
	all, err := readAll(testContext(t), l, 7)
	if err != nil {
		t.Fatal(err)
	}
	prev := events.ZeroDigest
	for i, e := range all {
		if e.Seq != uint64(i)+1 || e.Prev != prev || events.DigestBytes(e.Body) != e.SHA256 {
			t.Fatalf("entry %d does not follow", e.Seq)
		}
		prev = e.SHA256
	}
	return all
}

func wantEntries(t testing.TB, got, want []events.Stored) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("%d entries, want %d", len(got), len(want))
	}
	for i := range got {
		if string(got[i].Body) != string(want[i].Body) {
			t.Fatalf("entry %d differs from the appended entry", got[i].Seq)
		}
	}
}

func wantError(t testing.TB, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
}

func wantDistrust(t testing.TB, err error, seq uint64) {
	t.Helper()
	var d *Distrust
	if !errors.As(err, &d) || d.Seq != seq || !errors.Is(err, ErrUntrusted) {
		t.Fatalf("got %v, want distrust of entry %d", err, seq)
	}
}
