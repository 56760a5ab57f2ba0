package console

import (
	"errors"
	"fmt"

	"github.com/effectd/effectd/aggregate/spelling"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// respellings finds the steps of a retry whose work another step may have done under another spelling.
type respellings struct {
	ids     []events.EffectID
	steps   []spelling.Step
	reasons map[events.EffectID]string // why the step is skipped
}

// add ignores a step that has not ended, because its respelling is questioned when it is submitted.
func (r *respellings) add(x *wire.Effect) {
	if x.State.Terminal() {
		r.ids, r.steps = append(r.ids, x.EffectID), append(r.steps, spelling.StepOf(x))
	}
}

func (v *userRequest) findRespellings(p *backlogPage, r *respellings) *wire.Error {
	var operations []wire.Operation
	for _, o := range v.state().Operations() {
		operations = append(operations, v.state().OperationView(o))
	}
	reasons, err := spelling.FindRepeats(r.steps, operations, func(name events.OperationName, visit func(*wire.Effect)) error {
		return v.forEachEffect(wire.ListRequest{Operation: name}, func(x *wire.Effect) error { visit(x); return nil })
	})
	if refusal, isRefused := errors.AsType[*wire.Error](err); isRefused {
		return refusal
	}
	flags := "--again"
	if p.IsReplace {
		flags += " --replace"
	}
	if p.Task != "" {
		flags += " --to-task " + string(p.Task)
	}
	r.reasons = map[events.EffectID]string{}
	for i, why := range reasons {
		if why != "" {
			r.reasons[r.ids[i]] = fmt.Sprintf("%s; if the two are different work, use the command line: effectd retry %s %s", why, r.ids[i], flags)
		}
	}
	return nil
}

// skipRespellings returns the IDs of a posted retry that repeat no other step. The form may be old.
func (v *userRequest) skipRespellings(p *backlogPage, ids []string) (kept []string, _ *wire.Error) {
	var r respellings
	for _, id := range ids {
		switch x, refusal := v.getEffect(events.EffectID(id)); {
		case refusal == nil:
			r.add(x)
		case refusal.Code == wire.LedgerUnavailable: // the retry reports any other refusal
			return nil, refusal
		}
	}
	if refusal := v.findRespellings(p, &r); refusal != nil {
		return nil, refusal
	}
	for _, id := range ids {
		if why := r.reasons[events.EffectID(id)]; why != "" {
			v.addSkipped(p, events.EffectID(id), why)
		} else {
			kept = append(kept, id)
		}
	}
	return kept, nil
}
