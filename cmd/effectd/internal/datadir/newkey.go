package datadir

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/projector"
)

// CheckNewKeys returns the ledger's refusals of the unregistered versions that add or change a business key. It replays
// the log only if there is such a version, and finds nothing if the log cannot be read.
func CheckNewKeys(ctx context.Context, h *home.Home, contracts []*operation.Contract) error {
	contracts = slices.DeleteFunc(slices.Clone(contracts), func(c *operation.Contract) bool { return c.Unique == nil || c.Unique.Since == c.Version })
	known, _ := Versions(ctx, h.Dir(), contracts)
	contracts = slices.DeleteFunc(contracts, func(c *operation.Contract) bool {
		hasOtherKey := func(v Version) bool { return v.Name == c.Name && v.Key != c.Unique.Key }
		return isListed(c, known) || !slices.ContainsFunc(known, hasOtherKey)
	})
	if len(contracts) == 0 {
		return nil
	}
	scratch := projector.NewScratch(func() (projector.Directory, error) { return home.NewScratch() })
	defer func() { _ = scratch.Close() }() // a later command removes an abandoned copy
	fold := replay.New(replay.Point{})
	fold.Relieve = scratch.Relieve
	var errs []error
	if logsource.ReadDirectory(ctx, h.Dir(), func(e events.Stored) error { return fold.Entry(&e) }) == nil {
		state := fold.Cut()[0].State
		for _, c := range contracts {
			if refusal := state.CheckNewKey(c); refusal != nil {
				errs = append(errs, fmt.Errorf("%s: %s", c.File, refusal.Message))
			}
		}
	}
	return errors.Join(errs...)
}
