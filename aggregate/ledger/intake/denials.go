package intake

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/internal/malformed"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

const (
	// maximum number of denials from the endpoints that can be waiting to be stored
	maxQueuedDenials = 1024
	// denialInterval is the delay between two writes to the denial stream. Writes are rate-limited
	// because each one causes an fsync on the disk that also stores the log.
	denialInterval = 10 * time.Millisecond
)

// Denials stores denied requests. It is safe for concurrent use, but Run must be called only once.
type Denials struct {
	js      jetstream.JetStream
	now     func() events.Instant
	stream  *beside.Availability
	queue   chan queuedDenial
	tokens  tokenAllowances
	dropped atomic.Uint64
}

type queuedDenial struct {
	wire.Denial
	needsRoom bool // it is dropped if the stream is nearly full
}

// NewDenials returns a Denials that writes to the denial stream. If the stream does not exist or is
// misconfigured, denials are not stored, and [Denials.Off] reports why.
func NewDenials(ctx context.Context, js jetstream.JetStream, c Config, now func() events.Instant, log *slog.Logger) *Denials {
	return &Denials{js: js, now: now, stream: beside.Attach(ctx, js, c.DenialStream(), log), queue: make(chan queuedDenial, maxQueuedDenials)}
}

// Off returns the reason why denials are not stored, or "" if they are.
func (d *Denials) Off() string { return d.stream.Off() }

// Dropped returns the number of endpoint denials that could not be stored.
func (d *Denials) Dropped() uint64 { return d.dropped.Load() }

// accessDenialCodes lists the error codes that can indicate unauthorized access: the caller has the
// wrong identity, lacks permission, or referred to another user's object. Operators and auditors
// should see denials with these codes.
var accessDenialCodes = []wire.Code{wire.Forbidden, wire.PolicyDenied, wire.SelfApproval, wire.ApprovalInvalid, wire.EffectContextMismatch,
	wire.BindingMismatch, wire.UnknownEffect, wire.UnknownTask, wire.UnknownRun}

// capacityCodes are the error codes of denials caused by insufficient budget or capacity. These
// denials explain why an effect expired or was never created.
var capacityCodes = []wire.Code{wire.BudgetExceeded, wire.ExposureExceeded, wire.LimitExceeded, wire.CapacityExhausted, wire.QuotaExceeded}

// shouldRecord reports whether a denial should be stored. Repeated denials for the same effect are
// recorded only once.
func shouldRecord(refusal *wire.Error) bool {
	if slices.Contains(capacityCodes, refusal.Code) {
		return refusal.Effect == nil || !refusal.Effect.Repeat
	}
	return slices.Contains(accessDenialCodes, refusal.Code) && !isRefusalLogged(refusal)
}

// isComparison reports whether a refusal only tells a producer how a request differs from its own step.
// A client has no other way to compare payloads.
func isComparison(verb wire.Verb, refusal *wire.Error) bool {
	return verb == wire.EffectPrepare && refusal.Mismatch != nil
}

// Noting wraps a handler so that the requests it denies are recorded. A denial is skipped if the
// log already shows the effect as refused. The reply is sent without waiting for the denial to be
// stored (invariant I7). The requests of a bearer token are left to the HTTP API, which calls [Denials.Note].
func (d *Denials) Noting(serve endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := serve(ctx, r)
		if refusal != nil && r.TokenID == "" && shouldRecord(refusal) && !isComparison(r.Verb, refusal) {
			d.Note(r, refusal)
		}
		return reply, refusal
	}
}

// Note records the refusal of a direct request, unless it is a routine reply to a bearer token. It does
// not block, and only counts the denial if there are too many (invariants I7 and I16).
func (d *Denials) Note(r endpoint.Request, refusal *wire.Error) {
	run, step := malformed.Step(r.Body)
	if r.TokenID != "" && isRoutine(r.Verb, step, refusal) {
		return
	}
	denial := queuedDenial{Denial: newDenial(d.now(), aggregate.Caller(r.Caller), r.Verb, refusal)}
	denial.TokenID, denial.RunID, denial.CausalID = r.TokenID, redact(run), redact(step)
	denial.Field, denial.Message = redact(denial.Field), redact(denial.Message)
	if r.TokenID != "" {
		if len(d.queue) >= maxQueuedDenials/2 || !d.tokens.spend(&denial) {
			d.dropped.Add(1)
			return
		}
	}
	select {
	case d.queue <- denial:
	default:
		d.dropped.Add(1)
	}
}

// isRefusalLogged reports whether the refusal is already recorded in the log, which is the case if
// it moved an effect to the `refused` state.
func isRefusalLogged(refusal *wire.Error) bool {
	return refusal.Effect != nil && refusal.Effect.State == wire.StateRefused
}

func newDenial(now events.Instant, c aggregate.Caller, verb wire.Verb, refusal *wire.Error) wire.Denial {
	out := wire.Denial{V: events.Format, Time: now, Tenant: c.Tenant, Principal: c.Principal, Verb: verb,
		Code: refusal.Code, Field: refusal.Field, Message: refusal.Message, Shortfall: refusal.Shortfall, Obsolete: refusal.Obsolete}
	if refusal.Effect != nil {
		out.EffectID = refusal.Effect.EffectID
	}
	return out
}

// Run stores the queued endpoint denials until ctx is canceled.
func (d *Denials) Run(ctx context.Context) {
	pace := time.NewTicker(denialInterval)
	defer pace.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case n := <-d.queue:
			lacksRoom := n.needsRoom && !d.hasRoom(ctx, wire.DeniedSubject(n.Tenant, n.Code))
			if lacksRoom || d.put(ctx, n.Denial) != nil {
				d.dropped.Add(1)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-pace.C:
		}
	}
}

// put stores a denial and blocks until the write is durable.
func (d *Denials) put(ctx context.Context, n wire.Denial) error {
	if off := d.Off(); off != "" {
		return errors.New(off)
	}
	return storeDenial(ctx, d.js, n)
}

func storeDenial(ctx context.Context, js jetstream.JetStream, n wire.Denial) error {
	// Allow invalid UTF-8 from the request, because a denial that cannot be encoded would
	// permanently block the principal's queue.
	body, err := json.Marshal(n, jsontext.AllowInvalidUTF8(true))
	if err != nil {
		return fmt.Errorf("denial: %w", err)
	}
	m := &nats.Msg{Subject: wire.DeniedSubject(n.Tenant, n.Code), Data: body}
	// Deduplicate, because a queued request can be redelivered before it is removed. The ID includes
	// the time, because a restored queue uses the same sequence numbers again.
	if n.RequestSeq != 0 {
		m.Header = nats.Header{jetstream.MsgIDHeader: {fmt.Sprintf("%d-%d", n.RequestSeq, int64(n.QueuedAt))}}
	}
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	_, err = js.PublishMsg(ctx, m)
	return err
}
