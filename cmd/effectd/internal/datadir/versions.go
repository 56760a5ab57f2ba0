package datadir

import (
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
)

// VersionWarnings returns [embedded.VersionWarnings] for the running node, or else for the log. It
// returns none if neither can be read.
func VersionWarnings(ctx context.Context, h *home.Home, contracts []*operation.Contract) []string {
	if len(contracts) == 0 {
		return nil
	}
	target := connect.Target{Data: h.Dir()}
	listed, err := listOperations(ctx, target)
	var registered []*aggregate.Operation
	for _, o := range listed { // the list does not show whether a payload is protected
		c := &operation.Contract{Name: o.Name, Version: o.Version, Units: o.Units}
		if o.Unique != nil {
			c.Unique = &operation.Unique{Key: o.Unique.Key}
		}
		registered = append(registered, &aggregate.Operation{Contract: c, Retired: o.Retired})
	}
	if errors.Is(err, connect.ErrNotRunning) {
		registered, err = readOperationsFromLog(ctx, target)
	}
	if err != nil {
		return nil
	}
	return embedded.VersionWarnings(h, contracts, registered)
}
