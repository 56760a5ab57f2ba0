package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// recoverCmd fills the damaged store of a stopped node again, or takes a log that was
// restored on an external server.
type recoverCmd struct {
	data
	Config       string `placeholder:"DIR" type:"path" help:"Directory of operations, policy, secrets and settings (default: the data directory)."`
	Anchor       string `placeholder:"DIR" type:"path" help:"Directory of the anchor (default: in the data directory)."`
	Backup       string `placeholder:"DIR" type:"path" xor:"from" aliases:"from-backup" help:"From a backup that \"nats backup stream\" made."`
	Export       string `placeholder:"FILE" type:"path" xor:"from" aliases:"from-export" help:"From a file that \"effectd export\" wrote."`
	Mirror       string `placeholder:"URL" xor:"from" aliases:"from-nats" help:"From a NATS server with a copy of the log, such as a mirror; needs --mirror-nkey."`
	MirrorNKey   string `name:"mirror-nkey" placeholder:"FILE" type:"existingfile" aliases:"from-nkey" help:"File with the nkey seed to connect there with."`
	MirrorStream string `placeholder:"NAME" default:"EFFECTS" aliases:"from-stream" help:"The stream that is the copy (default: ${default})."`
	NATS         string `name:"nats" placeholder:"URL" help:"The ledger's external NATS server; needs --nkey. The copy is restored there. Without a copy, the log that is there is accepted."`
	NKey         string `name:"nkey" placeholder:"FILE" type:"existingfile" help:"File with the nkey seed of the ledger on that server."`
	AcceptLoss   bool   `name:"accept-loss" help:"Go on with what is left, though the ledger did more or its anchor is lost. Nothing is sent until effectd ledger confirm-place."`
	TLSCA        string `name:"tls-ca" placeholder:"FILE" type:"existingfile" help:"With --mirror: PEM file to trust the server's certificate by (default: what the system trusts)."`
}

// Run implements the command.
func (c *recoverCmd) Run(e *env) error {
	bars := newProgress(e.err)
	defer bars.end()
	done, err := c.recover(e, bars)
	bars.end()
	var bad *clierr.UsageError
	if errors.Is(err, home.ErrNotLedger) && !c.AcceptLoss {
		return clierr.Hint(err, "nothing was changed; "+clierr.NameDirectory+"; with --accept-loss a ledger goes on from its keys, its files and this copy: see \"After a total loss\" in docs/trouble.md")
	}
	if err != nil && !errors.As(err, &bad) {
		return clierr.Hint(err, "%s", c.nextStep(err))
	}
	if err != nil {
		return err
	}
	e.show(done, func(p *page) { recoveredPage(p, &done, c) })
	return nil
}

// nextStep returns the advice for a failed recovery. It recommends only options that can help.
func (c *recoverCmd) nextStep(err error) string {
	const page = `see "The ledger is not trusted" in docs/trouble.md`
	switch {
	case errors.Is(err, embedded.ErrPartlyRestored):
		return "remove the cause, and run the same command again to continue"
	case errors.Is(err, embedded.ErrAlreadyRestored):
		return "nothing was changed; start the node with effectd serve and the same --nats and --nkey"
	case errors.Is(err, embedded.ErrReplicas):
		return "the server is unchanged; use a cluster, or set replicas: 1 in effectd.yaml if one copy is enough"
	case errors.Is(err, embedded.ErrIncomplete):
		return "nothing was changed; if there is no better copy, --accept-loss goes on from this one: " + page
	case c.NATS != "" && !c.hasCopy() && errors.Is(err, eventlog.ErrUntrusted):
		return "nothing was changed; to restore a copy to this server, add --export, --backup or --mirror: " + page
	}
	return "nothing was changed; " + page
}

func (c *recoverCmd) hasCopy() bool { return c.Backup != "" || c.Export != "" || c.Mirror != "" }

func (c *recoverCmd) recover(e *env, bars *progress) (r embedded.Recovered, err error) {
	if (c.Mirror == "") != (c.MirrorNKey == "") || (c.NATS == "") != (c.NKey == "") {
		return r, clierr.Usage("--mirror and --mirror-nkey go together, and --nats and --nkey", "effectd recover --help")
	}
	if !c.hasCopy() && c.NATS == "" && !c.AcceptLoss {
		return r, clierr.Usage("name what to recover from: --backup, --export, --mirror or --nats", "effectd recover --help")
	}
	log := slog.New(slog.NewTextHandler(e.err, &slog.HandlerOptions{Level: slog.LevelError}))
	opts := embedded.Options{Data: c.Data, Config: c.Config, Anchor: c.Anchor, NATSURL: c.NATS, NKeyFile: c.NKey, Logger: log, Progress: bars.step}
	if c.NATS != "" && !c.hasCopy() && c.AcceptLoss {
		return embedded.AdoptWithLoss(e.ctx, opts)
	}
	if c.NATS != "" && !c.hasCopy() {
		return embedded.Adopt(e.ctx, opts)
	}
	if !c.hasCopy() {
		return embedded.Recover(e.ctx, embedded.RecoverOptions{Options: opts, From: "damaged store", AcceptLoss: true,
			Entries: func(context.Context, func(events.Stored) error) error { return nil }})
	}
	copied, from, err := c.open(e)
	if err != nil {
		return r, err
	}
	defer copied.Close()
	beside := ""
	if c.Export != "" {
		beside = filepath.Dir(c.Export)
	}
	return embedded.Recover(e.ctx, embedded.RecoverOptions{Options: opts, From: from, AcceptLoss: c.AcceptLoss, Beside: beside, Entries: func(ctx context.Context, use func(events.Stored) error) error {
		return copied.EachAgain(ctx, 1, func(done, total uint64) { bars.step("recover", done, total) }, use)
	}})
}

// open opens the copy, and says what it is.
func (c *recoverCmd) open(e *env) (*logsource.Entries, string, error) {
	if c.Mirror != "" {
		who, err := (&target{NATS: c.Mirror, NKey: c.MirrorNKey, TLSCA: c.TLSCA}).identity(events.RoleAuditor)
		if err != nil {
			return nil, "", err
		}
		log, closeLog, err := who.OpenLog(e.ctx, c.MirrorStream)
		return logsource.FromLog(log, closeLog), "nats", err
	}
	from := "backup"
	if c.Export != "" {
		from = "export"
	}
	copied, err := (&source{Backup: c.Backup, Export: c.Export}).open(e)
	return copied, from, err
}

func recoveredPage(p *page, r *embedded.Recovered, by *recoverCmd) {
	p.field("ledger", r.LedgerID)
	p.field("last good", r.LastGood.String())
	p.field("new store", string(r.Store))
	p.field("damaged store", r.Damaged)
	if r.Own > 0 {
		p.line(fmt.Sprintf("The last %s came from the damaged store itself: the %s did not have them.", count(int64(r.Own), "entry", "entries"), r.From))
	}
	if len(r.Fresh) > 0 {
		p.line("Gone, and empty now: " + strings.Join(r.Fresh, ", ") + ". What waited there has to be asked for again.")
	}
	next := "effectd serve --data " + shellWord(r.Data)
	if by.NATS != "" {
		next += " --nats " + shellWord(by.NATS) + " --nkey " + shellWord(by.NKey)
	}
	if r.Unconfirmed && by.NATS != "" {
		p.line("The ledger may have done more than it knows. Start a node, which only reads: " + next)
		p.line("Look at that, and have it go on: effectd ledger confirm-place --data " + shellWord(r.Data))
		return
	}
	if r.Unconfirmed {
		p.line("The ledger may have done more than it knows. Look at that, and have it go on: effectd ledger confirm-place --data " + shellWord(r.Data))
		p.line("Then: " + next)
		return
	}
	p.line("The ledger is whole. Go on: " + next)
}
