package demo

import (
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/payments"
)

// The demo's contract compiles. Otherwise only the start of its node would show the error.
func TestDemoContract(t *testing.T) {
	t.Parallel()
	if _, err := operation.Compile("charge.yaml", []byte(payments.Contract("http://127.0.0.1:8099/charges"))); err != nil {
		t.Fatal(err)
	}
}
