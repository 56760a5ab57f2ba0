package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/porttest"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

var hintedCommandPattern = regexp.MustCompile(`effectd [a-z][^;,\n]*`)

// The commands in hints work as printed, from any directory.
func TestHintsRunAsPrinted(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	writeFileInDir(t, dir, "policy.cedar", largeChargePolicy)
	serve(t, dir)
	var node nodefile.Info
	readJSON(t, filepath.Join(dir, "node.json"), &node)
	key := func(role string) []string {
		return []string{"--nats", node.NATSURL, "--nkey", filepath.Join(dir, "keys", role+".nk")}
	}
	effectd(t, "task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer", "--data", dir).want(t, 0)
	submit := []string{"submit", "-t", "shop", "-o", "charge", "--wait", "terminal", `{"account":"alice","amount":10}`}
	service.LoseNext()
	unknown := effectd(t, append(submit, "--data", dir)...).want(t, 3).wantStderr(t, "may have happened, so do not submit it as a new request")
	id := string(decodeJSON[wire.List[wire.Effect]](t, effectd(t, "list", "--json", "--data", dir).want(t, 0)).Items[0].EffectID)
	for name, c := range map[string]struct {
		said     cmdResult
		commands int
	}{
		"submit, unknown":      {unknown, 2},
		"get, unknown":         {effectd(t, append([]string{"get", id}, key("operator")...)...).want(t, 3), 2},
		"history, unknown":     {effectd(t, "history", id, "--data", dir).want(t, 0), 2},
		"list, unknown":        {effectd(t, append([]string{"list"}, key("operator")...)...).want(t, 0), 1},
		"reconcile, no effect": {effectd(t, append([]string{"reconcile", "x"}, key("operator")...)...).want(t, 1), 1},
		"submit, no task":      {effectd(t, "submit", "-t", "none", "-o", "charge", "{}", "--data", dir).want(t, 1), 1},
		"submit, no approval":  {effectd(t, "submit", "-t", "shop", "-o", "charge", "--timeout", "10ms", `{"account":"alice","amount":500}`, "--data", dir).want(t, 3), 2},
		"user rotate, no user": {effectd(t, "user", "rotate", "nobody", "--data", dir).want(t, 1), 1},
	} {
		found := hintedCommandPattern.FindAllString(c.said.err, -1)
		if len(found) < c.commands {
			t.Errorf("%s suggests %d commands, want %d: %s", name, len(found), c.commands, c.said.err)
		}
		for _, command := range found {
			run := exec.CommandContext(t.Context(), "sh", "-c", strings.Replace(command, "effectd", effectdBinaryPath(t), 1))
			run.Dir = t.TempDir()
			out, _ := run.CombinedOutput()
			text := string(out)
			if strings.Contains(text, "not a ledger") || strings.Contains(text, "must be used together") || strings.Contains(text, "unknown flag") || strings.Contains(text, "forbidden:") {
				t.Errorf("%s: %s\n%s", name, command, text)
			}
		}
	}
}

// A hint names only what its reader can do.
func TestHintsFitTheirReader(t *testing.T) {
	t.Parallel()
	here := invocation{dir: t.TempDir(), env: map[string]string{"XDG_STATE_HOME": t.TempDir()}}
	wantHint := func(r cmdResult, want, unwanted string) {
		t.Helper()
		if !strings.Contains(r.err, want) || strings.Contains(r.err, unwanted) {
			t.Errorf("got %q, want %q without %q", r.err, want, unwanted)
		}
	}
	here.run(t, "init", "--example").want(t, 0)
	wantHint(here.run(t, "replay", "--at", "9"), `"--until"`, "--nats")
	wantHint(here.run(t, "list", "--at", "9"), `"--as-of"`, "--nats")
	key := filepath.Join(here.dir, defaultDataDir, "keys", "auditor.nk")
	closed := fmt.Sprintf("nats://127.0.0.1:%d", porttest.Free(t))
	wantHint(here.run(t, "verify", "--nats", closed, "--nkey", key).want(t, 4), "the ledger's owner", "effectd serve")
	if r := here.run(t, "policy", "apply").want(t, 0); r.err != "" {
		t.Errorf("applying the example printed %q, want no warning", r.err)
	}
}
