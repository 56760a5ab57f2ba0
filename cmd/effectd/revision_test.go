package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A linkedConfig is a configuration directory whose policy is a symbolic link.
type linkedConfig struct {
	t                   *testing.T
	dir, source, policy string
}

// newLinkedConfig returns a configuration directory with the policy of a data directory.
func newLinkedConfig(t *testing.T, data string) linkedConfig {
	t.Helper()
	c := linkedConfig{t: t, dir: t.TempDir(), source: t.TempDir()}
	policy, err := os.ReadFile(filepath.Join(data, "policy.cedar"))
	if err := errors.Join(err, os.Mkdir(filepath.Join(c.dir, "operations"), 0o700),
		os.Symlink(filepath.Join(c.source, "policy.cedar"), filepath.Join(c.dir, "policy.cedar"))); err != nil {
		t.Fatal(err)
	}
	c.policy = string(policy)
	return c
}

// deploy writes a revision, and a policy that ends with the comment.
func (c linkedConfig) deploy(revision int, comment string) {
	c.t.Helper()
	writeFileInDir(c.t, c.source, "policy.cedar", c.policy+"// "+comment+"\n")
	writeFileInDir(c.t, c.dir, "effectd.yaml", fmt.Sprintf("revision: %d\n", revision))
}

// Files from before the last revision change nothing, even on a node that does not watch them.
func TestLowerRevisionIsOutdatedWithoutWatch(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	config := newLinkedConfig(t, dir)
	config.deploy(2, "two")
	node := serve(t, dir, "--config", config.dir, "--watch")
	effectd(t, "operation", "retire", "charge", "1", "--data", dir).want(t, 1).wantStderr(t, "retired.yaml was not changed")
	stopNode(t, node)

	config.deploy(1, "one")
	serve(t, dir, "--config", config.dir)
	effectd(t, "policy", "show", "--data", dir).want(t, 0).wantStdout(t, "// two")
	effectd(t, "policy", "apply", "--replace", "--data", dir).want(t, 1).wantStderr(t, "revision 2 has been applied")
	config.deploy(2, "an edit of two")
	effectd(t, "policy", "apply", "--data", dir).want(t, 0).wantStdout(t, "policy revision 3")
	config.deploy(3, "three")
	effectd(t, "policy", "apply", "--data", dir).want(t, 0).wantStdout(t, "configuration revision 3")
	config.deploy(2, "two")
	effectd(t, "policy", "apply", "--data", dir).want(t, 1).wantStderr(t, "revision 3 has been applied")
	effectd(t, "policy", "show", "--data", dir).want(t, 0).wantStdout(t, "// three")
}

// Confirming a recovery leaves the files of a revision as they are. With --watch the revision
// decides whether they are loaded, and otherwise --rules does.
func TestConfirmPlaceKeepsFilesOfRevision(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, isWatched := range []bool{true, false} {
		t.Run(fmt.Sprint("watch=", isWatched), func(t *testing.T) {
			t.Parallel()
			dir := newLedgerDir(t)
			config := newLinkedConfig(t, dir)
			flags := []string{"--config", config.dir, fmt.Sprint("--watch=", isWatched)}
			config.deploy(1, "one")
			stopNode(t, serve(t, dir, flags...))
			effectd(t, "recover", "--data", dir, "--accept-loss").want(t, 0)
			config.deploy(2, "two")
			writeFileInDir(t, config.dir, "operations/charge.yaml", payments.Contract("http://127.0.0.1:1"))
			effectd(t, "ledger", "confirm-place", "--data", dir, "--rules", "log").want(t, 0)
			if _, err := os.Readlink(filepath.Join(config.dir, "policy.cedar")); err != nil || !exists(filepath.Join(config.dir, "operations", "charge.yaml")) {
				t.Fatalf("the configuration directory was changed (%v), want it as it was", err)
			}

			serve(t, dir, flags...)
			operations := decodeJSON[wire.List[wire.Operation]](t, effectd(t, "operation", "list", "--data", dir, "--json").want(t, 0)).Items
			hasPolicy := strings.Contains(effectd(t, "policy", "show", "--data", dir).want(t, 0).out, "// two")
			if hasPolicy != isWatched || (len(operations) == 1) != isWatched {
				t.Fatalf("new policy loaded = %v, %d operations; want both loaded = %v", hasPolicy, len(operations), isWatched)
			}
			if !isWatched {
				effectd(t, "ledger", "status", "--data", dir).want(t, 1).wantStdout(t, "charge.yaml are ignored")
				effectd(t, "policy", "apply", "--replace", "--data", dir).want(t, 0).wantStdout(t, "operation charge version 1")
			}
		})
	}
}
