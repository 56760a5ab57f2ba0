package intake

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// An acceptor is the part of [ledger.Endpoints] to which the intake submits requests.
type acceptor interface {
	AcceptInOrder(ctx context.Context, c aggregate.Caller, requests []ledger.QueuedRequest) (accepted int, refusal *wire.Error)
	Supersede(ctx context.Context, c aggregate.Caller, r ledger.QueuedRequest) *wire.Error
	Protects(o events.OperationName) bool
	State() *aggregate.State
}

// Intake processes requests from the work queue. Only one Run may be active at a time.
type Intake struct {
	js      jetstream.JetStream
	ledger  acceptor
	denials *Denials
	log     *slog.Logger
	stream  *beside.Availability
	config  Config

	calls chan struct{} // semaphore for the workers' JetStream API calls

	indexes *indexes

	stopCursors *sync.Map     // aggregate.Caller → *stopCursor, while the principal has a worker
	stalls      chan struct{} // see [Intake.AwaitStall]
}

// maxConcurrentCalls limits the concurrent API calls of all workers, because the server's API queue
// is bounded.
const maxConcurrentCalls = 2 * maxBatchRequests

// New returns an Intake that processes a ledger's request queue. If the queue's stream does not
// exist or is misconfigured, processing is disabled, and [Intake.Off] reports why.
func New(ctx context.Context, js jetstream.JetStream, c Config, l acceptor, d *Denials, log *slog.Logger) *Intake {
	reader := &streamReader{js: js, calls: make(chan struct{}, maxConcurrentCalls)}
	i := &Intake{js: js, ledger: l, stopCursors: &sync.Map{}, denials: d, log: log, config: c,
		calls: make(chan struct{}, maxConcurrentCalls), stalls: make(chan struct{}, 1),
		indexes: &indexes{reader: reader, denials: newDenialIndex(reader)}}
	if d.Off() == "" { // Attach may raise the limits of a full queue (invariant I15)
		looking, cancel := context.WithTimeout(ctx, apiTimeout)
		defer cancel()
		_, _ = i.findOverflows(looking, wire.RequestPrefix+">", queueSize{}) // Attach reports an unreadable stream
	}
	i.stream = beside.Attach(ctx, js, c.RequestStream(), log)
	return i
}

// Off returns the reason why queue processing is disabled, or "" if it is enabled.
func (i *Intake) Off() string {
	if off := i.denials.Off(); off != "" {
		return off
	}
	return i.stream.Off()
}

// Waiting returns the number of queued requests.
func (i *Intake) Waiting(ctx context.Context) (uint64, error) {
	stream, err := i.js.Stream(ctx, wire.RequestStream)
	if err != nil {
		return 0, err
	}
	return stream.CachedInfo().State.Msgs, nil
}

// These constants control how often the intake polls the stream. JetStream consumers are no
// alternative, because a server allows only 1,000 of them. See [pollTimer] for an idle queue.
const (
	minPollInterval = 5 * time.Millisecond // poll interval right after a new request has arrived
	maxPollInterval = 100 * time.Millisecond
	// pollDelayPerWorker is added to the poll interval for each principal with waiting requests,
	// because every poll lists all such principals.
	pollDelayPerWorker = 50 * time.Microsecond
	// idlePollsPerListing controls how often the intake lists the stream's subjects while it is
	// idle. After this many polls without a new message, it lists the subjects anyway, to find any
	// request that a worker missed because the NATS server was lagging.
	idlePollsPerListing = 20
)

// removalGracePeriod is how long, after shutdown begins, the workers keep trying to remove already
// decided requests from the queue.
const removalGracePeriod = time.Second

// Run processes requests until ctx is canceled, and then waits for the decisions in progress to
// finish.
//
// Run starts a worker for a principal only when that principal has requests in the queue (invariant
// I9). A user who has lost the producer role also gets a worker, so that the user's remaining
// requests are denied.
func (i *Intake) Run(ctx context.Context) { i.run(ctx, nil) }

func (i *Intake) run(ctx context.Context, restoring map[aggregate.Caller]chan struct{}) {
	for n := 0; i.Off() != ""; n++ {
		if backoff(ctx, min(n, 4)) != nil {
			return
		}
	}
	running := &workerPool{Intake: i, restoring: restoring, recheck: map[aggregate.Caller]bool{}}
	removal, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer func() {
		timer := time.AfterFunc(removalGracePeriod, cancel)
		running.done.Wait()
		timer.Stop()
		cancel()
	}()
	running.done.Go(func() { running.watchOverflows(ctx) })
	timer := newPollTimer(i.config.Listener)
	defer timer.stop()
	var listed jetstream.StreamState
	for idle, failures := 0, 0; ; {
		if idle%idlePollsPerListing == 0 || i.hasRequestAfter(ctx, listed.LastSeq) {
			stream, state, err := i.listWaitingSubjects(ctx)
			if err != nil {
				failures++
				i.noteStall()
				if failures == 1 && ctx.Err() == nil {
					i.log.Warn("cannot list the queued requests; retrying", "error", err)
				}
				if backoff(ctx, min(failures, 4)) != nil {
					return
				}
				continue
			}
			if state.LastSeq != listed.LastSeq {
				idle = 0
			}
			listed, failures = state, 0
			for subject := range state.Subjects {
				if c, ok := callerFromSubject(subject); ok {
					running.startWorker(ctx, removal, stream, c)
				}
			}
		}
		idle = timer.awaitPoll(ctx, idle, len(listed.Subjects))
		if ctx.Err() != nil {
			return
		}
	}
}

// hasRequestAfter reports whether the stream may contain a request after seq. False positives are
// possible, but false negatives are not.
func (i *Intake) hasRequestAfter(ctx context.Context, seq uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	_, err := beside.AtLeader(ctx, i.js, wire.RequestStream, beside.Request{Seq: seq + 1, NextFor: wire.RequestPrefix + "*.*"})
	return !errors.Is(err, jetstream.ErrMsgNotFound)
}

// listWaitingSubjects returns the request stream and its current state. The Subjects field of the
// state lists the subjects that have waiting requests.
func (i *Intake) listWaitingSubjects(ctx context.Context) (jetstream.Stream, jetstream.StreamState, error) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	stream, err := i.js.Stream(ctx, wire.RequestStream)
	if err != nil {
		return nil, jetstream.StreamState{}, err
	}
	state := stream.CachedInfo().State
	if state.Msgs == 0 {
		return stream, state, nil
	}
	info, err := stream.Info(ctx, jetstream.WithSubjectFilter(wire.RequestPrefix+">"))
	if err != nil {
		return nil, state, err
	}
	// copy only the subjects; using the newer LastSeq could skip a request
	state.Subjects = info.State.Subjects
	return stream, state, nil
}

// workerPool runs at most one worker for each principal (invariant I2).
type workerPool struct {
	*Intake
	done sync.WaitGroup
	// restoring has a channel for each principal with restored requests, which is closed after the last.
	restoring map[aggregate.Caller]chan struct{}

	mu sync.Mutex
	// recheck has an entry for each principal whose worker is running. The value is true if a later
	// poll found requests from that principal, in which case the worker must check the queue once
	// more before it exits.
	recheck map[aggregate.Caller]bool
}

func (p *workerPool) startWorker(ctx, removal context.Context, stream jetstream.Stream, c aggregate.Caller) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, isRunning := p.recheck[c]
	p.recheck[c] = isRunning
	if isRunning {
		return
	}
	p.done.Go(func() {
		if restored := p.restoring[c]; restored != nil {
			select {
			case <-restored:
			case <-ctx.Done():
				return
			}
		}
		l := &worker{Intake: p.Intake, caller: c, requests: stream}
		for l.drain(ctx, removal); !p.tryRemoveWorker(c); {
			l.drain(ctx, removal)
		}
	})
}

func (p *workerPool) hasWorkers() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.recheck) > 0
}

// tryRemoveWorker reports whether the worker for c may exit, and if so removes the worker from the
// pool.
func (p *workerPool) tryRemoveWorker(c aggregate.Caller) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.recheck[c] {
		p.recheck[c] = false
		return false
	}
	delete(p.recheck, c)
	p.stopCursors.Delete(c)
	return true
}

// callerFromSubject extracts the caller's identity from a subject. The identity can be trusted
// because the NATS server has checked that the caller may publish to that subject (invariant I6).
func callerFromSubject(subject string) (aggregate.Caller, bool) {
	tenant, principal, ok := strings.Cut(strings.TrimPrefix(subject, wire.RequestPrefix), ".")
	return aggregate.Caller{Tenant: events.Tenant(tenant), Principal: events.Principal(principal)},
		ok && events.ValidToken(tenant) && events.ValidToken(principal)
}
