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
	p.field("records", formatUsage(u.Usage.EffectRecords, u.Limits.EffectRecords, number))
	p.field("live state", formatUsage(u.Usage.LiveBytes, u.Limits.LiveBytes, size)+", "+size(u.LiveKept)+" reserved for unsettled effects")
	p.field("log", size(u.Usage.LogBytes)+" of "+size(u.Limits.LogBytes)+", "+size(u.LogKept)+" reserved for unsettled effects, "+size(u.LogFree)+" free")
	payloads := number(u.Payloads.Count) + ", " + size(u.Payloads.Bytes) + " of " + size(u.Payloads.Max)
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
			p.row(who, what, number(h.Records), size(h.Bytes), number(h.Open), number(h.Protected))
		}
		p.line("")
	}
	p.row("CAN BE GARBAGE-COLLECTED BY", "RECORDS")
	for i, c := range u.Collectable {
		if i == 0 || c.Records > u.Collectable[i-1].Records {
			p.row(clockTime(c.By), number(c.Records))
		}
	}
}
