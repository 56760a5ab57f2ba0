package datadir

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// A Version describes an operation version and its business key template.
type Version struct {
	Name   events.OperationName
	Number int64
	// Key is empty if the version has no key. A running node reports the key that applies to the
	// version, which a newer version may have declared.
	Key     string
	Exposes []string // nil if the node does not report the exposed fields
	Active  bool     // false if the version has been retired
}

// VersionOf returns the version that a contract declares.
func VersionOf(c *operation.Contract) Version {
	v := Version{Name: c.Name, Number: c.Version, Exposes: append([]string{}, c.Exposes...), Active: true}
	if c.Unique != nil {
		v.Key = c.Unique.Key
	}
	return v
}

// Versions returns the registered operation versions, for use with [KeyWarnings].
//
// It normally queries the running node. If no node is running, it reads the log instead, but only
// if one of the contracts has a business key or conditions, and might have an earlier version.
//
// Versions returns an error only if the archive is unreadable. Otherwise, it omits any version that
// it cannot read.
func Versions(ctx context.Context, data string, contracts []*operation.Contract) ([]Version, error) {
	contracts = slices.DeleteFunc(slices.Clone(contracts), func(c *operation.Contract) bool { return c.Version == 1 })
	if len(contracts) == 0 {
		return nil, nil
	}
	target := connect.Target{Data: data}
	listed, err := listOperations(ctx, target)
	if errors.Is(err, connect.ErrNotRunning) && slices.ContainsFunc(contracts, func(c *operation.Contract) bool { return c.Unique != nil || c.HasConditions() }) {
		registered, err := readOperationsFromLog(ctx, target)
		var logged []Version
		for _, o := range registered {
			v := VersionOf(o.Contract)
			v.Active = !o.Retired
			logged = append(logged, v)
		}
		if errors.Is(err, eventlog.ErrArchive) {
			return logged, fmt.Errorf("could not compare business keys with all registered versions: %w", err)
		}
		return logged, nil
	}
	var all []Version
	for _, o := range listed {
		v := Version{Name: o.Name, Number: o.Version, Exposes: o.Exposes, Active: !o.Retired}
		if o.Unique != nil {
			v.Key = o.Unique.Key
		}
		all = append(all, v)
	}
	return all, nil
}

func listOperations(ctx context.Context, target connect.Target) ([]wire.Operation, error) {
	c, err := target.Dial(events.RoleOperator)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	list, err := c.Operations(ctx)
	return list.Items, err
}

// readOperationsFromLog returns the operation versions that are registered in the log. If reading the
// log fails, it returns the versions that it has read so far along with the error.
func readOperationsFromLog(ctx context.Context, target connect.Target) (all []*aggregate.Operation, err error) {
	err = logsource.ReadDirectory(ctx, target.Data, func(s events.Stored) error {
		for _, ev := range s.Events {
			if d, ok := ev.Data.(events.OperationRegistered); ok {
				if c, err := operation.CompileIn(s.V, "contract", []byte(d.Contract)); err == nil {
					all = append(all, &aggregate.Operation{Contract: c})
				}
			} else if d, ok := ev.Data.(events.OperationRetired); ok {
				for _, o := range all {
					if o.Contract.Name == ev.Operation && o.Contract.Version == d.Version {
						o.Retired = true
					}
				}
			}
		}
		return nil
	})
	return all, err
}

// KeyWarnings compares c's business key with the keys of the operation's earlier versions in
// `others`. It warns if the key was added, changed or removed, and includes [VersionsToRetire].
func KeyWarnings(c *operation.Contract, others []Version) []operation.Doubt {
	this, warnings := VersionOf(c), VersionsToRetire(c, others)
	warn := func(says, next string) { warnings = append(warnings, newKeyWarning(c, says, next)) }
	var previous Version
	for _, v := range others {
		if v.Name == this.Name && v.Number < this.Number && v.Number > previous.Number {
			previous = v
		}
	}
	switch {
	case previous.Number == 0 || previous.Key == this.Key:
	case slices.ContainsFunc(others, this.isSupersededBy): // the newer version has its own warnings
	case previous.Key == "":
		warn(fmt.Sprintf("version %d has no key, so its past effects hold none, and each of those actions can be repeated once; its unsent "+
			"effects end, and its unknown effects cannot be resubmitted", previous.Number), "make sure that your programs do not request those actions again")
	case this.Key == "":
		warn(fmt.Sprintf("version %d had the business key %q, but this version has no key, so duplicate effects will not be detected", previous.Number, previous.Key),
			"keep the \"unique\" section unless it is safe to repeat the action")
	default:
		warn(fmt.Sprintf("the business key expression changed from %q in version %d to %q, so a duplicate of an earlier effect might not be "+
			"recognized if the old expression gives it another key, or after version %[2]d is retired; unsent effects whose key changes end", previous.Key, previous.Number, this.Key),
			fmt.Sprintf("keep exposing the fields of the old key, and retire version %d only if its key was too coarse, or its actions will not be requested again", previous.Number))
	}
	return warnings
}

func (v Version) isSupersededBy(other Version) bool {
	return other.Name == v.Name && other.Number > v.Number && other.Active
}

// VersionsToRetire returns a warning for each earlier active version in `others` that avoids c's
// conditions, or that does not expose the fields of c's business key. The ledger refuses every
// request for the second kind while c is the newest version.
func VersionsToRetire(c *operation.Contract, others []Version) (warnings []operation.Doubt) {
	if slices.ContainsFunc(others, VersionOf(c).isSupersededBy) {
		return nil
	}
	for _, v := range others {
		if v.Name != c.Name || v.Number >= c.Version || !v.Active {
			continue
		}
		retire := fmt.Sprintf("move its producers to version %d, and retire it: effectd operation retire %s %d", c.Version, v.Name, v.Number)
		if c.HasConditions() {
			warnings = append(warnings, operation.Doubt{Line: 1, Column: 1, Key: "conditions", Next: retire, Warning: true,
				Says: fmt.Sprintf("version %d is not retired, and these conditions do not apply to a request that names it", v.Number)})
		}
		if field := c.KeyFieldHiddenBy(&operation.Contract{Exposes: v.Exposes}); field != "" && v.Exposes != nil {
			warnings = append(warnings, newKeyWarning(c,
				fmt.Sprintf("this key also applies to version %d, which does not expose payload.%s, so every request for that version is refused", v.Number, field),
				retire))
		}
	}
	return warnings
}

func newKeyWarning(c *operation.Contract, says, next string) operation.Doubt {
	line, column := c.UniquePosition()
	return operation.Doubt{Line: line, Column: column, Key: "unique.key", Says: says, Next: next, Warning: true}
}
