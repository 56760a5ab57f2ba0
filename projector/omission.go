package projector

import (
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// ListOmissions returns the reasons why a user's list may be incomplete that follow from the state alone.
// They do not depend on the text or the values that r searches for.
func ListOmissions(s *aggregate.State, who events.User, r wire.ListRequest) (all []wire.Omission) {
	run := r.RunID
	if who.Role != events.RoleOperator && who.Role != events.RoleAuditor { // others may not learn which runs exist
		run = ""
	}
	if missesCollected(&r) && s.HasCollected(who.Tenant, run) {
		all = append(all, wire.OmitsCollected)
	}
	if mayBeInGap(s, &r) {
		all = append(all, wire.OmitsGap)
	}
	if isRestricted(s, who, r.Operation) {
		all = append(all, wire.OmitsRestricted)
	}
	if usesFields(&r) && !who.ReadsLog() {
		all = append(all, wire.OmitsFields)
	}
	return all
}

// missesCollected reports whether r cannot find a collected effect that matched it before.
func missesCollected(r *wire.ListRequest) bool {
	if startsFromFields(r) { // see [collectedReader.view] for the members that remain
		return r.Reason != "" || r.ApprovedBy != "" || r.Search != ""
	}
	return r.LosesCollected()
}

// mayBeInGap reports whether r asks for finished effects from a time whose history is missing.
func mayBeInGap(s *aggregate.State, r *wire.ListRequest) bool {
	ledgerTime := func(text string) events.Instant {
		if at, err := events.ParseTime(text); err == nil {
			return s.Head().Clock.LedgerTime(at)
		}
		return 0
	}
	return r.LosesCollected() && s.HasGapDuring(ledgerTime(r.Since), ledgerTime(r.Until))
}

// isRestricted reports whether the policy may hide an effect of an operation, or of any if `only` is
// empty. It never hides a producer's own effects.
func isRestricted(s *aggregate.State, who events.User, only events.OperationName) bool {
	return who.Role != events.RoleProducer && slices.ContainsFunc(s.Operations(), func(o *aggregate.Operation) bool {
		isListed := only == "" || o.Contract.Name == only
		return isListed && s.Observable(who, o.Contract.Name, o.Contract.Version, "") != policy.CoversAll
	})
}

// omissions returns the reasons why a page that was filled for f may be incomplete.
func (f *filter) omissions(s *aggregate.State, isStopped bool) []wire.Omission {
	user, _ := s.User(f.caller.Actor())
	all := ListOmissions(s, user, f.request)
	if f.lacksIndex(user) {
		all = append(all, wire.OmitsUnindexed)
	}
	if f.fields != nil && f.fields.hasUnread {
		all = append(all, wire.OmitsUnreadable)
	}
	if isStopped {
		all = append(all, wire.OmitsUnscanned)
	}
	return all
}

// lacksIndex reports whether the request needs the index of exposed fields, and that is incomplete or
// its store has failed.
func (f *filter) lacksIndex(reader events.User) bool {
	if f.fields == nil {
		return usesFields(&f.request) && reader.ReadsLog()
	}
	return comparesFields(&f.request) && f.fields.lastUnindexed > 0
}
