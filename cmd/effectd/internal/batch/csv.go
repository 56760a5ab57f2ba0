package batch

import (
	"bufio"
	"io"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/sheet"
	"github.com/effectd/effectd/events"
)

// WriteCSV writes the result of each row. A spreadsheet evaluates none of the text.
func (p *Plan) WriteCSV(w io.Writer) error {
	out := bufio.NewWriter(w) // Flush returns the first error
	for r := range p.Results {
		if notASCII.MatchString(r.Step + r.ProviderRef + r.Message) {
			_, _ = out.WriteString("\uFEFF")
			break
		}
	}
	write := func(cells []string) { _, _ = out.WriteString(strings.Join(cells, ",") + "\r\n") }
	cells := []string{"line", "step", "advice", "existing", "effect_id", "state", "outcome", "provider_ref", "reason", "message"}
	for _, unit := range p.terms.Units {
		cells = append(cells, p.costColumn(unit))
	}
	write(cells)
	for r := range p.Results {
		cells = append(cells[:0], strconv.Itoa(r.Line))
		for _, text := range []string{r.Step, string(r.Advice), strconv.FormatBool(r.Existing), string(r.EffectID), string(r.State),
			string(r.Outcome), r.ProviderRef, r.Reason, p.options.Units.Refusal("", r.Message, r.Shortfall)} {
			cells = append(cells, sheet.Quote(text))
		}
		for _, unit := range p.terms.Units {
			amount := ""
			if n, isKnown := r.MaxCost[unit]; isKnown {
				amount = p.options.Units.Decimal(unit, n)
			}
			cells = append(cells, amount)
		}
		write(cells)
	}
	return out.Flush()
}

func (p *Plan) costColumn(unit events.Unit) string {
	if c, isMoney := p.options.Units.Currency(unit); isMoney {
		return "max_cost_" + c.Code
	}
	return "max_cost_" + string(unit)
}
