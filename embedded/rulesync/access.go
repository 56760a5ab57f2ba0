package rulesync

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/events/base/wait"
)

// errNoConsumers is returned when the users were loaded into the log, but their stream consumers
// could not be created yet.
var errNoConsumers = errors.New("the users were recorded in the log, but their stream consumers cannot be created yet")

// authorize grants the users that are recorded in the log access to the NATS server and its
// streams. The caller must hold s.mu.
func (s *Syncer) authorize(ctx context.Context) error {
	users := s.cfg.Ledger.State().Users()
	if !s.isLogShared() {
		if err := s.cfg.Server.SetUsers(users); err != nil {
			return err
		}
	}
	if err := s.syncConsumers(ctx, users); err != nil {
		return fmt.Errorf("%w: %w", errNoConsumers, err)
	}
	return nil
}

// authorizeUsersInLog acquires the lock and calls [Syncer.authorize].
func (s *Syncer) authorizeUsersInLog(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.authorize(ctx)
}

// AuthorizeUnchanged authorizes only the users that are identical in the configuration files and in
// the log. Call it before the files have been loaded. Until they are loaded, a new user who reuses
// an existing name must not be authorized, because the ledger would treat them as the previous
// owner of that name.
func (s *Syncer) AuthorizeUnchanged() error {
	if s.isLogShared() {
		return nil
	}
	users, err := s.cfg.Home.Users()
	if err != nil && !s.cfg.Watch { // a watching node starts with the users in the log
		return err
	}
	basis, err := s.cfg.Home.Basis()
	if err != nil {
		return err
	}
	return s.cfg.Server.SetUsers(unchangedUsers(users, s.cfg.Ledger.State(), basis.Rotated))
}

// FollowUsers watches for users that other nodes load into the log, and authorizes them, until ctx
// is canceled. It runs only on the leader.
func (s *Syncer) FollowUsers(ctx context.Context) {
	for known := int64(-1); ctx.Err() == nil; {
		if now := s.cfg.Ledger.State().AccessRevision(); now != known {
			if err := s.authorizeUsersInLog(ctx); err == nil {
				known = now
			} else if ctx.Err() == nil {
				s.cfg.Logger.Warn("cannot apply user changes to the access permissions yet; retrying", "error", err)
			}
		}
		wait.For(ctx, 100*time.Millisecond)
		wait.WhileIdle(ctx, s.cfg.Ledger.Adopted, func() bool { return s.cfg.Ledger.State().AccessRevision() == known })
	}
}

// SyncConsumers creates the users' stream consumers. Call it after a stream has been recreated, or a
// consumer deleted.
func (s *Syncer) SyncConsumers(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.syncConsumers(ctx, s.cfg.Ledger.State().Users())
}
