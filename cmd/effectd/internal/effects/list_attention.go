package effects

import (
	"cmp"
	"strings"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

func printAttentionTable(p *cli.Page, items []wire.Effect, now time.Time, fields ...string) {
	p.Row("EFFECT", "CAUSE", "OPERATION", "RESOURCE", "RUN", "STEP", "REQUESTED", "ADVICE", "AGE")
	for i := range items {
		x := &items[i]
		p.Row(string(x.EffectID), describeConcern(x), string(x.Operation), x.Resource, string(x.RunID), display.OriginalCausalID(x),
			describeRequest(p, x), describeAdvice(x), view.FormatAge(x.CreatedAt, now))
	}
	view.AddFieldColumns(p, items, fields)
}

// describeAdvice avoids "new_step" for a stopped step, which its producer continues with a replacement, and
// "wait" for work that may expire if its operator waits.
func describeAdvice(x *wire.Effect) string {
	if x.Fate == wire.FateSuperseded && x.Replaceable {
		return "replace"
	}
	if x.Advice == wire.AdviceWait && concernOf(x).Cause == wire.AttentionExpiring {
		return "see attention"
	}
	return string(x.Advice)
}

func describeConcern(x *wire.Effect) string {
	detail := x.DescribeRunning()
	if concernOf(x).Cause == wire.AttentionRejected && x.Reason == events.ReasonOperatorEstablished {
		detail = "settled as not done"
	}
	if concernOf(x).Cause == wire.AttentionRejected && x.Reason == events.ReasonReconciled {
		detail = "proven not done"
	}
	if concernOf(x).Absent {
		detail = "absent"
	}
	return strings.TrimSuffix(string(concernOf(x).Cause)+view.MarkEarlierAttempt(x)+", "+detail, ", ")
}

// describeRequest formats the amount that x requested, and that of the correction that has stopped it.
func describeRequest(p *cli.Page, x *wire.Effect) string {
	return cmp.Or(describeSuperseded(p, x), p.Amounts(x.MaxCost))
}

func concernOf(x *wire.Effect) wire.Concern { return *cmp.Or(x.Attention, &wire.Concern{}) }

// checkAttentionFilter refuses a filter that would give an empty list for the wrong reason.
func checkAttentionFilter(e *cli.Env, l *client.Client, r wire.ListRequest) error {
	if !r.Attention {
		return nil
	}
	if err := view.CheckAttentionSupport(e.Ctx, l); err != nil || hintForRequests(e, r.Cause) != "" {
		return err
	}
	return checkCause(e, l, r.Cause)
}

// noteRequestsWithoutEffects points to the work that needs attention, but that no list of effects has.
func noteRequestsWithoutEffects(e *cli.Env, l *client.Client, r wire.ListRequest) {
	causes := map[wire.AttentionCause]bool{r.Cause: true}
	if r.Attention && r.Cause == "" && !e.IsForbidden(wire.LedgerAttention) {
		a, _ := l.Attention(e.Ctx) // not every role may ask
		for _, item := range a.Items {
			if r.Operation == "" || r.Operation == item.Operation {
				causes[item.Cause] = true
			}
		}
	}
	for _, cause := range []wire.AttentionCause{wire.AttentionDenied, wire.AttentionQueued, wire.AttentionAlreadySent, wire.AttentionKeyReported} {
		if causes[cause] {
			e.Note("note: %s requests are not included; %s", cause, hintForRequests(e, cause))
		}
	}
}
