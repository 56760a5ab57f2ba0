package effects

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// maxShownExceptions limits the responses that a command reads only to show their types.
const maxShownExceptions = 500

// A subgroup is a result of [words.ExceptionSubgroup]. It is empty for an effect that has no group.
type subgroup string

// split returns the type and the status, which is 0 if the exception has none.
func (s subgroup) split() (name string, status int) {
	i := strings.LastIndexByte(string(s), '/')
	if i < 0 {
		return string(s), 0
	}
	status, _ = strconv.Atoi(string(s[i+1:]))
	return string(s[:i]), status
}

// An exceptionReader reads the types of unknown calls' exceptions from their kept responses.
type exceptionReader struct {
	env       *cli.Env
	ledger    *client.Client
	subgroups map[events.EffectID]subgroup
	hasFailed bool
}

func newExceptionReader(e *cli.Env, l *client.Client) *exceptionReader {
	return &exceptionReader{env: e, ledger: l, subgroups: map[events.EffectID]subgroup{}}
}

// hasGroup reports whether x is an unknown call. A guarded call does not count, because its response is a
// tool's result.
func hasGroup(x *wire.Effect) bool {
	return x.ByCaller && !x.Guarded && x.State == wire.StateUnknown
}

// read returns the subgroup of x's exception, or "" if x is not an unknown call.
func (r *exceptionReader) read(x *wire.Effect) (subgroup, error) {
	if !hasGroup(x) {
		return "", nil
	}
	if r.subgroups[x.EffectID] == "" {
		kept, err := r.ledger.Response(r.env.Ctx, wire.ResponseRequest{EffectID: x.EffectID})
		if refusal, ok := errors.AsType[*wire.Error](err); err != nil && (!ok || refusal.Code != wire.NoResponse) {
			return "", err
		}
		r.subgroups[x.EffectID] = subgroup(words.ExceptionSubgroup(kept.Body))
	}
	return r.subgroups[x.EffectID], nil
}

// tryRead is like read, but reads no further response after a failure or beyond [maxShownExceptions].
func (r *exceptionReader) tryRead(x *wire.Effect) subgroup {
	if r.hasFailed || r.env.IsForbidden(wire.EffectResponse) || len(r.subgroups) >= maxShownExceptions {
		return r.subgroups[x.EffectID]
	}
	name, err := r.read(x)
	warnIfUnread(r.env, "exception", err)
	r.hasFailed = err != nil
	return name
}

// filter keeps the calls of one group or subgroup in a page. It fails rather than omit a call that it cannot read.
func (r *exceptionReader) filter(page *wire.List[wire.Effect], wanted string) error {
	kept := page.Items[:0]
	for _, x := range page.Items {
		s, err := r.read(&x)
		if err != nil {
			return clierr.Hint(err, "--exception must read each call's kept response, which an operator may do")
		}
		if name, _ := s.split(); wanted == name || wanted == string(s) {
			kept = append(kept, x)
		}
	}
	page.Items = kept
	if page.Cursor != "" { // the later pages may have no match
		page.MayOmit = append(page.MayOmit, wire.OmitsUnscanned)
	}
	return nil
}

// addColumn adds the types to the table of items that p ends with, if any of them has one.
func (r *exceptionReader) addColumn(p *cli.Page, items []wire.Effect) {
	if !slices.ContainsFunc(items, func(x wire.Effect) bool { return r.tryRead(&x) != "" }) {
		return
	}
	rows := p.Rows[len(p.Rows)-len(items)-1:]
	rows[0] = append(rows[0], "EXCEPTION")
	for i := range items {
		rows[i+1] = append(rows[i+1], strings.TrimSuffix(string(r.tryRead(&items[i])), "/none"))
	}
}

// An exceptionGroup counts the unknown calls of one operation whose exceptions have one type.
type exceptionGroup struct {
	Operation events.OperationName `json:"operation"`
	Type      string               `json:"type"`
	Count     int64                `json:"count"`
	Statuses  []statusCount        `json:"statuses,omitempty"` // the largest count first
}

type statusCount struct {
	Status int   `json:"status"`
	Count  int64 `json:"count"`
}

// A groupPart is a number of calls, and the value of --exception that selects no others.
type groupPart struct {
	name    string
	count   int64
	hasSent bool
}

func (p groupPart) String() string {
	text := fmt.Sprintf("%d %s", p.count, p.name)
	if p.hasSent {
		text += " (after an observed send)"
	}
	return text
}

// parts divides g by status, if any of its calls has one.
func (g exceptionGroup) parts() (parts []groupPart) {
	rest := groupPart{g.Type, g.Count, strings.HasSuffix(g.Type, "+sent")}
	for _, s := range g.Statuses {
		parts = append(parts, groupPart{fmt.Sprintf("%s/%d", g.Type, s.Status), s.Count, rest.hasSent})
		rest.name, rest.count = g.Type+"/none", rest.count-s.Count
	}
	if rest.count > 0 {
		parts = append(parts, rest)
	}
	return parts
}

func (g *exceptionGroup) countStatus(status int) {
	i := slices.IndexFunc(g.Statuses, func(s statusCount) bool { return s.Status == status })
	if i < 0 {
		i, g.Statuses = len(g.Statuses), append(g.Statuses, statusCount{Status: status})
	}
	g.Statuses[i].Count++
	slices.SortStableFunc(g.Statuses, func(a, b statusCount) int { return cmp.Compare(b.Count, a.Count) })
}

// exceptionGroups has the largest group first.
type exceptionGroups []exceptionGroup

// add counts a call, unless s is empty.
func (all *exceptionGroups) add(operation events.OperationName, s subgroup) {
	if s == "" {
		return
	}
	name, status := s.split()
	i := slices.IndexFunc(*all, func(g exceptionGroup) bool { return g.Operation == operation && g.Type == name })
	if i < 0 {
		i, *all = len(*all), append(*all, exceptionGroup{Operation: operation, Type: name})
	}
	(*all)[i].Count++
	if status != 0 {
		(*all)[i].countStatus(status)
	}
	slices.SortStableFunc(*all, func(a, b exceptionGroup) int { return cmp.Compare(b.Count, a.Count) })
}
