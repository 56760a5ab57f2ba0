package effects

import (
	"context"
	"fmt"
	"slices"

	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/spelling"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// This file finds the ended steps whose work another step may have done under another spelling. The other
// step was rightly accepted, because the ended one had not performed its action.

// A stepIdentity tells apart the steps of one operation.
type stepIdentity struct {
	producer events.Principal
	run      events.RunID
	name     string
}

func (s *backlogStep) identity() stepIdentity { return stepIdentity{s.producer, s.RunID, s.Step} }

// A likeness is shared by the spellings of one step name, or of one business key, at one cost.
type likeness struct {
	tenant            events.Tenant
	fingerprint, cost string
	isKey             bool
}

func (l likeness) spellingOf(s *backlogStep) string {
	if l.isKey {
		return s.key
	}
	return s.Step
}

func listLikenesses(s *backlogStep, template spelling.Template) (all []likeness) {
	cost := fmt.Sprint(s.cost)
	for _, f := range spelling.Fingerprints(spelling.SplitName(s.Step, 0)...) {
		all = append(all, likeness{s.tenant, f, cost, false})
	}
	for _, f := range spelling.Fingerprints(template.Split(s.key)...) {
		all = append(all, likeness{s.tenant, f, cost, true})
	}
	return all
}

// A twin is a step that performs its action, or may do so.
type twin struct {
	*backlogStep
	standing string
}

// A twinIndex keeps at most two spellings of each likeness, of which one differs from any given spelling.
type twinIndex map[likeness][]twin

func (index twinIndex) add(l likeness, t twin) {
	if known := index[l]; len(known) == 0 || len(known) == 1 && l.spellingOf(known[0].backlogStep) != l.spellingOf(t.backlogStep) {
		index[l] = append(known, t)
	}
}

// describe returns why s may repeat another step, or "". Equal names and equal keys are left to the ledger.
func (index twinIndex) describe(s *backlogStep, likenesses []likeness) string {
	for _, l := range likenesses {
		for _, t := range index[l] {
			if l.spellingOf(t.backlogStep) == l.spellingOf(s) {
				continue
			}
			other := fmt.Sprintf("the step %q in run %s (effect %s), which has the same cost and %s", t.Step, t.RunID, t.EffectID, t.standing)
			if l.isKey {
				return fmt.Sprintf("its business key %q may be another spelling of %q, the key of %s", s.key, t.key, other)
			}
			return fmt.Sprintf("%q may be another spelling of %s", s.Step, other)
		}
	}
	return ""
}

// describeStanding returns why the action of x's step may happen, or "". A step that an operator has given up
// may have been done by hand.
func describeStanding(x *wire.Effect) string {
	switch advice := x.AdviceOrFallback(); {
	case x.Fate == wire.FateDone, x.Fate == wire.FateAccepted, x.Fate == wire.FateUnderway:
		return "is " + string(x.Fate)
	case x.Fate == wire.FateUnknown, x.AlreadySent,
		x.Fate == "" && advice != wire.AdviceRetry && advice != wire.AdviceNewStep && advice != wire.AdviceStop:
		return "may have been done"
	case x.Dismissed != nil, x.Reason == events.ReasonRevoked, x.StepEnded != nil && x.StepEnded.Reason == events.ReasonRevoked:
		return "was given up, so it may have been done by hand"
	}
	return ""
}

// checkSpellings skips each ended step that may repeat another. A step that was named by its ID only gets a warning.
func (c *RetryCmd) checkSpellings(ctx context.Context, l *client.Client, b backlog, isNamedByID bool) error {
	ended := map[events.OperationName]backlog{}
	for _, s := range b.open() {
		if s.hasEnded && s.operation != "" {
			ended[s.operation] = append(ended[s.operation], s)
		}
	}
	if len(ended) == 0 {
		return nil
	}
	operations, err := l.Operations(ctx)
	if err != nil {
		return err
	}
	for name, steps := range ended {
		var template spelling.Template
		if all := listKeyTemplates(operations.Items, name); len(all) > 0 {
			template = all[len(all)-1]
		}
		if err := findRespellings(ctx, l, steps, template); err != nil {
			return err
		}
	}
	for _, s := range b.open() {
		if s.respelling != "" && !isNamedByID {
			s.skip(fmt.Sprintf("%s; if it is other work, name it: %s; otherwise close it permanently: effectd revoke %s",
				s.respelling, c.formatCommandFor(s), s.EffectID))
		}
	}
	return nil
}

func (c *RetryCmd) formatCommandFor(s *backlogStep) string {
	command := "effectd retry " + string(s.EffectID)
	if c.Replace {
		command += " --replace"
	}
	if c.ToTask != "" {
		command += " --to-task " + display.ShellWord(c.ToTask)
	}
	return command
}

// listKeyTemplates returns the `unique.key` of each version of an operation that has one.
func listKeyTemplates(operations []wire.Operation, name events.OperationName) (all []spelling.Template) {
	for _, o := range operations {
		if o.Name == name && o.Unique != nil {
			all = append(all, spelling.ParseTemplate(o.Unique.Key))
		}
	}
	return all
}

// findRespellings compares the steps of one operation with its other steps, and with each other.
func findRespellings(ctx context.Context, l *client.Client, steps backlog, template spelling.Template) error {
	likenesses, isSelected, isWanted := make([][]likeness, len(steps)), map[stepIdentity]bool{}, map[likeness]bool{}
	for i, s := range steps {
		likenesses[i], isSelected[s.identity()] = listLikenesses(s, template), true
		for _, own := range likenesses[i] {
			isWanted[own] = true
		}
	}
	index := twinIndex{}
	for r := (wire.ListRequest{Operation: steps[0].operation, Limit: view.MaxPageRows}); len(isWanted) > 0; {
		page, err := l.List(ctx, r)
		if err != nil {
			return err
		}
		for i := range page.Items {
			t := twin{newBacklogStep(&page.Items[i], page.Position), describeStanding(&page.Items[i])}
			if t.standing == "" || isSelected[t.identity()] {
				continue
			}
			for _, shared := range slices.DeleteFunc(listLikenesses(t.backlogStep, template), func(k likeness) bool { return !isWanted[k] }) {
				index.add(shared, t)
			}
		}
		if r.Cursor = page.Cursor; r.Cursor == "" {
			break
		}
	}
	for i, s := range steps {
		for _, own := range likenesses[i] {
			index.add(own, twin{s, "is also selected"})
		}
	}
	for i, s := range steps {
		s.respelling = index.describe(s, likenesses[i])
	}
	return nil
}
