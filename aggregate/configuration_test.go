package aggregate_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// newFormatDependentContract returns a version of the operation "note" whose payload and cost are
// interpreted differently in different log formats.
func newFormatDependentContract(version string) *operation.Contract {
	return rehearsal.Contract(strings.NewReplacer("VERSION", version).Replace(`name: note
version: VERSION
input: {type: object, properties: {to: {type: string, format: email}, pages: {type: number}}}
resource: notes
exposes: [to]
cost: {wires: "int(payload.pages / 8 * 10)"}
adapter: {kind: nats}
`))
}

// A contract is always interpreted according to the log format in which it was registered, even
// after the log has been upgraded (invariant O11).
func TestContractKeepsItsRegistrationFormat(t *testing.T) {
	w := rehearsal.Reenact(t, 1)
	mustSucceed(t, w.Do(aggregate.RegisterOperation{Contract: newFormatDependentContract("2")}))
	w.Upgrade()
	mustSucceed(t, w.Do(w.RegisterBeside(newFormatDependentContract("3"))))

	submit := func(version int64, causal events.CausalID, payload string) aggregate.Decision {
		cmd := rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: "t", Operation: "note", Version: version,
			Payload: events.Raw(payload), SealedContext: rehearsal.Sealed("run", causal)})
		cmd.Admit = true
		return w.Do(cmd)
	}
	mustSucceed(t, submit(2, "1", `{"to":"nobody","pages":8}`))
	half := rehearsal.Submit(rehearsal.Producer, "note", `{"to":"nobody","pages":4}`, "run", "1").Payload
	if got, err := w.State.Operation("note", 2).Contract.Bound(half); err != nil || got["wires"] != 0 {
		t.Errorf("the old contract costs %v (%v), want 0 wires", got, err)
	}
	wantRefusal(t, submit(3, "2", `{"to":"nobody","pages":4}`), wire.InputSchemaViolation)
	second := mustSucceed(t, submit(3, "3", `{"to":"a@b.example","pages":4}`))
	if got := w.State.Effect(second.EffectID).Prepared.Binding.MaxCost["wires"]; got != 5 {
		t.Errorf("the new contract costs %d", got)
	}

	a := audit.New()
	for _, s := range w.Entries {
		a.Entry(s)
	}
	if r := a.Report(); r.First != nil || r.Digest != w.State.Digest() {
		t.Errorf("first finding = %+v, want none and the digest of the state", r.First)
	}
	back := aggregate.New()
	w.State.EachRecord(func(k aggregate.Key, b []byte) {
		if err := back.Load(k, b); err != nil {
			t.Fatal(err)
		}
	})
	if back.Digest() != w.State.Digest() || back.Operation("note", 2).Contract.Format != 1 || back.Operation("note", 3).Contract.Format != events.NewestLogFormat {
		t.Error("the restored contracts have the wrong format")
	}
}

const evidenceContract = `name: note
version: 2
input: {type: object}
resource: notes
cost: {}
audit: [receipt]
cleanup: [hold]
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/notes"}
precondition: {header: If-Match, from: precondition.etag, required: true}
outcomes:
  - {when: response.status == 200, outcome: succeeded, audit: {receipt: response.json.id}, cleanup: {hold: response.json.over}}
`

// A success from any source is recorded only if it has the evidence that the contract requires. The
// audit detects a log that violates this rule.
func TestSuccessRequiresMandatoryEvidence(t *testing.T) {
	w := rehearsal.New()
	mustSucceed(t, w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(evidenceContract)}))
	wantRefusal(t, w.Do(rehearsal.Submit(rehearsal.Producer, "note", `{}`, "run", "0")), wire.PreconditionRequired)
	sent := func(causal events.CausalID) events.EffectID {
		cmd := rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: "t", Operation: "note", Payload: events.Raw(`{}`),
			Precondition: events.Raw(`{"etag":"7"}`), SealedContext: rehearsal.Sealed("run", causal)})
		cmd.Admit = true
		id := mustSucceed(t, w.Do(cmd)).EffectID
		mustSucceed(t, w.Do(w.Claim(id)))
		return id
	}
	const all = `{"audit":{"receipt":"r-1"},"cleanup":{"hold":true}}`
	good := sent("1")
	report := w.Report(good, events.OutcomeSucceeded, nil)
	report.Result.Evidence.Named = events.Raw(all)
	mustSucceed(t, w.Do(report))
	if e := w.State.Effect(good); e.State != wire.StateSettled || e.Settled.Outcome != events.OutcomeSucceeded {
		t.Errorf("state = %s, want settled as succeeded", e.State)
	}
	bare := sent("2")
	mustSucceed(t, w.Do(w.Report(bare, events.OutcomeSucceeded, nil)))
	e := w.State.Effect(bare)
	if e.State != wire.StateUnknown || e.Unknown.Reason != events.ReasonUnclassified || !strings.Contains(e.Unknown.Evidence.Detail, "without audit.receipt") {
		t.Errorf("state = %s with %+v, want unknown because audit.receipt is missing", e.State, e.Unknown)
	}
	settle := w.Settle(rehearsal.Operator, bare, events.OutcomeSucceeded)
	d := w.Do(settle)
	if wantRefusal(t, d, wire.InvalidRequest); d.Refusal != nil && d.Refusal.Field != "evidence.audit.receipt" {
		t.Errorf("refusal = %s, want the field evidence.audit.receipt", d.Refusal)
	}
	settle.Evidence.Named, settle.Signed = events.Raw(`{"audit":{"receipt":"r-2"},"cleanup":{"hold":true},"source":"the books"}`), nil
	mustSucceed(t, w.Do(settle))

	for forged, want := range map[bool]bool{false: false, true: true} {
		a := audit.New()
		for _, s := range w.Entries {
			if forged {
				s = withoutEvidence(s, `"receipt":"r-1"`)
			}
			a.Entry(s)
		}
		found := false
		for _, r := range a.Report().Rules {
			found = found || r.First != nil && strings.Contains(r.First.Message, "evidence is missing audit.receipt")
		}
		if found != want {
			t.Errorf("forged %t: found %t, %+v", forged, found, a.Report().First)
		}
	}
}

// withoutEvidence returns a copy of the entry in which `text` is removed from the evidence of every
// settlement.
func withoutEvidence(s events.Stored, text string) events.Stored {
	s.Events = append([]events.Event(nil), s.Events...)
	for i := range s.Events {
		if d, ok := s.Events[i].Data.(events.Settled); ok && len(d.Evidence.Named) > 0 {
			d.Evidence.Named = events.Raw(strings.Replace(string(d.Evidence.Named), text, "", 1))
			s.Events[i].Data = d
		}
	}
	return s
}

// Of two revisions that are loaded at the same time, the higher one wins in either order.
func TestLowerConfigRevisionCannotUndoHigher(t *testing.T) {
	w := rehearsal.New()
	_, _, matched := w.State.Policy()
	// The lower revision changes the policy after the higher one has compared its file with the log.
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: rehearsal.Policy + "// 5", ConfigRevision: 5}))
	wantRefusal(t, w.Do(aggregate.ApplyConfig{Revision: 6, Policy: matched}), wire.IllegalTransition)
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: rehearsal.Policy, ConfigRevision: 6}))
	mustSucceed(t, w.Do(aggregate.ApplyConfig{Revision: 6, Policy: matched + 2}))

	limits := rehearsal.Limits
	limits.EffectRecords++
	users := rehearsal.Users()
	for _, revision := range []int64{5, 6} {
		wantRefusal(t, w.Do(aggregate.ChangePolicy{Text: rehearsal.Policy + "// 5", ConfigRevision: revision}), wire.IllegalTransition)
		wantRefusal(t, w.Do(aggregate.ChangeLimits{Limits: limits, ConfigRevision: revision}), wire.IllegalTransition)
		wantRefusal(t, w.Do(aggregate.ChangeAccess{Users: users[1:], ConfigRevision: revision}), wire.IllegalTransition)
	}
	wantRefusal(t, w.Do(aggregate.ApplyConfig{Revision: 5}), wire.IllegalTransition)
	if got := w.State.Head().ConfigRevision; got != 6 {
		t.Errorf("applied revision = %d, want 6", got)
	}
}

// A schema's `format` keyword has no effect in log format 1. The ledger warns about it until the
// operation has a version that enforces it.
func TestIgnoredSchemaFormatsAreReported(t *testing.T) {
	w := rehearsal.Reenact(t, 1)
	register := func(version string) {
		t.Helper()
		c, err := operation.Compile("mail.yaml", []byte(`
name: mail
version: `+version+`
input: {type: object, properties: {to: {type: string, format: email}}}
resource: mail
cost: {mails: "1"}
adapter: {kind: http, method: POST, url: "https://mail.example/send"}
outcomes: [{when: response.status == 200, outcome: succeeded}]
`))
		if err != nil {
			t.Fatal(err)
		}
		mustSucceed(t, w.Do(aggregate.RegisterOperation{Contract: c}))
	}
	wantWarning := func(text string) {
		t.Helper()
		if got := w.State.DescribeUnenforcedRules(); len(got) != 1 || !strings.Contains(got[0], "operation mail") || !strings.Contains(got[0], text) {
			t.Errorf("warnings = %q, want one about the operation mail with %q", got, text)
		}
	}
	register("1")
	w.Upgrade()
	wantWarning("To enforce them, increase the version")
	register("2")
	if got := w.State.DescribeUnenforcedRules(); got != nil {
		t.Errorf("warnings after a new version = %q, want none", got)
	}
}

func TestPolicyCanHaveThousandsOfStatements(t *testing.T) {
	var text strings.Builder
	for i := range 3000 {
		fmt.Fprintf(&text, "permit (principal == Principal::\"main/p%d\", action == Action::\"commit\", resource);\n", i)
	}
	change := aggregate.ChangePolicy{Text: text.String() + rehearsal.Policy}
	w := rehearsal.New()
	mustSucceed(t, w.Do(change))
	mustSucceed(t, w.Do(submitCharge("c")))
	checkAudit(t, w)
}

func TestTrailIsLogged(t *testing.T) {
	w := rehearsal.New()
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a1","amount":5}`, "run", "pay")).EffectID
	w.Do(w.Abandon(id))
	got := len(w.Do(aggregate.RecordShred{Caller: rehearsal.Operator, Effects: []events.EffectID{id}}).Events)
	for _, incarnation := range []events.Incarnation{"former", w.State.Head().Writer().Incarnation} {
		got += len(w.Do(aggregate.RecordStop{Dispatcher: events.Dispatcher{Node: rehearsal.Node, Incarnation: incarnation}}).Events)
	}
	retired := w.Do(aggregate.RetireOperation{Name: "charge", Version: 1, Attribution: events.Attribution{By: "ana"}})
	if events.AttributionOf(retired.Events[0].Data).By != "" {
		got++
	}
	if got != 3 {
		t.Errorf("the log records %d of the erasure, the stop and the author, want 3", got)
	}
}
