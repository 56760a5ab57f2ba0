package aggregate

import (
	"maps"
	"math"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// What the live state keeps free for the longest events that must still come of an effect
// (A9). A log of format 1 keeps nothing.
const (
	endBytes     = 4 << 10                 // that an effect ended before its admission, and why
	claimBytes   = 2 << 10                 // its claim
	doubtBytes   = 1<<10 + doubtProof      // that nothing is proven yet; or the end of an attempt
	settledBytes = 2<<10 + settledProof    // its outcome, or what became of an accepted job
	costBytes    = 200                     // of each unit that an outcome measures
	doubtProof   = 3 << 10                 // of evidence that settles nothing, encoded
	settledProof = MaxEvidence + (2 << 10) // of what settles, encoded
)

// later is the room that an effect needs for what must still be recorded of it.
func (e *Effect) later() int64 {
	if e == nil {
		return 0
	}
	c := &e.Prepared.Context
	ids := 2 * int64(len(c.RunID)+len(c.CausalID)+len(e.TaskID())) // quotes are escaped
	settled := settledBytes + ids + costBytes*int64(len(e.Prepared.Binding.MaxCost)) + e.resultSpace()
	running := int64(0)
	if e.Running() != nil {
		running = doubtBytes + ids
	}
	switch e.State {
	case wire.StatePrepared, wire.StatePermitted:
		return endBytes + ids
	case wire.StateAdmitted:
		return claimBytes + 2*ids + doubtBytes + ids + settled
	case wire.StateDispatched:
		return doubtBytes + ids + settled
	case wire.StateUnknown:
		return running + settled
	case wire.StateSettled:
		if running > 0 {
			return running + settled
		}
	}
	return 0
}

// resultSpace returns the number of bytes that a result can add to the effect's outcome.
func (e *Effect) resultSpace() int64 {
	const memberBytes = 32
	switch {
	case !e.ExpectsResult:
		return 0
	case e.Prepared.PayloadRef != "":
		return events.MaxSealedResult + memberBytes
	}
	return events.MaxResult + memberBytes
}

// Held is what counts against the limit of live bytes: the records, and the room that is
// kept for those that are not over.
func (s *State) Held() int64 {
	if s.Format() < 2 {
		return s.head.LiveBytes
	}
	return s.head.LiveBytes + s.kept
}

// mostHeld is what a command may leave of live bytes, if it adds any. New work leaves a
// sixteenth to attempts, acknowledgements and contradictions, of which there is no telling
// how many come.
func (s *State) mostHeld(c Command) int64 {
	limit := s.head.Limits.LiveBytes
	if limit <= 0 || s.Format() < 2 {
		return math.MaxInt64
	}
	switch c.(type) {
	case Prepare, Admit, Approve:
		return limit - limit/16
	case Sweep, Orphaned, ReadBarrier, Collect, LoseTrack: // they only end something
		return math.MaxInt64
	case Report, EndAttempt: // what a service answered is never dropped (SPEC 5)
		return math.MaxInt64
	default:
		return limit
	}
}

// mayFill reports whether one more command could reach the limit.
func (s *State) mayFill() bool {
	record := s.head.Limits.RecordBytes
	if record <= 0 {
		record = math.MaxInt64 / 8
	}
	most := s.mostHeld(Prepare{})
	return most != math.MaxInt64 && s.Held() > most-4*record-4*(settledProof+events.MaxSealedResult)
}

// decideWithinCapacity decides a command, and refuses it if it would leave more than there is room
// for: then nothing of it stays.
func (s *State) decideWithinCapacity(c Command, in Input) Decision {
	before := s.fork()
	d := s.decide(c, in)
	if held := s.Held(); held <= before.Held() || held <= s.mostHeld(c) {
		return d
	}
	*s = before
	return s.Decide(RefuseForRoom{Of: c, Why: noLiveRoom()}, in)
}

func noLiveRoom() *wire.Error {
	return wire.NewError(wire.CapacityExhausted, "the ledger holds its maximum of live effect bytes, with what it keeps free to settle the effects that are not over")
}

// admissionRoom is what the admission of an effect will keep.
func (s *State) admissionRoom(e *Effect) int64 {
	if s.Format() < 2 {
		return 0
	}
	expectsResult := s.contract(&e.Prepared.Binding).Contract.HasResult()
	return (&Effect{State: wire.StateAdmitted, Prepared: e.Prepared, ExpectsResult: expectsResult}).later()
}

// fork returns the state as it is, and goes on on a branch.
func (s *State) fork() State {
	before, next := *s, s.Branch()
	next.touched, next.unread = maps.Clone(s.touched), s.unread
	*s = *next
	return before
}

// bounded returns a result about e without the parts that the log must not or cannot store.
func (s *State) bounded(e *Effect, r Result) Result {
	result, sealed := r.Evidence.Result, r.Evidence.ResultSealed
	r.Evidence.Result, r.Evidence.ResultSealed = nil, "" // they have their own limits
	if r = r.bounded(); s.Format() >= 2 {
		r = r.within(settledProof)
	}
	switch {
	case !e.ExpectsResult:
	case e.Prepared.PayloadRef == "" && len(result) <= events.MaxResult && isEmbeddable(result):
		r.Evidence.Result = result
	case e.Prepared.PayloadRef != "" && sizeOf(&sealed) <= events.MaxSealedResult+len(`""`):
		r.Evidence.ResultSealed = sealed
	}
	return r
}

// passing is a result as it is kept of what settles nothing by itself.
func (s *State) passing(r Result) Result {
	if s.Format() < 2 {
		return r
	}
	r.ProviderRef = ""
	return r.within(doubtProof)
}

// sizeOf is how many bytes a value takes in the log.
func sizeOf(v any) (size int) {
	events.UseCanonical(v, func(b []byte) { size = len(b) })
	return size
}

// within is a result whose evidence and reference are not longer than so many bytes,
// encoded. What they prove stays.
func (r Result) within(most int) Result {
	e := &r.Evidence
	for _, shorten := range []func(){
		func() { e.Result, e.ResultSealed = nil, "" },
		func() { e.Named = events.CanonicalOf("too large to keep") },
		func() { e.Detail = "" },
		func() { e.Reference, e.Rule = "", "" },
		func() { r.ProviderRef = "" },
	} {
		if sizeOf(e)+sizeOf(&r.ProviderRef) <= most {
			break
		}
		shorten()
	}
	return r
}
