package effects

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

func printNotDoneTable(p *cli.Page, items []wire.Effect, now time.Time, fields ...string) {
	p.Row("EFFECT", "REASON", "OPERATION", "RESOURCE", "RUN", "STEP", "REQUESTED", "ADVICE", "AGE", "NEXT")
	var totals batchTotals
	for i := range items {
		x := &items[i]
		p.Row(string(x.EffectID), describeNotDone(x), string(x.Operation), x.Resource, string(x.RunID), display.OriginalCausalID(x),
			describeRequest(p, x), describeAdvice(x), view.FormatAge(x.CreatedAt, now), abbreviateFirstRemedy(x))
		totals.add(x.MaxCost, x.CreatedAt)
	}
	view.AddFieldColumns(p, items, fields)
	p.Line("total: " + describeRequested(p, totals))
}

func describeRequested(p *cli.Page, t batchTotals) string {
	return strings.TrimSuffix(words.Count(t.count, "step", "steps")+", "+p.Amounts(t.sum), ", ")
}

// abbreviateFirstRemedy returns the command and the flags of the recommended remedy, without placeholders.
func abbreviateFirstRemedy(x *wire.Effect) string {
	remedies := cli.Remedies(x)
	switch {
	case len(remedies) == 0:
		return "get"
	case remedies[0].Verb == wire.EffectBegin:
		return "call again"
	}
	command, _, _ := strings.Cut(words.RemedyCommand(remedies[0], "EFFECT"), " --source")
	return strings.NewReplacer("effectd ", "", " EFFECT", "", " --reason TEXT", "").Replace(command)
}

// describeNotDone describes why the step of x is not done, or returns "".
func describeNotDone(x *wire.Effect) string {
	switch n := x.NotDone; {
	case n == nil:
		return ""
	case n.BeforeGap:
		return words.NotDone(x) + " (before a gap)"
	case n.Dropped && n.Collected:
		return words.NotDone(x) + " (dropped, collected)"
	case n.Dropped:
		return words.NotDone(x) + " (dropped)"
	case n.Collected:
		return words.NotDone(x) + " (collected)"
	}
	return words.NotDone(x)
}

// A stepsFooter gathers what follows a list of steps that are not done or need attention.
type stepsFooter struct {
	keyless      map[string]bool // the operations of the steps without a business key
	remedies     []string        // of all steps, each in words once
	totals       batchTotals
	pages        int
	beforeGap    int
	hasCollected bool
	hasExpiring  bool
}

func (n *stepsFooter) add(e *cli.Env, items []wire.Effect) {
	n.pages += min(len(items), 1)
	for i := range items {
		x := &items[i]
		n.totals.add(x.MaxCost, x.CreatedAt)
		n.hasExpiring = n.hasExpiring || concernOf(x).Cause == wire.AttentionExpiring
		for _, r := range cli.Remedies(x) {
			if text := e.DescribeListedRemedy(x, r); !slices.Contains(n.remedies, text) {
				n.remedies = append(n.remedies, text)
			}
		}
		if x.NotDone == nil {
			continue
		}
		if x.BusinessKey == "" && !x.ByCaller {
			n.keyless[string(x.Operation)] = true
		}
		if x.NotDone.BeforeGap {
			n.beforeGap++
		}
		if x.NotDone.Collected && !x.Replaceable {
			n.hasCollected = true
		}
	}
}

func (n *stepsFooter) printWarnings(e *cli.Env) {
	if n.beforeGap > 0 {
		e.Note("warning: %s %s", words.Count(n.beforeGap, "step is", "steps are"), words.GapWarning)
	}
	if len(n.keyless) > 0 {
		e.Note("warning: steps of %s were requested without a business key (\"unique\" in the operation file); %s",
			cli.Sanitize(strings.Join(slices.Sorted(maps.Keys(n.keyless)), ", ")), words.KeylessWarning)
	}
}

func (n *stepsFooter) printHints(e *cli.Env) {
	if n.pages > 1 {
		e.NotePage(func(p *cli.Page) { p.Line("total of all pages: " + describeRequested(p, n.totals)) })
	}
	e.NoteEach("  → %s", n.remedies)
	if n.hasExpiring {
		e.Note("  → expiring work may never be sent if you only wait; for its deadline and the choices, an operator can run: %s", showAttention)
	}
	if n.hasCollected {
		e.Note("  → a collected step cannot be retried or replaced, and its advice is stop; %s", cli.CheckBeforeNewStep)
	}
	if n.totals.count > 0 {
		e.Note("  → to see a step's details and which commands apply to it, run: %s", hint.New("get", "EFFECT"))
	}
}
