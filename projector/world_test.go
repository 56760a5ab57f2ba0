package projector

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/oklog/ulid/v2"
)

const contractTemplate = `
name: %s
version: 1
input:
  type: object
  required: [account, amount]
  additionalProperties: false
  properties: {account: {type: string}, amount: {type: integer, minimum: 1}}
resource: account/${payload.account}
exposes: [account, amount]
cost: {usd_cents: payload.amount}
expires: 10m
timeout: 2s
adapter: {kind: http, method: POST, url: "http://127.0.0.1:1/charges"}
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: completed}
reconcile:
  query: {method: GET, url: "http://127.0.0.1:1/charges?key=${idempotency_key}"}
  rules:
    - {when: response.status == 200, outcome: succeeded}
`

// policyText lets producers commit the "charge" operation directly, but requires approval for the
// "pay" operation. Auditors are not allowed to observe "pay".
const policyText = `
permit (principal in Role::"producer", action == Action::"commit", resource == Operation::"charge");
permit (principal in Role::"producer", action == Action::"request_approval", resource == Operation::"pay");
permit (principal in Role::"operator", action, resource);
permit (principal in Role::"auditor", action == Action::"observe", resource == Operation::"charge");
`

var (
	producer       = aggregate.Caller{Tenant: "main", Principal: "producer"}
	otherProducer  = aggregate.Caller{Tenant: "main", Principal: "rival"}
	operator       = aggregate.Caller{Tenant: "main", Principal: "operator"}
	auditor        = aggregate.Caller{Tenant: "main", Principal: "auditor"}
	approver       = aggregate.Caller{Tenant: "main", Principal: "approver"}
	secondApprover = aggregate.Caller{Tenant: "main", Principal: "second"} // another approver
	executor       = aggregate.Caller{Tenant: "main", Principal: "executor"}
	// unknownCaller is a caller who is not in the user list.
	unknownCaller   = aggregate.Caller{Tenant: "main", Principal: "stranger"}
	foreignProducer = aggregate.Caller{Tenant: "other", Principal: "producer"}
	foreignOperator = aggregate.Caller{Tenant: "other", Principal: "operator"}
	foreignApprover = aggregate.Caller{Tenant: "other", Principal: "approver"}
)

var dispatcher = events.Dispatcher{Node: "n1", Incarnation: "01WRITER"}

// simulatedLedger is a simulated ledger whose clock is advanced manually. It decides commands and
// appends the resulting events to an in-memory log.
type simulatedLedger struct {
	tb      testing.TB
	state   *aggregate.State
	log     *eventlog.Memory
	entries []events.Stored
	at      events.Instant
	ids     uint64

	// snapshot, if not nil, is called before each command is decided. The state then evicts its
	// records to the snapshot that the function returns.
	snapshot func() aggregate.Snapshot
	folded   map[events.Digest]*aggregate.State
}

// newSimulatedLedger creates a ledger with the test rules and one task per tenant.
func newSimulatedLedger(tb testing.TB) *simulatedLedger {
	w := &simulatedLedger{tb: tb, state: aggregate.New(), log: eventlog.NewMemory("01LEDGER", time.Unix(1, 0)),
		at: events.InstantOf(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))}
	users := []events.User{}
	for _, u := range []struct {
		c aggregate.Caller
		r events.Role
	}{{producer, events.RoleProducer}, {otherProducer, events.RoleProducer}, {operator, events.RoleOperator}, {auditor, events.RoleAuditor},
		{executor, events.RoleExecutor}, {approver, events.RoleApprover}, {secondApprover, events.RoleApprover}, {foreignApprover, events.RoleApprover}, {foreignProducer, events.RoleProducer}, {foreignOperator, events.RoleOperator}} {
		users = append(users, events.User{Tenant: u.c.Tenant, Principal: u.c.Principal, PublicKey: "U" + string(u.c.Actor()), Role: u.r})
	}
	w.mustExecute(aggregate.OpenLedger{LedgerID: "01LEDGER", Writer: "01WRITER", Node: "n1", Program: "test", Fingerprint: events.ZeroDigest,
		Limits: events.Limits{EffectRecords: 100_000, LiveBytes: 1 << 30, RecordBytes: 64 << 10, PermitTTLMS: 300_000, PreparedPerPrincipal: 100_000}})
	w.mustExecute(aggregate.ChangeAccess{Users: users}, aggregate.ChangePolicy{Text: policyText}, w.newRegisterCommand("charge"), w.newRegisterCommand("pay"))
	w.mustExecute(w.newOpenTaskCommand("root", 100*time.Hour), aggregate.OpenTask{Caller: foreignOperator, ExpiresAt: w.at.Add(time.Hour),
		Request: wire.TaskOpenRequest{TaskID: "root", Budgets: events.Amounts{"usd_cents": 1000}, Holders: []events.Actor{foreignProducer.Actor()}}})
	return w
}

func (w *simulatedLedger) newRegisterCommand(name string) aggregate.Command {
	c, err := operation.Compile(name, fmt.Appendf(nil, contractTemplate, name))
	if err != nil {
		w.tb.Fatal(err)
	}
	return aggregate.RegisterOperation{Contract: c}
}

func (w *simulatedLedger) newOpenTaskCommand(id events.TaskID, life time.Duration) aggregate.Command {
	return aggregate.OpenTask{Caller: operator, ExpiresAt: w.at.Add(life), Request: wire.TaskOpenRequest{TaskID: id,
		Budgets: events.Amounts{"usd_cents": 100_000, "effects": 100_000}, Holders: []events.Actor{producer.Actor(), otherProducer.Actor()}}}
}

// newPrepareCommand returns a command that prepares a new effect.
func (w *simulatedLedger) newPrepareCommand(c aggregate.Caller, op events.OperationName, task events.TaskID, run events.RunID, admit bool) aggregate.Command {
	w.ids++
	causal := events.CausalID(fmt.Sprintf("c%d", w.ids))
	raw := events.Raw(`{"account":"a1","amount":5}`)
	payload, err := operation.ParsePayload(raw)
	if err != nil {
		w.tb.Fatal(err)
	}
	r := wire.PrepareRequest{TaskID: task, Operation: op, Payload: raw, SealedContext: wire.SealedContext{RunID: &run, CausalID: &causal}}
	return aggregate.Prepare{Caller: c, Request: r, RequestSHA256: r.Digest(), Payload: payload, Admit: admit}
}

func (w *simulatedLedger) newClaimCommand(id events.EffectID) aggregate.Command {
	return aggregate.ClaimEffect{EffectID: id, IntentSHA256: w.state.Effect(id).IntentSHA256(), Dispatcher: dispatcher,
		NonceSHA256: aggregate.DigestNonce("nonce"), DeadlineMS: 2000}
}

func (w *simulatedLedger) newReportCommand(id events.EffectID, o events.Outcome) aggregate.Command {
	return aggregate.Report{EffectID: id, IntentSHA256: w.state.Effect(id).IntentSHA256(), Nonce: "nonce",
		Result: aggregate.Result{Outcome: o, Reason: events.ReasonClassified, Evidence: events.Evidence{Source: "adapter", Detail: string(o), At: w.at}}}
}

// execute decides the given commands and appends the resulting events to the log as a single entry.
func (w *simulatedLedger) execute(commands ...aggregate.Command) []aggregate.Decision {
	w.tb.Helper()
	branch := w.state.Branch()
	if w.snapshot != nil && w.snapshot() != nil {
		branch.Evict(w.snapshot(), 1)
	}
	head := branch.Head()
	entry := events.Entry{V: events.Format, LedgerID: "01LEDGER", Seq: head.Seq + 1, Prev: head.SHA256, Time: w.at, Writer: "01WRITER"}
	var encoded [][]byte
	var out []aggregate.Decision
	for _, c := range commands {
		d := branch.Decide(c, aggregate.Input{At: w.at, ID: w.nextBaseID(), Seq: entry.Seq, Index: len(entry.Events)})
		entry.Events, encoded = append(entry.Events, d.Events...), append(encoded, d.Encoded...)
		out = append(out, d)
	}
	if len(encoded) == 0 {
		return out
	}
	stored := events.SealEncoded(entry, encoded)
	if err := w.log.Append(context.Background(), stored); err != nil {
		w.tb.Fatal(err)
	}
	branch.Seal(stored.Seq, stored.SHA256, w.at)
	if handed := branch.BranchTouched(); w.folded != nil {
		w.folded[stored.SHA256] = handed
	}
	w.state = branch
	w.entries = append(w.entries, stored)
	w.at = w.at.Add(time.Millisecond)
	return out
}

// nextBaseID returns the base ID for the next decision. The IDs are deterministic and increasing.
func (w *simulatedLedger) nextBaseID() ulid.ULID {
	w.ids++
	var id ulid.ULID
	_ = id.SetTime(ulid.Timestamp(w.at.Time()))
	for i := range 8 {
		id[6+i] = byte(w.ids >> (8 * (7 - i)))
	}
	return id
}

// mustExecute is like [simulatedLedger.execute], but fails the test if a command is refused.
func (w *simulatedLedger) mustExecute(commands ...aggregate.Command) []aggregate.Decision {
	w.tb.Helper()
	out := w.execute(commands...)
	for i, d := range out {
		if d.Refusal != nil {
			w.tb.Fatalf("%T: %v", commands[i], d.Refusal)
		}
	}
	return out
}

// createAdmittedEffect creates an admitted effect and returns its ID.
func (w *simulatedLedger) createAdmittedEffect() events.EffectID {
	w.tb.Helper()
	return w.mustExecute(w.newPrepareCommand(producer, "charge", "root", "r1", true))[0].EffectID
}

// createSettledEffect creates an effect, settles it with the outcome `succeeded`, and returns its
// ID.
func (w *simulatedLedger) createSettledEffect() events.EffectID {
	w.tb.Helper()
	id := w.createAdmittedEffect()
	w.mustExecute(w.newClaimCommand(id))
	w.mustExecute(w.newReportCommand(id, events.OutcomeSucceeded))
	return id
}

// replayEntries returns the state that results from applying the first n entries of the log.
func (w *simulatedLedger) replayEntries(n uint64) *aggregate.State {
	s := aggregate.New()
	for i := range w.entries[:n] {
		s.Apply(&w.entries[i])
	}
	return s
}
