package effects

import (
	"context"
	"fmt"
	"reflect"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// PayloadCmd groups the commands for protected payloads.
type PayloadCmd struct {
	Shred payloadShredCmd `cmd:"" help:"Erase the stored responses and protected payload of an effect, or of the finished effects that the filters of list select."`
}

// remainingCopiesNotice names the places that an erasure does not reach.
const remainingCopiesNotice = "The disk's sectors are not overwritten, so use an encrypted disk. Copies can remain in freed sectors, in snapshots and " +
	"replication logs, on a replica that was down, in files under JetStream's encryption, in backups, and in the object versions that a bucket keeps. " +
	"A payload that had already expired on an external NATS server was only deleted, and its ciphertext may remain in that server's files."

// payloadShredCmd erases protected payloads and stored responses. The name of a step selects all of
// its attempts.
type payloadShredCmd struct {
	cli.Target
	Effect string `arg:"" optional:"" help:"Effect ID, idempotency key or intent_sha256 digest. Without it, the flags select the effects."`
	Step   string `aliases:"causal-id" placeholder:"ID" help:"With --run-id: select only this step."`
	filterFlags
	Reason string `placeholder:"TEXT" help:"Reason for erasing the data, written only to the node's diagnostic log. It is not a filter."`
	Yes    bool   `short:"y" help:"Do not ask for confirmation."`
}

// Validate refuses an empty value, with which an unset shell variable would widen the selection. It is
// called by kong.
func (c *payloadShredCmd) Validate(parsed *kong.Context) error {
	for _, given := range parsed.Path {
		switch {
		case given.Positional != nil && c.Effect == "":
			return clierr.Usage("the effect ID is empty", "specify an ID, or omit the argument")
		case given.Flag != nil && given.Flag.Name != "reason" && given.Flag.Target.Equal(reflect.ValueOf("")):
			return clierr.Usage("the value of --"+given.Flag.Name+" is empty", "specify a value, or omit the flag")
		}
	}
	return nil
}

// Run implements the command.
func (c *payloadShredCmd) Run(e *cli.Env) error {
	r, err := c.buildFilter(e, c.PrincipalOf)
	if err != nil {
		return err
	}
	if c.Effect+c.Step != "" {
		return c.shredNamed(e, r)
	}
	if r == (wire.ListRequest{}) {
		return clierr.Usage("specify an effect ID, --run-id and --step, or at least one filter", "for example, use --field to=alice")
	}
	return c.Call(e, events.RoleOperator, func(_ context.Context, l *client.Client) error { return c.shredMatches(e, l, r) })
}

func (c *payloadShredCmd) shredNamed(e *cli.Env, r wire.ListRequest) error {
	ref := cli.EffectRef{Effect: c.Effect, RunID: c.RunID, CausalID: c.Step}
	if err := ref.Validate(); err != nil {
		return err
	}
	r.RunID = ""
	if r != (wire.ListRequest{}) {
		return clierr.Usage("an effect ID or --step cannot be combined with filters", "")
	}
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		attempts, err := ref.ResolveAll(ctx, l)
		if err != nil {
			return err
		}
		if err := (cli.YesFlag{Yes: c.Yes}).Ask(e, "Erase the data?", func(p *cli.Page) {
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
