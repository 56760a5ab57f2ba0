package projector

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/timezone"
	"github.com/effectd/effectd/events/wire"
)

// report handles `ledger.report` requests, which return spending totals (invariant P11).
func (q *Queries) report(ctx context.Context, c aggregate.Caller, r wire.ReportRequest) (any, *wire.Error) {
	report, refusal := q.buildReport(ctx, c, r, false)
	if refusal != nil {
		return nil, refusal
	}
	return report, nil
}

// Report returns a page of a tenant's spending to a caller that has the log, and from which the policy
// therefore hides nothing. It ignores the request's minimum position, and sets no currencies.
func (p *Projection) Report(ctx context.Context, tenant events.Tenant, r wire.ReportRequest) (wire.Report, error) {
	report, refusal := (&Queries{projection: p}).buildReport(ctx, aggregate.Caller{Tenant: tenant}, r, true)
	if err := cmp.Or(ctx.Err(), p.Fault(), p.State().Unread()); err != nil {
		return wire.Report{}, err
	}
	if refusal != nil {
		return wire.Report{}, refusal
	}
	return *report, nil
}

func (q *Queries) buildReport(ctx context.Context, c aggregate.Caller, r wire.ReportRequest, hasLog bool) (*wire.Report, *wire.Error) {
	zone, err := timezone.Load(r.Timezone)
	if err != nil {
		return nil, wire.FieldError(wire.InvalidRequest, "timezone", err.Error())
	}
	period, refusal := q.newFilterInZone(c, wire.ListRequest{Since: r.Since, Until: r.Until}, zone)
	if refusal != nil {
		return nil, refusal
	}
	if period.until == 0 {
		period.until = aggregate.Never
	}
	if period.until < period.since {
		return nil, wire.FieldError(wire.InvalidRequest, "until", "must not be before \"since\"")
	}
	table, refusal := newReportTable(c, r, zone)
	if refusal != nil {
		return nil, refusal
	}
	if !hasLog {
		if refusal := q.awaitMinPosition(ctx, r.MinPosition, 0); refusal != nil {
			return nil, refusal
		}
	}
	var out *wire.Report
	err = q.projection.withSnapshot(func(s snapshot) error {
		user, known := s.state.User(c.Actor())
		switch {
		case !hasLog && !known:
			refusal = wire.NotInTable()
		case !hasLog && user.Role != events.RoleOperator && user.Role != events.RoleAuditor:
			refusal = wire.NewError(wire.Forbidden, "only operators and auditors can read reports")
		case r.TaskID != "" && s.state.Task(c.Tenant, r.TaskID) == nil:
			refusal = wire.NoSuchTask("task_id")
		}
		if refusal != nil {
			return nil //nolint:nilerr // a refusal is not a failure of the store
		}
		table.clock = s.state.Head().Clock
		x := &reportScan{snapshot: s, caller: c, user: user, hasLog: hasLog, root: r.TaskID, table: table,
			chains: map[events.TaskID][]events.TaskID{}, coverages: map[spendingGroup]policy.Coverage{}}
		err := x.addPeriod(ctx, period.since, period.until)
		out = table.buildPage()
		out.Restricted, out.Position = x.restrictedOperations(), s.state.Head().Last
		return err
	})
	switch {
	case err != nil:
		return nil, newUnavailableError(err)
	case refusal != nil:
		return nil, refusal
	}
	return out, nil
}

// A reportScan scans the spending that a caller may see, and adds it to a report table.
type reportScan struct {
	snapshot
	caller aggregate.Caller
	user   events.User
	hasLog bool          // the policy does not apply
	root   events.TaskID // if set, only this task and its descendants are counted
	table  *reportTable

	chains    map[events.TaskID][]events.TaskID // cached results of the chain method
	coverages map[spendingGroup]policy.Coverage // cached results of the coverage method
	// undecided is true if there is at least one group whose effects have to be checked against the
	// policy individually.
	undecided bool
}

// addPeriod adds the effects that were charged in [from, to).
func (rs *reportScan) addPeriod(ctx context.Context, from, to events.Instant) error {
	if err := rs.addSums(ctx, periods[:], from, to); err != nil || !rs.undecided {
		return err
	}
	// Check the effects of the undecided groups one by one. The policy cannot be evaluated without
	// an effect's record, so collected effects are left out of the report.
	return rs.scan(ctx, tableCharge, from, to, func(at events.Instant, g spendingGroup, s spendingSums, id []byte) {
		if rs.isSelected(g) && rs.coverage(g) == policy.CoversSome && rs.state.MaySee(rs.caller, rs.state.Effect(events.EffectID(id))) {
			rs.add(at, g, s)
		}
	})
}

// addSums adds the spending in [from, to) of each group whose effects are all visible to the
// caller. It reads the rows of the longest period (such as whole days) for as much of the range as
// possible, and fills in both ends from shorter periods and individual charges.
func (rs *reportScan) addSums(ctx context.Context, left []period, from, to events.Instant) error {
	add := func(at events.Instant, g spendingGroup, s spendingSums, _ []byte) {
		if !rs.isSelected(g) {
			return
		}
		switch rs.coverage(g) {
		case policy.CoversAll:
			rs.add(at, g, s)
		case policy.CoversSome:
			rs.undecided = true
		case policy.CoversNone:
		}
	}
	if len(left) == 0 {
		return rs.scan(ctx, tableCharge, from, to, add)
	}
	p := left[0]
	first, end := p.truncate(from+p.length-1), p.truncate(to)
	if first >= end {
		return rs.addSums(ctx, left[1:], from, to)
	}
	// A period in which one of the report's days or months begins is also read from shorter periods.
	var divided [][2]events.Instant
	err := rs.scan(ctx, p.table, first, end, func(at events.Instant, g spendingGroup, s spendingSums, _ []byte) {
		switch n := len(divided); {
		case n > 0 && at < divided[n-1][1]:
		case !rs.table.isDivided(at, at+p.length):
			add(at, g, s, nil)
		case n > 0 && at == divided[n-1][1]:
			divided[n-1][1] += p.length
		default:
			divided = append(divided, [2]events.Instant{at, at + p.length})
		}
	})
	for _, part := range append(divided, [2]events.Instant{from, first}, [2]events.Instant{end, to}) {
		if err == nil {
			err = rs.addSums(ctx, left[1:], part[0], part[1])
		}
	}
	return err
}

// scan calls f for each row of a spending table in [from, to). f must not retain `s` or `effect`.
// `effect` is set only for rows of the charge table.
func (rs *reportScan) scan(ctx context.Context, table byte, from, to events.Instant, f func(at events.Instant, g spendingGroup, s spendingSums, effect []byte)) error {
	if from >= to {
		return nil
	}
	lower := timeKey(table, rs.caller.Tenant, from)
	it, err := rs.rows.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: timeKey(table, rs.caller.Tenant, to)})
	if err != nil {
		return err
	}
	var s spendingSums
	for valid := it.First(); valid && err == nil; valid = it.Next() {
		var value []byte
		if value, err = it.ValueAndErr(); err != nil {
			break
		}
		var at events.Instant
		var rest, effect []byte
		if _, at, rest, err = cutTimeKey(withoutTable(it.Key())); err != nil {
			break
		}
		var g spendingGroup
		if table == tableCharge {
			effect = rest
			g, s, err = readCharge(s[:0], value)
		} else if g, _, err = cutGroup(rest); err == nil {
			s, err = readSums(s[:0], value)
		}
		if err == nil {
			f(at, g, s, effect)
			err = ctx.Err()
		}
	}
	return errors.Join(err, it.Error(), it.Close())
}

func (rs *reportScan) isSelected(g spendingGroup) bool {
	return rs.root == "" || rs.taskAncestry(g.task) != nil
}

// taskAncestry returns a task and its ancestors, up to the report's root task. It returns nil if
// the task is outside the report's scope.
func (rs *reportScan) taskAncestry(id events.TaskID) []events.TaskID {
	chain, known := rs.chains[id]
	if known {
		return chain
	}
	switch task := rs.state.Task(rs.caller.Tenant, id); {
	case task == nil:
	case id == rs.root, task.Parent == "" && rs.root == "":
		chain = []events.TaskID{id}
	case task.Parent != "":
		if above := rs.taskAncestry(task.Parent); above != nil {
			chain = append([]events.TaskID{id}, above...)
		}
	}
	rs.chains[id] = chain
	return chain
}

// coverage determines whether the caller is allowed to see all, some or none of a group's effects.
// Most policies do not depend on the task, so it first tries to get a single decision that applies
// to all tasks.
func (rs *reportScan) coverage(g spendingGroup) (c policy.Coverage) {
	if rs.hasLog {
		return policy.CoversAll
	}
	for _, task := range [...]events.TaskID{"", g.task} {
		key := spendingGroup{operation: g.operation, version: g.version, task: task}
		var known bool
		c, known = rs.coverages[key]
		if !known {
			c = rs.state.Observable(rs.user, g.operation, g.version, task)
			rs.coverages[key] = c
		}
		if c != policy.CoversSome {
			break
		}
	}
	return c
}

// restrictedOperations returns the operations whose effects the policy might hide from the caller.
// The result depends only on the rules, so it does not reveal whether any hidden effects actually
// exist (invariant P7).
func (rs *reportScan) restrictedOperations() (names []events.OperationName) {
	for _, o := range rs.state.Operations() {
		if rs.coverage(spendingGroup{operation: o.Contract.Name, version: o.Contract.Version}) != policy.CoversAll {
			names = append(names, o.Contract.Name)
		}
	}
	return slices.Compact(names)
}

func (rs *reportScan) add(at events.Instant, g spendingGroup, s spendingSums) {
	row := wire.ReportRow{Operation: g.operation, Principal: g.principal}
	rs.table.addTotals(s)
	if !slices.Contains(rs.table.by, wire.ByTask) {
		rs.table.add(at, row, s)
		return
	}
	chain := rs.taskAncestry(g.task)
	for i, task := range chain {
		row.TaskID, row.Parent = task, ""
		if i+1 < len(chain) {
			row.Parent = chain[i+1]
		}
		rs.table.add(at, row, s)
	}
}

// A reportTable accumulates one page of a report. It keeps at most twice as many rows as fit on a
// page.
type reportTable struct {
	clock  aggregate.Clock
	by     []wire.Dimension
	limit  int
	digest string // ties a cursor to this query
	// Each row is identified and ordered by a key made of the row's labels and unit.
	after  string // the last key of the previous page
	before string // if set, rows with this key or a greater one belong to later pages
	rows   map[string]*wire.ReportRow
	totals map[events.Unit]*wire.Spending

	zone *time.Location

	key []byte // scratch buffer reused by the add method
	// date is the cached date of the times in [dayStart, dayEnd).
	date             string
	dayStart, dayEnd events.Instant
}

func newReportTable(c aggregate.Caller, r wire.ReportRequest, zone *time.Location) (*reportTable, *wire.Error) {
	t := &reportTable{by: r.By, zone: zone, limit: int(r.Limit), rows: map[string]*wire.ReportRow{}, totals: map[events.Unit]*wire.Spending{}}
	if t.limit == 0 {
		t.limit = wire.MaxReportRows
	}
	query := wire.ReportRequest{Since: r.Since, Until: r.Until, By: r.By, TaskID: r.TaskID, Timezone: r.Timezone}
	t.digest = string(events.DigestBytes(append(events.CanonicalOf(&query), c.Actor()...))[:16])
	if r.Cursor != "" {
		raw, err := base64.RawURLEncoding.DecodeString(r.Cursor)
		var ours bool
		t.after, ours = strings.CutPrefix(string(raw), t.digest)
		if err != nil || !ours {
			return nil, wire.FieldError(wire.InvalidRequest, "cursor", "is not a valid cursor for this query")
		}
	}
	return t, nil
}

func (t *reportTable) addTotals(s spendingSums) {
	for _, x := range s {
		if t.totals[x.Unit] == nil {
			t.totals[x.Unit] = &wire.Spending{Unit: x.Unit}
		}
		t.totals[x.Unit].Add(x)
	}
}

// dateOf returns the date of a time in the report's zone, such as 2026-01-31.
func (t *reportTable) dateOf(at events.Instant) string {
	at = t.clock.WallTime(at)
	if at < t.dayStart || at >= t.dayEnd {
		local := at.Time().In(t.zone)
		year, month, day := local.Date()
		t.date = local.Format(time.DateOnly)
		t.dayStart, t.dayEnd = events.InstantOf(timezone.StartOfDay(year, month, day, t.zone)), events.InstantOf(timezone.StartOfDay(year, month, day+1, t.zone))
	}
	return t.date
}

func (t *reportTable) monthOf(at events.Instant) string { return t.dateOf(at)[:len("2006-01")] }

// isDivided reports whether the spending in [from, to) can belong to several days or months by which
// the report is grouped.
func (t *reportTable) isDivided(from, to events.Instant) bool {
	if slices.Contains(t.by, wire.ByDay) {
		return t.dateOf(from) != t.dateOf(to-1)
	}
	return slices.Contains(t.by, wire.ByMonth) && t.monthOf(from) != t.monthOf(to-1)
}

// add adds the spending s to the matching rows of the report, one row per unit. The rows are
// selected by the labels in `of` and by the date of `at`.
func (t *reportTable) add(at events.Instant, of wire.ReportRow, s spendingSums) {
	var row wire.ReportRow
	t.key = t.key[:0]
	for _, d := range t.by {
		switch d {
		case wire.ByDay:
			row.Day = t.dateOf(at)
		case wire.ByMonth:
			row.Month = t.monthOf(at)
		case wire.ByTask:
			row.TaskID, row.Parent = of.TaskID, of.Parent
		case wire.ByOperation:
			row.Operation = of.Operation
		case wire.ByPrincipal:
			row.Principal = of.Principal
		}
		// NUL is a safe separator, because labels never contain control characters
		t.key = append(append(t.key, row.Label(d)...), 0)
	}
	labels := len(t.key)
	for _, x := range s {
		t.key = append(t.key[:labels], x.Unit...)
		if string(t.key) <= t.after || t.before != "" && string(t.key) >= t.before {
			continue
		}
		sum := t.rows[string(t.key)]
		if sum == nil {
			sum = new(row)
			sum.Unit, t.rows[string(t.key)] = x.Unit, sum
		}
		sum.Add(x)
		if len(t.rows) > 2*t.limit {
			t.trim()
		}
	}
}

// trim drops the rows that cannot fit on this page, and returns the sorted keys of the remaining
// rows.
func (t *reportTable) trim() []string {
	keys := slices.Sorted(maps.Keys(t.rows))
	if len(keys) <= t.limit {
		return keys
	}
	t.before = keys[t.limit]
	for _, k := range keys[t.limit:] {
		delete(t.rows, k)
	}
	return keys[:t.limit]
}

// maxReportBytes limits the total encoded size of the rows on a page, so that the reply fits in one
// message.
const maxReportBytes = 1 << 20

func (t *reportTable) buildPage() *wire.Report {
	out := &wire.Report{}
	for _, u := range slices.Sorted(maps.Keys(t.totals)) {
		out.Totals = append(out.Totals, *t.totals[u])
	}
	keys, size := t.trim(), 0
	for _, k := range keys {
		size += len(events.CanonicalOf(t.rows[k]))
		if size > maxReportBytes {
			break
		}
		out.Items = append(out.Items, *t.rows[k])
	}
	if n := len(out.Items); n < len(keys) || t.before != "" {
		out.Cursor = base64.RawURLEncoding.EncodeToString([]byte(t.digest + keys[n-1]))
	}
	return out
}
