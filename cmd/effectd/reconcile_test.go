package main

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// `reconcile --all` queries the service once for each unknown effect. If an effect's operation does
// not declare a query, the effect remains unknown, and the exit code shows that unknown effects
// remain.
func TestReconcileAll(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	text, _, _ := strings.Cut(payments.Contract(service.URL), "reconcile:\n")
	// Create a second operation that does not declare a reconciliation query.
	mute := strings.Replace(text, "name: charge", "name: mute", 1)
	if err := os.WriteFile(filepath.Join(dir, "operations", "mute.yaml"), []byte(mute), 0o600); err != nil {
		t.Fatal(err)
	}
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	do("reconcile", "--all").want(t, 0)
	for i, operation := range []string{"charge", "charge", "charge", "mute"} {
		service.LoseNext()
		do("submit", "--json", "-t", "shop", "-o", operation, "--run-id", "r", "--causal-id", strconv.Itoa(i), "--wait", "terminal",
			`{"account":"alice","amount":10}`).want(t, 3)
	}
	all := decodeJSON[reconcileSummary](t, do("reconcile", "--all", "-o", "charge", "--json").want(t, 0))
	if all.Settled != 3 || all.Unknown != 0 || all.Refused != 0 || len(all.Items) != 3 || service.Questions() != 3 {
		t.Fatalf("%+v, %d queries", all, service.Questions())
	}
	for _, x := range all.Items {
		if x.State != wire.StateSettled || x.Outcome != events.OutcomeSucceeded || x.EffectID == "" {
			t.Errorf("%+v", x)
		}
	}
	do("attention").want(t, 1).wantStdout(t, "look each up at the service")
	left := decodeJSON[reconcileSummary](t, do("reconcile", "--all", "--json").want(t, 3))
	if left.Refused != 1 || len(left.Items) != 1 || left.Items[0].Error.Code != wire.ReconciliationUnsupported {
		t.Fatalf("%+v", left)
	}
	table := do("reconcile", "--all").want(t, 3)
	if !containsInOrder(table.out, "EFFECT", "RESOURCE", "RESULT", "account/alice", "reconciliation_unsupported", "1 processed: 0 settled, 0 still unknown, 1 "+
		"not attempted") {
		t.Fatal(table.out)
	}
	for _, wrong := range [][]string{{"reconcile"}, {"reconcile", "-o", "charge", "E"}, {"reconcile", "--all", "E"}} {
		do(wrong...).want(t, 2)
	}
}
