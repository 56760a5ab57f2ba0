//go:build system || soak

package servicetest

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A payment that the facilitator has handed to the chain is never recorded as no_effect, and a
// refusal whose name can only come from verification always is.
func TestX402ContractsAgainstReferenceFacilitator(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	module := installedPath(t, "x402/node_modules/@x402/evm/package.json")
	program, err := exec.LookPath("node")
	if err != nil {
		t.Skip("Node.js is not installed")
	}
	address := freeAddress()
	startServer(t, newServerCommand(t.TempDir(), program, must(filepath.Abs("testdata/x402.mjs"))(t), module, address), acceptsConnections(address))
	facilitator := apiClient{base: "http://" + address}
	load := func(name string) string {
		text := readBundledContract(t, name) + "hold_after: 1000\n" // the unknown outcomes below would begin a hold
		return editContract(t, text, "https://facilitator.example", facilitator.base, "usd_millionths", "usd_cents")
	}
	n := startNode(t, map[string]string{"FACILITATOR_KEY": "facilitator-test-key"}, load("x402-settle"), load("x402-payment"))
	countSent := func() int { return decode[int](t, facilitator.call(t, 200, "GET", "/sent", "")) }

	for _, c := range []struct {
		changes string
		sent    int
		want    string
	}{
		{`{"noAsset": true}`, 0, "no_effect"}, // first, because the facilitator caches that the asset exists
		{`{}`, 1, "completed"},
		{`{"authorization": {"to": "0x00000000000000000000000000000000000000bb"}}`, 0, "no_effect"},
		{`{"authorization": {"value": "9999"}}`, 0, "no_effect"},
		{`{"accepted": {"network": "eip155:1"}}`, 0, "no_effect"},
		{`{"accepted": {"scheme": "upto"}}`, 0, "no_effect"},
		{`{"payload": {"signature": 7}}`, 0, "no_effect"},
		// Each of these refusals has the same name as a failed broadcast below.
		{`{"forged": true}`, 0, "unknown"},
		{`{"authorization": {"validBefore": "1"}}`, 0, "unknown"},
		{`{"broadcastError": "invalid signature"}`, 1, "unknown"},
		{`{"broadcastError": "authorization is expired"}`, 1, "unknown"},
		{`{"broadcastError": "authorization is not yet valid"}`, 1, "unknown"},
		{`{"broadcastError": "authorization is used or canceled"}`, 1, "unknown"},
		{`{"broadcastError": "transfer amount exceeds balance"}`, 1, "unknown"},
		{`{"broadcastError": "socket hang up"}`, 1, "unknown"},
		{`{"receiptError": "timed out"}`, 1, "unknown"},
		{`{"status": "reverted"}`, 1, "unknown"},
	} {
		for operation, field := range map[string]string{"x402-settle": "payment", "x402-payment": "authorization"} {
			payment, before := facilitator.call(t, 200, "POST", "/sign", c.changes).body, countSent()
			e := n.submit(operation, fmt.Sprintf(`{"pay_to":"0x00000000000000000000000000000000000000aa","amount":10000,%q:%s}`, field, payment))
			if sent := countSent() - before; e.summary() != c.want || sent != c.sent || e.Evidence.Status != 200 {
				t.Errorf("%s with %s: %s after %d transactions, want %s after %d: %s", operation, c.changes, e.summary(), sent, c.want, c.sent, e.text)
			}
		}
	}
}
