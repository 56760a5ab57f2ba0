package home

import (
	"errors"
	"fmt"

	"github.com/effectd/effectd/events"
)

// Restore recreates the data directory of a lost ledger in dir, which must already contain the
// ledger's keys and configuration files. The caller must restore the log afterwards.
func Restore(dir string, of events.LedgerID, at events.Instant) error {
	h := &Home{dir: dir, config: dir}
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
	return h.writeIdentity(h.identityFile())
}
