package backupstore

import (
	"bytes"
	"errors"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/objectstore"
)

// The name of a log object reads back as it was written, and the object with the newest entries
// comes first in a listing (invariant B2).
func FuzzLogObjectName(f *testing.F) {
	f.Add(uint64(0), uint64(0), uint64(0), uint64(9), false)
	f.Add(uint64(math.MaxInt64), maxSeq-1, uint64(1_800_000_000_000_000_000), uint64(1), true)
	f.Fuzz(func(t *testing.T, generationA, seqA, generationB, seqB uint64, partial bool) {
		object := func(generation, seq uint64) logObject {
			at, seq := events.Instant(generation&math.MaxInt64), 1+seq%maxSeq
			return logObject{End: End{LedgerID: "LEDGER", Seq: seq, SHA256: events.ZeroDigest, Time: at, Generation: at}, first: (seq + 1) / 2, partial: partial}
		}
		a, b := object(generationA, seqA), object(generationB, seqB)
		if got, ok := parseLogObject(objectstore.Object{Name: a.name()}); !ok || got != a {
			t.Errorf("the name %q reads as %+v, %t; want %+v", a.name(), got, ok, a)
		}
		isNewer := a.Generation > b.Generation || a.Generation == b.Generation && a.Seq > b.Seq
		if got := a.name() < b.name(); got != isNewer {
			t.Errorf("%q sorts before %q: %t, want %t", a.name(), b.name(), got, isNewer)
		}
	})
}

// Lines read back as they were written. If their frame is truncated or has a changed byte, the
// reader never reaches a clean end with different lines.
func FuzzFrames(f *testing.F) {
	f.Add("one two three", uint16(12), uint8(1))
	f.Add(strings.Repeat("entry ", 100), uint16(4), uint8(4))
	f.Fuzz(func(t *testing.T, text string, at uint16, flip uint8) {
		var w lineWriter
		var want [][]byte
		for word := range strings.SplitSeq(text, " ") {
			want = append(want, strconv.AppendQuote(nil, word))
			w.add(want[len(want)-1])
		}
		read := func(frames []byte) (isSame bool, err error) {
			r, err := newLineReader(frames)
			if err != nil {
				return false, err
			}
			defer r.close()
			for got := [][]byte(nil); ; {
				line, err := r.next()
				if err != nil {
					return slices.EqualFunc(got, want, bytes.Equal), err
				}
				got = append(got, line)
			}
		}
		frames := w.flush()
		if isSame, err := read(frames); !isSame || !errors.Is(err, io.EOF) {
			t.Fatalf("same lines = %t, error = %v; want the same lines and EOF", isSame, err)
		}
		i := int(at) % len(frames)
		changed := bytes.Clone(frames)
		changed[i] ^= flip
		for _, damaged := range [][]byte{frames[:i+1], changed} {
			if isSame, err := read(damaged); !isSame && errors.Is(err, io.EOF) {
				t.Errorf("the frames %x end cleanly with other lines than %x, want an error", damaged, frames)
			}
		}
	})
}
