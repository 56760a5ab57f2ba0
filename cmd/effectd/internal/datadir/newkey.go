package datadir

import (
	"context"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/projector"
)

// CheckNewKeys is [rulesync.CheckNewKeys] for a data directory. It replays the log only if a new version adds or changes
// a business key, and finds nothing if the log cannot be read.
func CheckNewKeys(ctx context.Context, data string, contracts []*operation.Contract) (err error) {
	keyed := slices.DeleteFunc(slices.Clone(contracts), func(c *operation.Contract) bool { return c.Unique == nil || c.Unique.Since == c.Version })
	known, _ := Versions(ctx, data, keyed)
	hasNewKey := func(c *operation.Contract) bool {
		return !isListed(c, known) && slices.ContainsFunc(known, func(v Version) bool { return v.Name == c.Name && v.Key != c.Unique.Key })
	}
	if !slices.ContainsFunc(keyed, hasNewKey) {
		return nil
	}
	scratch := projector.NewScratch(func() (projector.Directory, error) { return home.NewScratch() })
	defer func() { _ = scratch.Close() }() // a later command removes an abandoned copy
	fold := replay.New(replay.Point{})
	fold.Relieve = scratch.Relieve
	if logsource.ReadDirectory(ctx, data, func(e events.Stored) error { return fold.Entry(&e) }) == nil {
		err = rulesync.CheckNewKeys(fold.Cut()[0].State, contracts)
	}
	return err
}

// CheckDroppedKeys is [rulesync.CheckDroppedKeys] for a data directory, or for the files alone if that has no ledger. It
// finds nothing if the log cannot be read. A running node lists one key for all versions, so only that node refuses a retirement.
func CheckDroppedKeys(ctx context.Context, data string, contracts []*operation.Contract, retired []home.Retired) error {
	if len(retired) == 0 && !slices.ContainsFunc(contracts, func(c *operation.Contract) bool { return c.Version > 1 && c.Unique == nil && !c.ExplainsNoKey }) {
		return nil
	}
	registered, unread := readOperations(ctx, data)
	_, noLedger := home.Open(data, "")
	if isUnknown := unread != nil && noLedger == nil; isUnknown {
		return nil
	}
	return rulesync.CheckDroppedKeys(contracts, retired, registered)
}
