package rulesync

import (
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// changes collects what a load has recorded in the log.
type changes struct {
	loaded     []string              // one description for each change
	kinds      []string              // "limits" and "users"
	contracts  []*operation.Contract // the versions that were registered
	skipped    []string              // see [CheckRefusals]
	versions   VersionComparison
	collection string // see [warnAboutCollection]
	hasPolicy  bool
}

func (c *changes) add(format string, args ...any) {
	c.loaded = append(c.loaded, fmt.Sprintf(format, args...))
}

// warnings returns the findings of `effectd operation check` for the registered versions, and names
// those that a gap blocks. It ends with the older and the weaker files.
func (c *changes) warnings(state *aggregate.State) (all []string) {
	for _, contract := range c.contracts {
		if until := state.Recognized(contract); until != aggregate.Never {
			all = append(all, state.CutoffWarning(contract.Name, until))
		}
		for _, f := range contract.Findings() {
			all = append(all, f.String())
		}
	}
	return slices.Concat(all, c.skipped, c.versions.Older, c.versions.Weaker)
}

// warnAboutCollection returns a warning if new limits make the ledger collect effects sooner, or "".
func warnAboutCollection(before, after events.Limits) string {
	if !isLowered(before.EffectRecords, after.EffectRecords) && !isLowered(before.LiveBytes, after.LiveBytes) {
		return ""
	}
	change := "garbage collection now starts sooner"
	if before.EffectRecords == 0 && before.LiveBytes == 0 {
		change = "garbage collection is now on"
	}
	return change + ", with the profile " + after.Profile + ": at 75% of limits.effect_records or limits.live_bytes, old effects are collected, " +
		"and can no longer be listed or corrected; to keep all effects, set limits.profile to service in effectd.yaml, without those two limits"
}

// isLowered compares two limits, of which zero is unlimited.
func isLowered(before, after int64) bool {
	if after == 0 {
		return false
	}
	return before == 0 || after < before
}

func describeUserChanges(before, after []events.User) (lines []string) {
	old := map[events.Actor]events.Digest{}
	for _, u := range before {
		old[nameOf(u)] = events.DigestOf(u)
	}
	for _, u := range after {
		if digest, known := old[nameOf(u)]; !known {
			lines = append(lines, fmt.Sprintf("new user %s (%s)", nameOf(u), u.Role))
		} else if digest != events.DigestOf(u) {
			lines = append(lines, fmt.Sprintf("changed user %s (%s)", nameOf(u), u.Role))
		}
		delete(old, nameOf(u))
	}
	for _, u := range before {
		if _, removed := old[nameOf(u)]; removed {
			lines = append(lines, fmt.Sprintf("removal of user %s", nameOf(u)))
		}
	}
	return lines
}

func nameOf(u events.User) events.Actor { return events.ActorOf(u.Tenant, u.Principal) }
