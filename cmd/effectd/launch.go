package main

import "github.com/effectd/effectd/cmd/effectd/internal/background"

// launchCmd is the hidden command through which package background starts a node.
type launchCmd struct {
	Dir string `arg:""`
}

// Run implements the command.
func (c *launchCmd) Run(e *env) error {
	if err := background.Launch(e.Ctx, c.Dir); err != nil {
		_, _ = e.Out.Write([]byte(err.Error())) // the caller reports it as its own
		return exitRefused
	}
	return nil
}
