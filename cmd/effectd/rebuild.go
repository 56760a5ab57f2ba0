package main

import (
	"log/slog"

	"github.com/effectd/effectd/embedded"
)

// rebuildCmd deletes the projection of a stopped node and rebuilds it from the log.
type rebuildCmd struct{ nodeFlags }

// Run implements the command.
func (c *rebuildCmd) Run(e *env) error {
	// Limit memory growth, because a rebuild can take a long time and other programs may be running
	// on the same machine.
	e.setGCPercent(200)
	bars := newProgress(e.err)
	defer bars.close()
	o, err := c.options(e, slog.New(slog.DiscardHandler), bars)
	if err != nil {
		return err
	}
	if err := embedded.Rebuild(e.ctx, o); err != nil {
		return err
	}
	bars.close()
	e.show(struct {
		Rebuilt bool   `json:"rebuilt"`
		Data    string `json:"data"`
	}{true, c.Data}, func(p *page) { p.line("Rebuilt the projection of " + c.Data + " from the log.") })
	return nil
}
