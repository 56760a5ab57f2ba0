package effects

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/match"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
)

// maxShownFindings is the number of findings of each class that the table shows.
const maxShownFindings = 20

func (c *MatchCmd) printWarnings(e *cli.Env, result *match.Result, ledger *match.Books) {
	if n := len(result.Notes); n > 0 {
		e.Note("note: ignored %s with a balance or a note, beginning with line %d", words.Count(n, "line", "lines"), result.Notes[0])
	}
	if result.Excluded > 0 {
		e.Note("warning: --where leaves out %s with an effect's key, which may include a second payment", words.Count(result.Excluded, "row", "rows"))
	}
	if result.MatchedRows+result.Excluded == 0 {
		e.Note("warning: no row names an effect of %s; check the file's period, --by and --key-column", c.Operation)
	}
	printRespellings(e, result.Respellings)
	if result.IsSignInDoubt {
		e.Note("warning: the file does not show whether payments are negative or positive; pass --sign negative or --sign positive")
	}
	if c.AmountColumn == "" {
		e.Note("warning: without --amount-column, amounts are not compared, and a return counts as a payment")
	}
	if n := result.CountOmitted(); n > 0 && c.WriteUnknown != "" {
		e.Note("warning: --write-unknown omits %s that a row may refer to; check each with the service", words.Count(n, "unknown effect", "unknown effects"))
	}
	if ledger.Foreign > 0 {
		e.Note("warning: the comparison leaves out %s in other currencies", words.Count(ledger.Foreign, "effect", "effects"))
	}
}

func printRespellings(e *cli.Env, pairs []match.Respelling) {
	for _, p := range pairs[:min(len(pairs), maxShownFindings)] {
		e.Note("warning: %q (effect %s) and %q (effect %s) have the same cost and differ only in their spelling; "+
			"check whether one invoice was paid twice", p.Names[0], p.First.ID, p.Names[1], p.Second.ID)
	}
	if more := len(pairs) - maxShownFindings; more > 0 {
		e.Note("warning: and %d more such pairs, which --out FILE marks", more)
	}
}

func (c *MatchCmd) writeFiles(result *match.Result) error {
	if c.Out != "" {
		if err := os.WriteFile(c.Out, result.FindingsCSV(), 0o600); err != nil {
			return fmt.Errorf("--out: %w", err)
		}
	}
	if c.WriteUnknown != "" {
		if err := os.WriteFile(c.WriteUnknown, result.UnknownCSV(), 0o600); err != nil {
			return fmt.Errorf("--write-unknown: %w", err)
		}
	}
	return nil
}

// report prints the findings that do not agree, and then the summary. It fails if there are any.
func (c *MatchCmd) report(e *cli.Env, result *match.Result, settled int) error {
	summary := result.Summarize()
	summary.Settled = settled
	allAgree := summary.Counts[match.Agrees] == len(result.Findings)
	if e.JSON {
		for _, f := range result.Findings {
			if f.Class != match.Agrees {
				e.PrintJSON(result.Describe(f))
			}
		}
	} else if !allAgree {
		e.PrintPage(func(p *cli.Page) { printMatchFindings(p, result) })
	}
	e.Show(summary, func(p *cli.Page) { printMatchSummary(p, summary) })
	if allAgree {
		return nil
	}
	if !e.JSON {
		c.printHints(e, result.Unit, summary.Counts, result.Findings)
	}
	return cli.ExitRefused
}

func printMatchFindings(p *cli.Page, result *match.Result) {
	figure := func(n *int64) string {
		if n == nil {
			return "-"
		}
		return p.Figure(result.Unit, *n)
	}
	p.Row("CLASS", "KEY", "LINE", "LEDGER", "STATEMENT", "EFFECT", "DETAIL")
	omitted := 0
	for _, class := range match.Classes {
		shown := 0
		for _, f := range result.Findings {
			if f.Class != class || class == match.Agrees {
				continue
			}
			shown++
			if shown > maxShownFindings {
				omitted++
				continue
			}
			l := result.Describe(f)
			p.Row(string(class), l.Key, l.JoinLines(), figure(l.Ledger), figure(l.Statement), cmp.Or(l.JoinEffects(), "-"), p.AddConnectionFlags(l.Detail))
		}
	}
	if omitted > 0 {
		p.Line(fmt.Sprintf("and %d more, which --out FILE lists", omitted))
	}
	p.Line("")
}

// printWholeRows shows every cell of the rows that name an unknown effect.
func printWholeRows(p *cli.Page, result *match.Result) {
	for _, f := range result.Findings {
		if f.HasRowOfUnknown() {
			p.Line(fmt.Sprintf("line %d (%s): %s", f.Rows[0].Line, f.Class, result.Cells(f.Rows[0])))
		}
	}
}

func printMatchSummary(p *cli.Page, s match.Summary) {
	header := []string{"CLASS", "COUNT"}
	if s.Unit != "" {
		header = append(header, "LEDGER", "STATEMENT")
	}
	p.Row(header...)
	for _, class := range match.Classes {
		if s.Counts[class] == 0 && class != match.Agrees {
			continue
		}
		cells := []string{string(class), strconv.Itoa(s.Counts[class]), p.Figure(s.Unit, s.Sums[class].Ledger), p.Figure(s.Unit, s.Sums[class].Statement)}
		p.Row(cells[:len(header)]...)
	}
	if s.SuspectedDuplicates > 0 {
		p.Line(words.Count(s.SuspectedDuplicates, "payment", "payments") + " may repeat another one under a different spelling; see the warnings")
	}
	if s.Settled > 0 {
		p.Line("settled " + words.Count(s.Settled, "effect", "effects") + " as succeeded")
	}
}

func isUnknownCall(f match.Finding) bool {
	return f.Class == match.StillUnknown && f.Entries[0].IsCall || slices.ContainsFunc(f.ToAskAbout(), func(e *match.Entry) bool { return e.IsCall })
}

func (c *MatchCmd) printHints(e *cli.Env, unit events.Unit, counts map[match.Class]int, findings []match.Finding) {
	if counts[match.Resolvable] > 0 && !c.Settle {
		e.Note("  → to record the resolvable effects as succeeded, add --settle")
	}
	if counts[match.StillUnknown] > 0 || slices.ContainsFunc(findings, func(f match.Finding) bool { return len(f.ToAskAbout()) > 0 }) {
		if c.WriteUnknown == "" {
			e.Note("  → to list the effects that are still unknown for the service, add --write-unknown FILE")
		}
		e.Note("  → a missing row proves nothing; only if the service confirms that they did not happen, run: %s",
			hint.New("settle", "--from %s --outcome no_effect --source TEXT --reference TEXT", cmp.Or(c.WriteUnknown, "FILE")))
	}
	if slices.ContainsFunc(findings, isUnknownCall) {
		e.Note("  → %s", words.ConfirmCallEnded)
	}
	if slices.ContainsFunc(findings, func(f match.Finding) bool { return f.HasOldRow }) {
		e.Note("  → check whether a row that is older than its effect paid the same thing; if not, match a statement that begins after it, " +
			"because --since leaves out no rows; if its date is not the booking date, pass --date-column")
	}
	if fees := printFeeHints(e, unit, findings); counts[match.Differs]+counts[match.Duplicated]+counts[match.Ambiguous] > fees {
		e.Note("  → check each difference with the service; effectd settle records an unknown outcome, and effectd correct changes a cost")
	}
	if slices.ContainsFunc(findings, match.Finding.MayLackReturn) {
		e.Note("  → "+onlyIfReturned, suggestReturn("EFFECT"))
	}
	if counts[match.OnlyInLedger] > 0 && c.Since+c.Until == "" {
		e.Note("  → to expect only the effects of the statement's period, add --since and --until")
	}
}

// printFeeHints returns the number of findings that differ only in a fee. Its commands name the effect that came
// back, because the step's name would select a later payment.
func printFeeHints(e *cli.Env, unit events.Unit, findings []match.Finding) (fees int) {
	hasOthers := false
	for _, f := range findings {
		if f.Fee == nil {
			continue
		}
		fees++
		if f.Fee.Of == "" || fees > maxShownFindings {
			hasOthers = true
			continue
		}
		e.Note("  → if the service has kept %s of a return, record that fee: %s", e.Units().FormatCost(events.Amounts{unit: f.Fee.Amount}),
			hint.New("correct", "%s --cost %s=%s --release-key --source TEXT --reference TEXT", f.Fee.Of, unit, f.Fee.Amount))
	}
	if hasOthers {
		e.Note("  → to record a fee, name the effect that came back, and never a later payment: %s",
			hint.New("correct", "EFFECT --cost UNIT=N --release-key --source TEXT --reference TEXT"))
	}
	return fees
}
