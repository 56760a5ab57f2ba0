package guard

import (
	"context"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Ledger records the writes of one server. A refusal is a [*wire.Error]. A context that is done
// keeps a method from waiting or starting a node, but does not abandon a request.
type Ledger interface {
	// Prepare creates the step's effect, or returns it if the request is a repeat.
	Prepare(ctx context.Context, step string, call wire.GuardedCall, isAllowed bool) (wire.Effect, error)
	// Get returns the step's effect.
	Get(ctx context.Context, step string) (wire.Effect, error)
	// CallOf returns the effect's logged fields, which are zero if they cannot be read or compared. If its
	// arguments have the given plain digest, the result has that in place of a keyed one.
	CallOf(ctx context.Context, x wire.Effect, arguments events.Digest) wire.GuardedCall
	// Admit admits the effect, and waits until a dispatcher has claimed it.
	Admit(ctx context.Context, x wire.Effect) (Claim, error)
	// Withdraw ends an effect that has not been claimed.
	Withdraw(ctx context.Context, x wire.Effect, reason string) (wire.Effect, error)

	// MarkUndelivered durably records that no client has the effect's result. It needs no node.
	MarkUndelivered(call wire.GuardedCall, id events.EffectID) error
	// ClearUndelivered removes such marks. It needs no node.
	ClearUndelivered(call wire.GuardedCall, ids ...events.EffectID)
	// Undelivered returns the marked effects that have the call's tool and arguments, and may have been
	// performed, oldest first. An effect that the ledger no longer has is only an ID.
	Undelivered(ctx context.Context, call wire.GuardedCall) ([]wire.Effect, error)
}

// A Claim is the permission to send one write, which the log has recorded.
type Claim interface {
	Deadline() time.Time
	// Check returns an error unless the write is still authorized.
	Check(ctx context.Context) error
	// Report records the result. If that fails, the effect becomes unknown.
	Report(ctx context.Context, s Status)
}

// A Status is the result of a claimed write. The rules of the guard's operations, which ledgers
// store, map these numbers to outcomes.
type Status int64

// The values of [Status].
const (
	StatusSucceeded  Status = 0
	StatusError      Status = 1 // unknown, with the advice check_first
	StatusNotSent    Status = 2
	StatusFailed     Status = 3
	StatusAccepted   Status = 4
	StatusUnanswered Status = 5 // unknown
)

// An Approver brings waiting writes to a person's attention.
type Approver interface {
	// Summon shows the approval page, and reports whether a person can be expected to see it.
	Summon(ctx context.Context, x wire.Effect) bool
	// Directions tells a person where to approve the effect. The agent reads them too.
	Directions(x wire.Effect) string
}
