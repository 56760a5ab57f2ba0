package aggregate

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file finds a step among the runs that share their steps. A producer has one such run for each
// task, named by a prefix and the task's ID, and asks for the search with `run_prefix`.

// A SharedStep is the step of a request with `run_prefix`.
type SharedStep struct {
	Caller
	RunPrefix string
	RunID     events.RunID // the run that the request names
	CausalID  events.CausalID
}

// CheckSharedStep returns an error that names the step's run, unless that is the request's or the step
// is new. It also finds a step that only a list of already-sent keys has.
func (s *State) CheckSharedStep(r SharedStep, at events.Instant) *wire.Error {
	if s.isKeptInOwnRun(r, at) {
		return nil
	}
	run := s.chooseRun(r, s.searchRuns(r), at)
	if run == "" && len(s.head.AlreadySent) > 0 {
		run = s.runOfSentStep(r, at)
	}
	return r.errorUnlessIn(run)
}

// A runSearch has the runs with a prefix that had a step's name as of a log entry.
type runSearch struct {
	seq  uint64
	runs []events.RunID
}

// withRunSearch searches the runs in advance, so that the writer's time does not grow with their number.
func (c Prepare) withRunSearch(s *State) Prepare {
	if c.RunPrefix == "" {
		return c
	}
	s = s.Reading()
	if s.isKeptInOwnRun(c.sharedStep(), s.head.Time) {
		return c
	}
	if runs := s.searchRuns(c.sharedStep()); s.Unread() == nil {
		c.runSearch = &runSearch{s.Seq(), runs}
	}
	return c
}

// checkSharedStep keeps two requests in different runs from both beginning a step. It adds the records in
// memory to the earlier search, which is enough unless newer ones have been evicted.
func (c Prepare) checkSharedStep(tx *draft) *wire.Error {
	if c.RunPrefix == "" || c.Decided || tx.s.isKeptInOwnRun(c.sharedStep(), tx.in.At) {
		return nil
	}
	r, earlier := c.sharedStep(), cmp.Or(c.runSearch, &runSearch{})
	if tx.s.evictedThrough() > earlier.seq {
		return wire.NewError(wire.LedgerUnavailable, "the search for the step in other runs is out of date; retry the same request")
	}
	return r.errorUnlessIn(tx.s.chooseRun(r, slices.Concat(earlier.runs, tx.s.searchRunsInMemory(r)), tx.in.At))
}

func (c Prepare) sharedStep() SharedStep {
	return SharedStep{c.Caller, c.RunPrefix, *c.Request.RunID, *c.Request.CausalID}
}

func (r SharedStep) errorUnlessIn(run events.RunID) *wire.Error {
	if run == "" || run == r.RunID {
		return nil
	}
	refusal := wire.FieldError(wire.BindingMismatch, "run_id", "this step belongs to the run "+strconv.Quote(string(run))+"; repeat the request with that run")
	refusal.OtherRun = run
	return refusal
}

// The ranks of a step that requests without `run_prefix` have left in several runs. The run with the
// highest rank has the step, so that nothing is sent while another run's attempt may take effect.
const (
	rankNotDone = iota
	rankStopped
	rankPermitted
	rankWaiting // no repeat can start an attempt of this rank or a higher one
	rankUnknown
	rankDone
)

func (s *State) rankStep(attempts step, at events.Instant) int {
	latest, st := attempts.latest(), s.latestStanding(attempts, at)
	switch st.advice() {
	case wire.AdviceDone, wire.AdviceAccepted:
		return rankDone
	case wire.AdviceAskOperator, wire.AdviceCheckFirst:
		return rankUnknown
	case wire.AdviceWait:
		return rankWaiting
	case wire.AdviceRepeat:
		return rankPermitted
	}
	if s.fateOf(s.Effect(latest.EffectID), latest, &st, at) == wire.FateStopped {
		return rankStopped
	}
	return rankNotDone
}

// chooseRun returns the run that has the step, among the given ones and the request's, or "".
func (s *State) chooseRun(r SharedStep, runs []events.RunID, at events.Instant) (best events.RunID) {
	bestRank, newest := -1, events.EffectID("")
	for _, run := range append(runs, r.RunID) {
		first := s.firstAttemptIn(r, run)
		if first == nil {
			continue
		}
		attempts := s.step(first)
		if rank, id := s.rankStep(attempts, at), attempts.latest().EffectID; rank > bestRank || rank == bestRank && id > newest {
			best, bestRank, newest = run, rank, id
		}
	}
	return best
}

// isKeptInOwnRun reports whether the request's run has the step, and no request can start an attempt there.
func (s *State) isKeptInOwnRun(r SharedStep, at events.Instant) bool {
	first := s.firstAttemptIn(r, r.RunID)
	return first != nil && s.rankStep(s.step(first), at) >= rankWaiting
}

// firstAttemptIn returns the step's record in the request's run or one with its prefix, or nil. The steps
// of an earlier user with the caller's name count, as they do within one run.
func (s *State) firstAttemptIn(r SharedStep, run events.RunID) *Causal {
	first := s.Causal(r.Tenant, run, r.CausalID)
	if first == nil || first.Retry != nil || first.Principal != r.Principal {
		return nil
	}
	if run != r.RunID && s.Task(r.Tenant, events.TaskID(run[len(r.RunPrefix):])) == nil {
		return nil
	}
	return first
}

// searchRuns returns the caller's runs with the prefix that have the step's name. It reads each such run.
func (s *State) searchRuns(r SharedStep) (found []events.RunID) {
	prefix := runKey(r.Tenant, events.RunID(r.RunPrefix))
	for key, run := range scanMergedRecords(s, s.runs, KindRun, prefix) {
		if !strings.HasPrefix(key, prefix) {
			break
		}
		if run.Principal == r.Principal && s.Causal(r.Tenant, run.ID, r.CausalID) != nil {
			found = append(found, run.ID)
		}
	}
	return found
}

func (s *State) searchRunsInMemory(r SharedStep) (found []events.RunID) {
	prefix := runKey(r.Tenant, events.RunID(r.RunPrefix))
	s.causal.Ascend(prefix, func(key string, c *Causal) bool {
		if !strings.HasPrefix(key, prefix) {
			return false
		}
		if c.CausalID == r.CausalID {
			found = append(found, c.RunID)
		}
		return true
	})
	return found
}

// evictedThrough returns an entry after which every new record is still in memory.
func (s *State) evictedThrough() uint64 {
	if s.evicted > 0 || s.snapshot == nil {
		return s.evicted
	}
	restored, _ := s.snapshot.At()
	return restored
}

// runOfSentStep returns the run in which the step has a key that is recorded as already sent, or "". It
// goes by the tasks, because a gap may have lost the whole run.
func (s *State) runOfSentStep(r SharedStep, at events.Instant) (found events.RunID) {
	s.TasksAfter(r.Tenant, "", func(t *Task) bool {
		run := events.RunID(r.RunPrefix + string(t.ID))
		known := s.Run(r.Tenant, run)
		if known == nil && !t.Holds(r.Actor()) || known != nil && known.Principal != r.Principal {
			return true
		}
		keys := s.stepKeys(s.stepKey(r.Tenant, run, r.CausalID, 0), r.Tenant, run, r.CausalID)
		for _, o := range s.head.AlreadySent {
			if s.isAnySent(sentKeyIDs(r.Tenant, o, keys, nil), at) {
				found = run
			}
		}
		return found == ""
	})
	return found
}
