package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/porttest"
	"github.com/effectd/effectd/events/tiertest"
)

// payMany requests the same payments each time that it is called, and waits for them to succeed.
func payMany(t *testing.T, url, key string, count int) {
	t.Helper()
	c, err := client.Open(t.Context(), client.Config{URL: url, KeyFile: key})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var all errgroup.Group
	all.SetLimit(64)
	for i := range count {
		all.Go(func() error {
			r, err := c.Do(t.Context(), client.Request{Task: "shop", Run: fmt.Sprint("run-", i/500), Step: strconv.Itoa(i), Operation: "charge",
				Payload: map[string]any{"account": "alice", "amount": 1}})
			if s, ok := r.(client.Settled); err == nil && (!ok || s.Outcome != "succeeded") {
				err = fmt.Errorf("payment %d: %v, want success", i, r)
			}
			return err
		})
	}
	if err := all.Wait(); err != nil {
		t.Fatal(err)
	}
}

// runWithoutDeadline runs a command whose duration depends on the size of the ledger and the speed
// of the machine. The -timeout flag of go test still detects a hang.
func (i invocation) runWithoutDeadline(t *testing.T, args ...string) cmdResult {
	var out, errs syncBuffer
	code := i.execute(t.Context(), strings.NewReader(i.stdin), &out, &errs, args)
	return cmdResult{code, out.String(), errs.String()}
}

// A machine with a large archived ledger is deleted, and is restored from its backup and the root
// key, to the embedded server and to a new cluster. With -short, the ledger is small.
func TestRestoreLargeLedger(t *testing.T) {
	tiertest.Soak(t)
	requireNATSServer(t)
	effects := 100_000
	if testing.Short() {
		effects = 500
	}
	l := startBackedUpLedger(t, "limits: {profile: service}\n"+longFailoverTimeoutConfig)
	effectd(t, "task", "amend", "shop", "-b", fmt.Sprint("effects=", effects), "--data", l.dir).want(t, 0)
	producer := filepath.Join(t.TempDir(), "producer.nk")
	if err := os.Rename(filepath.Join(l.dir, "keys", "producer.nk"), producer); err != nil {
		t.Fatal(err)
	}
	payMany(t, parseReadyLine(t, l.node).NATSURL, producer, effects)
	invocation{}.runWithoutDeadline(t, "archive", "run", "--keep", "0s", "--data", l.dir).want(t, 0)
	stopNode(t, l.node)
	if err := os.RemoveAll(l.dir); err != nil {
		t.Fatal(err)
	}
	owner := withRootKey(testRootKey)
	resume := func(t *testing.T, dir string, flags ...string) {
		supplyChargeSecret(t, dir)
		node := owner.serve(t, dir, flags...)
		invocation{}.runWithoutDeadline(t, "ledger", "confirm-place", "--data", dir).want(t, 0)
		payMany(t, parseReadyLine(t, node).NATSURL, producer, effects)
		if all, again := l.service.Charges(); all != effects || again != 0 {
			t.Errorf("%d charges and %d repeated sends, want %d and 0", all, again, effects)
		}
	}
	t.Run("embedded", func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "new")
		owner.runWithoutDeadline(t, "recover", "--data", dir, "--from", l.backup, "--accept-loss").want(t, 0)
		resume(t, dir)
	})
	t.Run("cluster", func(t *testing.T) {
		port := strconv.Itoa(porttest.Free(t))
		c := &runbookCluster{T: t, dir: t.TempDir(), url: "nats://127.0.0.1:" + port, blocks: parseShellBlocks(strings.ReplaceAll(readDocPage(t, "cluster.md"), "4222", port))}
		c.data = filepath.Join(c.dir, "effectd-data")
		restore := []string{"recover", "--data", c.data, "--from", l.backup, "--accept-loss", "--nats", c.url}
		owner.runWithoutDeadline(t, restore...).wantStderr(t, "effectd nats-config")
		for _, b := range c.blocks {
			if _, configure, found := strings.Cut(b.text, "for n in 1 2 3; do"); found && strings.HasPrefix(b.text, "effectd nats-config > ") {
				docShellBlock{text: "for n in 1 2 3; do" + configure}.run(t, c.dir)
			}
		}
		for i := range c.servers {
			c.startServer(i)
		}
		// Without a source, recover changes nothing, and its hint shows that JetStream has replied.
		eventually(t, "the cluster has formed", func() bool {
			r := c.runCommand(append([]string{"recover"}, c.flags()...)...)
			return strings.Contains(r.err, "pass --accept-loss")
		})
		owner.runWithoutDeadline(t, restore...).want(t, 0)
		resume(t, c.data, c.flags()...)
	})
}
