package effects

import (
	"fmt"
	"slices"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// An attentionView adds the groups of unknown calls that the reader may see.
type attentionView struct {
	wire.Attention `json:",inline"`
	Exceptions     exceptionGroups `json:"exceptions,omitempty"`

	hasRefusals bool // some effects were refused admission, but are in no item
}

// groupUnknownCalls groups the newest unknown calls of each item. The items share the limit on reads,
// so that one large outage does not hide the cause of another.
func groupUnknownCalls(e *cli.Env, l *client.Client, items []wire.AttentionItem) (groups exceptionGroups) {
	items = slices.DeleteFunc(slices.Clone(items), func(item wire.AttentionItem) bool { return item.Cause != wire.AttentionUnknown })
	reader := newExceptionReader(e, l)
	for _, item := range items {
		share := int64(max(1, maxShownExceptions/len(items)))
		page, err := readFullPage("", share, func(cursor string, limit int64) (wire.List[wire.Effect], error) {
			return l.List(e.Ctx, wire.ListRequest{Operation: item.Operation, Cursor: cursor, Limit: limit,
				EffectFilter: wire.EffectFilter{Attention: true, Cause: item.Cause}})
		})
		if err != nil {
			warnIfUnread(e, "exception", err)
			break
		}
		for _, x := range page.Items {
			groups.add(x.Operation, reader.tryRead(&x))
		}
	}
	return groups
}

// printGroups prints the groups of an item, and the two commands that settle one. A single call needs no file.
func printGroups(p *cli.Page, item wire.AttentionItem, groups exceptionGroups) {
	var grouped int64
	for _, g := range groups {
		switch {
		case item.Cause != wire.AttentionUnknown || g.Operation != item.Operation:
		case item.Count > 1:
			grouped += g.Count
			for _, part := range g.parts() {
				p.Choice("export the "+part.String()+" to a file",
					p.Suggest(hint.New("list", "--operation %s --cause unknown --exception %s --csv", g.Operation, part.name))+" > unknown.csv")
			}
		case g.Type != "untyped":
			p.Fact("exception: " + g.parts()[0].String())
		}
	}
	if grouped == 0 {
		return
	}
	if grouped < item.Count {
		p.Fact(fmt.Sprintf("the exceptions of %d more were not read, so a file can have more calls than its group", item.Count-grouped))
	}
	p.Choice("a group proves nothing, so settle its file once the service's records show the outcome",
		p.Suggest(hint.New("settle", "--from unknown.csv --outcome OUTCOME --source TEXT --reference TEXT")))
}
