package dispatcher

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
)

// reportStallingLedger is a ledger that blocks each report until `resume` is closed.
type reportStallingLedger struct {
	*ledger.Ledger
	resume <-chan struct{}
}

func (s reportStallingLedger) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	if _, ok := c.(aggregate.Report); ok {
		<-s.resume
	}
	return s.Ledger.Do(ctx, who, c)
}

// If appending a result is slow, the result is written to the spool while the ledger is still
// trying. It is removed from the spool once the append succeeds (invariant D5).
func TestResultIsSpooledWhileAppendIsSlow(t *testing.T) {
	b := newHarness(t)
	resumed, resume := b.newGate()
	b.client, b.cfg.SpoolAfter = reportStallingLedger{b.ledger, resumed}, time.Millisecond
	b.startDispatcher()
	id := b.submit("charge", "1")
	b.eventually("the result is spooled", func() bool { return b.spool.Len() == 1 })
	records, _, err := b.spool.All()
	if err != nil || len(records) != 1 || records[0].EffectID != id || !strings.Contains(string(records[0].Result), `"succeeded"`) {
		t.Fatalf("%+v %v", records, err)
	}
	resume()
	if settled := b.awaitSettled(id); settled.Outcome != events.OutcomeSucceeded {
		t.Errorf("%+v", settled)
	}
	b.eventually("the spool is empty", func() bool { return b.spool.Len() == 0 })
	b.wantTrace("fired charge")
}
