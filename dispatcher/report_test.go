package dispatcher

import (
	"context"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// wrongNonceLedger wraps a ledger and replaces the nonce in each report, so that the report does
// not match the claim in the log.
type wrongNonceLedger struct{ *ledger.Ledger }

func (l wrongNonceLedger) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	if r, ok := c.(aggregate.Report); ok {
		r.Nonce = "another"
		c = r
	}
	return l.Ledger.Do(ctx, who, c)
}

// If a result's claim is not in the log, the result does not settle the effect. It stays in the
// spool for an operator to review (invariant D5).
func TestRefusedResultStaysInSpool(t *testing.T) {
	b := newHarness(t)
	b.client = wrongNonceLedger{b.ledger}
	_, stop := b.startDispatcher()
	id := b.submit("charge", "1")
	b.eventually("the result is spooled", func() bool { return b.spool.Len() == 1 })
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	records, _, err := b.spool.All()
	if err != nil || len(records) != 1 || records[0].EffectID != id || records[0].Claim != b.effect(id).Claim.Position ||
		!strings.Contains(string(records[0].Result), `"succeeded"`) {
		t.Fatalf("%+v %v", records, err)
	}
	if state := b.effect(id).State; state != wire.StateDispatched {
		t.Fatal(state)
	}
	b.wantTrace("fired charge")
}
