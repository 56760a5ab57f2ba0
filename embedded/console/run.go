package console

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// maxRunEffects limits the records that the progress of a run reads (invariant C6).
const maxRunEffects = 5_000

// A stage is how far a step has come.
type stage struct {
	Label  string
	Kind   string // as in a badge
	isLeft bool   // a person or the ledger still has work to do
	filter string // the parameter that lists the stage's effects, if there is one
}

var (
	stageDone       = stage{"done", "good", false, ""}
	stageUnknown    = stage{"unknown", "unknown", true, "state=unknown"}
	stageInDoubt    = stage{"for an operator to check", "bad", true, ""}
	stageNotDone    = stage{"not done", "bad", true, "not_done=1"}
	stageStopped    = stage{"stopped, and needs attention", "bad", true, ""}
	stagePrepared   = stage{"awaiting approval", "waits", true, "state=prepared"}
	stagePermitted  = stage{"allowed, not sent", "waits", true, "state=permitted"}
	stageAdmitted   = stage{"waiting to be sent", "runs", true, "state=admitted"}
	stageDispatched = stage{"being sent", "runs", true, "state=dispatched"}
	stageAccepted   = stage{"accepted, not complete", "runs", true, ""}
	stageZeroed     = stage{"corrected to zero", "over", false, ""}
	stageEnded      = stage{"refused, stopped or replaced", "over", false, ""}

	stageOrder = []stage{stageDone, stageUnknown, stageInDoubt, stageNotDone, stageStopped, stagePrepared, stagePermitted, stageAdmitted, stageDispatched,
		stageAccepted, stageZeroed, stageEnded}
	openStages = map[wire.State]stage{wire.StateUnknown: stageUnknown, wire.StatePrepared: stagePrepared, wire.StatePermitted: stagePermitted,
		wire.StateAdmitted: stageAdmitted, wire.StateDispatched: stageDispatched}
)

// stageOf returns the stage of the step whose latest attempt is x (invariant C12).
func stageOf(x *wire.Effect) stage {
	switch {
	case !x.State.Terminal():
		return openStages[x.State]
	case x.NotDone != nil:
		return stageNotDone
	case x.ContradictionsOpen > 0, x.Advice == wire.AdviceAskOperator, x.Advice == wire.AdviceCheckFirst:
		return stageInDoubt
	case x.Advice == wire.AdviceAccepted:
		return stageAccepted
	case x.Advice != wire.AdviceDone && x.Verdict != nil && x.Verdict.Attention != "":
		return stageStopped
	case x.Advice != wire.AdviceDone:
		return stageEnded
	case isCorrectedToZero(x):
		return stageZeroed
	}
	return stageDone
}

// A stageTotal sums the steps of a run that are in one stage.
type stageTotal struct {
	stage
	Count    int
	Total    events.Amounts
	Examples []*wire.Effect // the newest few, if no filter lists them
}

func (t *stageTotal) add(x *wire.Effect) {
	amount := shownAmount(x)
	if x.Undone { // the whole action is left to do, whatever fee it has cost
		amount = x.MaxCost
	}
	t.Count, t.Total = t.Count+1, addAmounts(t.Total, amount)
	if t.filter == "" && t.stage != stageDone && len(t.Examples) < maxSummaryItems {
		t.Examples = append(t.Examples, x)
	}
}

// runProgress shows how much of a run is done, and what is left.
type runProgress struct {
	ID          events.RunID
	Steps, Done int
	Left        stageTotal
	Stages      []stageTotal
	// ByState counts all of the run's effects. It is nil if the user may not read the run.
	ByState    map[wire.State]int64
	Uncounted  int  // the effects in ByState that the user cannot list
	IsTooLarge bool // only ByState is set
}

// loadRunProgress returns nil if the user can see nothing of the run.
func (v *userRequest) loadRunProgress(id events.RunID) *runProgress {
	// The run is read first, so that an effect that arrives meanwhile is not reported as uncounted.
	p := &runProgress{ID: id, ByState: v.countRunEffects(id)}
	total := 0
	for _, n := range p.ByState {
		total += int(n)
	}
	p.IsTooLarge = total > maxRunEffects
	if p.IsTooLarge {
		return p
	}
	var ids []events.EffectID
	isComplete := v.surveyEffects(wire.ListRequest{EffectFilter: wire.EffectFilter{RunID: id}}, func(x *wire.Effect) { ids = append(ids, x.EffectID) })
	if total+len(ids) == 0 {
		return nil
	}
	p.IsTooLarge = !isComplete || len(ids) > maxRunEffects
	if p.IsTooLarge {
		return p
	}
	p.Uncounted = max(0, total-len(ids))
	s, now := v.state(), v.now()
	for _, id := range ids {
		if e := s.Effect(id); e != nil {
			p.add(s.View(e, now))
		} else {
			p.Uncounted++
		}
	}
	slices.SortFunc(p.Stages, func(a, b stageTotal) int {
		return slices.Index(stageOrder, a.stage) - slices.Index(stageOrder, b.stage)
	})
	return p
}

func (v *userRequest) countRunEffects(id events.RunID) map[wire.State]int64 {
	if v.past != nil || !v.canUseVerb(wire.RunGet) {
		return nil
	}
	run, refusal := call[*wire.Run](v, wire.RunGet, wire.RunRequest{RunID: id})
	if refusal != nil {
		return nil
	}
	return run.Effects
}

func (p *runProgress) add(x *wire.Effect) {
	if x.LatestAttempt != "" {
		return
	}
	s := stageOf(x)
	i := slices.IndexFunc(p.Stages, func(t stageTotal) bool { return t.stage == s })
	if i < 0 {
		i, p.Stages = len(p.Stages), append(p.Stages, stageTotal{stage: s})
	}
	p.Stages[i].add(x)
	p.Steps++
	if s == stageDone {
		p.Done++
	}
	if s.isLeft {
		p.Left.add(x)
	}
}

// URL returns the list of a stage's effects, or "".
func (p *runProgress) URL(t stageTotal) string {
	if t.filter == "" {
		return ""
	}
	return buildURL("/effects", "run", p.ID) + "&" + t.filter
}

// Parts returns the segments of the progress bar.
func (p *runProgress) Parts() (all []barSegment) {
	from := 0.0
	for _, t := range p.Stages {
		width := 100 * float64(t.Count) / float64(p.Steps)
		all = append(all, barSegment{t.Kind, from, width, int64(t.Count)})
		from += width
	}
	return all
}
