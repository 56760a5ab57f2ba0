//go:build system || soak

package servicetest

import (
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const payContract = `name: pay
version: 1
payload: plain
input: {type: object, required: [invoice], properties: {invoice: {type: string}}}
exposes: [invoice]
resource: invoices
adapter: {kind: http, method: POST, url: "%s/${payload.invoice}"}
outcomes: [{when: response.status == 200, outcome: succeeded, means: completed}]
`

// readStatement returns the sorted invoices that a bank has paid, and their keys in the order of arrival.
func readStatement(bank *testkit.Service) (invoices, keys []string) {
	for _, send := range bank.Sends() {
		invoices, keys = append(invoices, send.Path[1:]), append(keys, send.Key)
	}
	slices.Sort(invoices)
	return invoices, keys
}

// requestInvoices submits each invoice once, and ignores the replies.
func requestInvoices(ctx context.Context, dir, keyFile string, invoices []string) {
	c, err := client.Open(ctx, client.Config{Data: dir, KeyFile: keyFile})
	if err != nil {
		return // the node is restarting
	}
	defer c.Close()
	for _, invoice := range invoices {
		_, _ = c.Submit(ctx, wire.SubmitRequest{Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds(), PrepareRequest: wire.PrepareRequest{
			TaskID: "work", Operation: "pay", Payload: events.CanonicalOf(map[string]string{"invoice": invoice}),
			SealedContext: wire.SealedContext{RunID: new(events.RunID("payroll")), CausalID: new(events.CausalID(invoice))}}})
	}
}

func TestLostMachinePaysEveryInvoiceOnce(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	var invoices []string
	for i := range 103 {
		invoices = append(invoices, fmt.Sprintf("inv-%03d", i))
	}
	bank, store := testkit.StartService(t, nil), startMinIO(t)
	link := httptest.NewServer(testkit.NewForwarder(t, store.base, nil))
	t.Cleanup(link.Close)
	envFor := func(endpoint string) []string {
		return []string{"AWS_EC2_METADATA_DISABLED=true", "AWS_ENDPOINT_URL=" + endpoint, "AWS_ACCESS_KEY_ID=" + s3Secrets["S3_ACCESS_KEY_ID"],
			"AWS_SECRET_ACCESS_KEY=" + s3Secrets["S3_SECRET_ACCESS_KEY"], "EFFECTD_ROOT_KEY=" + strings.Repeat("a", 32)}
	}
	original := newNode(t, nil, fmt.Sprintf(payContract, bank.URL))
	original.env = envFor(link.URL)
	writeFile(t, original.dir, "effectd.yaml", "backup: "+backupURL+"\nbackup_every: 50ms\narchive: {dir: s3://private/archive}\n")
	original.mustRun("archive", "enable")
	kill := original.serve()
	original.mustRun("task", "open", "work", "--holder", "main/producer", "--expires", "1h", "--budget", "effects=1000")
	producerKey := writeFile(t, t.TempDir(), "producer.nk", string(must(os.ReadFile(filepath.Join(original.dir, "keys", "producer.nk")))(t)))
	requestInvoices(t.Context(), original.dir, producerKey, invoices[:30])
	original.mustRun("archive", "run", "--keep", "0s") // waits for the backup
	link.Close()
	requestInvoices(t.Context(), original.dir, producerKey, invoices[:78])
	kill()
	check(t, os.RemoveAll(original.dir))

	n := &testNode{t: t, dir: filepath.Join(t.TempDir(), "new"), env: envFor(store.base)}
	n.mustRun("recover", "--from", backupURL, "--accept-loss")
	n.mustRun("user", "rotate", "operator")
	n.mustRun("user", "rotate", "auditor")
	n.serve()
	repeating, stop := context.WithCancel(t.Context())
	var producer sync.WaitGroup
	t.Cleanup(producer.Wait)
	producer.Go(func() {
		for repeating.Err() == nil {
			requestInvoices(repeating, n.dir, producerKey, invoices)
		}
	})
	defer stop()
	allowWith := func(lines []string) []string {
		return []string{"ledger", "confirm-place", "--allow", "pay", "--already-sent", writeFile(t, t.TempDir(), "sent.csv", strings.Join(lines, "\r\n"))}
	}
	paid, keys := readStatement(bank)
	if len(paid) != 78 {
		t.Fatalf("the lost machine paid %d invoices, want 78", len(paid))
	}
	for cause, lines := range map[string][]string{"no usable key": paid, "reach back": keys[30:], "empty": nil} {
		if r := n.run(allowWith(lines)...); r.code == 0 || !strings.Contains(r.stderr, cause) {
			t.Errorf("exit code %d and %q, want a failure that mentions %q", r.code, r.stderr, cause)
		}
	}
	for len(keys) < 100_000 {
		keys = append(keys, "ek_"+string(events.DigestOf(len(keys))))
	}
	slices.Reverse(keys) // the keys that matter are logged last
	n.mustRun(allowWith(keys)...)
	stop()
	requestInvoices(t.Context(), n.dir, producerKey, invoices)
	if got, _ := readStatement(bank); !slices.Equal(got, invoices) {
		t.Errorf("the bank paid %v, want each of the %d invoices once", got, len(invoices))
	}
	n.mustRun("verify")
}
