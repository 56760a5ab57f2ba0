package projector

import (
	"encoding/binary"
	"maps"
	"slices"
	"strconv"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// encodeSummary encodes the fields of a terminal effect that queries can filter on. This summary is
// much cheaper to read than the full record. encodeSummary returns nil for a non-terminal effect,
// because that effect's fields can still change over time.
func encodeSummary(e *aggregate.Effect) []byte {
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
	var settledRef, completedRef string
	if e.Settled != nil {
		settledRef = e.ProviderRef()
	}
	if e.Completion != nil {
		outcome, completedRef = e.Completion.Outcome, e.Completion.ProviderRef
	}
	c := &e.Prepared.Context
	b := makeKey(tableByCreation, string(binary.BigEndian.AppendUint64(nil, uint64(e.CreatedAt))), string(e.State), string(e.Operation()), string(e.TaskID()), string(c.RunID),
		e.Prepared.Binding.Resource, string(outcome), string(reason), string(e.Principal), c.Subject,
		string(c.CausalID), e.BusinessKey(), settledRef, completedRef, c.Auth.TokenID, strconv.Itoa(e.OpenContradictions()))[1:]
	cost := e.ListedCost()
	for _, u := range slices.Sorted(maps.Keys(cost)) {
		b = binary.AppendUvarint(appendName(append(b, summaryCost), u), uint64(cost[u]))
	}
	for _, who := range e.ApprovedBy() {
		b = appendName(append(b, summaryApprover), who)
	}
	for _, ref := range e.OtherReferences() {
		b = appendName(append(b, summaryReference), ref)
	}
	return b
}

// The fixed fields of a summary are followed by any number of items. Each has one of these tags and
// a name. A cost also has an amount.
const (
	summaryCost byte = iota
	summaryApprover
	summaryReference
)

// A summaryDecoder decodes the output of [encodeSummary]. It reuses its memory, because a query can
// decode the summaries of all effects. The zero value is ready to use.
type summaryDecoder struct {
	effect     wire.Effect
	completion wire.Completion
	cost       events.Amounts
}

// decode returns an effect that is valid until the next call. Filters and searches give the same
// result for it as for the effect's view, but it must not be shown: it holds every other reference as
// a correction, and the final outcome as the outcome.
func (d *summaryDecoder) decode(tenant events.Tenant, b []byte) (*wire.Effect, error) {
	var all [16]string
	text := string(b) // the fields share this allocation
	for i := range all {
		n, size := binary.Uvarint(b)
		if size <= 0 || n > uint64(len(b)-size) {
			return nil, errMalformedName
		}
		all[i], b = text[len(text)-len(b)+size:][:n], b[size+int(n):]
	}
	open, err := strconv.Atoi(all[15])
	if err != nil || len(all[0]) != 8 {
		return nil, errMalformedName
	}
	d.completion.ProviderRef = all[13]
	d.effect = wire.Effect{Tenant: tenant, CreatedAt: events.Instant(binary.BigEndian.Uint64([]byte(all[0]))), State: wire.State(all[1]), Operation: events.OperationName(all[2]), TaskID: events.TaskID(all[3]),
		RunID: events.RunID(all[4]), Resource: all[5], Outcome: events.Outcome(all[6]), Reason: events.Reason(all[7]), Principal: events.Principal(all[8]), Subject: all[9],
		CausalID: events.CausalID(all[10]), BusinessKey: all[11], ProviderRef: all[12], Completion: &d.completion,
		TokenID: all[14], ContradictionsOpen: open}
	return &d.effect, d.decodeItems(b)
}

func (d *summaryDecoder) decodeItems(b []byte) error {
	if d.cost == nil {
		d.cost = events.Amounts{}
	}
	x, cost := &d.effect, d.cost
	clear(cost)
	for len(b) > 0 {
		name, rest, err := cutName(b[1:])
		if err != nil {
			return err
		}
		switch b[0] {
		case summaryCost:
			n, size := binary.Uvarint(rest)
			if size <= 0 {
				return errMalformedName
			}
			cost[events.Unit(name)], rest = int64(n), rest[size:]
		case summaryApprover:
			x.Permit = &wire.Permit{Approvals: new(append(x.ApprovedBy(), events.Actor(name)))}
		case summaryReference:
			x.Corrections = append(x.Corrections, wire.Correction{Evidence: events.Evidence{Reference: name}})
		default:
			return errMalformedName
		}
		b = rest
	}
	if x.State == wire.StateSettled {
		x.Cost, x.Charged = cost, cost
	} else {
		x.MaxCost = cost
	}
	return nil
}

// isExcludedBySummary reports whether an effect's summary is enough to prove that the effect does
// not match the filter. The `value` argument is the encoded summary. If it is empty, the summary is
// read from the store.
func (f *filter) isExcludedBySummary(rows pebble.Reader, id events.EffectID, value []byte) (_ bool, err error) {
	if len(value) == 0 {
		value, err = getOptional(rows, append(creationIndexPrefix(f.caller.Tenant), id...))
		if len(value) == 0 {
			return false, err
		}
	}
	is, err := f.summaries.decode(f.caller.Tenant, value)
	if err != nil {
		return false, err
	}
	is.EffectID = id
	if f.needsRecord(is) {
		return !f.matches(is), nil
	}
	return !f.selects(is), nil
}

// needsRecord reports whether the filter searches the directory and the arguments of a guarded call,
// which its summary lacks.
func (f *filter) needsRecord(summary *wire.Effect) bool {
	isGuarded := summary.Operation == wire.GuardOperation || summary.Operation == wire.GuardAllowedOperation
	return isGuarded && f.search.String() != ""
}

// selects reports whether x passes all conditions. The caller's access still has to be checked.
func (f *filter) selects(x *wire.Effect) bool {
	switch {
	case !f.matches(x), !f.unindexed.Matches(x):
		return false
	case f.ownOnly && x.Principal != f.caller.Principal:
		return false
	case f.request.HasFieldFilter() && !f.fields.hasRequired(x.EffectID):
		return false
	}
	return f.search.Matches(x) || f.fields.hasSearched(x.EffectID)
}
