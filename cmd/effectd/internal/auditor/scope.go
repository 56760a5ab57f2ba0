package auditor

import (
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// scopeFlags select the part of the ledger to show.
type scopeFlags struct {
	cli.TimezoneFlag
	cli.EffectChoiceFlags
	Task   string `short:"t" placeholder:"ID" help:"Show only this task, its subtasks and their effects."`
	Tenant string `placeholder:"NAME" help:"Show only this tenant."`
}

// replayScope leaves the effect and the run to [cli.EffectChoice.Narrow].
func (f *scopeFlags) replayScope() replay.Part {
	return replay.Part{Tenant: events.Tenant(f.Tenant), Task: events.TaskID(f.Task)}
}

// isOtherRun is needed because the run in a [replay.Part] selects only effects.
func isOtherRun(part replay.Part, r *wire.TenantRun) bool {
	return part.RunID != "" && r != nil && r.RunID != part.RunID
}

// blameDamage replaces a not-found error by the damage, if any, because the object may lie beyond
// it.
func blameDamage(damage *eventlog.Distrust, notFound error) error {
	if damage == nil {
		return notFound
	}
	return damage
}
