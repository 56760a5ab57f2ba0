package datadir

import (
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// CheckAnnotations returns an error if policy p, read from the given file, has a misspelled
// annotation. As on a node, the check is skipped if the policy has not changed since it was last
// loaded.
func CheckAnnotations(h *home.Home, file string, p *policy.Policy) error {
	faults := p.Misspellings()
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
	faults := p.Misspellings()
	if users, err := h.Users(); err == nil { // the user list check reports any error
		users = slices.DeleteFunc(users, func(u events.User) bool { return u.Expired(events.InstantOf(now)) })
		faults = append(faults, p.UnmetQuorums(users)...)
	}
	for _, f := range faults {
		warnings = append(warnings, fmt.Sprintf("%s:%d: %s", file, f.Line, f.Says))
	}
	return warnings
}
