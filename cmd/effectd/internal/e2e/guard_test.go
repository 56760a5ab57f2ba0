package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func TestGuardPerformsEachStepOnce(t *testing.T) {
	t.Parallel()
	p := newGuardedProject(t)
	a, b := p.start(t, "--allow", "put,fail,slow,job"), p.start(t, "--allow", "*", "--errors-fail", "fail")
	a.call("put", "one", "1", "Done")
	for _, s := range []*guardSession{a, b} {
		s.call("put", "one", "1", "Not performed now", "shop/put at 2", "That call was sent, and the tool returned a result")
		s.call("put", "one", "other", "Not performed now", "other arguments")
	}
	p.wantPerformed(t, "1", 1)
	b.call("put", "one more", "1", "Done")

	// Only the session that asked can use an approval, and only by calling again.
	a.call("pay", "two", "2", "waiting for approval", "http://")
	anywhere := invocation{dir: t.TempDir(), env: map[string]string{"XDG_STATE_HOME": filepath.Dir(p.data)}}
	anywhere.run(t, "approve", "--yes", string(p.effect(t, "two").EffectID)).want(t, 0)
	b.call("pay", "two", "2", "Not performed now")
	p.wantPerformed(t, "2", 0)
	a.call("pay", "two", "2", "Done")

	// The same call needs a person while it is unknown or running, also in another session.
	a.call("fail", "three", "3", "may have changed something")
	b.call("fail", "three again", "3", "waiting for approval")
	b.call("fail", "four", "4", `{"content":[],"isError":true}`)
	a.call("job", "five", "5", "taskId")
	a.call("job", "five again", "5", "waiting for approval")
	a.send("slow", "six", "6")
	p.awaitState(t, "six", wire.StateDispatched)
	b.call("slow", "six again", "6", "waiting for approval")
	os.WriteFile(filepath.Join(p.dir, "finish"), nil, 0o600)
	a.receive("Done")

	large := strings.Repeat("x", 300<<10)
	a.call("pay", "seven", large, "too large")
	a.call("put", "seven", large, "Done")
	p.wantPerformed(t, large, 1)

	b.end()
	for step, want := range map[string]wire.Advice{"two": wire.AdviceDone, "three": wire.AdviceCheckFirst, "four": wire.AdviceNewStep,
		"five": wire.AdviceAccepted, "six again": wire.AdviceNewStep} {
		if got := p.effect(t, step).Advice; got != want {
			t.Errorf("advice for the step %s = %q, want %q", step, got, want)
		}
	}
	if env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", p.nodePID())); err != nil || strings.Contains(string(env), "hunter2") {
		t.Errorf("the node's environment = %q, %v; want no variable of the server", env, err)
	}
	p.run(t, "verify")
}

func TestGuardAsksBeforeItRepeatsALostResult(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	p := newGuardedProject(t)
	start := func(step string) *guardSession {
		s := p.start(t, "--allow", "*")
		s.send("slow", step, step)
		eventually(t, "the tool runs", func() bool { return p.timesPerformed(step) == 1 })
		return s
	}
	killed := start("killed")
	signalGuarded(t, killed.cmd.Process.Pid, syscall.SIGKILL)
	killed.end()
	p.awaitState(t, "killed", wire.StateUnknown)
	s := start("lost")
	s.outPipe.Close()
	os.WriteFile(filepath.Join(p.dir, "finish"), nil, 0o600)
	p.awaitState(t, "lost", wire.StateSettled)
	s.end()
	lost := string(p.effect(t, "lost").EffectID)
	p.run(t, "stop")

	s = p.start(t, "--allow", "*")
	s.call("slow", "lost", "lost", "Not performed now", "returned a result")
	s.call("slow", "fresh", "lost", "waiting for approval", lost)
	p.run(t, "pending", "--json").wantStdout(t, lost+") has already run")
	p.wantPerformed(t, "lost", 1)
	p.approve(t, "fresh")
	s.call("slow", "fresh", "lost", "Done")
	s.call("slow", "further", "lost", "Done")
	p.run(t, "settle", string(p.effect(t, "killed").EffectID), "--outcome", "no_effect", "--source", "shop", "--reference", "no order", "--yes")
	s.call("slow", "settled", "killed", "Done")
	for i := range 30 {
		s.call("put", strconv.Itoa(i), "page-"+strconv.Itoa(i), "Done")
	}

	guardedProject{dir: t.TempDir(), data: p.data}.start(t, "--allow", "*").call("put", "7", "page-7", "another directory", p.dir)
	p.run(t, "list", "--search", "17").wantStdout(t, "shop/put", p.dir)
	p.run(t, "list", "--search", p.dir).wantStdout(t, lost)
	p.run(t, "verify")
}

func TestGuardObeysTheLedgersControls(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	p := newGuardedProject(t)
	s := p.start(t, "--allow", "put,ask")
	s.call("pay", "denied", "0", "waiting for approval")
	p.run(t, "deny", "--yes", "--run-id", "guard-shop", "--step", "denied", "--reason", "wrong shop")
	s.call("pay", "denied", "0", "denied it (wrong shop)")

	s.call("pay", "paused", "1", "waiting for approval")
	p.approve(t, "paused")
	s.call("ask", "asked", "?", "input_required")
	s.call("ask", "asked", "?", "input_required")
	p.run(t, "pause", "--task", "guard", "--reason", "lunch")
	s.call("ask", "asked", "?", "unknown", "paused")
	p.wantPerformed(t, "?", 2)
	s.call("pay", "paused", "1", "not sent", "paused")
	p.run(t, "resume", "--task", "guard")
	s.call("pay", "paused", "1", "Done")

	p.run(t, "task", "amend", "guard", "--yes", "--approve-above", "effects=1/1h")
	s.call("put", "large", strings.Repeat("x", 300<<10), "too large")
	s.call("put", "limited", "2", "waiting for approval")
	p.approve(t, "limited")
	s.call("put", "limited", "2", "Done")

	// Only the owner replaces a task with changed limits or a pause. The steps stay used.
	p.run(t, "task", "close", "guard")
	s.call("put", "closed", "3", "task_closed")
	s = p.start(t, "--allow", "put")
	_, remedy, _ := strings.Cut(s.call("put", "closed", "3", "restricted"), ": effectd task")
	remedy, _, _ = strings.Cut("task"+remedy, " --data")
	p.run(t, strings.Fields(remedy)...)
	s.call("put", "closed", "3", "Done")
	p.run(t, "pause", "--task", "guard.2", "--reason", "lunch")
	p.run(t, "task", "close", "guard.2")
	s = p.start(t, "--allow", "put")
	s.call("put", "escaped", "5", "restricted")
	p.run(t, "resume", "--task", "guard.2")
	s.call("put", "limited", "2", "Not performed now", "returned a result")
	if got := decodeJSON[wire.Task](t, p.run(t, "task", "get", "guard.3", "--json")).Budgets["effects"].Max; got != 999_999 {
		t.Errorf("the next task's budget = %d, want the remaining 999999", got)
	}

	editFile(t, filepath.Join(p.data, "policy.cedar"), func(text string) string { return text[:strings.Index(text, "// Written by effectd guard")] })
	p.run(t, "policy", "apply")
	s.call("pay", "unreviewed", "4", "guard-needs-approval")
	p.wantPerformed(t, "4", 0)
	p.run(t, "user", "remove", "guard")
	p.start(t, "--allow", "put").call("put", "removed", "6", "the owner has removed")
	p.run(t, "verify")
}

func TestGuardWithoutNodeOnlyReads(t *testing.T) {
	t.Parallel()
	p := newGuardedProject(t)
	p.run(t, "init")
	settings := filepath.Join(p.data, "effectd.yaml")
	editFile(t, settings, func(text string) string { return text + "spool_bytes: plenty\n" })
	s := p.start(t, "--allow", "put")
	s.call("look", "", "", "Done")
	s.call("put", "one", "1", "Not performed", "expected a size", `"isError":true`)
	p.wantPerformed(t, "1", 0)
	editFile(t, settings, func(text string) string { return strings.TrimSuffix(text, "spool_bytes: plenty\n") })
	s.call("put", "one", "1", "Done")
}

func TestGuardSurvivesKillsAtEveryStage(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, victim := range []string{"guard", "node", "server"} {
		t.Run(victim, func(t *testing.T) {
			t.Parallel()
			p := newGuardedProject(t)
			finish := filepath.Join(p.dir, "finish")
			stages := []string{"pending", "approved", "running", "answered", "returned"}
			// The stages from the call to the send last milliseconds, so kills at growing delays find them.
			for i := range tiertest.Pick(0, 6, 60) {
				stages = append(stages, (time.Duration(i) * 12 * time.Millisecond / time.Duration(tiertest.Pick(1, 6, 60))).String())
			}
			for _, step := range stages {
				os.Remove(finish)
				s, tool, isOpen := p.start(t, "--allow", "put,slow"), "put", true
				s.call("put", "before "+step, "before "+step, "Done")
				node := p.nodePID()
				switch step {
				case "pending", "approved":
					tool, isOpen = "pay", false
					if s.call(tool, step, step, "waiting for approval"); step == "approved" {
						p.approve(t, step)
					}
				case "running", "answered":
					tool = "slow"
					s.send(tool, step, step)
					eventually(t, "the tool runs", func() bool { return p.timesPerformed(step) == 1 })
					if step == "answered" { // but not recorded
						signalGuarded(t, node, syscall.SIGSTOP)
						os.WriteFile(finish, nil, 0o600)
						s.call("look", "", "", "Done")
					}
				case "returned":
					s.call(tool, step, step, "Done")
					isOpen = false
				default:
					delay, _ := time.ParseDuration(step)
					s.send(tool, step, step)
					time.Sleep(delay)
				}
				signalGuarded(t, map[string]int{"guard": s.cmd.Process.Pid, "node": node, "server": p.serverPID()}[victim], syscall.SIGKILL)
				syscall.Kill(node, syscall.SIGCONT)
				var first string
				if victim == "node" {
					os.WriteFile(finish, nil, 0o600)
				}
				if isOpen {
					first = s.receive()
				}
				if victim != "node" {
					s.end() // returns only when the busy server is gone too
					s = p.start(t, "--allow", "put,slow")
				}
				replies := first + s.call(tool, step, step, `"result"`)
				s.call("put", "after "+step, "after "+step, "Done")
				s.end()
				if victim != "node" && step == "running" {
					p.awaitState(t, step, wire.StateUnknown)
				}
				p.checkAfterKill(t, step, replies)
			}
			if victim == "node" {
				p.wantPerformed(t, "approved", 1)
			}
			p.run(t, "verify")
		})
	}
}

// checkAfterKill compares what the server did with the ledger, and with what the agent was told.
func (p guardedProject) checkAfterKill(t *testing.T, step, replies string) {
	t.Helper()
	x, times := p.effect(t, step), p.timesPerformed(step)
	t.Logf("%s: %s %s %s, performed %d times", step, x.State, x.Outcome, x.Reason, times)
	least, most := strings.Count(replies, "Done")-strings.Count(replies, "earlier result follows"), 0
	if x.Outcome == events.OutcomeSucceeded {
		least, most = max(least, 1), 1
	}
	if isInDoubt := x.State == wire.StateDispatched || x.State == wire.StateUnknown; isInDoubt && !strings.Contains(replies, "not sent") {
		most = 1
	}
	if times < least || times > most {
		t.Fatalf("the step %s was performed %d times, want %d to %d after these replies:\n%s", step, times, least, most, replies)
	}
	if times == 1 {
		p.run(t, "history", string(x.EffectID), "--json").wantStdout(t, `"type":"dispatched"`)
	}
}

func TestGuardReplacesAnOlderBackgroundNode(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	p, old := newGuardedProject(t), release4.build(t)
	runChildProgram(t, old, "init", "--data", p.data).want(t, 0)
	runChildProgram(t, old, "mcp", "--start", "--task", "none", "--data", p.data)
	before := p.nodePID()
	p.start(t, "--allow", "put").call("put", "one", "1", "Done")
	if after := p.nodePID(); before == 0 || after == before {
		t.Errorf("the node's process was %d and is %d, want two different ones", before, after)
	}
	p.run(t, "verify")
}

// BenchmarkGuard alternates a direct call, a guarded read, an allowed write, and a plain effect of the
// same ledger that calls a local HTTP service.
//
// The guard last added 0.2 ms to a read, and a write took 2.3 times as long as the plain effect.
func BenchmarkGuard(b *testing.B) {
	p := newGuardedProject(b)
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer service.Close()
	direct, guarded := p.startProgram(b, guardedServerCommand), p.start(b, "--allow", "put")
	guarded.call("put", "first", "", "Done")
	os.WriteFile(filepath.Join(p.data, "operations", "plain.yaml"), []byte(`{name: plain, version: 1, payload: plain, input: {type: object}, resource: plain,
  adapter: {kind: http, method: POST, url: "`+service.URL+`/"}, outcomes: [{when: response.status == 200, outcome: succeeded}]}`), 0o600)
	for _, command := range []string{"policy apply", "task amend guard --yes --approve-above effects=1000000/1h"} {
		p.startProgram(b, append(strings.Fields(command), "--data", p.data)...).end()
	}
	who, _ := connect.Target{Data: p.data, As: "guard"}.Identity(events.RoleProducer)
	producer, err := who.Dial()
	if err != nil {
		b.Fatal(err)
	}
	defer producer.Close()
	var spent [4]float64
	for n := 0; b.Loop(); n++ {
		step := strconv.Itoa(n)
		for i, f := range []func(){
			func() { direct.call("look", step, step, "Done") },
			func() { guarded.call("look", step, step, "Done") },
			func() { guarded.call("put", step, step, "Done") },
			func() {
				x, err := producer.Submit(b.Context(), wire.SubmitRequest{Wait: "terminal", PrepareRequest: wire.PrepareRequest{TaskID: "guard", Operation: "plain",
					Payload: events.Raw("{}"), SealedContext: wire.SealedContext{RunID: new(events.RunID("plain")), CausalID: new(events.CausalID(step))}}})
				if x.Outcome != events.OutcomeSucceeded {
					b.Fatalf("outcome = %q, %v; want succeeded", x.Outcome, err)
				}
			},
		} {
			start := time.Now()
			f()
			spent[i] += time.Since(start).Seconds() * 1000
		}
	}
	b.ReportMetric((spent[1]-spent[0])/float64(b.N), "added-ms/read")
	b.ReportMetric((spent[2]-spent[0])/float64(b.N), "added-ms/write")
	b.ReportMetric((spent[2]-spent[0])/spent[3], "effects/write")
}
