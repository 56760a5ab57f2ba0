package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/effectd/effectd/cmd/effectd/internal/demo"
)

// demoCmd runs package demo.
type demoCmd struct {
	Agent bool `help:"Show what an agent can and cannot do over the Model Context Protocol."`
	Keep  bool `help:"Keep the data directory and print its path."`
}

// Run implements the command.
func (c *demoCmd) Run(e *env) error {
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("demo: %w", err)
	}
	return e.demoResult(demo.Run(e.ctx, demo.Options{Agent: c.Agent, Keep: c.Keep, Program: program, Now: e.now, Output: demoOutput{e}}))
}

// demoResult reports a false claim, and returns any other error unchanged.
func (e *env) demoResult(err error) error {
	var claim *demo.FalseClaimError
	if !errors.As(err, &claim) {
		return err
	}
	e.note("effectd: the demo failed: %s", claim)
	return exitRefused
}

// demoOutput prints the narration, or with --json only the claims.
type demoOutput struct{ e *env }

func (o demoOutput) Line(text string) {
	if !o.e.json {
		o.e.printf("%s", text)
	}
}

func (o demoOutput) Table(rows [][]string) {
	if o.e.json {
		return
	}
	o.e.page(func(p *page) {
		for _, cells := range rows {
			p.row(cells...)
		}
	})
}

func (o demoOutput) Claim(c demo.Claim) {
	switch {
	case o.e.json:
		o.e.printJSON(c)
	case c.OK:
		o.e.printf("   ✓ %s", c.Text)
	default:
		o.e.printf("   ✗ %s", c.Text)
	}
}
