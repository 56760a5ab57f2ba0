package effects

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// DenialsCmd lists denied requests, newest first, with pagination.
type DenialsCmd struct {
	cli.Target
	// Token is a pointer so that an empty value is rejected instead of selecting every denial.
	Token *string `placeholder:"ID" help:"Show only the requests of this bearer token, including those after its removal."`
	denialFilter
	pagingFlags
}

// denialFilter holds the flags that denials shares with list. A denial does not record its task.
type denialFilter struct {
	Operation string `short:"o" placeholder:"NAME" help:"Show only the queued requests for this operation."`
	RunID     string `name:"run-id" placeholder:"ID" help:"Filter by run."`
	User      string `placeholder:"NAME" help:"Filter by the user who made the request."`
}

func (f denialFilter) matches(d *wire.Denial) bool {
	return (f.Operation == "" || f.Operation == string(d.Operation)) && (f.RunID == "" || f.RunID == string(d.RunID)) &&
		(f.User == "" || f.User == string(d.Principal))
}

func (f denialFilter) addTo(c hint.Command) hint.Command {
	c = addFlag(c, "operation", f.Operation)
	c = addFlag(c, "run-id", f.RunID)
	return addFlag(c, "user", f.User)
}

var tokenIDPattern = regexp.MustCompile(`^[0-9a-f]{16}$`)

// Run implements the command.
func (c *DenialsCmd) Run(e *cli.Env) error {
	if c.Token != nil && !tokenIDPattern.MatchString(*c.Token) {
		return clierr.UsageWithCommand("--token takes the ID of a token, which has 16 hexadecimal characters", "to list the IDs, run:", hint.New("history", "--type token-added"))
	}
	c.User = string(c.PrincipalOf(c.User))
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		var omissions []wire.Omission
		err := c.forEachPage(e, func(cursor string) (string, error) {
			list, err := readFullPage(cursor, c.Limit, func(cursor string, limit int64) (wire.List[wire.Denial], error) {
				return c.read(ctx, l, wire.DenialListRequest{Cursor: cursor, Limit: limit})
			})
			if err != nil {
				return "", err
			}
			if c.Token != nil && cursor == "" && len(list.Items) == 0 {
				e.Note("note: versions before 0.8.0 did not record the token of a denial")
			}
			omissions = mergeOmissions(omissions, list.MayOmit)
			e.Show(list, func(p *cli.Page) {
				if len(list.Items) == 0 && len(omissions) > 0 {
					p.Line("no match among the denials that are still kept")
					return
				}
				PrintDenials(p, list.Items)
			})
			return list.Cursor, nil
		})
		for _, o := range omissions {
			e.Note("note: %s", cli.Sanitize(words.Omission(o)))
		}
		return err
	})
}

// read returns one of the node's pages, without the denials that the flags exclude.
func (c *DenialsCmd) read(ctx context.Context, l *client.Client, r wire.DenialListRequest) (wire.List[wire.Denial], error) {
	page, err := l.Denials(ctx, r)
	page.Items = slices.DeleteFunc(page.Items, func(d wire.Denial) bool { return !c.matches(&d) || c.Token != nil && d.TokenID != *c.Token })
	return page, err
}

// PrintDenials prints a table of denied requests.
func PrintDenials(p *cli.Page, denials []wire.Denial) {
	if len(denials) == 0 {
		p.Line("no denials")
		return
	}
	hasTokens := slices.ContainsFunc(denials, func(d wire.Denial) bool { return d.TokenID != "" })
	row := func(cells ...string) {
		if !hasTokens {
			cells = slices.Delete(cells, 2, 3)
		}
		p.Row(cells...)
	}
	row("TIME", "USER", "TOKEN", "VERB", "CODE", "ABOUT", "MESSAGE")
	for i := range denials {
		d := &denials[i]
		message := d.Message
		if !strings.HasPrefix(message, d.Field) {
			message = d.Field + ": " + message
		}
		if d.Code == wire.BudgetExceeded || d.Code == wire.LimitExceeded || d.Code == wire.ExposureExceeded {
			message = p.AllUnits().Refusal("", message, d.Shortfall)
		}
		if d.Advice != "" {
			message = "(may have taken effect; check the service's records) " + message
		}
		row(display.Time(d.Time), string(d.Principal), cmp.Or(d.TokenID, "-"), string(d.Verb), string(d.Code), formatDeniedRequestLabel(d),
			p.AddConnectionFlags(message))
	}
}

// formatDeniedRequestLabel returns a label that identifies a denied request. It uses the first of
// these that is available: the effect ID, the run ID and causal ID, or the request's sequence
// number in the queue.
func formatDeniedRequestLabel(d *wire.Denial) string {
	switch {
	case d.EffectID != "":
		return string(d.EffectID)
	case d.RunID != "" && d.CausalID != "":
		return string(d.RunID) + "/" + string(d.CausalID)
	case d.RequestSeq != 0:
		return "request " + strconv.FormatUint(d.RequestSeq, 10)
	}
	return "-"
}
