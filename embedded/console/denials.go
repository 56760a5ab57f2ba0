package console

import (
	"slices"
	"strconv"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An actionID identifies what an effect does: by its business key or, if it has none, by its payload.
type actionID struct {
	operation   events.OperationName
	businessKey string
	payload     events.Digest
}

// actionOf returns the action of an effect, or the zero value if the effect has been collected.
func (v *userRequest) actionOf(id events.EffectID) actionID {
	e := v.state().Effect(id)
	switch {
	case e == nil:
		return actionID{}
	case e.BusinessKey() != "":
		return actionID{operation: e.Operation(), businessKey: e.BusinessKey()}
	}
	return actionID{operation: e.Operation(), payload: e.Prepared.Binding.PayloadSHA256}
}

// maxDenialsSearched is the number of recent denials to search.
const maxDenialsSearched = 500

// recentDenials returns the latest denial of each action. It finds the denials that the ledger does not
// record under a business key: those of effects without one, and those from before log format 5.
func (v *userRequest) recentDenials() map[actionID]*wire.EarlierDenial {
	r := wire.ListRequest{State: string(wire.StateRefused)}
	r.Reason = events.ReasonApprovalDenied
	// Ignore the error, because a user who is not allowed to list denials must still be able to
	// approve or deny effects.
	denied, _ := v.latestEffects(r, maxDenialsSearched)
	newest := map[actionID]*wire.EarlierDenial{}
	for _, x := range denied {
		if what := v.actionOf(x.EffectID); what != (actionID{}) && newest[what] == nil {
			newest[what] = &wire.EarlierDenial{EffectID: x.EffectID, At: x.UpdatedAt, Reason: x.Detail}
		}
	}
	return newest
}

// IsRepeat reports whether a guarded call has the tool and arguments of an earlier one.
func (a *approval) IsRepeat() bool {
	return a.Guarded && a.Pending != nil && len(a.Pending.Earlier) > 0
}

// IsExcludedFromAll reports whether the effect has to be selected individually.
func (a *approval) IsExcludedFromAll() bool {
	return a.Denied != nil || a.IsRepeat() || a.hasConflict()
}

// AllLabel returns the label of the checkbox that selects the page's effects.
func (in inbox) AllLabel() string {
	n := len(slices.DeleteFunc(slices.Clone(in.Items), (*approval).IsExcludedFromAll))
	switch label := "All " + strconv.Itoa(n); {
	case slices.ContainsFunc(in.Items, (*approval).hasConflict):
		return label + " without a conflict"
	case slices.ContainsFunc(in.Items, (*approval).IsRepeat):
		return label + " not requested before"
	case n < len(in.Items):
		return label + " not denied before"
	default:
		return label
	}
}

// HasRepeat reports whether one of the effects repeats an earlier call.
func (p signPage) HasRepeat() bool { return slices.ContainsFunc(p.Items, (*approval).IsRepeat) }

// DeniedBefore returns the number of effects that have an earlier denial.
func (p signPage) DeniedBefore() int { return countDenied(p.Items) }

func countDenied(all []*approval) (n int) {
	for _, a := range all {
		if a.Denied != nil {
			n++
		}
	}
	return n
}
