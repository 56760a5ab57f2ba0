package owner

import (
	"context"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// maxCountedEvents bounds the search for the denials of a revision.
const maxCountedEvents = 100_000

// A denialCount counts what one revision of the policy has denied. It reads the log backward, because only the
// log has every tenant, and the revision of each denial.
type denialCount struct {
	revision   int64
	isInside   bool // the entries of later revisions have been passed
	isComplete bool // the revision's first event has been reached
	examined   int
	tenants    map[events.Tenant]tenantDenials
}

type tenantDenials struct {
	denied      int            // on arrival
	first, last events.Instant // of those
	ended       int            // after they had been accepted
}

// add counts an entry, and reports whether the previous one is needed.
func (c *denialCount) add(entry *events.Stored) bool {
	isNew := map[events.EffectID]bool{}
	for i := range entry.Events {
		if _, isPrepared := entry.Events[i].Data.(events.Prepared); isPrepared {
			isNew[entry.Events[i].EffectID] = true
		}
	}
	for _, ev := range slices.Backward(entry.Events) {
		if change, isChange := ev.Data.(events.PolicyChanged); isChange {
			if change.Revision <= c.revision {
				c.isComplete = c.isInside
				return false
			}
			c.isInside = change.Revision == c.revision+1
			clear(c.tenants)
		}
		if !c.isInside || !isPolicyDenial(&ev) {
			continue
		}
		t := c.tenants[ev.Tenant]
		if isNew[ev.EffectID] {
			t.denied, t.first, t.last = t.denied+1, ev.Time, max(t.last, ev.Time)
		} else {
			t.ended++
		}
		c.tenants[ev.Tenant] = t
	}
	c.examined += len(entry.Events)
	return c.examined < maxCountedEvents
}

func isPolicyDenial(ev *events.Event) bool {
	refused, _ := ev.Data.(events.Refused)
	settled, _ := ev.Data.(events.Settled)
	return refused.Reason == events.ReasonPolicyDenied || settled.Reason == events.ReasonPolicyDenied
}

// read counts as much as it can in time. After an error, the count is incomplete.
func (c *denialCount) read(ctx context.Context, h *home.Home) {
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	log, closeLog, err := connect.Target{Data: h.Dir(), IsOwner: true}.OpenLog(ctx)
	if err != nil {
		return
	}
	defer closeLog()
	if last, err := log.Last(ctx); err == nil {
		reader := replay.Reader{Read: func(from uint64, limit int) ([]events.Stored, error) { return log.Read(ctx, from, limit) }}
		_ = reader.Backward(1, last, c.add)
	}
}

// noteDeniedRequests reports the requests that a revision has denied.
func noteDeniedRequests(e *cli.Env, h *home.Home, revision int64, isReplaced bool) {
	c := denialCount{revision: revision, isInside: !isReplaced, tenants: map[events.Tenant]tenantDenials{}}
	c.read(e.Ctx, h)
	var offset events.Instant
	if len(c.tenants) > 0 {
		status, _ := askStatus(e, h) // the offset is zero unless the clock has jumped
		offset = status.Time - status.WallTime()
	}
	for _, line := range c.describe(offset) {
		e.Note("%s", line)
	}
}

// describe returns the report's lines. `offset` is how far ledger time is ahead of the wall clock.
func (c *denialCount) describe(offset events.Instant) (lines []string) {
	const how, list = "; to list them, run: ", "effectd list --reason policy_denied"
	name, atLeast := "note: revision "+words.Number(c.revision), ""
	if !c.isComplete {
		atLeast = "at least "
	}
	var next []string
	for _, tenant := range slices.Sorted(maps.Keys(c.tenants)) {
		t, of, as := c.tenants[tenant], "", selectOperator(tenant)
		if tenant != home.DefaultTenant || len(c.tenants) > 1 {
			of = " of tenant " + string(tenant)
		}
		if t.denied > 0 {
			lines = append(lines, name+" denied "+atLeast+words.Count(t.denied, "request", "requests")+of+how+list+as+
				" --since "+(t.first-offset).String()+" --until "+(t.last-offset+1).String())
		}
		if t.ended > 0 {
			lines = append(lines, name+" ended "+atLeast+words.Count(t.ended, "accepted request", "accepted requests")+of+how+"effectd list --cause policy_denied"+as)
		}
		next = append(next, "  → a new policy does not send them; to see whether a step"+of+" can continue, and how, run: effectd get"+as+" EFFECT")
	}
	switch {
	case !c.isComplete:
		return append(lines, name+" may have denied requests in a part of the log that was not read; to list those of all revisions, run as each tenant's operator: "+list)
	case len(lines) == 0:
		return []string{name + " denied no requests"}
	}
	return append(lines, next...)
}
