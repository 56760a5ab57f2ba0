package effects

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/aggregate/spelling"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/paging"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// backlogFlags selects the effects of `retry` and `dismiss`.
type backlogFlags struct {
	Effects   []string            `arg:"" optional:"" name:"effect" help:"Effect IDs. Without them, the flags select the effects."`
	Cause     wire.AttentionCause `placeholder:"CAUSE" help:"Select the work with this cause, as shown by effectd attention."`
	Absent    *bool               `negatable:"" help:"Select only the work that a query has proven absent, or only the rest."`
	Operation string              `short:"o" placeholder:"NAME" help:"Select the work of this operation."`
	Task      string              `short:"t" placeholder:"ID" help:"Select the work of this task, without its subtasks."`
	RunID     string              `name:"run-id" placeholder:"ID" help:"Select the work of this run."`
	Step      string              `aliases:"causal-id" placeholder:"ID" help:"With --run-id: select only this step."`
	Yes       bool                `short:"y" help:"Do not ask for confirmation."`
}

const toSeeAttention = "to see what needs attention, an operator can run:"

var showAttention = hint.New("attention", "")

func (f *backlogFlags) validate() error {
	if f.Absent != nil && string(f.Cause)+f.Operation+f.Task+f.RunID == "" {
		return clierr.UsageWithCommand("--absent and --no-absent only narrow --cause, --operation, --task or --run-id", toSeeAttention, showAttention)
	}
	if f.Step != "" {
		if f.RunID == "" || len(f.Effects) > 0 || string(f.Cause)+f.Operation+f.Task != "" || f.Absent != nil {
			return clierr.Usage("--step needs --run-id, and cannot be combined with effect IDs or other filters", "")
		}
		return nil
	}
	if hasFilter := string(f.Cause)+f.Operation+f.Task+f.RunID != ""; hasFilter == (len(f.Effects) > 0) {
		return clierr.UsageWithCommand("specify either effect IDs, or at least one of --cause, --operation, --task and --run-id", toSeeAttention, showAttention)
	}
	return nil
}

func (f *backlogFlags) buildRequest() wire.ListRequest {
	return wire.ListRequest{Operation: events.OperationName(f.Operation), TaskID: events.TaskID(f.Task),
		EffectFilter: wire.EffectFilter{Attention: true, Cause: f.Cause, Absent: f.Absent, RunID: events.RunID(f.RunID)}}
}

// A backlog is the work that an operator has selected, oldest first.
type backlog []*backlogStep

type backlogStep struct {
	EffectID events.EffectID `json:"effect_id"`
	RunID    events.RunID    `json:"run_id,omitzero"`
	Step     string          `json:"step,omitzero"`
	Error    *wire.Error     `json:"error,omitzero"` // why it is skipped

	operation events.OperationName
	concern   wire.Concern
	cost      events.Amounts
	reviewed  events.Position
	key       string // the business key
	isDone    bool
	// isRequested is set if the operator named the step, or agreed to it.
	isRequested bool
	dismissal   *wire.Dismissal

	task    events.TaskID
	verdict *wire.StepVerdict // nil if the step is routine
	isCall  bool
	remark  string // about the result

	reliedOnBy []events.EffectID
	relying    []string // describes each of reliedOnBy
	isReopened bool     // the retry has made no attempt, and lets the producer replace the step

	spelling   spelling.Step
	hasEnded   bool
	respelling string // why it may repeat another step
}

func newBacklogStep(x *wire.Effect, read events.Position) *backlogStep {
	return &backlogStep{EffectID: x.EffectID, RunID: x.RunID, Step: display.OriginalCausalID(x), operation: x.Operation, concern: concernOf(x),
		cost: x.MaxCost, reviewed: cmp.Or(x.Position, read), dismissal: x.Dismissed, key: x.BusinessKey,
		task: x.TaskID, verdict: x.Verdict, isCall: x.ByCaller, reliedOnBy: x.ReliedOnBy,
		spelling: spelling.StepOf(x), hasEnded: x.State.Terminal()}
}

// namesEarlierAttempt reports whether the operator has named an attempt that has a later one.
func (s *backlogStep) namesEarlierAttempt() bool {
	return s.isRequested && s.verdict != nil && s.verdict.Latest != s.EffectID
}

// skip leaves the step out, unless `why` is empty.
func (s *backlogStep) skip(why string) {
	if why != "" {
		s.Error = wire.NewError(wire.IllegalTransition, why)
	}
}

// load returns the named effects, or those that match r.
func (f *backlogFlags) load(e *cli.Env, l *client.Client, r wire.ListRequest) (backlog, error) {
	if err := cmp.Or(view.CheckAttentionSupport(e.Ctx, l), checkCause(e, l, f.Cause)); err != nil {
		return nil, err
	}
	if f.Step != "" {
		step := cli.EffectRef{RunID: f.RunID, CausalID: f.Step}
		latest, err := step.ResolveLatest(e.Ctx, l)
		if err != nil {
			return nil, err
		}
		f.Effects = []string{string(latest)}
	}
	if len(f.Effects) > 0 {
		return getBacklog(e, l, f.Effects)
	}
	b, err := listBacklog(e, l, r)
	if err != nil {
		return nil, err
	}
	noteOmittedSubtasks(e, l, r)
	noteRequestsWithoutEffects(e, l, r)
	if len(b) > 0 {
		return b, nil
	}
	if why := e.ExplainOperation(r.Operation, cli.ListOperations(e.Ctx, l)); why != "" {
		return nil, clierr.UsageWithCommand(why, toSeeAttention, showAttention)
	}
	if f.Task != "" {
		_, err = l.TaskGet(e.Ctx, wire.TaskGetRequest{TaskID: r.TaskID})
	}
	e.Note("note: no unfinished work that you may see matches; %s %s", toSeeAttention, showAttention)
	return nil, err
}

func getBacklog(e *cli.Env, l *client.Client, names []string) (b backlog, _ error) {
	seen := map[events.EffectID]bool{}
	for _, name := range names {
		x, err := l.Get(e.Ctx, (&cli.EffectRef{Effect: name}).BuildGetRequest())
		switch refusal, isRefused := refusalOfOneStep(err); {
		case isRefused:
			b = append(b, &backlogStep{EffectID: events.EffectID(name), Error: refusal})
		case err != nil:
			return nil, err
		case !seen[x.EffectID]:
			b, seen[x.EffectID] = append(b, newBacklogStep(&x, x.Position)), true
		}
	}
	for _, s := range b {
		s.isRequested = true
	}
	return b, nil
}

func listBacklog(e *cli.Env, l *client.Client, r wire.ListRequest) (b backlog, err error) {
	err = paging.EachPage(e.Ctx, l, r, func(list wire.List[wire.Effect]) error {
		for i := range list.Items {
			b = append(b, newBacklogStep(&list.Items[i], list.Position))
		}
		return nil
	})
	slices.Reverse(b)
	return b, err
}

// refusalOfOneStep reports whether err is a definite refusal that says nothing about the other steps.
func refusalOfOneStep(err error) (*wire.Error, bool) {
	refusal, ok := errors.AsType[*wire.Error](err)
	return refusal, ok && refusal.Code != wire.Forbidden && cli.ExitCodeForRefusal(&wire.Error{Code: refusal.Code}) == cli.ExitRefused
}

func (b backlog) where(keep func(*backlogStep) bool) backlog {
	return slices.DeleteFunc(slices.Clone(b), func(s *backlogStep) bool { return !keep(s) })
}

func (b backlog) open() backlog {
	return b.where(func(s *backlogStep) bool { return s.Error == nil && !s.isDone })
}
func (b backlog) done() backlog { return b.where(func(s *backlogStep) bool { return s.isDone }) }
func (b backlog) skipped() backlog {
	return b.where(func(s *backlogStep) bool { return s.Error != nil })
}

func (b backlog) sum() events.Amounts {
	var total batchTotals
	for _, s := range b {
		total.add(s.cost, 0)
	}
	return total.sum
}

// eachGroup calls f for the steps with each key, in the order of the keys.
func (b backlog) eachGroup(key func(*backlogStep) string, f func(string, backlog)) {
	groups := map[string]backlog{}
	for _, s := range b {
		k := key(s)
		groups[k] = append(groups[k], s)
	}
	for _, k := range slices.Sorted(maps.Keys(groups)) {
		f(k, groups[k])
	}
}

// backlogConcurrency lets the ledger write many decisions in one entry.
const backlogConcurrency = 64

// apply calls `do` for the open steps, `width` at a time. It stops at an error that is not about one step.
func (b backlog) apply(e *cli.Env, width int, do func(*backlogStep) error) error {
	bars, open, finished := cli.NewProgress(e.Err), b.open(), 0
	defer bars.Close()
	for chunk := range slices.Chunk(open, width) {
		var g errgroup.Group
		for _, s := range chunk {
			s.isRequested = true
			g.Go(func() error {
				err := do(s)
				if refusal, isRefused := refusalOfOneStep(err); isRefused {
					refusal.Effect, s.Error = nil, refusal
					return nil
				}
				s.isDone = err == nil
				return err
			})
		}
		if err := g.Wait(); err != nil {
			return fmt.Errorf("stopped early: %w", cli.MarkOutcomeUnknown(err))
		}
		finished += len(chunk)
		bars.UpdateBar("steps", uint64(finished), uint64(len(open)))
	}
	return nil
}
