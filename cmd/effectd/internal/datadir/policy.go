package datadir

import (
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events"
)

// CheckPolicyRules returns an error if the policy p, which was read from the given file, has an
// ineffective rule. Like a node, it skips the check if the policy has not changed since it was
// last loaded.
func CheckPolicyRules(h *home.Home, file string, p *policy.Policy, contracts []*operation.Contract) error {
	faults := p.IneffectiveRules(rulesync.DescribeContracts(contracts))
	if len(faults) == 0 {
		return nil
	}
	text, err := home.ReadPolicy(file)
	if err != nil {
		return err
	}
	basis, err := h.Basis()
	if err != nil || basis.Policy.SHA256 == events.DigestBytes(events.SavedAnew(text)) {
		return err
	}
	return faults.In(file)
}

// AnnotationWarnings returns warnings for policy p, read from the given file. It reports misspelled
// annotations, and quorums that the configured users cannot meet.
func AnnotationWarnings(h *home.Home, file string, p *policy.Policy, now time.Time) (warnings []string) {
	faults := append(p.Misspellings(), p.DoubtfulAnnotations()...)
	// an error here is reported by the separate check of the user list
	if users, err := h.Users(); err == nil {
		users = slices.DeleteFunc(users, func(u events.User) bool { return u.Expired(events.InstantOf(now)) })
		faults = append(faults, p.UnmetQuorums(users)...)
	}
	for _, f := range faults {
		warnings = append(warnings, fmt.Sprintf("%s:%d: %s", file, f.Line, f.Says))
	}
	return warnings
}
