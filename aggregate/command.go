package aggregate

import (
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Command is one wish, decided on a state. Who asks is what the NATS server
// enforced, never what a body says.
//
//sumtype:decl
type Command interface {
	decide(*draft) *wire.Error
}

// Caller is the principal that asks.
type Caller struct {
	Tenant    events.Tenant
	Principal events.Principal
}

// Actor names the caller in events.
func (c Caller) Actor() events.Actor { return events.ActorOf(c.Tenant, c.Principal) }

// Commands of the ledger itself and its owner.
type (
	// OpenLedger creates the ledger, or records that a writer takes over.
	OpenLedger struct {
		LedgerID    events.LedgerID
		Writer      events.Incarnation // this life of the node's process
		Node        string
		Program     string
		Limits      events.Limits // of a new ledger; and, in a log of format 1, from now on
		Fingerprint events.Digest
		Store       events.Store // a log of format 1 does not say it
		// Upgrade has the log go on in the newest format that this program writes. Programs
		// that do not know it cannot follow the log any more. A new log begins with it.
		Upgrade bool
	}
	// EnterStandby records a life of a node that does not lead. Its process holds the lock
	// of the node's data directory, which proves that earlier lives are over.
	EnterStandby struct {
		Node        string
		Incarnation events.Incarnation
		Program     string
	}
	// RegisterOperation admits a contract version. Contract must be Text compiled.
	RegisterOperation struct{ Contract *operation.Contract }
	// RetireOperation ends a version for new effects.
	RetireOperation struct {
		Name    events.OperationName
		Version int64
	}
	// ChangePolicy replaces the owner's policy; the same text changes nothing.
	ChangePolicy struct {
		Text string
		// Replaces is the revision that the text was made from: no other is replaced.
		// Zero: whichever is in force.
		Replaces int64
	}
	// ChangeAccess replaces the principal table; an equal one changes nothing.
	ChangeAccess struct {
		Users    []events.User
		Replaces int64 // as that of ChangePolicy
	}
	// ChangeKey says that a key of the ledger itself has another one in its place.
	ChangeKey struct{ events.KeyChanged }
	// AddPasskey registers a passkey of a user, who was invited as UserID. It takes its time from the
	// decision.
	AddPasskey struct {
		User    events.Actor
		UserID  string
		Passkey events.Passkey
	}
	// RemovePasskey ends one; without it nothing changes.
	RemovePasskey struct {
		User events.Actor
		ID   string
	}
	// ConfirmPlace has the ledger go on where it is now, by its owner's word.
	ConfirmPlace struct {
		Place          events.PlaceConfirmed
		HistoryMissing bool
		Since          events.Instant // of the last entry before what is missing
	}
	// LoseTrack makes effects unknown that may have been sent elsewhere; at most Limit.
	LoseTrack struct{ Limit int }
	// ChangeLimits replaces the bounds of the ledger; equal ones change nothing.
	ChangeLimits struct {
		Limits   events.Limits
		Replaces int64 // as that of ChangePolicy
	}
	// Sweep does what is due by ledger time: expiries, lost dispatchers,
	// interrupted attempts; and, with Recheck, ends what a change of the rules ended.
	// At most Limit effects are touched, and a bounded number looked at.
	Sweep struct {
		Limit   int
		Recheck bool
		// From is where a bounded recheck goes on; see [Decision.Next].
		From events.EffectID
	}
	// Collect removes terminal records whose horizon has passed from the live
	// state; at most Limit, and [MaxCollected]. Without a caller the ledger itself
	// does.
	Collect struct {
		Caller
		Limit int
	}
)

// Commands of principals.
type (
	// OpenTask opens a root or a child.
	OpenTask struct {
		Caller
		Request   wire.TaskOpenRequest
		ExpiresAt events.Instant
	}
	// CloseTask ends the authority of a task and its descendants.
	CloseTask struct {
		Caller
		TaskID events.TaskID
		Reason string
	}
	// Prepare binds one effect; with Admit it is admitted as soon as permitted.
	Prepare struct {
		Caller
		Request       wire.PrepareRequest // Payload and Precondition in canonical form
		RequestSHA256 events.Digest
		ExpiresAt     events.Instant // zero: not asked for
		Queued        events.Instant // since when the request has waited; zero: it has not
		Payload       operation.Payload
		Sealing       Sealing    // of a payload that may be protected
		Reading       Reading    // of what the contract shows before commitment
		Credential    Credential // that a permit binds
		Admit         bool
		Traceparent   string // names the span of the request; empty: none
		Tracestate    string // accompanies Traceparent
		// Retry creates the next attempt of the step if its latest attempt is retryable.
		Retry bool
		// Decided reports that this request was decided before, so it creates no further attempt.
		Decided bool

		previous   *Effect     // the attempt that is retried; set while the command is decided
		evaluation *evaluation // set by [State.Evaluate]
	}
	// Admit consumes the permit of a prepared effect.
	Admit struct {
		Caller
		Request wire.AdmitRequest
	}
	// Withdraw ends one's own effect before its claim.
	Withdraw struct {
		Caller
		EffectID events.EffectID
		Reason   string
	}
	// Approve and Deny carry a signed statement.
	Approve struct {
		Caller
		EffectID   events.EffectID
		Signed     policy.Signed
		Credential Credential // that the permit binds
	}
	// Deny ends an effect that waits for approval.
	Deny struct {
		Caller
		EffectID events.EffectID
		Signed   policy.Signed
		Reason   string // in words, not signed
	}
	// Revoke ends an effect of the tenant before its claim.
	Revoke struct {
		Caller
		EffectID events.EffectID
		Reason   string
	}
	// StartAttempt authorizes one bounded reconciliation attempt.
	StartAttempt struct {
		Caller
		EffectID   events.EffectID
		Method     events.Method // zero: query
		DeadlineMS int64         // zero: 30 s
		Dispatcher events.Dispatcher
		// CredentialSHA256 is the fingerprint of the credential a resubmission would use.
		CredentialSHA256 events.Digest
	}
	// SettleByOperator states the outcome of an unknown effect. Evidence.Named is
	// the operator's whole evidence document in canonical form: a signed statement
	// names its digest.
	SettleByOperator struct {
		Caller
		EffectID events.EffectID
		Outcome  events.Outcome
		Evidence events.Evidence
		Signed   *policy.Signed
	}
	// Acknowledge accepts the risk of an unknown effect; it proves nothing.
	Acknowledge struct {
		Caller
		EffectID events.EffectID
		Reason   string
	}
	// CancelRun ends admissions in a run.
	CancelRun struct {
		Caller
		RunID  events.RunID
		Reason string
	}
	// FinishRun records the one outcome of a run.
	FinishRun struct {
		Caller
		RunID   events.RunID
		Outcome events.RunOutcome
	}
)

// Commands of dispatchers and reconcilers.
type (
	// ClaimEffect asks for the one right to send.
	ClaimEffect struct {
		EffectID         events.EffectID
		IntentSHA256     events.Digest
		Dispatcher       events.Dispatcher
		NonceSHA256      events.Digest
		DeadlineMS       int64
		CredentialSHA256 events.Digest
	}
	// Abandon settles an admitted effect as no_effect: before any claim it was
	// found that it cannot be sent.
	Abandon struct {
		EffectID     events.EffectID
		IntentSHA256 events.Digest
		Detail       string
	}
	// Report says what the claimed send proved. Nonce is the claim's secret.
	Report struct {
		EffectID        events.EffectID
		IntentSHA256    events.Digest
		Nonce           string
		Result          Result
		AuditIncomplete bool
	}
	// EndAttempt says what an attempt proved.
	EndAttempt struct {
		EffectID  events.EffectID
		AttemptID events.AttemptID
		// NotFound: the service answered that it knows nothing of the effect. It
		// settles only under the conditions of SPEC 9.
		NotFound bool
		// Unanswered: the service did not answer the question, so that it does not count.
		Unanswered bool
		Result     Result
	}
)
