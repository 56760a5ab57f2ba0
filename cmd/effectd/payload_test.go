package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// After a protected payload is shredded, the log still passes verification and `ledger usage` still
// counts the record.
func TestPayloadShred(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	file := filepath.Join(dir, "operations", "charge.yaml")
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, []byte(strings.Replace(string(text), "payload: plain", "payload: protected", 1)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	if r := do("doctor").want(t, 0); !strings.Contains(r.out, "key for the protected payloads of charge") {
		t.Error(r.out)
	}
	node := serve(t, dir)
	do("task", "open", "shop", "--budget", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	e := decodeJSON[wire.Effect](t, do("submit", "-t", "shop", "-o", "charge", `{"account":"alice","amount":5}`, "--wait", "terminal", "--json").want(t, 0))
	for _, says := range []string{"Shredded the data", "already been erased"} {
		if r := do("payload", "shred", string(e.EffectID), "--reason", "test").want(t, 0); !strings.Contains(r.out, says) {
			t.Errorf("%s, want %q", r.out, says)
		}
	}
	r := do("ledger", "usage").want(t, 0)
	for _, says := range []string{"records 1 live state", "producer charge 1"} {
		if !strings.Contains(strings.Join(strings.Fields(r.out), " "), says) {
			t.Errorf("%s\nwant %q", r.out, says)
		}
	}
	if r := do("verify").want(t, 0); !strings.Contains(r.out, "1 protected payload is") || !strings.Contains(r.out, "Every rule holds") {
		t.Error(r.out)
	}
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d", code)
	}
}
