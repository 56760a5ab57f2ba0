package reconciler

import (
	"errors"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
)

// failingSnapshot is a snapshot whose reads all fail.
type failingSnapshot struct{ aggregate.Head }

func (f failingSnapshot) At() (uint64, events.Digest) { return f.Seq, f.SHA256 }

func (failingSnapshot) Record(aggregate.Key) ([]byte, error) {
	return nil, errors.New("the disk is gone")
}

func (failingSnapshot) Rows(aggregate.Kind, string, int) ([]aggregate.Row, error) {
	return nil, errors.New("the disk is gone")
}

// unreadableLedger is a ledger that cannot read evicted records.
type unreadableLedger struct{ *ledger.Ledger }

func (l unreadableLedger) State() *aggregate.State {
	s := l.Ledger.State().Branch()
	s.Evict(failingSnapshot{s.Head()}, 0)
	return s
}

// If the record of the effect's run cannot be read, the run may have been canceled, so the request
// is not resubmitted (invariant R7).
func TestUnreadableRunBlocksResubmission(t *testing.T) {
	b := newFixture(t, events.MethodResubmitSameKey)
	b.Reconciler.ledger = unreadableLedger{b.ledger}
	b.respondWith(200, `{}`)
	assertInconclusive(t, b.runAttempt(t))
	if b.sends != 0 {
		t.Error("the request was sent again")
	}
}
