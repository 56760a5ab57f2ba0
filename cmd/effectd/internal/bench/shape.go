package bench

import (
	"context"
	"fmt"

	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// effectTemplate contains the events and the reply that the ledger produced for one effect. The
// bare pipeline reproduces them for every request.
type effectTemplate struct {
	// submitted holds the `prepared`, `permitted` and `admitted` events, which share one entry.
	submitted []events.Event
	claimed   []events.Event
	settled   []events.Event
	reply     events.Raw
}

// captureShape submits one effect to a ledger and captures its events and reply.
func captureShape(ctx context.Context, r *ledgerPipeline) (effectTemplate, error) {
	one := workload{wait: wire.WaitTerminal, name: "learn"}
	effect, err := r.producers[0].Submit(ctx, one.newRequest(0, 0))
	if err == nil {
		err = one.checkReply(&effect)
	}
	if err != nil {
		return effectTemplate{}, err
	}
	entries, err := r.readEffectEntries(ctx, effect.EffectID)
	if err != nil {
		return effectTemplate{}, err
	}
	if len(entries) != 3 || len(entries[0]) != 3 || len(entries[1]) != 1 || len(entries[2]) != 1 {
		return effectTemplate{}, fmt.Errorf("expected a settled effect to have 5 events in 3 entries, got %d entries", len(entries))
	}
	effect.CausalID = "" // every request gets this reply, and the client refuses one about another step
	// Re-encoding the decoded effect yields the same JSON fields as the real reply.
	return effectTemplate{entries[0], entries[1], entries[2], events.CanonicalOf(effect)}, nil
}

// readEffectEntries reads an effect's events from the log, grouped by entry.
func (lp *ledgerPipeline) readEffectEntries(ctx context.Context, id events.EffectID) (found [][]events.Event, err error) {
	err = logsource.ReadDirectory(ctx, lp.data, func(entry events.Stored) error {
		var of []events.Event
		for _, ev := range entry.Events {
			if ev.EffectID == id {
				of = append(of, ev)
			}
		}
		if len(of) > 0 {
			found = append(found, of)
		}
		return nil
	})
	return found, err
}
