package embedded

import (
	"context"
	"errors"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
)

// Reload writes any changes in the user, operation and policy files to the log, reloads the TLS
// certificate, and records the result in node.json. On a standby, Reload sends the changes to the
// leader; it does not make this node the leader.
//
// If any file is invalid, nothing is loaded. If the ledger accepts only some of the changes, the
// next reload loads the rest.
func (n *Node) Reload(ctx context.Context) error { return n.life.whileOpen(ctx, n.reload) }

func (n *Node) reload(ctx context.Context) error {
	if restarts, err := n.restartIfConfirmed(); restarts || err != nil {
		return err
	}
	n.listeners.ReloadCertificate()
	if err := n.refresh(ctx); err != nil && !errors.Is(err, errKeysRefused) { // the reload may make room for them
		return err
	}
	return n.rules.Reload(ctx)
}

// ApplyRequests applies what commands have queued in the data directory: new keys, tokens, lost
// passkeys, a confirmed location, and each [home.Request]. Unlike [Node.Reload], it loads no other
// edits of the configuration files.
func (n *Node) ApplyRequests(ctx context.Context) error {
	return n.life.whileOpen(ctx, n.applyRequests)
}

func (n *Node) applyRequests(ctx context.Context) error {
	restarts, err := n.restartIfConfirmed()
	if restarts {
		return nil
	}
	return n.rules.ApplyRequests(ctx, func() error {
		if err != nil {
			return err
		}
		return n.refresh(ctx)
	})
}

// restartIfConfirmed restarts the node if the owner has given the confirmation that it was waiting
// for. It returns an error if the node must go on waiting.
func (n *Node) restartIfConfirmed() (restarts bool, err error) {
	waits := n.marks.Place().NeedsConfirmation()
	if waits {
		if err := trust.RequireConfirmation(n.dir); err != nil {
			return false, err
		}
	}
	restarts = waits || hasTakenBackup(n.dir)
	if restarts && !n.life.isStopping.Swap(true) { // a node that is stopping uses the confirmation at its next start
		n.life.restart()
	}
	return restarts, nil
}

// refresh switches to the keys and the location confirmation that are on disk.
func (n *Node) refresh(ctx context.Context) error {
	n.takeOverToRotate(ctx)
	n.keyring.SaveNewKeys(ctx, n.backups.current)
	n.checkpoints.ReloadKeys()
	n.payloads.Renew()
	if err := n.takeOverForSentKeys(ctx); err != nil {
		return err
	}
	// Record the location confirmation again, because the owner may have allowed more operations
	// since it was last recorded.
	if l := n.ledger.Writer(); l != nil && n.ledger.HasTakenOver() {
		return n.incarnation.recordConfirmation(ctx, l)
	}
	return nil
}

// takeOverToRotate makes a standby the leader if a key has been rotated in its directory, because
// only the leader logs a key change, which the other nodes then follow.
func (n *Node) takeOverToRotate(ctx context.Context) {
	if n.ledger.HasWriter() || !n.keys.HasUnloggedRotation(n.ledger.State().Head()) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*site.KeyringTimeout)
	defer cancel()
	if err := n.TakeOver(ctx); err != nil {
		n.logger.Warn("cannot become the leader to record a new key", "error", err)
	}
}

// reportConfigProblem raises the problem of the configuration files, or clears it if message is
// empty.
func (n *Node) reportConfigProblem(message string) {
	isWarning := !n.dir.Options.Watch && n.dir.Home.ConfigName() == "" // in the data directory, `policy apply` fails instead
	n.monitor.Update(monitor.Problem{Check: "configuration", Message: message, Warning: isWarning})
}
