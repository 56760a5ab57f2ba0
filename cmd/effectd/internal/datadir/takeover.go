package datadir

import (
	"context"
	"errors"
	"slices"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// ActiveVersions returns the registered versions of an operation that neither the ledger nor retired.yaml has retired.
func ActiveVersions(ctx context.Context, h *home.Home, name events.OperationName) (active []int64, err error) {
	retired, _ := h.Retired() // a load reports the error
	add := func(v home.Retired, isRetired bool) {
		if v.Operation == name && !isRetired && !slices.Contains(retired, v) {
			active = append(active, v.Version)
		}
	}
	target := connect.Target{Data: h.Dir()}
	listed, err := listOperations(ctx, target)
	for _, o := range listed {
		add(home.Retired{Operation: o.Name, Version: o.Version}, o.Retired)
	}
	if !errors.Is(err, connect.ErrNotRunning) {
		return active, err
	}
	logged, err := readOperationsFromLog(ctx, target)
	for _, o := range logged {
		add(home.Retired{Operation: o.Contract.Name, Version: o.Contract.Version}, o.Retired)
	}
	return active, err
}
