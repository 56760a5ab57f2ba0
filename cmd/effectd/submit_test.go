package main

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/payments"
)

// If an effect needs approval, `submit` tells the user immediately instead of waiting silently. If
// an effect did not happen, `submit` explains how to retry it.
func TestSubmitPrintsNextStep(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	writeFileInDir(t, dir, "policy.cedar", `permit (principal, action, resource); forbid (principal, action == Action::"commit", resource) when { context.max_cost.usd_cents > 1000 };`)
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "shop", "-b", "usd_cents=10000", "--holder", "main/producer").want(t, 0)
	submit := func(id, payload string) []string {
		return []string{"submit", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", id, "--wait", "terminal", "--timeout", waitTimeout.String(), "--data", dir, payload}
	}

	asks := invocation{}.startInBackground(t, strings.NewReader(""), discardCloser{io.Discard}, submit("large", `{"account":"alice","amount":1500}`)...)
	eventually(t, "submit prints a note", func() bool { return asks.errs.String() != "" })
	said := asks.errs.String()
	if !strings.Contains(said, "waiting for approval") {
		t.Fatalf("stderr: %q", said)
	}
	do("approve", regexp.MustCompile(`[0-9A-Z]{26}`).FindString(said), "--yes").want(t, 0)
	if code := asks.wait(t); code != 0 || asks.errs.String() != said {
		t.Errorf("exit code %d, stderr: %s", code, asks.errs)
	}

	if err := os.Remove(filepath.Join(dir, "secrets", payments.Token)); err != nil {
		t.Fatal(err)
	}
	effectd(t, submit("small", `{"account":"alice","amount":15}`)...).want(t, 1).wantStdout(t, "no_effect").wantStderr(t, "did not happen", "--retry --run-id r --step small")
}

type discardCloser struct{ io.Writer }

func (discardCloser) Close() error { return nil }
