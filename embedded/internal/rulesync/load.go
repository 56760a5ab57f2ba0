package rulesync

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// load validates all configuration files (invariant S1), and then loads them into the log
// (invariant S2). The caller must hold s.mu.
func (s *Syncer) load(ctx context.Context) error {
	s.result.AlsoChanged = nil
	if !s.cfg.Ledger.HasWriter() { // a standby may not have the leader's latest rules yet
		if err := s.cfg.Ledger.DoSystem(ctx, aggregate.ReadBarrier{}); err != nil {
			return err
		}
	}
	p, err := s.readFiles()
	if err != nil {
		return err
	}
	if err := s.cfg.ReloadTLS(); err != nil {
		return err
	}
	files, err := s.compareFilesWithLog(ctx, p)
	if err != nil {
		return err
	}
	users, policy := files.users, files.policy
	if err := errors.Join(users.checkBase(), policy.checkBase(), files.limits.checkBase()); err != nil {
		return err
	}
	if err := s.checkAnnotations(p.policy, policy); err != nil {
		return err
	}
	for _, older := range []source{users, policy, files.limits} {
		if older.isBehind() {
			s.cfg.Logger.Warn("this file is out of date, so effectd is using the newer revision from the log; to update the file: "+older.fetch, "file", older.file,
				"revision", older.revision, "file_revision", older.base.Number)
		}
	}
	if users.isChanged() {
		if err := s.cfg.Home.FitsLog(users.table); err != nil {
			return err
		}
	}
	if files.limits.isChanged() {
		if err := s.loadLimits(ctx, p.limits, files.limits); err != nil {
			return fmt.Errorf("%s: %w", files.limits.file, err)
		}
	}
	if users.isChanged() {
		for _, name := range reassignedNames(s.cfg.Ledger.State(), users.table) {
			s.cfg.Logger.Warn("this name has been reassigned to a new user, who does not inherit the previous user's tasks, "+
				"runs or effects; if you meant to replace an existing user's key, use effectd user rotate", "user", name)
		}
		if err := s.submit(ctx, aggregate.ChangeAccess{Users: users.table, Replaces: users.revision}); err != nil {
			return fmt.Errorf("%s: %w", users.file, err)
		}
		s.result.AlsoChanged = append(s.result.AlsoChanged, "users")
	}
	// Enforcing ignored annotations can stop payments, for example until the approvers have been
	// given their groups, so neither a start nor another command's reload does it.
	if policy.isChanged() || files.reapply && !policy.isBehind() && s.cfg.Ledger.State().CanEnforceQuorums() {
		if err := s.submit(ctx, aggregate.ChangePolicy{Text: string(p.policy), Replaces: policy.revision}); err != nil {
			return fmt.Errorf("%s: %w", policy.file, err)
		}
	}
	if err := s.saveBaseRevisions(files); err != nil {
		return err
	}
	if !s.isLogShared() {
		if err := s.cfg.Server.SetUsers(s.cfg.Ledger.State().Users()); err != nil {
			return err
		}
	}
	if err := s.loadOperations(ctx, p); err != nil {
		return err
	}
	s.result.IgnoredQuorums = s.cfg.Ledger.State().DescribeIgnoredQuorums()
	for _, warning := range s.cfg.Ledger.State().DescribeUnenforcedRules() {
		s.cfg.Logger.Warn("a rule from an older log format is not enforced", "warning", warning)
	}
	return s.authorize(ctx)
}

// loadLimits applies the limits in effectd.yaml. If the log uses format 1, only the leader can
// change the limits.
func (s *Syncer) loadLimits(ctx context.Context, limits events.Limits, file source) error {
	switch {
	case s.cfg.Ledger.State().Format() >= 2:
		if err := s.submit(ctx, aggregate.ChangeLimits{Limits: limits, Replaces: file.revision}); err != nil {
			return err
		}
	case s.cfg.Ledger.HasWriter():
		if err := s.cfg.ReopenWithLimits(ctx, limits); err != nil {
			return err
		}
	default:
		s.cfg.Logger.Warn("the limits were not changed; wait until this node is the leader or the ledger has been upgraded, "+
			"then run effectd policy apply", "file", file.file)
		return nil
	}
	s.result.AlsoChanged = append(s.result.AlsoChanged, "limits")
	s.cfg.GrowLog(ctx, limits.LogBytes)
	return nil
}

// loadOperations registers and retires operation versions. Because neither action can be undone, an
// old operation file cannot revert a later change, so there is no need to check whether it is
// outdated.
func (s *Syncer) loadOperations(ctx context.Context, p proposal) error {
	if err := s.register(ctx, p.contracts); err != nil {
		return err
	}
	for _, r := range p.retired {
		if known := s.cfg.Ledger.State().Operation(r.Operation, r.Version); known != nil && known.Retired {
			continue
		}
		if err := s.submit(ctx, aggregate.RetireOperation{Name: r.Operation, Version: r.Version}); err != nil {
			return fmt.Errorf("retire operation %s version %d: %w", r.Operation, r.Version, err)
		}
	}
	return nil
}

// maxConcurrentRegistrations is the maximum number of operations that are registered concurrently.
// Concurrent commands are batched into one log entry. This saves work, because each entry takes
// longer to process as the rules grow.
const maxConcurrentRegistrations = 256

// register registers the contracts that are not in the log yet, in no particular order.
func (s *Syncer) register(ctx context.Context, contracts []*operation.Contract) error {
	var all errgroup.Group
	all.SetLimit(maxConcurrentRegistrations)
	for _, c := range contracts {
		if s.registeredDigest(c.Name, c.Version) == c.Digest {
			continue
		}
		all.Go(func() error {
			if err := s.submit(ctx, aggregate.RegisterOperation{Contract: c}); err != nil {
				return fmt.Errorf("operation %s version %d: %w", c.Name, c.Version, err)
			}
			return nil
		})
	}
	return all.Wait()
}

// saveBaseRevisions records in basis.json which revision in the log each file matches. It is safe
// for the node to crash before this step, because each file then either matches the log or is
// treated as outdated.
func (s *Syncer) saveBaseRevisions(files sources) error {
	state := s.cfg.Ledger.State()
	_, _, revision := state.Policy()
	b := home.Basis{V: events.Format, Config: s.cfg.Home.ConfigName(), Users: files.users.base, Policy: files.policy.base, Limits: files.limits.base}
	if !files.users.isBehind() {
		b.Users = home.Revision{Number: state.AccessRevision(), SHA256: files.users.digest}
	}
	if !files.policy.isBehind() {
		b.Policy = home.Revision{Number: revision, SHA256: files.policy.digest}
	}
	if head := state.Head(); events.DigestOf(head.Limits) == files.limits.digest {
		b.Limits = home.Revision{Number: head.LimitsRevision, SHA256: files.limits.digest}
	}
	return s.cfg.Home.Rebase(func(kept *home.Basis) {
		b.Rotated, b.LostPasskeys = pendingRotations(kept.Rotated, state.Users()), kept.LostPasskeys
		b.Inherited, b.Tokens, b.Reapply = kept.Inherited, kept.Tokens, kept.Reapply && !files.reapply
		*kept = b
	})
}
