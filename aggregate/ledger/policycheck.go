package ledger

import (
	"context"
	"errors"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file keeps a policy in force until it has ended every waiting effect that it does not allow. The owner expects
// those to have ended, and another policy could otherwise let them be sent.

// IsApplyingPolicy reports whether an evicted backlog may still have effects that the latest policy ends.
func (l *Ledger) IsApplyingPolicy() bool { return l.isApplyingPolicy(l.State()) }

func (l *Ledger) isApplyingPolicy(s *aggregate.State) bool {
	if s.EvictedBacklog() == 0 || l.appliedPolicy.Load() >= policyRevision(s) {
		return false
	}
	s = s.Reading()
	return s.HasBacklogOfEarlierPolicy() || s.Unread() != nil
}

func policyRevision(s *aggregate.State) int64 {
	_, _, revision := s.Policy()
	return revision
}

// hasInheritedForbidden reports whether an earlier writer has left an effect in memory that the policy ends. A
// backlog that has shrunk during its check is no longer evicted after a restart.
func (l *Ledger) hasInheritedForbidden(s *aggregate.State) bool {
	if l.appliedPolicy.Load() > 0 {
		return false
	}
	now, _ := l.Now()
	s = s.Reading()
	return slices.ContainsFunc(s.RecheckSamples(), func(id events.EffectID) bool {
		if !s.NeedsRecheck(id, now) {
			return false
		}
		_, isFound := s.NextForbidden(id, 1, now)
		return isFound
	})
}

// checkPolicyIsApplied refuses another policy while the current one is being applied.
func (l *Ledger) checkPolicyIsApplied(c aggregate.Command, s *aggregate.State) *wire.Error {
	change, isChange := c.(aggregate.ChangePolicy)
	if !isChange {
		return nil
	}
	if !l.isApplyingPolicy(s) && !l.hasInheritedForbidden(s) {
		l.appliedPolicy.CompareAndSwap(0, policyRevision(s))
		return nil
	}
	if _, digest, _ := s.Policy(); digest == events.DigestBytes([]byte(change.Text)) {
		return nil
	}
	refusal := wire.NewError(wire.IllegalTransition, "the policy was not changed, because the waiting effects are still being checked "+
		"against the current one; apply it again once effectd ledger status no longer warns of that; to stop sending meanwhile, run effectd pause --reason TEXT")
	refusal.RetryAfterMS = 1000 // a standby then waits for the check
	return refusal
}

// ConfirmPolicyIsApplied reads the backlog, and reports whether an earlier writer has ended all effects that the current
// policy does not allow. If so, the ledger accepts another policy. A starting node calls it because [Ledger.Sweep] must not
// run before the spool has been replayed.
func (l *Ledger) ConfirmPolicyIsApplied(ctx context.Context) bool {
	current := l.State()
	if !l.isApplyingPolicy(current) {
		return !l.hasInheritedForbidden(current)
	}
	var from events.EffectID
	for hasFailed := false; ctx.Err() == nil; {
		now, _ := l.Now()
		state := l.State().Reading()
		next, isFound := state.NextForbidden(from, searchStep, now)
		switch {
		case state.Unread() != nil && !hasFailed:
			hasFailed = true
			_, _ = l.Do(ctx, events.SystemActor, aggregate.ReadBarrier{}) // the writer then uses the newest snapshot
		case state.Unread() != nil, isFound:
			return false
		case next == "":
			l.appliedPolicy.Store(policyRevision(current))
			return true
		default:
			from, hasFailed = next, false
		}
	}
	return false
}

// FinishPolicyCheck ends the waiting effects that the current rules do not allow, so that the ledger accepts another
// policy. Call it after the spool has been replayed, and before [Ledger.Sweep].
func (l *Ledger) FinishPolicyCheck(ctx context.Context) error {
	if _, err := l.sweepFrom(ctx, aggregate.Sweep{}, 0); err != nil {
		return err
	}
	if !l.ConfirmPolicyIsApplied(ctx) {
		return errors.New("some of the waiting effects could not be read or ended")
	}
	return nil
}
