package ledger

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// This file keeps the key of a call whose function sends signs of life. The signs are not in the log, so
// they only ever prevent a decision. Silence proves nothing, and causes none.

const (
	// aliveFor is how long a function counts as alive after a sign, and how long a new leader listens for one.
	aliveFor = 5 * wire.AliveInterval
	// rememberedFor is how long after a sign the node listens again before it frees the key, because the
	// silence may be that of its own connection.
	rememberedFor = time.Minute
	// listenInterval is how often a waiting settlement looks for a new sign.
	listenInterval = 50 * time.Millisecond
)

// A callKey identifies the key of a call, and so all of its attempts.
type callKey struct {
	tenant    events.Tenant
	operation events.OperationName
	key       string
}

func keyOfCall(e *aggregate.Effect) callKey {
	return callKey{e.Tenant, e.Operation(), wire.KeyOfStep(e.Prepared.Context.CausalID)}
}

// signsOfLife has the time of each function's latest sign. The zero value is ready for use.
type signsOfLife struct {
	mu       sync.Mutex
	latest   map[callKey]map[events.EffectID]events.Instant
	prunedAt events.Instant
}

func (s *signsOfLife) record(e *aggregate.Effect, now events.Instant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latest == nil {
		s.latest = map[callKey]map[events.EffectID]events.Instant{}
	}
	if now.Sub(s.prunedAt) > rememberedFor {
		s.prunedAt = now
		maps.DeleteFunc(s.latest, func(_ callKey, signs map[events.EffectID]events.Instant) bool {
			maps.DeleteFunc(signs, func(_ events.EffectID, at events.Instant) bool { return now.Sub(at) > rememberedFor })
			return len(signs) == 0
		})
	}
	key := keyOfCall(e)
	if s.latest[key] == nil {
		s.latest[key] = map[events.EffectID]events.Instant{}
	}
	s.latest[key][e.ID] = now
}

// forget drops the signs of a function that has reported its end.
func (s *signsOfLife) forget(e *aggregate.Effect) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.latest[keyOfCall(e)], e.ID)
}

// newest returns the time of a key's latest sign, or zero.
func (s *signsOfLife) newest(key callKey) (newest events.Instant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, at := range s.latest[key] {
		newest = max(newest, at)
	}
	return newest
}

// firstSignDelay returns how long after its grant a function begins to send signs. That is half of the timeout,
// unless the grant is so late that the call could become unknown before the first sign.
func (e *Endpoints) firstSignDelay(call *aggregate.Effect) time.Duration {
	now, _ := e.ledger.Now()
	timeout := time.Duration(call.Claim.DeadlineMS) * time.Millisecond
	left := timeout - now.Sub(call.Claim.At)
	return max(time.Millisecond, min(timeout/2, left/3*2))
}

// hearSign records a sign of life.
func (e *Endpoints) hearSign(c aggregate.Caller, r wire.FinishRequest) (any, *wire.Error) {
	s := e.ledger.State().Reading()
	if refusal := s.CheckSignOfLife(c, r.EffectID, r.Claim); refusal != nil {
		return nil, refusal
	}
	now, _ := e.ledger.Now()
	call := s.Effect(r.EffectID)
	if call.AwaitsReport() {
		e.signs.record(call, now)
	}
	return s.View(call, now), nil
}

// isHeard reports whether a function with the given key has recently sent a sign.
func (e *Endpoints) isHeard(key callKey) bool {
	now, _ := e.ledger.Now()
	return now.Sub(e.signs.newest(key)) < aliveFor
}

// firstHearingEnd returns the time until which the leader cannot tell that the function of a call is silent,
// because its signs went to an earlier leader. It returns zero if there is no such function.
func firstHearingEnd(s *aggregate.State, call *aggregate.Effect) events.Instant {
	leadsSince := s.Head().Writer().Since
	if !call.AwaitsReport() || call.CreatedAt >= leadsSince {
		return 0
	}
	return leadsSince.Add(aliveFor)
}

// awaitSilence delays a decision that would free the key of a call, until the node would have heard its
// function. It refuses the decision if it does.
func (e *Endpoints) awaitSilence(ctx context.Context, c aggregate.Caller, id events.EffectID) *wire.Error {
	s := e.ledger.State().Reading()
	call := s.Effect(id)
	if !call.AwaitsReport() || !s.MaySee(c, call) {
		return nil
	}
	key, until := keyOfCall(call), firstHearingEnd(s, call)
	heard := e.signs.newest(key)
	now, _ := e.ledger.Now()
	if now.Sub(heard) < rememberedFor {
		until = now.Add(aliveFor)
	}
	for rest := min(until.Sub(now), aliveFor); rest > 0; rest -= listenInterval {
		if !wait.For(ctx, listenInterval) {
			return wire.NewError(wire.LedgerUnavailable, "the request ended while the node listened for the call's function; nothing was recorded")
		}
		if e.signs.newest(key) > heard {
			return newAliveError(s.View(call, now))
		}
	}
	return nil
}

func newAliveError(call *wire.Effect) *wire.Error {
	where := ""
	if p := call.Process; p != nil {
		where = fmt.Sprintf(" as process %d on %s", p.PID, p.Host)
	}
	refusal := wire.NewError(wire.IllegalTransition, "the call is still running"+where+", and can still perform its action, so nothing was "+
		"recorded; wait for its result, or stop that process and then check the service's records again")
	call.Alive = true
	refusal.Effect = call
	return refusal
}
