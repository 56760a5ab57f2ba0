package console

import (
	"cmp"
	"net/url"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// effectsPage is one page of the effect list.
type effectsPage struct {
	Filter     wire.ListRequest
	Operations []events.OperationName
	Items      []*wire.Effect
	Older      string // URL of the next page, if any
	Filtered   bool   // a filter is set
	Refusal    *wire.Error
}

// States returns the choices for the state filter.
func (effectsPage) States() []wire.State { return wire.States() }

// Outcomes returns the choices for the outcome filter.
func (effectsPage) Outcomes() []events.Outcome { return outcomes }

var outcomes = []events.Outcome{events.OutcomeSucceeded, events.OutcomeFailed, events.OutcomePartial, events.OutcomeNoEffect}

// parseFilter reads the list filter from a query string or form.
func parseFilter(q url.Values) wire.ListRequest {
	return wire.ListRequest{State: q.Get("state"), Operation: events.OperationName(q.Get("operation")), TaskID: events.TaskID(q.Get("task")),
		Subtasks: q.Get("task") != "", Search: q.Get("search"), Since: q.Get("since"), Until: q.Get("until"), Cursor: q.Get("cursor"),
		EffectFilter: wire.EffectFilter{RunID: events.RunID(q.Get("run")), Resource: q.Get("resource"), Outcome: events.Outcome(q.Get("outcome")),
			Reason: events.Reason(q.Get("reason")), Principal: events.Principal(q.Get("principal")), Subject: q.Get("subject"),
			TokenID: q.Get("token_id"), Contradicted: q.Get("contradicted") != ""}}
}

// BulkActions returns the bulk actions that can be applied to the list. Bulk actions are available
// only when the list is filtered by a state that is not final.
func (e effectsPage) BulkActions(p *page) []action {
	if e.Filter.State == "" || wire.State(e.Filter.State).Terminal() {
		return nil
	}
	return p.Actions(e.Items...)
}

// serveEffectList serves the page that lists effects, newest first.
func (v *userRequest) serveEffectList() {
	q := v.r.URL.Query()
	q.Set("resource", strings.TrimSpace(q.Get("resource")))
	q.Set("search", strings.TrimSpace(q.Get("search")))
	if id := v.findEffect(cmp.Or(q.Get("search"), q.Get("resource"))); id != "" && v.past == nil {
		v.redirect("/effects/" + url.PathEscape(string(id)))
		return
	}
	body := effectsPage{Filter: parseFilter(q), Operations: v.operationNames()}
	none := wire.ListRequest{Cursor: body.Filter.Cursor}
	body.Filtered = body.Filter != none
	list, refusal := v.search(body.Filter)
	if refusal != nil {
		body.Refusal = refusal
	} else {
		body.Items = list.Items
		if list.Cursor != "" {
			q.Set("cursor", list.Cursor)
			body.Older = "/effects?" + q.Encode()
		}
	}
	v.showPage("effects", page{Title: "Effects", Here: "/effects", Live: body.Filter.Cursor == "" && body.Filter.Search == "", Body: body})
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
