package effects

import (
	"context"
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// A listOutcome describes the pages that a list has printed.
type listOutcome struct {
	isEmpty      bool // there is no match on any page
	omissions    []wire.Omission
	hasCollected bool
}

func (o *listOutcome) add(page *wire.List[wire.Effect]) {
	o.isEmpty = o.isEmpty && len(page.Items) == 0
	o.omissions = mergeOmissions(o.omissions, page.MayOmit)
	o.hasCollected = o.hasCollected || slices.ContainsFunc(page.Items, func(x wire.Effect) bool { return x.Collected })
}

// describeEmptyPage claims that there are no effects only if the search was complete.
func (c *ListCmd) describeEmptyPage(page *wire.List[wire.Effect]) string {
	switch {
	case len(page.MayOmit) > 0:
		return "no match so far, but the search was incomplete"
	case c.Cursor != "":
		return "no further effects"
	case c.ReadsLog():
		return "no effects as of position " + page.Position.String()
	}
	return "no effects"
}

// noteOmissions tells what the list may lack, and how to find that.
func (c *ListCmd) noteOmissions(e *cli.Env, r wire.ListRequest, o listOutcome) {
	for _, omission := range o.omissions {
		e.Note("note: %s%s", cli.Sanitize(words.Omission(omission)), c.remedyFor(e, omission, r))
	}
	if o.hasCollected && r.LosesCollected() {
		e.Note("note: some of these effects have been collected, so they lack their references, business key, approvers, "+
			"corrections and later times; to see those, run: %s", hint.New("history", "EFFECT"))
	}
}

func (c *ListCmd) remedyFor(e *cli.Env, o wire.Omission, r wire.ListRequest) string {
	switch {
	case o != wire.OmitsCollected:
	case c.IsCopy() && c.selectsNotDone():
		return "; use an earlier --as-of"
	case c.AsOf != "" && !c.IsCopy():
		return "; use an earlier --as-of, or --field NAME=VALUE without --as-of"
	}
	return remedyForOmission(e, o, r, c.AsOf)
}

func remedyForOmission(e *cli.Env, o wire.Omission, r wire.ListRequest, asOf string) string {
	switch {
	case o == wire.OmitsRestricted:
		return `; to see the others, use --as NAME with a user whom the policy permits "observe"`
	case o == wire.OmitsFields:
		return "; use --as NAME with a user who may"
	case o == wire.OmitsUnindexed:
		return "; repeat it later"
	case o == wire.OmitsUnreadable:
		return "; to check the archive, run: " + e.Suggest(hint.New("doctor", ""))
	case o != wire.OmitsCollected:
		return ""
	case r.HasFieldFilter():
		return "; --field finds them without --search, --reason and --approved-by"
	}
	return "; to find them by an exposed field, run: " + e.Suggest(addFlag(hint.New("list", "--field NAME=VALUE"), "as-of", asOf))
}

// areFieldsForbidden reports whether the policy keeps the caller from using --field.
func areFieldsForbidden(ctx context.Context, l *client.Client) bool {
	page, _ := l.List(ctx, wire.ListRequest{State: string(wire.StateDispatched), Limit: 1, ShowFields: &[]string{}})
	return slices.Contains(page.MayOmit, wire.OmitsFields)
}
