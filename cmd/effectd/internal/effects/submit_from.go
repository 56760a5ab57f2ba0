package effects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/batch"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// rowFlags holds the flags of `submit --from`.
type rowFlags struct {
	From       string            `placeholder:"FILE" help:"Submit each row of a CSV, TSV or JSON Lines file as one step, after checking all rows. Requires --run-id and --step-column. Running the command again continues."`
	StepColumn string            `placeholder:"COLUMN" help:"With --from: column that names each row's step, such as the invoice number, or several separated by commas."`
	Column     map[string]string `mapsep:"none" placeholder:"FIELD=COLUMN" help:"With --from: fill a payload field from a column with another name."`
	Money      map[string]string `mapsep:"none" placeholder:"FIELD=CURRENCY" help:"With --from: read a field's column in this currency, and fill the field in minor units."`
	Decimal    string            `placeholder:".|," help:"With --from: decimal separator (default: decided by each column)."`
	Encoding   table.Encoding    `placeholder:"NAME" help:"With --from: encoding in which the file was saved, as a WHATWG label (default: UTF-8, or UTF-16 with a byte order mark)."`
	Again      bool              `help:"With --from: also submit rows that exist in another run or under a similar name, so that their action happens once more. With --step: submit, replace or retry the step although one with a similar name or business key may have been paid."`
	Revert     bool              `help:"With --from and --replace: send the rows whose values a correction has stopped, after listing them. Never undoes a correction that was applied."`
	DryRun     bool              `help:"With --from: check the rows and show the summary, but submit nothing."`
	Yes        bool              `short:"y" help:"With --from: do not ask for confirmation. Required without a terminal."`
	Out        string            `placeholder:"FILE" type:"path" help:"With --from: write each row's result to this CSV file."`
}

func (f *rowFlags) hasOptions() bool {
	return f.StepColumn != "" || len(f.Column) > 0 || len(f.Money) > 0 || f.Decimal != "" || f.Encoding.String() != "" || f.DryRun || f.Yes || f.Out != ""
}

func (c *SubmitCmd) validateFrom() error {
	switch {
	case c.RunID == "":
		return clierr.Usage("--from requires --run-id; use the same run whenever you submit these rows, so that none is sent twice", "")
	case c.StepColumn == "":
		return clierr.Usage("--from requires --step-column with the column that identifies a row, such as the invoice number", "")
	case c.Revert && !c.Replace:
		return clierr.Usage("--revert requires --replace", "")
	case c.Replaces != "":
		return clierr.Usage("--replaces names one effect; with --from, use --replace", "")
	case c.Payload != "", c.CausalID != "", c.RetryOf != "", c.Precondition != "", c.Queue:
		return clierr.Usage("--from cannot be used with a payload, --step, --retry-of, --precondition or --queue", "")
	}
	return nil
}

// submitFile checks the rows of a file, asks, and submits them.
func (c *SubmitCmd) submitFile(e *cli.Env) error {
	file, err := c.openTable(e)
	if err != nil {
		return noteNothingSubmitted(err)
	}
	return c.Call(e, events.RoleProducer, func(ctx context.Context, l *client.Client) error {
		if err := c.checkReplaceSupport(ctx, l); err != nil {
			return err
		}
		observer := c.dialObserver()
		if observer != nil {
			defer observer.Close()
		}
		turn := &batch.Turn{OnWait: func() { e.Note("waiting for another submit --from that uses this data directory") }}
		if t := c.Resolver(); !t.IsRemote() && !c.DryRun {
			turn.Dir = t.Data
		}
		defer turn.End()
		if err := turn.Take(ctx); err != nil {
			return noteNothingSubmitted(err)
		}
		terms, err := c.buildTerms(e)
		if err != nil {
			return noteNothingSubmitted(err)
		}
		plan, err := c.checkRows(ctx, e, l, observer, file, terms)
		if err != nil {
			return noteNothingSubmitted(err)
		}
		if e.JSON {
			e.PrintJSON(plan.Summary)
		}
		defer c.suggestRevert(e, terms, plan.Summary.Revertible)
		if err := c.confirmRows(ctx, e, plan, turn); err != nil {
			return err
		}
		if !c.DryRun {
			return c.submitRows(ctx, e, plan, turn)
		}
		if len(plan.Summary.Faults) > 0 {
			return cli.ExitRefused
		}
		return nil
	})
}

func noteNothingSubmitted(err error) error { return fmt.Errorf("%w\nnothing was submitted", err) }

func (c *SubmitCmd) openTable(e *cli.Env) (*table.File, error) {
	wanted := append(slices.Sorted(maps.Values(c.Column)), c.StepColumn)
	if c.From == "-" {
		return table.Read("standard input", e.In, c.Encoding, wanted...)
	}
	in, _ := os.Stat(e.ResolvePath(c.From))
	if out, _ := os.Stat(c.Out); os.SameFile(in, out) {
		return nil, clierr.Usage("--out would overwrite the file of --from", "choose another file for the results")
	}
	return table.Open(e.ResolvePath(c.From), c.Encoding, wanted...)
}

func (c *SubmitCmd) checkRows(ctx context.Context, e *cli.Env, l, observer *client.Client, file *table.File, terms wire.PrepareRequest) (_ *batch.Plan, err error) {
	o := batch.Options{StepColumn: c.StepColumn, Columns: c.Column, Money: c.Money, Decimal: c.Decimal, Retry: c.Retry, Again: c.Again, Replace: c.Replace}
	o.Request, o.Revert = terms, c.Revert
	if o.Units, err = e.LoadUnits(); err != nil {
		return nil, err
	}
	o.Observer, o.Patience = observer, c.Timeout
	o.DryRun, o.Command, o.Contracts = c.DryRun, c.formatReplacement, c.operationsDir()
	return batch.Check(ctx, l, file, o)
}

// operationsDir returns "" if the user has no data directory.
func (c *SubmitCmd) operationsDir() string {
	if t := c.Resolver(); !t.IsRemote() {
		if h, err := home.Open(t.Data, ""); err == nil {
			return h.OperationsDir()
		}
	}
	return ""
}

// dialObserver connects as the data directory's operator, who sees the steps of other producers. It
// returns nil if the user does not have that key.
func (c *SubmitCmd) dialObserver() *client.Client {
	t := c.Resolver()
	if t.IsRemote() || t.NKey != "" {
		return nil
	}
	t.As = string(t.Tenant()) + "/" + string(events.RoleOperator)
	observer, _ := t.Dial(events.RoleOperator) // the summary warns if there is no observer
	return observer
}

func (c *SubmitCmd) confirmRows(ctx context.Context, e *cli.Env, plan *batch.Plan, turn *batch.Turn) error {
	s := plan.Summary
	show := func(p *cli.Page) { printRowSummary(p, s) }
	if asking := (cli.YesFlag{Yes: c.Yes || c.DryRun}); asking.Asks(e) {
		turn.End() // an open question must not hold up other commands
		if err := asking.Ask(e, "Submit "+words.Count(s.New+s.Resumed, "row", "rows")+"?", show); err != nil {
			return err
		}
		if err := turn.Take(ctx); err != nil {
			return noteNothingSubmitted(err)
		}
		if err := plan.Recheck(ctx); err != nil {
			return noteNothingSubmitted(err)
		}
		return nil
	}
	if !e.JSON {
		e.PrintPage(show)
	}
	switch {
	case c.DryRun:
		e.Note("nothing was submitted, because of --dry-run")
	case !c.Yes:
		return clierr.Usage("nothing was submitted, because the command cannot ask for confirmation", "review the summary, then pass --yes")
	}
	return nil
}

func (c *SubmitCmd) submitRows(ctx context.Context, e *cli.Env, plan *batch.Plan, turn *batch.Turn) (err error) {
	var out *os.File
	if c.Out != "" {
		if out, err = os.OpenFile(c.Out, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
			return noteNothingSubmitted(err)
		}
	}
	c.hasSubmitted = true
	isComplete, err := c.submitAndFollow(ctx, e, plan, turn)
	if out != nil {
		err = errors.Join(err, plan.WriteCSV(out), out.Close())
	}
	tally := plan.Tally()
	showRowResults(e, plan, tally)
	switch {
	case err != nil:
		e.Note("the command stopped early; to continue, run it again with the same --run-id and --as")
		if c.Replace {
			e.Note("a changed row that was not submitted has stopped nothing")
		}
		if tally.Counts[batch.NoReply] > 0 {
			return fmt.Errorf("%w: %w", cli.ErrOutcomeUnknown, err)
		}
		if ctx.Err() != nil { // the user has interrupted the command, and the ledger has not failed
			return cli.ExitRefused
		}
		return err
	case tally.Unknown > 0:
		return cli.ExitUnknown
	case tally.NeedAttention > 0:
		return cli.ExitRefused
	case !isComplete:
		return cli.ExitUnknown
	}
	return nil
}

// submitAndFollow reports whether every row has reached the state that was waited for.
func (c *SubmitCmd) submitAndFollow(ctx context.Context, e *cli.Env, plan *batch.Plan, turn *batch.Turn) (bool, error) {
	bars := cli.NewProgress(e.Err)
	defer bars.Close()
	show := func(label string) batch.Progress {
		return func(done, total int) { bars.UpdateBar(label, uint64(done), uint64(total)) }
	}
	if err := plan.Submit(ctx, show("submitting")); err != nil {
		return false, err
	}
	turn.End()
	if c.Wait != wire.WaitTerminal && c.Timeout == 0 { // only approvals remain, and they take longer than a default
		return true, nil
	}
	return plan.Wait(ctx, c.Wait, cmp.Or(c.Timeout, cli.TerminalWaitTimeout), show("waiting"))
}
