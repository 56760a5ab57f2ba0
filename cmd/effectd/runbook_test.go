package main

import (
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/porttest"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// The runbook's commands migrate an existing ledger from the embedded server to a cluster without
// repeating any effect.
func TestMigrateToCluster(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	requireNATSServer(t)
	requireNATSCLI(t)
	page := readDocPage(t, "cluster.md") + readDocPage(t, "nats-servers.md")
	dir := t.TempDir()
	data := filepath.Join(dir, "effectd-data")
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", data)...) }
	do("init").want(t, 0)
	editFile(t, filepath.Join(data, "effectd.yaml"), func(text string) string { return text + longFailoverTimeoutConfig })
	service := setUpChargeService(t, data)
	node := serve(t, data)
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	paid := func(causal string) wire.Effect {
		t.Helper()
		return decodeJSON[wire.Effect](t, do("submit", "--json", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", causal, "--wait", "terminal", "--timeout", "20s",
			`{"account":"alice","amount":10}`).want(t, 0))
	}
	before := paid("1")
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatalf("exit code %d\n%s", code, node.errs)
	}

	var cluster []docShellBlock
	for _, b := range parseShellBlocks(strings.ReplaceAll(page, "4222", strconv.Itoa(porttest.Free(t)))) {
		mark, ours := strings.CutPrefix(b.mark, "skip TestMigrateToCluster runs it")
		switch {
		case strings.HasPrefix(b.text, "effectd nats-config > "):
			// The page asks for this setting in its text.
			b.text = strings.Replace(b.text, "cluster {\n", "cluster {\n  pool_size: -1\n", 1)
			cluster = append(cluster, b)
		case strings.HasPrefix(b.text, "openssl req "), strings.HasPrefix(b.text, "nats-server -c server-"):
			cluster = append(cluster, b)
		case ours:
			// Start the cluster first, because this step needs its servers to be running.
			if strings.HasPrefix(b.text, "key=") {
				for _, s := range cluster {
					s.run(t, dir)
				}
			}
			docShellBlock{strings.TrimPrefix(mark, ": "), b.text}.run(t, dir)
		}
	}
	if len(cluster) != 5 {
		t.Fatalf("the page has %d blocks that set up the servers, want 5", len(cluster))
	}
	if again := paid("1"); !again.Repeat || again.EffectID != before.EffectID {
		t.Errorf("%+v", again)
	}
	paid("2")
	if n, again := service.Charges(); n != 2 || again != 0 {
		t.Errorf("%d charges, %d sent again, want 2", n, again)
	}
}
