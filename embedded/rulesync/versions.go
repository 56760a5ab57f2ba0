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
	"github.com/effectd/effectd/events/wire"
)

// A VersionComparison describes the operation files that may not do what their author expects.
type VersionComparison struct {
	// Older describes each operation whose newest file has a lower version than the one in force, as
	// after a revert in Git. Loading such a file changes nothing for a request that names no version.
	Older []string
	// Missing describes each operation that is in force without a file of an unretired version.
	Missing []string
	// Weaker describes each new version that lacks a safeguard of the version that it replaces.
	Weaker []string
}

// Unapplied describes where the rules in force are not those of the files, even after a load.
func (v VersionComparison) Unapplied() []string { return slices.Concat(v.Older, v.Missing) }

// CompareVersions compares the files with the registered versions, before the files are loaded.
func CompareVersions(files []*operation.Contract, retired []home.Retired, registered []*aggregate.Operation) (found VersionComparison) {
	isRetired := map[home.Retired]bool{}
	for _, r := range retired {
		isRetired[r] = true
	}
	for _, o := range registered {
		if o.Retired {
			isRetired[home.Retired{Operation: o.Contract.Name, Version: o.Contract.Version}] = true
		}
	}
	// The file of a retired version does not describe the version that takes over.
	newest := newestByName(slices.DeleteFunc(slices.Clone(files), func(c *operation.Contract) bool {
		return isRetired[home.Retired{Operation: c.Name, Version: c.Version}]
	}))
	highest := map[events.OperationName]int64{}
	var active []*operation.Contract
	withoutFile := map[events.OperationName][]int64{}
	for _, o := range registered {
		c := o.Contract
		highest[c.Name] = max(highest[c.Name], c.Version)
		file := newest[c.Name]
		switch isRetiring := isRetired[home.Retired{Operation: c.Name, Version: c.Version}]; {
		case o.Retired:
		case file == nil:
			if !isRetiring && needsFile(c) {
				withoutFile[c.Name] = append(withoutFile[c.Name], c.Version)
			}
		case c.Version <= file.Version || !isRetiring:
			// A retirement in the same load puts an older file in force, but does not excuse a weaker one.
			active = append(active, c)
		}
	}
	anyFile := newestByName(files)
	for _, name := range slices.Sorted(maps.Keys(withoutFile)) {
		text := describeMissing(name, withoutFile[name])
		if file := anyFile[name]; file != nil {
			text = describeTakeover(file, slices.Max(withoutFile[name]), max(highest[name], file.Version)+1)
		}
		found.Missing = append(found.Missing, text)
	}
	inForce := newestByName(active)
	for _, name := range slices.Sorted(maps.Keys(inForce)) {
		file, current := newest[name], inForce[name]
		if file.Version < current.Version {
			found.Older = append(found.Older, describeOlder(file, current, highest[name]+1))
		}
		if last := anyFile[name]; last.Version > max(file.Version, current.Version) && !slices.Contains(retired, home.Retired{Operation: name, Version: last.Version}) {
			found.Older = append(found.Older, describeUnlisted(last, current.Version, highest[name]+1))
		}
		if lost := listLostSafeguards(current, file); lost != "" && file.Version > highest[name] {
			found.Weaker = append(found.Weaker, fmt.Sprintf("%s: version %d of %s drops safeguards of version %d: %s; to undo that once it is loaded, "+
				"restore the file with a higher version", file.File, file.Version, name, current.Version, lost))
		}
	}
	return found
}

// needsFile is false for guard's operations, and for wrapped ones, which the next start retires.
func needsFile(c *operation.Contract) bool {
	return c.Name != wire.GuardOperation && c.Name != wire.GuardAllowedOperation && c.Wrapped == nil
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
	return fmt.Sprintf("%s; to apply this file, set \"version: %d\" in it; to keep version %d, run effectd policy fetch; to end that version "+
		"and cancel its unsent effects, run: effectd operation retire %s %[3]d", text, next, inForce.Version, file.Name)
}

// describeUnlisted describes a retirement that has been reverted in the files, although it is permanent.
func describeUnlisted(file *operation.Contract, inForce, next int64) string {
	return fmt.Sprintf("%s has version %d of %s, which retired.yaml does not list, but a retirement is permanent, so version %d stays in force; "+
		"to apply this file, set \"version: %d\" in it; to keep version %[4]d, run: effectd operation retire %[3]s %[2]d", file.File, file.Version, file.Name, inForce, next)
}

func describeTakeover(retired *operation.Contract, inForce, next int64) string {
	return fmt.Sprintf("%s has the retired version %d of %s, and version %d is in force without a file; to apply this file, set \"version: %d\" in it; "+
		"to keep version %[4]d, run effectd policy fetch; to end that version and cancel its unsent effects, run: effectd operation retire %[3]s %[4]d",
		retired.File, retired.Version, retired.Name, inForce, next)
}

func describeMissing(name events.OperationName, versions []int64) string {
	text := fmt.Sprintf("operation %s has no file, but version %d stays in force; to restore the file, run effectd policy fetch; to end the operation",
		name, slices.Max(versions))
	if len(versions) > 1 {
		text += fmt.Sprintf(", retire its %d active versions; for the oldest", len(versions))
	}
	return fmt.Sprintf("%s, run: effectd operation retire %s %d", text, name, slices.Min(versions))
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
	for _, warning := range slices.Concat(s.changes.versions.Unapplied(), s.changes.versions.Weaker) {
		s.cfg.Logger.Warn("possible mistake in an operation file", "warning", warning)
	}
}
