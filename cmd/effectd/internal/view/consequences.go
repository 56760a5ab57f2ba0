package view

import (
	"cmp"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// DescribeEffects formats the number of effects and their total maximum cost, or returns "" if there
// are none.
func DescribeEffects(p *cli.Page, all []wire.Effect, one, many string) string {
	if len(all) == 0 {
		return ""
	}
	total := events.Amounts{}
	for _, x := range all {
		for u, n := range x.MaxCost {
			total[u] = min(total[u]+n, events.MaxAmount)
		}
	}
	if len(total) == 0 {
		return words.Count(len(all), one, many)
	}
	return words.Count(len(all), one, many) + " for " + p.Cost(total)
}

// PrintCanceled shows the unsent effects that match r, which the command would cancel.
func PrintCanceled(e *cli.Env, p *cli.Page, l *client.Client, r wire.ListRequest) {
	unsent, err := ListInStates(e.Ctx, l, r, UnsentStates...)
	if err != nil {
		p.Field("cancels", "every unsent effect; they could not be listed: "+err.Error())
		return
	}
	p.Field("cancels", cmp.Or(DescribeEffects(p, unsent, "unsent effect", "unsent effects"), "no unsent effects"))
}

// PrintGivenUp shows the dropped steps that match r, which would no longer be listed as not done.
func PrintGivenUp(e *cli.Env, p *cli.Page, l *client.Client, r wire.ListRequest) {
	r.Dropped = true
	dropped, _ := ListNotDone(e.Ctx, l, r) // if the lookup fails, the description is just less specific
	if text := DescribeEffects(p, dropped, "dropped step", "dropped steps"); text != "" {
		p.Field("gives up", text+", which will no longer be listed as not done")
	}
}
