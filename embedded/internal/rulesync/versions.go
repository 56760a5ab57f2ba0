package rulesync

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// A VersionComparison describes the operation files that may not do what their author expects.
type VersionComparison struct {
	// Older describes each operation whose newest file has a lower version than the one in force, as
	// after a revert in Git. Loading such a file changes nothing for a request that names no version.
	Older []string
	// Weaker describes each new version that lacks a safeguard of the version that it replaces.
	Weaker []string
}

// CompareVersions compares the files with the registered versions, before the files are loaded.
func CompareVersions(files []*operation.Contract, retired []home.Retired, registered []*aggregate.Operation) (found VersionComparison) {
	newest := newestByName(files)
	highest := map[events.OperationName]int64{}
	var active []*operation.Contract
	for _, o := range registered {
		c := o.Contract
		highest[c.Name] = max(highest[c.Name], c.Version)
		file := newest[c.Name]
		if file == nil || o.Retired {
			continue
		}
		// A retirement in the same load puts an older file in force, but does not excuse a weaker one.
		if c.Version <= file.Version || !slices.Contains(retired, home.Retired{Operation: c.Name, Version: c.Version}) {
			active = append(active, c)
		}
	}
	inForce := newestByName(active)
	for _, name := range slices.Sorted(maps.Keys(inForce)) {
		file, current := newest[name], inForce[name]
		if file.Version < current.Version {
			found.Older = append(found.Older, describeOlder(file, current, highest[name]+1))
		}
		if lost := listLostSafeguards(current, file); lost != "" && file.Version > highest[name] {
			found.Weaker = append(found.Weaker, fmt.Sprintf("%s: version %d of %s drops safeguards of version %d: %s; to undo that once it is loaded, "+
				"restore the file with a higher version", file.File, file.Version, name, current.Version, lost))
		}
	}
	return found
}

func newestByName(contracts []*operation.Contract) map[events.OperationName]*operation.Contract {
	newest := map[events.OperationName]*operation.Contract{}
	for _, c := range contracts {
		if other := newest[c.Name]; other == nil || c.Version > other.Version {
			newest[c.Name] = c
		}
	}
	return newest
}

func describeOlder(file, inForce *operation.Contract, next int64) string {
	text := fmt.Sprintf("%s is outdated: it has version %d of %s, but the newer version %d stays in force", file.File, file.Version, file.Name, inForce.Version)
	if lost := listLostSafeguards(file, inForce); lost != "" {
		text += ", and lacks " + lost
	}
	return fmt.Sprintf("%s; to apply this file, set \"version: %d\" in it, or else restore the newer file", text, next)
}

// listLostSafeguards names the safeguards that only `before` has, with their consequences.
func listLostSafeguards(before, after *operation.Contract) string {
	var lost []string
	for _, unit := range before.Units {
		if unit != operation.EffectsUnit && !slices.Contains(after.Units, unit) {
			lost = append(lost, fmt.Sprintf("the cost in %s (budgets, limits and approval thresholds in that unit do not apply)", unit))
		}
	}
	if before.Unique != nil && after.Unique == nil {
		lost = append(lost, `"unique" (duplicates are not detected)`)
	}
	if before.Payload == operation.PayloadProtected && after.Payload == operation.PayloadPlain {
		lost = append(lost, `"payload: protected" (payloads stay in the log, unencrypted)`)
	}
	return strings.Join(lost, ", ")
}

// logVersionWarnings logs the comparison of the last load. The caller must hold s.mu.
func (s *Syncer) logVersionWarnings() {
	for _, warning := range slices.Concat(s.changes.versions.Older, s.changes.versions.Weaker) {
		s.cfg.Logger.Warn("possible mistake in an operation file", "warning", warning)
	}
}
