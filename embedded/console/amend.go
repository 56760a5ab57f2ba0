package console

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// amendPage is the template data for the form that amends a task. Amounts are entered in the same
// format in which they are displayed. For example, entering 12.50 for `usd_cents` stores 1250.
type amendPage struct {
	*wire.Task
	Budgets []budget
	Form    url.Values
	Error   *wire.Error
}

// expiryLayout is the format of a datetime-local input.
const expiryLayout = "2006-01-02T15:04"

// newAmendForm returns the form's initial values, which reflect the task's current settings.
func newAmendForm(t *wire.Task, units words.Units) url.Values {
	form := url.Values{"revision": {words.Number(t.Revision)}, "expires": {t.ExpiresAt.Time().Format(expiryLayout)}}
	for u, b := range t.Budgets {
		form.Set("budget."+string(u), units.Decimal(u, b.Max))
	}
	for u, n := range t.Exposure {
		form.Set("exposure."+string(u), units.Decimal(u, n))
	}
	for i, l := range t.Limits {
		form.Set("limit."+strconv.Itoa(i), units.Decimal(l.Unit, l.Max))
	}
	var holders []string
	for _, h := range t.Holders {
		holders = append(holders, string(h))
	}
	form.Set("holders", strings.Join(holders, " "))
	return form
}

// handleAmend serves the form for amending a task. On a POST request, it applies the submitted
// changes.
func (v *userRequest) handleAmend() {
	if v.past != nil || !v.canUseVerb(wire.TaskAmend) {
		v.renderRefusal(wire.NewError(wire.Forbidden, "the "+string(v.user.Role)+" role is not allowed to amend tasks"))
		return
	}
	t, refusal := v.getTask(events.TaskID(v.r.FormValue("id")))
	if refusal != nil {
		v.renderRefusal(refusal)
		return
	}
	body := amendPage{Task: t, Budgets: sortedBudgets(t), Form: newAmendForm(t, v.units)}
	status := http.StatusOK
	if v.r.Method == http.MethodPost {
		if body.Error = v.submitAmendment(t); body.Error == nil {
			v.redirect("/task?id=" + url.QueryEscape(string(t.TaskID)))
			return
		}
		if status = body.Error.Code.Status(); body.Error.Code != wire.RevisionMismatch {
			body.Form = v.r.PostForm
		}
	}
	v.render(v.w, status, "amend", &page{Title: "Amend " + escapeForDisplay(t.TaskID), Here: "/tasks", userRequest: v, Body: body})
}

// submitAmendment compares the posted form with task t and submits the changed values as an
// amendment.
func (v *userRequest) submitAmendment(t *wire.Task) *wire.Error {
	// The form identifies limits by position, so it is valid only for the task revision that it was
	// rendered from.
	if v.r.PostForm.Get("revision") != words.Number(t.Revision) {
		return wire.NewError(wire.RevisionMismatch, "your changes were not saved because the task was amended after you "+
			"opened this form; the form now shows the current values")
	}
	r, refusal := parseAmendment(t, v.r.PostForm, v.units)
	if refusal != nil {
		return refusal
	}
	amended, refusal := call[*wire.Task](v, wire.TaskAmend, r)
	switch {
	case refusal != nil:
		return refusal
	case amended.Repeat:
		v.session.setNotice(&notice{Good: true, Text: "Nothing was changed, because the task already has these values."})
	default:
		v.session.setNotice(&notice{Good: true, Text: "The task was amended."})
	}
	return nil
}

// parseAmendment returns a request that contains only the form values that differ from task t.
// Unchanged values are omitted because the form truncates the expiry to whole minutes, so sending
// it back would make the task expire earlier.
func parseAmendment(t *wire.Task, form url.Values, units words.Units) (r wire.TaskAmendRequest, refusal *wire.Error) {
	r = wire.TaskAmendRequest{TaskID: t.TaskID, Revision: t.Revision, Budgets: events.Amounts{}, Exposure: events.Amounts{}}
	before := newAmendForm(t, units)
	isChanged := func(field string) bool { return form.Has(field) && form.Get(field) != before.Get(field) }
	amount := func(field, label string, u events.Unit) int64 {
		n, err := units.Parse(u, form.Get(field))
		if err != nil && refusal == nil {
			refusal = wire.FieldError(wire.InvalidRequest, label+" in "+string(u), err.Error())
		}
		return n
	}
	for _, u := range slices.Sorted(maps.Keys(t.Budgets)) {
		if field := "budget." + string(u); isChanged(field) {
			r.Budgets[u] = amount(field, "budget", u)
		}
		if field := "exposure." + string(u); isChanged(field) {
			r.Exposure[u] = amount(field, "exposure cap", u)
		}
	}
	limits, current := []events.TaskLimit{}, []events.TaskLimit{}
	for i, l := range t.Limits {
		current = append(current, l.TaskLimit)
		if field := "limit." + strconv.Itoa(i); !form.Has(field + ".remove") {
			if isChanged(field) {
				l.Max = amount(field, "limit", l.Unit)
			}
			limits = append(limits, l.TaskLimit)
		}
	}
	if isChanged("new.max") {
		u := events.Unit(form.Get("new.unit"))
		limits = append(limits, events.TaskLimit{Unit: u, Max: amount("new.max", "new limit", u), Window: events.Window(strings.TrimSpace(form.Get("new.window"))),
			Per: events.LimitScope(form.Get("new.per")), Over: events.LimitOver(form.Get("new.over"))})
	}
	if !slices.Equal(limits, current) {
		r.Limits = &limits
	}
	if isChanged("expires") {
		r.ExpiresAt = absoluteTime(form.Get("expires"), 0)
	}
	if isChanged("holders") {
		for _, name := range strings.Fields(strings.ReplaceAll(form.Get("holders"), ",", " ")) {
			r.Holders = append(r.Holders, events.Actor(name))
		}
		if len(r.Holders) == 0 {
			return r, wire.FieldError(wire.InvalidRequest, "holders", "a task needs at least one holder")
		}
	}
	return r, refusal
}
