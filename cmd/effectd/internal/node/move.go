package node

import (
	"log/slog"
	"path/filepath"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events/base/hint"
)

// MoveCmd disables a ledger at its current location so that it can safely be started at a new one.
type MoveCmd struct {
	cli.DataDirFlag
	Config string `placeholder:"DIR" type:"path" help:"Directory that contains the operations, policy, secrets and settings (default: the data directory)."`
	Anchor string `placeholder:"DIR" type:"path" help:"Directory that contains the anchor (default: inside the data directory)."`
	To     string `required:"" placeholder:"DIR|HOST:DIR" help:"New directory to copy the ledger to. With HOST:DIR, the command records the destination but does not copy anything, so you must copy the directory there yourself."`
}

// Run implements the command.
func (c *MoveCmd) Run(e *cli.Env) error {
	to, dir := c.To, ""
	if !strings.Contains(to, ":") {
		var err error
		if dir, err = filepath.Abs(e.ResolvePath(to)); err != nil {
			return err
		}
		to = dir
	}
	log := slog.New(slog.NewTextHandler(e.Err, &slog.HandlerOptions{Level: slog.LevelError}))
	r, err := offline.Move(e.Ctx, embedded.Options{Data: c.Data, Config: c.Config, Anchor: c.Anchor, Logger: log}, to, dir)
	if err != nil {
		return err
	}
	e.Show(r, func(p *cli.Page) {
		p.Field("ledger", r.LedgerID)
		p.Field("moved to", r.To)
		p.Line("You can no longer start a node in " + r.From + ".")
		if r.Copied {
			p.Line("Start the node: effectd serve --data " + hint.Quote(r.To))
			return
		}
		p.Line("Copy the whole directory to the destination and start the node there. Then enable writes: effectd ledger " +
			"confirm-place --data DIR")
	})
	return nil
}
