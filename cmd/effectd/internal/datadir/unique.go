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
	// Key is empty if the version has no key. The ledger reports the key that applies to the
	// version, which a newer version may have declared.
	Key     string
	Exposes []string // nil if the node does not report the exposed fields
	Active  bool     // false if the version has been retired
	// Registered is false for a version that only a file has, and Closed is then false too.
	Registered, Closed bool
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
// It omits them unless one of the contracts has a business key, or the node is running. It returns an error only
// if the archive is unreadable. Otherwise, it omits any version that it cannot read.
func Versions(ctx context.Context, data string, contracts []*operation.Contract) (all []Version, err error) {
	contracts = slices.DeleteFunc(slices.Clone(contracts), func(c *operation.Contract) bool { return c.Version == 1 })
	if len(contracts) == 0 {
		return nil, nil
	}
	listed, err := listOperations(ctx, connect.Target{Data: data})
	if errors.Is(err, connect.ErrNotRunning) && slices.ContainsFunc(contracts, func(c *operation.Contract) bool { return c.Unique != nil }) {
		listed, err = listOperationsFromLog(ctx, data)
	}
	for _, o := range listed {
		v := Version{Name: o.Name, Number: o.Version, Exposes: o.Exposes, Active: !o.Retired, Registered: true, Closed: o.Closed}
		if o.Unique != nil {
			v.Key = o.Unique.Key
		}
		all = append(all, v)
	}
	if errors.Is(err, eventlog.ErrArchive) {
		return all, fmt.Errorf("could not compare business keys with all registered versions: %w", err)
	}
	return all, nil
}

// isListed reports whether c is among the registered versions.
func isListed(c *operation.Contract, versions []Version) bool {
	return slices.ContainsFunc(versions, func(v Version) bool { return v.Registered && v.Name == c.Name && v.Number == c.Version })
}

// listAllOperations lists the registered versions from the running node, or else from the log.
func listAllOperations(ctx context.Context, data string) ([]wire.Operation, error) {
	listed, err := listOperations(ctx, connect.Target{Data: data})
	if errors.Is(err, connect.ErrNotRunning) {
		return listOperationsFromLog(ctx, data)
	}
	return listed, err
}

func listOperationsFromLog(ctx context.Context, data string) (all []wire.Operation, err error) {
	state, err := readVersionsFromLog(ctx, data)
	for _, o := range state.Operations() {
		all = append(all, state.OperationView(o))
	}
	return all, err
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

func readOperationsFromLog(ctx context.Context, target connect.Target) ([]*aggregate.Operation, error) {
	state, err := readVersionsFromLog(ctx, target.Data)
	return state.Operations(), err
}

// readVersionsFromLog returns a state that has only the log's operations. If reading the log fails, it returns
// those that it has read so far along with the error.
func readVersionsFromLog(ctx context.Context, data string) (*aggregate.State, error) {
	state := aggregate.New()
	return state, logsource.ReadDirectory(ctx, data, func(s events.Stored) error {
		for i, ev := range s.Events {
			if ev.Type == events.TypeLedgerOpened || ev.Type == events.TypeOperationRegistered || ev.Type == events.TypeOperationRetired {
				state.ApplyEvent(&s, i)
			}
		}
		return nil
	})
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
	case previous.Number == 0 || previous.Key == this.Key, this.Key == "" && c.ExplainsNoKey:
	case slices.ContainsFunc(others, this.isSupersededBy): // the newer version has its own warnings
	case previous.Key == "":
		warn(fmt.Sprintf("version %d has no key, so its unsent effects end, and its unknown effects cannot be resubmitted", previous.Number),
			"load this version when it has none")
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

// VersionsToRetire returns a warning for each earlier version in `others` that stays open, and does not expose the
// fields of c's business key. The ledger refuses every request for it while c is the newest version.
func VersionsToRetire(c *operation.Contract, others []Version) (warnings []operation.Doubt) {
	if slices.ContainsFunc(others, VersionOf(c).isSupersededBy) {
		return nil
	}
	for _, v := range others {
		isClosed := v.Closed
		if !isListed(c, others) {
			isClosed = c.Closes(v.Number)
		}
		if v.Name != c.Name || v.Number >= c.Version || !v.Active || isClosed {
			continue
		}
		if field := c.KeyFieldHiddenBy(&operation.Contract{Exposes: v.Exposes}); field != "" && v.Exposes != nil {
			warnings = append(warnings, newKeyWarning(c,
				fmt.Sprintf("this key also applies to version %d, which does not expose payload.%s, so every request for that version is refused", v.Number, field),
				fmt.Sprintf("move its producers to version %d, and retire it: effectd operation retire %s %d", c.Version, v.Name, v.Number)))
		}
	}
	return warnings
}

func newKeyWarning(c *operation.Contract, says, next string) operation.Doubt {
	line, column := c.UniquePosition()
	return operation.Doubt{Line: line, Column: column, Key: "unique.key", Says: says, Next: next, Warning: true}
}
