package aggregate

import (
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/oklog/ulid/v2"
)

// Input is what decide needs from the world.
type Input struct {
	At events.Instant // ledger time
	// ID is where fresh ids start: the k-th id of the decision is ID + k.
	ID ulid.ULID
	// Seq and Index are where the first event of the decision will stand.
	Seq   uint64
	Index int
	// Buffer, if there is one, is what [Decision.Encoded] is appended to and points into. Else
	// each event gets memory of its own.
	Buffer *[]byte
}

// Decision is what a command leads to. Events and Refusal may both be there: a
// request can end an effect and be refused.
type Decision struct {
	Events  []events.Event
	Encoded [][]byte // canonical form of each event
	Refusal *wire.Error
	// What the reply is about; the state after the events holds it.
	EffectID  events.EffectID
	AttemptID events.AttemptID
	TaskID    events.TaskID
	RunID     events.RunID
	// Collected is what is left of the effect that a repeated request names, if it
	// has left the live state.
	Collected *Causal
	// Repeat: the request created nothing.
	Repeat bool
	// Frozen: a repeat whose context differs from the sealed one; it advances
	// nothing, so there is nothing to wait for.
	Frozen bool
	// Seal: the payload is protected, and [Prepare.Sealing] lacks what the rules want
	// next. Nothing was decided.
	Seal bool
	// SealAs is the digest under which the payload must be stored. It is set for a retry, which
	// shares the sealed payload of the first attempt.
	SealAs events.Digest
	// References are the values that the expressions of Preview read.
	References events.References
	// Preview: the service is to be asked by this contract first, for
	// [Prepare.Reading]. Nothing was decided.
	Preview *operation.Contract
	// Credential: the permit has to bind the secrets that this contract shows the service,
	// and [Credential] was not given for it. Nothing was decided.
	Credential *operation.Contract
	// Claimed: this command, and no other, is the claim's winner.
	Claimed bool
	// Next is where a bounded recheck goes on; empty when it is complete.
	Next events.EffectID
	// ID is the last id used.
	ID ulid.ULID
}

// Decide decides a command on the state and evolves the state by the events it
// leads to, so that the next command is decided on what this one leaves. With
// equal state, command and input the decision is equal. No event means that the
// state is unchanged.
func (s *State) Decide(c Command, in Input) Decision {
	if s.mayFill() {
		return s.decideWithinCapacity(c, in)
	}
	return s.decide(c, in)
}

func (s *State) decide(c Command, in Input) Decision {
	t := &draft{s: s, in: in}
	t.d.ID = in.ID
	t.d.Refusal = c.decide(t)
	return t.d
}

// draft is one decision being made.
type draft struct {
	s  *State
	in Input
	d  Decision

	verdict *verdict // about the effect that this decision prepares, if any
}

// id draws the next fresh id.
func (t *draft) id() string {
	for i := len(t.d.ID) - 1; i >= 6; i-- { // the 80 bits behind the time
		t.d.ID[i]++
		if t.d.ID[i] != 0 {
			break
		}
	}
	return t.d.ID.String()
}

// subject is what the common fields of an event are about.
type subject struct {
	tenant    events.Tenant
	actor     events.Actor
	effect    *Effect
	operation events.OperationName
	task      events.TaskID
	run       events.RunID
}

// emit appends an event and evolves the state by it.
func (t *draft) emit(about subject, data events.Data) {
	t.push(t.compose(about, data))
}

// composed is an event with its canonical form, not yet part of the decision.
type composed struct {
	event   events.Event
	encoded []byte
}

// compose encodes an event, so that its size can be judged before it comes to be.
func (t *draft) compose(about subject, data events.Data) composed {
	ev := t.event(about, data)
	ev.ID = events.EventID(t.id())
	if t.in.Buffer == nil {
		return composed{ev, events.CanonicalOf(&ev)}
	}
	begin := len(*t.in.Buffer)
	*t.in.Buffer = events.AppendCanonical(*t.in.Buffer, &ev)
	return composed{ev, slices.Clip((*t.in.Buffer)[begin:])}
}

// event is what emit appends, without its id.
func (t *draft) event(about subject, data events.Data) events.Event {
	ev := events.Event{V: events.Format, Type: data.Type(), Time: t.in.At, Tenant: about.tenant, Actor: about.actor, Operation: about.operation, TaskID: about.task, RunID: about.run, Data: data}
	if e := about.effect; e != nil {
		ev.Tenant, ev.EffectID, ev.Operation, ev.TaskID = e.Tenant, e.ID, e.Operation(), e.TaskID()
		ev.RunID, ev.CausalID, ev.IntentSHA256 = e.Prepared.Context.RunID, e.Prepared.Context.CausalID, e.IntentSHA256()
	}
	if a, ok := data.(events.Admitted); ok {
		ev.IntentSHA256 = events.DigestOf(&a.Intent)
	}
	return ev
}

// size is how large the record of an event would be at most, with its envelope.
func (t *draft) size(about subject, data events.Data) int64 {
	ev := t.event(about, data)
	ev.ID, ev.Time = "00000000000000000000000000", 1<<62+1
	return int64(sizeOf(&ev))
}

// exceeds reports whether a record of this size is over the limit of the ledger.
func (t *draft) exceeds(size int64) bool {
	limit := t.s.head.Limits.RecordBytes
	return limit > 0 && size > limit
}

// push makes an event part of the decision and evolves the state by it.
func (t *draft) push(c composed) {
	pos := events.Position{Seq: t.in.Seq, Index: t.in.Index + len(t.d.Events)}
	t.d.Events = append(t.d.Events, c.event)
	t.d.Encoded = append(t.d.Encoded, c.encoded)
	t.s.evolve(&c.event, pos, t.in.At, len(c.encoded))
}

// about emits an event about an effect and returns its new record.
func (t *draft) about(e *Effect, actor events.Actor, data events.Data) *Effect {
	t.emit(subject{actor: actor, effect: e}, data)
	return t.s.Effect(e.ID)
}

// user is the caller's row in the logged table, if it has one of the roles.
func (t *draft) user(c Caller, roles ...events.Role) (events.User, *wire.Error) {
	u, ok := t.s.User(c.Actor())
	if !ok {
		return u, wire.NotInTable()
	}
	if u.Expired(t.in.At) {
		return u, wire.UserExpired(u.ExpiresAt)
	}
	for _, r := range roles {
		if u.Role == r {
			return u, nil
		}
	}
	return u, wire.NewError(wire.Forbidden, "the role "+string(u.Role)+" may not do this")
}

// own is the caller's own effect; somebody else's does not exist for the caller.
func (t *draft) own(c Caller, id events.EffectID) (*Effect, *wire.Error) {
	e := t.s.Effect(id)
	if e == nil || e.Tenant != c.Tenant || e.Principal != c.Principal || !t.s.Owned(e) {
		return nil, wire.NoSuchEffect()
	}
	t.d.EffectID = e.ID
	return e, nil
}

// inTenant is any effect of the caller's tenant.
func (t *draft) inTenant(c Caller, id events.EffectID) (*Effect, *wire.Error) {
	e := t.s.Effect(id)
	if e == nil || e.Tenant != c.Tenant {
		return nil, wire.NoSuchEffect()
	}
	t.d.EffectID = e.ID
	return e, nil
}

// MaxReason bounds the reason that a principal gives, in bytes.
const MaxReason = 1024

func checkReason(reason string) *wire.Error {
	if len(reason) > MaxReason {
		return wire.FieldError(wire.InvalidRequest, "reason", "it is longer than 1024 bytes")
	}
	return nil
}

// RefusalError is the error that answers for an effect that ended in refused.
func RefusalError(r events.Reason) *wire.Error { return wire.RefusalError(r) }

// DigestNonce is what the log holds of a claim's nonce.
func DigestNonce(nonce string) events.Digest {
	return events.DigestBytes([]byte(nonce))
}
