package sheet

import (
	"cmp"
	"errors"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Effects exports effects as CSV, with one row per effect.
type Effects struct {
	Units words.Units
	// Zone adds the column `created_local` if it is not nil.
	Zone *time.Location
	// NotDone adds the columns for a list of steps that are not done: why, and the amount requested in
	// each unit.
	NotDone bool
	// Fields adds the column `field_NAME` for each of these exposed fields.
	Fields []string
}

// The amount of memory that an export uses for rows, and the size of each write.
const (
	maxKeptBytes = 4 << 20
	rowOverhead  = 1 << 10 // a generous estimate for a row's maps
	writeBytes   = 64 << 10
)

var errChanged = errors.New("the export is incomplete, because an effect that needs other columns appeared while it ran; export again")

// Write writes the effects that `list` passes to `add`. The columns depend on the units that the
// effects use, so nothing is written until `list` has returned once. If the rows were too many to
// keep in memory, Write calls `list` again and streams them. `list` must stop and return the error
// if `add` fails.
func (e Effects) Write(w io.Writer, list func(add func(*wire.Effect) error) error) error {
	var l layout
	var kept []effectRow
	size := 0
	if err := list(func(x *wire.Effect) error {
		row := e.newRow(x)
		l.include(row)
		size += len(row.cells) + len(row.lastCells) + len(row.sending) + rowOverhead
		if size <= maxKeptBytes {
			kept = append(kept, row)
		}
		return nil
	}); err != nil {
		return err
	}
	f := e.newHeader(l)
	flush := func() error {
		_, err := w.Write(f.bytes)
		f.bytes = f.bytes[:0]
		return err
	}
	if size <= maxKeptBytes {
		for _, row := range kept {
			e.addRow(f, l, row)
		}
		return flush()
	}
	if err := list(func(x *wire.Effect) error {
		row := e.newRow(x)
		if !l.fits(row) {
			return errChanged
		}
		if e.addRow(f, l, row); len(f.bytes) < writeBytes {
			return nil
		}
		return flush()
	}); err != nil {
		return err
	}
	return flush()
}

type effectRow struct {
	cells       string // the cells that precede the amounts, already encoded as CSV
	lastCells   string // the cells that follow them
	notDone     string // the cells about a step that is not done
	sending     string // the cells of sendingColumns, of the exposed fields and of unchanged_since
	spent, held events.Amounts
	requested   events.Amounts // the maximum cost
	units       []events.Unit  // the units that the effect uses, sorted
	money       []events.Unit  // those of them that have a currency
}

var effectColumns = []string{"created_at", "effect_id", "state", "outcome", "completion", "reason", "operation", "resource",
	"task", "run_id", "causal_id", "principal", "subject", "provider_ref", "business_key"}

// lastEffectColumns follow the amounts, so that the columns of earlier releases keep their positions.
var lastEffectColumns = []string{"contradicted", "contradictions_open", "corrections", "token_id", "approvers", "evidence_reference"}

// sendingColumns follow all other columns, for the same reason.
var sendingColumns = []string{"key_sent", "sent_at", "settled_at", "corrected_at", "fate"}

func (e Effects) newRow(x *wire.Effect) effectRow {
	var completion wire.Completion
	if x.Completion != nil {
		completion = *x.Completion
	}
	row := effectRow{spent: words.Charged(x), requested: x.MaxCost, sending: encodeSending(x) + e.encodeFields(x) + "," + encodeReview(x)}
	reason := x.Reason
	if x.Unknown != nil {
		reason = x.Unknown.Reason
	}
	var f csvWriter
	f.addUnquoted(x.CreatedAt.Time().Format(time.RFC3339))
	f.addText(string(x.EffectID), string(x.State), string(x.FinalOutcome()), string(completion.Outcome), string(reason), string(x.Operation),
		x.Resource, string(x.TaskID), string(x.RunID), string(x.CausalID), string(x.Principal), x.Subject,
		cmp.Or(x.ProviderRef, completion.ProviderRef), x.BusinessKey)
	row.cells = string(f.bytes)

	var approvers []string
	for _, who := range x.ApprovedBy() {
		approvers = append(approvers, strings.TrimPrefix(string(who), string(x.Tenant)+"/"))
	}
	var last csvWriter
	last.addText(strings.Join(words.Differences(x.Contradicted...), " "))
	last.addUnquoted(strconv.Itoa(x.ContradictionsOpen), strconv.Itoa(len(x.Corrections)))
	last.addText(x.TokenID, strings.Join(approvers, " "), latestReference(x))
	if e.Zone != nil {
		last.addUnquoted(x.CreatedAt.Time().In(e.Zone).Format(time.DateTime))
	}
	row.lastCells = string(last.bytes)

	if e.NotDone {
		var cells csvWriter
		n := cmp.Or(x.NotDone, &wire.NotDone{})
		cells.addUnquoted(string(n.Reason), strconv.FormatBool(n.Dropped), string(x.Advice))
		row.notDone = string(cells.bytes)
	}
	if !x.State.Terminal() {
		row.held = words.OwnLines(x.TaskID, x.Reservation)
	}
	for _, amounts := range []events.Amounts{row.spent, row.held, x.MaxCost} {
		row.units = slices.AppendSeq(row.units, maps.Keys(amounts))
	}
	slices.Sort(row.units)
	row.units = slices.DeleteFunc(slices.Compact(row.units), func(u events.Unit) bool { return u == aggregate.UnitEffects })
	for _, u := range row.units {
		if _, isMoney := e.Units.Currency(u); isMoney {
			row.money = append(row.money, u)
		}
	}
	return row
}

// encodeSending returns the cells of sendingColumns.
func encodeSending(x *wire.Effect) string {
	var f csvWriter
	// After a restore, an effect can have been sent although the log has no claim for it.
	mayBeSent := x.State == wire.StateDispatched || x.State == wire.StateUnknown || x.State == wire.StateSettled
	if mayBeSent {
		f.addText(cmp.Or(x.KeySent, string(x.IdempotencyKey)))
	} else {
		f.addText("")
	}
	var settled, corrected events.Instant
	switch {
	case x.Completion != nil:
		settled = x.Completion.At
	case x.State == wire.StateSettled && x.Evidence != nil:
		settled = x.Evidence.At
	}
	if n := len(x.Corrections); n > 0 {
		corrected = x.Corrections[n-1].At
	}
	if x.Returned != nil { // nothing else marks the row once a later attempt has paid the step
		corrected = max(corrected, x.Returned.At)
	}
	f.addUnquoted(formatTime(x.SentAt), formatTime(settled), formatTime(corrected))
	f.addText(string(x.Fate))
	return string(f.bytes)
}

// encodeFields returns the cells of the exposed fields, each preceded by a comma.
func (e Effects) encodeFields(x *wire.Effect) string {
	f := csvWriter{inRow: true}
	for _, name := range e.Fields {
		if value := x.Fields[name]; value.Kind() == '0' {
			f.addUnquoted(string(value)) // a negative number is not a formula
		} else {
			f.addText(wire.FieldText(value))
		}
	}
	return string(f.bytes)
}

// encodeReview returns the cell with which `settle --from` detects that an unknown effect has changed.
func encodeReview(x *wire.Effect) string {
	if x.State != wire.StateUnknown {
		return ""
	}
	return Quote(x.Position.String() + "@" + x.UpdatedAt.String())
}

func formatTime(at events.Instant) string {
	if at.IsZero() {
		return ""
	}
	return at.Time().Format(time.RFC3339)
}

// latestReference returns the reference that an operator cited most recently for an effect's cost.
func latestReference(x *wire.Effect) string {
	switch {
	case len(x.Corrections) > 0:
		return x.Corrections[len(x.Corrections)-1].Evidence.Reference
	case x.Completion != nil && x.Completion.Evidence.Reference != "":
		return x.Completion.Evidence.Reference
	case x.Evidence != nil:
		return x.Evidence.Reference
	}
	return ""
}

// A layout holds the properties of an export that depend on all of its rows.
type layout struct {
	units       []events.Unit // sorted
	currencies  int           // the largest number of currencies in one row
	hasNonASCII bool
}

func (l *layout) include(row effectRow) {
	for _, u := range row.units {
		if i, found := slices.BinarySearch(l.units, u); !found {
			l.units = slices.Insert(l.units, i, u)
		}
	}
	l.currencies = max(l.currencies, len(row.money))
	l.hasNonASCII = l.hasNonASCII || !isASCII(row.cells) || !isASCII(row.lastCells) || !isASCII(row.sending)
}

// currencyGroups returns the number of groups of decimal columns. The first group always exists.
func (l *layout) currencyGroups() int { return max(l.currencies, 1) }

func (l *layout) fits(row effectRow) bool {
	return len(row.money) <= l.currencyGroups() && !slices.ContainsFunc(row.units, func(u events.Unit) bool { return !slices.Contains(l.units, u) })
}

func (e Effects) newHeader(l layout) *csvWriter {
	f := &csvWriter{}
	if l.hasNonASCII || !isASCII(strings.Join(e.Fields, "")) {
		f.bytes = []byte(byteOrderMark)
	}
	f.addUnquoted(effectColumns...)
	for _, u := range l.units {
		f.addText("spent_"+string(u), "held_"+string(u))
	}
	f.addUnquoted(lastEffectColumns...)
	if e.Zone != nil {
		f.addUnquoted("created_local")
	}
	// The names do not start with spent_ or held_, because scripts find the units by those prefixes.
	for i := range l.currencyGroups() {
		suffix := ""
		if i > 0 {
			suffix = "_" + strconv.Itoa(i+1)
		}
		f.addUnquoted("currency"+suffix, "amount_spent"+suffix, "amount_held"+suffix, "amount_requested"+suffix)
	}
	if e.NotDone {
		f.addUnquoted("not_done", "dropped", "advice")
		for _, u := range l.units {
			f.addText("requested_" + string(u))
		}
	}
	f.addUnquoted(sendingColumns...)
	for _, name := range e.Fields {
		f.addText("field_" + name)
	}
	f.addUnquoted("unchanged_since")
	f.endRow()
	return f
}

func (e Effects) addRow(f *csvWriter, l layout, row effectRow) {
	f.addUnquoted(row.cells)
	for _, u := range l.units {
		f.addUnquoted(words.Number(row.spent[u]), words.Number(row.held[u]))
	}
	f.addUnquoted(row.lastCells)
	for _, u := range row.money {
		c, _ := e.Units.Currency(u)
		f.addText(c.Code)
		f.addUnquoted(e.Units.Decimal(u, row.spent[u]), e.Units.Decimal(u, row.held[u]), e.Units.Decimal(u, row.requested[u]))
	}
	for range l.currencyGroups() - len(row.money) {
		f.addUnquoted("", "", "", "")
	}
	if e.NotDone {
		f.addUnquoted(row.notDone)
		for _, u := range l.units {
			f.addUnquoted(words.Number(row.requested[u]))
		}
	}
	f.addUnquoted(row.sending)
	f.endRow()
}
