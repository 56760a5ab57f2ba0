package demo

import (
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/payments"
)

// The demo's contract compiles. Without this test, an error would surface only when the demo starts
// its node.
func TestDemoContract(t *testing.T) {
	t.Parallel()
	if _, err := operation.Compile("charge.yaml", []byte(payments.Contract("http://127.0.0.1:8099/charges"))); err != nil {
		t.Fatal(err)
	}
}
