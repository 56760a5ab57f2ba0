package intake

import (
	"context"
	"log/slog"
	"strings"
	"sync"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// ledger decides a submitted effect, and answers when the decision is durable.
type ledger interface {
	Accept(ctx context.Context, c aggregate.Caller, r wire.SubmitRequest, since events.Instant) *wire.Error
	// Protects reports whether requests for an operation may hold protected payloads;
	// without a name, whether any may.
	Protects(o events.OperationName) bool
}

// Intake takes requests from the work queue. One Run at a time.
type Intake struct {
	js      jetstream.JetStream
	ledger  ledger
	denials *Denials
	log     *slog.Logger
	stream  *beside.Availability

	mu    sync.Mutex
	lines map[aggregate.Caller]bool // known; true: it runs
	more  chan struct{}             // holds a token while a line does not run
}

// New attaches to the queue of a ledger, if there is one that is fit: see [Intake.Off].
func New(ctx context.Context, js jetstream.JetStream, c Config, l ledger, d *Denials, log *slog.Logger) *Intake {
	return &Intake{js: js, ledger: l, denials: d, log: log, lines: map[aggregate.Caller]bool{}, more: make(chan struct{}, 1),
		stream: beside.Attach(ctx, js, c.RequestStream(), log)}
}

// Off says why nothing is taken from the queue; empty if it is.
func (i *Intake) Off() string {
	if off := i.denials.Off(); off != "" {
		return off
	}
	return i.stream.Off()
}

// Waiting is how many requests wait.
func (i *Intake) Waiting(ctx context.Context) (uint64, error) {
	stream, err := i.js.Stream(ctx, wire.RequestStream)
	if err != nil {
		return 0, err
	}
	return stream.CachedInfo().State.Msgs, nil
}

// Serve makes sure that each producer has its line.
func (i *Intake) Serve(users []events.User) {
	for _, u := range users {
		if u.Role == events.RoleProducer {
			i.add(aggregate.Caller{Tenant: u.Tenant, Principal: u.Principal})
		}
	}
}

func (i *Intake) add(c aggregate.Caller) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if _, known := i.lines[c]; known {
		return
	}
	i.lines[c] = false
	select {
	case i.more <- struct{}{}:
	default:
	}
}

// Run takes requests until ctx ends, and returns when none is being decided.
func (i *Intake) Run(ctx context.Context) {
	for n := 0; i.Off() != ""; n++ {
		if backoff(ctx, n) != nil {
			return
		}
	}
	var running sync.WaitGroup
	defer func() {
		running.Wait()
		i.rest()
	}()
	running.Go(func() { i.addWaiting(ctx) })
	for {
		for _, c := range i.begin() {
			running.Go(func() { (&line{Intake: i, caller: c}).run(ctx) })
		}
		select {
		case <-ctx.Done():
			return
		case <-i.more:
		}
	}
}

// begin returns the lines that do not run yet, and counts them as running.
func (i *Intake) begin() (fresh []aggregate.Caller) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for c, runs := range i.lines {
		if !runs {
			i.lines[c] = true
			fresh = append(fresh, c)
		}
	}
	return fresh
}

// rest has every line begin anew with the next Run.
func (i *Intake) rest() {
	i.mu.Lock()
	defer i.mu.Unlock()
	for c := range i.lines {
		i.lines[c] = false
	}
}

// addWaiting gives a line to everybody whose requests wait: who is no producer any
// more is denied, and the queue rid of it.
func (i *Intake) addWaiting(ctx context.Context) {
	for n := 0; ; n++ {
		subjects, err := i.subjects(ctx)
		if err != nil {
			if backoff(ctx, n) != nil {
				return
			}
			continue
		}
		for subject := range subjects {
			if c, ok := requester(subject); ok {
				i.add(c)
			}
		}
		return
	}
}

// subjects are the subjects of the requests that wait.
func (i *Intake) subjects(ctx context.Context) (map[string]uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, apiWait)
	defer cancel()
	stream, err := i.js.Stream(ctx, wire.RequestStream)
	if err != nil {
		return nil, err
	}
	info, err := stream.Info(ctx, jetstream.WithSubjectFilter(wire.RequestPrefix+">"))
	if err != nil {
		return nil, err
	}
	return info.State.Subjects, nil
}

// requester reads from a subject who asks; the NATS server enforced it (I6).
func requester(subject string) (aggregate.Caller, bool) {
	tenant, principal, ok := strings.Cut(strings.TrimPrefix(subject, wire.RequestPrefix), ".")
	return aggregate.Caller{Tenant: events.Tenant(tenant), Principal: events.Principal(principal)},
		ok && events.ValidToken(tenant) && events.ValidToken(principal)
}
