package guard

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/guard/upstream"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A world has a guard on fake time. The test plays its client, its server and the approver. The tests
// in package e2e use a real ledger.
type world struct {
	*testing.T
	in         *io.PipeWriter
	fromServer chan upstream.Message
	closed     chan struct{}

	mu                 sync.Mutex
	toClient, toServer []string
	tools              string
	effects            map[string]*fakeEffect
	unread             int
	summons            int
	hasDesktop         bool
	ledgerErr          error
	authorityErr       error
	claimDelay         time.Duration
	writeErr, markErr  error
	marks              map[events.EffectID]sameCall
	onPrepare          func()
}

type fakeEffect struct {
	wire.Effect
	w        *world
	call     wire.GuardedCall
	deadline time.Time
	reported []Status
}

// inWorld runs a test in which "look" is a read by its hint, "put" is allowed, and "pay" needs approval.
func inWorld(t *testing.T, f func(*world)) {
	inWorldWith(t, Choices{TrustHints: true, Allow: []string{"put*"}, ErrorsFail: []string{"shop/put_safe"}}, &fakeToolRecord{}, f)
}

func inWorldWith(t *testing.T, choices Choices, record ToolRecord, f func(*world)) {
	tiertest.Bubble(t, func(t *testing.T) {
		in, client := io.Pipe()
		w := &world{T: t, in: client, fromServer: make(chan upstream.Message, 100), closed: make(chan struct{}), effects: map[string]*fakeEffect{},
			marks: map[events.EffectID]sameCall{}, onPrepare: func() {},
			hasDesktop: true, tools: `{"name":"look","annotations":{"readOnlyHint":true}},{"name":"put"},{"name":"pay"}`}
		done := inBackground(func() {
			Run(t.Context(), Config{Name: "shop", Choices: choices, Tools: record, Warn: t.Logf,
				Server: w, Ledger: w, Approver: w, OnIdle: func() {}, CountUnread: func() int { return w.unread }}, in, w)
		})
		defer func() { client.Close(); <-done; time.Sleep(time.Hour) }()
		f(w)
	})
}

func (w *world) set(f func()) { w.mu.Lock(); defer w.mu.Unlock(); f() }

func (w *world) Write(line []byte) (_ int, err error) {
	if w.set(func() { err = w.writeErr }); err != nil {
		return 0, err
	}
	w.set(func() { w.toClient = append(w.toClient, strings.TrimSuffix(string(line), "\n")) })
	return len(line), nil
}

func (w *world) Ready(context.Context) error { return nil }
func (w *world) Close() error                { close(w.closed); return nil }

func (w *world) Send(line []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if m, _ := parseMessage(line); m.method == methodList && len(m.id) > 26 && len(w.fromServer) < 50 {
		w.fromServer <- upstream.Message{Text: fmt.Appendf(nil, `{"id":%s,"result":{"tools":[%s]}}`, m.id, w.tools)}
	} else {
		w.toServer = append(w.toServer, string(line))
	}
	return nil
}

func (w *world) Receive() (upstream.Message, error) {
	select {
	case m := <-w.fromServer:
		return m, nil
	case <-w.closed:
		return upstream.Message{}, io.EOF
	}
}

func (w *world) Directions(x wire.Effect) string { return "link-" + string(x.EffectID) }

func (w *world) Summon(context.Context, wire.Effect) (ok bool) {
	w.set(func() { w.summons, ok = w.summons+1, w.hasDesktop })
	return ok
}

func (w *world) Prepare(_ context.Context, step string, call wire.GuardedCall, isAllowed bool) (wire.Effect, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.onPrepare()
	e := w.effects[step]
	switch {
	case w.ledgerErr != nil:
		return wire.Effect{}, w.ledgerErr
	case e == nil:
		e = &fakeEffect{w: w, call: call, Effect: wire.Effect{EffectID: events.EffectID(step), State: wire.StatePrepared, Resource: "shop/" + call.Tool,
			Permit: &wire.Permit{Kind: events.AuthorizationApproval}}}
		w.effects[step] = e
		if isAllowed {
			e.State = wire.StatePermitted
		}
	case !reflect.DeepEqual(call, e.call):
		return wire.Effect{}, wire.NewError(wire.BindingMismatch, "")
	default:
		e.Repeat = true
	}
	return e.Effect, nil
}

func (w *world) Get(_ context.Context, step string) (wire.Effect, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if e := w.effects[step]; e != nil {
		return e.Effect, w.ledgerErr
	}
	return wire.Effect{}, wire.NoSuchEffect()
}

func (w *world) Admit(_ context.Context, x wire.Effect) (Claim, error) {
	w.mu.Lock()
	e, delay := w.effects[string(x.EffectID)], w.claimDelay
	if e.State != wire.StatePermitted {
		w.Errorf("admitted %s in the state %s, want permitted", x.EffectID, e.State)
	}
	e.State, e.deadline = wire.StateDispatched, time.Now().Add(10*time.Minute)
	w.mu.Unlock()
	time.Sleep(delay)
	return e, nil
}

func (w *world) Withdraw(_ context.Context, x wire.Effect, reason string) (wire.Effect, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	e := w.effects[string(x.EffectID)]
	e.State, e.Reason, e.Detail = wire.StateRefused, events.ReasonWithdrawn, reason
	return e.Effect, nil
}

func (e *fakeEffect) Deadline() time.Time { return e.deadline }

func (e *fakeEffect) Check(context.Context) (err error) {
	e.w.set(func() { err = e.w.authorityErr })
	return err
}

func (e *fakeEffect) Report(_ context.Context, s Status) {
	e.w.set(func() {
		e.reported, e.State = append(e.reported, s), wire.StateUnknown
		if s == StatusSucceeded {
			e.State, e.Outcome = wire.StateSettled, events.OutcomeSucceeded
		}
	})
}

func (w *world) pass(d time.Duration) { time.Sleep(d); synctest.Wait() }

func (w *world) client(line string) { io.WriteString(w.in, line+"\n"); synctest.Wait() }

func (w *world) server(line string) {
	w.fromServer <- upstream.Message{Text: []byte(line)}
	synctest.Wait()
}

func callLine(id int, tool, step, moreParams string) string {
	return fmt.Sprintf(`{"jsonrpc":"2.0","id":%d,"method":"tools/call","params":{"name":%q,"arguments":{"step":%q,"to":%[3]q}%s}}`, id, tool, step, moreParams)
}

func (w *world) call(id int, tool, step string) { w.client(callLine(id, tool, step, "")) }

func (w *world) cancel(id int) {
	w.client(fmt.Sprintf(`{"method":"notifications/cancelled","params":{"requestId":%d}}`, id))
}

func (w *world) approve(step string) {
	w.set(func() { w.effects[step].State = wire.StatePermitted })
	w.pass(slowPollInterval)
}

// take removes the lines that a side has received, and checks that each contains its wanted text.
func (w *world) take(side string, lines *[]string, want []string) (last string) {
	w.Helper()
	var got []string
	w.set(func() { got, *lines = *lines, nil })
	if len(got) != len(want) {
		w.Fatalf("the %s got %q, want lines with %q", side, got, want)
	}
	for i, line := range got {
		last = line
		if !strings.Contains(line, want[i]) {
			w.Fatalf("the %s got %s, want a line with %s", side, line, want[i])
		}
	}
	return last
}

func (w *world) wantClient(want ...string) string {
	w.Helper()
	return w.take("client", &w.toClient, want)
}
func (w *world) wantServer(want ...string) string {
	w.Helper()
	return w.take("server", &w.toServer, want)
}

func idOf(request string) string {
	var m struct{ ID json.RawMessage }
	json.Unmarshal([]byte(request), &m)
	return string(m.ID)
}

const resultDone = `"result":{"content":[],"n":1.0}`

func (w *world) respond(request, members string) {
	w.server(`{"id":` + idOf(request) + `,` + members + `}`)
}

func (w *world) wantEffect(step string, state wire.State, reported ...Status) {
	w.Helper()
	var e fakeEffect
	w.set(func() { e = *w.effects[step] })
	if state != "" && e.State != state || !reflect.DeepEqual(e.reported, reported) {
		w.Fatalf("the step %s is %s with the reports %v, want %q with %v", step, e.State, e.reported, state, reported)
	}
}

func (w *world) CallOf(_ context.Context, x wire.Effect, _ events.Digest) (call wire.GuardedCall) {
	w.set(func() { call = w.effects[string(x.EffectID)].call })
	return call
}

func (w *world) MarkUndelivered(call wire.GuardedCall, id events.EffectID) (err error) {
	w.set(func() { w.marks[id], err = sameCallOf(call), w.markErr })
	return err
}

func (w *world) ClearUndelivered(_ wire.GuardedCall, ids ...events.EffectID) {
	for _, id := range ids {
		w.set(func() { delete(w.marks, id) })
	}
}

func (w *world) Undelivered(_ context.Context, call wire.GuardedCall) (found []wire.Effect, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, marked := range w.marks {
		if marked == sameCallOf(call) {
			found = append(found, w.effects[string(id)].Effect)
		}
	}
	return found, nil
}

func (w *world) initialize(client, version string) {
	w.client(`{"id":0,"method":"initialize","params":{"clientInfo":{"name":"` + client + `","version":"` + version + `"}}}`)
	w.respond(w.wantServer(client), `"result":{}`)
	w.wantClient(`"instructions":"Tools that`)
}
