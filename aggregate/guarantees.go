package aggregate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// requiredGuarantees returns the sorted union of the guarantees that are required by a request, its
// task and the task's ancestors. As a result, a child task always requires at least the guarantees
// that its ancestors do.
func requiredGuarantees(request []events.Guarantee, chain []*Task) []events.Guarantee {
	all := slices.Clone(request)
	for _, task := range chain {
		all = append(all, task.Require...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// describeMissingGuarantees lists the required guarantees that a contract does not provide, and the
// tasks that require them.
func describeMissingGuarantees(c *operation.Contract, lacks []events.Guarantee, chain []*Task) string {
	parts := make([]string, len(lacks))
	for i, g := range lacks {
		parts[i] = string(g)
		for _, task := range chain {
			if slices.Contains(task.Require, g) {
				parts[i] += " (required by task " + string(task.ID) + ")"
				break
			}
		}
	}
	return fmt.Sprintf("%s v%d does not guarantee %s", c.Name, c.Version, strings.Join(parts, ", "))
}

// checkGuaranteesSupported returns an error if the request specifies required guarantees but the
// log format cannot record them.
func (t *draft) checkGuaranteesSupported(wanted []events.Guarantee) *wire.Error {
	if len(wanted) > 0 && t.s.Format() < 2 {
		return wire.FieldError(wire.Unsupported, "require", "requesting guarantees requires log format 2; run effectd ledger upgrade")
	}
	if slices.Contains(wanted, events.GuaranteeSentByNode) {
		return t.requireFormat(7, "require")
	}
	return nil
}
