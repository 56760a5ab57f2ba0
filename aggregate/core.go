package aggregate

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Commands, events and the state
//
// The leader, its standbys and every later replay must derive the same state from the log. So a
// command never changes a record itself. [State.Decide] runs it on a draft, which emits events, and
// [State.evolve] folds each event into the state, exactly as it does for [State.Apply].
//
// For example, [CloseTask] checks the caller and emits one TaskClosed event. The fold marks the
// task as closed. A replay repeats only the fold, and does not check the caller again.
//
// An entry is the events that the log stores together. Ledger time is the time of a decision, and
// can be ahead of the wall clock. Folding a log in parts gives the same state as folding it at once
// (A8). After a confirmation of the clock, an earlier send is not resubmitted (A23), and an earlier
// admission is checked against its limits again (A24).
//
// This file has the draft and most command types, whose decide methods are in their chapters.
// core_apply.go has the fold, core_state.go and core_effect.go the records, core_clock.go the
// clock, core_formats.go the first log format of each rule, and core_check.go the state's
// self-checks. See specification sections 3, 4.
//
// Replay: Apply reaches all of core_apply.go, the lookups of records, and most methods of [Effect]
// and [Clock]. The state's digest covers the JSON of its records, so a new field can change it. Of
// the draft, it reaches only the helpers that size an admission in log format 1, and
// [draft.resolveReferences]. aggregate/audit has its own state machine, clock and format numbers,
// which need the same change.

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
	if !s.IsWritable() {
		return s.decideInOldFormat(c, in)
	}
	if s.isNearCapacity() {
		return s.decideWithinCapacity(c, in)
	}
	return s.decide(c, in)
}

// IsWritable reports whether this version writes the log's format. An empty log begins in the newest.
func (s *State) IsWritable() bool {
	return s.head.LedgerID == "" || s.Format() >= events.OldestWrittenLogFormat
}

// decideInOldFormat refuses everything but the upgrade, and the move to a new store that must precede it in
// a recovery. No other rule therefore decides in such a format. The refusal is not final, so a queued
// request stays in its queue.
func (s *State) decideInOldFormat(c Command, in Input) Decision {
	open, _ := c.(OpenLedger)
	if _, isRecovery := c.(RecoverLedger); isRecovery || open.Upgrade {
		return s.decide(c, in)
	}
	return Decision{ID: in.ID, Refusal: wire.NewError(wire.LedgerUnavailable, "the log is in format "+strconv.Itoa(s.Format())+
		", which this version reads but does not write; stop all nodes and start this version, or run effectd ledger "+
		"upgrade with effectd 0.8.0 to 0.10.0")}
}

func (s *State) decide(c Command, in Input) Decision {
	tx := &draft{s: s, in: in}
	tx.d.ID = in.ID
	tx.d.Refusal = c.decide(tx)
	if tx.mayRepeat && !tx.hasAdvanced {
		tx.d.Repeat = true
	}
	return tx.d
}

// A draft is a decision in progress. Like a transaction, it is named tx, sees its own changes, and can be rolled back.
type draft struct {
	s  *State
	in Input
	d  Decision

	// A command that can tell at once that it is a repeat sets [Decision.Repeat]. Any other sets mayRepeat once it has
	// found its effect, and is a repeat unless it then admits the effect, or records a refused admission, a result
	// or a stop. Each of those sets hasAdvanced. None of the three is ever unset.
	mayRepeat, hasAdvanced bool

	verdict *verdict // the policy verdict for the effect being prepared, if any
	// displaced is the open attempt that a replacement or a reissue has ended, as it was before that.
	displaced *Effect
}

// nextID returns the next unused ID.
func (tx *draft) nextID() string {
	for i := len(tx.d.ID) - 1; i >= 6; i-- { // the 80 bits after the timestamp
		tx.d.ID[i]++
		if tx.d.ID[i] != 0 {
			break
		}
	}
	return tx.d.ID.String()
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
func (tx *draft) emit(about eventEnvelope, data events.Data) {
	tx.push(tx.encodeEvent(about, data))
}

// An encodedEvent is an event and its canonical encoding. It has not been added to the decision
// yet.
type encodedEvent struct {
	event   events.Event
	encoded []byte
}

// encodeEvent encodes an event, so that its size can be checked before it is emitted.
func (tx *draft) encodeEvent(about eventEnvelope, data events.Data) encodedEvent {
	ev := tx.newEvent(about, data)
	ev.ID = events.EventID(tx.nextID())
	if tx.in.Buffer == nil {
		return encodedEvent{ev, events.CanonicalOf(&ev)}
	}
	begin := len(*tx.in.Buffer)
	*tx.in.Buffer = events.AppendCanonical(*tx.in.Buffer, &ev)
	return encodedEvent{ev, slices.Clip((*tx.in.Buffer)[begin:])}
}

// newEvent builds an event without assigning it an ID.
func (tx *draft) newEvent(about eventEnvelope, data events.Data) events.Event {
	ev := events.Event{V: events.Format, Type: data.Type(), Time: tx.in.At, Tenant: about.tenant, Actor: about.actor, Operation: about.operation, TaskID: about.task, RunID: about.run, Data: data}
	if e := about.effect; e != nil {
		ev.Tenant, ev.EffectID, ev.Operation, ev.TaskID = e.Tenant, e.ID, e.Operation(), e.TaskID()
		ev.RunID, ev.CausalID, ev.IntentSHA256 = e.Prepared.Context.RunID, e.Prepared.Context.CausalID, e.IntentSHA256()
		if tx.s.Format() >= formatWithAbout {
			ev.Data = withAbout(data, e)
		}
	}
	if c := about.collected; c != nil {
		ev.Tenant, ev.EffectID, ev.RunID, ev.CausalID = c.Tenant, c.EffectID, c.RunID, c.CausalID
	}
	if a, ok := data.(events.Admitted); ok {
		ev.IntentSHA256 = events.DigestOf(a.Intent) // a pointer would allocate `a` for every event
	}
	return ev
}

// withAbout adds [events.About] to the data of an event that ends e. The fold drops it again, because the
// record has the same values.
func withAbout(data events.Data, e *Effect) events.Data {
	switch d := data.(type) {
	case events.Settled:
		d.About = e.about()
		return d
	case events.Unknown:
		d.About = e.about()
		return d
	case events.Refused:
		d.About = e.about()
		return d
	case events.Completed:
		d.About = e.about()
		return d
	case events.Returned:
		d.About = e.about()
		return d
	default:
		return data
	}
}

// maxEventSize returns an upper bound on the encoded size of an event, including its envelope.
func (tx *draft) maxEventSize(about eventEnvelope, data events.Data) int64 {
	ev := tx.newEvent(about, data)
	ev.ID, ev.Time = "00000000000000000000000000", 1<<62+1
	return int64(encodedSize(&ev))
}

// exceedsRecordLimit reports whether size is above the ledger's record limit.
func (tx *draft) exceedsRecordLimit(size int64) bool {
	limit := tx.s.head.Limits.RecordBytes
	return limit > 0 && size > limit
}

// recordTooLarge returns the refusal for something that exceeds the ledger's record limit.
func (tx *draft) recordTooLarge(field, what string) *wire.Error {
	return wire.FieldError(wire.RecordTooLarge, field, what+" exceeds the ledger's record size limit of "+
		strconv.FormatInt(tx.s.head.Limits.RecordBytes, 10)+" bytes")
}

// push appends an encoded event to the decision and applies it to the state.
func (tx *draft) push(c encodedEvent) {
	pos := events.Position{Seq: tx.in.Seq, Index: tx.in.Index + len(tx.d.Events)}
	tx.d.Events = append(tx.d.Events, c.event)
	tx.d.Encoded = append(tx.d.Encoded, c.encoded)
	tx.s.evolve(&c.event, pos, tx.in.At, len(c.encoded))
}

// savepoint returns a function that takes back every event that is emitted from now on.
func (tx *draft) savepoint() (rollBack func()) {
	state, emitted, encoded := tx.s.fork(), tx.d.Events, tx.d.Encoded
	return func() { *tx.s, tx.d.Events, tx.d.Encoded = state, emitted, encoded }
}

// emitEffectEvent emits an event for an effect and returns the effect's new record.
func (tx *draft) emitEffectEvent(e *Effect, actor events.Actor, data events.Data) *Effect {
	tx.emit(eventEnvelope{actor: actor, effect: e}, data)
	return cmp.Or(tx.s.Effect(e.ID), e) // if it cannot be read, the decision is discarded
}

// requireUser returns the caller's entry in the user list. It returns an error if the caller is
// unknown, has expired or has none of the given roles.
func (tx *draft) requireUser(c Caller, roles ...events.Role) (events.User, *wire.Error) {
	u, ok := tx.s.User(c.Actor())
	if !ok {
		return u, wire.NotInTable()
	}
	if u.Expired(tx.in.At) {
		return u, wire.UserExpired(tx.s.head.Clock.WallTime(u.ExpiresAt))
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
func (tx *draft) findOwnEffect(c Caller, id events.EffectID) (*Effect, *wire.Error) {
	e := tx.s.Effect(id)
	if e == nil || e.Tenant != c.Tenant || e.Principal != c.Principal || !tx.s.Owned(e) {
		return nil, wire.NoSuchEffect()
	}
	tx.d.EffectID = e.ID
	return e, nil
}

// findTenantEffect returns the effect with the given ID if it belongs to the caller's tenant.
func (tx *draft) findTenantEffect(c Caller, id events.EffectID) (*Effect, *wire.Error) {
	e := tx.s.Effect(id)
	if e == nil || e.Tenant != c.Tenant {
		return nil, wire.NoSuchEffect()
	}
	tx.d.EffectID = e.ID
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

// A Command is a request to change the ledger. [State.Decide] evaluates it and either emits events
// or refuses it. The caller's identity comes from the NATS subject, which the server authorizes,
// and never from the request body.
//
//sumtype:decl
type Command interface {
	decide(*draft) *wire.Error
}

// Caller is the principal that submits a command.
type Caller struct {
	Tenant    events.Tenant
	Principal events.Principal
}

// Actor returns the caller's name as it appears in events.
func (c Caller) Actor() events.Actor { return events.ActorOf(c.Tenant, c.Principal) }

// Commands issued by the ledger or its owner.
type (
	// OpenLedger creates the ledger, or records that a new writer has taken over.
	OpenLedger struct {
		LedgerID events.LedgerID
		Writer   events.Incarnation // this incarnation of the node
		Node     string
		Program  string
		// applied to a new ledger, and at the upgrade from log format 1
		Limits      events.Limits
		Fingerprint events.Digest
		Store       events.Store
		// Upgrade switches the log to the newest format that this program writes. Older programs
		// can then no longer read the log. A new log always starts in the newest format.
		Upgrade bool
		// HandedOverBy is the leader that asked this node to take over, if any.
		HandedOverBy events.Incarnation
	}
	// EnterStandby records that a new incarnation of a node has started as a standby. The record
	// proves that the node's earlier incarnations have exited, because the new process holds the
	// lock on the node's data directory.
	EnterStandby struct {
		Node        string
		Incarnation events.Incarnation
		Program     string
	}
	// RegisterOperation registers a contract version. Contract must have been compiled from
	// Contract.Text.
	RegisterOperation struct {
		Contract    *operation.Contract
		Attribution events.Attribution
	}
	// RetireOperation stops a version from accepting new effects.
	RetireOperation struct {
		Name        events.OperationName
		Version     int64
		Attribution events.Attribution
	}
	// ChangePolicy replaces the owner's policy. It is a no-op if the text is unchanged, unless
	// [State.CanEnforceQuorums] is true.
	ChangePolicy struct {
		Text string
		// Replaces is the policy revision that Text is based on. The command is refused if the
		// current revision is different. Zero disables the check.
		Replaces int64
		// ConfigRevision is the revision of the configuration directory that Text comes from. The
		// command is refused if that revision or a higher one has been applied (see [ApplyConfig]).
		// Zero disables the check.
		ConfigRevision int64
		Attribution    events.Attribution
	}
	// ChangeAccess replaces the user list. It is a no-op if the list is unchanged.
	ChangeAccess struct {
		Users          []events.User
		Replaces       int64 // see [ChangePolicy.Replaces]
		ConfigRevision int64 // see [ChangePolicy.ConfigRevision]
		Attribution    events.Attribution
	}
	// ChangeKey records the rotation of one of the ledger's own keys.
	ChangeKey struct{ events.KeyChanged }
	// AddPasskey registers a passkey for a user. UserID is the ID that the user had when the
	// invitation was issued. The passkey's AddedAt field is set to the time of the decision.
	AddPasskey struct {
		User    events.Actor
		UserID  string
		Passkey events.Passkey
	}
	// RemovePasskey removes a passkey. It is a no-op if the user does not have the passkey.
	RemovePasskey struct {
		User        events.Actor
		ID          string
		Attribution events.Attribution
	}
	// ConfirmPlace records the owner's confirmation that a copied, moved or restored ledger may
	// resume writing.
	ConfirmPlace struct {
		Place          events.PlaceConfirmed
		HistoryMissing bool
		Since          events.Instant // time of the last entry before the gap in the history
	}
	// LoseTrack marks up to Limit effects as unknown because another copy of the ledger may have
	// sent them.
	LoseTrack struct{ Limit int }
	// ChangeLimits replaces the ledger's limits. It is a no-op if the limits are unchanged.
	ChangeLimits struct {
		Limits         events.Limits
		Replaces       int64 // see [ChangePolicy.Replaces]
		ConfigRevision int64 // see [ChangePolicy.ConfigRevision]
		Attribution    events.Attribution
	}
	// Sweep processes the timeouts that are due at the current ledger time: it records expired
	// effects, lost dispatchers and interrupted attempts. If Recheck is set, it also ends effects
	// that a rule change has invalidated. A single sweep changes at most Limit effects, and the
	// number of effects that it examines is bounded too.
	Sweep struct {
		Limit   int
		Recheck bool
		// From is the effect at which a recheck resumes; see [Decision.Next].
		From events.EffectID
		// RunID, if it is set, limits a recheck to the evicted effects of that run of Tenant.
		Tenant events.Tenant
		RunID  events.RunID
	}
	// Collect removes terminal records from the live state once their retention period has ended.
	// It removes at most Limit records, and never more than [MaxCollected]. If Caller is zero, the
	// command was issued by the ledger itself.
	Collect struct {
		Caller
		Limit int
	}
)

// Commands issued by principals.
type (
	// OpenTask opens a root task or a child task.
	OpenTask struct {
		Caller
		Request   wire.TaskOpenRequest
		ExpiresAt events.Instant // ignored if the request has a duration
		Location  *time.Location // the request's time zone; nil if it has none
	}
	// CloseTask closes a task. The task and its descendants then no longer authorize effects.
	CloseTask struct {
		Caller
		TaskID events.TaskID
		Reason string
	}
	// Prepare creates an effect and its binding. If Admit is set, the effect is admitted as soon as
	// it is permitted.
	Prepare struct {
		Caller
		Request       wire.PrepareRequest // its Payload and Precondition must be in canonical form
		RequestSHA256 events.Digest
		ExpiresAt     events.Instant // zero unless the request sets an absolute expiry
		Queued        events.Instant // when the request was queued; zero if it was not
		Payload       operation.Payload
		Sealing       Sealing    // needed if the payload is protected
		Reading       Reading    // the preview, if the contract has one
		Credential    Credential // the credential to which the permit is bound
		Admit         bool
		Traceparent   string // trace context of the request; may be empty
		Tracestate    string // W3C tracestate value that accompanies Traceparent
		// TokenID identifies the bearer token that authenticated the request. It is empty if the NATS
		// server did.
		TokenID string
		// Retry requests a new attempt of the step. The flag is ignored unless the latest attempt
		// is retryable.
		Retry bool
		// RetryOf, if set, overrides Retry. It requests a new attempt only while this effect is the
		// step's latest attempt, so all copies of the command create at most one attempt.
		RetryOf events.EffectID
		// Replaces and NoRevert are as in [wire.SubmitRequest]. A replacement overrides Retry and RetryOf.
		Replaces events.EffectID
		NoRevert bool
		// RunPrefix is as in [wire.SubmitRequest].
		RunPrefix string
		// ReceivedAt is the ledger time of the first decision, if a direct request is decided again after
		// [Decision.AwaitsResult].
		ReceivedAt events.Instant
		// Decided reports that this request has already been processed, so it must not create
		// another attempt.
		Decided bool
		// NonceSHA256 is the digest of the producer's secret in `effect.begin`, and empty otherwise. The request
		// must then have the run and the step of its key, and Admit.
		NonceSHA256 events.Digest

		requestedAt  events.Instant  // see [Prepare.withLedgerTimes]
		previous     *Effect         // the attempt being retried; set while the command is being decided
		replaced     *Effect         // likewise, the attempt being replaced
		fromGap      *events.FromGap // set if the attempt stands for a send in a gap
		ignoresPause bool            // see [Prepare.replace]
		evaluation   *evaluation     // set by [State.Evaluate]
		runSearch    *runSearch      // likewise
	}
	// Admit consumes the permit of a prepared effect.
	Admit struct {
		Caller
		Request wire.AdmitRequest
		TokenID string // see [Prepare.TokenID]
	}
	// Withdraw cancels one of the caller's own effects that has not been claimed yet, or ends a step
	// that could be retried.
	Withdraw struct {
		Caller
		EffectID events.EffectID
		Reason   string
	}
	// Approve permits an effect that is waiting for approval, based on a signed statement.
	Approve struct {
		Caller
		EffectID   events.EffectID
		Signed     policy.Signed
		Credential Credential // the credential to which the permit is bound
	}
	// Deny refuses an effect that is waiting for approval, based on a signed statement.
	Deny struct {
		Caller
		EffectID events.EffectID
		Signed   policy.Signed
		Reason   string // free text, not covered by the signature
	}
	// Revoke closes the step of an effect permanently. The effect can belong to any producer in the
	// operator's tenant.
	Revoke struct {
		Caller
		EffectID events.EffectID
		Reason   string
		// ReleaseKey is as in [wire.RevokeRequest].
		ReleaseKey bool
		// RunID and CausalID name the effect if it has been collected. They may be empty otherwise.
		RunID    events.RunID
		CausalID events.CausalID
	}
	// StartAttempt authorizes a single reconciliation attempt, which must finish within a deadline.
	StartAttempt struct {
		Caller
		EffectID   events.EffectID
		Method     events.Method // defaults to query
		DeadlineMS int64         // defaults to 30 s
		Dispatcher events.Dispatcher
		// CredentialSHA256 is the fingerprint of the credential a resubmission would use.
		CredentialSHA256 events.Digest
	}
	// SettleByOperator records the outcome that an operator provides for an unknown effect.
	// Evidence.Named is the operator's complete evidence document in canonical form. A signed
	// statement contains the digest of that document.
	SettleByOperator struct {
		Caller
		EffectID events.EffectID
		Outcome  events.Outcome
		Evidence events.Evidence
		Signed   *policy.Signed
		// Cost is the cost in the units that the operator states. Other units get their default.
		Cost        events.Amounts
		ProviderRef string
		// UnchangedSince is the position at which the operator reviewed the effect, or zero.
		UnchangedSince events.Position
	}
	// Acknowledge records that an operator accepts the risk of an unknown effect, or closes its
	// alarms. An acknowledgement proves nothing about the outcome.
	Acknowledge struct {
		Caller
		EffectID events.EffectID
		Reason   string
	}
	// CancelRun stops further admissions in a run.
	CancelRun struct {
		Caller
		RunID  events.RunID
		Reason string
	}
	// FinishRun records the final outcome of a run.
	FinishRun struct {
		Caller
		RunID   events.RunID
		Outcome events.RunOutcome
	}
)

// Commands issued by dispatchers and reconcilers.
type (
	// ClaimEffect requests the exclusive right to send an effect.
	ClaimEffect struct {
		EffectID         events.EffectID
		IntentSHA256     events.Digest
		Dispatcher       events.Dispatcher
		NonceSHA256      events.Digest
		DeadlineMS       int64
		CredentialSHA256 events.Digest
		Process          *events.Process // stated by the producer of a call
		ResourceTest     bool            // see [events.Dispatched]
		// AfterResultOf, if set, refuses the claim with `wait_timeout` while that effect awaits its result.
		AfterResultOf events.EffectID
	}
	// Abandon settles an admitted effect as no_effect because it was found to be unsendable before
	// it was claimed.
	Abandon struct {
		EffectID     events.EffectID
		IntentSHA256 events.Digest
		Detail       string
	}
	// Report delivers the result of sending a claimed effect. Nonce is the secret that proves that
	// the reporting dispatcher is the one that claimed the effect.
	Report struct {
		EffectID        events.EffectID
		IntentSHA256    events.Digest
		Nonce           string
		Result          Result
		AuditIncomplete bool
	}
	// EndAttempt carries the result of a reconciliation attempt.
	EndAttempt struct {
		EffectID  events.EffectID
		AttemptID events.AttemptID
		// NotFound reports that the service has no record of the effect. Such a result settles the
		// effect only under the conditions of specification section 9.
		NotFound bool
		// Unanswered reports that the service gave no usable response, so the attempt does not
		// count toward [MaxAttempts].
		Unanswered bool
		Result     Result
		// SendEndedAt is set by the writer if the send's [Report] came after the effect had been marked
		// unknown. It is the time of that report, for which the log has no event.
		SendEndedAt events.Instant
		// NoRecord is [operation.Verdict.NoRecord], which the log does not record.
		NoRecord bool
	}
)
