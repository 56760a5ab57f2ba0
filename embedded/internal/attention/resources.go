package attention

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// maxNames limits the length of a message. The list has the task and the resource of each effect.
const maxNames = 5

// resourceCauses can be the trouble of single resources or tasks.
var resourceCauses = append([]wire.AttentionCause{wire.AttentionUnknown}, waitCauses...)

// mayName reports whether the reader gets the names in a group, whose operation must treat resources separately.
func (b *builder) mayName(g projector.ConcernGroup) bool {
	o := b.state.Operation(g.Operation, 0)
	if !b.namesResources || o == nil || len(g.Resources) == 0 || !slices.Contains(resourceCauses, g.Cause) {
		return false
	}
	return o.Contract.HoldAfter > 0 || o.Contract.PerResource != nil
}

// nameResources names the resources with the most effects in a group.
func (b *builder) nameResources(g projector.ConcernGroup) string {
	if !b.mayName(g) {
		return ""
	}
	return nameLargest("resource", g.Resources, g.Count)
}

// nameOrigin names the tasks of a group whose own sends have failed, and its run if all failures are in one.
func (b *builder) nameOrigin(g projector.ConcernGroup) string {
	hasFailed := g.Cause == wire.AttentionUnknown || g.Cause == wire.AttentionRetrying
	if !hasFailed || g.Count < 2 || !b.mayName(g) {
		return ""
	}
	text := nameLargest("task", g.Tasks, g.Count)
	for _, n := range g.Runs {
		if n == g.Count {
			return text + ", and " + nameLargest("run", g.Runs, g.Count)
		}
	}
	if run := b.findFailingRun(g); g.Runs[run] > 1 {
		others := words.Count(int(g.Count-g.Runs[run]), "effect whose result", "effects whose results")
		return fmt.Sprintf("%s, and the run is %q, except for %s effectd itself lost", text, run, others)
	}
	return text
}

// findFailingRun returns the only run with unknown effects that a fault of a node does not explain, or "".
// A crash also cuts off healthy sends, which must not hide that run.
func (b *builder) findFailingRun(g projector.ConcernGroup) events.RunID {
	if g.Cause != wire.AttentionUnknown {
		return ""
	}
	var failures []Send
	for _, e := range findUnknown(b.state, scope{g.Tenant, g.Operation}) {
		if x, isResult := classifySend(e); isResult && b.maySee(e) {
			failures = append(failures, x)
		}
	}
	if len(distinct(failures, Send.run)) != 1 {
		return ""
	}
	return failures[0].run()
}

// nameLargest names the keys with the most of a total number of effects.
func nameLargest[S ~string](noun string, counts map[S]int64, total int64) string {
	names := slices.SortedFunc(maps.Keys(counts), func(a, b S) int {
		return cmp.Or(cmp.Compare(counts[b], counts[a]), cmp.Compare(a, b))
	})
	names = names[:min(len(names), maxNames)]
	var named int64
	for _, name := range names {
		named += counts[name]
	}
	switch list := quoteAll(names); {
	case named < total:
		return "the " + noun + "s include " + list
	case len(names) > 1:
		return "the " + noun + "s are " + list
	default:
		return "the " + noun + " is " + list
	}
}
