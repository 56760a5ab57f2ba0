package reconciler

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

// maxConcurrentAutoAttempts limits the number of concurrent automatic attempts for one operation.
const maxConcurrentAutoAttempts = 4

// An autoRunner runs the automatic attempts of one leadership. Each operation has its own queue, so
// an operation that waits for its rate does not delay others.
type autoRunner struct {
	*Reconciler
	workers sync.WaitGroup

	mu     sync.Mutex
	queues map[events.OperationName]*autoQueue
	active map[events.EffectID]bool // queued or running
	// polls holds the schedule between a job's logged polls. A new leader does not have it, and
	// therefore begins with one poll of each job that is due according to the log.
	polls map[events.EffectID]pollState
}

type autoQueue struct {
	unknown, jobs []events.EffectID // unknown effects go first
	workers       int
}

// Run starts automatic reconciliation attempts as they become due (invariant R5). It checks for due
// attempts at the given interval until ctx is canceled. If the ledger announces changes of its
// state, Run sleeps while no attempt is due.
func (r *Reconciler) Run(ctx context.Context, every time.Duration) {
	a := &autoRunner{Reconciler: r, queues: map[events.OperationName]*autoQueue{}, active: map[events.EffectID]bool{},
		polls: map[events.EffectID]pollState{}}
	defer a.workers.Wait()
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			a.queueDueEffects(ctx)
		}
		if every < wait.IdleInterval {
			wait.WhileIdle(ctx, r.ledger.Adopted, a.isIdle)
		}
	}
}

// isIdle reports whether no attempt is running, and none is due within [wait.IdleInterval]. Only a
// running attempt changes the schedule of unlogged polls.
func (a *autoRunner) isIdle() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	now, _ := a.ledger.Now()
	state, soon := a.ledger.State(), now.Add(wait.IdleInterval)
	for id := range state.DueAuto(soon) {
		if a.polls[id].next <= soon && !a.isPostponed(state, state.Effect(id), soon) {
			return false
		}
	}
	return len(a.active) == 0
}

func (a *autoRunner) queueDueEffects(ctx context.Context) {
	a.mu.Lock()
	defer a.mu.Unlock()
	state := a.ledger.State()
	now, trusted := a.ledger.Now()
	if !trusted {
		return
	}
	scheduled := 0
	for id := range state.DueAuto(now) {
		poll, isScheduled := a.polls[id]
		if isScheduled {
			scheduled++
		}
		if a.active[id] || poll.next > now {
			continue
		}
		if e := state.Effect(id); e != nil && !a.isPostponed(state, e, now) {
			a.queue(ctx, e)
		}
	}
	if scheduled < len(a.polls) {
		maps.DeleteFunc(a.polls, func(id events.EffectID, _ pollState) bool {
			e := state.Effect(id)
			return e == nil || e.Polling == nil
		})
	}
}

// queue adds an effect to its operation's queue. The caller must hold a.mu.
func (a *autoRunner) queue(ctx context.Context, e *aggregate.Effect) {
	q := a.queues[e.Operation()]
	if q == nil {
		q = &autoQueue{}
		a.queues[e.Operation()] = q
	}
	a.active[e.ID] = true
	if e.Polling == nil {
		q.unknown = append(q.unknown, e.ID)
	} else {
		q.jobs = append(q.jobs, e.ID)
	}
	if q.workers < maxConcurrentAutoAttempts {
		q.workers++
		a.workers.Go(func() {
			for id := a.takeNext(q, "", true); id != ""; {
				id = a.takeNext(q, id, a.reconcile(ctx, id) && ctx.Err() == nil)
			}
		})
	}
}

// takeNext releases the effect that a worker has finished, and returns its next one, or "" if the
// worker must exit. Unless mayContinue is set, the queued effects are left for the next check.
func (a *autoRunner) takeNext(q *autoQueue, finished events.EffectID, mayContinue bool) (id events.EffectID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.active, finished)
	if !mayContinue {
		for _, id := range slices.Concat(q.unknown, q.jobs) {
			delete(a.active, id)
		}
		q.unknown, q.jobs = nil, nil
	}
	switch {
	case len(q.unknown) > 0:
		id, q.unknown = q.unknown[0], q.unknown[1:]
	case len(q.jobs) > 0:
		id, q.jobs = q.jobs[0], q.jobs[1:]
	default:
		q.workers--
	}
	return id
}

// reconcile makes an effect's automatic attempt, if that is still due. It returns false if no
// attempt can be made at the moment.
//
// It waits for the operation's rate before the attempt starts, so that waiting uses up neither the
// effect's attempts nor the attempt's deadline.
func (a *autoRunner) reconcile(ctx context.Context, id events.EffectID) bool {
	e, _ := a.effectIfDue(id)
	// The next check finds the effect again. A worker that waited for one resource would delay the others.
	if e == nil || a.cfg.Pacer.TakeResourceTurn(e) > 0 {
		return true
	}
	if c := a.boundContract(e); c != nil && a.cfg.Pacer.AwaitTurn(ctx, c, time.Time{}) != nil {
		return false
	}
	e, now := a.effectIfDue(id)
	if e == nil {
		return true
	}
	if p := e.Polling; p != nil && p.Polls > 0 && now < p.Until {
		return a.pollUnlogged(ctx, e, now)
	}
	o, err := a.ledger.Do(ctx, events.SystemActor, aggregate.AutoAttempt{EffectID: id, Dispatcher: a.cfg.Self})
	if err != nil || o.AttemptID == "" {
		return false
	}
	// The error can be ignored. If the result is not recorded, the ledger's sweep later ends the
	// attempt as interrupted.
	_, _ = a.attempt(ctx, id, o.AttemptID, true)
	return true
}

// isPostponed counts a late report like the writer does, or the last query would await a healthy node's restart.
func (r *Reconciler) isPostponed(state *aggregate.State, e *aggregate.Effect, at events.Instant) bool {
	var sendEndedAt events.Instant
	if e != nil {
		sendEndedAt = r.ledger.LateReportTime(e.ID)
	}
	if state.IsAutoPostponed(e, sendEndedAt, at) {
		return true
	}
	return r.cfg.HasRoomForRetry != nil && state.AutoQueryNeedsRoom(e, sendEndedAt, at) && !r.cfg.HasRoomForRetry(e.ID)
}

// effectIfDue returns the effect and the ledger's time, or nil if no automatic attempt is due.
func (r *Reconciler) effectIfDue(id events.EffectID) (*aggregate.Effect, events.Instant) {
	state := r.ledger.State()
	e := state.Effect(id)
	if now, trusted := r.ledger.Now(); trusted && state.IsAutoDue(e, now) && !r.isPostponed(state, e, now) {
		return e, now
	}
	return nil, 0
}
