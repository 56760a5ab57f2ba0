package console

import (
	"cmp"
	"html/template"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// effectsPerPage is the number of effects on a page of the list.
const effectsPerPage = 50

// effectsPage is one page of the effect list.
type effectsPage struct {
	Query      url.Values // the filter parameters that are set, as they were typed
	Filter     wire.ListRequest
	Zone       *time.Location
	Operations []events.OperationName
	Units      []events.Unit
	Task       events.TaskID        // the task whose name is the search text, if any
	Operation  events.OperationName // the operation whose name is the search text, if any
	NamedRun   events.RunID         // the run whose name is the search text, if any
	Run        *runProgress         // set if the filter selects a run
	Omissions  []wire.Omission
	Exact      string // URL of the effects that have the search text as an exposed value
	Refusal    *wire.Error
	Warnings   []string // how a doubtful value of the filter was read
	Causes     []string // the likely reasons for an empty list

	Items []*wire.Effect
	// Count is the number of matches on all pages. If it is not known, IsCounted is false, and the
	// list is in its default order, whichever order was requested (invariant C10).
	Count       int
	IsCounted   bool
	IsUnsorted  bool // the requested order could not be applied
	Sort        sortLinks
	Order       string // the "sort" parameter, unless the list is in its default order
	First, Next string // URLs of the first and the next page, if those are other pages
}

// States returns the choices for the state filter.
func (effectsPage) States() []wire.State { return wire.States() }

// Outcomes returns the choices for the outcome filter.
func (effectsPage) Outcomes() []events.Outcome { return outcomes }

var outcomes = []events.Outcome{events.OutcomeSucceeded, events.OutcomeFailed, events.OutcomePartial, events.OutcomeNoEffect}

// Has reports whether any of the named filter parameters is set.
func (e effectsPage) Has(names ...string) bool { return slices.ContainsFunc(names, e.Query.Has) }

// Filtered reports whether a filter is set.
func (e effectsPage) Filtered() bool { return e.Filter != wire.ListRequest{} }

// BulkActions returns the bulk actions that can be applied to the list. Bulk actions are available
// only when the list is filtered by a state that is not final, or shows dropped steps.
func (e effectsPage) BulkActions(p *page) []action {
	if !allowsBulkActions(e.Filter) {
		return nil
	}
	return p.Actions(e.Items...)
}

func allowsBulkActions(r wire.ListRequest) bool {
	isOpen := r.State != "" && !wire.State(r.State).Terminal()
	return isOpen || r.Dropped
}

// ExportURL returns the URL of a CSV file with the matches of all pages.
func (e effectsPage) ExportURL() string {
	return strings.TrimSuffix("/effects.csv?"+e.Query.Encode(), "?")
}

// InZone renders a time in the filter's time zone.
func (e effectsPage) InZone(at events.Instant) template.HTML {
	return timeElement(at, at.Time().In(e.Zone).Format("2006-01-02 15:04 MST"))
}

// serveEffectList serves the page that lists effects.
func (v *userRequest) serveEffectList() {
	q := v.r.URL.Query()
	if r, _ := v.parseFilter(q); v.past == nil {
		if id := v.findEffect(cmp.Or(r.Search, r.Resource)); id != "" {
			v.redirect("/effects/" + url.PathEscape(string(id)))
			return
		}
	}
	body := v.loadEffectList(q)
	search := body.Filter.Search
	if body.Refusal == nil {
		v.addExactMatches(&body, q)
	}
	if t := v.state().Task(v.who.Tenant, events.TaskID(search)); t != nil && v.canSeeTask(t) && v.canUseVerb(wire.TaskGet) {
		body.Task = t.ID
	}
	if name := events.OperationName(search); slices.Contains(body.Operations, name) {
		body.Operation = name
	}
	if name := events.RunID(search); slices.ContainsFunc(body.Items, func(x *wire.Effect) bool { return x.RunID == name }) {
		body.NamedRun = name
	}
	if body.Refusal == nil && body.Filter.RunID != "" {
		body.Run = v.loadRunProgress(body.Filter.RunID)
	}
	v.showPage("effects", page{Title: "Effects", Here: "/effects", Live: body.First == "" && search == "", Body: body})
}

// loadEffectList returns the page of effects that q selects.
func (v *userRequest) loadEffectList(q url.Values) effectsPage {
	p := effectsPage{Query: url.Values{}, Operations: v.operationNames(), Units: v.unitsOfOperations()}
	for _, name := range filterParams {
		if text := q.Get(name); text != "" {
			p.Query.Set(name, text)
		}
	}
	if !p.Query.Has("min_cost") {
		p.Query.Del("min_unit")
	}
	if conditions := slices.DeleteFunc(slices.Clone(q["field"]), func(text string) bool { return text == "" }); len(conditions) > 0 {
		p.Query["field"] = conditions
	}
	p.Filter, p.Refusal = v.parseFilter(q)
	if p.Refusal != nil {
		return p
	}
	p.Zone, _ = parseZone(q) // parseFilter has checked it
	p.Refusal, p.Warnings = v.loadEffectPage(&p, maps.Clone(q)), warnAboutMinutes(q)
	if p.Refusal == nil && len(p.Items) == 0 {
		p.Causes = v.explainEmptyList(p.Filter)
	}
	v.addMatchedFields(&p)
	return p
}

// loadEffectPage fills p with one page of the matching effects, and with their number.
//
// A page starts after a rank ("after"), or at a cursor of the ledger's own list ("cursor"). That list
// is used if the matches need not or cannot all be examined.
func (v *userRequest) loadEffectPage(p *effectsPage, q url.Values) *wire.Error {
	amount := v.amountColumn()
	if p.Filter.SelectsNotDone() || p.Filter.Attention {
		amount = v.requestedColumn()
	}
	columns := []column[*wire.Effect]{ageColumn(true), amount, requesterColumn,
		effectColumn("effect", "Effect", false, func(x *wire.Effect) (string, int64) { return string(x.Operation) + " " + x.Resource, 0 }),
		effectColumn("task", "Task", false, func(x *wire.Effect) (string, int64) { return string(x.TaskID), 0 })}
	o, after, cursor := parseOrder(q, columns...), q.Get("after"), q.Get("cursor")
	for _, name := range []string{"after", "cursor", "at"} {
		q.Del(name)
	}
	if after+cursor != "" {
		p.First = "/effects?" + q.Encode()
	}
	p.Count, p.IsCounted = v.countFromTotals(p.Filter)
	if cursor == "" && (!p.IsCounted || !o.isDefault() || after != "") {
		if first, count, complete := v.rankEffects(p.Filter, o, after); complete {
			p.Count, p.IsCounted, p.Sort = count, true, o.links(v.r.URL)
			if !o.isDefault() {
				p.Order = q.Get("sort")
			}
			if len(first) > effectsPerPage {
				first = first[:effectsPerPage]
				q.Set("after", first[effectsPerPage-1].String())
				p.Next = "/effects?" + q.Encode()
			}
			p.Omissions = v.omissions(p.Filter)
			return v.loadRanked(p, first)
		}
	}
	r := p.Filter
	r.Cursor = strings.ToValidUTF8(cursor, "?")
	if r.HasFieldFilter() { // the state lacks the fields of a collected effect
		r.ShowFields = &[]string{wire.AnyField}
	}
	list, refusal := v.search(r)
	if refusal != nil {
		return refusal
	}
	p.Omissions = list.MayOmit
	p.Items = list.Items
	if cursor+list.Cursor == "" && o.isDefault() {
		p.Count, p.IsCounted = len(p.Items), true
	}
	p.IsUnsorted = !o.isDefault()
	if p.IsCounted {
		p.Sort = parseOrder(nil, columns...).links(v.r.URL)
	}
	if list.Cursor != "" {
		// The cursor is valid only for the same times, so a relative time must not move.
		for name, text := range map[string]string{"since": r.Since, "until": r.Until, "cursor": list.Cursor, "sort": ""} {
			if q.Set(name, text); text == "" {
				q.Del(name)
			}
		}
		p.Next = "/effects?" + q.Encode()
	}
	return nil
}

// countFromTotals returns the number of effects that match r, if the ledger's totals contain it.
func (v *userRequest) countFromTotals(r wire.ListRequest) (count int, known bool) {
	state := wire.State(r.State)
	// An effect that has lapsed is listed as refused before the totals count it so.
	isLapsing := state == wire.StatePrepared || state == wire.StatePermitted || state == wire.StateRefused
	if v.past != nil || isLapsing || r != (wire.ListRequest{State: r.State, Operation: r.Operation}) {
		return 0, false
	}
	s := v.state()
	visible, known := projector.ObservableOperations(s, v.user), true
	s.EachTotal(func(t *aggregate.Total) bool {
		switch {
		case t.Tenant != v.who.Tenant || r.Operation != "" && t.Operation != r.Operation:
		case !visible[t.Operation]:
			count, known = 0, false
		case state == "":
			count += int(t.Records())
		default:
			count += int(t.In(state))
		}
		return known
	})
	return count, known
}

// rankEffects counts the effects that match r, and returns the ranks of those that follow the cursor.
// It returns one more than fit on a page, if there are that many. The results are valid only if
// `complete` is true.
func (v *userRequest) rankEffects(r wire.ListRequest, o order[*wire.Effect], cursor string) (first []rank, count int, complete bool) {
	const most = effectsPerPage + 1
	after := parseRank(cursor)
	trim := func() {
		slices.SortFunc(first, o.compare)
		first = first[:min(len(first), most)]
	}
	var last *rank // once it is set, no later rank can be among the first
	complete = v.surveyEffects(r, func(x *wire.Effect) {
		count++
		at := o.rank(x)
		if cursor != "" && o.compare(at, after) <= 0 || last != nil && o.compare(at, *last) > 0 {
			return
		}
		first = append(first, at)
		if len(first) == 4*most {
			trim()
			last = new(first[most-1])
		}
	})
	trim()
	return first, count, complete
}

func (v *userRequest) loadRanked(p *effectsPage, ranks []rank) *wire.Error {
	for _, r := range ranks {
		x, refusal := v.getEffect(events.EffectID(r.id))
		if refusal != nil {
			return refusal
		}
		p.Items = append(p.Items, v.withNotDoneDetails(x))
	}
	return nil
}

// operationNames returns the names of all operations in the ledger.
func (v *userRequest) operationNames() (all []events.OperationName) {
	for _, o := range v.state().Operations() {
		if len(all) == 0 || all[len(all)-1] != o.Contract.Name {
			all = append(all, o.Contract.Name)
		}
	}
	return all
}

// unitsOfOperations returns the units in which any operation has a cost, currencies first.
func (v *userRequest) unitsOfOperations() (all []events.Unit) {
	for _, o := range v.state().Operations() {
		all = append(all, o.Contract.Units...)
	}
	slices.SortFunc(all, func(a, b events.Unit) int { return cmp.Or(v.unitRank(a)-v.unitRank(b), cmp.Compare(a, b)) })
	return slices.Compact(all)
}
