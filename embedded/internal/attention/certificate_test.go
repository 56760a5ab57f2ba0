package attention

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestWaitingEffectsNameTheCertificateAndTheRetry(t *testing.T) {
	w := newLedger(t)
	w.submit(9)
	w.Tick(2 * aggregate.AttentionGrace)
	for fault, remedy := range map[string]string{"the certificate expired": "effectd retry --operation bill --cause credential_changed", "": "effectd list"} {
		x := Sources{InvalidCertificate: func(*operation.Contract) string { return fault },
			Waits: func(*aggregate.State, events.Instant) func(*aggregate.Effect) aggregate.Wait {
				return func(*aggregate.Effect) aggregate.Wait { return aggregate.Wait{HeldBy: wire.HeldByUnreachable} }
			}}
		if item := w.report(x, &rehearsal.Operator).Items[0]; !strings.Contains(item.Message, fault) || !strings.HasPrefix(item.Remedy, remedy) {
			t.Errorf("item = %+v, want %q and the remedy %q", item, fault, remedy)
		}
	}
}
