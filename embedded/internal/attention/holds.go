package attention

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// This file adds to an operation's items why its sends fail, and what to do about the waiting work.
//
// The items of an operation with `hold_after` or `per_resource` name up to maxNames of each of these:
//
//   - `failing`, `retry_after`, `retrying` and `unknown` name resources, unless a task or a run is the cause.
//   - `retrying` and `unknown`, with several effects, name tasks. They name the run if all effects are in
//     one, apart from those whose results effectd itself lost.
//   - During a hold, the first of those four items that exists names the held tasks. It also names the task
//     and the run of the latest failed sends, if each is only one.
//
// If that first item's task is held, or other work waits behind it, its first choice sets the failing work
// aside. It moves the run to another task if the task also has other work, and otherwise pauses the task.
// A resume is never the first way to continue held effects, and its text states that more sends can fail.
// If only tasks are held, it names one task.

// A HoldPage is a page of the holds for which a user's effects wait.
type HoldPage struct {
	Holds  []wire.Hold `json:"holds"`
	Cursor string      `json:"cursor,omitzero"`
	// The totals cover all pages. Throttled counts the tasks and resources whose latest send was throttled.
	Tasks     int `json:"tasks"`
	Resources int `json:"resources"`
	Throttled int `json:"throttled"`
}

// Count adds a hold to the totals.
func (p *HoldPage) Count(h wire.Hold) {
	switch {
	case h.TaskID != "":
		p.Tasks++
	case h.Resource != "":
		p.Resources++
	}
	if h.Throttled {
		p.Throttled++
	}
}

func (p *HoldPage) heldTasks() (all []events.TaskID) {
	for _, h := range p.Holds {
		if h.TaskID != "" {
			all = append(all, h.TaskID)
		}
	}
	return slices.Compact(all) // a task has a hold for each version
}

const causeFailing = wire.AttentionCause(wire.HeldByFailing)

// waitCauses are the causes of effects that wait after failed sends, the most specific one first.
var waitCauses = []wire.AttentionCause{causeFailing, wire.AttentionCause(wire.HeldByRetryAfter), wire.AttentionRetrying}

var (
	listHolds  = suggest("list all that is held", hint.New("attention", "--held"))
	seeCulprit = suggest("see which work fails, and how to set it aside", hint.New("attention", ""))
)

// explainFailures completes the items of each operation whose sends fail.
func (b *builder) explainFailures(ctx context.Context) {
	all := b.report.Items
	isDone := map[scope]bool{}
	for _, item := range all {
		of := scope{item.Tenant, item.Operation}
		if isDone[of] || !slices.Contains(resourceCauses, item.Cause) {
			continue
		}
		isDone[of] = true
		find := func(cause wire.AttentionCause) *Item {
			i := slices.IndexFunc(all, func(x Item) bool { return scope{x.Tenant, x.Operation} == of && x.Cause == cause })
			if i < 0 {
				return nil
			}
			return &all[i]
		}
		var waiting []*Item
		for _, cause := range waitCauses {
			if x := find(cause); x != nil {
				waiting = append(waiting, x)
			}
		}
		b.explainOperation(ctx, of, waiting, find(wire.AttentionUnknown))
	}
}

// explainOperation completes an operation's items of waiting effects. Those take a minute to appear,
// so until then the item of its unknown effects, which may be nil, offers to set the work aside.
func (b *builder) explainOperation(ctx context.Context, of scope, waiting []*Item, unknown *Item) {
	o := b.state.Operation(of.operation, 0)
	if o == nil || b.state.AdmittedCount() == 0 {
		return
	}
	holds := b.findHolds(ctx, of.operation)
	if len(waiting) == 0 && len(holds.Holds) == 0 {
		return
	}
	sends := b.findRecentSends(ctx, of)
	if x := b.findThrottling(o.Contract, sends, waiting); x != nil {
		for _, item := range waiting {
			b.reportThrottling(item, o.Contract, x)
		}
		return
	}
	first := unknown
	if len(waiting) > 0 {
		first = waiting[0]
	}
	if b.Holds == nil {
		if first.Cause == causeFailing {
			first.insertBeforeResume(seeCulprit)
		}
		return
	}
	c := b.findCulprit(of, sends, holds)
	w := b.surveyWaiting(of, c)
	asides := adviseOnSettingAside(of.operation, c, w, holds, o.Contract.KeepTrying)
	if len(asides) > 0 && holds.Resources == 0 && first != unknown {
		first.dropResources()
	}
	first.Details = slices.Concat(describeHolds(holds), c.describe(w), first.Details)
	if len(holds.Holds) > 0 {
		first.insertBeforeResume(listHolds)
	}
	if first.Cause == causeFailing && holds.Resources == 0 && !b.state.HoldOf(of.operation).InForce() {
		first.narrowResume(holds.heldTasks())
	}
	first.Choices = append(asides, first.Choices...)
}

// narrowResume makes the item's resume end the hold of one task. That of the operation would also
// release the tasks that nobody has repaired.
func (i *Item) narrowResume(held []events.TaskID) {
	at := slices.IndexFunc(i.Choices, isResume)
	if at < 0 || len(held) == 0 {
		return
	}
	resume := hint.New("resume", "--task TASK")
	if len(held) == 1 {
		resume = hint.New("resume", "--task %s", held[0])
	}
	i.Choices[at].Command = resume.String()
}

// findHolds returns an empty page if the holds are not known, because an item is valid without them.
func (b *builder) findHolds(ctx context.Context, name events.OperationName) *HoldPage {
	if b.Holds == nil {
		return &HoldPage{}
	}
	page, err := b.Holds(ctx, name)
	if err != nil {
		b.Holds = nil // each further request could take as long to fail
		return &HoldPage{}
	}
	return page
}

func isResume(c choice) bool { return c.Verb == wire.LedgerResume }

// insertBeforeResume keeps a resume from being the first choice. Without one, c precedes the list.
func (i *Item) insertBeforeResume(c choice) {
	at := slices.IndexFunc(i.Choices, func(x choice) bool { return isResume(x) || x.Verb == wire.EffectList })
	i.Choices = slices.Insert(i.Choices, at, c)
}

// dropResources removes the names of the item's resources, if they are not the cause.
func (i *Item) dropResources() {
	i.Details = slices.DeleteFunc(i.Details, func(detail string) bool { return detail == i.resources })
}

// describeHolds names the held tasks, and counts the held resources if the item cannot name them all.
func describeHolds(p *HoldPage) (all []string) {
	tasks := p.heldTasks()
	switch {
	case len(tasks) == 1:
		all = append(all, "task "+quoteAll(tasks)+" is held apart from the other tasks")
	case len(tasks) > maxNames:
		all = append(all, fmt.Sprintf("%d tasks are held, including %s", p.Tasks, quoteAll(tasks[:maxNames])))
	case len(tasks) > 1:
		all = append(all, "the tasks "+quoteAll(tasks)+" are held apart from the other tasks")
	}
	if p.Resources > maxNames {
		all = append(all, words.Count(p.Resources, "resource is", "resources are")+" held")
	}
	if p.Throttled > 0 && p.Throttled == p.Tasks+p.Resources {
		all = append(all, "the service throttled the latest send of each held task or resource")
	}
	return all
}

func quoteAll[S ~string](names []S) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = strconv.Quote(string(name))
	}
	return strings.Join(quoted, ", ")
}
