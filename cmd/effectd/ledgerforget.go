package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/wait"
)

// ledgerForgetMarkCmd lets a node start without a backup or an archive that is lost or unreachable.
type ledgerForgetMarkCmd struct {
	dataDirFlag
	Mark string `arg:"" enum:"backup,archive" help:"The mark that is lost or unreachable: backup or archive."`
}

// forgetMarkResult is the command's JSON output.
type forgetMarkResult struct {
	Mark string `json:"mark"`
	// Pending is true if no node is running, so that the next start applies the request.
	Pending bool `json:"pending"`
}

// Run implements the command.
func (c *ledgerForgetMarkCmd) Run(e *env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	isRunning := errors.Is(home.Unlocked(h.Dir()), home.ErrLocked)
	isPending, err := embedded.ForgetMark(c.Data, c.Mark)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(e.ctx, reloadTimeout)
	defer cancel()
	for isRunning {
		// A waiting node restarts, and removes node.json before it accepts the request.
		if !isPending() {
			if _, err := connect.Node(h); err == nil {
				break
			}
		}
		if !wait.For(ctx, 50*time.Millisecond) {
			return fmt.Errorf("the request is saved, but the running node has not accepted it yet; check effectd ledger status: %w", ctx.Err())
		}
	}
	e.show(forgetMarkResult{Mark: c.Mark, Pending: !isRunning}, func(p *page) {
		from := "no longer waits"
		if !isRunning {
			from = "will not wait at its next start"
		}
		p.line("The node " + from + " for the " + c.Mark + ", and records this in the log when it leads. A rollback that only the " + c.Mark + " could have shown will not be detected.")
		if c.Mark == "backup" {
			p.line("If the backup returns, it is compared with the log before anything is written to it, and is required again. Otherwise, a new backup begins once its directory or bucket exists.")
		}
	})
	return nil
}
