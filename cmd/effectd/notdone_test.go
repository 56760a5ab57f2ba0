package main

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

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

func TestOlderNodeRefusalOfNotDoneNamesUpgrade(t *testing.T) {
	type olderRequest struct {
		State string `json:"state"`
	}
	_, refusal := wire.Decode[olderRequest]([]byte(`{"not_done":true}`))
	if err := explainUnknownFilter(refusal); errors.Unwrap(err) == nil || !errors.Is(err, refusal) {
		t.Errorf("error = %#v, want the refusal with a hint", err)
	}
}
