package node

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// ledgerUsageCmd shows the ledger's storage usage by user and by operation, as well as record
// expiry times.
type ledgerUsageCmd struct{ cli.Target }

// Run implements the command.
func (c *ledgerUsageCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		u, err := l.Usage(ctx)
		if err != nil {
			return err
		}
		e.Show(u, func(p *cli.Page) { printStorageUsage(p, &u) })
		return nil
	})
}

func printStorageUsage(p *cli.Page, u *wire.UsageReply) {
	p.Field("records", cli.FormatUsage(u.Usage.EffectRecords, u.Limits.EffectRecords, words.Number))
	p.Field("live state", cli.FormatUsage(u.Usage.LiveBytes, u.Limits.LiveBytes, display.Size)+", "+display.Size(u.LiveKept)+" reserved for unsettled effects")
	p.Field("log", display.Size(u.Usage.LogBytes)+" of "+display.Size(u.Limits.LogBytes)+", "+display.Size(u.LogKept)+" reserved for unsettled effects, "+display.Size(u.LogFree)+" free")
	payloads := words.Number(u.Payloads.Count) + ", " + display.Size(u.Payloads.Bytes) + " of " + display.Size(u.Payloads.Max)
	if u.Payloads.Reason != "" {
		payloads = "disabled: " + u.Payloads.Reason
	}
	p.Field("protected payloads", payloads)
	p.Line("")
	if len(u.Items) > 0 {
		p.Row("USER", "OPERATION", "RECORDS", "BYTES", "OPEN", "PROTECTED")
		for _, h := range u.Items {
			who, what := string(h.Principal), string(h.Operation)
			if who == "" {
				who, what = "(other tenants)", "(all)"
			}
			p.Row(who, what, words.Number(h.Records), display.Size(h.Bytes), words.Number(h.Open), words.Number(h.Protected))
		}
		p.Line("")
	}
	p.Row("CAN BE GARBAGE-COLLECTED BY", "RECORDS")
	for i, c := range u.Collectable {
		if i == 0 || c.Records > u.Collectable[i-1].Records {
			p.Row(display.Time(c.By), formatCollectable(c.Records))
		}
	}
}

func formatCollectable(records int64) string {
	if records == aggregate.MaxCollectableCount {
		return "at least " + words.Number(records)
	}
	return words.Number(records)
}
