package aggregate

import (
	"cmp"
	"fmt"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// ApplyConfig records that a revision of the configuration directory has been loaded completely.
//
// Loading takes several commands, and nodes with different revisions may load at the same time. Two
// checks make the highest revision win. ApplyConfig is refused if the rules have changed since they
// matched the files, and a change is refused once its revision or a higher one has been recorded.
type ApplyConfig struct {
	Revision int64
	// Users, Policy and Limits are the revisions in the log that match the files. Zero disables the
	// check.
	Users, Policy, Limits int64
}

func (c ApplyConfig) decide(t *draft) *wire.Error {
	switch {
	case t.s.Format() < 4:
		return wire.NewError(wire.Unsupported, "applying a revision of the configuration requires log format 4; run effectd ledger upgrade")
	case c.Revision <= 0 || c.Revision > events.MaxAmount:
		return wire.FieldError(wire.InvalidRequest, "revision", "must be an integer from 1 to 2^53−1")
	case c.Revision == t.s.head.ConfigRevision:
		t.d.Repeat = true
		return nil
	}
	if refusal := cmp.Or(t.s.checkConfigRevision(c.Revision), checkRevision(t.s.rules.access.Revision, c.Users, "users"),
		checkRevision(t.s.rules.revision, c.Policy, "policy"), checkRevision(t.s.head.LimitsRevision, c.Limits, "limits")); refusal != nil {
		return refusal
	}
	t.emit(systemSubject, events.ConfigApplied{Revision: c.Revision})
	return nil
}

// checkConfigRevision refuses a change from a revision of the configuration directory that is not
// higher than the last one that was applied. It accepts revision zero, which means none.
func (s *State) checkConfigRevision(revision int64) *wire.Error {
	if revision != 0 && revision <= s.head.ConfigRevision {
		return wire.FieldError(wire.IllegalTransition, "revision", fmt.Sprintf("the change comes from revision %d of the "+
			"configuration, but revision %d has been applied", revision, s.head.ConfigRevision))
	}
	return nil
}
