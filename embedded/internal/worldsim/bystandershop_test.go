package worldsim

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"maps"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// A shop is one producer with many customers. Its writer, intake, dispatcher, adapter and NATS server are real,
// and all run on fake time. Its services are executors, because a socket would stop that time.
type shop struct {
	t        *testing.T
	settings shopSettings
	neighbor neighbor
	orders   []healthyOrder
	steps    int // of the neighbor

	site      *site
	readingAt atomic.Pointer[time.Time] // set while the reader runs
	reader    *reader
	js        jetstream.JetStream
	adapter   dispatcher.NATS
	leader    *shopNode
	ledger    leadingLedger
	intake    *intake.Intake
	denials   *intake.Denials
	watch     attention.QueueWatch
	verbs     map[wire.Verb]endpoint.Serve
	executors map[string]*nats.Subscription

	mu       sync.Mutex
	status   int                    // of the replies to the neighbor
	arrivals map[string][]time.Time // at the service, by step
	refusals map[string]wire.Code   // of the healthy orders, by step
	symptoms map[symptom]string     // of the neighbor, with their messages
}

// shopSettings are what a troubled day shares with its quiet day.
type shopSettings struct {
	pay, mail string // further lines of the two operation files
	isLongDay bool
	// stopsCleanly lets a stopping node finish its sends.
	stopsCleanly bool
}

const (
	sharedTask, ownTask     = "shop", "campaign"
	healthyRun, neighborRun = "healthy", "neighbor"
	mailOperation           = "mail"

	shopQuota      = 20 // prepared_per_principal, which is the only setting that differs from a new ledger's
	needsApproval  = 5000
	serviceLatency = 500 * time.Millisecond
	serviceTimeout = 10 * time.Second
	requestedDelay = 20 * time.Second
	noReply        = -1
)

func shopContract(name, more string) *operation.Contract {
	for _, line := range []string{"keep_trying: true", "adapter: {kind: nats}"} {
		if key, _, _ := strings.Cut(line, " "); !strings.Contains(more, key) {
			more += "\n" + line
		}
	}
	text := fmt.Sprintf(`name: %s
version: 1
input:
  type: object
  required: [invoice, vendor, amount]
  properties: {invoice: {type: string}, vendor: {type: string}, amount: {type: integer}, after: {type: string, format: effect-ref}}
resource: customer/${payload.vendor}
exposes: [invoice, vendor, amount, after]
cost: {usd_cents: payload.amount}
expires: 24h
timeout: %v
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: completed}
  - {when: 'response.status in [401, 429]', outcome: no_effect, retry: true}
%s
`, name, serviceTimeout, more)
	known, ok := contracts.Load(text)
	if !ok {
		known, _ = contracts.LoadOrStore(text, must(operation.Compile(name+".yaml", []byte(text))))
	}
	return known.(*operation.Contract)
}

func shopConfig() home.Config {
	c := must(home.ParseConfig("effectd.yaml", []byte(home.ServiceSettings(0)))).WithDefaults()
	c.Limits.PreparedPerPrincipal = shopQuota
	return c
}

// runShop must not be called from parallel tests, because the NATS packages have global timers.
func runShop(t *testing.T, settings shopSettings, n neighbor, day func(*shop)) {
	// Two collections empty the NATS client's pool of timers, which cannot be used in another bubble.
	defer runtime.GC()
	defer runtime.GC()
	r := startReader()
	defer r.stop()
	tiertest.Bubble(t, func(t *testing.T) {
		time.Sleep(time.Until(epoch))
		s := &shop{t: t, settings: settings, neighbor: n, site: newSite(), reader: r, status: 200, executors: map[string]*nats.Subscription{},
			arrivals: map[string][]time.Time{}, refusals: map[string]wire.Code{}, symptoms: map[symptom]string{}}
		s.adapter = s.startServer()
		s.startLeader(s.newNode(rehearsal.Node))
		s.command(aggregate.ChangeAccess{Users: rehearsal.Users()})
		s.command(aggregate.ChangePolicy{Text: policyTerms{above: needsApproval - 1, blockedVendor: "blocked"}.text()})
		for name, more := range map[string]string{payOperation: settings.pay, mailOperation: settings.mail} {
			s.command(aggregate.RegisterOperation{Contract: shopContract(name, more)})
			s.executors[name] = must(s.js.Conn().Subscribe(wire.ExecSubject(tenant, events.OperationName(name)), s.execute))
		}
		for _, id := range []string{sharedTask, ownTask} {
			s.operate(wire.TaskOpen, members{"task_id": id, "budgets": members{"usd_cents": 1e9, "effects": 1e6},
				"holders": []events.Actor{rehearsal.Producer.Actor()}, "expires_in_ms": (48 * time.Hour).Milliseconds()})
		}
		synctest.Wait()
		day(s)
	})
}

// startServer returns the adapter that sends through the server.
func (s *shop) startServer() dispatcher.NATS {
	srv := must(server.NewServer(&server.Options{DontListen: true, NoLog: true, NoSigs: true, JetStream: true, StoreDir: s.t.TempDir()}))
	srv.Start()
	connect := func(_ context.Context, options ...nats.Option) (*nats.Conn, error) {
		return nats.Connect("", append([]nats.Option{nats.InProcessServer(srv), nats.SyncQueueLen(2048)}, options...)...)
	}
	s.js = must(jetstream.New(must(connect(s.t.Context()))))
	s.t.Cleanup(func() {
		s.js.Conn().Close()
		srv.Shutdown()
		time.Sleep(time.Minute) // time stops when the test ends, so every sleeper must wake up before
	})
	return dispatcher.NATS{Now: time.Now, Connect: connect}
}

func (s *shop) now() events.Instant { return events.InstantOf(s.clock()) }

// clock returns the fake time also to the [reader], for which time.Now is the real one.
func (s *shop) clock() time.Time {
	if at := s.readingAt.Load(); at != nil {
		return *at
	}
	return time.Now()
}

// renderedAsHTTP sends an HTTP operation to an executor, if its request can be built.
type renderedAsHTTP struct{ dispatcher.NATS }

func (a renderedAsHTTP) Render(s dispatcher.Send) (dispatcher.Shot, error) {
	if _, err := (dispatcher.HTTP{Now: a.Now}).Render(s); err != nil {
		return nil, err
	}
	return a.NATS.Render(s)
}

// execute is the service.
func (s *shop) execute(m *nats.Msg) {
	var r wire.ExecRequest
	if err := json.Unmarshal(m.Data, &r); err != nil {
		s.t.Errorf("the executor cannot read its request: %v", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	step, _, _ := strings.Cut(string(r.Context.CausalID), "#")
	s.arrivals[step] = append(s.arrivals[step], time.Now())
	status := s.status
	if r.Context.RunID == healthyRun {
		status = 200
	}
	reply := &nats.Msg{Data: events.CanonicalOf(members{"effect_id": r.EffectID, "status": status})}
	if status == 429 {
		reply.Header = nats.Header{"Retry-After": {fmt.Sprint(requestedDelay.Seconds())}}
	}
	if status != noReply {
		time.AfterFunc(serviceLatency, func() { m.RespondMsg(reply) })
	}
}

func (s *shop) answerNeighborWith(status int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status = status
}

// members are those of a JSON object.
type members = map[string]any

// shopRequest returns a request with the given changes, which apply to the payload if it has such a member.
func shopRequest(task, operation, customer, run, step string, changes ...members) members {
	payload := members{"invoice": step, "vendor": customer, "amount": 100}
	r := members{"task_id": task, "operation": operation, "run_id": run, "causal_id": step, "payload": payload, "wait": wire.WaitAdmitted}
	for _, change := range changes {
		for name, value := range change {
			if payload[name] != nil {
				payload[name] = value
			} else {
				r[name] = value
			}
		}
	}
	return r
}

func (s *shop) enqueue(r members) {
	r = maps.Clone(r)
	delete(r, "wait")
	if _, err := s.js.Publish(s.t.Context(), wire.RequestsSubject(tenant, rehearsal.Producer.Principal), must(json.Marshal(r))); err != nil {
		s.t.Fatalf("queueing %s: %v, want it stored", r["causal_id"], err)
	}
}

func (s *shop) ask(c aggregate.Caller, verb wire.Verb, r members) *wire.Error {
	_, refusal := s.verbs[verb](s.t.Context(), endpoint.Request{Caller: endpoint.Caller(c), Verb: verb, Body: must(json.Marshal(r))})
	s.noteRefusal(fmt.Sprint(r["run_id"]), fmt.Sprint(r["causal_id"]), refusal)
	return refusal
}

func (s *shop) askAsProducer(verb wire.Verb, r members) { s.ask(rehearsal.Producer, verb, r) }

func (s *shop) operate(verb wire.Verb, r members) {
	if refusal := s.ask(rehearsal.Operator, verb, r); refusal != nil {
		s.t.Fatalf("%s: %v, want it accepted", verb, refusal)
	}
}

func (s *shop) command(c aggregate.Command) {
	if o := must(s.ledger.Do(s.t.Context(), events.SystemActor, c)); o.Refusal != nil {
		s.t.Fatalf("%T: %v, want it accepted", c, o.Refusal)
	}
}

// notingEndpoints show the shop the refusals after which a request stays in the queue.
type notingEndpoints struct {
	*ledger.Endpoints
	s *shop
}

func (e notingEndpoints) AcceptInOrder(ctx context.Context, c aggregate.Caller, requests []ledger.QueuedRequest) (int, *wire.Error) {
	accepted, refusal := e.Endpoints.AcceptInOrder(ctx, c, requests)
	if refusal != nil {
		r := requests[accepted].Request
		e.s.noteRefusal(string(*r.RunID), string(*r.CausalID), refusal)
	}
	return accepted, refusal
}

func (s *shop) noteRefusal(run, step string, refusal *wire.Error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case refusal == nil:
	case run == healthyRun:
		s.refusals[step] = refusal.Code
	default:
		s.symptoms[symptom(refusal.Code)] = refusal.Error()
	}
}

func (s *shop) noteDenials() {
	for _, d := range must(s.denials.Read(s.t.Context(), tenant, wire.DenialListRequest{Limit: 100})).Items {
		s.noteRefusal(string(d.RunID), string(d.CausalID), wire.FieldError(d.Code, d.Field, d.Message))
	}
}

// noteHolds records why the neighbor's effects wait.
func (s *shop) noteHolds() {
	synctest.Wait()
	for _, v := range s.neighborViews() {
		if held, ok := s.leader.dispatcher.HeldBy(v.EffectID); ok && v.HeldBy == "" {
			v.HeldBy = held.HeldBy
		}
		if v.HeldBy != "" {
			s.mu.Lock()
			s.symptoms[holdSymptom(v.HeldBy)] = ""
			s.mu.Unlock()
		}
	}
}

func (s *shop) stuckRequests() []attention.Stuck {
	return must(s.watch.Stuck(s.t.Context(), s.intake, s.ledger.State(), s.now()))
}

// viewOfStep returns the step's first attempt, or nil.
func (s *shop) viewOfStep(run events.RunID, step string) *wire.Effect {
	state := s.ledger.State()
	c := state.Causal(tenant, run, events.CausalID(step))
	if c == nil {
		return nil
	}
	return state.View(state.Effect(c.EffectID), s.now())
}

func (s *shop) neighborViews() (all []*wire.Effect) {
	state := s.ledger.State()
	for _, entry := range s.site.log.since(0) {
		for _, ev := range entry.Events {
			if ev.Type == events.TypePrepared && ev.RunID != healthyRun && state.Effect(ev.EffectID) != nil {
				all = append(all, state.View(state.Effect(ev.EffectID), s.now()))
			}
		}
	}
	return all
}

// readAttention returns the messages of all items, one on each line.
func (s *shop) readAttention() (messages string) {
	r := s.reader
	r.now = s.now()
	s.readingAt.Store(new(time.Now()))
	defer s.readingAt.Store(nil)
	sources := attention.Sources{Projection: r.projection, Now: r.now, Stuck: s.stuckRequests(), Denials: must(s.intake.OpenDenials(s.t.Context())),
		Waits: s.leader.waits, Holds: s.leader.listHolds}
	if limit := s.ledger.State().Head().Limits.EffectRecords; limit > 0 && int64(len(s.neighborViews())) >= limit {
		sources.LowStorage = "effect_records" // in place of the node's capacity monitor
	}
	r.calls <- func() error {
		if err := r.projection.ApplyMany(context.Background(), s.site.log.since(0)); err != nil {
			return err
		}
		found, err := sources.Report(context.Background(), &rehearsal.Operator)
		for _, item := range found.Reply().Items {
			messages += fmt.Sprintln(item.Cause+":", item.Message)
		}
		return err
	}
	if err := <-r.results; err != nil {
		s.t.Fatalf("reading what needs attention: %v", err)
	}
	return messages
}
