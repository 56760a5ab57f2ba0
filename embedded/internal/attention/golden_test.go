package attention

import (
	"encoding/json/v2"
	"flag"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

var update = flag.Bool("update", false, "rewrite testdata/items.jsonl; then update cmd/effectd/internal/effects, which renders it")

// Each history stands for the causes that have similar remedies. The first cause is its own.
var histories = []struct {
	causes string
	stage  func(*ledger)
}{
	{"unknown unfinished", func(w *ledger) { w.end(w.submit(9), events.OutcomeUnknown, 0) }},
	{"failed rejected duplicate_effect operation_retired effect_context_mismatch business_key_outdated condition_unmet unsendable",
		func(w *ledger) { w.end(w.submit(9), events.OutcomeFailed, 0) }},
	{"charged", func(w *ledger) { w.end(w.submit(9), events.OutcomeFailed, 9) }},
	{"partial in_doubt run_finished", func(w *ledger) { w.end(w.submit(9), events.OutcomePartial, 5) }},
	{"contradicted", func(w *ledger) {
		w.do(w.Report(w.end(w.submit(9), events.OutcomeFailed, 0), events.OutcomeSucceeded, nil))
	}},
	{"key_reserved", func(w *ledger) {
		w.register(7, "")
		w.do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: w.submit(9)})
		w.Do(rehearsal.Submit(rehearsal.Producer, "bill", string(w.request(9).Request.Payload), "another", "step"))
	}},
	{"returned", func(w *ledger) { w.takeBack(false) }},
	{"key_released", func(w *ledger) { w.takeBack(true) }},
	{"not_retried not_sent credential_changed token_removed", func(w *ledger) { w.do(w.RateLimited(w.do(w.Claim(w.submit(9))))) }},
	{"expired", func(w *ledger) {
		w.submit(9)
		w.Tick(time.Hour)
		w.do(aggregate.Sweep{Limit: 10})
	}},
	{"policy_denied", (*ledger).forbidBills},
	{"history_missing", (*ledger).loseHistory},
	{"superseded", func(w *ledger) { w.supersede(events.OutcomeSucceeded, 9) }},
	{"superseded", func(w *ledger) { w.supersede(events.OutcomeFailed, 0) }},
	{"budget_exceeded", func(w *ledger) { w.exceedBudget(20) }},
	{"not_admitted", func(w *ledger) {
		prepare := w.request(9)
		prepare.Admit = false
		w.do(prepare)
	}},
	{"limit_exceeded", func(w *ledger) { w.exceedLimit(events.TaskLimit{}) }},
	{"limit_exceeded", func(w *ledger) {
		w.setQuota(1)
		w.exceedLimit(events.TaskLimit{Per: events.PerResource})
	}},
	{"quota_exceeded", func(w *ledger) {
		w.setQuota(1)
		w.submit(101)
	}},
	{"stalled expiring retrying unreachable retry_after credential", func(w *ledger) { w.submit(9) }},
	{"stalled failing paused", (*ledger).holdBacklog},
}

func (w *ledger) takeBack(releasesKey bool) {
	w.do(w.Correct(rehearsal.Operator, w.end(w.submit(9), events.OutcomeSucceeded, 9), events.Amounts{"usd_cents": 0}, releasesKey))
}

func (w *ledger) exceedLimit(l events.TaskLimit) {
	l.Unit, l.Max, l.Window = "usd_cents", 1, "60s"
	w.do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Limits: &[]events.TaskLimit{l}}))
	w.Do(w.request(9))
}

// exceedBudget spends 9 of 10 cents, and then requests n more payments of 9 cents.
func (w *ledger) exceedBudget(n int) {
	w.end(w.submit(9), events.OutcomeSucceeded, 9)
	w.do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Budgets: events.Amounts{"usd_cents": 10}}))
	for range n {
		w.steps++
		w.Do(w.request(9))
	}
}

// describe returns the item of a group that the test has made up.
func (w *ledger) describe(g projector.ConcernGroup) Item {
	b := &builder{Sources: Sources{Now: w.At}, state: w.State, demands: map[events.Tenant]demand{}}
	b.groups = []groupAdvice{b.newAdvice(g)}
	return b.describeEffects(b.groups[0])
}

func TestChoicesForSeveralEffectsArePlural(t *testing.T) {
	pronoun := regexp.MustCompile(`\bits?\b`)
	for _, h := range histories {
		w := newLedger(t)
		h.stage(w)
		w.Tick(2 * aggregate.AttentionGrace)
		own := w.item()
		for _, c := range w.describe(projector.ConcernGroup{Cause: own.Cause, Operation: own.Operation, Count: 2, Samples: own.Samples}).Choices {
			if pronoun.MatchString(strings.TrimPrefix(c.Text, "once the policy allows it")) {
				t.Errorf("%s: choice = %q, want the plural", own.Cause, c.Text)
			}
		}
	}
}

func stageEffectItems(t *testing.T) (all []wire.AttentionItem) {
	for _, h := range histories {
		w, causes := newLedger(t), strings.Fields(h.causes)
		h.stage(w)
		w.Tick(2 * aggregate.AttentionGrace)
		own := w.item()
		if string(own.Cause) != causes[0] {
			t.Errorf("cause = %s, want %s", own.Cause, causes[0])
		}
		all = append(all, own.AttentionItem)
		for _, cause := range causes[1:] {
			item := w.describe(projector.ConcernGroup{Cause: wire.AttentionCause(cause), Operation: own.Operation,
				Count: own.Count, Amounts: own.Amounts, Since: own.Since, Samples: own.Samples})
			item.composeMessage()
			all = append(all, item.AttentionItem)
		}
	}
	return all
}

func stageRequestItems(t *testing.T) []wire.AttentionItem {
	w := newLedger(t)
	x := Sources{Denials: []*wire.Denial{{Tenant: "main", Operation: "bill", Code: wire.BindingMismatch, Time: w.At}},
		Stuck: []Stuck{{Undecided: intake.Undecided{Caller: rehearsal.Producer, QueuedAt: w.At, Operation: "bill"},
			Behind: &wire.Pause{PauseScope: wire.PauseScope{Operation: "charge"}}}}}
	for _, c := range []RefusalCause{{Code: wire.Unauthenticated, TokenID: "0123456789abcdef"}, {Code: wire.UnknownOperation, Operation: "refund"}} {
		c.Tenant, c.Principal = rehearsal.Producer.Tenant, rehearsal.Producer.Principal
		x.Refusals = append(x.Refusals, Refusal{RefusalCause: c, Count: 70, Since: w.At, At: w.At})
	}
	return append(w.report(x, &rehearsal.Operator).Reply().Items, FailedStore(w.At, "the disk was full"), FullStorage(w.At, "5 of 5 effect_records are in use"),
		QueueOutage(w.At, "the stream "+wire.RequestStream+" is missing", "", choice{}))
}

func stageKeyItems(t *testing.T) []wire.AttentionItem {
	w := newLedger(t)
	const key = "ek_" + string(events.ZeroDigest)
	w.do(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(rehearsal.Bill(1).Text, "name: bill", "name: payout", 1) + `secrets: [HOOK]
webhook: {verify: {scheme: stripe, secret: HOOK}, key: request.json.key, rules: [{when: request.json.failed, outcome: failed, final: true}]}
`)})
	w.do(aggregate.RecordAlreadySent{Operation: "payout", IdempotencyKeys: []string{key}})
	w.do(aggregate.ReportKey{Operation: "payout", KeyReported: events.KeyReported{Fingerprint: events.ZeroDigest, IdempotencyKey: key, Outcome: events.OutcomeFailed}})
	return w.report(Sources{}, &rehearsal.Operator).Reply().Items
}

func TestItemOfEveryCause(t *testing.T) {
	var got string
	for _, item := range slices.Concat(stageEffectItems(t), stageRequestItems(t), stageKeyItems(t)) {
		if !slices.ContainsFunc(item.Choices, func(c choice) bool { return c.Command == item.Remedy }) {
			t.Errorf("choices = %+v, want one with the remedy %q", item.Choices, item.Remedy)
		}
		texts := append([]string{item.Summary}, item.Details...)
		for _, c := range item.Choices {
			texts = append(texts, c.Text)
		}
		if text := strings.Join(texts, "; "); strings.Contains(text, "(effectd ") {
			t.Errorf("%q has a command, want it in a choice, where it can select the tenant", text)
		}
		line, _ := json.Marshal(item, json.Deterministic(true))
		got += string(line) + "\n"
	}
	source, _ := os.ReadFile("../../../aggregate/words/cause.go")
	declared := regexp.MustCompile(`(?m)^\twire\.Attention.*: +"(.*)",$`).FindAllStringSubmatch(string(source), -1)
	if len(declared) == 0 {
		t.Error("found no causes in the source, want all")
	}
	for _, m := range declared {
		if !strings.Contains(got, m[1]) {
			t.Errorf("no item says %q, want one for every cause", m[1])
		}
	}
	const golden = "testdata/items.jsonl"
	if *update {
		os.WriteFile(golden, []byte(got), 0o644)
	}
	if want, err := os.ReadFile(golden); string(want) != got {
		t.Errorf("the items differ from %s (%v); run with -update, and read the difference", golden, err)
	}
}
