package main

import (
	"log/slog"
	"path/filepath"
	"strings"

	"github.com/effectd/effectd/embedded"
)

// moveCmd ends a ledger in one place, so that it can go on in another.
type moveCmd struct {
	data
	Config string `placeholder:"DIR" type:"path" help:"Directory of operations, policy, secrets and settings (default: the data directory)."`
	Anchor string `placeholder:"DIR" type:"path" help:"Directory of the anchor (default: in the data directory)."`
	To     string `required:"" placeholder:"DIR|HOST:DIR" help:"Where it goes: a new directory, which is made; or, with a colon, another machine or place in your own words, to which you copy the directory then."`
}

// Run implements the command.
func (c *moveCmd) Run(e *env) error {
	to, dir := c.To, ""
	if !strings.Contains(to, ":") {
		var err error
		if dir, err = filepath.Abs(e.path(to)); err != nil {
			return err
		}
		to = dir
	}
	log := slog.New(slog.NewTextHandler(e.err, &slog.HandlerOptions{Level: slog.LevelError}))
	r, err := embedded.Move(e.ctx, embedded.Options{Data: c.Data, Config: c.Config, Anchor: c.Anchor, Logger: log}, to, dir)
	if err != nil {
		return err
	}
	e.show(r, func(p *page) {
		p.field("ledger", r.LedgerID)
		p.field("moved to", r.To)
		p.line("No node starts in " + r.From + " any more.")
		if r.Copied {
			p.line("Go on: effectd serve --data " + shellWord(r.To))
			return
		}
		p.line("Copy the directory there, whole. Start it there, and have it go on: effectd ledger confirm-place --data DIR")
	})
	return nil
}
