package chaos

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// A Verdict is the result of one trial.
type Verdict string

// Verdicts. Only Proven and Held are passes.
const (
	Proven    Verdict = "proven"     // settled with the true outcome
	Held      Verdict = "held"       // unknown, and not resent
	SentTwice Verdict = "sent twice" //
	Lost      Verdict = "lost"       // neither settled nor unknown
	Misjudged Verdict = "misjudged"  // settled with the wrong outcome
)

// Good reports whether the verdict is consistent with effectd's guarantees.
func (v Verdict) Good() bool { return v == Proven || v == Held }

// Tried records one fault at one boundary, and the outcome of the effect.
type Tried struct {
	Boundary   Boundary        `json:"boundary"`
	Fault      Fault           `json:"fault"`
	Reached    bool            `json:"reached"` // if false, no fault was injected (H3)
	EffectID   events.EffectID `json:"effect_id,omitzero"`
	State      wire.State      `json:"state,omitzero"`
	Outcome    events.Outcome  `json:"outcome,omitzero"`
	Reason     events.Reason   `json:"reason,omitzero"` // why the effect is unknown
	Sends      int             `json:"sends"`           // sends that reached the gateway
	Served     int             `json:"served"`          // sends that the service responded to
	Reconciled bool            `json:"reconciled"`      // settled by querying the service
	Verdict    Verdict         `json:"verdict"`
	Error      string          `json:"error,omitzero"` // last error of a lost effect

	reservation []events.ReservationLine // reservation of an unknown effect
}

// judge sets the verdict by comparing the ledger's record with the actual sends.
func (t *Tried) judge(x wire.Effect, w *harness) {
	t.EffectID, t.State, t.Outcome = x.EffectID, x.State, x.Outcome
	if x.Unknown != nil && x.State == wire.StateUnknown {
		t.Reason, t.reservation = x.Unknown.Reason, x.Reservation
	}
	key := string(w.contract.KeySent(x.IdempotencyKey))
	t.Sends, t.Served = w.gateway.sends(key)
	wrong := t.Served == 0 && x.Outcome != events.OutcomeNoEffect
	if w.service != nil {
		wrong = w.service.Booked(key) != (x.Outcome == events.OutcomeSucceeded)
	}
	switch {
	case t.Sends > 1:
		t.Verdict = SentTwice
	case x.State == wire.StateUnknown:
		t.Verdict = Held
	case x.State != wire.StateSettled:
		t.Verdict = Lost
	case wrong:
		t.Verdict = Misjudged
	default:
		t.Verdict = Proven
	}
}

// ReportFormat identifies the report's format version.
const ReportFormat = "effectd-chaos/1"

// A Report contains the results of a run.
type Report struct {
	Format    string               `json:"format"`
	Version   string               `json:"version"` // effectd version
	Operation events.OperationName `json:"operation"`
	// ContractDigest is the digest of the original contract, before it was rewritten to use the
	// gateway.
	ContractDigest events.Digest  `json:"contract_digest"`
	Service        string         `json:"service"` // origin, or "built in"
	BeganAt        events.Instant `json:"began_at"`
	EndedAt        events.Instant `json:"ended_at"`

	Boundaries int `json:"boundaries"` // distinct boundaries at which a fault was injected
	Struck     int `json:"struck"`     // injected faults
	NotReached int `json:"not_reached"`
	Effects    int `json:"effects"`
	SentTwice  int `json:"sent_twice"`
	Lost       int `json:"lost"`
	Misjudged  int `json:"misjudged"`
	Unknown    int `json:"unknown"` // effects still unknown at the end
	Reconciled int `json:"reconciled"`

	Entries    int64          `json:"entries"`    // audited log entries
	Violations int64          `json:"violations"` // total over all audit rules
	First      *audit.Finding `json:"first_violation,omitzero"`
	Leaked     events.Amounts `json:"leaked"` // budget still reserved, excluding unknown effects

	Tried []Tried `json:"tried"`
	// NotTried lists the contract's guarantees that the run did not test.
	NotTried []string `json:"not_tried,omitzero"`
}

// builtInServiceName is the report's name for the built-in service.
const builtInServiceName = "built in"

func (hn *harness) newReport(began time.Time) Report {
	service := builtInServiceName
	if hn.service == nil {
		service = hn.gateway.origin.String()
	}
	return Report{Format: ReportFormat, Version: hn.opts.Version, Operation: hn.contract.Name, ContractDigest: hn.contract.Digest,
		Service: service, BeganAt: events.InstantOf(began), Leaked: events.Amounts{}, NotTried: untestedGuarantees(hn.contract)}
}

// untestedGuarantees describes the contract's guarantees that a run cannot verify. A run tests how
// effectd handles faults. Because each key is sent once, with a single payload, the service's own
// guarantees are not exercised.
func untestedGuarantees(c *operation.Contract) []string {
	const probe = "; to test this, run effectd operation probe"
	supports := c.Supports()
	all := []string{"idempotency: whether the service acts only once when it receives the same key twice" + probe}
	if supports["resubmit_same_key"] {
		all = append(all, "resubmit_same_key: whether it is safe to resubmit a request (if the service ignores the key, a resubmission repeats the action)"+probe)
	}
	if supports["precondition"] {
		all = append(all, "precondition: whether the service refuses a request whose precondition is out of date"+probe)
	}
	if supports["query"] {
		all = append(all, "query: whether the service's response to a query describes only the requested effect"+probe)
	}
	return append(all, "retries: this run did not retry any step or inject any service failures")
}

// Passed reports whether at least one fault was injected and no guarantee was violated.
func (r *Report) Passed() bool {
	return r.Struck > 0 && r.SentTwice+r.Lost+r.Misjudged == 0 && r.Violations == 0 && len(r.Leaked) == 0
}

func (r *Report) add(t Tried) {
	isNewBoundary := t.Reached
	for i := range r.Tried {
		isNewBoundary = isNewBoundary && !(r.Tried[i].Reached && r.Tried[i].Boundary == t.Boundary)
	}
	r.Tried = append(r.Tried, t)
	r.Boundaries += boolToInt(isNewBoundary)
	r.Struck += boolToInt(t.Reached)
	r.NotReached += boolToInt(!t.Reached)
	r.Effects += boolToInt(t.EffectID != "")
	r.SentTwice += boolToInt(t.Verdict == SentTwice)
	r.Lost += boolToInt(t.Verdict == Lost)
	r.Misjudged += boolToInt(t.Verdict == Misjudged)
	r.Unknown += boolToInt(t.State == wire.StateUnknown)
	r.Reconciled += boolToInt(t.Reconciled)
}

func boolToInt(yes bool) int {
	if yes {
		return 1
	}
	return 0
}

// auditLedger audits the log and compares the task's reservations with the unknown effects.
func (hn *harness) auditLedger(ctx context.Context, r *Report) error {
	budgets, err := hn.budgets(ctx)
	if err != nil {
		return fmt.Errorf("budgets: %w", err)
	}
	held := events.Amounts{}
	for i := range r.Tried {
		for _, line := range r.Tried[i].reservation {
			held[line.Unit] += line.Amount
		}
	}
	for unit, b := range budgets {
		if leaked := b.Reserved - held[unit]; leaked != 0 {
			r.Leaked[unit] = leaked
		}
	}
	reader, err := hn.dialAuditor()
	if err != nil {
		return err
	}
	defer reader.Close()
	js, err := jetstream.New(reader.Conn())
	if err != nil {
		return fmt.Errorf("audit: %w", err)
	}
	log, err := eventlog.Attach(ctx, js, eventlog.Config{Replicas: 1})
	if err != nil {
		return fmt.Errorf("audit: %w", err)
	}
	a := audit.New()
	for next := uint64(1); ; {
		entries, err := log.Read(ctx, next, 0)
		if err != nil {
			return fmt.Errorf("audit: %w", err)
		}
		if len(entries) == 0 {
			break
		}
		for _, s := range entries {
			a.Entry(s)
			next = s.Seq + 1
		}
	}
	audited := a.Report()
	r.Entries, r.First = audited.Entries, audited.First
	for _, rule := range audited.Rules {
		r.Violations += rule.Violations
	}
	return nil
}
