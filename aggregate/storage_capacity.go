package aggregate

import (
	"maps"
	"math"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file keeps the live state within its byte limit (invariant A9): it reserves space for future
// events, and trims results to fit. It also weighs the records in memory.

// These constants define how many bytes the live state reserves for each of an effect's future
// events, assuming that every event has its maximum size (invariant A9).
const (
	// a refusal before admission, with its reason
	refusedEventBytes = 4 << 10
	claimBytes        = 2 << 10 // a claim
	// an Unknown event, or the event that ends an attempt
	unknownEventBytes = 1<<10 + maxInconclusiveEvidenceBytes
	// a settlement, or the completion of an accepted job
	settledEventBytes = 2<<10 + maxConclusiveEvidenceBytes
	// the cost in one measured unit
	costBytesPerUnit = 300
	// maximum encoded size of inconclusive evidence
	maxInconclusiveEvidenceBytes = 3 << 10
	// maximum encoded size of conclusive evidence
	maxConclusiveEvidenceBytes = MaxEvidence + (2 << 10)
)

// reservedSpace returns the number of bytes that the effect's future events may need.
func (e *Effect) reservedSpace() int64 {
	if e == nil {
		return 0
	}
	c := &e.Prepared.Context
	// doubled, because escaping a quote takes two bytes
	ids := 2 * int64(len(c.RunID)+len(c.CausalID)+len(e.TaskID()))
	settled := settledEventBytes + ids + costBytesPerUnit*int64(len(e.Prepared.Binding.MaxCost)) + e.resultSpace()
	running := int64(0)
	if e.Running() != nil {
		running = unknownEventBytes + ids
	}
	switch e.State {
	case wire.StatePrepared, wire.StatePermitted:
		return refusedEventBytes + ids + e.AboutBytes
	case wire.StateAdmitted:
		return claimBytes + 2*ids + unknownEventBytes + ids + settled
	case wire.StateDispatched:
		return unknownEventBytes + ids + settled
	case wire.StateUnknown:
		return running + settled
	case wire.StateSettled:
		if running > 0 {
			return running + settled
		}
	}
	return 0
}

// resultSpace returns the number of bytes that a result can add to the effect's outcome, and [events.About] to
// its `unknown` and `settled` events.
func (e *Effect) resultSpace() int64 {
	const memberBytes = 32
	switch {
	case !e.ExpectsResult:
		return 2 * e.AboutBytes
	case e.Prepared.PayloadRef != "":
		return 2*e.AboutBytes + events.MaxSealedResult + memberBytes
	}
	return 2*e.AboutBytes + events.MaxResult + memberBytes
}

// aboutSpace returns the number of bytes that [events.About] adds to an event about a new effect.
func (s *State) aboutSpace(e *Effect) int64 {
	if s.Format() < formatWithAbout {
		return 0
	}
	return int64(len(`"about":,`) + encodedSize(e.about()))
}

// Held returns the number of bytes that count against the live-bytes limit: the size of the records
// plus the space reserved for unfinished effects.
func (s *State) Held() int64 {
	return s.head.LiveBytes + s.reservedSpace
}

// maxHeldBytes returns the value that [State.Held] must not exceed after command c increases it.
// Commands that add new work must leave 1/16 of the capacity free. That space is kept for attempts,
// acknowledgements and contradictions, because the number of those events is unpredictable.
func (s *State) maxHeldBytes(c Command) int64 {
	limit := s.head.Limits.LiveBytes
	if limit <= 0 {
		return math.MaxInt64
	}
	switch c.(type) {
	case Prepare, Admit, Approve, RetryByOperator:
		return limit - limit/16
	case Sweep, Orphaned, ReadBarrier, Collect, LoseTrack: // these commands only end existing work
		return math.MaxInt64
	case Report, FinishCall, EndAttempt, ReportWebhook:
		// a service's response is never dropped (specification section 5)
		return math.MaxInt64
	default:
		return limit
	}
}

// isNearCapacity reports whether one more command could reach the live-bytes limit.
func (s *State) isNearCapacity() bool {
	record := s.head.Limits.RecordBytes
	if record <= 0 {
		record = math.MaxInt64 / 8
	}
	most := s.maxHeldBytes(Prepare{})
	return most != math.MaxInt64 && s.Held() > most-4*record-4*(maxConclusiveEvidenceBytes+events.MaxSealedResult)
}

// decideWithinCapacity decides a command. If the result would exceed the capacity, it rolls back
// the state and refuses the command.
func (s *State) decideWithinCapacity(c Command, in Input) Decision {
	before := s.fork()
	d := s.decide(c, in)
	if held := s.Held(); held <= before.Held() || held <= s.maxHeldBytes(c) {
		return d
	}
	*s = before
	return s.Decide(RefuseForRoom{Of: c, Why: liveBytesError()}, in)
}

func liveBytesError() *wire.Error {
	return wire.NewError(wire.CapacityExhausted, "the ledger has reached its size limit for live effects; this limit also "+
		"counts the space reserved for settling open effects")
}

// admissionSpace returns the number of bytes that admitting an effect will reserve.
func (s *State) admissionSpace(e *Effect) int64 {
	expectsResult := s.contract(&e.Prepared.Binding).Contract.HasResult()
	return (&Effect{State: wire.StateAdmitted, Prepared: e.Prepared, ExpectsResult: expectsResult, AboutBytes: s.aboutSpace(e)}).reservedSpace()
}

// fork replaces s with a branch of itself and returns the original state, so that the caller can
// roll back.
func (s *State) fork() State {
	before, next := *s, s.Branch()
	next.touched, next.readErr = maps.Clone(s.touched), s.readErr
	*s = *next
	return before
}

// sanitizeResult returns a copy of r that is safe to write to the log. It omits the parts of r that
// are too large or are not allowed to be recorded for this effect.
func (s *State) sanitizeResult(e *Effect, r Result) Result {
	result, sealed := r.Evidence.Result, r.Evidence.ResultSealed
	// these two fields are checked against their own size limits below
	r.Evidence.Result, r.Evidence.ResultSealed = nil, ""
	if e.hasUnnamedRule(r) {
		r.Evidence.Rule = customRule
	}
	r = r.truncateEvidence()
	r = r.trimToSize(maxConclusiveEvidenceBytes)
	switch {
	case !e.ExpectsResult:
	case e.Prepared.PayloadRef == "" && len(result) <= events.MaxResult && isEmbeddable(result):
		r.Evidence.Result = result
	case e.Prepared.PayloadRef != "" && encodedSize(&sealed) <= events.MaxSealedResult+len(`""`):
		r.Evidence.ResultSealed = sealed
	}
	return r
}

// trimInconclusive trims an inconclusive result so that it fits in the event that records it.
func trimInconclusive(r Result) Result {
	r.ProviderRef = ""
	return r.trimToSize(maxInconclusiveEvidenceBytes)
}

// trimPolicyErrors drops policy errors from the end of a refusal until the event fits in
// refusedEventBytes.
func trimPolicyErrors(d events.Refused) events.Refused {
	// envelopeBytes is the size of the rest of the event. It excludes the IDs, because space for
	// them is reserved separately.
	const envelopeBytes = 1 << 10
	for d.Errors != nil && encodedSize(&d) > refusedEventBytes-envelopeBytes {
		kept := (*d.Errors)[:len(*d.Errors)-1]
		d.Errors = &kept
		if len(kept) == 0 {
			d.Errors = nil
		}
	}
	return d
}

// encodedSize returns the encoded size of a value in the log.
func encodedSize(v any) (size int) {
	events.UseCanonical(v, func(b []byte) { size = len(b) })
	return size
}

// trimToSize returns a copy of r whose evidence and provider reference encode to at most limit
// bytes, dropping parts of them as necessary. The outcome is always preserved.
func (r Result) trimToSize(limit int) Result {
	e := &r.Evidence
	for _, shorten := range []func(){
		func() { e.Result, e.ResultSealed = nil, "" },
		func() { e.Named = events.CanonicalOf("too large to keep") },
		func() { e.Detail = "" },
		func() { e.Reference, e.Rule = "", "" },
		func() { r.ProviderRef = "" },
	} {
		if encodedSize(e)+encodedSize(&r.ProviderRef) <= limit {
			break
		}
		shorten()
	}
	return r
}

// The limits on the records in memory are counts. A large record counts as several, so that those
// limits also bound the bytes.
const (
	ordinaryRecordBytes = 7 << 10 // enough for an effect with a small payload
	bytesPerExtraWeight = 1 << 10
)

// extraWeight returns how many further records a record of the given size counts as.
func extraWeight(size int64) int { return int(max(0, size-ordinaryRecordBytes) / bytesPerExtraWeight) }

// ExtraWeight returns how many further records the effect counts as in a limit such as [Resident].
// It is zero below 8 KiB, and for a nil effect.
func (e *Effect) ExtraWeight() int {
	if e == nil {
		return 0
	}
	return extraWeight(e.Size)
}

// setEffect puts a record into memory. It updates no index.
func (s *State) setEffect(e *Effect) {
	old, _ := s.effects.Set(string(e.ID), e)
	s.extraWeight += e.ExtraWeight() - old.ExtraWeight()
}

// deleteEffect removes a record from memory. It updates no index.
func (s *State) deleteEffect(id events.EffectID) {
	old, _ := s.effects.Delete(string(id))
	s.extraWeight -= old.ExtraWeight()
}

// residentWeight returns the number of evictable records in memory, plus their extra weight.
func (s *State) residentWeight() int { return s.countResidentRecords() + s.extraWeight }

// backlogWeight returns the number of waiting effects, plus the extra weight of those in memory.
func (s *State) backlogWeight() int {
	weight := s.grouped
	if s.extraWeight == 0 {
		return weight
	}
	s.members.Scan(func(_ string, id events.EffectID) bool {
		e, _ := s.effects.Get(string(id))
		weight += e.ExtraWeight()
		return true
	})
	return weight
}
