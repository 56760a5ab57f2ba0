package aggregate

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/oklog/ulid/v2"
)

// Input contains the external values that a decision depends on.
type Input struct {
	At events.Instant // ledger time
	// ID is the base value from which new IDs are generated. The k-th ID that the decision
	// generates is ID + k.
	ID ulid.ULID
	// Seq and Index are the log position of the decision's first event.
	Seq   uint64
	Index int
	// Buffer, if not nil, receives the encoded events, and [Decision.Encoded] points into it.
	// Otherwise each event is allocated separately.
	Buffer *[]byte
	// IsFull is set if the log or the disk has no room for new work, so the ledger makes no retry.
	IsFull bool
}

// Decision is the result of a command. It can have both Events and a Refusal, because refusing a
// request sometimes also ends an effect.
type Decision struct {
	Events  []events.Event
	Encoded [][]byte // canonical form of each event
	Refusal *wire.Error
	// These IDs identify the object that the reply should describe. Callers look the object up in
	// the state after the events have been applied.
	EffectID  events.EffectID
	AttemptID events.AttemptID
	TaskID    events.TaskID
	RunID     events.RunID
	// Collected is set if the request concerns an effect that has been garbage-collected. It
	// contains the record that was retained for that effect.
	Collected *Causal
	// Repeat reports that the request repeated an earlier one and created nothing new.
	Repeat bool
	// Frozen reports that the request repeats an earlier one, but with a context that differs from
	// the one that was sealed when the effect was prepared. Such a request does not move the effect
	// forward, so the caller should not wait for a result.
	Frozen bool
	// AdmitError is set if Frozen keeps the request from admitting a permitted effect. It belongs in
	// the reply, and is not recorded.
	AdmitError *wire.AdmitError

	// Seal, Preview, Credential and AwaitsResult each ask the caller to submit the command again. A
	// decision can do no I/O and cannot wait, so the caller does that in between.

	// Seal reports that the command cannot be decided yet because its payload is protected. The
	// caller must perform the next step of [Prepare.Sealing] and then resubmit the command.
	Seal bool
	// SealAs is the digest under which the payload must be stored. It is set only for a retry,
	// because a retry shares the sealed payload of the previous attempt.
	SealAs events.Digest
	// References contains the values from referenced effects that are needed to evaluate the
	// expressions of the contract in [Decision.Preview].
	References events.References
	// Preview, if set, means that the command cannot be decided yet. The caller must fetch this
	// contract's preview, store it in [Prepare.Reading] and resubmit the command.
	Preview *operation.Contract
	// Credential, if set, means that the command cannot be decided yet. The caller must compute the
	// [Credential] for this contract and resubmit the command.
	Credential *operation.Contract
	// AwaitsResult is the attempt in flight that the command, a correction, has stopped. The caller should
	// submit the command again when that attempt has a result, or another correction has stopped it.
	AwaitsResult events.EffectID

	// VersionKept is as in [wire.Effect].
	VersionKept string
	// Claimed reports that this command won the claim.
	Claimed bool
	// Next is the effect at which a recheck resumes. It is empty when the recheck is complete.
	Next events.EffectID
	// ID is the last ID that the decision used.
	ID ulid.ULID
}

// Decide evaluates a command and applies the resulting events to the state, so that the next
// command sees them. The result depends only on the state, the command and the input. If there are
// no events, the state is unchanged.
func (s *State) Decide(c Command, in Input) Decision {
	if s.isNearCapacity() {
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

// A draft is a decision in progress.
type draft struct {
	s  *State
	in Input
	d  Decision

	verdict *verdict // the policy verdict for the effect being prepared, if any
	// displaced is the open attempt that a replacement or a reissue has ended, as it was before that.
	displaced *Effect
}

// nextID returns the next unused ID.
func (t *draft) nextID() string {
	for i := len(t.d.ID) - 1; i >= 6; i-- { // the 80 bits after the timestamp
		t.d.ID[i]++
		if t.d.ID[i] != 0 {
			break
		}
	}
	return t.d.ID.String()
}

// An eventEnvelope contains the envelope fields that all events share, such as the tenant and the
// actor.
type eventEnvelope struct {
	tenant    events.Tenant
	actor     events.Actor
	effect    *Effect
	collected *Causal // set instead of effect if the effect has been collected
	operation events.OperationName
	task      events.TaskID
	run       events.RunID
}

// emit appends an event to the decision and applies it to the state.
func (t *draft) emit(about eventEnvelope, data events.Data) {
	t.push(t.encodeEvent(about, data))
}

// An encodedEvent is an event and its canonical encoding. It has not been added to the decision
// yet.
type encodedEvent struct {
	event   events.Event
	encoded []byte
}

// encodeEvent encodes an event, so that its size can be checked before it is emitted.
func (t *draft) encodeEvent(about eventEnvelope, data events.Data) encodedEvent {
	ev := t.newEvent(about, data)
	ev.ID = events.EventID(t.nextID())
	if t.in.Buffer == nil {
		return encodedEvent{ev, events.CanonicalOf(&ev)}
	}
	begin := len(*t.in.Buffer)
	*t.in.Buffer = events.AppendCanonical(*t.in.Buffer, &ev)
	return encodedEvent{ev, slices.Clip((*t.in.Buffer)[begin:])}
}

// newEvent builds an event without assigning it an ID.
func (t *draft) newEvent(about eventEnvelope, data events.Data) events.Event {
	ev := events.Event{V: events.Format, Type: data.Type(), Time: t.in.At, Tenant: about.tenant, Actor: about.actor, Operation: about.operation, TaskID: about.task, RunID: about.run, Data: data}
	if e := about.effect; e != nil {
		ev.Tenant, ev.EffectID, ev.Operation, ev.TaskID = e.Tenant, e.ID, e.Operation(), e.TaskID()
		ev.RunID, ev.CausalID, ev.IntentSHA256 = e.Prepared.Context.RunID, e.Prepared.Context.CausalID, e.IntentSHA256()
	}
	if c := about.collected; c != nil {
		ev.Tenant, ev.EffectID, ev.RunID, ev.CausalID = c.Tenant, c.EffectID, c.RunID, c.CausalID
	}
	if a, ok := data.(events.Admitted); ok {
		ev.IntentSHA256 = events.DigestOf(a.Intent) // a pointer would allocate `a` for every event
	}
	return ev
}

// maxEventSize returns an upper bound on the encoded size of an event, including its envelope.
func (t *draft) maxEventSize(about eventEnvelope, data events.Data) int64 {
	ev := t.newEvent(about, data)
	ev.ID, ev.Time = "00000000000000000000000000", 1<<62+1
	return int64(encodedSize(&ev))
}

// exceedsRecordLimit reports whether size is above the ledger's record limit.
func (t *draft) exceedsRecordLimit(size int64) bool {
	limit := t.s.head.Limits.RecordBytes
	return limit > 0 && size > limit
}

// recordTooLarge returns the refusal for something that exceeds the ledger's record limit.
func (t *draft) recordTooLarge(field, what string) *wire.Error {
	return wire.FieldError(wire.RecordTooLarge, field, what+" exceeds the ledger's record size limit of "+
		strconv.FormatInt(t.s.head.Limits.RecordBytes, 10)+" bytes")
}

// push appends an encoded event to the decision and applies it to the state.
func (t *draft) push(c encodedEvent) {
	pos := events.Position{Seq: t.in.Seq, Index: t.in.Index + len(t.d.Events)}
	t.d.Events = append(t.d.Events, c.event)
	t.d.Encoded = append(t.d.Encoded, c.encoded)
	t.s.evolve(&c.event, pos, t.in.At, len(c.encoded))
}

// savepoint returns a function that takes back every event that is emitted from now on.
func (t *draft) savepoint() (rollBack func()) {
	state, emitted, encoded := t.s.fork(), t.d.Events, t.d.Encoded
	return func() { *t.s, t.d.Events, t.d.Encoded = state, emitted, encoded }
}

// emitEffectEvent emits an event for an effect and returns the effect's new record.
func (t *draft) emitEffectEvent(e *Effect, actor events.Actor, data events.Data) *Effect {
	t.emit(eventEnvelope{actor: actor, effect: e}, data)
	return cmp.Or(t.s.Effect(e.ID), e) // if it cannot be read, the decision is discarded
}

// requireUser returns the caller's entry in the user list. It returns an error if the caller is
// unknown, has expired or has none of the given roles.
func (t *draft) requireUser(c Caller, roles ...events.Role) (events.User, *wire.Error) {
	u, ok := t.s.User(c.Actor())
	if !ok {
		return u, wire.NotInTable()
	}
	if u.Expired(t.in.At) {
		return u, wire.UserExpired(t.s.head.Clock.WallTime(u.ExpiresAt))
	}
	for _, r := range roles {
		if u.Role == r {
			return u, nil
		}
	}
	return u, wire.NewError(wire.Forbidden, "the "+string(u.Role)+" role is not allowed to make this request")
}

// findOwnEffect returns the effect with the given ID if it belongs to the caller. An effect that
// belongs to anyone else is reported as nonexistent.
func (t *draft) findOwnEffect(c Caller, id events.EffectID) (*Effect, *wire.Error) {
	e := t.s.Effect(id)
	if e == nil || e.Tenant != c.Tenant || e.Principal != c.Principal || !t.s.Owned(e) {
		return nil, wire.NoSuchEffect()
	}
	t.d.EffectID = e.ID
	return e, nil
}

// findTenantEffect returns the effect with the given ID if it belongs to the caller's tenant.
func (t *draft) findTenantEffect(c Caller, id events.EffectID) (*Effect, *wire.Error) {
	e := t.s.Effect(id)
	if e == nil || e.Tenant != c.Tenant {
		return nil, wire.NoSuchEffect()
	}
	t.d.EffectID = e.ID
	return e, nil
}

// MaxReason is the maximum length in bytes of a user-supplied reason.
const MaxReason = 1024

func checkReason(reason string) *wire.Error {
	if len(reason) > MaxReason {
		return wire.FieldError(wire.InvalidRequest, "reason", "must not be longer than 1024 bytes")
	}
	return nil
}

// RefusalError returns the error for an effect that was refused for the given reason.
func RefusalError(r events.Reason) *wire.Error { return wire.RefusalError(r) }

// DigestNonce returns the digest that the log stores in place of a claim's nonce.
func DigestNonce(nonce string) events.Digest {
	return events.DigestBytes([]byte(nonce))
}

// requireFormat returns an error for the named request field if the log's format is older than the
// given one.
func (t *draft) requireFormat(format int, field string) *wire.Error {
	if t.s.Format() >= format {
		return nil
	}
	return wire.FieldError(wire.Unsupported, field, "this feature requires log format "+strconv.Itoa(format)+"; run effectd ledger upgrade")
}
