package effects

import (
	"context"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// DenialsCmd lists denied requests, newest first, with pagination.
type DenialsCmd struct {
	cli.Target
	pagingFlags
}

// Run implements the command.
func (c *DenialsCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		var omissions []wire.Omission
		err := c.forEachPage(e, func(cursor string) (string, error) {
			list, err := readFullPage(cursor, c.Limit, func(cursor string, limit int64) (wire.List[wire.Denial], error) {
				return l.Denials(ctx, wire.DenialListRequest{Cursor: cursor, Limit: limit})
			})
			if err != nil {
				return "", err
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

// PrintDenials prints a table of denied requests.
func PrintDenials(p *cli.Page, denials []wire.Denial) {
	if len(denials) == 0 {
		p.Line("no denials")
		return
	}
	p.Row("TIME", "USER", "VERB", "CODE", "ABOUT", "MESSAGE")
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
		p.Row(display.Time(d.Time), string(d.Principal), string(d.Verb), string(d.Code), formatDeniedRequestLabel(d), message)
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
