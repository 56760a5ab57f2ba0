package effects

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// This file shows an approver how a pending effect differs from other requests for the same work.

// describeReplaced describes the attempt that x has replaced, or returns "".
func describeReplaced(p *cli.Page, x *wire.Pending) string {
	if x.Replaces == nil {
		return ""
	}
	return "effect " + string(x.Replaces.EffectID) + ": " + describeChanges(p, x, x.Replaces, "%s %s → %s")
}

func rivalWarnings(p *cli.Page, x *wire.Pending) (warnings []string) {
	if x.Revoked != "" {
		warnings = append(warnings, describeRevoked(x))
	}
	for _, rival := range x.Rivals {
		age := "an older"
		if rival.Newer {
			age = "a newer"
		}
		warnings = append(warnings, fmt.Sprintf("%s request with the same business key is also waiting, effect %s of %s: %s",
			age, rival.EffectID, rival.Principal, describeChanges(p, x, &rival, "%s is %s there, and %s here")))
	}
	return warnings
}

func describeRevoked(x *wire.Pending) string {
	return "an operator has revoked effect " + string(x.Revoked) + " with the same business key, and may have done the work by hand"
}

// describeChanges formats the name, the other value and x's value of each field that differs.
func describeChanges(p *cli.Page, x *wire.Pending, other *wire.OtherRequest, format string) string {
	if other.Collected {
		return "its values are no longer stored"
	}
	var parts []string
	money := costFields(p, x)
	for _, c := range other.Changes {
		value, otherValue := cmp.Or(money[c.Field], string(c.Value), "(absent)"), cmp.Or(string(c.Other), "(absent)")
		for unit, n := range pendingCost(x) {
			if money[c.Field] == p.Figure(unit, n) && string(c.Other) == words.Number(other.MaxCost[unit]) {
				otherValue = p.Figure(unit, other.MaxCost[unit])
			}
		}
		if other.Hidden {
			otherValue = "(hidden)"
		}
		parts = append(parts, fmt.Sprintf(format, c.Field, otherValue, value))
	}
	return cmp.Or(strings.Join(parts, "; "), "no exposed field differs")
}

// checkBulkApproval refuses to approve x among other effects while it is unclear which request is right.
func checkBulkApproval(x *wire.Pending) error {
	if x.Revoked != "" {
		return clierr.Hint(fmt.Errorf("effect %s was skipped, because %s", x.EffectID, describeRevoked(x)),
			"ask that operator, and then deny it or approve it on its own")
	}
	i := slices.IndexFunc(x.Rivals, func(r wire.OtherRequest) bool { return len(r.Changes) > 0 })
	if i < 0 {
		return nil
	}
	return clierr.Hint(fmt.Errorf("effect %s was skipped, because effect %s is waiting with the same business key and other values", x.EffectID, x.Rivals[i].EffectID),
		"approve the right one on its own, and deny the other; to compare them, run: %s", hint.New("pending", ""))
}
