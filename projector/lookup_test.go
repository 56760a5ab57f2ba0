package projector

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

type recordName = aggregate.Key

// An effect can be looked up by any of its identifiers, even after it has been collected.
func TestLookupByEachIdentifier(t *testing.T) {
	w := newSimulatedLedger(t)
	id := w.createSettledEffect()
	e := w.state.Effect(id)
	p := newTestProjection(t)
	mustApply(t, p, w.entries...)
	name := Name{Tenant: "main", RunID: e.Prepared.Context.RunID, CausalID: e.Prepared.Context.CausalID}
	check := func(events_ int) {
		t.Helper()
		for what, look := range map[string]func() (events.EffectID, error){
			"name":            func() (events.EffectID, error) { return p.lookupEffectID(nameKey(name)) },
			"intent":          func() (events.EffectID, error) { return p.EffectOfIntent(e.IntentSHA256()) },
			"idempotency key": func() (events.EffectID, error) { return p.EffectOfIdempotencyKey(e.Prepared.Binding.IdempotencyKey) },
		} {
			if got, err := look(); got != id || err != nil {
				t.Errorf("lookup by %s = %q, %v; want %q", what, got, err, id)
			}
		}
		if n, err := p.NameOf(id); n != name || err != nil {
			t.Errorf("NameOf = %+v, %v; want %+v", n, err, name)
		}
		at, err := p.Positions(id, events.Position{})
		if err != nil || len(at) != events_ || at[0] != (events.Position{Seq: 4}) || at[len(at)-1] != p.State().Head().Last {
			t.Errorf("positions = %v, %v; want %d from entry 4 to the end of the log", at, err, events_)
		}
	}
	check(5)
	w.at = w.at.Add(200 * time.Hour)
	w.mustExecute(aggregate.Collect{Limit: 10})
	mustApply(t, p, w.entries[len(w.entries)-1])
	check(6)
	if got, err := p.EffectOfIntent("none"); got != "" || err != nil {
		t.Errorf("lookup of an unknown intent = %q, %v; want nothing", got, err)
	}
	if n, err := p.NameOf("none"); n != (Name{}) || err != nil {
		t.Errorf("name of an unknown effect = %+v, %v; want nothing", n, err)
	}
}

// Keys built from different names never collide.
func TestKeysDoNotCollide(t *testing.T) {
	seen := map[string]bool{}
	for _, names := range [][]string{{"a", "b"}, {"ab", ""}, {"", "ab"}, {"a\x00b"}, {"a", "\x00b"}, {"a\x01b", ""}, {"a", "b", ""}, {"a"}} {
		key := string(makeKey('X', names...))
		if seen[key] {
			t.Errorf("%q", names)
		}
		seen[key] = true
	}
	n := Name{"t", "r\x00", "\x01c"}
	if got, err := readName(n.encode()); got != n || err != nil {
		t.Error(got, err)
	}
	for _, bad := range []string{"", "\x02a", "\x01a\x01b", "\x01a\x01b\x01cx", "\xff"} {
		if _, err := readName([]byte(bad)); err == nil {
			t.Errorf("%q was accepted as a name", bad)
		}
	}
}
