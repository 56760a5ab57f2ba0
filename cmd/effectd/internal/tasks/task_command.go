package tasks

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// A commandLine is a shell command under construction.
type commandLine []string

func (c *commandLine) add(flag, value string) {
	if value != "" {
		*c = append(*c, "--"+flag, hint.Quote(value))
	}
}

// formatOpenCommand returns one line of shell that opens a root task with the terms of t.
func formatOpenCommand(t *wire.Task) string {
	name := hint.Quote(string(t.TaskID))
	line := commandLine{"effectd task open", name}
	for _, holder := range t.Holders {
		line.add("holder", string(holder))
	}
	for _, unit := range slices.Sorted(maps.Keys(t.Budgets)) {
		line.add("budget", fmt.Sprintf("%s=%d", unit, t.Budgets[unit].Max))
	}
	for _, unit := range slices.Sorted(maps.Keys(t.Exposure)) {
		line.add("exposure", fmt.Sprintf("%s=%d", unit, t.Exposure[unit]))
	}
	for _, guarantee := range t.Require {
		line.add("require", string(guarantee))
	}
	line.add("timezone", t.Timezone)
	line.add("expires", t.ExpiresAt.Time().UTC().Format(time.RFC3339))
	var withQuorum []events.TaskLimit
	for _, l := range t.Limits {
		switch {
		case !l.IsSoft():
			line.add("limit", formatLimit(l.TaskLimit))
		case l.Approvers == "" && l.Approvals == 0:
			line.add("approve-above", formatLimit(l.TaskLimit))
		default:
			withQuorum = append(withQuorum, l.TaskLimit)
		}
	}
	// --approvers and --approvals apply to every threshold of their command.
	for _, l := range withQuorum {
		line = append(line, "&& effectd task amend", name, "--yes")
		line.add("approve-above", formatLimit(l))
		line.add("approvers", l.Approvers)
		line.add("approvals", strconv.Itoa(max(l.Approvals, 1)))
	}
	return strings.Join(line, " ")
}

func formatLimit(l events.TaskLimit) string {
	return strings.TrimSuffix(fmt.Sprintf("%s=%d/%s/%s", l.Unit, l.Max, l.Window, l.Per), "/")
}
