package ledger

import (
	"context"
	"encoding/json/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A callNode serves the endpoints of calls from a simulated ledger, whose time follows the test's fake clock.
type callNode struct {
	decider
	callerEndpoints
	t     *testing.T
	mu    sync.Mutex
	world *rehearsal.World
	start time.Time
	call  events.EffectID // has outlived its deadline under firstSecret
}

var firstSecret, secondSecret = strings.Repeat("a", 64), strings.Repeat("b", 64)

func newCallNode(t *testing.T) *callNode {
	n := &callNode{t: t, world: rehearsal.New(), start: time.Now()}
	n.world.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract("name: bill\nversion: 1\nadapter: {kind: caller}\n")})
	n.world.Do(aggregate.ChangePolicy{Text: "permit(principal, action, resource);"})
	n.callerEndpoints = callerEndpoints{NewEndpoints(n, nil, nil, nil, n.world.Dispatcher()), n}
	n.call = n.ask(firstSecret, "").EffectID
	time.Sleep(time.Minute)
	n.decide(aggregate.Sweep{Limit: 1})
	return n
}

func (n *callNode) decide(c aggregate.Command) Outcome {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.world.At = max(n.world.At, rehearsal.Start.Add(time.Since(n.start)))
	return Outcome{Decision: n.world.Do(c), State: n.world.State, At: n.world.At}
}

func (n *callNode) Do(_ context.Context, _ events.Actor, c aggregate.Command) (Outcome, error) {
	return n.decide(c), nil
}

func (n *callNode) State() *aggregate.State     { return n.decide(aggregate.ReadBarrier{}).State }
func (n *callNode) Now() (events.Instant, bool) { return n.decide(aggregate.ReadBarrier{}).At, true }
func (n *callNode) Full() string                { return "" }
func (n *callNode) CanGrantAfter(uint64) bool   { return false }

func (n *callNode) Grant(_ context.Context, o Outcome, secret string) (Outcome, error) {
	claim := n.world.Claim(o.EffectID)
	claim.NonceSHA256, claim.CredentialSHA256, claim.Process = aggregate.DigestNonce(secret), "", events.ParseProcess("42@web-1")
	return n.decide(claim), nil
}

func (n *callNode) Finish(_ context.Context, c aggregate.FinishCall, _ string) (Outcome, error) {
	return n.decide(c), nil
}

// restart loses the signs, as a new leader has none.
func (n *callNode) restart() {
	n.decide(n.world.Takeover())
	n.signs = &signsOfLife{}
}

func (n *callNode) ask(secret string, replaces events.EffectID) *wire.Effect {
	n.t.Helper()
	reply, refusal := n.begin(n.t.Context(), rehearsal.Producer, wire.BeginRequest{Operation: "bill", Key: "k", TaskID: "t", Payload: events.Raw("{}"),
		Claim: secret, Replaces: replaces})
	if refusal != nil {
		n.t.Fatalf("begin was refused with %v, want an effect", refusal)
	}
	return reply.(*wire.Effect)
}

func (n *callNode) report(secret string, o events.Outcome) *wire.Error {
	_, refusal := n.finish(n.t.Context(), rehearsal.Producer, wire.FinishRequest{EffectID: n.call, Claim: secret, Outcome: o})
	return refusal
}

// live sends signs of life, the first of them after a delay, until the returned function is called.
func (n *callNode) live(delay time.Duration) (kill func()) {
	timer := time.NewTimer(delay)
	ctx, cancel := context.WithCancel(n.t.Context())
	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-timer.C:
			}
			if refusal := n.report(firstSecret, wire.FinishRunning); refusal != nil {
				n.t.Errorf("a sign was refused with %v, want it heard", refusal)
			}
			timer.Reset(wire.AliveInterval)
		}
	}()
	synctest.Wait()
	return cancel
}

func (n *callNode) settleAs(o events.Outcome) *wire.Error {
	n.mu.Lock()
	c := n.world.Settle(rehearsal.Operator, n.call, o)
	n.mu.Unlock()
	request := wire.SettleRequest{EffectID: n.call, Outcome: o, Evidence: c.Evidence.Named}
	if c.Signed != nil {
		request.Statement, request.Signature, request.PublicKey = c.Signed.Statement, c.Signed.Signature, c.Signed.PublicKey
	}
	_, refusal := n.settle(n.t.Context(), rehearsal.Operator, request)
	return refusal
}

func (n *callNode) wantAlive(refusal *wire.Error) {
	n.t.Helper()
	if refusal == nil || !strings.Contains(refusal.Message, "still running as process 42 on web-1") {
		n.t.Fatalf("refusal = %v, want one that names the running process", refusal)
	}
}

func TestLivingFunctionKeepsItsKey(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		n := newCallNode(t)
		entries := len(n.world.Entries)
		kill := n.live(0)
		time.Sleep(10 * time.Minute)
		n.wantAlive(n.settleAs(events.OutcomeNoEffect))
		n.wantAlive(n.settleAs(events.OutcomeFailed))
		if v := n.ask(secondSecret, ""); !v.Alive || v.State != wire.StateUnknown || len(n.world.Entries) != entries {
			t.Errorf("a repeat got alive %v in the state %s after %d new entries, want true, unknown and none", v.Alive, v.State, len(n.world.Entries)-entries)
		}
		kill()
		if refusal := n.settleAs(events.OutcomeNoEffect); refusal != nil {
			t.Fatalf("settling right after the process had ended was refused with %v, want it recorded", refusal)
		}
		if v := n.ask(secondSecret, n.call); !v.Granted {
			t.Errorf("the next call got %+v, want a grant", v)
		}
	})
}

func TestSettledSuccessOfALivingFunctionIsNotReleased(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		n := newCallNode(t)
		defer n.live(0)()
		if refusal := n.settleAs(events.OutcomeSucceeded); refusal != nil {
			t.Fatalf("a success was refused with %v, want it recorded", refusal)
		}
		document, _ := json.Marshal(map[string]string{"source": "bank"})
		_, refusal := n.correct(t.Context(), rehearsal.Operator, wire.CorrectRequest{EffectID: n.call, ReleaseKey: true, Evidence: document})
		n.wantAlive(refusal)
	})
}

func TestNewLeaderListensBeforeItFreesAKey(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		n := newCallNode(t)
		n.restart()
		kill := n.live(4 * time.Second)
		if !n.ask(secondSecret, "").Alive {
			t.Error("alive = false before the leader could have heard a sign, want true")
		}
		n.wantAlive(n.settleAs(events.OutcomeNoEffect))
		kill()
		n.restart()
		time.Sleep(aliveFor + time.Second)
		if v := n.ask(secondSecret, ""); v.Alive || !v.MayBeRunning {
			t.Errorf("after silence, alive = %v and may_be_running = %v, want only the latter", v.Alive, v.MayBeRunning)
		}
	})
}

func TestResumedFunctionBlocksTheNextAttempt(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		n := newCallNode(t)
		if refusal := n.report(secondSecret, wire.FinishRunning); refusal == nil {
			t.Error("a sign with another secret was heard, want it refused")
		}
		if refusal := n.settleAs(events.OutcomeNoEffect); refusal != nil {
			t.Fatalf("settling a silent call was refused with %v, want it recorded", refusal)
		}
		kill := n.live(0)
		if v := n.ask(secondSecret, n.call); v.Granted || !v.Alive {
			t.Errorf("granted = %v and alive = %v, want only the latter", v.Granted, v.Alive)
		}
		kill()
		if n.report(firstSecret, events.OutcomeNoEffect) != nil || !n.ask(secondSecret, n.call).Granted {
			t.Error("the key stays held after the function has reported its end, want a grant at once")
		}
	})
}
