package e2e

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file generates the manual's table of remedies from the verdicts of staged steps.

// A stagedStep is one step on the ledger's real rules.
type stagedStep struct {
	*rehearsal.World
	t  *testing.T
	id events.EffectID
}

func (s *stagedStep) do(c aggregate.Command) {
	s.t.Helper()
	if d := s.Do(c); d.Refusal != nil {
		s.t.Fatalf("%T: refusal = %v, want none", c, d.Refusal)
	}
}

func stagedRequest(operation events.OperationName, account string, cents int) aggregate.Prepare {
	return rehearsal.Submit(rehearsal.Producer, operation, fmt.Sprintf(`{"account":%q,"amount":%d}`, account, cents), "run", "step")
}

// submit ignores a refusal, which some situations need.
func (s *stagedStep) submit(c aggregate.Prepare) { s.id = s.Do(c).EffectID }

func (s *stagedStep) claim() {
	s.submit(stagedRequest("charge", "a", 9))
	s.do(s.Claim(s.id))
}

func (s *stagedStep) send(o events.Outcome, cost events.Amounts) {
	s.claim()
	s.do(s.Report(s.id, o, cost))
}

// call performs a function with once.
func (s *stagedStep) call(o events.Outcome) {
	s.do(aggregate.RegisterOperation{Contract: rehearsal.Contract("name: refund\nversion: 1\nadapter: {kind: caller}\n")})
	s.do(aggregate.ChangePolicy{Text: "permit(principal, action, resource);"})
	begin := rehearsal.Submit(rehearsal.Producer, "refund", "{}", wire.CallerRun("refund"), "key")
	begin.NonceSHA256 = aggregate.DigestNonce("secret")
	s.submit(begin)
	claim := s.Claim(s.id)
	claim.NonceSHA256, claim.CredentialSHA256 = begin.NonceSHA256, ""
	s.do(claim)
	s.do(aggregate.FinishCall{Caller: rehearsal.Producer, EffectID: s.id, Nonce: "secret", Result: aggregate.Result{Outcome: o}})
}

var noCents = events.Amounts{"usd_cents": 0}

var stagedSituations = []struct {
	name  string
	stage func(*stagedStep)
}{
	{"Waits for approval", func(s *stagedStep) {
		s.do(aggregate.ChangePolicy{Text: rehearsal.ApproveAll})
		s.submit(stagedRequest("charge", "a", 9))
	}},
	{"Is paused", func(s *stagedStep) {
		s.submit(stagedRequest("charge", "a", 9))
		s.do(aggregate.Pause{Caller: rehearsal.Operator, Reason: "outage"})
	}},
	{"Exceeds the budget", func(s *stagedStep) { s.submit(stagedRequest("charge", "a", 20_000)) }},
	{"Expired unsent", func(s *stagedStep) {
		s.submit(stagedRequest("charge", "a", 9))
		s.At = s.State.View(s.State.Effect(s.id), s.At).ExpiresAt
		s.do(aggregate.Sweep{Limit: 10})
	}},
	{"Was throttled", func(s *stagedStep) {
		s.claim()
		s.do(s.RateLimited(s.id))
	}},
	{"Was declined", func(s *stagedStep) { s.send(events.OutcomeFailed, noCents) }},
	{"Failed at a cost", func(s *stagedStep) { s.send(events.OutcomeFailed, nil) }},
	{"Lost its response", func(s *stagedStep) { s.send(events.OutcomeUnknown, nil) }},
	{"Was [returned](outcomes.md#pay-a-returned-payment-again)", func(s *stagedStep) {
		s.send(events.OutcomeSucceeded, nil)
		s.do(s.Correct(rehearsal.Operator, s.id, noCents, true))
	}},
	{"Is a `once` that raised an error", func(s *stagedStep) { s.call(events.OutcomeUnknown) }},
	{"Is a `once` that was declined", func(s *stagedStep) { s.call(events.OutcomeFailed) }},
	{"Was [denied by the policy](#after-a-denial), without a business key", func(s *stagedStep) { s.submit(stagedRequest("charge", "forbidden", 9)) }},
}

// stoppingVerbs end a step or its report, and never lead to its action.
var stoppingVerbs = []wire.Verb{wire.EffectAcknowledge, wire.EffectDismiss, wire.PermitRevoke}

func (r referenceTables) addRemedies(t *testing.T) {
	for _, situation := range stagedSituations {
		s := &stagedStep{World: rehearsal.New(), t: t}
		s.do(aggregate.RegisterOperation{Contract: rehearsal.RetryingCharge()})
		situation.stage(s)
		s.Tick(stagedWait)
		verdict := s.State.Verdict(s.id, aggregate.Conditions{}, s.At)
		if verdict == nil {
			t.Fatalf("%s: the step has no verdict, want one", situation.name)
		}
		var byProducer, byOthers, stops []string
		for _, remedy := range verdict.Remedies {
			switch name := nameRemedy(remedy); {
			case slices.Contains(stoppingVerbs, remedy.Verb):
				stops = append(stops, name)
			case remedy.Who == events.RoleProducer:
				byProducer = append(byProducer, name)
			default:
				byOthers = append(byOthers, name)
			}
		}
		cell := func(names []string) string { return cmp.Or(strings.Join(slices.Compact(names), ", "), "–") }
		r.addRow(t, "remedies", "The step | Its fate | Its producer continues | A person continues | An operator stops",
			situation.name, "`"+string(verdict.Fate)+"`", cell(byProducer), cell(byOthers), cell(stops))
	}
}

// stagedWait is longer than a step stays underway before it needs attention.
const stagedWait = 2 * time.Minute

// nameRemedy returns a remedy's command with only the flags that select it, and its prerequisites.
func nameRemedy(r wire.Remedy) string {
	if r.Verb == wire.EffectBegin {
		return "the same call"
	}
	command := strings.Fields(words.RemedyCommand(r, ""))
	name := command[1:2]
	for _, flag := range []string{"--retry", "--replace", "--cost UNIT=0", "--release-key"} {
		if strings.Contains(strings.Join(command, " ")+" ", " "+flag+" ") {
			name = append(name, flag)
		}
	}
	return strings.TrimSpace("`" + strings.Join(name, " ") + "` " + words.Prerequisites(r))
}
