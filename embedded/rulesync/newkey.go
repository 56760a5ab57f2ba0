package rulesync

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// groupVersions returns the contracts of each operation in the order in which they are registered.
func groupVersions(contracts []*operation.Contract) map[events.OperationName][]*operation.Contract {
	groups := map[events.OperationName][]*operation.Contract{}
	for _, c := range slices.SortedStableFunc(slices.Values(contracts), func(a, b *operation.Contract) int { return cmp.Compare(a.Version, b.Version) }) {
		groups[c.Name] = append(groups[c.Name], c)
	}
	return groups
}

// CheckNewKeys returns [operation.Faults] for the versions that would be refused for their business keys, once the
// lower ones have been registered (invariant A40).
func CheckNewKeys(state *aggregate.State, contracts []*operation.Contract) error {
	var faults operation.Faults
	for _, versions := range groupVersions(contracts) {
		versions = slices.DeleteFunc(versions, func(c *operation.Contract) bool { return state.Operation(c.Name, c.Version) != nil })
		trial := state.Branch()
		for i, c := range versions {
			if refusal := trial.CheckNewKey(c); refusal != nil {
				line, column := c.UniquePosition()
				faults = append(faults, operation.Fault{File: c.File, Line: line, Column: column, Key: refusal.Field, Message: refusal.Message})
				break
			}
			if i+1 < len(versions) {
				trial.Decide(aggregate.RegisterOperation{Contract: c}, aggregate.Input{At: state.Head().Time, Seq: state.Seq() + 1})
			}
		}
		if err := trial.Unread(); err != nil {
			return err
		}
	}
	if len(faults) == 0 {
		return nil
	}
	return faults
}
