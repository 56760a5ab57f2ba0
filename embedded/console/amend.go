package console

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/internal/walltime"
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

// handleAmend serves the form for amending a task. On a POST request, it reviews or applies the
// submitted changes.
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
	body := amendPage{Task: t, Budgets: sortedBudgets(t), Form: newAmendForm(walltime.Convert(v.clock(), t), v.units)}
	// Money comes first, so that it is the default unit of a new limit.
	slices.SortStableFunc(body.Budgets, func(a, b budget) int { return v.unitRank(a.Unit) - v.unitRank(b.Unit) })
	status := http.StatusOK
	switch {
	case v.r.Method != http.MethodPost:
	case v.r.PostForm.Get("revision") != words.Number(t.Revision):
		// The form identifies limits by position, and a review shows the old values of one revision.
		body.Error = wire.NewError(wire.RevisionMismatch, "your changes were not saved because the task was amended after you "+
			"opened this form; the form now shows the current values")
	case v.r.PostForm.Has("edit"):
		body.Form = v.r.PostForm
	default:
		body.Error = v.reviewOrAmend(t)
		if body.Error == nil {
			return
		}
		if body.Error.Code != wire.RevisionMismatch {
			body.Form = v.r.PostForm
		}
	}
	if body.Error != nil {
		status = body.Error.Code.Status()
	}
	v.render(v.w, status, "amend", &page{Title: "Amend " + escapeForDisplay(t.TaskID), Here: "/tasks", userRequest: v, Body: body})
}

// amendReview shows the changes of an amendment before the operator confirms it.
type amendReview struct {
	*wire.Task
	Changes  changes
	Warnings []string
	Waiting  [][]string   // the lines of each warning about waiting work
	Fields   []queryParam // the operator's input, which the confirmation posts again
}

// reviewOrAmend submits the posted form's changes to task t. If they include an amount or leave out waiting
// work, it shows them first, unless the form is the confirmation. It writes a response unless it returns an error.
func (v *userRequest) reviewOrAmend(t *wire.Task) *wire.Error {
	r, refusal := parseAmendment(walltime.Convert(v.clock(), t), v.r.PostForm, v.units)
	if refusal != nil {
		return refusal
	}
	if !v.r.PostForm.Has("sure") {
		if review := v.reviewAmendment(t, r); len(r.Budgets)+len(r.Exposure)+len(review.Waiting) > 0 || r.Limits != nil {
			v.showPage("amendreview", page{Title: "Amend " + escapeForDisplay(t.TaskID), Here: "/tasks", Body: review})
			return nil
		}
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
	v.redirect("/task?id=" + url.QueryEscape(string(t.TaskID)))
	return nil
}

func (v *userRequest) reviewAmendment(t *wire.Task, r wire.TaskAmendRequest) amendReview {
	limits := limitsOf(t)
	terms := taskTerms{events.TaskAmended{Budgets: events.Amounts{}, Exposure: t.Exposure, Limits: &limits, Holders: t.Holders, ExpiresAt: v.clock().WallTime(t.ExpiresAt)}, true}
	for u, b := range t.Budgets {
		terms.Budgets[u] = b.Max
	}
	expires, _ := events.ParseTime(r.ExpiresAt) // zero if the expiry does not change
	if chain := v.taskAndAncestors(t.Parent); len(chain) > 0 {
		expires = min(expires, v.clock().WallTime(chain[0].ExpiresAt))
	}
	p := amendReview{Task: t, Fields: listFields(v.r.PostForm),
		Changes: terms.amend(v.units, events.TaskAmended{Budgets: r.Budgets, Exposure: r.Exposure, Limits: r.Limits, Holders: r.Holders, ExpiresAt: expires})}
	for _, l := range *terms.Limits {
		if warning := v.units.WindowWarning(l); warning != "" && !slices.Contains(limits, l) {
			p.Warnings = append(p.Warnings, warning)
		}
	}
	for _, warning := range v.units.AmendmentWarnings(walltime.Convert(v.clock(), t), &r, v.listInWallTime) {
		p.Waiting = append(p.Waiting, strings.Split(warning, "\n"))
	}
	return p
}

// listInWallTime returns a page of effects as a client receives it.
func (v *userRequest) listInWallTime(r wire.ListRequest) (page wire.List[wire.Effect], _ error) {
	list, refusal := v.listEffects(r)
	if refusal != nil {
		return page, refusal
	}
	page.Cursor, page.MayOmit = list.Cursor, list.MayOmit
	for _, x := range list.Items {
		page.Items = append(page.Items, *walltime.Convert(v.clock(), x))
	}
	return page, nil
}

func limitsOf(t *wire.Task) (all []events.TaskLimit) {
	for _, l := range t.Limits {
		all = append(all, l.TaskLimit)
	}
	return all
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
			refusal = wire.FieldError(wire.InvalidRequest, label+" in "+inputUnit(units, u), err.Error())
		}
		return n
	}
	for _, u := range slices.Sorted(maps.Keys(t.Budgets)) {
		b := t.Budgets[u]
		if field := "budget." + string(u); isChanged(field) {
			n := amount(field, "Total", u)
			if least := b.Spent + b.Reserved; n < least && n != b.Max && refusal == nil {
				refusal = wire.FieldError(wire.InvalidRequest, "Total in "+inputUnit(units, u), "must be at least "+units.Format(u, least)+
					", because the task has spent "+units.Format(u, b.Spent)+" and has "+units.Format(u, b.Reserved)+" reserved")
			}
			if n != b.Max {
				r.Budgets[u] = n
			}
		}
		if field := "exposure." + string(u); isChanged(field) {
			if n := amount(field, "Exposure cap", u); !before.Has(field) || n != t.Exposure[u] {
				r.Exposure[u] = n
			}
		}
	}
	limits := []events.TaskLimit{}
	for i, l := range t.Limits {
		if field := "limit." + strconv.Itoa(i); !form.Has(field + ".remove") {
			if isChanged(field) {
				l.Max = amount(field, "Limit", l.Unit)
			}
			limits = append(limits, l.TaskLimit)
		}
	}
	if isChanged("new.max") {
		u := events.Unit(form.Get("new.unit"))
		window, err := words.ParseWindow(strings.TrimSpace(form.Get("new.window")))
		if err != nil {
			return r, wire.NewError(wire.InvalidRequest, err.Error())
		}
		added := events.TaskLimit{Unit: u, Max: amount("new.max", "New limit", u), Window: window,
			Per: events.LimitScope(form.Get("new.per")), Over: events.LimitOver(form.Get("new.over"))}
		if slices.ContainsFunc(limits, added.SameCounter) {
			return r, wire.NewError(wire.InvalidRequest, "the task already has such a limit in "+inputUnit(units, u)+" "+words.LimitWindow(added)+"; change its amount instead")
		}
		limits = append(limits, added)
	}
	if !slices.Equal(limits, limitsOf(t)) {
		r.Limits = &limits
	}
	if isChanged("expires") {
		r.ExpiresAt = form.Get("expires")
		if localTimePattern.MatchString(r.ExpiresAt) {
			r.ExpiresAt, _ = absoluteTime(r.ExpiresAt, 0, time.UTC) // empty if the date does not exist
		}
		if _, err := events.ParseTime(r.ExpiresAt); err != nil {
			return r, wire.FieldError(wire.InvalidRequest, "Expires", "must be a date and a time, such as 2026-01-31T08:00")
		}
	}
	if isChanged("holders") {
		for _, name := range strings.Fields(strings.ReplaceAll(form.Get("holders"), ",", " ")) {
			r.Holders = append(r.Holders, events.Actor(name))
		}
		if len(r.Holders) == 0 {
			return r, wire.FieldError(wire.InvalidRequest, "holders", "a task needs at least one holder")
		}
	}
	if refusal == nil { // check the request's form before it is reviewed
		_, refusal = wire.Decode[wire.TaskAmendRequest](events.CanonicalOf(r))
	}
	return r, refusal
}
