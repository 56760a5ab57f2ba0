package aggregate

import (
	"fmt"
	"maps"
	"slices"
)

// An older log format could store a rule without enforcing it. The rule keeps that meaning after an
// upgrade, until the owner records it again.

// CanEnforceQuorums reports whether the policy has ignored @approvals or @approvers annotations that
// would take effect if the same text were recorded again.
func (s *State) CanEnforceQuorums() bool {
	return s.IgnoresQuorums() && s.checkQuorums(s.rules.policy) == nil
}

// DescribeIgnoredQuorums explains why the policy's @approvals and @approvers annotations are not
// enforced, and how to enforce them. It returns "" if the policy has no ignored annotations.
func (s *State) DescribeIgnoredQuorums() string {
	if !s.IgnoresQuorums() {
		return ""
	}
	next := "run effectd policy apply"
	if s.rules.policy.CheckQuorums() != nil {
		next = "correct the annotations that effectd policy check reports, then " + next
	}
	if s.Format() < 3 {
		next = "run effectd ledger upgrade, then " + next
	}
	return "the @approvals and @approvers annotations have no effect, so any one approver's signature is enough: the policy " +
		"was recorded in a log format older than 3. To enforce them, " + next
}

// DescribeUnenforcedRules returns a warning for each rule that applies to new effects and is not
// enforced because of the log format in which it was recorded.
func (s *State) DescribeUnenforcedRules() (warnings []string) {
	if w := s.DescribeIgnoredQuorums(); w != "" {
		warnings = append(warnings, w)
	}
	for _, name := range slices.Sorted(maps.Keys(s.rules.versions)) {
		if o := s.Operation(name, 0); o != nil && o.Contract.IgnoresStringFormats() {
			next := "increase the version in the operation file, then run effectd policy apply"
			if s.Format() < 2 {
				next = "run effectd ledger upgrade, " + next
			}
			warnings = append(warnings, fmt.Sprintf("the format and content keywords in the schema of operation %s have no effect, "+
				"because version %d was registered in log format 1. To enforce them, %s", name, o.Contract.Version, next))
		}
	}
	return warnings
}
