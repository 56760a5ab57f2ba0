package effects

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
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

// An exceptionReader reads the types of unknown calls' exceptions from their kept responses.
type exceptionReader struct {
	env       *cli.Env
	ledger    *client.Client
	types     map[events.EffectID]string
	hasFailed bool
}

func newExceptionReader(e *cli.Env, l *client.Client) *exceptionReader {
	return &exceptionReader{env: e, ledger: l, types: map[events.EffectID]string{}}
}

// hasGroup reports whether x is an unknown call. A guarded call does not count, because its response is a
// tool's result.
func hasGroup(x *wire.Effect) bool {
	return x.ByCaller && !x.Guarded && x.State == wire.StateUnknown
}

// read returns the type of x's exception, or "" if x is not an unknown call.
func (r *exceptionReader) read(x *wire.Effect) (string, error) {
	if !hasGroup(x) {
		return "", nil
	}
	if r.types[x.EffectID] == "" {
		kept, err := r.ledger.Response(r.env.Ctx, wire.ResponseRequest{EffectID: x.EffectID})
		if refusal, ok := errors.AsType[*wire.Error](err); err != nil && (!ok || refusal.Code != wire.NoResponse) {
			return "", err
		}
		r.types[x.EffectID] = words.ExceptionType(kept.Body)
	}
	return r.types[x.EffectID], nil
}

// tryRead is like read, but reads no further response after a failure or beyond [maxShownExceptions].
func (r *exceptionReader) tryRead(x *wire.Effect) string {
	if r.hasFailed || r.env.IsForbidden(wire.EffectResponse) || len(r.types) >= maxShownExceptions {
		return r.types[x.EffectID]
	}
	name, err := r.read(x)
	warnIfUnread(r.env, "exception", err)
	r.hasFailed = err != nil
	return name
}

// filter keeps the calls of one group in a page. It fails rather than omit a call that it cannot read.
func (r *exceptionReader) filter(page *wire.List[wire.Effect], wanted string) error {
	kept := page.Items[:0]
	for _, x := range page.Items {
		name, err := r.read(&x)
		if err != nil {
			return clierr.Hint(err, "--exception must read each call's kept response, which an operator may do")
		}
		if name == wanted {
			kept = append(kept, x)
		}
	}
	if page.Items = kept; page.Cursor != "" { // the later pages may have no match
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
		rows[i+1] = append(rows[i+1], r.tryRead(&items[i]))
	}
}

// An exceptionGroup counts the unknown calls of one operation whose exceptions have one type.
type exceptionGroup struct {
	Operation events.OperationName `json:"operation"`
	Type      string               `json:"type"`
	Count     int64                `json:"count"`
}

func (g exceptionGroup) String() string {
	text := fmt.Sprintf("%d %s", g.Count, g.Type)
	if strings.HasSuffix(g.Type, "+sent") {
		text += " (after an observed send)"
	}
	return text
}

// exceptionGroups has the largest group first.
type exceptionGroups []exceptionGroup

// add counts a call, unless its type is empty.
func (all *exceptionGroups) add(operation events.OperationName, name string) {
	if name == "" {
		return
	}
	i := slices.IndexFunc(*all, func(g exceptionGroup) bool { return g.Operation == operation && g.Type == name })
	if i < 0 {
		i, *all = len(*all), append(*all, exceptionGroup{Operation: operation, Type: name})
	}
	(*all)[i].Count++
	slices.SortStableFunc(*all, func(a, b exceptionGroup) int { return cmp.Compare(b.Count, a.Count) })
}
