package marks

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/effectd/effectd/events"
)

func newOutsideFile(t *testing.T) OutsideFile {
	return OutsideFile{Dir: filepath.Join(t.TempDir(), "marks"), Ledger: "01JZ8M6B7C8D9E0F1G2H3J4K5M", Data: "/srv/data\xff"}
}

func advance(t *testing.T, f OutsideFile, node string, seq uint64, isRestored bool) {
	t.Helper()
	r := OutsideRecord{NodeID: node, Seq: seq, SHA256: events.DigestBytes(fmt.Append(nil, seq)), Time: events.Instant(seq), IsRestored: isRestored}
	if replaced, err := f.Advance(r); replaced != nil || err != nil {
		t.Fatalf("Advance = %v, %v, want no errors", replaced, err)
	}
}

func wantOutsideMarks(t *testing.T, f OutsideFile, node string, want ...uint64) {
	t.Helper()
	all, err := f.Read(node)
	var got []uint64
	for _, m := range all {
		got = append(got, m.Seq)
	}
	if !slices.Equal(got, want) || err != nil {
		t.Errorf("the marks of node %s = %v, %v, want %v", node, got, err, want)
	}
}

// Invariant R6.
func TestOutsideMarkAppliesToNodesThatRanAtItsPath(t *testing.T) {
	f := newOutsideFile(t)
	wantOutsideMarks(t, f, "original")
	advance(t, f, "original", 10, false)
	advance(t, f, "drill", 20, true)
	wantOutsideMarks(t, f, "original", 10)
	wantOutsideMarks(t, f, "drill", 20)
	wantOutsideMarks(t, f, "newcomer")
	advance(t, f, "successor", 30, false)
	advance(t, f, "second drill", 40, true)
	wantOutsideMarks(t, f, "original", 10, 30)
	wantOutsideMarks(t, f, "successor", 30)
	f.Data = "/srv/other"
	wantOutsideMarks(t, f, "original")
}

// Invariant R5.
func TestOutsideMarkIsWrittenOnlyToAdvance(t *testing.T) {
	f := newOutsideFile(t)
	advance(t, f, "a", 10, false)
	if err := os.Link(f.Path(), f.Path()+".before"); err != nil {
		t.Fatal(err)
	}
	advance(t, f, "a", 10, false)
	advance(t, f, "a", 9, false)
	before, _ := os.Stat(f.Path() + ".before")
	if after, _ := os.Stat(f.Path()); !os.SameFile(before, after) {
		t.Error("the file was replaced, want no write without a later entry")
	}
	advance(t, f, "a", 11, false)
	wantOutsideMarks(t, f, "a", 11)
}

func TestUnusableOutsideFileIsReplaced(t *testing.T) {
	f := newOutsideFile(t)
	other := f
	other.Ledger = "01JZ8M6B7C8D9E0F1G2H3J4K5N"
	advance(t, other, "a", 99, false)
	foreign, _ := os.ReadFile(other.Path())
	for _, text := range []string{"", "{", "null", string(foreign)} {
		if err := os.WriteFile(f.Path(), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if all, err := f.Read("a"); all != nil || err == nil {
			t.Errorf("%q: Read = %v, %v, want only an error", text, all, err)
		}
		if replaced, err := f.Advance(OutsideRecord{NodeID: "a", Seq: 1, SHA256: events.DigestBytes(nil), Time: 1}); replaced == nil || err != nil {
			t.Errorf("%q: Advance = %v, %v, want a replacement", text, replaced, err)
		}
		wantOutsideMarks(t, f, "a", 1)
	}
}
