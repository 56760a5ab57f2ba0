package e2e

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestDroppedBusinessKeyNeedsAReason(t *testing.T) {
	t.Parallel()
	b := &books{t: t, dir: newLedgerDir(t)}
	b.addService("", "")
	node := serve(t, b.dir)
	b.writeVersion("2", uniqueInvoice)
	b.do("policy", "apply").want(t, 0)
	b.do("task", "open", "shop", "-b", "usd_cents=100000", "--holder", "producer").want(t, 0)
	b.pay("first", "a", 201)
	file := filepath.Join(b.dir, "operations/pay.yaml")
	wantRefused := func() {
		t.Helper()
		b.writeVersion("2", uniqueInvoice)
		b.do("operation", "retire", "pay", "2", "--yes").want(t, 1).wantStderr(t, "unique_dropped", "retire version 1")
		b.writeVersion("3", "")
		for _, verb := range []string{"check", "apply"} {
			b.do("policy", verb).want(t, 1).wantStderr(t, "pay.yaml", "unique_dropped", uniqueInvoice)
		}
		effectd(t, "operation", "check", file).want(t, 1).wantStdout(t, "unique_dropped")
	}
	wantRefused()
	node.signalAndWait(t, syscall.SIGTERM)
	wantRefused()
	serve(t, b.dir)
	b.do("doctor").want(t, 1).wantStdout(t, "unique_dropped")
	b.do(payArgs("again", "a")...).want(t, 1).wantStderr(t, "duplicate_effect")

	b.writeVersion("3", "because: {unique_dropped: the bank refuses a second payment of an invoice}")
	alone := t.TempDir()
	writeFileInDir(t, alone, "pay.yaml", readFile(t, file))
	for _, name := range []string{file, filepath.Join(alone, "pay.yaml")} {
		if r := effectd(t, "operation", "check", name).want(t, 0); strings.Contains(r.out, "unique") {
			t.Errorf("operation check mentions the key or the reason, want neither:\n%s", r.out)
		}
	}
	b.do("policy", "apply").want(t, 0)
	b.pay("second", "a", 201)
}
