package effects

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events/wire"
)

func printNotDoneTable(p *cli.Page, items []wire.Effect, now time.Time) {
	if len(items) == 0 {
		p.Line("no effects")
		return
	}
	p.Row("EFFECT", "REASON", "OPERATION", "RESOURCE", "RUN", "STEP", "REQUESTED", "ADVICE", "AGE", "NEXT")
	var totals batchTotals
	for i := range items {
		x := &items[i]
		p.Row(string(x.EffectID), describeNotDone(x), string(x.Operation), x.Resource, string(x.RunID), cli.OriginalCausalID(x),
			p.Amounts(x.MaxCost), string(x.Advice), view.FormatAge(x.CreatedAt, now), nextActionFor(x))
		totals.add(x.MaxCost, x.CreatedAt)
	}
	p.Line("total: " + describeRequested(p, totals))
}

func describeRequested(p *cli.Page, t batchTotals) string {
	return strings.TrimSuffix(words.Count(t.count, "step", "steps")+", "+p.Amounts(t.sum), ", ")
}

// nextActionFor abbreviates the hint that applies to a step that is not done.
func nextActionFor(x *wire.Effect) string {
	switch {
	case x.ByCaller && x.Replaceable:
		return "call again"
	case x.Retryable:
		return "retry"
	case x.Replaceable:
		return "submit --replace"
	}
	return "get"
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

// notDoneNotes gathers what the reader of a list of steps that are not done must know.
type notDoneNotes struct {
	keyless                                map[string]bool // the operations of the steps without a business key
	hasRetryable, hasCollected, hasDropped bool
	hasAny, hasReplaceable, hasObstacle    bool
	hasCall                                bool
	totals                                 batchTotals
	pages                                  int
	beforeGap                              int
}

func (n *notDoneNotes) add(items []wire.Effect) {
	n.pages += min(len(items), 1)
	for _, x := range items {
		n.totals.add(x.MaxCost, x.CreatedAt)
		if x.NotDone == nil {
			continue
		}
		if n.keyless == nil {
			n.keyless = map[string]bool{}
		}
		if x.BusinessKey == "" && !x.ByCaller {
			n.keyless[string(x.Operation)] = true
		}
		if x.NotDone.BeforeGap {
			n.beforeGap++
		}
		if x.ByCaller && x.Replaceable {
			n.hasAny, n.hasCall = true, true
			continue
		}
		n.hasAny, n.hasRetryable = true, n.hasRetryable || x.Retryable
		n.hasReplaceable, n.hasObstacle = n.hasReplaceable || x.Replaceable, n.hasObstacle || x.NotReplaceable != ""
		n.hasCollected, n.hasDropped = n.hasCollected || x.NotDone.Collected, n.hasDropped || x.NotDone.Dropped
	}
}

func (n *notDoneNotes) printWarnings(e *cli.Env) {
	if n.beforeGap > 0 {
		e.Note("warning: %s %s", words.Count(n.beforeGap, "step is", "steps are"), words.GapWarning)
	}
	if len(n.keyless) > 0 {
		e.Note("warning: steps of %s were requested without a business key (\"unique\" in the operation file); %s",
			cli.Sanitize(strings.Join(slices.Sorted(maps.Keys(n.keyless)), ", ")), words.KeylessWarning)
	}
}

func (n *notDoneNotes) printHints(e *cli.Env) {
	if n.pages > 1 {
		e.NotePage(func(p *cli.Page) { p.Line("total of all pages: " + describeRequested(p, n.totals)) })
	}
	if n.hasRetryable {
		e.Note("  → where the advice is retry, an operator can run effectd retry EFFECT; or the producer can submit the same request with the same --run-id and --step, and with --retry (or --queue --retry-of EFFECT)")
	}
	if n.hasReplaceable {
		e.Note("  → once the cause is fixed, the producer can submit the request or its file with the same --run-id and step, and with --replace")
	}
	if n.hasCall {
		e.Note("  → a step that its producer performs with once gets another attempt when the program calls again with the same key")
	}
	if n.hasObstacle {
		e.Note("  → some steps cannot be replaced, and their details give the reason")
	}
	if n.hasCollected {
		e.Note("  → a collected step cannot be retried or replaced, and its advice is stop; %s", cli.CheckBeforeNewStep)
	}
	if n.hasAny {
		e.Note("  → to see a step's details and what to do next, run: effectd get EFFECT")
	}
	if n.hasCall { // revoking would block its key permanently
		e.Note("  → an operator can give up a step with effectd dismiss EFFECT --reason TEXT")
	} else if n.hasDropped {
		e.Note("  → an operator can give up a step with effectd dismiss EFFECT --reason TEXT; to end every dropped step permanently, run: effectd revoke --dropped")
	}
}

// ExplainUnknownFilter adds the next step to the refusal of a node that is too old to list the steps
// that are not done.
func ExplainUnknownFilter(err error) error {
	var refusal *wire.Error
	if errors.As(err, &refusal) && refusal.Code == wire.InvalidRequest && slices.Contains([]string{"not_done", "dropped"}, refusal.Field) {
		return clierr.Hint(err, "the node is too old to list the steps that are not done; upgrade it to version 0.5.0 or later")
	}
	return err
}
