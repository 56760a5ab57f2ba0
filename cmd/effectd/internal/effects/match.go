package effects

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/match"
	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// MatchCmd compares an operation's effects with the statement of its service.
type MatchCmd struct {
	cli.Target
	File         string         `arg:"" type:"path" help:"The service's statement, as CSV, TSV or JSON Lines."`
	Operation    string         `short:"o" required:"" placeholder:"NAME" help:"Operation whose effects the statement lists."`
	By           match.By       `required:"" placeholder:"KIND" help:"Identifier that the statement shows: key (the idempotency key), business-key, provider-ref, step, or field:NAME,… for exposed fields."`
	KeyColumn    string         `required:"" placeholder:"NAME" help:"Column that contains the identifier, alone or within a longer text. Separate several columns with commas."`
	AmountColumn string         `placeholder:"NAME" help:"Column that contains the amount. Without it, amounts are not compared."`
	CreditColumn string         `placeholder:"NAME" help:"Second column of amounts, which contains the returns and other credits."`
	Where        []string       `sep:"none" placeholder:"COLUMN=VALUE" help:"Compare only the rows with this value. Repeat it to accept another value, or to test another column."`
	Unit         string         `placeholder:"EUR|UNIT" help:"Currency of the amounts, as in EUR for 12.50, or a unit, as in eur_cents for 1250 (default: the operation's only currency)."`
	Decimal      string         `placeholder:".|," help:"Decimal separator of the amounts, if the column does not reveal it."`
	Encoding     table.Encoding `placeholder:"NAME" help:"Encoding in which the statement was saved, as a WHATWG label (default: UTF-8, or UTF-16 with a byte order mark)."`
	Sign         string         `enum:",negative,positive" default:"" placeholder:"SIGN" help:"Whether payments are negative or positive. The other sign is a return (default: inferred from the file)."`
	DateColumn   string         `placeholder:"NAME" help:"Column that contains the booking date. A row that is older than its effect differs (default: inferred from the names and values of the columns)."`
	PaidStatus   []string       `sep:"none" placeholder:"TEXT" help:"A further status, in any column, that means a completed payment."`
	Since        string         `placeholder:"TIME|30d" help:"Expect only effects that were sent at or after this time."`
	Until        string         `placeholder:"TIME|1h" help:"Expect only effects that were sent before this time."`
	Timezone     string         `placeholder:"ZONE" help:"Time zone for a date in --since and --until, such as Europe/Berlin (default: UTC)."`
	Settle       bool           `help:"Record each resolvable effect as succeeded, citing the file's digest and line."`
	Yes          bool           `short:"y" help:"Settle without prompting for confirmation."`
	Out          string         `type:"path" placeholder:"FILE" help:"Write every finding to this CSV file."`
	WriteUnknown string         `type:"path" placeholder:"FILE" help:"Write the effects that are still unknown to this CSV file, for \"effectd settle --from\"."`
}

// Validate checks the combination of flags. It is called by the kong parser.
func (c *MatchCmd) Validate() error {
	switch {
	case c.By != "" && !c.By.IsValid():
		return clierr.Usage(fmt.Sprintf("--by must be key, business-key, provider-ref, step or field:NAME,…, not %q", c.By), "")
	case slices.ContainsFunc(c.Where, func(w string) bool { return !strings.Contains(w, "=") }):
		return clierr.Usage("--where must have the form COLUMN=VALUE", "")
	case c.AmountColumn == "" && c.CreditColumn != "":
		return clierr.Usage("--credit-column requires --amount-column with the column of the payments", "")
	case c.AmountColumn == "" && c.Unit+c.Decimal+c.Sign != "":
		return clierr.Usage("--unit, --decimal and --sign require --amount-column", "")
	case !slices.Contains([]string{"", ".", ","}, c.Decimal):
		return clierr.Usage(`--decimal must be "." or ","`, "")
	case namesOneFile(c.File, c.Out), namesOneFile(c.File, c.WriteUnknown), namesOneFile(c.Out, c.WriteUnknown):
		return clierr.Usage("the statement, --out and --write-unknown must be different files", "")
	}
	return nil
}

func namesOneFile(a, b string) bool {
	if a == b {
		return a != ""
	}
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}

// Run implements the command.
func (c *MatchCmd) Run(e *cli.Env) error {
	if c.By == "" {
		return clierr.Usage("the value of --by is empty", "name the identifier that the statement shows")
	}
	if c.KeyColumn == "" {
		return clierr.Usage("the value of --key-column is empty", "name the column that contains the identifier")
	}
	return c.CallWithIdentity(e, events.RoleOperator, func(who connect.Identity, l *client.Client) error {
		status, err := l.Status(e.Ctx)
		if err != nil {
			return err
		}
		options, err := c.buildOptions(e, l, words.NewUnits(status.Units))
		if err != nil {
			return err
		}
		statement, source, err := c.readStatement(e, options)
		if err != nil {
			return err
		}
		options.Gaps, options.KeyColumns = status.Gaps, statement.KeyColumns
		ledger, err := match.ReadBooks(e.Ctx, match.Node{Client: l}, options, status.Time)
		if err != nil {
			return err
		}
		if err := c.checkCoverage(e, ledger); err != nil {
			return err
		}
		result, err := match.Compare(ledger.Entries, statement, *options)
		if err != nil {
			return err
		}
		c.printWarnings(e, result, ledger)
		// A file that cannot be written stops the command before it settles anything.
		if err := c.writeFiles(result); err != nil {
			return err
		}
		settled := 0
		if c.Settle {
			if settled, err = c.settleResolvable(e, &batchSettler{e, l, who, status}, result, source); err != nil {
				return err
			}
		}
		return c.report(e, result, settled)
	})
}

func (c *MatchCmd) buildOptions(e *cli.Env, l *client.Client, declared words.Units) (*match.Options, error) {
	o := &match.Options{Operation: events.OperationName(c.Operation), By: c.By, Sign: map[string]int64{"negative": -1, "positive": 1}[c.Sign]}
	zone, err := cli.ParseZone(c.Timezone)
	if err != nil {
		return nil, err
	}
	since, sinceErr := cli.ParsePastTime("since", c.Since, e.Now(), zone)
	until, untilErr := cli.ParsePastTime("until", c.Until, e.Now(), zone)
	if err := cmp.Or(sinceErr, untilErr); err != nil {
		return nil, err
	}
	e.WarnAboutMinutes("since", c.Since)
	o.Since, _ = events.ParseInstant(since) // already validated; empty means unbounded
	o.Until, _ = events.ParseInstant(until)
	if o.Until != 0 && o.Until <= o.Since {
		return nil, clierr.Usage("--until must be later than --since", "pass the statement's first day, and the day after its last")
	}
	operations, err := l.Operations(e.Ctx)
	if err != nil {
		return nil, err
	}
	versions := slices.DeleteFunc(operations.Items, func(v wire.Operation) bool { return v.Name != o.Operation })
	if len(versions) == 0 {
		return nil, wire.NewError(wire.UnknownOperation, fmt.Sprintf("the ledger has no operation %q", c.Operation))
	}
	for _, name := range c.By.Fields() {
		if !slices.ContainsFunc(versions, func(v wire.Operation) bool { return slices.Contains(v.Exposes, name) }) {
			return nil, clierr.Usage(fmt.Sprintf("the operation %s does not expose the field %q", c.Operation, name),
				fmt.Sprintf("its exposed fields are %q", versions[len(versions)-1].Exposes))
		}
	}
	var used []events.Unit
	for _, v := range versions {
		used = append(used, v.Units...)
		if v.Unique != nil {
			o.KeyTemplate = v.Unique.Key
		}
	}
	if c.By == match.ByBusinessKey && o.KeyTemplate == "" {
		return nil, clierr.Usage("the operation "+c.Operation+" has no business key", "use --by step, --by key or --by provider-ref")
	}
	slices.Sort(used)
	o.Units = declared.Including(used...)
	o.Unit, err = c.selectUnit(o.Units, slices.Compact(used))
	return o, err
}

// selectUnit returns the unit of the amount column, or "" if there is no such column.
func (c *MatchCmd) selectUnit(units words.Units, used []events.Unit) (unit events.Unit, _ error) {
	money := slices.DeleteFunc(slices.Clone(used), func(u events.Unit) bool { return !match.IsMoney(units, u) })
	if c.AmountColumn != "" {
		fitting := slices.DeleteFunc(slices.Clone(used), func(u events.Unit) bool {
			currency, hasCurrency := units.Currency(u)
			if c.Unit == "" {
				return !hasCurrency
			}
			return string(u) != c.Unit && !strings.EqualFold(currency.Code, c.Unit)
		})
		if len(fitting) != 1 {
			return "", clierr.Usage(fmt.Sprintf("--unit must select one of the units of %s, which are %v", c.Operation, used),
				"pass the unit's currency for amounts such as 12.50, or its name for amounts such as 1250")
		}
		unit = fitting[0]
	}
	if c.Settle && len(money) > 0 && !slices.Contains(money, unit) {
		return "", clierr.Usage("--settle must compare the amounts, because "+c.Operation+" costs money", "pass --amount-column NAME --unit CURRENCY")
	}
	return unit, nil
}

// readStatement returns the rows, and the name under which evidence cites the file.
func (c *MatchCmd) readStatement(e *cli.Env, o *match.Options) (_ *match.Statement, source string, _ error) {
	file, err := table.Open(c.File, c.Encoding, c.KeyColumn, c.AmountColumn, c.CreditColumn, c.DateColumn)
	if err != nil {
		return nil, "", err
	}
	layout := match.Layout{KeyColumn: c.KeyColumn, AmountColumn: c.AmountColumn, DateColumn: c.DateColumn, Decimal: c.Decimal,
		CreditColumn: c.CreditColumn, Where: c.Where, PaidStatuses: c.PaidStatus, By: c.By, Now: e.Now()}
	layout.Currency, _ = o.Units.Currency(o.Unit)
	if c.Unit == string(o.Unit) {
		layout.Currency.Exponent = 0
	}
	statement, err := match.ReadStatement(file, layout)
	return statement, citeFile(file), err
}

// checkCoverage warns about effects that cannot be compared, and refuses to settle if a row may belong
// to one of them. An idempotency key belongs to a single step, so collection cannot hide its owner.
func (c *MatchCmd) checkCoverage(e *cli.Env, ledger *match.Books) error {
	var cause, next string
	switch {
	case ledger.IsRestricted:
		cause, next = "the policy may hide effects of "+c.Operation+" from you", "use --as NAME with an operator who may observe all of them"
	case ledger.Unlisted > 0:
		cause = fmt.Sprintf("%s of %s cannot be compared, because of collection or a change while the ledger was read",
			words.Count(ledger.Unlisted, "effect", "effects"), c.Operation)
		next = "if effects have been collected, match with --by key, or check each one and use effectd settle EFFECT; otherwise, run the command again"
	default:
		return nil
	}
	if mayHideOwner := ledger.IsRestricted || c.By != match.ByKey; c.Settle && mayHideOwner {
		return clierr.Hint(errors.New("nothing was settled, since a row may belong to another effect: "+cause), "%s", next)
	}
	e.Note("warning: %s; a row may belong to such an effect", cause)
	return nil
}

// settleResolvable settles the resolvable findings, which then agree. It returns their number.
func (c *MatchCmd) settleResolvable(e *cli.Env, s *batchSettler, result *match.Result, source string) (settled int, _ error) {
	var findings []*match.Finding
	var totals batchTotals
	for i := range result.Findings {
		if f := &result.Findings[i]; f.Class == match.Resolvable {
			findings = append(findings, f)
			totals.add(events.Amounts{result.Unit: f.Entries[0].Amount}, f.Entries[0].At)
		}
	}
	if result.HasFewExamples {
		e.NotePage(func(p *cli.Page) { printWholeRows(p, result) })
	}
	if len(findings) == 0 {
		return 0, nil
	}
	if err := s.confirm(c.Yes, func(p *cli.Page) {
		totals.print(p, events.OutcomeSucceeded)
		p.Field("evidence", source)
		if result.HasFewExamples {
			p.Field("WARNING", "fewer than two rows agree, so check that each resolvable row above is a completed payment, and not incoming, pending or reversed")
		}
		if c.By.CanRecur() && !findings[0].Rows[0].HasDate() {
			p.Field("WARNING", "the file has no booking dates, so another payment with the same key and amount matches too; check that it covers only this period")
		}
	}); err != nil {
		return 0, err
	}
	bar := cli.NewProgress(e.Err)
	defer bar.Close()
	for i, f := range findings {
		evidence := wire.OperatorEvidence{Who: string(s.operator()), Source: source, Reference: citeLine(f.Rows[0].Line)}
		refusal, err := s.settle(f.Entries[0].Review, wire.SettleRequest{Outcome: events.OutcomeSucceeded, Evidence: evidence.Document()}, false)
		if err != nil {
			return settled, s.noteInterruption(settled, err)
		}
		if refusal != nil {
			f.Detail = "not settled: " + refusal.Message
		} else {
			f.Class, f.Detail = match.Agrees, "settled from this statement"
			settled++
		}
		bar.UpdateBar("settling", uint64(i+1), uint64(len(findings)))
	}
	return settled, c.writeFiles(result)
}
