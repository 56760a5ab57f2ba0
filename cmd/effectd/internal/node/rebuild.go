package node

import (
	"log/slog"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded/offline"
)

// RebuildCmd deletes the projection of a stopped node and rebuilds it from the log.
type RebuildCmd struct{ nodeFlags }

// Run implements the command.
func (c *RebuildCmd) Run(e *cli.Env) error {
	// Limit memory growth, because a rebuild can take a long time and other programs may be running
	// on the same machine.
	e.SetGCPercent(200)
	bars := cli.NewProgress(e.Err)
	defer bars.Close()
	o, err := c.options(e, slog.New(slog.DiscardHandler), bars)
	if err != nil {
		return err
	}
	if err := offline.Rebuild(e.Ctx, o); err != nil {
		return err
	}
	bars.Close()
	e.Show(struct {
		Rebuilt bool   `json:"rebuilt"`
		Data    string `json:"data"`
	}{true, c.Data}, func(p *cli.Page) { p.Line("Rebuilt the projection of " + c.Data + " from the log.") })
	return nil
}
