package datadir

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/duration"
)

// PermitTTLWarnings returns a warning for each paced operation whose stated `expires` is longer than
// the ledger's permit TTL, keyed by file. It ignores the versions that are retired or that a newer
// one of the contracts replaces. Every warning gives the same line, which suffices for all of them.
func PermitTTLWarnings(ctx context.Context, h *home.Home, contracts []*operation.Contract) map[string][]operation.Doubt {
	retired, _ := h.Retired() // loading the file reports any error
	current := slices.DeleteFunc(slices.Clone(contracts), func(c *operation.Contract) bool {
		return slices.Contains(retired, home.Retired{Operation: c.Name, Version: c.Version})
	})
	newest := map[events.OperationName]int64{}
	for _, c := range current {
		newest[c.Name] = max(newest[c.Name], c.Version)
	}
	current = slices.DeleteFunc(current, func(c *operation.Contract) bool { return c.Version < newest[c.Name] })
	var longest time.Duration
	for _, c := range current {
		longest = max(longest, c.StatedWait())
	}
	if longest == 0 {
		return nil
	}
	cfg, err := h.LoadConfig()
	if err != nil {
		return nil // loading the settings reports the error
	}
	ttl, edit := time.Duration(cfg.PermitTTL), "replace that setting in "+h.ConfigFile()+" with this line"
	if ttl == 0 {
		ttl, edit = readUnsetPermitTTL(ctx, h), "add this line to "+h.ConfigFile()
	}
	remedy := fmt.Sprintf("%s, and run effectd policy apply: permit_ttl: %s", edit, duration.FormatWithoutDays(longest))
	warnings := map[string][]operation.Doubt{}
	for _, c := range current {
		warnings[c.File] = c.PermitTTLWarnings(ttl, remedy)
	}
	return warnings
}

// readUnsetPermitTTL returns the permit TTL of a ledger whose effectd.yaml sets none: the one in
// force if the node is running, and otherwise the ledger's default. It returns zero if there is no
// limit, or if the ledger cannot be read.
func readUnsetPermitTTL(ctx context.Context, h *home.Home) time.Duration {
	target := connect.Target{Data: h.Dir()}
	limits, err := askLimits(ctx, target)
	if err != nil {
		limits = readDefaultLimits(ctx, target)
	}
	return time.Duration(limits.PermitTTLMS) * time.Millisecond
}

func askLimits(ctx context.Context, target connect.Target) (events.Limits, error) {
	c, err := target.Dial(events.RoleOperator)
	if err != nil {
		return events.Limits{}, err
	}
	defer c.Close()
	status, err := c.Status(ctx)
	return status.Limits, err
}

// readDefaultLimits returns limits that have only the permit TTL which the log's first entry implies.
func readDefaultLimits(ctx context.Context, target connect.Target) (unset events.Limits) {
	log, closeLog, err := target.OpenLog(ctx)
	if err != nil {
		return unset
	}
	defer closeLog()
	first, err := log.Read(ctx, 1, 1)
	if err != nil || len(first) == 0 {
		return unset
	}
	state := aggregate.New()
	state.Apply(&first[0])
	return state.Head().WithDefaultPermitTTL(unset)
}
