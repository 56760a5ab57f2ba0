package home

import (
	"errors"
	"fmt"

	"github.com/effectd/effectd/events"
)

// Restore recreates the data directory of a lost ledger in dir, which must already contain the
// ledger's keys and configuration files. The settings may be in a configuration directory. The
// ledger does not write to the backup or the archive that they name until [Home.TakeBackup]. The
// caller must restore the log afterwards.
func Restore(dir, config string, of events.LedgerID, at events.Instant) error {
	h := newHome(dir, config)
	for _, path := range []string{h.KeysDir(), h.UsersFile(), h.PolicyFile()} {
		if !exists(path) {
			return fmt.Errorf("%s is missing; restore the keys, users.yaml and policy.cedar first", path)
		}
	}
	h.identity = identity{V: events.Format, LedgerID: of, Created: at, NodeID: newNodeID()}
	var errs []error
	for _, path := range []string{h.OperationsDir(), h.NATSDir(), h.ProjectionDir(), h.AnchorDir(), h.SpoolDir()} {
		errs = append(errs, makeDir(path))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	c, err := h.LoadConfig()
	if err == nil && !c.restored && (c.Backup != "" || c.Archive.Dir != "") {
		r := Restoration{V: events.Format, LedgerID: of, Finished: true}
		if c.Backup != "" {
			r.Backups = []string{AbsoluteLocation(c.Backup)}
		}
		err = h.SetRestoration(r)
	}
	if err != nil {
		return err
	}
	return h.writeIdentity(h.identityFile())
}
