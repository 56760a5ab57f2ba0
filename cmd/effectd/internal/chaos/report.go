package chaos

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// A Verdict is the result of one trial.
type Verdict string

// The possible verdicts. A trial passes only if its verdict is Proven or Held.
const (
	Proven    Verdict = "proven"     // the effect was settled with the correct outcome
	Held      Verdict = "held"       // the effect stayed `unknown` and was not sent again
	SentTwice Verdict = "sent twice" //
	Lost      Verdict = "lost"       // the effect was neither settled nor marked `unknown`
	Misjudged Verdict = "misjudged"  // settled with the wrong outcome
)

// Tried is the record of one trial. It describes the fault that was injected, the boundary at which
// it was injected, and the effect's outcome.
type Tried struct {
	Boundary Boundary        `json:"boundary"`
	Fault    Fault           `json:"fault"`
	Reached  bool            `json:"reached"` // if false, no fault was injected (invariant H3)
	EffectID events.EffectID `json:"effect_id,omitzero"`
	State    wire.State      `json:"state,omitzero"`
	Outcome  events.Outcome  `json:"outcome,omitzero"`
	Reason   events.Reason   `json:"reason,omitzero"` // why the effect is unknown
	Sends    int             `json:"sends"`           // sends that reached the gateway
	Served   int             `json:"served"`          // sends that the service responded to
	// Reconciled reports whether the effect was settled by querying the service.
	Reconciled bool    `json:"reconciled"`
	Verdict    Verdict `json:"verdict"`
	// Error is the last error that was seen for an effect whose verdict is Lost.
	Error string `json:"error,omitzero"`

	reservation []events.ReservationLine // budget that is still reserved, if the effect is unknown
}

// judge sets the trial's verdict by comparing the outcome that the ledger recorded with what was
// actually sent to the service.
func (hn *harness) judge(t *Tried, x wire.Effect) {
	t.EffectID, t.State, t.Outcome = x.EffectID, x.State, x.Outcome
	if x.Unknown != nil && x.State == wire.StateUnknown {
		t.Reason, t.reservation = x.Unknown.Reason, x.Reservation
	}
	key := string(hn.contract.KeySent(x.IdempotencyKey))
	t.Sends, t.Served = hn.gateway.sendCounts(key)
	wrong := t.Served == 0 && x.Outcome != events.OutcomeNoEffect
	if hn.service != nil {
		wrong = hn.service.Booked(key) != (x.Outcome == events.OutcomeSucceeded)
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
	Service        string         `json:"service"` // the service's scheme and host, or "built in"
	BeganAt        events.Instant `json:"began_at"`
	EndedAt        events.Instant `json:"ended_at"`

	Boundaries int `json:"boundaries"` // distinct boundaries at which a fault was injected
	Struck     int `json:"struck"`     // number of faults that were injected
	NotReached int `json:"not_reached"`
	Effects    int `json:"effects"`
	SentTwice  int `json:"sent_twice"`
	Lost       int `json:"lost"`
	Misjudged  int `json:"misjudged"`
	Unknown    int `json:"unknown"` // effects still unknown at the end
	Reconciled int `json:"reconciled"`

	Entries    int64          `json:"entries"`    // number of log entries that were audited
	Violations int64          `json:"violations"` // total number of violations of all audit rules
	First      *audit.Finding `json:"first_violation,omitzero"`
	// Leaked is the budget that is still reserved but does not belong to any unknown effect.
	Leaked events.Amounts `json:"leaked"`

	Tried []Tried `json:"tried"`
	// NotTried lists the contract's guarantees that the run did not test.
	NotTried []string `json:"not_tried,omitzero"`
}

// builtInServiceName is the name under which the built-in service appears in a report.
const builtInServiceName = "built in"

func (hn *harness) newReport(began time.Time) Report {
	service := builtInServiceName
	if hn.service == nil {
		service = hn.gateway.origin.String()
	}
	return Report{Format: ReportFormat, Version: hn.opts.Version, Operation: hn.contract.Name, ContractDigest: hn.contract.Digest,
		Service: service, BeganAt: events.InstantOf(began), Leaked: events.Amounts{}, NotTried: untestedGuarantees(hn.contract)}
}

// untestedGuarantees describes the contract's guarantees that a chaos run cannot verify. A run
// tests only how effectd handles faults. It does not exercise the service's own guarantees, because
// it sends each idempotency key only once, and always uses the same payload.
func untestedGuarantees(c *operation.Contract) []string {
	const probe = "; to test this, see effectd operation probe --help"
	supports := c.Supports()
	all := []string{"idempotency: whether the service acts only once when it receives the same key twice" + probe}
	if supports["resubmit_same_key"] {
		all = append(all, "resubmit_same_key: whether it is safe to resubmit a request (if the service ignores the key, a resubmission repeats the action)"+probe)
	}
	if supports["precondition"] {
		all = append(all, "precondition: whether the service refuses a request whose precondition is out of date"+probe)
	}
	if supports["query"] {
		all = append(all, "query: whether the service's response to a query refers only to the effect being queried"+probe)
	}
	return append(all, "retries: this run did not retry any step or inject any service failures")
}

// Passed reports whether at least one fault was injected and no guarantee was violated.
func (r *Report) Passed() bool {
	return r.Struck > 0 && r.SentTwice+r.Lost+r.Misjudged == 0 && r.Violations == 0 && len(r.Leaked) == 0
}

func (r *Report) add(t Tried) {
	isNewBoundary := t.Reached && !slices.ContainsFunc(r.Tried, func(earlier Tried) bool { return earlier.Reached && earlier.Boundary == t.Boundary })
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

// auditLedger runs the audit rules over the log, and checks that the only budget still reserved in
// the task belongs to unknown effects.
func (hn *harness) auditLedger(ctx context.Context, r *Report) error {
	task, err := hn.operator.TaskGet(ctx, wire.TaskGetRequest{TaskID: taskID})
	if err != nil {
		return fmt.Errorf("budgets: %w", err)
	}
	held := events.Amounts{}
	for i := range r.Tried {
		for _, line := range r.Tried[i].reservation {
			held[line.Unit] += line.Amount
		}
	}
	for unit, b := range task.Budgets {
		if leaked := b.Reserved - held[unit]; leaked != 0 {
			r.Leaked[unit] = leaked
		}
	}
	reader, err := hn.dial(auditor)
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
	err = logsource.ReadAll(ctx, log, func(s events.Stored) error {
		a.Entry(s)
		return nil
	})
	if err != nil {
		return fmt.Errorf("audit: %w", err)
	}
	audited := a.Report()
	r.Entries, r.First = audited.Entries, audited.First
	for _, rule := range audited.Rules {
		r.Violations += rule.Violations
	}
	return nil
}
