package scheduler

import (
	"maps"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// A scope is a part of an operation's effects that can fail and wait apart from the rest: those of
// one resource, or those of one task.
type scope struct {
	tenant events.Tenant // for a resource, as in [Route]
	task   events.TaskID
	// resource is normalized as it is for a limit, because a service may accept several spellings.
	resource string
	isTask   bool
}

func (r Route) resourceScope(resource string) scope {
	return scope{tenant: r.Tenant, resource: operation.NormalizeKey(resource)}
}

func (t *Ticket) resourceScope() scope { return t.Route.resourceScope(t.Resource) }

func (t *Ticket) taskScope() scope { return scope{tenant: t.Tenant, task: t.Task, isTask: true} }

func (t *Ticket) scopes() [2]scope { return [2]scope{t.resourceScope(), t.taskScope()} }

// A scopeTable has a record for each scope about which something must be remembered.
type scopeTable[R any] struct {
	records map[scope]*R
	pruneAt int
}

const minPrunedScopes = 1024

// getOrCreate returns a scope's record. Whenever the table has doubled, it first removes the
// obsolete ones.
func (t *scopeTable[R]) getOrCreate(key scope, isObsolete func(*R) bool) *R {
	if r := t.records[key]; r != nil {
		return r
	}
	if t.records == nil {
		t.records = map[scope]*R{}
	}
	if len(t.records) >= t.pruneAt {
		maps.DeleteFunc(t.records, func(_ scope, r *R) bool { return isObsolete(r) })
		t.pruneAt = max(2*len(t.records), minPrunedScopes)
	}
	t.records[key] = new(R)
	return t.records[key]
}

// rememberedAnswers is the least number of tasks that [latestAnswers] remembers.
const rememberedAnswers = 8192

// latestAnswers has the latest answered claim of each task that has been answered recently.
type latestAnswers struct{ recent, earlier map[scope]events.Position }

func (a *latestAnswers) of(task scope) events.Position {
	return laterOf(a.recent[task], a.earlier[task])
}

func (a *latestAnswers) add(task scope, claim events.Position) {
	claim = laterOf(claim, a.of(task))
	if a.recent == nil || len(a.recent) == rememberedAnswers {
		a.recent, a.earlier = map[scope]events.Position{}, a.recent
	}
	a.recent[task] = claim
}
