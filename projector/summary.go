package projector

import (
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// summaryOf encodes the filterable fields of a terminal effect, which are much cheaper to read than
// its record. It returns nil for other effects, because their view can change with time.
func summaryOf(e *aggregate.Effect) []byte {
	if !e.State.Terminal() {
		return nil
	}
	reason, outcome := events.Reason(""), events.Outcome("")
	if e.Refused != nil {
		reason = e.Refused.Reason
	}
	if e.Settled != nil {
		reason, outcome = e.Settled.Reason, e.Settled.Outcome
	}
	c := &e.Prepared.Context
	return keyOf(tableCreated, string(binary.BigEndian.AppendUint64(nil, uint64(e.CreatedAt))), string(e.State), string(e.Operation()), string(e.TaskID()), string(c.RunID),
		e.Prepared.Binding.Resource, string(outcome), string(reason), string(e.Principal), c.Subject)[1:]
}

// readSummary decodes the output of [summaryOf].
func readSummary(b []byte) (*wire.Effect, error) {
	var all [10]string
	for i := range all {
		var err error
		if all[i], b, err = cutName(b); err != nil {
			return nil, err
		}
	}
	if len(all[0]) != 8 || len(b) > 0 {
		return nil, errMalformedName
	}
	return &wire.Effect{CreatedAt: events.Instant(binary.BigEndian.Uint64([]byte(all[0]))), State: wire.State(all[1]), Operation: events.OperationName(all[2]), TaskID: events.TaskID(all[3]),
		RunID: events.RunID(all[4]), Resource: all[5], Outcome: events.Outcome(all[6]), Reason: events.Reason(all[7]), Principal: events.Principal(all[8]), Subject: all[9]}, nil
}

// rulesOut reports whether an effect's summary proves that it does not match the filter.
func (f *filter) rulesOut(rows pebble.Reader, id events.EffectID) (bool, error) {
	value, err := get(rows, append(createdPrefix(f.caller.Tenant), id...))
	if errors.Is(err, pebble.ErrNotFound) || err == nil && len(value) == 0 {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	is, err := readSummary(value)
	if err != nil {
		return false, err
	}
	return !f.matches(is) || !f.unindexed.Matches(is) || f.ownOnly && is.Principal != f.caller.Principal, nil
}
