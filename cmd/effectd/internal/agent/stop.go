package agent

import (
	"errors"

	"github.com/effectd/effectd/cmd/effectd/internal/background"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded/home"
)

// StopCmd stops the node of a data directory.
type StopCmd struct {
	Data string `group:"where" env:"EFFECTD_DATA" placeholder:"DIR" help:"Data directory (default: effectd in $$XDG_STATE_HOME or ~/.local/state)."`
}

// Run implements the command. It succeeds if no node is running.
func (c *StopCmd) Run(e *cli.Env) error {
	dir, err := e.StateDir(c.Data)
	if err != nil {
		return err
	}
	h, err := home.Open(dir, "")
	if errors.Is(err, home.ErrNotLedger) && c.Data == "" {
		if _, localErr := home.Open(e.ResolvePath(cli.DefaultDataDir), ""); localErr == nil {
			return clierr.Hint(err, "to stop the node of the ledger in this folder, run: effectd stop --data %s", cli.DefaultDataDir)
		}
		return clierr.Hint(err, "guard has not created a ledger there; to stop another ledger's node, pass --data DIR")
	}
	if err != nil {
		return err
	}
	wasRunning, err := background.Node{Home: h, Warn: e.Note}.Stop(e.Ctx)
	if err != nil {
		return err
	}
	e.Show(struct {
		Data    string `json:"data"`
		Stopped bool   `json:"stopped"`
	}{dir, wasRunning}, func(p *cli.Page) {
		if wasRunning {
			p.Line("Stopped the node of " + dir + ".")
		} else {
			p.Line("No node is running in " + dir + ".")
		}
	})
	return nil
}
