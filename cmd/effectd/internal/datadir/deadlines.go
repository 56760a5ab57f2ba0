package datadir

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/duration"
)

// DeadlineWarnings returns a warning for each `expires` or `timeout` that the ledger's settings cut short,
// keyed by file.
func DeadlineWarnings(ctx context.Context, h *home.Home, contracts []*operation.Contract) map[string][]operation.Doubt {
	cfg, err := h.LoadConfig()
	if err != nil {
		return nil // loading the settings reports the error
	}
	warnings, budget := map[string][]operation.Doubt{}, time.Duration(cfg.ShutdownBudget)
	maps.Copy(warnings, PermitTTLWarnings(ctx, h, contracts))
	for _, c := range contracts {
		if c.Timeout <= budget || c.Adapter().Kind == operation.KindCaller {
			continue
		}
		line := slices.IndexFunc(strings.Split(c.Text, "\n"), func(line string) bool { return strings.HasPrefix(line, "timeout:") })
		warnings[c.File] = append(warnings[c.File], operation.Doubt{Line: max(line, 0) + 1, Column: 1, Key: "timeout", Warning: true,
			Says: fmt.Sprintf("a send may take %s, but shutdown_budget is %s, so a clean stop can leave effects unknown", duration.Format(c.Timeout), duration.Format(budget)),
			Next: "raise or remove shutdown_budget in " + h.ConfigFile() + ", and restart the node"})
	}
	return warnings
}
