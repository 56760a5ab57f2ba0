package owner

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/nodectl"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// OperationCmd groups the subcommands that manage operations.
type OperationCmd struct {
	List   operationListCmd   `cmd:"" users:"any user" help:"List the registered operations and their guarantees."`
	Check  operationCheckCmd  `cmd:"" users:"anyone who can read the file" help:"Validate operation files, test their expressions and list their guarantees. Does not require a running node."`
	Import operationImportCmd `cmd:"" users:"anyone" help:"Generate operation files from an MCP server's tools or an OpenAPI document's endpoints. Does not require a running node."`
	Render operationRenderCmd `cmd:"" users:"anyone who can read the file" help:"Print the request that an operation would send, with secrets masked."`
	Probe  operationProbeCmd  `cmd:"" users:"anyone who can read the file and its secrets" help:"Send requests to the service's sandbox to test the guarantees declared in an operation file."`
	Retire operationRetireCmd `cmd:"" users:"owner" help:"Permanently retire a version of an operation. New effects are refused, and unsent effects are canceled."`
}

// operationListCmd lists the registered operations.
type operationListCmd struct{ cli.Target }

// Run implements the command.
func (c *operationListCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		list, err := l.Operations(ctx)
		if err != nil {
			return err
		}
		e.Show(list, func(p *cli.Page) { PrintOperations(p, list.Items, e.Now()) })
		return nil
	})
}

// PrintOperations prints a table of operations.
func PrintOperations(p *cli.Page, items []wire.Operation, now time.Time) {
	if len(items) == 0 {
		p.Line("no operations")
		return
	}
	p.Row("OPERATION", "ADAPTER", "COSTS", "GUARANTEES", "DESCRIPTION")
	for _, o := range items {
		name := string(o.Name) + " v" + words.Number(o.Version)
		if o.Retired {
			name += " (retired)"
		} else if o.Closed {
			name += " (closed)"
		}
		lines := wrapList(supportedGuarantees(o), 34)
		p.Row(name, o.Adapter, cmp.Or(display.Join(o.Units), "-"), lines[0], o.Description)
		for _, more := range lines[1:] {
			p.Row("", "", "", more, "")
		}
	}
	for _, o := range items {
		if o.Unique != nil && o.TakesNewSteps() {
			p.Line(string(o.Name) + " v" + words.Number(o.Version) + " " + describeUnique(o.Unique))
		}
		if !o.Until.IsZero() && !o.Retired {
			state := " is blocked. Part of the ledger's history has been lost, so"
			if o.Until.Time().After(now) {
				state = " accepts new effects only until " + display.Time(o.Until) + ". Part of the ledger's history has been lost, so after that time"
			}
			p.Line(p.AddConnectionFlags(string(o.Name) + " v" + words.Number(o.Version) + state + " a new effect could duplicate one that is missing from the log. To allow new effects, run: " + aggregate.HowToUnblock(o.Name)))
		}
	}
}

// supportedGuarantees returns the names of an operation's guarantees.
func supportedGuarantees(o wire.Operation) (out []string) {
	for _, g := range events.Guarantees() {
		if o.Supports[string(g)] {
			out = append(out, string(g))
		}
	}
	return out
}

// wrapList joins words with commas and wraps them at width. It returns "-" for an empty list.
func wrapList(words []string, width int) []string {
	lines := []string{"-"}
	for i, w := range words {
		last := &lines[len(lines)-1]
		switch {
		case i == 0:
			*last = w
		case len(*last)+2+len(w) < width:
			*last += ", " + w
		default:
			*last += ","
			lines = append(lines, w)
		}
	}
	return lines
}

// operationRetireCmd retires a version of an operation.
type operationRetireCmd struct {
	policyFileFlags
	Name    string `arg:"" help:"Name of the operation."`
	Version int64  `arg:"" help:"Version to retire."`
	attributionFlags
	cli.YesFlag
}

// Run implements the command.
func (c *operationRetireCmd) Run(e *cli.Env) error {
	h, err := c.openHome()
	if err != nil {
		return err
	}
	takeover := c.describeTakeover(e.Ctx, h)
	showTakeover := func(p *cli.Page) {
		if takeover != "" {
			p.Field("in force", takeover)
		}
	}
	if err := c.Ask(e, "Retire it?", func(p *cli.Page) {
		p.Field("retires", c.Name+" v"+words.Number(c.Version)+", permanently")
		p.Field("cancels", "the unsent effects of this version, in every tenant")
		p.Field("prevents", "resubmitting its unknown effects, which then need other evidence")
		showTakeover(p)
	}); err != nil {
		return err
	}
	retired := home.Retired{Operation: events.OperationName(c.Name), Version: c.Version}
	change, err := c.beginChange(e, h)
	if err != nil {
		return err
	}
	defer change.End()
	change.State(home.RetirementEdit(retired))
	undo, err := h.Retire(retired)
	if err != nil {
		return err
	}
	known, err := c.applyRetirement(e, h, retired)
	if err != nil {
		if undo != nil {
			err = errors.Join(err, undo())
		}
		return clierr.Hint(err, "list the registered operations: effectd operation list")
	}
	if !known {
		change.Defer()
	}
	e.Show(struct {
		home.Retired
		Known bool `json:"known"`
	}{retired, known}, func(p *cli.Page) {
		p.Field("retired", c.Name+" v"+words.Number(c.Version))
		p.Field("status", map[bool]string{true: "the running node refuses new effects for this version and cancels unsent ones", false: "takes effect the next time the node starts"}[known])
		showTakeover(p)
	})
	if contracts, invalid := datadir.Contracts(e.Ctx, h); takeover != "" && invalid == nil {
		unapplied, _ := datadir.CompareVersions(e.Ctx, h, contracts)
		e.NoteEach("warning: %s", unapplied)
	}
	return nil
}

// describeTakeover names the version that replaces the retired one. It returns "" if another version is
// in force already, or if the versions cannot be read.
func (c *operationRetireCmd) describeTakeover(ctx context.Context, h *home.Home) string {
	active, err := datadir.ActiveVersions(ctx, h, events.OperationName(c.Name))
	slices.Sort(active)
	switch n := len(active); {
	case err != nil || n == 0 || active[n-1] != c.Version:
		return ""
	case n == 1:
		return "no version, until you apply a new one"
	default:
		return c.Name + " v" + words.Number(active[n-2]) + " takes over for requests that name no version"
	}
}

// applyRetirement tells the running node to retire the version. If no node is
// running, applyRetirement returns false. In that case it also checks that the version is registered
// or has an operation file, because retiring an undefined version would make the node fail at its next
// startup.
func (c *operationRetireCmd) applyRetirement(e *cli.Env, h *home.Home, retired home.Retired) (known bool, err error) {
	_, err = nodectl.RequestChange(e, h, home.Request{Retire: []home.Retired{retired}})
	if !errors.Is(err, connect.ErrNotRunning) {
		return err == nil, err
	}
	contracts, err := datadir.Contracts(e.Ctx, h)
	if err != nil {
		return false, err
	}
	hasFile := slices.ContainsFunc(contracts, func(k *operation.Contract) bool { return k.Name == retired.Operation && k.Version == retired.Version })
	if hasFile || datadir.IsRegistered(e.Ctx, h, rulesync.OperationVersion{Name: retired.Operation, Number: retired.Version}) {
		all, _ := h.Retired() // it has just been written
		return false, datadir.CheckDroppedKeys(e.Ctx, h.Dir(), slices.DeleteFunc(contracts, func(k *operation.Contract) bool { return k.Name != retired.Operation }), all)
	}
	return false, errors.New("no node is running, and no file in " + h.OperationsDir() + " defines this version")
}
