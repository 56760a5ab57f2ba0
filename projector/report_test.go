package projector

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A loggedCharge is an effect's spending, computed directly from the events rather than from the
// state.
type loggedCharge struct {
	tenant      events.Tenant
	at          events.Instant
	row         wire.ReportRow
	held, spent events.Amounts
	unknown     bool
}

// computeChargesFromLog scans the log, and returns the charge of each admitted effect and the
// parent of each task.
func (w *simulatedLedger) computeChargesFromLog() (map[events.EffectID]*loggedCharge, map[events.TaskID]events.TaskID) {
	all, parents := map[events.EffectID]*loggedCharge{}, map[events.TaskID]events.TaskID{}
	for _, entry := range w.entries {
		for _, ev := range entry.Events {
			c := all[ev.EffectID]
			spend := func(cost events.Amounts) {
				for u, n := range cost {
					c.spent[u] += n
				}
			}
			switch d := ev.Data.(type) {
			case events.TaskOpened:
				parents[ev.TaskID] = d.Parent
			case events.Prepared:
				c = &loggedCharge{tenant: ev.Tenant, held: maps.Clone(d.Binding.MaxCost), spent: events.Amounts{},
					row: wire.ReportRow{TaskID: d.Binding.TaskID, Operation: d.Binding.Operation, Principal: d.Context.Principal}}
				c.held["effects"], all[ev.EffectID] = 1, c
			case events.Admitted:
				c.at = entry.Time
			case events.Unknown:
				c.unknown = true
			case events.Settled:
				c.held = nil
				if spend(d.Cost); d.Outcome != events.OutcomeNoEffect {
					c.spent["effects"] = 1
				}
			case events.Completed:
				spend(d.Cost)
			case events.Contradicted:
				spend(d.Cost)
			default:
			}
		}
	}
	maps.DeleteFunc(all, func(_ events.EffectID, c *loggedCharge) bool { return c.at == 0 })
	return all, parents
}

// expectedReport uses the log to compute the rows and totals that a report for the main tenant
// should contain.
func (w *simulatedLedger) expectedReport(r wire.ReportRequest) (rows []wire.ReportRow, totals []wire.Spending) {
	all, parents := w.computeChargesFromLog()
	since, _ := events.ParseTime(r.Since)
	until, _ := events.ParseTime(r.Until)
	zone, _ := time.LoadLocation(r.Timezone)
	byGroup, byUnit := map[wire.ReportRow]wire.Spending{}, map[events.Unit]wire.Spending{}
	for _, c := range all {
		var chain []events.TaskID
		for id := c.row.TaskID; id != "" && !slices.Contains(chain, r.TaskID); id = parents[id] {
			chain = append(chain, id)
		}
		if c.tenant != "main" || c.at < since || r.Until != "" && c.at >= until || r.TaskID != "" && !slices.Contains(chain, r.TaskID) {
			continue
		}
		for _, u := range []events.Unit{"effects", "usd_cents"} {
			if _, charged := c.spent[u]; !charged && c.held == nil {
				continue
			}
			add := func(s wire.Spending) wire.Spending {
				s.Unit, s.Count, s.Spent, s.Held = u, s.Count+1, s.Spent+c.spent[u], s.Held+c.held[u]
				if c.unknown {
					s.Unknown += c.held[u]
				}
				return s
			}
			byUnit[u] = add(byUnit[u])
			for i, task := range chain {
				key := wire.ReportRow{Spending: wire.Spending{Unit: u}}
				for _, d := range r.By {
					switch d {
					case wire.ByDay:
						key.Day = c.at.Time().In(zone).Format(time.DateOnly)
					case wire.ByMonth:
						key.Month = c.at.Time().In(zone).Format("2006-01")
					case wire.ByOperation:
						key.Operation = c.row.Operation
					case wire.ByPrincipal:
						key.Principal = c.row.Principal
					case wire.ByTask:
						key.TaskID = task
						if i+1 < len(chain) {
							key.Parent = chain[i+1]
						}
					}
				}
				if i == 0 || key.TaskID != "" {
					byGroup[key] = add(byGroup[key])
				}
			}
		}
	}
	for row, s := range byGroup {
		row.Spending = s
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(a, b wire.ReportRow) int {
		for _, d := range r.By {
			if order := cmp.Compare(a.Label(d), b.Label(d)); order != 0 {
				return order
			}
		}
		return cmp.Compare(a.Unit, b.Unit)
	})
	return rows, slices.SortedFunc(maps.Values(byUnit), func(a, b wire.Spending) int { return cmp.Compare(a.Unit, b.Unit) })
}

func readAllReportPages(t fataler, q *Queries, c aggregate.Caller, r wire.ReportRequest) wire.Report {
	whole, _ := wire.ReadWholeReport(r, func(r wire.ReportRequest) (wire.Report, error) {
		page := mustCall[*wire.Report](t, q, c, wire.LedgerReport, string(events.CanonicalOf(r)))
		if r.Limit > 0 && len(page.Items) > int(r.Limit) {
			t.Fatalf("a page has %d rows", len(page.Items))
		}
		return *page, nil
	})
	return whole
}

// reportWithCost is like [simulatedLedger.newReportCommand], but with a measured cost.
func (w *simulatedLedger) reportWithCost(id events.EffectID, o events.Outcome, means events.Means, cents int64) aggregate.Command {
	r := w.newReportCommand(id, o).(aggregate.Report)
	if o != events.OutcomeUnknown && o != events.OutcomeNoEffect {
		r.Result.Means, r.Result.Cost = means, events.Amounts{"usd_cents": cents}
	}
	return r
}

func TestListsContradictedEffects(t *testing.T) {
	w := newTaskTreeFixture(t)
	want := w.createSpendingSamples()[1:2]
	p := newTestProjection(t)
	mustApply(t, p, w.entries...)
	list := func(tenant events.Tenant) (ids []events.EffectID, err error) {
		err = p.withSnapshot(func(s snapshot) error {
			return scanNewestFirst(s.rows, []span{{prefix: contradictedPrefix(tenant)}}, func(id events.EffectID, _ []byte) bool {
				ids = append(ids, id)
				return true
			})
		})
		return ids, err
	}
	if got, err := list("main"); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	if got, err := list("other"); err != nil || len(got) > 0 {
		t.Errorf("another tenant got %v, %v", got, err)
	}
}

// createSpendingSamples creates four effects and returns their IDs. The first has completed, the
// second has been contradicted, the third has overrun its reservation and the fourth is unknown.
func (w *simulatedLedger) createSpendingSamples() (ids []events.EffectID) {
	for _, task := range []events.TaskID{"a-deep", "a", "alone", "a-deep"} {
		ids = append(ids, w.mustExecute(w.newPrepareCommand(producer, "charge", task, "producer", true))[0].EffectID)
		w.mustExecute(w.newClaimCommand(ids[len(ids)-1]))
	}
	w.mustExecute(w.reportWithCost(ids[0], events.OutcomeSucceeded, events.MeansAccepted, 2), w.newReportCommand(ids[1], events.OutcomeNoEffect),
		w.reportWithCost(ids[2], events.OutcomeSucceeded, "", 9), w.newReportCommand(ids[3], events.OutcomeUnknown))
	w.mustExecute(aggregate.StartAttempt{Caller: operator, EffectID: ids[0], Dispatcher: dispatcher}, w.reportWithCost(ids[1], events.OutcomeSucceeded, "", 3))
	w.mustExecute(aggregate.EndAttempt{EffectID: ids[0], AttemptID: w.state.Effect(ids[0]).Running().AttemptID, Result: aggregate.Result{
		Outcome: events.OutcomeSucceeded, Reason: events.ReasonReconciled, Evidence: events.Evidence{Source: "query"}, Cost: events.Amounts{"usd_cents": 8}}})
	if w.state.Effect(ids[0]).Completion == nil || len(w.state.Effect(ids[1]).Contradicted) != 1 || w.state.Task("main", "top").Accounts["usd_cents"].Spent != 11 {
		w.tb.Fatal("the completion or the contradiction was not charged")
	}
	return ids
}

// spendRandomly admits and advances random effects in a task tree, over several days that span a
// month boundary.
func (w *simulatedLedger) spendRandomly(t *rapid.T, n int) {
	claimed := w.createSpendingSamples()
	for range n {
		w.at = w.at.Add(rapid.SampledFrom([]time.Duration{0, 0, time.Minute, 25 * time.Minute, 5 * time.Hour}).Draw(t, "pause"))
		if rapid.Bool().Draw(t, "new") {
			who := rapid.SampledFrom([]aggregate.Caller{producer, otherProducer}).Draw(t, "who")
			task := rapid.SampledFrom([]events.TaskID{"top", "a", "a-deep", "a-deep", "alone"}).Draw(t, "task")
			if d := w.execute(w.newPrepareCommand(who, "charge", task, events.RunID(who.Principal), true))[0]; d.Refusal == nil {
				w.mustExecute(w.newClaimCommand(d.EffectID))
				claimed = append(claimed, d.EffectID)
			}
		}
		if id := rapid.SampledFrom(claimed).Draw(t, "effect"); w.state.Effect(id) != nil {
			outcome := rapid.SampledFrom([]events.Outcome{events.OutcomeUnknown, events.OutcomeSucceeded, events.OutcomeFailed, events.OutcomeNoEffect}).Draw(t, "outcome")
			means := rapid.SampledFrom([]events.Means{"", events.MeansAccepted}).Draw(t, "means")
			if outcome != events.OutcomeSucceeded {
				means = ""
			}
			w.execute(w.reportWithCost(id, outcome, means, rapid.Int64Range(0, 9).Draw(t, "cost")))
		}
	}
}

// newTaskTreeFixture returns a test fixture that contains a tree of tasks, with its clock set to
// shortly before the end of a month.
func newTaskTreeFixture(tb testing.TB) *simulatedLedger {
	w := newSimulatedLedger(tb)
	w.mustExecute(w.newPrepareCommand(foreignProducer, "charge", "root", "r1", true))
	w.at = w.at.Add(30*24*time.Hour + 20*time.Hour)
	for _, task := range [][2]events.TaskID{{"top"}, {"a", "top"}, {"a-deep", "a"}, {"alone"}} {
		c := w.newOpenTaskCommand(task[0], 1000*time.Hour).(aggregate.OpenTask)
		c.Request.Parent, c.ExpiresAt = task[1], w.at.Add(1000*time.Hour-time.Duration(len(w.entries))*time.Second)
		w.mustExecute(c)
	}
	return w
}

// A report matches the totals that the test computes independently from the log, and also matches
// the tasks' budget accounts (invariant P11). This must be true for any period, grouping and page
// size, no matter when the backlog was stored, and even after effects have been collected.
func TestReportMatchesLog(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newTaskTreeFixture(t)
		w.spendRandomly(rt, rapid.IntRange(1, 16).Draw(rt, "steps"))
		times := []events.Instant{w.at}
		for _, e := range w.entries {
			times = append(times, e.Time, e.Time+1, periods[0].truncate(e.Time), periods[1].truncate(e.Time))
		}
		if rapid.Bool().Draw(rt, "collect") {
			w.at = w.at.Add(2000 * time.Hour)
			w.mustExecute(aggregate.Collect{Limit: 100})
		}
		p := mustOpen(rt, "p", vfs.NewMem())
		defer mustClose(rt, p)
		for _, e := range w.entries {
			if mustApply(rt, p, e); rapid.IntRange(0, 4).Draw(rt, "store") == 4 {
				p.drainBacklog()
			}
		}
		q := NewQueries(p, nil, fakeNode(0)) // a report never reads the log
		for range 4 {
			r := wire.ReportRequest{Limit: rapid.Int64Range(0, 3).Draw(rt, "limit"),
				Timezone: rapid.SampledFrom([]string{"", "Europe/Berlin", "Europe/Moscow", "Asia/Tehran", "America/St_Johns"}).Draw(rt, "zone"),
				TaskID:   rapid.SampledFrom([]events.TaskID{"", "", "top", "a"}).Draw(rt, "task"),
				By: rapid.SliceOfDistinct(rapid.SampledFrom([]wire.Dimension{wire.ByDay, wire.ByMonth, wire.ByTask, wire.ByOperation, wire.ByPrincipal}),
					rapid.ID).Draw(rt, "by")}
			a, b := rapid.SampledFrom(times).Draw(rt, "a"), rapid.SampledFrom(times).Draw(rt, "b")
			if rapid.Bool().Draw(rt, "since") {
				r.Since = min(a, b).String()
			}
			if rapid.Bool().Draw(rt, "until") {
				r.Until = max(a, b).String()
			}
			got := readAllReportPages(rt, q, operator, r)
			if rows, totals := w.expectedReport(r); !reflect.DeepEqual(got.Items, rows) || !reflect.DeepEqual(got.Totals, totals) {
				rt.Fatalf("%+v:\ngot  %v %v\nwant %v %v", r, got.Items, got.Totals, rows, totals)
			}
		}
		checkReportMatchesTaskBudgets(rt, q, w)
		if err := p.withSnapshot(func(s snapshot) error { return checkSums(s.rows) }); err != nil {
			rt.Fatal(err)
		}
	})
}

// checkReportMatchesTaskBudgets verifies that a report grouped by task matches the amounts in each
// task's budgets.
func checkReportMatchesTaskBudgets(t fataler, q *Queries, w *simulatedLedger) {
	rows := readAllReportPages(t, q, operator, wire.ReportRequest{By: []wire.Dimension{wire.ByTask}}).Items
	w.state.TasksAfter("main", "", func(task *aggregate.Task) bool {
		for u, want := range w.state.TaskView(task).Budgets {
			var got wire.ReportRow
			if i := slices.IndexFunc(rows, func(r wire.ReportRow) bool { return r.TaskID == task.ID && r.Unit == u }); i >= 0 {
				got = rows[i]
			}
			if got.Spent != want.Spent || got.Held != want.Reserved || got.Unknown != want.Unknown {
				t.Fatalf("task %s, %s: reported %+v, but its budget is %+v", task.ID, u, got, want)
			}
		}
		return true
	})
}

// An effect's cost is counted even if the effect is charged and collected in the same entry, and
// totals are capped at the maximum amount (invariant P11).
func TestReportEdgeCases(t *testing.T) {
	w := newSimulatedLedger(t)
	ids := []events.EffectID{w.createAdmittedEffect(), w.createAdmittedEffect(), w.createAdmittedEffect()}
	w.mustExecute(w.newClaimCommand(ids[0]), w.newClaimCommand(ids[1]), w.newClaimCommand(ids[2]))
	w.mustExecute(w.newReportCommand(ids[0], events.OutcomeNoEffect))
	w.at = w.at.Add(2000 * time.Hour)
	branch := w.state.Branch()
	head := branch.Head()
	entry := events.Entry{V: events.Format, LedgerID: "01LEDGER", Seq: head.Seq + 1, Prev: head.SHA256, Time: w.at + 1, Writer: "01WRITER"}
	var encoded [][]byte
	for i, c := range []aggregate.Command{w.reportWithCost(ids[0], events.OutcomeSucceeded, "", 7),
		aggregate.Acknowledge{Caller: operator, EffectID: ids[0], Reason: "checked"}, aggregate.Collect{Limit: 1}} {
		d := branch.Decide(c, aggregate.Input{At: w.at + events.Instant(i), ID: w.nextBaseID(), Seq: entry.Seq, Index: len(entry.Events)})
		entry.Events, encoded = append(entry.Events, d.Events...), append(encoded, d.Encoded...)
	}
	w.entries, w.at = append(w.entries, events.SealEncoded(entry, encoded)), w.at.Add(time.Second)
	w.state = w.replayEntries(entry.Seq)
	if w.state.Effect(ids[0]) != nil || w.state.Task("main", "root").Accounts["usd_cents"].Spent != 7 {
		t.Fatal("the entry did not charge and collect the effect")
	}
	p, q := newPopulatedProjection(t, w)
	checkReportMatchesTaskBudgets(t, q, w)

	if err := w.log.Append(t.Context(), w.entries[entry.Seq-1]); err != nil {
		t.Fatal(err)
	}
	for _, id := range ids[1:] {
		w.mustExecute(w.reportWithCost(id, events.OutcomeSucceeded, "", events.MaxAmount))
		mustApply(t, p, w.entries[len(w.entries)-1])
		checkReportMatchesTaskBudgets(t, q, w)
	}
	if mustDigest(t, p) != computeRebuiltDigest(t, w, uint64(len(w.entries))) {
		t.Error("the rows differ from a rebuilt projection")
	}
}

// If part of the log's history is missing, another copy of the ledger may have admitted an effect.
// Reports count such an effect once it has been marked unknown (invariant P11).
func TestReportCountsUnknownEffectAfterHistoryLoss(t *testing.T) {
	w := newSimulatedLedger(t)
	id := w.mustExecute(w.newPrepareCommand(producer, "charge", "root", "r1", false))[0].EffectID
	w.mustExecute(aggregate.ConfirmPlace{HistoryMissing: true, Since: w.at})
	w.mustExecute(aggregate.LoseTrack{Limit: 10})
	p, q := newPopulatedProjection(t, w)
	if got := readAllReportPages(t, q, operator, wire.ReportRequest{}).Totals; len(got) != 2 || got[1].Unknown != 5 {
		t.Fatalf("got %+v", got)
	}
	w.at = w.at.Add(48 * time.Hour)
	w.mustExecute(aggregate.StartAttempt{Caller: operator, EffectID: id, Dispatcher: dispatcher})
	w.mustExecute(aggregate.EndAttempt{EffectID: id, AttemptID: w.state.Effect(id).Running().AttemptID,
		Result: aggregate.Result{Outcome: events.OutcomeSucceeded, Reason: events.ReasonReconciled, Evidence: events.Evidence{Source: "query"}}})
	mustApply(t, p, w.entries[p.State().Seq():]...)
	if got := readAllReportPages(t, q, operator, wire.ReportRequest{Until: "2026-01-02"}).Totals; len(got) != 2 || got[1].Spent != 5 {
		t.Errorf("got %+v", got)
	}
	checkReportMatchesTaskBudgets(t, q, w)
}

// A report counts only the effects that the caller is allowed to see (invariant P7).
func TestReportCountsOnlyVisibleEffects(t *testing.T) {
	w := newTaskTreeFixture(t)
	for _, task := range []events.TaskID{"top", "a", "a", "alone"} {
		id := w.mustExecute(w.newPrepareCommand(producer, "charge", task, "r2", true))[0].EffectID
		w.mustExecute(w.newClaimCommand(id))
		w.mustExecute(w.newReportCommand(id, events.OutcomeSucceeded))
	}
	p, q := newPopulatedProjection(t, w)
	const permit, forbid = `permit (principal, action == Action::"observe", resource) `, `forbid (principal, action == Action::"observe", resource) `
	check := func(policy string, want int64, restricted string) {
		t.Helper()
		w.mustExecute(aggregate.ChangePolicy{Text: policy})
		mustApply(t, p, w.entries[p.State().Seq():]...)
		got := readAllReportPages(t, q, auditor, wire.ReportRequest{})
		var count int64
		if len(got.Totals) > 0 {
			count = got.Totals[0].Count
		}
		if count != want || fmt.Sprint(got.Restricted) != restricted {
			t.Errorf("%s: %d effects, restricted %s; want %d, %s", policy, count, got.Restricted, want, restricted)
		}
	}
	cases := []struct {
		policy          string
		live, collected int64
		restricted      string
	}{
		{permit + ";", 4, 4, "[]"},
		{permit + `; forbid (principal, action == Action::"commit", resource) when { context.payload.amount > 1 };`, 4, 4, "[]"},
		{permit + ";" + permit + `when { context.target == "nothing" };`, 4, 4, "[]"},
		{permit + `when { principal in Role::"operator" };`, 0, 0, "[charge pay]"},
		{permit + `when { resource == Operation::"charge" };`, 4, 4, "[pay]"},
		{permit + `when { context.task == "a" };`, 2, 2, "[charge pay]"},
		{permit + ";" + forbid + `when { context.task == "a" && context.payload.amount > 1 };`, 2, 2, "[charge pay]"},
		{permit + ";" + forbid + `when { context.task == "a" && context.payload.amount > 9 };`, 4, 2, "[charge pay]"},
		{permit + ";" + forbid + `unless { context has subject };`, 0, 0, "[charge pay]"},
		{permit + `when { context.target like "account/*" };`, 4, 0, "[charge pay]"},
		{permit + `when { context.max_cost.usd_cents > 5 };`, 0, 0, "[charge pay]"},
	}
	for _, c := range cases {
		check(c.policy, c.live, c.restricted)
		if listed := mustCall[*wire.List[*wire.Effect]](t, q, auditor, wire.EffectList, `{}`); len(listed.Items) != int(c.live) {
			t.Errorf("%s: the list has %d effects", c.policy, len(listed.Items))
		}
	}
	w.at = w.at.Add(2000 * time.Hour)
	w.mustExecute(aggregate.Collect{Limit: 100})
	for _, c := range cases {
		check(c.policy, c.collected, c.restricted)
	}

	check(permit+";", 4, "[]")
	if got := readAllReportPages(t, q, foreignOperator, wire.ReportRequest{By: []wire.Dimension{wire.ByTask}}); len(got.Items) != 2 || got.Items[1].Held != 5 {
		t.Errorf("the other tenant sees %+v", got)
	}
	cursor := mustCall[*wire.Report](t, q, auditor, wire.LedgerReport, `{"limit":1}`).Cursor
	for _, c := range []struct {
		who  aggregate.Caller
		body string
		want wire.Code
	}{
		{producer, `{}`, wire.Forbidden}, {approver, `{}`, wire.Forbidden}, {unknownCaller, `{}`, wire.Forbidden},
		{foreignOperator, `{"task_id":"top"}`, wire.UnknownTask},
		{operator, `{"by":["week"]}`, wire.InvalidRequest}, {operator, `{"by":["day","day"]}`, wire.InvalidRequest},
		{operator, `{"since":"2026-02-01","until":"2026-01-01"}`, wire.InvalidRequest}, {operator, `{"limit":5001}`, wire.InvalidRequest},
		{auditor, `{"by":["day"],"cursor":"` + cursor + `"}`, wire.InvalidRequest},
	} {
		if got := mustRefuse(t, q, c.who, wire.LedgerReport, c.body); got.Code != c.want {
			t.Errorf("%s, %s: refusal = %v, want %s", c.who.Actor(), c.body, got, c.want)
		}
	}
}

// A search finds effects whether they are in memory or have been evicted.
func TestSearchFindsResidentAndEvictedEffects(t *testing.T) {
	w := newSimulatedLedger(t)
	var ids []events.EffectID
	for _, ref := range []string{"ch_STRAẞE_1", "ch_2", "ch_3"} {
		id := w.mustExecute(w.newPrepareCommand(producer, "charge", "root", events.RunID("Run-"+ref[len(ref)-1:]), true))[0].EffectID
		w.mustExecute(w.newClaimCommand(id))
		r := w.newReportCommand(id, events.OutcomeSucceeded).(aggregate.Report)
		r.Result.ProviderRef = ref
		w.mustExecute(r)
		ids = append(ids, id)
	}
	dir := t.TempDir()
	p := mustOpen(t, dir, nil)
	mustApply(t, p, w.entries...)
	for _, evicted := range []bool{false, true} {
		if evicted {
			mustClose(t, p)
			var err error
			if p, err = Open(dir, Options{Resident: 1}); err != nil || p.State().InMemory(ids[0]) {
				t.Fatal("the effect was not evicted: ", err)
			}
			defer mustClose(t, p)
		}
		step := string(w.state.Effect(ids[1]).Prepared.Context.CausalID)
		for text, want := range map[string]int{"COUNT/a": 3, " strasse ": 1, "run-2": 1, strings.ToUpper(step): 1, "ch_": 3, "nothing": 0} {
			for _, state := range []string{"", "settled"} {
				list := mustCall[*wire.List[*wire.Effect]](t, newTestQueries(p, w), operator, wire.EffectList, string(events.CanonicalOf(wire.ListRequest{Search: text, State: state})))
				if len(list.Items) != want {
					t.Errorf("%q, evicted %t: found %d, want %d", text, evicted, len(list.Items), want)
				}
			}
		}
	}
}

// BenchmarkReport measures a monthly report over 10,000 and 100,000 effects, spread across 20
// operations and 10 tasks. EFFECTD_BENCH_EFFECTS overrides the number of effects.
//
// The last result was 8 ms for both sizes.
func BenchmarkReport(b *testing.B) {
	size, err := strconv.Atoi(cmp.Or(os.Getenv("EFFECTD_BENCH_EFFECTS"), "100000"))
	if err != nil {
		b.Fatal(err)
	}
	for _, n := range []int{size / 10, size} {
		b.Run(strconv.Itoa(n), func(b *testing.B) {
			q := buildMonthOfSpending(b, n)
			for _, c := range [][2]string{
				{"month", `{"since":"2026-01-01","until":"2026-02-01","by":["operation"]}`},
				{"days", `{"since":"2026-01-01","until":"2026-02-01","by":["day","operation"]}`},
				{"tasks", `{"since":"2026-01-01","until":"2026-02-01","by":["task"],"task_id":"all"}`},
				{"odd", `{"since":"2026-01-01T07:31:00Z","until":"2026-01-31T19:31:00Z"}`},
			} {
				b.Run(c[0], func(b *testing.B) {
					defer reportCPU(b, cpuTime())
					for b.Loop() {
						if r := mustCall[*wire.Report](b, q, operator, wire.LedgerReport, c[1]); c[0] != "odd" && r.Totals[0].Spent != int64(n) {
							b.Fatal(r.Totals)
						}
					}
				})
			}
			b.Run("search", func(b *testing.B) {
				defer reportCPU(b, cpuTime())
				for b.Loop() {
					for r, first := (wire.ListRequest{Search: "nothing"}), true; first || r.Cursor != ""; first = false {
						r.Cursor = mustCall[*wire.List[*wire.Effect]](b, q, operator, wire.EffectList, string(events.CanonicalOf(r))).Cursor
					}
				}
			})
		})
	}
}

// reportCPU reports the CPU time used since `began`. CPU time is less affected by other programs
// than wall time.
func reportCPU(b *testing.B, began time.Duration) {
	b.ReportMetric((cpuTime()-began).Seconds()*1000/float64(b.N), "cpu-ms/op")
}

// buildMonthOfSpending builds a projection of n effects spread evenly over January 2026.
func buildMonthOfSpending(b *testing.B, n int) *Queries {
	w := newSimulatedLedger(b)
	w.mustExecute(aggregate.OpenLedger{LedgerID: "01LEDGER", Writer: "01WRITER", Node: "n1", Program: "test", Fingerprint: events.ZeroDigest,
		Limits: events.Limits{EffectRecords: 1 << 30, LiveBytes: 1 << 40, RecordBytes: 64 << 10, PermitTTLMS: 300_000, PreparedPerPrincipal: 100_000}})
	w.mustExecute(aggregate.ChangePolicy{Text: `permit (principal, action, resource);`})
	for i := range 20 {
		w.mustExecute(w.newRegisterCommand(fmt.Sprint("op", i)))
	}
	for i := range 11 {
		c := w.newOpenTaskCommand("all", time.Duration(1000-i)*time.Hour).(aggregate.OpenTask)
		c.Request.Budgets = (events.Amounts{"usd_cents": 1 << 40, "effects": 1 << 40})
		if i > 0 {
			c.Request.TaskID, c.Request.Parent = events.TaskID(fmt.Sprint("team", i%10)), "all"
		}
		w.mustExecute(c)
	}
	p := mustOpen(b, b.TempDir(), nil)
	b.Cleanup(func() { mustClose(b, p) })
	w.snapshot = p.Snapshot
	const batch = 20 // one effect of each operation
	for i, start := 0, w.at; i < n; i += batch {
		w.at = start.Add(30 * 24 * time.Hour / time.Duration(n) * time.Duration(i))
		var prepares, claims, reports []aggregate.Command
		for j := range min(batch, n-i) {
			prepares = append(prepares, w.newPrepareCommand(producer, events.OperationName(fmt.Sprint("op", j)), events.TaskID(fmt.Sprint("team", i/batch%10)), "r1", true))
		}
		for _, d := range w.mustExecute(prepares...) {
			claims, reports = append(claims, w.newClaimCommand(d.EffectID)), append(reports, w.newReportCommand(d.EffectID, events.OutcomeSucceeded))
		}
		w.mustExecute(claims...)
		w.mustExecute(reports...)
		mustApply(b, p, w.entries...)
		w.entries = nil
	}
	if err := p.Sync(); err != nil {
		b.Fatal(err)
	}
	return newTestQueries(p, w)
}

func TestCorrectionOfAbsurdCostKeepsOtherSpendingInSums(t *testing.T) {
	spent := func(n int64) spendingSums { return spendingSums{{Unit: "usd_cents", Spent: n}} }
	if got := spent(700).add(spent(events.MaxAmount), 1).add(spent(events.MaxAmount-50), -1)[0].Spent; got != 750 {
		t.Errorf("spent = %d, want 750", got)
	}
}
