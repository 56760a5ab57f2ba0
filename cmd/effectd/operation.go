package main

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

// operationCmd are the commands about operations.
type operationCmd struct {
	List   operationListCmd   `cmd:"" help:"List the operations that can be asked for, and what they guarantee."`
	Check  operationCheckCmd  `cmd:"" help:"Say what an operation file promises, and try its expressions, without a node."`
	Render operationRenderCmd `cmd:"" help:"Print the request that an operation file would send, with secrets masked."`
	Probe  operationProbeCmd  `cmd:"" help:"Test the promises of an operation file against a sandbox of its service."`
	Retire operationRetireCmd `cmd:"" help:"End a version of an operation for good: it takes no new effects, and what is not sent yet ends."`
}

// operationListCmd lists the registered operations.
type operationListCmd struct{ target }

// Run implements the command.
func (c *operationListCmd) Run(e *env) error {
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		list, err := l.Operations(ctx)
		if err != nil {
			return err
		}
		e.show(list, func(p *page) { operationRows(p, list.Items) })
		return nil
	})
}

func operationRows(p *page, items []wire.Operation) {
	if len(items) == 0 {
		p.line("no operations")
		return
	}
	p.row("OPERATION", "ADAPTER", "COSTS", "GUARANTEES", "DESCRIPTION")
	for _, o := range items {
		name := string(o.Name) + " v" + number(o.Version)
		if o.Retired {
			name += " (retired)"
		}
		units := make([]string, len(o.Units))
		for i, u := range o.Units {
			units[i] = string(u)
		}
		lines := inLines(supported(o), 34)
		p.row(name, o.Adapter, cmp.Or(strings.Join(units, ", "), "-"), lines[0], o.Description)
		for _, more := range lines[1:] {
			p.row("", "", "", more, "")
		}
	}
	for _, o := range items {
		if !o.Until.IsZero() && !o.Retired {
			p.line(p.next(string(o.Name) + " v" + number(o.Version) + " takes new effects until " + clockTime(o.Until) + " only: a part of the ledger's history is missing, and later the service may do again " +
				"what it did then. To allow it: effectd ledger confirm-place --allow " + string(o.Name)))
		}
	}
}

// supported are the guarantees that an operation gives.
func supported(o wire.Operation) (out []string) {
	for _, g := range events.Guarantees() {
		if o.Supports[string(g)] {
			out = append(out, string(g))
		}
	}
	return out
}

// inLines puts commas between words, and as many in a line as have room; "-" for none.
func inLines(words []string, width int) []string {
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

// operationRetireCmd ends a contract version.
type operationRetireCmd struct {
	policyFile
	Name    string `arg:"" help:"The operation."`
	Version int64  `arg:"" help:"The version that ends."`
}

// Run implements the command.
func (c *operationRetireCmd) Run(e *env) error {
	h, err := c.home()
	if err != nil {
		return err
	}
	gone := home.Retired{Operation: events.OperationName(c.Name), Version: c.Version}
	undo, err := h.Retire(gone)
	if err != nil {
		return err
	}
	known, err := c.retired(e, h, gone)
	if err != nil {
		if undo != nil {
			err = errors.Join(err, undo())
		}
		return clierr.Hint(err, "see what is registered: effectd operation list")
	}
	e.show(struct {
		home.Retired
		Known bool `json:"known"`
	}{gone, known}, func(p *page) {
		p.field("retired", c.Name+" v"+number(c.Version))
		p.field("known", map[bool]string{true: "the running node takes no new effect of it, and ends what is not sent", false: "from the next effectd serve on"}[known])
	})
	return nil
}

// retired has the running node load what is retired. Without one, false: then the
// contract must at least be among the files, or the next start would be refused.
func (c *operationRetireCmd) retired(e *env, h *home.Home, gone home.Retired) (known bool, err error) {
	all, err := h.Retired()
	if err != nil {
		return false, err
	}
	digest := events.DigestOf(all)
	_, err = e.reloaded(h, func(r nodefile.Info) bool { return r.RetiredSHA256 == digest })
	if !errors.Is(err, connect.ErrNotRunning) {
		return err == nil, err
	}
	contracts, err := datadir.Contracts(e.ctx, h)
	if err != nil {
		return false, err
	}
	for _, k := range contracts {
		if k.Name == gone.Operation && k.Version == gone.Version {
			return false, nil
		}
	}
	return false, errors.New("no node runs, and no file in " + h.OperationsDir() + " has this version")
}
