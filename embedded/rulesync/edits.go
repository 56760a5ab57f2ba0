package rulesync

import (
	"context"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
)

// This file has the loads that the node begins itself in development. They do not count as reloads,
// because a command may be waiting for the result of its own.

// Contracts compiles the operation files as a load would.
func (s *Syncer) Contracts() ([]*operation.Contract, error) {
	return LoadContracts(s.cfg.Home, s.registeredDigest)
}

// LoadEdits loads the files of the given operations, or all configuration files if there are none.
func (s *Syncer) LoadEdits(ctx context.Context, only []events.OperationName) (_ nodefile.Reload, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes = changes{}
	if len(only) > 0 {
		err = s.load(ctx, selection{only: home.Request{Operations: only}})
	} else {
		err = s.loadAll(ctx, false)
	}
	s.reportProblems()
	s.announceAgain()
	return nodefile.Reload{Loaded: s.changes.loaded, Warnings: s.changes.warnings(s.cfg.Ledger.State()), Later: s.result.Later}, err
}

// LoadTokens registers the tokens that the owner has issued.
func (s *Syncer) LoadTokens(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.announceAgain()
	return s.addTokens(ctx)
}

// announceAgain does nothing while the node is starting, because clients take node.json to mean that
// it serves. The caller must hold s.mu.
func (s *Syncer) announceAgain() {
	if !s.isAnnounced {
		return
	}
	if err := s.cfg.Announce(s.result); err != nil {
		s.cfg.Logger.Warn("cannot write the configuration load status to node.json", "error", err)
	}
}
