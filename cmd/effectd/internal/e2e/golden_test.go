package e2e

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/auditor"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/effects"
	"github.com/effectd/effectd/cmd/effectd/internal/node"
	"github.com/effectd/effectd/cmd/effectd/internal/owner"
	"github.com/effectd/effectd/cmd/effectd/internal/tasks"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

var update = flag.Bool("update", false, "rewrite the golden files and the generated tables of the manual")

var (
	goldenNow     = time.Date(2026, 3, 1, 12, 0, 10, 0, time.UTC)
	goldenInstant = func(d time.Duration) events.Instant { return events.InstantOf(goldenNow.Add(d)) }
)

func newGoldenEffect() *wire.Effect {
	return &wire.Effect{
		EffectID: "01JNB8QZ2M6T7W6Q3Z5X9K4C1D", State: wire.StateSettled, Operation: "charge", Version: 2, Tenant: "main", Principal: "producer",
		TaskID: "shop", RunID: "run-7", CausalID: "order-1", Resource: "account/alice",
		Permit:      &wire.Permit{State: wire.PermitConsumed, Kind: events.AuthorizationPolicy},
		MaxCost:     events.Amounts{"usd_cents": 1200, "calls": 1},
		Reservation: []events.ReservationLine{{TaskID: "root", Unit: "usd_cents", Amount: 1200}, {TaskID: "shop", Unit: "usd_cents", Amount: 1200}},
		Receipt:     &events.Receipt{ReceiptID: "rc_0f", DurablePosition: events.Position{Seq: 12, Index: 2}},
		Outcome:     events.OutcomeSucceeded, Means: events.MeansCompleted, Reason: events.ReasonClassified, ProviderRef: "ch_1",
		Evidence: &events.Evidence{Source: "adapter", Status: 201, Rule: "outcomes[0]"},
		Cost:     events.Amounts{"usd_cents": 1150},
		Charged:  events.Amounts{"usd_cents": 1150},
		Position: events.Position{Seq: 14}, CreatedAt: goldenInstant(-10 * time.Second), UpdatedAt: goldenInstant(-9800 * time.Millisecond), ExpiresAt: goldenInstant(10 * time.Minute),
	}
}

func newUnknownGoldenEffect() *wire.Effect {
	x := newGoldenEffect()
	x.State, x.Outcome, x.Means, x.Reason, x.Evidence, x.Cost, x.Charged, x.ProviderRef = wire.StateUnknown, "", "", "", nil, nil, nil, ""
	x.Unknown = &wire.Unknown{Reason: events.ReasonResponseLost, Since: goldenInstant(-time.Second), Evidence: &events.Evidence{Source: "adapter", Detail: "the connection ended"}}
	x.Attempts = []wire.Attempt{{Method: events.MethodQuery, Result: events.AttemptInconclusive, Deadline: goldenInstant(0)}, {Method: events.MethodQuery, Deadline: goldenInstant(29 * time.Second)}}
	x.Acknowledged = &wire.Acknowledged{By: "main/operator", Reason: "seen\x1b[31m", At: goldenInstant(0)}
	x.IdempotencyUntil = goldenInstant(24 * time.Hour)
	return x
}

func newWaitingGoldenEffect() *wire.Effect {
	x := newGoldenEffect()
	*x = wire.Effect{EffectID: x.EffectID, State: wire.StatePrepared, Operation: "charge", Version: 2, TaskID: "shop", Resource: x.Resource,
		Permit: &wire.Permit{State: wire.PermitPendingState}, MaxCost: x.MaxCost, CreatedAt: x.CreatedAt, UpdatedAt: x.CreatedAt, ExpiresAt: x.ExpiresAt, Repeat: true,
		Previewed: &events.Previewed{At: x.CreatedAt, Failed: "the service answered with status 503"}}
	return x
}

func newGoldenPendingApproval() *wire.Pending {
	return &wire.Pending{EffectID: "01JNB8QZ2M6T7W6Q3Z5X9K4C1D", Operation: "charge", Resource: "account/alice",
		Exposed: events.Raw(`{"account":"alice","amount":150000,"note":"` + "\u202e" + `first\u001b[2Jand a text that is long enough to be shortened"}`), Reason: "charges above 100.00 need approval",
		Preview: events.Raw(`{"balance":120000,"name":"` + "\u202e" + `Alice"}`), Previewed: &events.Previewed{At: goldenInstant(-time.Minute), Guarantees: "nothing", CheckedAgain: "the balance, by the service"},
		Budget:    map[events.Unit]wire.BudgetChange{"usd_cents": {Before: 100000, After: -50000}, "calls": {Before: 9, After: 8}, "effects": {Before: 1000, After: 999}},
		ExpiresAt: goldenInstant(4*time.Minute + 10*time.Second)}
}

func newGoldenStatement() *policy.Statement {
	return &policy.Statement{V: 1, LedgerID: "01JNB8", EffectID: "01JNB8QZ2M6T7W6Q3Z5X9K4C1D", BindingDigest: "ab12", Operation: "charge", Resource: "account/alice",
		MaxCost: events.Amounts{"usd_cents": 150000, "calls": 1}, ExpiresAt: goldenInstant(4*time.Minute + 10*time.Second), Decision: policy.DecisionApprove,
		Approver: "main/approver", IssuedAt: goldenInstant(0)}
}

func newGoldenTimeline() []effects.TimelineEvent {
	at := func(d time.Duration, data events.Data, by events.Actor) events.Event {
		return events.Event{Type: data.Type(), Data: data, Actor: by, Time: goldenInstant(d), Operation: "charge", TaskID: "shop"}
	}
	return []effects.TimelineEvent{
		{At: events.Position{Seq: 12}, Event: at(0, events.Prepared{Binding: events.Binding{Resource: "account/alice", MaxCost: events.Amounts{"usd_cents": 1200}}}, "main/producer")},
		{At: events.Position{Seq: 12, Index: 1}, Event: at(0, events.Permitted{Permit: events.Permit{Authorization: events.Authorization{Kind: events.AuthorizationPolicy, PolicyRevision: 1}}}, events.SystemActor)},
		{At: events.Position{Seq: 12, Index: 2}, Event: at(0, events.Admitted{Reservation: []events.ReservationLine{{TaskID: "shop", Unit: "usd_cents", Amount: 1200}}}, "main/producer")},
		{At: events.Position{Seq: 13}, Event: at(3*time.Millisecond, events.Dispatched{Dispatcher: events.Dispatcher{Node: "node-a"}}, events.SystemActor)},
		{At: events.Position{Seq: 14}, Event: at(2003*time.Millisecond, events.Unknown{Reason: events.ReasonResponseLost}, events.SystemActor)},
		{At: events.Position{Seq: 15}, Event: at(65*time.Second, events.ReconcileStarted{Method: events.MethodQuery, AuthorizedBy: "main/operator"}, "main/operator")},
		{At: events.Position{Seq: 16}, Event: at(66*time.Second, events.Settled{Outcome: events.OutcomeSucceeded, Reason: events.ReasonReconciled, Cost: events.Amounts{"usd_cents": 1200},
			Evidence: events.Evidence{Status: 200}}, "main/operator")},
	}
}

func TestTablesMatchGoldenFiles(t *testing.T) {
	t.Parallel()
	task := &wire.Task{TaskID: "shop", Parent: "root", Holders: []events.Actor{"main/producer", "main/second"}, ExpiresAt: goldenInstant(25 * time.Hour),
		Closed:   &wire.TaskClosure{At: goldenInstant(-time.Minute), By: "main/operator", Reason: "done"},
		Budgets:  map[events.Unit]wire.Budget{"usd_cents": {Max: 10000, Spent: 1200, Reserved: 700, Unknown: 700, Available: 8100}, "effects": {Max: 1000, Spent: 1, Reserved: 1, Unknown: 1, Available: 998}},
		Exposure: events.Amounts{"usd_cents": 2000}}
	status := &wire.Status{LedgerID: "01JNB8", Position: events.Position{Seq: 16}, Trusted: false, Reason: "entry 9: missing", Node: "node-a", Program: "effectd/0.1.0",
		Format: events.NewestLogFormat, PolicyRevision: 3, Limits: events.Limits{Profile: "local", EffectRecords: 10000, LiveBytes: 64 << 20, LogBytes: 1 << 30}, Usage: wire.Usage{EffectRecords: 12, LiveBytes: 40_000, LogBytes: 90_000},
		Effects: map[wire.State]int64{wire.StateSettled: 11, wire.StateUnknown: 1}, Intake: wire.Intake{Serving: true, Waiting: 3, DenialsDropped: 2},
		Feed:  wire.Feed{Epoch: "01E", First: 1, Last: 40, Behind: 2},
		Heads: wire.Heads{Signing: true, Size: 41, Position: events.Position{Seq: 15}}, Time: goldenInstant(0)}
	status.Held = []wire.Held{{Operation: "charge", HeldBy: wire.HeldByUnreachable, Effects: 3, Until: goldenInstant(2 * time.Second), Detail: "connection refused"}}
	held := &wire.Effect{EffectID: "01JNB8QZ2M6T7W6Q3Z5X9K4C1E", State: wire.StateAdmitted, CausalID: "order-1#2", RetryNumber: 2, HeldBy: wire.HeldByRate, HeldUntil: goldenInstant(time.Second)}
	response := &wire.Response{EffectID: held.EffectID, Status: 400, Headers: map[string]string{"retry-after": "2", "content-type": "text/plain"}, Body: "no such\r\n\x1b[2Jcustomer", Truncated: true}
	denials := []wire.Denial{
		{Time: goldenInstant(0), Principal: "producer", Verb: wire.EffectSubmit, Code: wire.UnknownOperation, Field: "operation", Message: "no such operation", RequestSeq: 9, RunID: "run-7", CausalID: "order-2"},
		{Time: goldenInstant(-time.Second), Principal: "second", Verb: wire.EffectAdmit, Code: wire.UnknownEffect, Message: "no such effect"},
	}
	operations := []wire.Operation{
		{Name: "charge", Version: 2, Adapter: "http", Units: []events.Unit{"usd_cents"}, Supports: map[string]bool{"query": true, "idempotency": true, "preview": false}, Description: "Charge a card account."},
		{Name: "note", Version: 1, Adapter: "file", Retired: true},
	}
	budgets := func(most, spent, held, unknown, free int64) map[events.Unit]wire.Budget {
		return map[events.Unit]wire.Budget{"usd_cents": {Max: most, Spent: spent, Reserved: held, Unknown: unknown, Available: free}, "effects": {Max: 9, Available: 9}}
	}
	tree := []wire.Task{
		{TaskID: "anna", Parent: "shop", ExpiresAt: goldenInstant(time.Hour), Budgets: budgets(2000, 500, 0, 0, 1500)},
		{TaskID: "bert", Parent: "shop", ExpiresAt: goldenInstant(-time.Minute), Budgets: budgets(3000, 700, 700, 700, 1600), Exposure: events.Amounts{"usd_cents": 1000}},
		{TaskID: "one", Parent: "anna", ExpiresAt: goldenInstant(time.Hour), Budgets: budgets(1000, 0, 0, 0, 1000)},
		{TaskID: "shop", ExpiresAt: goldenInstant(time.Hour), Budgets: task.Budgets, Exposure: task.Exposure},
		{TaskID: "stray", Parent: "not-mine", ExpiresAt: goldenInstant(time.Hour), Closed: task.Closed, Budgets: budgets(1, 0, 0, 0, 1)},
		{TaskID: "two", Parent: "anna", ExpiresAt: goldenInstant(time.Hour), Budgets: budgets(1000, 0, 0, 0, 1000)},
	}
	finding := &audit.Finding{Code: "duplicate_causal_id", Position: events.Position{Seq: 9, Index: 1}, Message: "another effect has it"}
	for name, write := range map[string]func(*cli.Page){
		"effect_settled":  func(p *cli.Page) { effects.Print(p, newGoldenEffect(), goldenNow) },
		"effect_unknown":  func(p *cli.Page) { effects.Print(p, newUnknownGoldenEffect(), goldenNow) },
		"effect_prepared": func(p *cli.Page) { effects.Print(p, newWaitingGoldenEffect(), goldenNow) },
		"effect_held":     func(p *cli.Page) { effects.Print(p, held, goldenNow) },
		"response":        func(p *cli.Page) { effects.PrintResponse(p, response) },
		"effects": func(p *cli.Page) {
			view.PrintEffectTable(p, []wire.Effect{*newGoldenEffect(), *newUnknownGoldenEffect(), *newWaitingGoldenEffect()}, goldenNow)
		},
		"pending": func(p *cli.Page) {
			effects.PrintPending(p, []wire.Pending{*newGoldenPendingApproval(), {EffectID: "01JNB8QZ2M6T7W6Q3Z5X9K4C1E", Operation: "note", Resource: "note/a", Exposed: events.Raw(`{}`),
				Budget: map[events.Unit]wire.BudgetChange{"effects": {Before: 3, After: 2}}, ExpiresAt: goldenInstant(-time.Second)}}, goldenNow)
		},
		"statement": func(p *cli.Page) {
			effects.PrintStatement(p, newGoldenStatement(), newGoldenPendingApproval(), goldenNow)
		},
		"settlement": func(p *cli.Page) {
			effects.PrintSettlement(p, &policy.Settlement{V: 1, LedgerID: "01JNB8", EffectID: "01JNB8QZ2M6T7W6Q3Z5X9K4C1D", BindingDigest: "ab12", Outcome: events.OutcomeNoEffect,
				EvidenceSHA256: "cd34", Operator: "main/operator", IssuedAt: goldenInstant(0)}, newUnknownGoldenEffect(), events.Raw(`{"reference":"2026-03/17","source":"the bank's statement","who":"`+"\u202e"+`Anna"}`),
				words.ForecastSettlement(newUnknownGoldenEffect(), events.OutcomeNoEffect, nil))
		},
		"history":    func(p *cli.Page) { effects.PrintTimeline(p, newGoldenTimeline()) },
		"task":       func(p *cli.Page) { tasks.Print(p, task, goldenNow) },
		"tree":       func(p *cli.Page) { view.PrintTaskTree(p, tree, goldenNow) },
		"status":     func(p *cli.Page) { node.PrintStatus(p, status) },
		"denials":    func(p *cli.Page) { effects.PrintDenials(p, denials) },
		"operations": func(p *cli.Page) { owner.PrintOperations(p, operations, time.Time{}) },
		"run": func(p *cli.Page) {
			effects.PrintRun(p, &wire.Run{RunID: "run-7", Principal: "producer", Cancelled: true, Outcome: events.RunOutcomeCancelled, Effects: status.Effects})
		},
		"report": func(p *cli.Page) {
			auditor.PrintReport(p, &audit.Report{Entries: 16, Events: 41, Digest: "ab", First: finding, Rules: []audit.Rule{
				{Name: "chain", Checked: 16}, {Name: "causal ids", Checked: 12, Violations: 1, First: finding}, {Name: "approvals"}}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			var b bytes.Buffer
			p := cli.NewPage(&b)
			write(p)
			p.Flush()
			checkGoldenFile(t, name, b.Bytes())
		})
	}
}

// When a list is empty, the command prints a message instead of an empty table.
func TestEmptyListPrintsMessage(t *testing.T) {
	t.Parallel()
	for says, write := range map[string]func(*cli.Page){
		"no effects": func(p *cli.Page) { view.PrintEffectTable(p, nil, goldenNow) },
		"no tasks":   func(p *cli.Page) { view.PrintTaskTree(p, nil, goldenNow) },
		"no effects are waiting for your approval": func(p *cli.Page) { effects.PrintPending(p, nil, goldenNow) },
		"no operations": func(p *cli.Page) { owner.PrintOperations(p, nil, time.Time{}) },
		"no denials":    func(p *cli.Page) { effects.PrintDenials(p, nil) },
	} {
		var b bytes.Buffer
		p := cli.NewPage(&b)
		write(p)
		p.Flush()
		if b.String() != says+"\n" {
			t.Errorf("%q, want %q", b.String(), says)
		}
	}
}

// checkGoldenFile compares got with the contents of testdata/NAME.golden.
func checkGoldenFile(t *testing.T, name string, got []byte) {
	t.Helper()
	file := filepath.Join("testdata", name+".golden")
	if *update {
		if err := os.WriteFile(file, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), string(got)); diff != "" {
		t.Errorf("%s (-want +got):\n%s", file, diff)
	}
}

func TestDurationsAreFormattedReadably(t *testing.T) {
	t.Parallel()
	for want, d := range map[string]time.Duration{
		"0 ms": 0, "0.4 ms": 400 * time.Microsecond, "35 ms": 35 * time.Millisecond, "1.2 s": 1290 * time.Millisecond, "59.9 s": 59999 * time.Millisecond,
		"1 m": time.Minute, "2 m 5 s": 125 * time.Second, "1 h": time.Hour + 59*time.Second, "3 h 4 m": 3*time.Hour + 4*time.Minute,
		"2 d 3 h": 51 * time.Hour, "-1.5 s": -1500 * time.Millisecond,
	} {
		if got := words.Duration(d); got != want {
			t.Errorf("%v: got %q, want %q", d, got, want)
		}
	}
}
