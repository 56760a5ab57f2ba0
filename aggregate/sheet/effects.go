package sheet

import (
	"cmp"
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

// Effects builds a CSV export with one row per effect. The set of columns depends on which cost
// units the added effects use. The zero value is an empty export that is ready to use.
type Effects struct {
	rows  []effectRow
	units map[events.Unit]bool
}

type effectRow struct {
	cells       string // the cells that precede the amounts, already encoded as CSV
	lastCells   string // the cells that follow them
	spent, held events.Amounts
}

var effectColumns = []string{"created_at", "effect_id", "state", "outcome", "completion", "reason", "operation", "resource",
	"task", "run_id", "causal_id", "principal", "subject", "provider_ref", "business_key"}

// lastEffectColumns follow the amounts, so that the columns of earlier releases keep their positions.
var lastEffectColumns = []string{"contradicted", "contradictions_open", "corrections", "token_id"}

// Add appends a row.
func (e *Effects) Add(x *wire.Effect) {
	var completion wire.Completion
	if x.Completion != nil {
		completion = *x.Completion
	}
	row := effectRow{spent: words.Charged(x)}
	reason := x.Reason
	if x.Unknown != nil {
		reason = x.Unknown.Reason
	}
	var f csvWriter
	f.addUnquoted(x.CreatedAt.Time().Format(time.RFC3339))
	f.addText(string(x.EffectID), string(x.State), string(x.Outcome), string(completion.Outcome), string(reason), string(x.Operation),
		x.Resource, string(x.TaskID), string(x.RunID), string(x.CausalID), string(x.Principal), x.Subject,
		cmp.Or(x.ProviderRef, completion.ProviderRef), x.BusinessKey)
	row.cells = string(f.bytes)

	var last csvWriter
	last.addText(strings.Join(words.Differences(x.Contradicted...), " "))
	last.addUnquoted(strconv.Itoa(x.ContradictionsOpen), strconv.Itoa(len(x.Corrections)))
	last.addText(x.TokenID)
	row.lastCells = string(last.bytes)

	if !x.State.Terminal() {
		row.held = words.OwnLines(x.TaskID, x.Reservation)
	}
	if e.units == nil {
		e.units = map[events.Unit]bool{}
	}
	for _, amounts := range []events.Amounts{row.spent, row.held, x.MaxCost} {
		for u := range amounts {
			e.units[u] = true
		}
	}
	e.rows = append(e.rows, row)
}

// CSV returns the encoded file. It has two columns for each cost unit, named `spent_UNIT` and
// `held_UNIT`.
func (e *Effects) CSV() []byte {
	delete(e.units, aggregate.UnitEffects)
	units := slices.Sorted(maps.Keys(e.units))
	var f csvWriter
	f.addUnquoted(effectColumns...)
	for _, u := range units {
		f.addText("spent_"+string(u), "held_"+string(u))
	}
	f.addUnquoted(lastEffectColumns...)
	f.endRow()
	for _, row := range e.rows {
		f.addUnquoted(row.cells)
		for _, u := range units {
			f.addUnquoted(words.Number(row.spent[u]), words.Number(row.held[u]))
		}
		f.addUnquoted(row.lastCells)
		f.endRow()
	}
	return f.finish()
}
