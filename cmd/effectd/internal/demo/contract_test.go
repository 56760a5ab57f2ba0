package demo

import (
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/payments"
)

// This test checks that the demo's contract compiles. Without it, a mistake in the contract would
// not be noticed until the demo started its node.
func TestDemoContractCompiles(t *testing.T) {
	t.Parallel()
	if _, err := operation.Compile("charge.yaml", []byte(payments.Contract("http://127.0.0.1:8099/charges"))); err != nil {
		t.Fatal(err)
	}
}
