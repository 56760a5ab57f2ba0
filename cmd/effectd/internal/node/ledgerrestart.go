package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/nodectl"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/nodefile"
)

// ledgerRestartCmd restarts a node that is not writing, for an operator who cannot stop its process.
type ledgerRestartCmd struct{ cli.DataDirFlag }

// Run implements the command.
func (c *ledgerRestartCmd) Run(e *cli.Env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	if !cli.IsNodeRunning(h.Dir()) {
		return clierr.Hint(fmt.Errorf("%s: %w", h.Dir(), connect.ErrNotRunning), "start a node: %s; "+
			"if the directory was replaced while a node was running, first stop that process", connect.ServeCommand(h))
	}
	if err := offline.RestartWaiting(e.Ctx, c.Data); err != nil {
		return err
	}
	node, ok := awaitRestart(e, c.Data)
	if !ok {
		return errors.New("the node has stopped, and has not started again yet; check its log")
	}
	v := trust.Verdict{Cause: node.Cause, Reason: node.Reason, Remedy: node.Remedy}
	e.Show(v, func(p *cli.Page) { p.Line("The node has restarted."); view.PrintVerdict(p, v) })
	return nil
}

// awaitRestart waits for a node that has given up its directory, so that the next command finds it
// running. It returns false if the start takes long, as when the projection is rebuilt.
func awaitRestart(e *cli.Env, dir string) (_ nodefile.Info, ok bool) {
	ctx, cancel := context.WithTimeout(e.Ctx, nodectl.ReloadTimeout)
	defer cancel()
	for {
		if node, err := nodefile.Read(dir); err == nil || !wait.For(ctx, 50*time.Millisecond) {
			return node, err == nil
		}
	}
}
