package datadir

import (
	"context"
	"fmt"
	"slices"
	"time"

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
		ttl, edit = askPermitTTL(ctx, h), "add this line to "+h.ConfigFile()
	}
	remedy := fmt.Sprintf("%s, and run effectd policy apply: permit_ttl: %s", edit, duration.FormatWithoutDays(longest))
	warnings := map[string][]operation.Doubt{}
	for _, c := range current {
		warnings[c.File] = c.PermitTTLWarnings(ttl, remedy)
	}
	return warnings
}

// askPermitTTL returns the permit TTL that is in force on the running node, or zero.
func askPermitTTL(ctx context.Context, h *home.Home) time.Duration {
	c, err := connect.Target{Data: h.Dir()}.Dial(events.RoleOperator)
	if err != nil {
		return 0
	}
	defer c.Close()
	status, _ := c.Status(ctx)
	return time.Duration(status.Limits.PermitTTLMS) * time.Millisecond
}
