package main

import (
	"net/http"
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
