package console

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A review shows what a settlement or a correction will change, before the operator confirms it.
// The form is posted twice: first to get the review, and then with the "sure" field set.
type review struct {
	*wire.Effect
	Action      string // the path that the confirmation is posted to
	Forecast    words.Forecast
	Changes     changes
	Fields      []queryParam // the operator's input, which the confirmation posts again
	Evidence    wire.OperatorEvidence
	Warnings    []string
	FinishesJob bool
	ReleasesKey bool
	Statement   string // the statement to sign, or "" if no signature is needed
	Command     string // the equivalent command, for an operator who has no passkey
}

func (v *userRequest) newReview(x *wire.Effect, action string, forecast words.Forecast) review {
	// The operator decided from the effect's page, so the confirmation keeps that page's position.
	reviewed := cmp.Or(v.r.PostForm.Get(reviewedField), x.Position.String())
	r := review{Effect: x, Action: "/effects/" + url.PathEscape(string(x.EffectID)) + "/" + action, Forecast: forecast,
		Fields: append(listFields(v.r.PostForm), queryParam{reviewedField, reviewed}), Evidence: parseEvidence(v.r.PostForm)}
	r.Warnings = forecast.OverrunWarnings(x, func(events.Unit) words.Units { return v.units })
	label, before := "Reserved → charged", displayCost(x)
	if x.State == wire.StateSettled {
		label = "Charged"
	}
	for _, u := range costUnits(x) {
		r.Changes = append(r.Changes, newAmountChange(v.units, label, u, before[u], forecast.After[u]))
	}
	return r
}

// reviewedField is the form field that has the log position at which the page showed its effects.
const reviewedField = "reviewed"

// checkUnchanged refuses a form if this node has a later event of the effect than the form's page had.
// The user must be allowed to see the effect.
func (v *userRequest) checkUnchanged(id events.EffectID) *wire.Error {
	reviewed, _ := events.ParsePosition(v.r.PostForm.Get(reviewedField)) // zero if the form has none
	return v.state().CheckUnchanged(id, reviewed)
}

// listFields returns the fields of a form that a confirmation posts again.
func listFields(form url.Values) (all []queryParam) {
	for _, name := range slices.Sorted(maps.Keys(form)) {
		if name != "token" && name != reviewedField {
			all = append(all, queryParam{name, form.Get(name)})
		}
	}
	return all
}

// RawStatement returns the statement to be signed, for display.
func (r review) RawStatement() events.Raw { return events.Raw(r.Statement) }

// costUnits returns the units in which an operator can state an effect's cost.
func costUnits(x *wire.Effect) []events.Unit {
	all := addAmounts(addAmounts(nil, x.MaxCost), displayCost(x))
	delete(all, effectCountUnit)
	return slices.Sorted(maps.Keys(all))
}

// inputUnit returns the label for an amount's input field. The label is the currency code if the
// unit is a currency, and the unit's name otherwise.
func inputUnit(units words.Units, unit events.Unit) string {
	currency, _ := units.Currency(unit)
	return cmp.Or(currency.Code, string(unit))
}

// parseReviewForm checks that a form names its evidence, and returns the cost that the form states.
// Amounts are entered as they are displayed, and an empty field states nothing.
func parseReviewForm(x *wire.Effect, form url.Values, units words.Units) (cost events.Amounts, err error) {
	if strings.TrimSpace(form.Get("source")) == "" || strings.TrimSpace(form.Get("reference")) == "" {
		return nil, errors.New("enter both a source and a reference for your evidence")
	}
	for field := range form {
		if text := form.Get(field); words.IsPlaceholder(text) {
			return nil, fmt.Errorf("%q is a placeholder; enter your own evidence", text)
		}
	}
	for _, u := range costUnits(x) {
		if text := strings.TrimSpace(form.Get("cost." + string(u))); text != "" {
			n, err := units.Parse(u, text)
			if err != nil {
				return nil, fmt.Errorf("cost in %s: %w", inputUnit(units, u), err)
			}
			cost = addAmounts(cost, events.Amounts{u: n})
		}
	}
	return cost, nil
}

// parseEvidence reads the evidence from a form. An empty audit field states nothing.
func parseEvidence(form url.Values) wire.OperatorEvidence {
	get := func(field string) string { return strings.TrimSpace(form.Get(field)) }
	e := wire.OperatorEvidence{Who: form.Get("who"), Source: get("source"), Reference: get("reference"), Audit: map[string]string{}}
	for _, field := range slices.Sorted(maps.Keys(form)) {
		if name, is := strings.CutPrefix(field, "audit."); is && get(field) != "" {
			e.Audit[name] = get(field)
		}
		if name, is := strings.CutPrefix(field, "cleanup."); is {
			e.Cleanup = append(e.Cleanup, name)
		}
	}
	return e
}

// formatFlag returns a space and a command-line flag, with its value quoted for a shell.
func formatFlag(name, value string) string {
	if strings.HasPrefix(value, "-") { // as a word of its own, it would be read as a flag
		return " --" + name + "=" + words.ShellWord(value)
	}
	return " --" + name + " " + words.ShellWord(value)
}

// formatEvidenceFlags returns the command-line flags that state the evidence.
func formatEvidenceFlags(e wire.OperatorEvidence) (flags string) {
	for _, name := range slices.Sorted(maps.Keys(e.Audit)) {
		flags += formatFlag("audit", name+"="+e.Audit[name])
	}
	for _, name := range e.Cleanup {
		flags += formatFlag("cleanup", name)
	}
	return flags + formatFlag("source", e.Source) + formatFlag("reference", e.Reference)
}

// formatCostFlags returns the command-line flags that state a cost.
func (v *userRequest) formatCostFlags(cost events.Amounts) (flags string) {
	units := v.units.Including(v.unitsOfOperations()...)
	for _, u := range slices.Sorted(maps.Keys(cost)) {
		// A currency's code can name the unit only if no other unit has that currency.
		c, _ := units.Currency(u)
		if named, err := units.UnitOf(c.Code); err == nil && named == u {
			flags += " --cost " + c.Code + "=" + units.Decimal(u, cost[u])
		} else {
			flags += fmt.Sprintf(" --cost %s=%d", u, cost[u])
		}
	}
	return flags
}

// loadReviewedEffect returns the effect of a settlement or correction, and the cost that the form
// states. It returns a nil effect if it has already written a response.
func (v *userRequest) loadReviewedEffect(verb wire.Verb) (*wire.Effect, events.Amounts) {
	if !v.canUseVerb(verb) {
		v.renderRefusal(v.newRoleError())
		return nil, nil
	}
	x, refusal := v.getEffect(events.EffectID(v.r.PathValue("id")))
	if refusal != nil {
		v.renderRefusal(refusal)
		return nil, nil
	}
	// The ledger checks a confirmation itself, because it may be a repeat.
	if stale := v.checkUnchanged(x.EffectID); stale != nil && !v.r.PostForm.Has("sure") {
		v.returnToEffect(x.EffectID, false, describeRefusal(v.units, stale))
		return nil, nil
	}
	cost, err := parseReviewForm(x, v.r.PostForm, v.units)
	if err != nil {
		v.rejectForm(x.EffectID, err.Error())
		return nil, nil
	}
	return x, cost
}

// rejectForm returns to an effect's page with the reason why a form was not submitted.
func (v *userRequest) rejectForm(id events.EffectID, why string) {
	v.returnToEffect(id, false, "Nothing was recorded: "+why+".")
}

// returnToEffect redirects to an effect's page, which then shows the text as a notice.
func (v *userRequest) returnToEffect(id events.EffectID, isGood bool, text string) {
	v.session.setNotice(&notice{Good: isGood, Text: policy.Legible(text)})
	v.redirect("/effects/" + url.PathEscape(string(id)))
}

const alreadyRecorded = "Nothing was changed, because this was already recorded."

// submitReviewed sends a confirmed settlement or correction, and reports the cost that the ledger
// has charged.
func (v *userRequest) submitReviewed(id events.EffectID, verb wire.Verb, request any) {
	x, refusal := call[*wire.Effect](v, verb, request)
	if refusal != nil {
		v.returnToEffect(id, false, describeRefusal(v.units, refusal))
		return
	}
	text := "The outcome is recorded. " + describeState(x)
	switch {
	case x.Repeat:
		text = alreadyRecorded
	case verb == wire.EffectCorrect && x.Undone:
		text = "The cost is corrected. The action is recorded as undone."
	case verb == wire.EffectCorrect:
		text = "The cost is corrected."
	}
	v.returnToEffect(id, !x.Repeat && x.ContradictionsOpen == 0, text+describeCharge(v.units, x))
}
