package fork

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// A history calls `use` for each of its entries after the given one.
type history func(ctx context.Context, after uint64, use func(events.Stored) error) error

func logHistory(log eventlog.Log) history {
	return func(ctx context.Context, after uint64, use func(events.Stored) error) error {
		for {
			entries, err := log.Read(ctx, after+1, 0)
			if err != nil || len(entries) == 0 {
				return err
			}
			for _, s := range entries {
				if err := use(s); err != nil {
					return err
				}
				after = s.Seq
			}
		}
	}
}

func (h history) eachEvent(ctx context.Context, after uint64, use func(*events.Event)) error {
	return h(ctx, after, func(s events.Stored) error {
		for i := range s.Events {
			use(&s.Events[i])
		}
		return nil
	})
}

// Keys lists the keys under which an operation's service may have acted.
type Keys struct{ Idempotency, Business []string }

// KeysByOperation lists the keys of each operation.
type KeysByOperation map[events.OperationName]Keys

func (all KeysByOperation) add(o events.OperationName, idempotency, business []string) {
	all[o] = Keys{append(all[o].Idempotency, idempotency...), append(all[o].Business, business...)}
}

// A Side is one of the histories of a [Fork], from where they part.
type Side struct {
	history  history
	claimed  map[events.EffectID]events.OperationName
	recorded KeysByOperation // the keys that this side has recorded as already sent
}

func (s *Side) read(ctx context.Context, shared uint64) error {
	s.claimed, s.recorded = map[events.EffectID]events.OperationName{}, KeysByOperation{}
	return s.history.eachEvent(ctx, shared, func(ev *events.Event) {
		switch d := ev.Data.(type) {
		case events.Dispatched:
			s.claimed[ev.EffectID] = ev.Operation
		case events.ReconcileStarted:
			if d.Method == events.MethodResubmitSameKey {
				s.claimed[ev.EffectID] = ev.Operation
			}
		case events.AlreadySent:
			if !d.Removed {
				s.recorded.add(ev.Operation, d.IdempotencyKeys, d.BusinessKeys)
			}
		default:
		}
	})
}

// Sends returns the number of effects that this side has claimed or resubmitted.
func (s *Side) Sends() int { return len(s.claimed) }

// String counts the sends of each operation, as in "3 sends (charge: 2, refund: 1)".
func (s *Side) String() string {
	counts := map[events.OperationName]int{}
	for _, o := range s.claimed {
		counts[o]++
	}
	var parts []string
	for _, o := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%s: %d", o, counts[o]))
	}
	switch s.Sends() {
	case 0:
		return "0 sends"
	case 1:
		return "1 send (" + parts[0] + ")"
	}
	return fmt.Sprintf("%d sends (%s)", s.Sends(), strings.Join(parts, ", "))
}

// Keys returns the keys of this side's sends, whatever their outcomes, and those that it has recorded
// as already sent. It reads the whole history, because an effect can be much older than its claim.
func (s *Side) Keys(ctx context.Context) (KeysByOperation, error) {
	all, err := s.history.keysOf(ctx, s.claimed)
	for o, keys := range s.recorded {
		all.add(o, keys.Idempotency, keys.Business)
	}
	return all, err
}

// LastSuccesses returns the keys of each operation's last successful effect in the whole history.
func (s *Side) LastSuccesses(ctx context.Context) (KeysByOperation, error) {
	last := map[events.OperationName]events.EffectID{}
	if err := s.history.eachEvent(ctx, 0, func(ev *events.Event) {
		if d, ok := ev.Data.(events.Settled); ok && d.Outcome == events.OutcomeSucceeded {
			last[ev.Operation] = ev.EffectID
		}
	}); err != nil {
		return nil, err
	}
	effects := map[events.EffectID]events.OperationName{}
	for o, id := range last {
		effects[id] = o
	}
	return s.history.keysOf(ctx, effects)
}

func (h history) keysOf(ctx context.Context, effects map[events.EffectID]events.OperationName) (KeysByOperation, error) {
	all := KeysByOperation{}
	if len(effects) == 0 {
		return all, nil
	}
	return all, h.eachEvent(ctx, 0, func(ev *events.Event) {
		d, isPrepared := ev.Data.(events.Prepared)
		if _, isWanted := effects[ev.EffectID]; !isPrepared || !isWanted {
			return
		}
		b := &d.Binding
		all.add(b.Operation, []string{string(b.IdempotencyKey)}, nil)
		if b.BusinessKey != "" {
			all.add(b.Operation, nil, []string{b.BusinessKey})
		}
	})
}
