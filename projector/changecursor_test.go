package projector

import (
	"math"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A cursor reads back as it was written, but only in its own ledger, for its own producer, and if
// no part of its text has changed.
func FuzzChangeCursor(f *testing.F) {
	f.Add(uint64(0), uint64(0), uint16(0), uint8(0), uint8(1), "C")
	f.Add(uint64(7), uint64(math.MaxUint64), uint16(300), uint8(9), uint8(0), "\n")
	f.Add(uint64(1042), uint64(1042), uint16(3), uint8(20), uint8(200), "")
	producer := aggregate.Caller{Tenant: "main", Principal: "producer"}
	f.Fuzz(func(t *testing.T, a, b uint64, index uint16, at, removed uint8, inserted string) {
		want := changeCursor{through: events.Position{Seq: min(a, b), Index: int(index)}, seq: max(a, b), digest: shortDigest{at, removed}}
		if index%2 == 1 || a > 0 {
			want.denials = DenialCursor{Seq: b, Stream: uint32(a) | 1, Sum: uint32(index)}
		}
		text := want.encode("ledger", producer)
		if got, refusal := parseChangeCursor(text, "ledger", producer); got != want || refusal != nil {
			t.Fatalf("cursor %q = %+v, %v; want %+v", text, got, refusal, want)
		}
		if _, refusal := parseChangeCursor(text, "another", producer); refusal == nil {
			t.Errorf("another ledger accepts the cursor %q", text)
		}
		if _, refusal := parseChangeCursor(text, "ledger", aggregate.Caller{Tenant: "main", Principal: "other"}); refusal == nil {
			t.Errorf("another producer can use the cursor %q", text)
		}
		changed := text[:min(int(at), len(text))] + inserted + text[min(int(at)+int(removed), len(text)):]
		if _, refusal := parseChangeCursor(changed, "ledger", producer); refusal == nil && changed != text && changed != "" {
			t.Errorf("the cursor %q is still accepted as %q", text, changed)
		}
	})
}
