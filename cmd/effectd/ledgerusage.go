package main

import (
	"context"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// ledgerUsageCmd shows the ledger's storage usage by user and by operation, as well as record
// expiry times.
type ledgerUsageCmd struct{ target }

// Run implements the command.
func (c *ledgerUsageCmd) Run(e *env) error {
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		u, err := l.Usage(ctx)
		if err != nil {
			return err
		}
		e.show(u, func(p *page) { printStorageUsage(p, &u) })
		return nil
	})
}

func printStorageUsage(p *page, u *wire.UsageReply) {
	p.field("records", formatUsage(u.Usage.EffectRecords, u.Limits.EffectRecords, formatNumber))
	p.field("live state", formatUsage(u.Usage.LiveBytes, u.Limits.LiveBytes, formatSize)+", "+formatSize(u.LiveKept)+" reserved for unsettled effects")
	p.field("log", formatSize(u.Usage.LogBytes)+" of "+formatSize(u.Limits.LogBytes)+", "+formatSize(u.LogKept)+" reserved for unsettled effects, "+formatSize(u.LogFree)+" free")
	payloads := formatNumber(u.Payloads.Count) + ", " + formatSize(u.Payloads.Bytes) + " of " + formatSize(u.Payloads.Max)
	if u.Payloads.Reason != "" {
		payloads = "disabled: " + u.Payloads.Reason
	}
	p.field("protected payloads", payloads)
	p.line("")
	if len(u.Items) > 0 {
		p.row("USER", "OPERATION", "RECORDS", "BYTES", "OPEN", "PROTECTED")
		for _, h := range u.Items {
			who, what := string(h.Principal), string(h.Operation)
			if who == "" {
				who, what = "(other tenants)", "(all)"
			}
			p.row(who, what, formatNumber(h.Records), formatSize(h.Bytes), formatNumber(h.Open), formatNumber(h.Protected))
		}
		p.line("")
	}
	p.row("CAN BE GARBAGE-COLLECTED BY", "RECORDS")
	for i, c := range u.Collectable {
		if i == 0 || c.Records > u.Collectable[i-1].Records {
			p.row(formatClockTime(c.By), formatNumber(c.Records))
		}
	}
}
