package dispatcher

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/natscall"
	"github.com/effectd/effectd/dispatcher/prooftest"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

const slowExecutorContract = `name: note
version: 2
input: {type: object}
resource: notes
timeout: 60s
concurrency: 1
adapter: {kind: nats}
outcomes:
  - {when: response.status == 0, outcome: succeeded}
  - {when: response.status == 2, outcome: no_effect}
`

// A slowExecutor is the NATS adapter, with a deadline that passes as soon as the executor has the request.
type slowExecutor struct {
	t        *testing.T
	adapter  NATS
	server   *server.Server
	requests chan *nats.Msg
}

func newSlowExecutor(t *testing.T) slowExecutor {
	s := testkit.StartNATS(t, &server.Options{DontListen: true}).Server
	connect := func(_ context.Context, opts ...nats.Option) (*nats.Conn, error) {
		return nats.Connect("", append([]nats.Option{nats.InProcessServer(s), nats.Timeout(testTimeout)}, opts...)...)
	}
	nc, err := connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	x := slowExecutor{t, NATS{Now: time.Now, Connect: connect, Listener: &natscall.Listener{}}, s, make(chan *nats.Msg, 1)}
	if _, err = nc.ChanSubscribe("effects.exec.>", x.requests); err == nil {
		err = nc.FlushTimeout(testTimeout)
	}
	if err != nil {
		t.Fatal(err)
	}
	return x
}

func (x slowExecutor) Render(s Send) (Shot, error) {
	shot, err := x.adapter.Render(s)
	return exchangeShot{send: s, roundTrip: func(context.Context, time.Time) Exchange {
		return shot.(exchangeShot).roundTrip(prooftest.ExpireWhen(x.t, func() bool { return len(x.requests) > 0 }), time.Now().Add(testTimeout))
	}}, err
}

// timeOut submits an effect, and returns once it is unknown. `reply` takes the members of the executor's reply.
func (x slowExecutor) timeOut(h *harness, step events.CausalID) (id events.EffectID, reply func(string)) {
	id = h.submit("note", step)
	h.eventually("the effect is unknown", func() bool { return h.effect(id).State == wire.StateUnknown })
	m := <-x.requests
	h.eventually("only the listener has the inbox", func() bool {
		list, _ := x.server.Connz(&server.ConnzOptions{})
		hasSent := func(c *server.ConnInfo) bool { return c.InMsgs > 0 }
		return !slices.ContainsFunc(list.Conns, hasSent) && x.server.GlobalAccount().SubscriptionInterest(m.Reply)
	})
	return id, func(members string) { m.Respond(fmt.Appendf(nil, `{"effect_id":%q,%s}`, id, members)) }
}

// The operation has one slot, so a wait that held it would block the next effect.
func TestLateReplySettlesEffect(t *testing.T) {
	x, h := newSlowExecutor(t), newHarness(t, slowExecutorContract)
	kept := make(chan string, 2)
	h.cfg.Adapters["nats"], h.cfg.ShutdownBudget = x, time.Hour
	h.cfg.KeepResponse = func(_ *aggregate.Effect, _ *operation.Contract, _ events.Outcome, _ int, scrub func() operation.Response, _ bool) {
		kept <- string(scrub().Body)
	}
	_, stop := h.startDispatcher()
	broken, fail := x.timeOut(h, "broken")
	done, succeed := x.timeOut(h, "done")
	refused, refuse := x.timeOut(h, "refused")
	x.timeOut(h, "dead")

	fail(`"error":"out of boxes"`)
	if got := receive(t, "a kept response", kept); !strings.Contains(got, "out of boxes") {
		t.Errorf("response = %s, want the error's text", got)
	}
	succeed(`"status":0`)
	refuse(`"status":2`)
	for id, want := range map[events.EffectID]events.Outcome{done: events.OutcomeSucceeded, refused: events.OutcomeNoEffect} {
		if got := h.awaitSettled(id); got.Outcome != want || !got.Late {
			t.Errorf("settlement = %+v, want %s, late", got, want)
		}
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	if got := h.effect(broken).State; got != wire.StateUnknown {
		t.Errorf("state after an error = %s, want unknown", got)
	}
	h.eventually("only the executor is connected", func() bool { return x.server.NumClients() == 1 })
}

// A late reply is recorded for as long as a stopped dispatcher waits for another send.
func TestLateReplyIsRecordedDuringStop(t *testing.T) {
	x, h := newSlowExecutor(t), newHarness(t, slowExecutorContract)
	h.cfg.Adapters["nats"], h.cfg.ShutdownBudget = x, time.Hour
	d, stop := h.startDispatcher()
	id, reply := x.timeOut(h, "late")
	d.sends.Add(1) // the other send
	stopped := make(chan error, 1)
	go func() { stopped <- stop() }()
	h.eventually("the scheduler is stopped", d.isStopped)
	reply(`"status":0`)
	if got := h.awaitSettled(id); got.Outcome != events.OutcomeSucceeded {
		t.Errorf("outcome = %s, want succeeded", got.Outcome)
	}
	d.sends.Done()
	if err := receive(t, "the dispatcher stops", stopped); err != nil {
		t.Fatal(err)
	}
}
