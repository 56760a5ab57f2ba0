// Package nodetest has the tests of the Go client that need a node or a NATS server. They are apart
// from the client, because a user's `go mod tidy` downloads everything that its tests import.
package nodetest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// testTimeout is the longest that these tests wait for any operation to complete.
const testTimeout = 3 * time.Minute

// dataDir is the data directory of the node shared by examples and tests. The path is relative, as
// in the documentation.
const dataDir = "effectd-data"

var (
	paymentService *payments.Service // the payment service that the "charge" operation calls
	clientDir      string            // the directory of package client
)

func TestMain(m *testing.M) {
	cleanup := tiertest.Tune()
	code, err := withNode(m.Run)
	cleanup()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// Charge is the payload of the operation "charge".
type Charge struct {
	Account string `json:"account"`
	Amount  int64  `json:"amount"`
}

const parcelContract = `
name: ship
version: 1
input: {type: object, required: [order], additionalProperties: false, properties: {order: {type: string}}}
resource: order/${payload.order}
exposes: [order]
timeout: 60s
adapter: {kind: nats}
outcomes:
  - {when: response.status == 0, outcome: succeeded, provider_ref: response.json.result.parcel}
  - {when: response.status == 1, outcome: failed}
  - {when: response.status != 0, outcome: no_effect}
because: {no_effect_on_server_error: Serve sends only a status that proves the outcome}
`

const largeChargeApprovalPolicy = `
@id("producers-ask")
permit (principal in Role::"producer", action == Action::"request_approval", resource is Operation);
@id("large-needs-approval")
@reason("a person looks at large charges")
forbid (principal, action == Action::"commit", resource == Operation::"charge")
when { context.payload.amount > 1000000 };
`

// withNode runs f with a test environment in a new working directory. The environment consists of a
// ledger, a running node, a payment service, and an open task named "march".
func withNode(f func() int) (code int, err error) {
	if clientDir, err = filepath.Abs("../.."); err != nil {
		return 1, err
	}
	dir, err := os.MkdirTemp("", "client-test-")
	if err != nil {
		return 1, err
	}
	defer os.RemoveAll(dir)
	if err := os.Chdir(dir); err != nil {
		return 1, err
	}
	ctx := context.Background()
	if paymentService, err = payments.Open("secret"); err != nil {
		return 1, err
	}
	defer func() { err = errors.Join(err, paymentService.Close(ctx)) }()
	if err := createLedger(ctx, dataDir, paymentService); err != nil {
		return 1, err
	}
	node, err := embedded.Start(ctx, embedded.Options{Data: dataDir, Listen: "127.0.0.1:0"})
	if err != nil {
		return 1, err
	}
	defer func() { err = errors.Join(err, node.Stop(ctx)) }()
	if err := openTask(ctx, dataDir); err != nil {
		return 1, err
	}
	return f(), nil
}

// createLedger creates a ledger with three operations: "charge", which calls the given payment
// service, "ship" and "refund".
func createLedger(ctx context.Context, dir string, s *payments.Service) error {
	if _, err := embedded.Init(ctx, embedded.InitOptions{Data: dir}); err != nil {
		return err
	}
	policy, err := os.ReadFile(filepath.Join(dir, "policy.cedar"))
	if err != nil {
		return err
	}
	for name, text := range map[string]string{
		"operations/charge.yaml": payments.Contract(s.URL) + "  resubmit_same_key: true\n", "operations/ship.yaml": parcelContract,
		"operations/refund.yaml":    "{name: refund, version: 1, payload: plain, adapter: {kind: caller}}",
		"secrets/" + payments.Token: "secret\n", "policy.cedar": string(policy) + largeChargeApprovalPolicy,
	} {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			return err
		}
	}
	return nil
}

func openTask(ctx context.Context, dir string) error {
	operator, err := client.Open(ctx, client.Config{Data: dir, User: "operator"})
	if err != nil {
		return err
	}
	defer operator.Close()
	_, err = operator.TaskOpen(ctx, wire.TaskOpenRequest{TaskID: "march", Budgets: events.Amounts{"usd_cents": 100_000_000}, Holders: []events.Actor{"main/producer"},
		ExpiresAt: time.Now().Add(time.Hour).UTC().Format(time.RFC3339)})
	return err
}

// openClient connects to the shared node.
func openClient(t *testing.T, user string) *client.Client {
	t.Helper()
	c, err := client.Open(t.Context(), client.Config{Data: dataDir, User: user})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// testContext returns a context that times out if the test hangs.
func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}
