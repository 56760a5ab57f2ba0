package recoverytest

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func TestWaitForNewGenerationIsReported(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	bucket := s3test.New(t) // it must outlive the nodes
	original := testnode.New(t, testnode.NewService(t))
	original.WriteFile("effectd.yaml", "backup: "+bucket.URL+"\nbackup_every: 24h\n")
	original.WriteFile("operations/refund.yaml", "{name: refund, version: 1, payload: plain, adapter: {kind: caller}}")
	original.Opts.RootKeys = testRootKeys
	original.Start()
	original.OpenTask("shop", 1_000_000)
	original.BackUp()
	original.Stop()

	r := newRestoreTarget(t, original, false)
	r.mustRestore(bucket.URL)
	r.copyUserKeys(original.Dir)
	_, err := offline.ConfirmPlace(offline.PlaceOptions{Data: r.Dir, Rules: "log", TakeBackup: true, Allow: []events.OperationName{"refund", "charge"}},
		testnode.FoldAndCheck(t, r.ReadStoredLog()))
	testnode.Must(t, err)
	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	defer release()
	bucket.InjectIntoCopies(func(string) s3test.Fault { <-released; return s3test.None })
	r.Start()

	wantReported := func(want bool) {
		t.Helper()
		status := r.Status()
		if got := slices.ContainsFunc(status.Findings, func(f wire.Finding) bool { return f.ID == "backup_generation" }); got != want {
			t.Errorf("findings = %+v, want the wait: %v", status.Findings, want)
		}
		a, err := r.UserClient("operator").Attention(t.Context())
		testnode.Must(t, err)
		if got := slices.ContainsFunc(a.Items, func(item wire.AttentionItem) bool { return strings.Contains(item.Message, "new generation") }); got != want {
			t.Errorf("attention = %+v, want the wait: %v", a.Items, want)
		}
	}
	wantReported(true)
	call := wire.BeginRequest{Operation: "refund", Key: "order-1", TaskID: "shop", Payload: events.Raw(`{}`), Claim: strings.Repeat("c", 64)}
	_, err = r.UserClient("producer").Begin(t.Context(), call)
	if testnode.RefusalCode(err) != wire.LedgerUnavailable || !strings.Contains(err.Error(), "new generation") {
		t.Errorf("a call: error = %v, want %s with the reason", err, wire.LedgerUnavailable)
	}

	release()
	testnode.Eventually(t, "the node sends", func() bool { return r.Status().Dispatching })
	wantReported(false)
	if e, err := r.UserClient("producer").Begin(t.Context(), call); err != nil || !e.Granted {
		t.Errorf("the repeated call = %+v, %v, want it granted", e, err)
	}
	if original.Start(); original.Node.Ready().Cause != wire.CauseFork {
		t.Errorf("the original starts with %+v, want the cause fork", original.Node.Ready())
	}
}
