package datadir

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events"
)

// CheckRefusals returns the errors for which a node would refuse the files of new versions, and a warning for
// each file that it would skip. If the ledger's log cannot be read, the errors are warnings too, because
// their versions may be registered.
func CheckRefusals(ctx context.Context, h *home.Home, contracts []*operation.Contract) (warnings []string, err error) {
	retired, _ := h.Retired() // a load reports the error
	dropped := CheckDroppedKeys(ctx, h.Dir(), contracts, retired)
	if dropped != nil && readLogFormat(ctx, h) < rulesync.FormatWithKeptKeys {
		dropped = nil // [KeyWarnings] reports it
	}
	if _, skipped, err := rulesync.CheckRefusals(contracts, rulesync.NothingRegistered, events.NewestLogFormat); err == nil && skipped == nil {
		return nil, errors.Join(dropped, CheckNewKeys(ctx, h.Dir(), contracts)) // which seldom reads the log
	}
	known, readErr := readRegisteredVersions(ctx, h)
	_, warnings, err = rulesync.CheckRefusals(contracts, func(v rulesync.OperationVersion) events.Digest { return known[v] }, readLogFormat(ctx, h))
	if err != nil && readErr != nil && h.LedgerID() != "" {
		return append(warnings, "the log cannot be read; unless it has these versions already, the node will refuse them: "+err.Error()), nil
	}
	return warnings, errors.Join(err, dropped, CheckNewKeys(ctx, h.Dir(), contracts))
}

// readLogFormat returns the format of the running node's log, or else the one to which a start upgrades it.
func readLogFormat(ctx context.Context, h *home.Home) int {
	c, err := connect.Target{Data: h.Dir()}.Dial(events.RoleOperator)
	if err != nil {
		return events.NewestLogFormat
	}
	defer c.Close()
	status, err := c.Status(ctx)
	if err != nil {
		return events.NewestLogFormat
	}
	return status.Format
}

// An UnsafeVersion is one error of a registered version, with its remedy.
type UnsafeVersion struct{ Says, Next string }

// UnsafeVersions describes each error of the registered versions that take new steps, but would be refused
// as new ones. It names a version's file, if that is among the contracts.
func UnsafeVersions(ctx context.Context, h *home.Home, files []*operation.Contract) (found []UnsafeVersion) {
	fileOf := func(digest events.Digest) int {
		return slices.IndexFunc(files, func(c *operation.Contract) bool { return c.Digest == digest })
	}
	var open []*operation.Contract
	target := connect.Target{Data: h.Dir()}
	listed, err := listOperations(ctx, target)
	needsLog := err != nil
	for _, o := range listed {
		switch i := fileOf(o.Digest); {
		case !o.TakesNewSteps():
		case i >= 0:
			open = append(open, files[i])
		default:
			needsLog = true
		}
	}
	if needsLog {
		logged, _ := readOperationsFromLog(ctx, target) // other checks report an unreadable log
		for _, o := range logged {
			if c := o.Contract; o.TakesNewSteps() && !slices.ContainsFunc(open, func(k *operation.Contract) bool { return k.Digest == c.Digest }) {
				open = append(open, c)
			}
		}
	}
	for _, c := range open {
		if c.Wrapped != nil { // it is never called
			continue
		}
		next := fmt.Sprintf(`close it by applying a corrected version that does not list it in "also_accept", which needs log format 9; `+
			"or cancel its unsent effects and end it: effectd operation retire %s %d", c.Name, c.Version)
		for _, f := range c.Refusals(events.NewestLogFormat) {
			f.File = "its text in the log"
			if i := fileOf(c.Digest); i >= 0 {
				f.File = files[i].File
			}
			found = append(found, UnsafeVersion{fmt.Sprintf("version %d of %s takes new steps, but is unsafe: %s", c.Version, c.Name, f), next})
		}
	}
	return found
}
