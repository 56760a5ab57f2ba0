package aggregate_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"pgregory.net/rapid"
)

// guaranteeSet is the set of guarantees that a test contract is intended to provide.
type guaranteeSet struct{ query, absence, key, cost bool }

func (g guaranteeSet) has(x events.Guarantee) bool {
	return map[events.Guarantee]bool{events.GuaranteeQuery: g.query, events.GuaranteeConclusiveAbsence: g.absence,
		events.GuaranteeKeyEnforced: g.key, events.GuaranteeFiniteCost: g.cost}[x]
}

func (g guaranteeSet) newRegisterCommand(name string) aggregate.RegisterOperation {
	text := "name: " + name + "\nversion: 1\ninput: {type: object}\nresource: " + name + "\nadapter: {kind: http, method: POST, url: \"http://127.0.0.1:8099/x\"}\n"
	if g.cost {
		text += "cost: {}\n"
	}
	if g.key {
		text += "idempotency: {scope: all, retention: 24h, concurrent: true, mismatch_rejected: true}\n"
	}
	if g.query {
		text += fmt.Sprintf("reconcile:\n  query: {url: \"http://127.0.0.1:8099/x\"}\n  rules: [{when: response.status == 404, not_found: true}]\n  not_found_is_conclusive: %t\n", g.absence)
	}
	return aggregate.RegisterOperation{Contract: rehearsal.Contract(text)}
}

// guaranteePolicies lists the Cedar policies that the test chooses from. Some of them depend on a
// contract's guarantees.
var guaranteePolicies = []string{
	`permit(principal, action, resource);`,
	`permit(principal, action == Action::"request_approval", resource);`,
	`permit(principal, action, resource) when { context.supports.contains("key_enforced") }; permit(principal, action == Action::"request_approval", resource);`,
	`permit(principal, action, resource); forbid(principal, action == Action::"commit", resource) unless { context.supports.containsAny(["query", "finite_cost"]) };`,
	rehearsal.DenyAll,
}

// strictTask is the ID of a task that requires two guarantees for itself and its descendants.
const strictTask events.TaskID = "strict"

// TestRequiredGuarantees generates random combinations of policies, tasks, requests and contracts.
// It checks that an effect is admitted only if its contract provides the required guarantees.
func TestRequiredGuarantees(t *testing.T) {
	admitted, withheld := 0, 0
	rapid.Check(t, func(t *rapid.T) {
		w, pick := rehearsal.New(), newUniformPicker(t)
		some := func() (out []events.Guarantee) {
			for _, g := range []events.Guarantee{events.GuaranteeConclusiveAbsence, events.GuaranteeFiniteCost, events.GuaranteeKeyEnforced, events.GuaranteeQuery} {
				if pick(6) == 0 {
					out = append(out, g)
				}
			}
			return out
		}
		contracts, tasks := map[events.OperationName]guaranteeSet{}, []events.TaskID{"t", strictTask}
		wanted := map[events.TaskID][]events.Guarantee{strictTask: {events.GuaranteeConclusiveAbsence, events.GuaranteeQuery}}
		required := map[events.EffectID][]events.Guarantee{}
		open := w.OpenTask(rehearsal.Operator, strictTask, "", events.Amounts{}, rehearsal.Producer)
		open.Request.Require = wanted[strictTask]
		if d := w.Do(open); d.Refusal != nil {
			t.Fatalf("opening the task was refused: %v", d.Refusal)
		}
		for range 40 + pick(80) {
			switch pick(8) {
			case 0:
				name := fmt.Sprintf("op-%d", len(contracts))
				g := guaranteeSet{query: pick(3) > 0, key: pick(2) == 0, cost: pick(2) == 0}
				g.absence = g.query && pick(2) == 0
				if d := w.Do(g.newRegisterCommand(name)); d.Refusal != nil {
					t.Fatalf("registering the operation was refused: %v", d.Refusal)
				}
				contracts[events.OperationName(name)] = g
			case 1:
				w.Do(aggregate.ChangePolicy{Text: guaranteePolicies[pick(len(guaranteePolicies))]})
			case 2:
				id, parent := events.TaskID(fmt.Sprintf("task-%d", len(tasks))), tasks[pick(len(tasks))]
				child := w.OpenTask([]aggregate.Caller{rehearsal.Producer, rehearsal.Operator}[pick(2)], id, parent, events.Amounts{}, rehearsal.Producer)
				if child.Request.Require = some(); w.Do(child).Refusal == nil {
					tasks, wanted[id] = append(tasks, id), slices.Concat(child.Request.Require, wanted[parent])
				}
			case 3:
				w.State.EachEffect(func(e *aggregate.Effect) bool {
					if e.State == wire.StatePrepared {
						w.Do(w.Approve(rehearsal.Approver, e.ID))
						return false
					}
					return true
				})
			case 4:
				w.State.EachEffect(func(e *aggregate.Effect) bool {
					if e.State == wire.StatePermitted {
						w.Do(w.Admit(rehearsal.Producer, e.ID))
						return false
					}
					return true
				})
			default:
				r := wire.PrepareRequest{TaskID: tasks[pick(len(tasks))], Operation: events.OperationName(fmt.Sprintf("op-%d", pick(len(contracts)+1))),
					Payload: events.Raw(`{}`), Require: some(), SealedContext: rehearsal.Sealed("run", events.CausalID(fmt.Sprint(len(w.Entries))))}
				cmd := rehearsal.PrepareAs(rehearsal.Producer, r)
				cmd.Admit = pick(2) == 0
				d := w.Do(cmd)
				if d.Refusal != nil && d.Refusal.Code == wire.Unsupported {
					withheld++
					if len(d.Events) > 0 {
						t.Fatal("the refused request emitted events")
					}
				}
				if d.EffectID != "" {
					required[d.EffectID] = slices.Concat(r.Require, wanted[r.TaskID])
				}
			}
			w.State.EachEffect(func(e *aggregate.Effect) bool {
				g := contracts[e.Operation()]
				for _, want := range required[e.ID] {
					if !g.has(want) {
						t.Fatalf("%s was prepared in %s without %s", e.Operation(), e.TaskID(), want)
					}
				}
				if e.Admission != nil && w.State.Under(w.State.Task("main", e.TaskID()), strictTask) {
					if admitted++; !g.query || !g.absence {
						t.Fatalf("%s was admitted below a task that requires query and conclusive_absence: %+v", e.Operation(), g)
					}
				}
				return true
			})
		}
		a := audit.New()
		for _, s := range w.Entries {
			a.Entry(s)
		}
		if r := a.Report(); r.First != nil {
			t.Fatalf("first finding = %+v, want none", r.First)
		}
	})
	if admitted == 0 || withheld == 0 {
		t.Errorf("%d admitted, %d refused; want some of both", admitted, withheld)
	}
}

// The audit detects an effect that was prepared without the guarantees that its task requires. In
// log format 1, a request that requires guarantees is refused.
func TestRequiredGuaranteesAreAudited(t *testing.T) {
	w := rehearsal.New()
	open := w.OpenTask(rehearsal.Operator, strictTask, "", events.Amounts{"usd_cents": 100}, rehearsal.Producer)
	open.Request.Require = []events.Guarantee{events.GuaranteeQuery}
	mustSucceed(t, w.Do(open))
	if again := mustSucceed(t, w.Do(open)); !again.Repeat {
		t.Error("reopening the task was not a repeat")
	}
	other := open
	other.Request.Require = nil
	wantRefusal(t, w.Do(other), wire.TaskExists)
	r := wire.PrepareRequest{TaskID: strictTask, Operation: "note", Payload: events.Raw(`{}`), SealedContext: rehearsal.Sealed("r", "1")}
	d := w.Do(rehearsal.PrepareAs(rehearsal.Producer, r))
	if wantRefusal(t, d, wire.Unsupported); d.Refusal != nil && d.Refusal.Message != "note v1 does not guarantee query (required by task strict)" {
		t.Error(d.Refusal)
	}
	r.Operation, r.Payload, r.Require = "charge", events.Raw(`{"account":"a","amount":1}`), []events.Guarantee{events.GuaranteeKeyEnforced}
	e := w.State.Effect(mustSucceed(t, w.Do(rehearsal.PrepareAs(rehearsal.Producer, r))).EffectID)
	if !slices.Equal(e.Prepared.Require, []events.Guarantee{events.GuaranteeKeyEnforced, events.GuaranteeQuery}) {
		t.Errorf("%v", e.Prepared.Require)
	}
	for name, forge := range map[string]func(*events.Prepared){
		"a task requires the guarantee query": func(p *events.Prepared) { p.Require = nil },
		"required guarantee [audit]":          func(p *events.Prepared) { p.Require = append([]events.Guarantee{"audit"}, p.Require...) },
	} {
		a := audit.New()
		for _, s := range w.Entries {
			s.Events = slices.Clone(s.Events)
			for i := range s.Events {
				if p, ok := s.Events[i].Data.(events.Prepared); ok {
					forge(&p)
					s.Events[i].Data = p
				}
			}
			a.Entry(s)
		}
		if first := a.Report().First; first == nil || !strings.Contains(first.Message, name) {
			t.Errorf("%s: %+v", name, first)
		}
	}

	old := rehearsal.NewInFormat1()
	wantRefusal(t, old.Do(open), wire.Unsupported)
	r.TaskID = "t"
	wantRefusal(t, old.Do(rehearsal.PrepareAs(rehearsal.Producer, r)), wire.Unsupported)
	wantRefusal(t, old.Do(aggregate.ChangePolicy{Text: guaranteePolicies[2]}), wire.Unsupported)
}
