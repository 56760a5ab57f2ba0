package demo

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
)

// Without this test, a mistake in a contract would not be noticed until the demo started its node.
func TestDemoContractsCanBeRegistered(t *testing.T) {
	t.Parallel()
	for _, text := range []string{payments.Contract("SERVICE/charges"), receiptContract, refundContract, invoiceContract, emailContract} {
		c, err := operation.Propose("demo.yaml", []byte(strings.ReplaceAll(text, "SERVICE", "http://127.0.0.1:8099")))
		if err != nil {
			t.Fatal(err)
		}
		if faults := c.Refusals(events.NewestLogFormat); faults != nil {
			t.Errorf("%s: refusals = %v, want none", c.Name, faults)
		}
	}
}
