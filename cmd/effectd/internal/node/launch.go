package node

import (
	"github.com/effectd/effectd/cmd/effectd/internal/background"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
)

// LaunchCmd is the hidden command through which package background starts a node.
type LaunchCmd struct {
	Dir string `arg:""`
}

// Run implements the command.
func (c *LaunchCmd) Run(e *cli.Env) error {
	if err := background.Launch(e.Ctx, c.Dir); err != nil {
		_, _ = e.Out.Write([]byte(err.Error())) // the caller reports it as its own
		return cli.ExitRefused
	}
	return nil
}
