package aggregate_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A toolWorld has two guarded and two MCP operations. Only "allowed" needs no approval.
type toolWorld struct {
	*rehearsal.World
	t *testing.T
}

func newToolWorld(t *testing.T) toolWorld { return addTools(t, rehearsal.New()) }

func addTools(t *testing.T, world *rehearsal.World) toolWorld {
	const guarded, mcp = "{kind: nats, guarded: true}", `{kind: mcp, url: "http://127.0.0.1:1/mcp", tool: t}`
	w := toolWorld{world, t}
	for name, adapter := range map[string]string{"asked": guarded, "allowed": guarded, "edit": mcp, "move": mcp} {
		w.must(aggregate.RegisterOperation{Contract: rehearsal.Contract("name: " + name + "\nadapter: " + adapter + `
version: 1
input: {type: object, required: [tool], properties: {tool: {type: string}, path: {type: string}, source: {type: string}, text: {type: string},
  arguments: {type: string}}}
exposes: [tool, path, source, text, arguments]
resource: files/${payload.tool}
outcomes: [{when: response.status == 0, outcome: succeeded}]
`)})
	}
	w.must(aggregate.ChangePolicy{Text: `permit(principal, action, resource);
forbid(principal, action == Action::"commit", resource) unless { resource == Operation::"allowed" };`})
	return w
}

func (w toolWorld) must(c aggregate.Command) events.EffectID {
	w.t.Helper()
	return mustSucceed(w.t, w.Do(c)).EffectID
}

func (w toolWorld) request(o events.OperationName, tool, members string) events.EffectID {
	w.t.Helper()
	return w.must(rehearsal.Submit(rehearsal.Producer, o, fmt.Sprintf(`{"tool":%q,%s}`, tool, members), "run", events.CausalID(fmt.Sprint(w.State.Seq()))))
}

func digestMember(arguments string) string {
	return fmt.Sprintf(`"arguments_sha256": %q`, events.DigestBytes([]byte(arguments)))
}

// answer sends a call, and reports a status that matches no rule.
func (w toolWorld) answer(id events.EffectID, status int64) {
	w.must(w.Claim(id))
	r := w.Report(id, events.OutcomeUnknown, nil)
	r.Result.Reason, r.Result.Evidence.Status, r.Result.Evidence.Detail = events.ReasonUnclassified, status, operation.Verdict{}.NoMatch()
	w.must(r)
}

func (w toolWorld) wantEarlier(what string, id events.EffectID, want string) {
	w.t.Helper()
	var all []string
	for _, x := range w.State.Pending(rehearsal.Approver, w.State.Effect(id), w.At).Earlier {
		all = append(all, strings.TrimSpace(string(x.Operation)+" "+string(x.State)))
	}
	if got := strings.Join(all, ", "); got != want {
		w.t.Errorf("%s: earlier calls = %q, want %q", what, got, want)
	}
}

func TestApproverSeesRepeatedGuardedCall(t *testing.T) {
	w := newToolWorld(t)
	first := w.request("allowed", "write", digestMember("a"))
	second := w.request("asked", "write", digestMember("a"))
	w.wantEarlier("before the claim", second, "allowed admitted")
	w.wantEarlier("another tool", w.request("asked", "delete", digestMember("a")), "")
	w.wantEarlier("other arguments", w.request("asked", "write", digestMember("b")), "")
	w.must(w.Claim(first))
	w.wantEarlier("while it runs", second, "allowed dispatched")
	w.must(w.Report(first, events.OutcomeSucceeded, nil))
	w.wantEarlier("a third request", w.request("asked", "write", digestMember("a")), "asked prepared")
	w.wantEarlier("after its success", second, "allowed settled")

	w.answer(w.request("allowed", "write", digestMember("c")), 5)
	w.Tick(time.Minute)
	w.wantEarlier("after no answer", w.request("asked", "write", digestMember("c")), "allowed unknown")
}

// Two guards may both have found no earlier call, so the ledger must refuse the second.
func TestPolicyPermitsNoRepeatOfAnOpenGuardedCall(t *testing.T) {
	w := newToolWorld(t)
	repeat := rehearsal.Submit(rehearsal.Producer, "allowed", `{"tool":"write",`+digestMember("a")+`}`, "run", "repeat")
	first := w.request("allowed", "write", digestMember("a"))
	wantRefusal(t, w.Do(repeat), wire.DuplicateEffect)
	w.answer(first, 5)
	wantRefusal(t, w.Do(repeat), wire.DuplicateEffect)
	w.Tick(time.Minute)
	w.request("allowed", "write", digestMember("b"))
}

func TestGuardedToolErrorIsNoFailedSend(t *testing.T) {
	for status, want := range map[int64]wire.Advice{1: wire.AdviceCheckFirst, 5: wire.AdviceAskOperator} {
		w := newToolWorld(t)
		for _, arguments := range []string{"a", "b", "c"} {
			id := w.request("allowed", "write", digestMember(arguments))
			w.answer(id, status)
			if got := w.State.View(w.State.Effect(id), w.At).Advice; got != want {
				t.Errorf("status %d: advice = %s, want %s", status, got, want)
			}
		}
		if got, want := len(w.State.Head().FailingAt(w.At)) > 0, status != 1; got != want {
			t.Errorf("status %d: failing = %t, want %t", status, got, want)
		}
	}
}

func TestToolErrorMarksOnlyRelatedCalls(t *testing.T) {
	w := newToolWorld(t)
	failed := w.request("edit", "t", `"path":"a","text":"x"`)
	w.must(w.Approve(rehearsal.Approver, failed))
	w.answer(failed, 1)
	for _, c := range []struct{ operation, members, want string }{
		{"edit", `"path":"a","text":"y"`, "edit"},
		{"edit", `"path":"b","text":"x"`, "edit"},
		{"edit", `"text":"y"`, "edit"},
		{"move", `"source":"a"`, "edit"},
		{"edit", `"path":"b","text":"y"`, ""},
		{"move", `"source":"b"`, ""},
		{"move", `"text":"x"`, ""},
	} {
		w.wantEarlier(c.operation+" "+c.members, w.request(events.OperationName(c.operation), "t", c.members), c.want)
	}
}

func TestApproverSeesCallWithLostResult(t *testing.T) {
	w := newToolWorld(t)
	lost := w.request("allowed", "write", digestMember("a"))
	w.must(w.Claim(lost))
	w.must(w.Report(lost, events.OutcomeSucceeded, nil))
	session := `,"session":"S repeats ` + string(lost) + `"`
	w.wantEarlier("the same call", w.request("asked", "write", digestMember("a")+session), "allowed settled")
	w.wantEarlier("other arguments", w.request("asked", "write", digestMember("b")+session), "")
}

func TestListedCallHasOnlyShortExposedArguments(t *testing.T) {
	w := newToolWorld(t)
	const arguments = `{"title":"a b","body":"x\ny","to":[{"id":12345678901234567890}],"env":{"API_KEY":"k"},"max_tokens":5,"db":"pg://u:p@h"}`
	e := w.State.Effect(w.request("allowed", "write", fmt.Sprintf(`"directory":"/unexposed","arguments":%q`, arguments)))
	const want = "to.0.id 12345678901234567890, max_tokens 5, title a b, env.API_KEY (hidden), db (hidden)"
	if v := w.State.ListedView(e, w.At); v.ShortArguments != want || v.Directory != "" {
		t.Errorf("arguments = %q in %q, want %q and no directory", v.ShortArguments, v.Directory, want)
	}
}

// Random calls, settlements and waits, before and after an upgrade, use a limit as a simple model does.
func TestToolErrorCountsForItsHour(t *testing.T) {
	type call struct {
		id      events.EffectID
		at      events.Instant
		status  int64
		outcome events.Outcome
	}
	const most, recorded = 4, 4
	seed := tiertest.Seed(t)
	for n := range tiertest.Pick[uint64](4, 20, 500) {
		// The calls before the upgrade are those of a recorded log in format 5.
		pick, w := rand.New(rand.NewPCG(0, n%recorded)).IntN, addTools(t, rehearsal.ReenactNamed(t, fmt.Sprint(n%recorded)))
		limits := []events.TaskLimit{{Unit: aggregate.UnitEffects, Max: most, Window: events.WindowHour}}
		w.must(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Limits: &limits}))
		var calls []call
		for step := range 50 {
			var want int64
			for _, c := range calls {
				isWindowed := c.status == 1 && w.State.Format() >= 6
				switch {
				case c.outcome == events.OutcomeNoEffect:
				case c.outcome == "" && !isWindowed, c.at.Time().Hour() == w.At.Time().Hour():
					want++
				}
			}
			if got := w.State.LimitStatuses(w.State.Task("main", "t"), w.At, aggregate.LimitScope{})[0].Used; got != want {
				t.Fatalf("walk %d, step %d: used = %d, want %d", n, step, got, want)
			}
			switch {
			case step == 15:
				w.Upgrade()
				pick = rand.New(rand.NewPCG(seed, n)).IntN
			case want < most:
				c := call{w.request("allowed", "write", digestMember(fmt.Sprint(step))), w.At, []int64{1, 1, 1, 5}[pick(4)], ""}
				w.answer(c.id, c.status)
				calls = append(calls, c)
			case pick(2) == 0:
				w.Tick(25 * time.Minute)
			default:
				if c := &calls[pick(len(calls))]; c.outcome == "" {
					c.outcome = []events.Outcome{events.OutcomeNoEffect, events.OutcomeSucceeded}[pick(2)]
					w.must(w.Settle(rehearsal.Operator, c.id, c.outcome))
				}
			}
		}
		if faults := w.State.Check(); len(faults) > 0 || w.State.Format() < 6 {
			t.Fatalf("walk %d: faults = %v in format %d, want none after an upgrade", n, faults, w.State.Format())
		}
		checkAuditAndDigest(t, w.World)
	}
}
