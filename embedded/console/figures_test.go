package console_test

import (
	"cmp"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// variableStatusContract defines an operation whose service responds with the HTTP status given in
// the payload. If that status is 0, the service drops the connection instead.
const variableStatusContract = `
name: %s
version: 1
payload: plain
input: {type: object, properties: {amount: {type: integer}, status: {type: integer}}}
resource: item/${payload.amount}
exposes: [amount, status]
cost: {usd_cents: payload.amount}
expires: 12h
concurrency: 32
adapter: {kind: http, method: POST, url: "%s/${payload.status}", body: payload}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
  - {when: response.status == 402, outcome: failed, cost: {usd_cents: "0"}}
`

const operationCount = 20

// newLargeFixture returns a fixture whose ledger has `size` sent effects, spread across 20
// operations and a tree of tasks. The ledger also has `pending` effects that are awaiting approval.
func newLargeFixture(t testing.TB, size, pending int) *fixture {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		var status int
		_, _ = fmt.Sscanf(r.URL.Path, "/%d", &status)
		if status == 0 {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(status)
	}))
	t.Cleanup(service.Close)
	w := newFixture(t, func(w *fixture) {
		w.config = "limits: {profile: service, log_bytes: 8GiB}\n"
		w.policy += `forbid (principal, action == Action::"commit", resource) when { context.max_cost has usd_cents && context.max_cost.usd_cents > 5000 };`
		for i := range operationCount {
			name := fmt.Sprintf("op%02d", i)
			w.writeFile("operations/"+name+".yaml", fmt.Sprintf(variableStatusContract, name, service.URL))
		}
	})
	w.openTask("company", 1e12)
	w.openSubtask("company", "team", 1e11)
	w.openSubtask("team", "job", 1e10)
	const workers = 32
	var all sync.WaitGroup
	for worker := range workers {
		all.Go(func() {
			for i := worker; i < size+pending; i += workers {
				operation, amount, status, wait := i%operationCount, 1+i*37%4999, 200, wire.WaitTerminal
				if i < 300 && i%2 == 1 { // give one operation more effects than fit on a page
					operation = 0
				}
				switch {
				case i >= size:
					amount, wait = 5001+i%1000, wire.WaitNone
				case i%101 == 0 || i < 300 && i%11 == 0:
					status = []int{0, 502, 503}[i%3]
				case i%7 == 0:
					status = 402
				}
				_, err := w.submit([]events.TaskID{"team", "job", "job"}[i%3], events.OperationName(fmt.Sprintf("op%02d", operation)),
					fmt.Sprint("step-", i), map[string]any{"amount": amount, "status": status}, wait)
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	if t.Failed() {
		t.FailNow()
	}
	return w
}

// A loggedEffect holds the facts about an effect that checkCountsAndTotals needs.
type loggedEffect struct {
	id        events.EffectID
	operation events.OperationName
	task      events.TaskID
	state     wire.State
	outcome   events.Outcome
	cause     string
	cents     int64
}

// eachLogEvent reads the log as an auditor and yields each event.
func (f *fixture) eachLogEvent(yield func(*events.Event) bool) {
	js, err := jetstream.New(f.clientAs("auditor").Conn())
	if err != nil {
		f.Fatal(err)
	}
	log, err := eventlog.Attach(f.Context(), js, eventlog.Config{})
	if err != nil {
		f.Fatal(err)
	}
	for next := uint64(1); ; {
		entries, err := log.Read(f.Context(), next, 0)
		if err != nil {
			f.Fatal(err)
		}
		if len(entries) == 0 {
			return
		}
		for _, entry := range entries {
			for i := range entry.Events {
				if !yield(&entry.Events[i]) {
					return
				}
			}
			next = entry.Seq + 1
		}
	}
}

// loggedEffects reconstructs all effects from the log without using the ledger's own
// implementation. The effects are sorted by descending ID, as they are in the console's lists.
func (f *fixture) loggedEffects() (all []*loggedEffect) {
	byID := map[events.EffectID]*loggedEffect{}
	for ev := range f.eachLogEvent {
		e := byID[ev.EffectID]
		switch d := ev.Data.(type) {
		case events.Prepared:
			e = &loggedEffect{id: ev.EffectID, operation: d.Binding.Operation, task: d.Binding.TaskID, state: wire.StatePrepared, cents: d.Binding.MaxCost["usd_cents"]}
			byID[ev.EffectID], all = e, append(all, e)
		case events.Unknown:
			e.state, e.cause = wire.StateUnknown, strings.ReplaceAll(string(d.Reason), "_", " ")
			if d.Evidence != nil && d.Evidence.Status != 0 {
				e.cause = fmt.Sprint("status ", d.Evidence.Status)
			}
		case events.Settled:
			e.state, e.outcome, e.cents = wire.StateSettled, d.Outcome, d.Cost["usd_cents"]
		default: // the fixture's effects never end up in any other state
		}
	}
	slices.SortFunc(all, func(a, b *loggedEffect) int { return cmp.Compare(b.id, a.id) })
	return all
}

// countAndTotal returns the number of matching effects and their total amount.
func countAndTotal(all []*loggedEffect, matches func(*loggedEffect) bool) (n int, usd string) {
	var cents int64
	for _, e := range all {
		if matches(e) {
			n, cents = n+1, cents+e.cents
		}
	}
	return n, formatUSD(cents)
}

// formatUSD formats an amount as the console displays it.
func formatUSD(cents int64) string {
	text := fmt.Sprintf("%d.%02d", cents/100, cents%100)
	for i := len(text) - len("000.00"); i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return "USD " + text
}

var (
	markupPattern     = regexp.MustCompile(`<[^>]*>`)
	whitespacePattern = regexp.MustCompile(`\s+`)
)

// extractPageText returns the text of an HTML fragment.
func extractPageText(page string) string {
	return html.UnescapeString(whitespacePattern.ReplaceAllString(markupPattern.ReplaceAllString(page, ""), " "))
}

// assertText checks that a page's text contains a phrase. If `from` is not empty, it searches only
// the HTML between that string and the end of the enclosing list item or section.
func (f *fixture) assertText(page, from, format string, args ...any) {
	f.Helper()
	if from != "" {
		_, page, _ = strings.Cut(page, from)
		end := "</li>"
		if strings.HasPrefix(from, "id=") {
			end = "</section>"
		}
		page, _, _ = strings.Cut(page, end)
	}
	if want, text := fmt.Sprintf(format, args...), extractPageText(page); !strings.Contains(text, want) {
		f.Errorf("want %q after %q in:\n%.3000s", want, from, text)
	}
}

// mustGetPage returns the HTML of the page at path. It fails the test unless the status is 200 OK.
func (b *browser) mustGetPage(path string) string {
	b.Helper()
	status, text := b.get(path)
	if status != http.StatusOK {
		b.Fatalf("%s: status %d\n%s", path, status, text)
	}
	return text
}

// checkCountsAndTotals checks that the counts and totals on a large fixture's pages match the log
// (invariant C10).
func (f *fixture) checkCountsAndTotals() {
	all, operator, approver := f.loggedEffects(), f.newSignedInBrowser("operator"), f.newSignedInBrowser("approver")
	home, operations, tasks := operator.mustGetPage("/"), operator.mustGetPage("/operations"), operator.mustGetPage("/tasks")

	n, usd := countAndTotal(all, func(e *loggedEffect) bool { return e.state == wire.StateUnknown })
	f.assertText(home, "", "%s reserved by %d unknown effects", usd, n)
	n, usd = countAndTotal(all, func(e *loggedEffect) bool { return e.state == wire.StatePrepared })
	f.assertText(home, "", "%d effects await approval, %s", n, usd)
	f.assertText(approver.mustGetPage("/"), "", "%d effects await your approval, %s", n, usd)
	f.assertText(operator.mustGetPage("/approvals"), "", "%s in %d effects that await approval", usd, n)
	listed := 0
	for next := []string{"", "/approvals"}; next != nil; {
		page := approver.mustGetPage(next[1])
		f.assertText(page, "", "%s in %d effects that await your approval", usd, n)
		listed += strings.Count(page, `name="effect"`)
		next = regexp.MustCompile(`rel="next" href="([^"]*)"`).FindStringSubmatch(page)
	}
	if listed != n {
		f.Errorf("the inbox lists %d of %d effects", listed, n)
	}

	for i := range operationCount {
		name := events.OperationName(fmt.Sprintf("op%02d", i))
		own := slices.DeleteFunc(slices.Clone(all), func(e *loggedEffect) bool { return e.operation != name })
		succeeded := func(e *loggedEffect) bool { return e.outcome == events.OutcomeSucceeded }
		sent := slices.DeleteFunc(slices.Clone(own), func(e *loggedEffect) bool { return e.state != wire.StateSettled && e.state != wire.StateUnknown })
		good, _ := countAndTotal(sent[:min(len(sent), 25)], succeeded)
		recent := fmt.Sprintf("%d of the last %d succeeded", good, min(len(sent), 25))
		if len(sent) == 0 {
			recent = "No recent sends"
		}
		f.assertText(operations, "<b>"+string(name), "%d on record. %s", len(own), recent)
		causes := map[string]bool{}
		for _, e := range own {
			if e.state == wire.StateUnknown && !causes[e.cause] {
				causes[e.cause] = true
				n, usd := countAndTotal(own, func(o *loggedEffect) bool { return o.state == e.state && o.cause == e.cause })
				f.assertText(home, `id="incident-`+string(name), "%d unknown, %s: %s", n, usd, e.cause)
			}
		}
		if i == 0 {
			page := operator.mustGetPage("/operations/op00")
			good, _ = countAndTotal(own[:min(len(own), 500)], succeeded)
			unknown, _ := countAndTotal(own, func(e *loggedEffect) bool { return e.state == wire.StateUnknown })
			f.assertText(page, "", "The last %d of %d effects", min(len(own), 500), len(own))
			f.assertText(page, "", " %d succeeded", good)
			f.assertText(page, "", "Unknown%d in all", unknown)
			f.assertText(operations, "<b>op00", "?%d unknown", unknown)
		}
	}

	for task, subtree := range map[string]string{"company": "team job", "team": "team job", "job": "job"} {
		in := func(state wire.State) func(*loggedEffect) bool {
			return func(e *loggedEffect) bool { return e.state == state && strings.Contains(subtree, string(e.task)) }
		}
		_, spent := countAndTotal(all, in(wire.StateSettled))
		_, held := countAndTotal(all, in(wire.StateUnknown))
		for from, page := range map[string]string{"<b>" + task: tasks, `id="budgets"`: operator.mustGetPage("/task?id=" + task)} {
			f.assertText(page, from, "%s spent", spent)
			f.assertText(page, from, "%s reserved", held)
		}
		year := time.Now().Year()
		spend := operator.mustGetPage(fmt.Sprintf("/spend?from=%d-01-01&to=%d-12-31&task=%s", year-1, year+1, task))
		f.assertText(spend, `class="totals"`, "%s spent · %s held, all unknown", spent, held)
	}
	// All of the root task's effects belong to its subtasks.
	if n := strings.Count(operator.mustGetPage("/effects?task=company"), `<tr id=`); n != 50 {
		f.Errorf("the first page of the root task lists %d effects", n)
	}
}

func TestCountsAndTotalsMatchLog(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	w := newLargeFixture(t, tiertest.Pick(0, 300, 20_000), 105)
	w.checkCountsAndTotals()
	w.checkOrders()
}
