package embedded

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
)

const noteOperationYAML = `name: NAME
version: 1
input: {type: object, additionalProperties: false}
resource: notes
adapter: {kind: nats}
`

// The configuration files are loaded atomically. A modified file that is based on an outdated
// revision is refused, so that it cannot undo a newer revision (invariant M8).
func TestReloadIsAtomicAndRejectsOutdatedFiles(t *testing.T) {
	t.Parallel()
	s, _ := startLeader(t, initLedgerDir(t))
	announced := func() nodefile.Info {
		t.Helper()
		info, err := nodefile.Read(s.dir.Home.Dir())
		if err != nil {
			t.Fatal(err)
		}
		return info
	}
	operation := func(name string) {
		t.Helper()
		if err := writeFile(s.dir.Home.Dir(), "operations/"+name+".yaml", strings.Replace(noteOperationYAML, "NAME", name, 1)); err != nil {
			t.Fatal(err)
		}
	}
	policy := func(change func(string) string) {
		t.Helper()
		text, err := os.ReadFile(s.dir.Home.PolicyFile())
		if err == nil {
			err = writeFile(filepath.Dir(s.dir.Home.PolicyFile()), filepath.Base(s.dir.Home.PolicyFile()), change(string(text)))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	registered := func(name string) bool {
		return s.ledger.State().Operation(events.OperationName(name), 1) != nil
	}

	operation("first")
	if err := s.rules.Reload(t.Context()); err != nil || !registered("first") {
		t.Fatalf("the operation is registered: %v, %v", registered("first"), err)
	}
	operation("second")
	policy(func(text string) string { return text + "\npermit(" })
	if err := s.rules.Reload(t.Context()); err == nil || registered("second") || !strings.Contains(announced().Refused, s.dir.Home.PolicyFile()) {
		t.Errorf("with an invalid policy: registered = %v, error = %v", registered("second"), err)
	}
	policy(func(text string) string { return strings.TrimSuffix(text, "\npermit(") })
	if err := s.rules.Reload(t.Context()); err != nil || !registered("second") || announced().Refused != "" || announced().Reloads != 3 {
		t.Errorf("registered = %v, error = %v, node.json = %+v", registered("second"), err, announced())
	}

	// Windows line endings, in the file or in the log, do not create a new policy revision.
	revised := func(is string, want int64) {
		t.Helper()
		if err := s.rules.Reload(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, _, revision := s.ledger.State().Policy(); revision != want {
			t.Errorf("%s: revision %d of the policy, want %d", is, revision, want)
		}
	}
	text, _, revision := s.ledger.State().Policy()
	windows := func(text string) string { return strings.ReplaceAll(text, "\n", "\r\n") }
	policy(func(text string) string { return "\ufeff" + windows(text) + "\r\n  " })
	revised("saved on Windows", revision)
	policy(func(string) string { return strings.TrimRight(text, "\n") })
	revised("saved without a final newline", revision)
	policy(func(string) string { return text })
	if err := s.ledger.DoSystem(t.Context(), aggregate.ChangePolicy{Text: windows(text) + "// first version\r\n", Replaces: revision}); err != nil {
		t.Fatal(err)
	}
	policy(func(text string) string { return windows(text) + "// first version\r\n" })
	revised("loaded by an earlier version", revision+1)
	policy(func(string) string { return text + "// first version\n" })
	revised("saved elsewhere", revision+1)

	// A policy with a misspelled annotation is refused, unless that policy is already in the log.
	text += "\n@approval(\"2\") forbid (principal, action, resource) when { false };"
	policy(func(string) string { return text })
	if err := s.rules.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), "did you mean @approvals?") {
		t.Errorf("reload of a misspelled annotation returned %v", err)
	}
	if err := s.ledger.DoSystem(t.Context(), aggregate.ChangePolicy{Text: text, Replaces: revision + 1}); err != nil {
		t.Fatal(err)
	}
	revised("misspelled in the log", revision+2)

	text, _, revision = s.ledger.State().Policy()
	if err := s.ledger.DoSystem(t.Context(), aggregate.ChangePolicy{Text: text + "\n// by another node", Replaces: revision}); err != nil {
		t.Fatal(err)
	}
	policy(func(text string) string { return text + "\n// by this one" })
	if err := s.rules.Reload(t.Context()); !errors.Is(err, rulesync.ErrOutdated) {
		t.Errorf("reload of an outdated file returned %v", err)
	}
	if now, _, _ := s.ledger.State().Policy(); !strings.HasSuffix(now, "by another node") {
		t.Errorf("the policy is now\n%s", now)
	}
}

// The partial node has no sweeper, so it stops before the mistaken policy has ended any effect.
func TestStartWithTheEarlierPolicyFinishesTheCheck(t *testing.T) {
	t.Parallel()
	data := initLedgerDir(t)
	s, end := startLeader(t, data)
	waiting := admitNotes(t, s, 3)
	earlier, _, _ := s.ledger.State().Policy()
	mistake := earlier + `forbid (principal, action == Action::"commit", resource);`
	if err := errors.Join(writeFile(data, "policy.cedar", mistake), s.rules.Reload(t.Context()), writeFile(data, "policy.cedar", earlier)); err != nil {
		t.Fatal(err)
	}
	end()
	n, err := Start(t.Context(), Options{Data: data, Listen: "127.0.0.1:0"})
	if err != nil {
		t.Fatalf("the start failed with %v, want a running node", err)
	}
	defer n.Stop(context.Background())
	state := n.ledger.State()
	if text, _, revision := state.Policy(); text != earlier {
		t.Errorf("revision %d is in force, want the file's policy", revision)
	}
	for _, e := range waiting {
		if got := state.Effect(e.ID); !got.State.Terminal() || got.Claim != nil || !got.IsUndecided {
			t.Errorf("effect %s is %s, want it ended by the policy and left to an operator", e.ID, got.State)
		}
	}
}
