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

// Verdict is what is said of one effect.
type Verdict string

// The verdicts. Only the first two are good.
const (
	Proven    Verdict = "proven"     // settled as it happened
	Held      Verdict = "held"       // unknown: nothing was proven, nothing is sent again
	SentTwice Verdict = "sent twice" //
	Lost      Verdict = "lost"       // it came to no end
	Misjudged Verdict = "misjudged"  // settled otherwise than it happened
)

// Good reports whether that is what the contract of effectd promises.
func (v Verdict) Good() bool { return v == Proven || v == Held }

// Tried is one fault at one boundary, and what became of the effect.
type Tried struct {
	Boundary   Boundary        `json:"boundary"`
	Fault      Fault           `json:"fault"`
	Reached    bool            `json:"reached"` // false: nothing was struck (H3)
	EffectID   events.EffectID `json:"effect_id,omitzero"`
	State      wire.State      `json:"state,omitzero"`
	Outcome    events.Outcome  `json:"outcome,omitzero"`
	Reason     events.Reason   `json:"reason,omitzero"` // why it is unknown
	Sends      int             `json:"sends"`           // that began at the service's door
	Served     int             `json:"served"`          // that the service answered
	Reconciled bool            `json:"reconciled"`      // settled by asking the service
	Verdict    Verdict         `json:"verdict"`
	Error      string          `json:"error,omitzero"` // the last answer of one that was lost

	holds []events.ReservationLine // while it is unknown
}

// judge compares what the ledger says with what happened.
func (t *Tried) judge(x wire.Effect, w *world) {
	t.EffectID, t.State, t.Outcome = x.EffectID, x.State, x.Outcome
	if x.Unknown != nil && x.State == wire.StateUnknown {
		t.Reason, t.holds = x.Unknown.Reason, x.Reservation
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

// ReportFormat is the format of a report.
const ReportFormat = "effectd-chaos/1"

// Report is what a run found.
type Report struct {
	Format         string               `json:"format"`
	Version        string               `json:"version"` // of effectd
	Operation      events.OperationName `json:"operation"`
	ContractDigest events.Digest        `json:"contract_digest"` // as the owner wrote it
	Service        string               `json:"service"`         // origin, or "built in"
	BeganAt        events.Instant       `json:"began_at"`
	EndedAt        events.Instant       `json:"ended_at"`

	Boundaries int `json:"boundaries"` // distinct ones at which something was struck
	Struck     int `json:"struck"`     // faults that struck
	NotReached int `json:"not_reached"`
	Effects    int `json:"effects"`
	SentTwice  int `json:"sent_twice"`
	Lost       int `json:"lost"`
	Misjudged  int `json:"misjudged"`
	Unknown    int `json:"unknown"` // held at the end
	Reconciled int `json:"reconciled"`

	Entries    int64          `json:"entries"`    // of the log, audited
	Violations int64          `json:"violations"` // of all rules of the audit
	First      *audit.Finding `json:"first_violation,omitzero"`
	// held by the task beyond what its unknown effects hold
	Leaked events.Amounts `json:"leaked"`

	Tried []Tried `json:"tried"`
	// NotTried lists the promises of the contract about which the run proves nothing.
	NotTried []string `json:"not_tried,omitzero"`
}

// builtIn names the service that the program brings itself.
const builtIn = "built in"

func (w *world) report(began time.Time) Report {
	service := builtIn
	if w.service == nil {
		service = w.gateway.origin.String()
	}
	return Report{Format: ReportFormat, Version: w.opts.Version, Operation: w.contract.Name, ContractDigest: w.contract.Digest,
		Service: service, BeganAt: events.InstantOf(began), Leaked: events.Amounts{}, NotTried: notTried(w.contract)}
}

// notTried describes what a run leaves untested. A run tests effectd against faults. It sends each
// key once with one payload, so it cannot tell whether the service keeps the contract's promises.
func notTried(c *operation.Contract) []string {
	const probe = "; test it with effectd operation probe"
	supports := c.Supports()
	all := []string{"idempotency: whether the service acts only once for a repeated key" + probe}
	if supports["resubmit_same_key"] {
		all = append(all, "resubmit_same_key: nothing was resubmitted, and a resubmission repeats the action if the service ignores the key"+probe)
	}
	if supports["precondition"] {
		all = append(all, "precondition: whether the service refuses a stale one"+probe)
	}
	if supports["query"] {
		all = append(all, "query: whether the service reports only the effect that was asked about"+probe)
	}
	return append(all, "retries: no step was retried, and no failure of the service was injected")
}

// Passed reports whether no promise was broken and something was struck.
func (r *Report) Passed() bool {
	return r.Struck > 0 && r.SentTwice+r.Lost+r.Misjudged == 0 && r.Violations == 0 && len(r.Leaked) == 0
}

func (r *Report) add(t Tried) {
	fresh := t.Reached
	for i := range r.Tried {
		fresh = fresh && !(r.Tried[i].Reached && r.Tried[i].Boundary == t.Boundary)
	}
	r.Tried = append(r.Tried, t)
	r.Boundaries += one(fresh)
	r.Struck += one(t.Reached)
	r.NotReached += one(!t.Reached)
	r.Effects += one(t.EffectID != "")
	r.SentTwice += one(t.Verdict == SentTwice)
	r.Lost += one(t.Verdict == Lost)
	r.Misjudged += one(t.Verdict == Misjudged)
	r.Unknown += one(t.State == wire.StateUnknown)
	r.Reconciled += one(t.Reconciled)
}

func one(yes bool) int {
	if yes {
		return 1
	}
	return 0
}

// check audits the log, and holds the task's accounts against the effects.
func (w *world) check(ctx context.Context, r *Report) error {
	budgets, err := w.budgets(ctx)
	if err != nil {
		return fmt.Errorf("budgets: %w", err)
	}
	held := events.Amounts{}
	for i := range r.Tried {
		for _, line := range r.Tried[i].holds {
			held[line.Unit] += line.Amount
		}
	}
	for unit, b := range budgets {
		if leaked := b.Reserved - held[unit]; leaked != 0 {
			r.Leaked[unit] = leaked
		}
	}
	reader, err := w.reader()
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
