package mcpserver

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// This file keeps a step in the default run in which it began (invariant T10).

// A stepPlace is where the requests for a step go.
type stepPlace struct {
	run    events.RunID
	prefix string // their `run_prefix`, with which the ledger checks that the run is still right
}

// findStep returns the place of a step. It tries until ctx is done, and nothing may be sent if it fails.
func (s *Server) findStep(ctx context.Context, step events.CausalID) (stepPlace, error) {
	for {
		place, err := s.lookUpStep(ctx, step)
		if !isTransient(err) || !wait.For(ctx, progressInterval/10) { // the node may be restarting
			return place, err
		}
	}
}

func isTransient(err error) bool {
	refusal, isRefusal := errors.AsType[*wire.Error](err)
	return errors.Is(err, client.ErrUnreachable) || isRefusal && (refusal.Code == wire.LedgerUnavailable || refusal.Code == wire.RequestTimeout)
}

func (s *Server) lookUpStep(ctx context.Context, step events.CausalID) (stepPlace, error) {
	place := stepPlace{s.cfg.Run, s.cfg.RunPrefix}
	if place.prefix == "" {
		return place, nil
	}
	_, err := s.cfg.Client.Get(ctx, wire.GetRequest{RunID: place.run, CausalID: step, RunPrefix: place.prefix})
	switch refusal, isRefusal := errors.AsType[*wire.Error](err); {
	case !isRefusal:
		return place, err
	case refusal.OtherRun != "":
		place.run = refusal.OtherRun
	case refusal.Code == wire.InvalidRequest && refusal.Field == "run_prefix":
		return s.searchTasks(ctx, step)
	case refusal.Code != wire.UnknownEffect && refusal.Effect == nil:
		return place, err
	}
	return place, nil
}

// maxSearches is the number of runs that [Server.searchTasks] reads at once.
const maxSearches = 32

var errSeveralRuns = errors.New("several default runs have the step, and only a node of version 0.11.0 or later can choose between them")

// searchTasks finds a step on a node of version 0.10.0, which has no `run_prefix`.
func (s *Server) searchTasks(ctx context.Context, step events.CausalID) (stepPlace, error) {
	var mu sync.Mutex
	var found []wire.Effect
	searches, ctx := errgroup.WithContext(ctx)
	searches.SetLimit(maxSearches)
	for page := (wire.TaskListRequest{Limit: 500}); ; {
		tasks, err := s.cfg.Client.TaskList(ctx, page)
		for _, t := range tasks.Items {
			searches.Go(func() error {
				run := events.RunID(s.cfg.RunPrefix + string(t.TaskID))
				if len(run) > events.MaxID {
					return nil
				}
				x, err := s.cfg.Client.Get(ctx, wire.GetRequest{RunID: run, CausalID: step})
				if refusal, isRefusal := errors.AsType[*wire.Error](err); isRefusal && refusal.Code == wire.UnknownEffect {
					return nil
				}
				mu.Lock()
				defer mu.Unlock()
				found = append(found, x)
				return err
			})
		}
		page.Cursor = events.TaskID(tasks.Cursor)
		if err == nil && page.Cursor != "" {
			continue
		}
		if err := errors.Join(searches.Wait(), err); err != nil {
			return stepPlace{}, err
		}
		return s.chooseRun(found)
	}
}

// chooseRun returns the place of a step, given its first attempt in each run that has it.
func (s *Server) chooseRun(found []wire.Effect) (stepPlace, error) {
	if len(found) == 0 {
		return stepPlace{run: s.cfg.Run}, nil
	}
	if len(found) > 1 { // only a step that is done makes the others irrelevant
		found = slices.DeleteFunc(found, func(x wire.Effect) bool { return x.Fate != wire.FateDone })
	}
	switch {
	case len(found) == 0:
		return stepPlace{}, errSeveralRuns
	case slices.ContainsFunc(found, func(x wire.Effect) bool { return x.RunID == s.cfg.Run }):
		return stepPlace{run: s.cfg.Run}, nil
	}
	return stepPlace{run: found[0].RunID}, nil
}

// newUnsearchedResult returns the result for a call whose step could not be looked up.
func newUnsearchedResult(step events.CausalID, err error) Result {
	r := newUnreachableResult(step)
	switch refusal, isRefusal := errors.AsType[*wire.Error](err); {
	case isTransient(err):
	case errors.Is(err, client.ErrDenied):
		return convertClientResult(step, nil, err)
	case isRefusal:
		r = newRefusedResult(step, refusal)
		r.Next, r.failed = r.Next+" An earlier call may have used this step, so do not use another step.", false // invariant T4
	default:
		r.Message = err.Error()
		r.summary = "This call did not send anything, because an earlier task may have used its step, and the search failed: " + r.Message + "."
		r.Next = "Do not use another step. " + adviceTellUser
	}
	return r
}

// isOwnEffect reports whether an effect in a list belongs to the server's run, or to one that shares its steps.
func (s *Server) isOwnEffect(x *wire.Effect) bool {
	task, hasPrefix := strings.CutPrefix(string(x.RunID), s.cfg.RunPrefix)
	// A later attempt can have another task than its run.
	return x.RunID == s.cfg.Run || hasPrefix && (events.TaskID(task) == x.TaskID || x.RetryNumber > 0)
}

// addEarlierTask tells the agent that the step's effect x was requested in another task, and replaces the
// advice that is true only there. mismatch is nil unless r is the result of a mismatch.
func (s *Server) addEarlierTask(r *Result, x *wire.Effect, mismatch *wire.Mismatch) {
	if x == nil || s.cfg.RunPrefix == "" || x.TaskID == s.cfg.Task || x.Collected && x.RunID == s.cfg.Run {
		return
	}
	note := "The step was already requested in the task " + strconv.Quote(string(x.TaskID)) + ", at " + x.CreatedAt.Time().UTC().Format(time.RFC3339)
	switch {
	case x.Collected:
		note = "The step was already requested in an earlier task, whose arguments the ledger no longer stores"
	case mismatch == nil:
	case slices.Contains(mismatch.Members, "operation"):
		note += ", with another tool"
	case slices.Contains(mismatch.Members, "payload"), slices.Contains(mismatch.Members, "precondition"):
		note += ", with other arguments"
	default:
		note += ", with the same arguments"
	}
	r.summary += "\n" + note + "."
	r.Message = note // the ledger's own message is about the members of its request
	isUnsent := x.Advice == wire.AdviceRepeat || x.Advice == wire.AdviceNewStep && x.Reason != events.ReasonRunCancelled
	if !isUnsent || !x.Replaceable || x.Fate == wire.FateSuperseded || mismatch != nil && (mismatch.Superseded || mismatch.Stopped) {
		return
	}
	r.Next = "If the action is still needed, correct any cause of its failure, and " + callToReplace(x.EffectID) + " This server's task then pays for it. Do not use another step."
	if r.Earlier != nil {
		r.Earlier.Next = r.Next
	}
}
