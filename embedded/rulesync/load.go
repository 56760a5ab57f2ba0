package rulesync

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// load validates the selected configuration files (invariant S1), and then loads them into the log
// (invariant S2). The caller must hold s.mu.
func (s *Syncer) load(ctx context.Context, sel selection) error {
	if err := s.catchUp(ctx); err != nil {
		return err
	}
	p, err := s.readFiles(sel)
	if err != nil {
		return err
	}
	if sel.withLimits { // effectd.yaml names the certificate
		if err := s.cfg.ReloadTLS(); err != nil {
			return err
		}
	}
	if sel.withOperations {
		if err := s.dropWithheld(&p); err != nil {
			return err
		}
	}
	files, err := s.compareFilesWithLog(ctx, p)
	if err != nil {
		return err
	}
	if err := s.refuseLowerRevision(p, files); err != nil {
		return err
	}
	return s.loadProposal(ctx, p, files)
}

// dropWithheld removes the operations and retirements that [Review.Resolve] has withheld.
func (s *Syncer) dropWithheld(p *proposal) error {
	basis, err := s.cfg.Home.Basis()
	if err != nil {
		return err
	}
	s.withheld = nil
	drop := func(file string, digest events.Digest) bool {
		isWithheld := slices.Contains(basis.Withheld, digest)
		if isWithheld && !slices.Contains(s.withheld, file) {
			s.withheld = append(s.withheld, file)
			s.cfg.Logger.Warn(describeWithheld(file))
		}
		return isWithheld
	}
	p.contracts, p.retired = s.pendingOperations(*p)
	p.contracts = slices.DeleteFunc(p.contracts, func(c *operation.Contract) bool { return drop(c.File, c.Digest) })
	p.retired = slices.DeleteFunc(p.retired, func(r home.Retired) bool { return drop(s.cfg.Home.RetiredFile(), events.DigestOf(r)) })
	return nil
}

func describeWithheld(file string) string {
	return "the changes in " + file + " are ignored, because confirm-place kept the log's rules; remove them, or load them on that node: effectd policy apply --replace"
}

// catchUp waits until a standby has the leader's latest rules.
func (s *Syncer) catchUp(ctx context.Context) error {
	if s.cfg.Ledger.HasWriter() {
		return nil
	}
	return s.cfg.Ledger.DoSystem(ctx, aggregate.ReadBarrier{})
}

// loadProposal submits the changes in validated files, and adds them to s.changes.
func (s *Syncer) loadProposal(ctx context.Context, p proposal, files sources) (err error) {
	if p.stated, err = s.readStatements(); err != nil {
		return err
	}
	users, policy := files.users, files.policy
	if err := errors.Join(users.checkBase(), policy.checkBase(), files.limits.checkBase()); err != nil {
		return err
	}
	if p.withPolicy {
		if err := s.checkPolicyRules(p, policy); err != nil {
			return err
		}
	}
	if s.isStarting && !s.wasStandby && policy.isChanged() {
		if err := s.cfg.FinishPolicyCheck(ctx); err != nil {
			return fmt.Errorf("%s: check the waiting effects against the previous policy: %w", policy.file, err)
		}
	}
	for _, older := range []source{users, policy, files.limits} {
		if older.isBehind() {
			s.cfg.Logger.Warn("this file is out of date, so effectd is using the newer revision from the log; to update the file: "+older.fetch, "file", older.file,
				"revision", older.revision, "file_revision", older.base.Number)
		}
	}
	logged := s.cfg.Ledger.State().Users()
	if users.isChanged() && p.only.User != "" {
		whole := users.table
		if users.table, err = s.selectUser(logged, whole, p.only); err != nil {
			return fmt.Errorf("%s: %w", users.file, err)
		}
		if events.DigestOf(users.table) != events.DigestOf(whole) {
			files.users.digest = "" // the file still has edits, so it matches no revision
		}
	}
	if users.isChanged() {
		if err := s.cfg.Home.FitsLog(users.table); err != nil {
			return err
		}
	}
	if files.limits.isChanged() {
		if err := s.loadLimits(ctx, p, files.limits); err != nil {
			return fmt.Errorf("%s: %w", files.limits.file, err)
		}
	}
	if users.isChanged() {
		for _, name := range reassignedNames(s.cfg.Ledger.State(), users.table) {
			s.cfg.Logger.Warn("this name has been reassigned to a new user, who does not inherit the previous user's tasks, "+
				"runs or effects; if you meant to replace an existing user's key, use effectd user rotate", "user", name)
		}
		if err := s.loadUsers(ctx, p, users); err != nil {
			return fmt.Errorf("%s: %w", users.file, err)
		}
		s.changes.kinds = append(s.changes.kinds, "users")
		s.changes.loaded = append(s.changes.loaded, describeUserChanges(logged, users.table)...)
	}
	// Enforcing ignored annotations can stop payments, for example until the approvers have been
	// given their groups, so neither a start nor another command's reload does it.
	if policy.isChanged() || files.reapply && !policy.isBehind() && s.cfg.Ledger.State().CanEnforceQuorums() {
		c := aggregate.ChangePolicy{Text: string(p.policy), Replaces: policy.revision, ConfigRevision: p.revision, Attribution: p.stated.about(home.PolicyEdit(p.policy))}
		if err := s.submit(ctx, c); err != nil {
			return fmt.Errorf("%s: %w", policy.file, err)
		}
		_, _, revision := s.cfg.Ledger.State().Policy()
		s.changes.add("policy revision %d", revision)
		s.changes.hasPolicy = true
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

// loadLimits applies the limits in effectd.yaml.
func (s *Syncer) loadLimits(ctx context.Context, p proposal, file source) error {
	before, limits := s.cfg.Ledger.State().Head().Limits, p.limits
	if err := s.submit(ctx, aggregate.ChangeLimits{Limits: limits, Replaces: file.revision, ConfigRevision: p.revision, Attribution: p.stated.about(p.limitsEdit)}); err != nil {
		return err
	}
	s.changes.kinds = append(s.changes.kinds, "limits")
	s.changes.add("limits revision %d", s.cfg.Ledger.State().Head().LimitsRevision)
	s.changes.collection = warnAboutCollection(before, limits)
	if s.changes.collection != "" {
		s.cfg.Logger.Warn(s.changes.collection, "file", file.file)
	}
	s.cfg.GrowLog(ctx, limits.LogBytes)
	return nil
}

// loadOperations registers and retires operation versions. Because neither action can be undone, an
// old operation file cannot revert a later change, so there is no need to check whether it is
// outdated.
func (s *Syncer) loadOperations(ctx context.Context, p proposal) error {
	contracts, retired := s.pendingOperations(p)
	if err := s.register(ctx, contracts, p.stated); err != nil {
		return err
	}
	for _, c := range contracts {
		s.changes.add("operation %s version %d", c.Name, c.Version)
	}
	s.changes.contracts = append(s.changes.contracts, contracts...)
	for _, r := range retired {
		if err := s.submit(ctx, aggregate.RetireOperation{Name: r.Operation, Version: r.Version, Attribution: p.stated.about(home.RetirementEdit(r))}); err != nil {
			return fmt.Errorf("retire operation %s version %d: %w", r.Operation, r.Version, err)
		}
		s.changes.add("retirement of operation %s version %d", r.Operation, r.Version)
	}
	return nil
}

// pendingOperations returns the proposed registrations and retirements that the log does not have.
func (s *Syncer) pendingOperations(p proposal) ([]*operation.Contract, []home.Retired) {
	contracts := slices.DeleteFunc(slices.Clone(p.contracts), func(c *operation.Contract) bool {
		return s.registeredDigest(OperationVersion{c.Name, c.Version}) == c.Digest
	})
	return contracts, slices.DeleteFunc(slices.Clone(p.retired), func(r home.Retired) bool {
		known := s.cfg.Ledger.State().Operation(r.Operation, r.Version)
		return known != nil && known.Retired
	})
}

// maxConcurrentRegistrations is the maximum number of operations that are registered concurrently.
// Concurrent commands are batched into one log entry. This saves work, because each entry takes
// longer to process as the rules grow.
const maxConcurrentRegistrations = 256

// register registers the versions of each operation in ascending order.
func (s *Syncer) register(ctx context.Context, contracts []*operation.Contract, stated statements) error {
	var all errgroup.Group
	all.SetLimit(maxConcurrentRegistrations)
	for _, versions := range groupVersions(contracts) {
		all.Go(func() error {
			for _, c := range versions {
				by := stated.about(home.OperationEdit(c.File, []byte(c.Text)))
				err := s.submit(ctx, aggregate.RegisterOperation{Contract: c, Attribution: by})
				if refusal, ok := errors.AsType[*wire.Error](err); ok && (refusal.Code == wire.InvalidRequest || refusal.Code == wire.Unsupported) {
					err = refusedFileError{err}
				}
				if err != nil {
					return fmt.Errorf("operation %s version %d: %w", c.Name, c.Version, err)
				}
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
	return s.cfg.Home.Rebase(func(b *home.Basis) {
		b.Rotated, b.Reapply = pendingRotations(b.Rotated, state.Users()), b.Reapply && !files.reapply
		if !files.users.skipped {
			b.Users = files.users.baseAfterLoad(state.AccessRevision())
		}
		if files.policy.skipped {
			return
		}
		b.Config, b.Policy, b.Limits = s.cfg.Home.ConfigName(), files.policy.baseAfterLoad(revision), files.limits.base
		if head := state.Head(); events.DigestOf(head.Limits) == files.limits.digest {
			b.Limits = home.Revision{Number: head.LimitsRevision, SHA256: files.limits.digest}
		}
	})
}

// baseAfterLoad returns the file's base once the log has reached the given revision.
func (s source) baseAfterLoad(revision int64) home.Revision {
	if s.isBehind() {
		return s.base
	}
	return home.Revision{Number: revision, SHA256: s.digest}
}
