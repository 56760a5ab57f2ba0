package correction

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// A fakeLedger has a state, and leads if it has a writer.
type fakeLedger struct {
	Ledger
	world  *rehearsal.World
	writer *ledger.Ledger
}

func (l *fakeLedger) Writer() *ledger.Ledger  { return l.writer }
func (l *fakeLedger) State() *aggregate.State { return l.world.State }
func (l *fakeLedger) Instant() events.Instant { return l.world.At }

// Invariants C1 and C2.
func TestGateClosesWithEachWriter(t *testing.T) {
	w := rehearsal.New()
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":1}`, "run", "pay")).EffectID
	l := &fakeLedger{world: w}
	g := &Gate{Ledger: l}
	check := func(when string, want bool) {
		t.Helper()
		if err := g.Check(w.Claim(id)); (err == nil) != want {
			t.Errorf("%s: Check = %v, want the claim to pass: %t", when, err, want)
		}
	}
	check("on a standby", true)
	l.writer = new(ledger.Ledger)
	check("before the queue is read", false)
	opened, _ := g.current()
	g.open(opened, &unreadQueue{since: w.At, damage: errors.New("damaged"), hasHeld: new(atomic.Bool)})
	check("during a hold", false)
	if _, cause := g.HeldSends(); !strings.Contains(cause, "damaged") {
		t.Errorf("cause of the hold = %q, want the damage", cause)
	}
	g.open(opened, nil)
	check("after the queue is read", true)
	l.writer = new(ledger.Ledger)
	check("with the next writer", false)
	g.open(opened, nil)
	check("after a late read for the previous writer", false)
}
