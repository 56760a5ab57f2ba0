package owner

import (
	"context"
	"fmt"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// PayloadCmd groups the commands for protected payloads.
type PayloadCmd struct {
	Shred payloadShredCmd `cmd:"" help:"Erase an effect's stored responses. If the effect is terminal, also erase its protected payload. The log records who erased it."`
}

// remainingCopiesNotice names the places that an erasure does not reach.
const remainingCopiesNotice = "The disk's sectors are not overwritten, so use an encrypted disk. Copies can remain in freed sectors, in snapshots and " +
	"replication logs, on a replica that was down, in files under JetStream's encryption, in backups, and in the object versions that a bucket keeps. " +
	"A payload that had already expired on an external NATS server was only deleted, and its ciphertext may remain in that server's files."

// payloadShredCmd erases an effect's protected payload and stored responses. The name of a step
// selects all of its attempts.
type payloadShredCmd struct {
	cli.Target
	cli.EffectRef
	Reason string `placeholder:"TEXT" help:"Reason for erasing the data, written only to the node's diagnostic log."`
	cli.YesFlag
}

// Run implements the command.
func (c *payloadShredCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		attempts, err := c.ResolveAll(ctx, l)
		if err != nil {
			return err
		}
		if err := c.Ask(e, "Erase the data?", func(p *cli.Page) {
			for _, id := range attempts {
				p.Field("erases", "the stored responses and the protected payload of effect "+string(id)+", which the ledger loses permanently")
			}
		}); err != nil {
			return err
		}
		var errs []error
		for _, id := range attempts {
			if err := c.shred(ctx, e, l, id); err != nil {
				if len(attempts) > 1 {
					e.Note("warning: the command failed for the attempt %s", id)
				}
				errs = append(errs, err)
			}
		}
		return e.ReportErrors(errs)
	})
}

func (c *payloadShredCmd) shred(ctx context.Context, e *cli.Env, l *client.Client, id events.EffectID) error {
	x, err := l.Shred(ctx, wire.EffectReasonRequest{EffectID: id, Reason: c.Reason})
	if err != nil {
		return cli.MarkOutcomeUnknown(err)
	}
	if err := checkShredIsRecorded(ctx, l, x); err != nil {
		return err
	}
	e.Show(x, func(p *cli.Page) {
		if x.Repeat {
			p.Line("The payload of " + string(x.EffectID) + " has already been erased or deleted, so nothing was erased now.")
		} else {
			p.Line("Shredded the data stored outside the log for " + string(x.EffectID) + ": its responses and its protected payload, if it still had one.")
			p.Line("If the payload was not protected, it remains in the log. The log can still be verified.")
		}
		p.Line(remainingCopiesNotice)
	})
	if e.JSON {
		e.Note("%s", remainingCopiesNotice)
	}
	return nil
}

// checkShredIsRecorded fails unless the log has what a restore needs in order to leave out the payload.
// x is the reply to the shred, which proves that only from log format 9 on, because an older node may have sent it.
func checkShredIsRecorded(ctx context.Context, l *client.Client, x wire.Effect) error {
	if status, err := l.Status(ctx); err == nil && status.Format >= 9 {
		return nil
	}
	pages, err := connect.History(ctx, l, x.EffectID)
	if err != nil {
		return fmt.Errorf("cannot check that the log has recorded the erasure of %s; repeat this command: %w", x.EffectID, err)
	}
	if lacksShredRecord(pages, x) {
		return fmt.Errorf("the log has not recorded the erasure of %s, so a backup can bring the payload back; repeat this command once the ledger writes", x.EffectID)
	}
	return nil
}

// lacksShredRecord reports whether a history has a protected payload, and does not end with its erasure.
// An earlier erasure counts only if the shred found nothing.
func lacksShredRecord(pages []wire.History, x wire.Effect) bool {
	isProtected, isRecorded := false, false
	for _, page := range pages {
		for _, item := range page.Items {
			ev, _ := item.Open() // an event that cannot be decoded is no erasure
			if d, ok := ev.Data.(events.Prepared); ok {
				isProtected = d.PayloadRef != ""
			}
			isRecorded = ev.Type == events.TypePayloadShredded && (x.Repeat || x.Position.Less(item.Position))
		}
	}
	return isProtected && !isRecorded
}
