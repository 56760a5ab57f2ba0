package projector

import (
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Limits on one call of [Projection.SettledSends].
const (
	maxSendSummaries = 8192
	maxSendRecords   = 512 // of successes, and again of other outcomes
)

// A sendKind is what similar sends have in common. Only those that did not succeed differ by run.
type sendKind struct {
	task     events.TaskID
	run      events.RunID
	resource string
	outcome  events.Outcome
}

// SettledSends returns a sample of an operation's effects in a tenant that were sent and are settled,
// newest first. It has at most perResource of them with the same task, resource and outcome, so that
// a busy resource does not hide the others. The caller must not modify the effects.
func (p *Projection) SettledSends(ctx context.Context, t events.Tenant, name events.OperationName, perResource int) ([]*aggregate.Effect, error) {
	var found []*aggregate.Effect
	err := p.concerns.run(ctx, func() error {
		return p.withSnapshot(func(s snapshot) (err error) {
			found, err = s.sampleSends(t, name, perResource)
			return err
		})
	})
	if err != nil { // the scan may still be running
		return nil, err
	}
	return found, nil
}

func (s snapshot) sampleSends(t events.Tenant, name events.OperationName, perResource int) (found []*aggregate.Effect, _ error) {
	var decoder summaryDecoder
	var rowErr error
	state, summaries := s.state.Reading(), 0
	ofKind, ofSuccess := map[sendKind]int{}, map[bool]int{}
	err := scanNewestFirst(s.rows, []span{{prefix: statePrefix(t, wire.StateSettled)}}, func(id events.EffectID, _ []byte) bool {
		var x *wire.Effect
		x, rowErr = s.readSummary(&decoder, t, id)
		summaries++
		if x == nil || x.Operation != name {
			return rowErr == nil && summaries < maxSendSummaries
		}
		isSuccess := x.Outcome == events.OutcomeSucceeded
		kind := sendKind{task: x.TaskID, resource: x.Resource, outcome: x.Outcome}
		if !isSuccess {
			kind.run = x.RunID
		}
		isUnsent := x.Reason == events.ReasonReissued || x.Reason == events.ReasonExpired
		if !isUnsent && ofKind[kind] < perResource && ofSuccess[isSuccess] < maxSendRecords {
			ofSuccess[isSuccess]++
			if e := state.Effect(id); e != nil && e.Claim != nil {
				ofKind[kind]++
				found = append(found, e)
			}
		}
		return summaries < maxSendSummaries
	})
	return found, errors.Join(err, rowErr, state.Unread())
}

// readSummary returns the summary of a terminal effect, or nil if it has none.
func (s snapshot) readSummary(d *summaryDecoder, t events.Tenant, id events.EffectID) (*wire.Effect, error) {
	encoded, err := getOptional(s.rows, append(creationIndexPrefix(t), id...))
	if len(encoded) == 0 {
		return nil, err
	}
	x, err := d.decode(t, encoded)
	if err != nil {
		return nil, err
	}
	return x, nil
}
