package attention

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// WatchInterval is how often a node calls [QueueWatch.Stuck]. After its start, that is also how long an
// old queue has to begin moving.
const WatchInterval = 10 * time.Second

// A Stuck is a queued request that has waited too long, or is about to expire behind a pause.
type Stuck struct {
	intake.Undecided
	Behind     *wire.Pause // the pause of the producer's oldest request, if it has one
	IsExpiring bool
	oldest     intake.Undecided // the request that stops the queue
}

// A Queue reads the queued requests, like [intake.Intake].
type Queue interface {
	Oldest(context.Context) ([]intake.Undecided, error)
	QueueOf(context.Context, aggregate.Caller) ([]intake.Undecided, error)
}

// A QueueWatch tells a queue that is long from one that does not move. It reads only the stream, so it also
// works on a standby. The zero value is ready for use. It is safe for concurrent use.
type QueueWatch struct {
	mu       sync.Mutex
	lookedAt events.Instant
	since    map[uint64]events.Instant // since when each producer's oldest request could have been decided
}

// Stuck returns the queued requests that need attention.
func (w *QueueWatch) Stuck(ctx context.Context, q Queue, s *aggregate.State, now events.Instant) (all []Stuck, _ error) {
	oldest, err := q.Oldest(ctx)
	if err != nil {
		return nil, err
	}
	s = s.Reading()
	for _, first := range w.standing(oldest, s, now) {
		requests, err := q.QueueOf(ctx, first.Caller)
		if err != nil {
			return all, err
		}
		for _, r := range requests {
			since := queuedAt(s, r, now)
			if first.Behind != nil {
				since = max(since, first.Behind.Since)
			}
			if r.Seq == first.Seq {
				r = first.Undecided
			}
			isLate := now.Sub(since) >= aggregate.AttentionGrace && pauseOf(s, r) == nil
			isExpiring := first.Behind != nil && isAboutToExpire(s, r, now)
			if isLate || isExpiring {
				all = append(all, Stuck{r, first.Behind, isExpiring, first.Undecided})
			}
		}
	}
	return all, nil
}

// standing records the producers' oldest requests, and returns those that are paused or have stood for too long.
func (w *QueueWatch) standing(oldest []intake.Undecided, s *aggregate.State, now events.Instant) (all []Stuck) {
	w.mu.Lock()
	defer w.mu.Unlock()
	previous, earliest := w.since, max(w.lookedAt, now.Add(WatchInterval-aggregate.AttentionGrace))
	w.since, w.lookedAt = map[uint64]events.Instant{}, now
	for _, r := range oldest {
		since, pause := cmp.Or(previous[r.Seq], max(earliest, queuedAt(s, r, now))), pauseOf(s, r)
		if pause == nil {
			w.since[r.Seq] = since
		}
		if pause != nil || now.Sub(since) >= aggregate.AttentionGrace {
			all = append(all, Stuck{Undecided: r, Behind: pause})
		}
	}
	return all
}

func queuedAt(s *aggregate.State, r intake.Undecided, now events.Instant) events.Instant {
	return s.Head().Clock.PastLedgerTime(r.QueuedAt, now)
}

func isAboutToExpire(s *aggregate.State, r intake.Undecided, now events.Instant) bool {
	queued, expires := queuedAt(s, r, now), aggregate.Never
	if r.ExpiresAt != 0 {
		expires = s.Head().Clock.LedgerTime(r.ExpiresAt)
	}
	if o := s.Operation(r.Operation, 0); o != nil && o.Contract.KeepTrying { // otherwise its time starts with the decision
		expires = min(expires, queued.Add(o.Contract.Expires))
	}
	return expires != aggregate.Never && aggregate.NearExpiryAt(queued, expires) <= now
}

// pauseOf returns the pause that keeps a request in the queue, or nil.
func pauseOf(s *aggregate.State, r intake.Undecided) *wire.Pause {
	version := r.Version
	// A repeat or a retry keeps the version of its step.
	if e := latestAttempt(s, r); e != nil && !r.IsCorrection {
		version = e.Prepared.Binding.OperationVersion
	}
	return s.PauseOfQueue(r.Caller, r.Operation, version, r.TaskID)
}

// latestAttempt returns the latest attempt of a request's step, or nil.
func latestAttempt(s *aggregate.State, r intake.Undecided) *aggregate.Effect {
	if r.RunID == "" || r.CausalID == "" {
		return nil
	}
	request := aggregate.Prepare{Caller: r.Caller}
	request.Request.RunID, request.Request.CausalID = &r.RunID, &r.CausalID
	if latest, _ := s.Repeated(request, s.Head().Time); latest != nil {
		return s.Effect(latest.EffectID)
	}
	return nil
}

func (b *builder) queuedItems() (all []Item) {
	registered, groups := newRegistry(b.state), map[scope][]Stuck{}
	for _, r := range b.Stuck {
		in := registered.scope(r.Tenant, r.Operation)
		groups[in] = append(groups[in], r)
	}
	for in, requests := range groups {
		first := slices.MinFunc(requests, func(a, b Stuck) int { return cmp.Compare(a.Seq, b.Seq) })
		why, choices := b.explainStop(first)
		all = append(all, Item{Tenant: in.tenant, AttentionItem: wire.AttentionItem{Cause: wire.AttentionQueued, Operation: in.operation,
			Count: int64(len(requests)), Since: queuedAt(b.state, first.Undecided, b.Now), Remedy: choices[len(choices)-1].Command,
			Summary: words.Count(len(requests), "request is", "requests are") + " " + words.Cause(wire.AttentionQueued), Details: why, Choices: choices}})
	}
	return all
}

// explainStop tells why a request's queue does not move, as far as every node can know that. The last choice
// is the item's remedy.
func (b *builder) explainStop(r Stuck) (why []string, _ []choice) {
	inOrder := fmt.Sprintf("the requests of %s are decided in order", r.Principal)
	latest := latestAttempt(b.state, r.oldest)
	quota := slices.IndexFunc(b.fullQuotas, func(q fullQuota) bool { return q.producer == r.Caller })
	switch p := r.Behind; {
	case p != nil:
		why = []string{inOrder, "an earlier one waits because " + p.Describe() + " is paused"}
		if r.IsExpiring {
			why = []string{p.Describe() + " is paused, and the expiry is near or has passed"}
		}
		return why, []choice{{Text: toLiftPause, Command: words.ResumeCommand(p.PauseScope)}}
	case r.oldest.IsCorrection && latest != nil && latest.State == wire.StateDispatched:
		return []string{inOrder, "the oldest corrects an effect that is being sent, so it waits for the result or the timeout"},
			[]choice{suggest("list the sends", hint.New("list", "--state dispatched"))}
	case quota >= 0:
		q := b.fullQuotas[quota]
		return []string{inOrder, b.LowStorage, q.summarize(), q.describeEffects()}, q.choices()
	case b.LowStorage != "":
		return []string{inOrder, b.LowStorage}, []choice{seeUsage}
	}
	if o := b.state.Operation(r.oldest.Operation, 0); o != nil && o.Contract.Format == 1 {
		return []string{inOrder, "a request for " + string(o.Contract.Name) + " waits if the arithmetic of log format 1 gives it a wrong amount"},
			[]choice{suggest("increase the version in the operation's file, and load it", hint.New("policy apply", ""))}
	}
	return []string{"the ledger has not decided the oldest request of " + string(r.Principal), "the leader's log output has the reason"}, []choice{seeUsage}
}
