package rulesync

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// formerPermitTTLMS is the permit TTL that earlier releases gave to a ledger from before 0.5.0, unless its owner set one.
const formerPermitTTLMS = 5 * 60 * 1000

// withFormerPermitTTL returns the limits that an earlier release read from the same settings, and whether those have
// its default permit TTL.
func withFormerPermitTTL(head aggregate.Head, settings home.Config) (_ events.Limits, isDefault bool) {
	limits := settings.LedgerLimits()
	if head.CreatedIn != 0 || settings.NamesPermitTTL() || limits.PermitTTLMS != 0 && limits.PermitTTLMS != formerPermitTTLMS {
		return limits, false
	}
	limits.PermitTTLMS = formerPermitTTLMS
	return limits, true
}

// resolvePermitTTL returns the limits of the settings. A file keeps the former default as long as the log or basis.json
// has it with that default, so that the upgrade does not pass for an edit, which could conflict with another node's.
func resolvePermitTTL(h *home.Home, head aggregate.Head, settings home.Config) events.Limits {
	former, isDefault := withFormerPermitTTL(head, settings)
	if !isDefault {
		return former
	}
	lifted := former
	lifted.PermitTTLMS = 0
	basis, _ := h.Basis() // the load reports the error
	if former == head.Limits || lifted != head.Limits && events.DigestOf(former) == basis.Limits.SHA256 {
		return former
	}
	return lifted
}

// liftPermitTTL ends the former default, if this node's file shows that the log's limits have it for lack of a setting.
// It returns an error only if no leader has decided.
func (s *Syncer) liftPermitTTL(ctx context.Context) error {
	head := s.cfg.Ledger.State().Head()
	settings, invalid := s.cfg.Home.LoadConfig() // the load reports the error
	limits, isDefault := withFormerPermitTTL(head, settings)
	ownsLimits := invalid == nil && (settings.NamesLimits() || !s.cfg.Home.IsFetched())
	if !ownsLimits || !isDefault || limits != head.Limits {
		return nil
	}
	limits.PermitTTLMS = 0
	err := s.submit(ctx, aggregate.ChangeLimits{Limits: limits, Replaces: head.LimitsRevision,
		Attribution: events.Attribution{By: "effectd", Reason: "permit_ttl no longer defaults to five minutes"}})
	if err == nil || isUndecided(err) {
		return err
	}
	s.cfg.Logger.Warn("cannot lift the default permit_ttl of five minutes until the next start", "error", err)
	return nil
}
