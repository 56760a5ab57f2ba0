package main

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A task or a request can require that an operation provide certain guarantees. These requirements
// appear in the commands' output.
func TestRequiredGuaranteesAreEnforcedAndShown(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	writeFileInDir(t, dir, "operations/note.yaml", plainNoteContract)
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	ops := map[events.OperationName]wire.Operation{}
	for _, o := range decodeJSON[wire.List[wire.Operation]](t, do("operation", "list", "--json").want(t, 0)).Items {
		ops[o.Name] = o
	}
	for _, g := range events.Guarantees() {
		if _, says := ops["note"].Supports[string(g)]; !says || len(ops["note"].Supports) != len(events.Guarantees()) {
			t.Errorf("note supports %v, want one entry for each guarantee, including %s", ops["note"].Supports, g)
		}
	}
	if !ops["charge"].Supports["query"] || ops["note"].Supports["query"] {
		t.Errorf("charge supports %v and note supports %v, want query only for charge", ops["charge"].Supports, ops["note"].Supports)
	}
	if r := do("operation", "list").want(t, 0); !containsInOrder(r.out, "GUARANTEES", "charge v1", "query") {
		t.Errorf("want the operations with their guarantees:\n%s", r.out)
	}

	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer", "--require", "quest").want(t, 1).wantStderr(t, "must be one of", "query")
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer", "--require", "query").want(t, 0)
	do("task", "open", "part", "--parent", "shop", "--as", "producer", "-b", "usd_cents=100").want(t, 0)
	if r := do("task", "get", "shop").want(t, 0); !containsInOrder(r.out, "requires", "query") {
		t.Errorf("want the task to require query:\n%s", r.out)
	}
	if r := do("task", "tree").want(t, 0); !strings.Contains(r.out, "shop (requires query)") {
		t.Errorf("want the tree to show that shop requires query:\n%s", r.out)
	}
	do("submit", "-t", "part", "-o", "note", `{"text":"x"}`).want(t, 1).wantStderr(t, "unsupported", "note v1 does not guarantee query (required by task shop)")
	do("submit", "-t", "part", "-o", "charge", "--require", "preview", "--require", "audit", `{"account":"a","amount":5}`).want(t, 1).wantStderr(t, "audit, preview")
	e := decodeJSON[wire.Effect](t, do("prepare", "-t", "part", "-o", "charge", "--require", "finite_cost", "--json", `{"account":"a","amount":5}`).want(t, 0))
	if len(e.Require) != 2 {
		t.Errorf("required guarantees = %v, want 2", e.Require)
	}
	if r := do("history", string(e.EffectID)).want(t, 0); !strings.Contains(r.out, "requires finite_cost, query") {
		t.Errorf("want the history to show the required guarantees:\n%s", r.out)
	}
	do("verify").want(t, 0)

	writeFileInDir(t, dir, "policy.cedar", `permit (principal, action, resource) when { context.supports.contains("query") };`)
	do("policy", "apply").want(t, 0)
	do("task", "open", "free", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	do("submit", "-t", "free", "-o", "note", `{"text":"x"}`).want(t, 1).wantStderr(t, "policy_denied")
	do("submit", "-t", "free", "-o", "charge", `{"account":"a","amount":5}`).want(t, 0)
	do("verify").want(t, 0)
}
