package dispatcher

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Invariant D1.
func TestCallIsGrantedOnlyWithAnAnchoredClaim(t *testing.T) {
	h := newHarness(t, "{name: note, version: 2, adapter: {kind: caller}}")
	var anchor func() error
	h.anchor = func(context.Context, uint64, events.Digest) error { return anchor() }
	d, _ := h.startDispatcher()
	for _, c := range []struct {
		name, secret string
		anchor       func() error
		want         bool
	}{
		{"the anchor fails", "a", func() error { return errors.New("no disk") }, false},
		{"it fails again for the repeat", "a", func() error { return errors.New("no disk") }, false},
		{"another secret", "b", func() error { return nil }, false},
		{"the anchor works", "a", func() error { return nil }, true},
		{"the deadline passes meanwhile", "a", func() error { h.advance(time.Minute); return nil }, false},
	} {
		begin := rehearsal.Submit(rehearsal.Producer, "note", "{}", wire.CallerRun("note"), "k")
		begin.NonceSHA256, anchor = aggregate.DigestNonce(c.secret), c.anchor
		if o, err := d.Grant(t.Context(), h.do(begin.Actor(), begin), c.secret); o.Claimed != c.want {
			t.Errorf("%s: granted = %v with the error %v, want %v", c.name, o.Claimed, err, c.want)
		}
	}
}
