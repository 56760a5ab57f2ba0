package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events/eventlog"
)

// initCmd creates the ledger of a data directory, stream included.
type initCmd struct {
	data
	NATS string `name:"nats" placeholder:"URL" help:"Make the log on this NATS server instead of the embedded one."`
	NKey string `name:"nkey" placeholder:"FILE" type:"existingfile" help:"With --nats: file with the nkey seed of the ledger there (default: keys/ledger.nk of the data directory, made when it is missing)."`

	Profile string      `enum:"service,local" default:"service" help:"Bounds of the ledger: service, by the log and the disk, or local, 10,000 effects of 64 MiB (default: ${default})."`
	Example exampleName `placeholder:"NAME" help:"Add an example operation: note (default), which publishes notes as files, or stripe-payment, stripe-refund, paypal-payout, twilio-sms, resend-email, github-merge, s3-put, s3-delete, kubernetes-delete, x402-settle, x402-payment, card-payment, refund, email, delete-object."`
}

// Validate wants a key only for an external server; kong calls it.
func (c *initCmd) Validate() error {
	if c.NATS == "" && c.NKey != "" {
		return clierr.Usage("--nkey goes with --nats", "effectd init --help")
	}
	return nil
}

// Run implements the command.
func (c *initCmd) Run(e *env) error {
	made, err := embedded.Init(e.ctx, embedded.InitOptions{Data: c.Data, NATSURL: c.NATS, NKeyFile: c.NKey, Profile: c.Profile})
	if err != nil {
		return c.hint(err)
	}
	var example string
	if c.Example != "" {
		if example, err = c.Example.write(made.Data); err != nil {
			return err
		}
	}
	e.show(made, func(p *page) {
		p.field("ledger", made.LedgerID)
		p.field("directory", made.Data)
		p.field("operation", example)
		for i, key := range made.Keys {
			name := ""
			if i == 0 {
				name = "keys"
			}
			p.row(name, key)
		}
		p.line("")
		serve := "effectd serve --data " + shellWord(made.Data)
		if c.NATS != "" {
			serve += " --nats " + c.NATS + " --nkey " + made.NKeyFile
		}
		if example == "" {
			p.line("Put operations into " + made.Data + "/operations, then: " + serve)
			return
		}
		if c.Example != noteExample {
			p.line("Check the URLs and account details in the operation, and write the credentials to " + strings.Join(c.Example.secrets(made.Data), " and ") + ", readable only by you (chmod 600); see docs/contracts.md.")
		}
		p.line("Start it: " + serve)
	})
	return nil
}

// hint says how an external server is made ready for the ledger.
func (c *initCmd) hint(err error) error {
	if c.NATS == "" {
		return err
	}
	key := ""
	if c.NKey != "" {
		key = " --nkey " + shellWord(c.NKey)
	}
	again := fmt.Sprintf("effectd init --data %s --nats %s%s", shellWord(c.Data), shellWord(c.NATS), key)
	replicas := fmt.Sprintf("replicas: 1 in %s/effectd.yaml", c.Data)
	switch {
	case errors.Is(err, embedded.ErrServer), errors.Is(err, eventlog.ErrUnavailable):
		return clierr.Hint(err, `the keys are made, and stay; have the server know them, and run the same again:
      effectd nats-config --data %s%s --store STREAMS-DIR > effectd.conf
      nats-server -c effectd.conf
      %s
    a server that is no cluster keeps one copy of the log: first set %s`, shellWord(c.Data), key, again, replicas)
	case errors.Is(err, embedded.ErrReplicas):
		return clierr.Hint(err, `use a cluster of at least as many servers; or, if one copy is enough, set %s; then run the same again:
      %s`, replicas, again)
	case errors.Is(err, embedded.ErrAccountLimits):
		return clierr.Hint(err, `%s; then run the same again:
      %s`, embedded.AccountRemedy, again)
	case errors.Is(err, embedded.ErrPayload):
		return clierr.Hint(err, `then reload the servers, and run the same again:
      %s`, again)
	case errors.Is(err, eventlog.ErrExists):
		return clierr.Hint(err, "another ledger is on that account of the server, or was: use an account or a server of its own; nothing was changed")
	}
	return err
}
