package console_test

import (
	"context"
	"encoding/csv"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector"
)

// A simulatedNode is a fake node that serves data from a real projection. The log behind the
// projection is simulated, so it can span several months.
type simulatedNode struct {
	console.Node
	world   *rehearsal.World
	queries *projector.Queries
}

func (n *simulatedNode) State() *aggregate.State { return n.world.State }
func (n *simulatedNode) Fresh(context.Context)   {}
func (n *simulatedNode) IsTrusted() bool         { return true }
func (n *simulatedNode) Now() events.Instant     { return n.world.At }

func (n *simulatedNode) Health(aggregate.Caller) console.Health {
	return console.Health{Node: rehearsal.Node}
}

func (n *simulatedNode) Standing() projector.Standing { return projector.Standing{Trusted: true} }
func (n *simulatedNode) Acknowledged() uint64         { return 0 }
func (n *simulatedNode) Distrust(string)              {}

func (n *simulatedNode) Await(ctx context.Context, _ uint64) error {
	<-ctx.Done()
	return ctx.Err()
}

func (n *simulatedNode) Read(_ context.Context, from uint64, _ int) ([]events.Stored, error) {
	return n.world.Entries[min(int(from)-1, len(n.world.Entries)):], nil
}

func (n *simulatedNode) Ask(r endpoint.Request) (any, *wire.Error) {
	if r.Verb == wire.LedgerAttention { // only a whole node serves it
		return &wire.Attention{}, nil
	}
	return n.queries.Serve()[r.Verb](context.Background(), r)
}

func (n *simulatedNode) Survey(ctx context.Context, c aggregate.Caller, r wire.ListRequest, visit func(*wire.Effect)) (bool, *wire.Error) {
	return n.queries.Survey(ctx, c, r, visit)
}

func (n *simulatedNode) TaskHistory(ctx context.Context, c aggregate.Caller, id events.TaskID, until events.Position, most int) ([]*events.Event, *wire.Error) {
	return n.queries.TaskHistory(ctx, c, id, until, most)
}

// newSpendingFixture returns a console fixture whose clock is set to February 10, with spending on
// every day since January 1. It also returns the amount in cents that the task "Zürich" and its
// subtask spent in January.
func newSpendingFixture(t *testing.T, wrappers ...func(console.Node) console.Node) (_ *fixture, january int64) {
	w := rehearsal.New()
	do := func(c aggregate.Command) events.EffectID {
		d := w.Do(c)
		if d.Refusal != nil {
			t.Fatal(d.Refusal)
		}
		return d.EffectID
	}
	do(aggregate.ChangePolicy{Text: `permit (principal, action, resource);`})
	tasks := [][2]events.TaskID{{"company"}, {"Zürich", "company"}, {"=1+1", "Zürich"}, {"<b>support</b>", "company"}}
	for _, task := range tasks {
		open := w.OpenTask(rehearsal.Operator, task[0], task[1], events.Amounts{"usd_cents": 1e9, "wires": 1000}, rehearsal.Producer)
		open.ExpiresAt = rehearsal.Start.Add(60 * 24 * time.Hour)
		do(open)
	}
	for i := range 3 * 41 {
		// Spend in the first second, at noon, and in the last second of each day.
		w.At = rehearsal.Start.Add(time.Duration(i/3)*24*time.Hour + []time.Duration{time.Second, 12 * time.Hour, 24*time.Hour - time.Second}[i%3])
		task, cents := tasks[1+(i+i/3)%3][0], int64(5000+i*i*7919%90_000)
		submit := rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: task, Operation: []events.OperationName{"charge", "wire"}[i%4/3],
			Payload: events.CanonicalOf(map[string]any{"account": "a", "amount": cents}), SealedContext: rehearsal.Sealed("run", events.CausalID(strconv.Itoa(i)))})
		submit.Admit = true
		id := do(submit)
		do(w.Claim(id))
		if i%29 == 28 {
			do(w.Report(id, events.OutcomeUnknown, nil))
			continue
		}
		do(w.Report(id, events.OutcomeSucceeded, nil))
		if i < 3*31 && task != tasks[3][0] {
			january += cents
		}
	}
	return newSimulatedFixture(t, w, wrappers...), january
}

// newSimulatedFixture returns a fixture whose console shows a simulated ledger, and supports only
// reads. The wrappers can alter the node's replies.
func newSimulatedFixture(t *testing.T, w *rehearsal.World, wrappers ...func(console.Node) console.Node) *fixture {
	p, err := projector.Open(t.TempDir(), projector.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close() })
	if err := p.ApplyMany(t.Context(), w.Entries); err != nil {
		t.Fatal(err)
	}
	node := &simulatedNode{world: w}
	node.queries = projector.NewQueries(p, node, node)
	var served console.Node = node
	for _, wrap := range wrappers {
		served = wrap(served)
	}
	c, err := console.New(console.Config{Node: served, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(c)
	t.Cleanup(server.Close)
	t.Cleanup(c.Close)
	f := &fixture{TB: t, dir: t.TempDir(), url: server.URL}
	for _, who := range []aggregate.Caller{rehearsal.Auditor, rehearsal.Approver, rehearsal.Operator} {
		seed, _ := rehearsal.Key(who).Seed()
		f.writeFile("keys/"+string(who.Principal)+".nk", string(seed))
	}
	return f
}

// sumSpentCents sums the "spent" column of a CSV report that is grouped by day and operation.
func sumSpentCents(t *testing.T, text string) (cents int64) {
	t.Helper()
	rows, err := csv.NewReader(strings.NewReader(text)).ReadAll()
	if err != nil || len(rows) == 0 || strings.Join(rows[0][:5], ",") != "day,operation,unit,count,spent" {
		t.Fatalf("%v\n%s", err, text)
	}
	for _, row := range rows {
		if row[2] == "usd_cents" {
			n, _ := strconv.ParseInt(row[4], 10, 64)
			cents += n
		}
	}
	return cents
}

func TestSpendPage(t *testing.T) {
	t.Parallel()
	w, january := newSpendingFixture(t)
	b := w.newSignedInBrowser("auditor")
	const query = "?from=2026-01-01&to=2026-01-31&task=Z%C3%BCrich"
	page, usd := b.mustGetPage("/spend"+query), formatUSD(january)
	w.assertText(page, `class="totals"`, "%s spent", usd)
	w.assertText(page, `id="by-task"`, "%s", usd)
	w.assertText(page, `id="by-task"`, "=1+1")
	if days := strings.Count(page, `<rect class="spent"`); days != 31 || strings.Contains(page, "support") {
		t.Errorf("the chart has %d days, or the page has another task:\n%s", days, page)
	}
	if got := sumSpentCents(t, b.mustGetPage("/spend.csv"+query)); got != january {
		t.Errorf("the file has %d cents instead of %d", got, january)
	}
	if text := b.mustGetPage("/spend.csv" + query + "&by=task"); !strings.HasPrefix(text, "\ufefftask,parent,") || !strings.Contains(text, `"'=1+1","Zürich"`) {
		t.Errorf("the file by task is\n%s", text)
	}
	if page := b.mustGetPage("/spend?from=2026-01-01&to=2026-12-31&unit=wires"); strings.Count(page, `<rect class="spent"`) != 2 || strings.Contains(page, "<b>support") {
		t.Errorf("a year does not have two columns, or a name is not escaped:\n%s", page)
	}
	for query, want := range map[string]string{
		"from=2025-01-01&to=2025-01-31": "No spending", "from=yesterday": "must be a date", "from=2026-02-02&to=2026-02-01": "before the start date",
		"from=1971-01-01": "longer than 10 years", "task=nothing": "No such task.",
	} {
		w.assertText(b.mustGetPage("/spend?"+query), `id="main"`, "%s", want)
	}
	for _, path := range []string{"/spend", "/spend.csv"} {
		if status, _ := w.newSignedInBrowser("approver").get(path); status != http.StatusForbidden {
			t.Errorf("%s as an approver: %d", path, status)
		}
	}
	if status, _ := b.get("/spend.csv?by=week"); status != http.StatusBadRequest {
		t.Errorf("an unknown group: %d", status)
	}
}

// A search matches a substring of any of an effect's identifiers. A bulk action then applies only
// to the matching effects.
func TestSearchEffects(t *testing.T) {
	t.Parallel()
	w := newFixture(t, func(w *fixture) {
		w.writeFile("operations/bill.yaml", strings.NewReplacer("name: note", "name: bill", "ROOT", t.TempDir()).Replace(noteContract)+`unique: {key: "invoice/${payload.text}"}
exposes: [text]`)
	})
	paid := w.pay("shop", "payroll-march", "salary-0042", "Müller", 100)
	waits := w.pay("shop", "other", "first", "alice", 6000)
	w.pay("shop", "other", "second", "bob", 6000)
	bill, err := w.submit("shop", "bill", "x", map[string]any{"text": "INV-2026-77"}, wire.WaitTerminal)
	if err != nil || paid.ProviderRef == "" {
		t.Fatal(paid.ProviderRef, err)
	}
	b := w.newSignedInBrowser("operator")
	for text, want := range map[string]events.EffectID{"MÜLL": paid.EffectID, "ary-004": paid.EffectID, "roll-ma": paid.EffectID,
		paid.ProviderRef: paid.EffectID, " Inv-2026 ": bill.EffectID} {
		if page := b.mustGetPage("/effects?search=" + url.QueryEscape(text)); strings.Count(page, "<tr id=") != 1 || !strings.Contains(page, "e-"+string(want)) {
			t.Errorf("%q does not find exactly %s:\n%s", text, want, page)
		}
	}
	w.assertText(b.mustGetPage("/effects?search=nothing"), "", "No matching effects")
	if status, _ := b.get("/effects?search=" + string(paid.IdempotencyKey)); status != http.StatusSeeOther || b.location != "/effects/"+string(paid.EffectID) {
		t.Errorf("an idempotency key leads to %d %s", status, b.location)
	}
	form := parseHiddenFields(b.mustGetPage("/effects?state=prepared&search=alic"), `class="many"`)
	form.Set("all", "1")
	form.Set("do", "revoke")
	if _, page := b.post("/act", form); !strings.Contains(page, string(waits.EffectID)) || strings.Contains(page, "bob") {
		t.Errorf("the action does not cover exactly the match:\n%s", page)
	}
}
