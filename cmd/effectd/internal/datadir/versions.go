package datadir

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events"
)

// CompareVersions returns the operations whose version in force is newer than their files or has
// no file, and the other warnings about versions. It asks the running node, or else reads the log, and
// returns none if neither can be read.
func CompareVersions(ctx context.Context, h *home.Home, contracts []*operation.Contract) (unapplied, warnings []string) {
	if !h.HoldsRules() {
		return nil, nil
	}
	registered, err := readOperations(ctx, h.Dir())
	if err != nil {
		return nil, nil
	}
	retired, _ := h.Retired() // rulesync.LoadRetired reports the error
	found := rulesync.CompareVersions(contracts, retired, registered)
	unapplied = found.Unapplied()
	return unapplied, slices.DeleteFunc(append(found.Older, found.Weaker...), func(w string) bool { return slices.Contains(unapplied, w) })
}

// WeakerVersions describes each earlier version that takes new steps, and lacks safeguards of the newest one.
func WeakerVersions(ctx context.Context, h *home.Home) (found []string) {
	retired, _ := h.Retired()                    // a load reports the error
	listed, _ := listAllOperations(ctx, h.Dir()) // after an error, it has the versions that were read
	for _, o := range listed {
		if len(o.Lacks) > 0 && !slices.Contains(retired, home.Retired{Operation: o.Name, Version: o.Version}) {
			found = append(found, fmt.Sprintf("version %d of %s takes new steps, so a request that names it avoids these safeguards of the newest version: %s; "+
				"close it by applying a new version that does not list it in \"also_accept\", which needs log format 9, or cancel its unsent effects "+
				"and end it: effectd operation retire %[2]s %[1]d", o.Version, o.Name, strings.Join(o.Lacks, ", ")))
		}
	}
	return found
}

// IsRegistered reports whether the running node, or else the log, shows that a version is registered.
func IsRegistered(ctx context.Context, h *home.Home, v rulesync.OperationVersion) bool {
	known, _ := readRegisteredVersions(ctx, h) // after an error, it has the versions that were read
	return known[v] != ""
}

// readOperations returns the registered versions from the running node, or else from the log. A
// node's contracts have only the members that its list shows, which omits whether a payload is protected.
func readOperations(ctx context.Context, data string) (registered []*aggregate.Operation, err error) {
	target := connect.Target{Data: data}
	listed, err := listOperations(ctx, target)
	if errors.Is(err, connect.ErrNotRunning) {
		return readOperationsFromLog(ctx, target)
	}
	for _, o := range listed {
		c := &operation.Contract{Name: o.Name, Version: o.Version, Units: o.Units}
		if o.Wrapped != nil {
			c.Wrapped = &operation.Wrapped{}
		}
		if o.Unique != nil {
			c.Unique = &operation.Unique{Key: o.Unique.Key}
		}
		registered = append(registered, &aggregate.Operation{Contract: c, Retired: o.Retired})
	}
	return registered, err
}

// ActiveVersions returns the registered versions of an operation that neither the ledger nor retired.yaml has retired.
func ActiveVersions(ctx context.Context, h *home.Home, name events.OperationName) (active []int64, err error) {
	retired, _ := h.Retired() // a load reports the error
	registered, err := readOperations(ctx, h.Dir())
	for _, o := range registered {
		if c := o.Contract; c.Name == name && !o.Retired && !slices.Contains(retired, home.Retired{Operation: name, Version: c.Version}) {
			active = append(active, c.Version)
		}
	}
	return active, err
}
