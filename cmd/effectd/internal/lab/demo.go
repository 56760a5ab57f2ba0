package lab

import (
	"errors"
	"fmt"
	"os"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/demo"
	"github.com/effectd/effectd/cmd/effectd/internal/workstation"
	"github.com/effectd/effectd/events/base/hint"
)

// DemoCmd runs the narrated demo, which is implemented in package demo.
type DemoCmd struct {
	Console bool `xor:"story" help:"Run a ledger with sample data and open its web console. Press Ctrl-C to stop."`
	Agent   bool `xor:"story" help:"Show what an agent can and cannot do through the Model Context Protocol (MCP)."`
	Keep    bool `help:"Keep the data directory after the demo ends, and print its path."`
}

// Run implements the command.
func (c *DemoCmd) Run(e *cli.Env) error {
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("demo: %w", err)
	}
	if c.Console {
		return demo.RunConsole(e.Ctx, demo.Options{Keep: c.Keep, Program: program, Now: e.Now}, func(l demo.Links) { c.printSignInLinks(e, l) })
	}
	return HandleDemoError(e, demo.Run(e.Ctx, demo.Options{Agent: c.Agent, Keep: c.Keep, Program: program, Now: e.Now, Output: DemoOutput{e}}))
}

// printSignInLinks prints the sign-in links for the demo's console. If a desktop is available, it
// opens the first link in a browser.
func (c *DemoCmd) printSignInLinks(e *cli.Env, l demo.Links) {
	if e.JSON {
		e.PrintJSON(l)
		return
	}
	if cli.IsTerminal(e.In) {
		workstation.Env(e.Getenv).Browser().Open(l.URL)
	}
	e.Printf("A sample shop is running on this machine, using simulated services. The shop's bank has just had an outage,")
	e.Printf("and some invoices are waiting for approval. To sign in as the operator, open this link within a minute:\n\n  %s\n", l.URL)
	e.Printf("To approve invoices, register a passkey as the approver:\n\n  %s\n", l.InvitationURL)
	e.Printf("To get another sign-in link, run: effectd console --data %s [--as auditor]", hint.Quote(l.Data))
	if c.Keep {
		e.Printf("Press Ctrl-C to stop the demo. The ledger will not be deleted.")
	} else {
		e.Printf("Press Ctrl-C to stop the demo and delete the ledger.")
	}
}

// HandleDemoError checks whether err is a [demo.FalseClaimError], which means that the demo could
// not verify one of its own statements. If so, it prints that statement and returns ExitRefused.
// Any other error is returned unchanged.
func HandleDemoError(e *cli.Env, err error) error {
	if claim, ok := errors.AsType[*demo.FalseClaimError](err); ok {
		e.Note("effectd: the demo failed: %s", claim)
		return cli.ExitRefused
	}
	return err
}

// DemoOutput prints the demo's narration. If --json is set, it prints only the statements that the
// demo verifies (see [demo.Claim]).
type DemoOutput struct{ Env *cli.Env }

func (o DemoOutput) Line(text string) {
	if !o.Env.JSON {
		o.Env.Printf("%s", text)
	}
}

func (o DemoOutput) Table(rows [][]string) {
	if o.Env.JSON {
		return
	}
	o.Env.PrintPage(func(p *cli.Page) {
		for _, cells := range rows {
			p.Row(cells...)
		}
	})
}

func (o DemoOutput) Claim(c demo.Claim) {
	switch {
	case o.Env.JSON:
		o.Env.PrintJSON(c)
	case c.OK:
		o.Env.Printf("   ✓ %s", c.Text)
	default:
		o.Env.Printf("   ✗ %s", c.Text)
	}
}
