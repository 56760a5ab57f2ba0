package main

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/certtest"
)

// The MCP server connects to a node that starts later, and reconnects when the node restarts with a
// different port and certificate.
func TestMCPServerReconnectsToNode(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	editFile(t, filepath.Join(dir, "effectd.yaml"), func(text string) string { return text + "tls: {cert: server.pem, key: server.key}\n" })
	a := connectAgent(t, dir)
	if r := a.pay(t, "first", "first", 100); !strings.Contains(r.text, "did not send anything") || r.EffectID != "" {
		t.Fatalf("without a node: %s", r.text)
	}
	for _, step := range []string{"first", "second"} {
		certtest.New(t).Issue(t, dir, step+".test", time.Now().Add(time.Hour))
		node := serve(t, dir)
		if step == "first" {
			effectd(t, "task", "open", "bills", "-b", "usd_cents=2000", "--holder", "main/producer", "--data", dir).want(t, 0)
		}
		eventually(t, "the payment", func() bool { return strings.HasPrefix(a.pay(t, step, step, 100).text, "Done") })
		wantCharged(t, service, step, 1)
		node.signalAndWait(t, syscall.SIGTERM)
	}
}

func TestMCPServerReportsMissingNodeOnce(t *testing.T) {
	t.Parallel()
	r := effectd(t, "mcp", "--task", "bills", "--data", newLedgerDir(t))
	if strings.Contains(r.err, "unreachable: ledger unreachable") || strings.Count(r.err, "effectd serve") != 1 {
		t.Error(r.err)
	}
}
