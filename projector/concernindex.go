package projector

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file defines the rows of the ended effects that need attention (invariant P14). They are written
// together with those of the steps that are not done.

// causeSuperseded is the cause whose rows also have the maximum cost of the correction.
const causeSuperseded = wire.AttentionCause(events.ReasonSuperseded)

func concernPrefix(t events.Tenant) []byte { return makeKey(tableConcern, string(t)) }

// appendConcernRows adds to the rows of the step n, which may be nil, those of the concern about its effect.
func appendConcernRows(all []row, s *aggregate.State, id events.EffectID, n *aggregate.NotDone) []row {
	c := s.EndedConcern(id)
	if c == nil {
		return all
	}
	records := c.Step.Records()
	if c.Cause == wire.AttentionUnfinished { // jobs are common, and depend on neither their run nor a key
		records = []aggregate.Key{{Kind: aggregate.KindEffect, ID: string(id)}}
	}
	for _, k := range records {
		key := append(dependentPrefix(k), id...)
		if !slices.ContainsFunc(all, func(r row) bool { return bytes.Equal(r.key, key) }) {
			all = append(all, row{key: key})
		}
	}
	if s.IsTakenOver(c) {
		return all
	}
	step := *c.Step
	step.Interrupted, step.DroppedAt = false, 0
	if slices.ContainsFunc(all, func(r row) bool { return r.key[0] == tableDropped }) {
		step.Interrupted, step.DroppedAt = n.Interrupted, n.DroppedAt
	}
	value := appendName(binary.AppendUvarint(nil, uint64(c.From)), c.Cause)
	if c.Cause == causeSuperseded {
		value = appendName(value, string(appendAmounts(nil, step.Corrected)))
	}
	return append(all, row{append(concernPrefix(step.Tenant), id...), append(value, encodeNotDone(&step)...)})
}

// concernValue returns the value of the concern's row among the rows of an effect, or nil.
func concernValue(all []row) []byte {
	if i := slices.IndexFunc(all, func(r row) bool { return r.key[0] == tableConcern }); i >= 0 {
		return all[i].value
	}
	return nil
}

// A concernRow is a decoded row. It has only `from` if that time has not come yet.
type concernRow struct {
	from  events.Instant
	cause wire.AttentionCause
	step  *notDoneGroup // valid until the decoder is used again
}

func (d *notDoneDecoder) decodeConcern(b []byte, now events.Instant) (r concernRow, err error) {
	from, b, hasTime := cutNumber(b)
	cause, b, hasCause := cutBytes(b)
	if !hasTime || !hasCause {
		return r, errMalformedName
	}
	r.from = events.Instant(from)
	if r.from <= now {
		r.cause = wire.AttentionCause(cause)
		r.step, err = d.decodeConcernedStep(r.cause, b)
	}
	return r, err
}

func (d *notDoneDecoder) decodeConcernedStep(cause wire.AttentionCause, b []byte) (*notDoneGroup, error) {
	var corrected events.Amounts
	if cause == causeSuperseded {
		amounts, rest, hasAmounts := cutBytes(b)
		corrected, b = events.Amounts{}, rest
		if !hasAmounts || !d.decodeAmounts(corrected, amounts) {
			return nil, errMalformedName
		}
	}
	step, err := d.decode(b)
	if err == nil {
		step.Corrected = corrected
	}
	return step, err
}
