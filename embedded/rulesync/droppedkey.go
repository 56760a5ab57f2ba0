package rulesync

import (
	"errors"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
)

// FormatWithKeptKeys is the first log format in which [CheckDroppedKeys] applies, because `because` begins with it.
const FormatWithKeptKeys = 9

// CheckDroppedKeys refuses the new versions and retirements after which an operation's business key would no longer be in
// force (invariant S12). The errors of files are one [operation.Faults].
func CheckDroppedKeys(contracts []*operation.Contract, retired []home.Retired, registered []*aggregate.Operation) error {
	logged := map[*operation.Contract]*aggregate.Operation{}
	var all []*operation.Contract
	for _, o := range registered {
		logged[o.Contract], all = o, append(all, o.Contract)
	}
	wasRetired := func(c *operation.Contract) bool { return logged[c] != nil && logged[c].Retired }
	var faults operation.Faults
	var errs []error
	for name, versions := range groupVersions(append(all, contracts...)) {
		versions = slices.CompactFunc(versions, func(a, b *operation.Contract) bool { return a.Version == b.Version })
		var before *operation.Contract // the version in force or, if there is none, the newest retired one
		for _, c := range versions {
			if logged[c] != nil && (before == nil || wasRetired(before) || !wasRetired(c)) {
				before = c
			}
		}
		versions = slices.DeleteFunc(versions, func(c *operation.Contract) bool {
			return wasRetired(c) || slices.Contains(retired, home.Retired{Operation: name, Version: c.Version})
		})
		if len(versions) == 0 {
			continue
		}
		after := versions[len(versions)-1]
		if before != nil && !wasRetired(before) && after.Version <= before.Version {
			errs = append(errs, checkRetirement(before, after))
			continue
		}
		added := slices.DeleteFunc(versions, func(c *operation.Contract) bool {
			return before != nil && !wasRetired(before) && c.Version <= before.Version
		})
		faults = append(faults, checkSuccessors(before, added)...)
	}
	if len(faults) > 0 {
		errs = append(errs, faults)
	}
	return errors.Join(errs...)
}

// checkSuccessors refuses the newest added version if the key is dropped on the way to it without a reason. `before` may be nil.
func checkSuccessors(before *operation.Contract, added []*operation.Contract) operation.Faults {
	newest := added[len(added)-1]
	for _, c := range slices.Backward(append([]*operation.Contract{before}, added...)) {
		switch {
		case c != nil && c != newest && c.Unique != nil:
			return newest.RefuseDroppedKey(c)
		case c == nil, c.Unique != nil, c.ExplainsNoKey:
			return nil
		}
	}
	return nil
}

// checkRetirement refuses to go back to a version that would not recognize the actions of the one in force.
func checkRetirement(before, after *operation.Contract) error {
	if before.Unique == nil || after.Unique == nil && after.ExplainsNoKey || after.Unique != nil && after.Unique.Key == before.Unique.Key {
		return nil
	}
	return fmt.Errorf("version %d of %s cannot be retired, because version %d would take over without its business key, so a new step could repeat "+
		"an action (%s); first apply a corrected version, or retire version %[3]d", before.Version, before.Name, after.Version, operation.UniqueDropped)
}
