package main

import (
	"errors"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events/eventlog"
)

// joinCmd makes the directory of a further node of a ledger.
type joinCmd struct {
	data
	NATS  string `name:"nats" required:"" placeholder:"URL" help:"The NATS server that has the log."`
	NKey  string `name:"nkey" required:"" placeholder:"FILE" type:"existingfile" help:"File with the nkey seed of the ledger on that server."`
	TLSCA string `name:"tls-ca" placeholder:"FILE" type:"existingfile" help:"PEM file to trust the server's certificate by (default: what the system trusts)."`
}

// Run implements the command.
func (c *joinCmd) Run(e *env) error {
	bars := newProgress(e.err)
	defer bars.end()
	joined, err := embedded.Join(e.ctx, embedded.JoinOptions{Data: c.Data, NATSURL: c.NATS, NKeyFile: c.NKey, CA: c.TLSCA, Progress: bars.step})
	bars.end()
	if errors.Is(err, eventlog.ErrUntrusted) {
		return clierr.Hint(err, "something is wrong with the log: nothing was made here; see what, in the directory of a node that is there: effectd verify")
	}
	if err != nil {
		return err
	}
	e.show(joined, func(p *page) {
		p.field("ledger", joined.LedgerID)
		p.field("directory", joined.Data)
		p.field("log checked", "up to "+joined.Checked.String())
		p.line("")
		p.line("Secrets of operations belong into " + joined.Data + "/secrets, then: effectd serve --data " + shellWord(joined.Data) + " --nats " + shellWord(c.NATS) + " --nkey " + shellWord(c.NKey))
	})
	return nil
}
