package e2e

import (
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/events/wire"
)

// The list filters give the same results whether the effects come from a running node or from a
// replay of the log.
func TestListFiltersAgreeOnNodeAndReplay(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	node := serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	for run, account := range map[string]string{"r1": "alice", "r2": "bob"} {
		do("submit", "-t", "shop", "-o", "charge", "--run-id", run, "--causal-id", "1", "--subject", "customer "+account, "--wait", "terminal", "--timeout", "20s",
			`{"account":"`+account+`","amount":1}`).want(t, 0)
	}
	at := decodeJSON[wire.List[wire.Effect]](t, do("list", "--json").want(t, 0)).Position.String()
	look := func(more ...string) {
		t.Helper()
		for _, narrow := range [][]string{{"--run-id", "r1"}, {"--resource", "account/alice"}, {"--subject", "customer alice"}, {"--run-id", "r1", "--outcome", "succeeded", "--user", "producer"}} {
			list := decodeJSON[wire.List[wire.Effect]](t, do(append(append([]string{"list", "--json"}, narrow...), more...)...).want(t, 0))
			if len(list.Items) != 1 || list.Items[0].RunID != "r1" || list.Items[0].Subject != "customer alice" {
				t.Errorf("list %v = %+v, want only the effect of run r1 for customer alice", narrow, list.Items)
			}
		}
		for _, none := range [][]string{{"--outcome", "failed"}, {"--reason", "timeout"}, {"--user", "operator"}} {
			if list := decodeJSON[wire.List[wire.Effect]](t, do(append(append([]string{"list", "--json"}, none...), more...)...).want(t, 0)); len(list.Items) != 0 {
				t.Errorf("list %v = %+v, want no effects", none, list.Items)
			}
		}
	}
	look()
	look("--as-of", at)
	do("list", "--reason", "Time Out").want(t, 1).wantStderr(t, "reason")
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatalf("exit code %d\n%s", code, node.errs)
	}
}

func TestListShowsKeysAndTimeOfSending(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "unique: {key: \"no-${payload.invoice}\"}\n", "")
	x := b.get(b.pay("a", "7", http.StatusCreated))
	if x.SentAt < x.CreatedAt || x.SentAt > x.UpdatedAt {
		t.Errorf("sent_at = %v, want it between %v and %v", x.SentAt, x.CreatedAt, x.UpdatedAt)
	}
	b.do("list").want(t, 0).wantStdout(t, "KEY\n", "no-7\n")
	b.do("list", "--csv").want(t, 0).wantStdout(t, `"`+string(x.IdempotencyKey)+`",`+x.SentAt.Time().Format(time.RFC3339))
}

// An operator follows the status to the list of expired payments, and gives them up.
func TestDroppedStepsAreReportedUntilRevoked(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	request := []string{"-t", "shop", "-o", "charge", "--step", "s", `{"account":"alice","amount":70}`}
	for _, run := range []string{"r1", "r2", "r3"} {
		do(append([]string{"prepare", "--run-id", run, "--expires", "50ms"}, request...)...)
		do("get", "--run-id", run, "--step", "s", "--wait", "terminal", "--timeout", "60s").wantStdout(t, "expired (dropped)")
	}
	// A replay up to a position uses the time of that entry, so the log needs one after the last expiry.
	do(append([]string{"submit", "--run-id", "paid", "--wait", "terminal", "--timeout", "60s"}, request...)...).want(t, 0)
	warnings := func() []string {
		return slices.DeleteFunc(decodeJSON[wire.Status](t, do("ledger", "status", "--json")).Warnings, func(w string) bool { return !strings.Contains(w, "dropped") })
	}
	if got := warnings(); len(got) != 1 || !strings.Contains(got[0], "3 steps were dropped") || !strings.Contains(got[0], "2.10") {
		t.Errorf("warnings = %q, want one about 3 steps for USD 2.10", got)
	}
	do("list", "--not-done", "--dropped").want(t, 0).wantStdout(t, "expired (dropped)", "0.70", "retry", "NEXT", "total: ").wantStderr(t, "another step may have done the same work")
	do("list", "--not-done", "--csv", "--run-id", "r2").want(t, 0).wantStdout(t, "not_done,dropped,advice", "expired,true,retry,70")
	list := decodeJSON[wire.List[wire.Effect]](t, do("list", "--not-done", "--json").want(t, 0))
	past := decodeJSON[wire.List[wire.Effect]](t, do("list", "--not-done", "--json", "--as-of", list.Position.String()).want(t, 0))
	if len(list.Items) != 3 || len(past.Items) != 3 {
		t.Errorf("the node lists %d steps and a replay %d, want 3", len(list.Items), len(past.Items))
	}

	do("revoke", "--operation", "charge").want(t, 2)
	do("revoke", "--dropped", "--run-id", "r1").want(t, 0).wantStdout(t, "1 dropped step revoked, 0 refused")
	do("revoke", "--dropped", "--reason", "paid by hand").want(t, 0).wantStdout(t, "2 dropped steps revoked, 0 refused")
	do("list", "--not-done").want(t, 0).wantStdout(t, "no effects")
	if got := warnings(); len(got) > 0 {
		t.Errorf("warnings = %q, want none", got)
	}
	do("verify").want(t, 0)
}

func TestEmptyListNamesHistoryOfEarlierStates(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	lost := b.pay("invoice-7", "A", http.StatusInternalServerError)
	b.do("list", "--reason", "unclassified_response").want(t, 0).wantStdout(t, lost)
	b.do(withEvidence("found", "settle", lost, "--outcome", "succeeded", "--yes")...).want(t, 0)
	for _, filter := range []string{"--reason unclassified_response", "--reason unclassified_response --as operator -o pay -t shop --run-id r",
		"--state unknown --since 1h", "--state dispatched --until 0s", "--state unknown --since 1h --as-of 0s"} {
		r := b.do(strings.Fields("list "+filter)...).want(t, 0).wantStdout(t, "no effects").wantStderr(t, "looks only at the")
		hints := suggestedCommands(r)
		if len(hints) != 1 {
			t.Fatalf("list %s suggests %v, want one command", filter, hints)
		}
		effectd(t, hints[0]...).want(t, 0).wantStdout(t, lost, "STEP", "invoice-7")
	}
	for _, filter := range []string{"--state unknown", "--contradicted", "--reason not_sent", "--state refused --since 1h"} {
		if r := b.do(strings.Fields("list "+filter)...).want(t, 0); strings.Contains(r.err, "history") {
			t.Errorf("list %s printed %q, want no note about earlier states", filter, r.err)
		}
	}
	for _, command := range []string{"list", "replay"} {
		b.do(command).want(t, 0).wantStdout(t, "STEP", "invoice-7")
	}
}
