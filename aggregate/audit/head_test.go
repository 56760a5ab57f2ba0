package audit_test

import (
	"encoding/json/v2"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
)

// computeHead returns the head that a ledger would sign for a log.
func computeHead(log []events.Stored) checkpoint.Head {
	var tree checkpoint.Frontier
	for i := range log {
		for _, body := range checkpoint.Bodies(&log[i]) {
			tree.Add(body)
		}
	}
	last := log[len(log)-1]
	return checkpoint.Head{LedgerID: last.LedgerID, Size: tree.Size(), Root: tree.Root(), Position: events.Position{Seq: last.Seq, Index: len(last.Events) - 1},
		Entry: last.SHA256, Time: last.Time}
}

// runAuditWithHead audits a log against a signed head.
func runAuditWithHead(log []events.Stored, h checkpoint.Head) audit.Report {
	a := audit.New()
	a.Expect(h)
	for i := range log {
		a.Entry(log[i])
	}
	return a.Report()
}

// A log matches its signed head even after more entries have been appended (invariant U6).
func TestLogMatchesSignedHead(t *testing.T) {
	s := newSampleLog()
	for _, n := range []int{1, len(s.Entries) / 2, len(s.Entries)} {
		if f := runAuditWithHead(s.Entries, computeHead(s.Entries[:n])).First; f != nil {
			t.Errorf("head after %d entries: %+v", n, *f)
		}
	}
}

// Verifying against the latest signed head reveals tampering even if the hash chain has been
// recomputed to hide it (invariant U6).
func TestSignedHeadDetectsRecomputedChain(t *testing.T) {
	for name, do := range undetectableTampering {
		d := newTamperedLog()
		head := computeHead(d.Entries)
		do(d)
		log := d.rebuildHashChain()
		f := runAuditWithHead(log, head).First
		if f == nil || f.Code != audit.HeadMismatch || head.Position.Less(f.Position) {
			t.Errorf("%s: finding = %+v, want head_mismatch at or before the head", name, f)
		}
	}
	s := newSampleLog()
	other := rehearsal.New()
	for name, log := range map[string][]events.Stored{"another, shorter log": other.Entries, "the tail is cut": s.Entries[:len(s.Entries)-1]} {
		f := runAuditWithHead(log, computeHead(s.Entries)).First
		last := log[len(log)-1]
		if want := (events.Position{Seq: last.Seq, Index: len(last.Events) - 1}); f == nil || f.Code != audit.HeadMismatch || f.Position != want {
			t.Errorf("%s: finding = %+v, want head_mismatch at %v", name, f, want)
		}
	}
}

// The audit detects a change to any field of any event type (invariant U6). If the hash chain has
// been recomputed, the signed head reveals the change. Otherwise, the chain breaks at the modified
// entry or at the one after it.
func TestChangeToAnyEventFieldIsDetected(t *testing.T) {
	s := newSampleLog()
	head := computeHead(s.Entries)
	seen, changes := map[events.Type]bool{}, 0
	for i := range s.Entries {
		for j, body := range checkpoint.Bodies(&s.Entries[i]) {
			kind := s.Entries[i].Events[j].Type
			if seen[kind] {
				continue
			}
			seen[kind] = true
			for path, changed := range jsonMutations(t, body) {
				ev, err := events.OpenEvent(changed)
				if err != nil {
					continue // the mutated JSON is not a valid event
				}
				changes++
				e := s.Entries[i].Entry
				e.Events = slices.Clone(e.Events)
				e.Events[j] = ev
				forged := events.Seal(e)
				if matchesRoot(append(append(slices.Clone(s.Entries[:i]), forged), s.Entries[i+1:]...), head) {
					t.Errorf("%s of %s: the tree is the same", path, kind)
				}
				if i+1 < len(s.Entries) && s.Entries[i+1].Prev == forged.SHA256 {
					t.Errorf("%s of %s: the chain is the same", path, kind)
				}
			}
		}
	}
	if len(seen) < 20 || changes < 300 {
		t.Errorf("%d changes of %d types", changes, len(seen))
	}
}

// matchesRoot reports whether a log has the head's Merkle root.
func matchesRoot(log []events.Stored, head checkpoint.Head) bool {
	return computeHead(log).Root == head.Root
}

// jsonMutations returns copies of a JSON document, each with one value changed or removed.
func jsonMutations(t *testing.T, text []byte) map[string][]byte {
	t.Helper()
	var whole any
	if err := json.Unmarshal(text, &whole); err != nil {
		t.Fatal(err)
	}
	out := map[string][]byte{}
	var walk func(path string, v any, set func(any))
	write := func(path string) { out[path] = events.CanonicalOf(whole) }
	walk = func(path string, v any, set func(any)) {
		try := func(other any) { set(other); write(path); set(v) }
		switch v := v.(type) {
		case map[string]any:
			for name, member := range v {
				walk(path+"."+name, member, func(x any) { v[name] = x })
				delete(v, name)
				write(path + "." + name + " gone")
				v[name] = member
			}
		case []any:
			for i, item := range v {
				walk(fmt.Sprintf("%s[%d]", path, i), item, func(x any) { v[i] = x })
			}
			if len(v) > 0 {
				try(v[1:])
			}
		case string:
			try(mutate(v))
		case float64:
			try(v + 1)
		case bool:
			try(!v)
		}
	}
	walk("", whole, func(any) {})
	return out
}

// mutate returns s with one letter or digit changed.
func mutate(s string) string {
	at := strings.LastIndexFunc(s, func(r rune) bool { return r >= '0' && r <= '8' || r >= 'a' && r <= 'y' || r >= 'A' && r <= 'Y' })
	if at < 0 {
		return s + "x"
	}
	return s[:at] + string(s[at]+1) + s[at+1:]
}
