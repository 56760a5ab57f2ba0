package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/background"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/dev"
	"github.com/effectd/effectd/cmd/effectd/internal/natscontext"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/natsconn"
)

// InitCmd creates a new ledger in a data directory, along with the JetStream stream for its log.
type InitCmd struct {
	cli.DataDirFlag
	NATS string `name:"nats" placeholder:"URL" help:"Create the log on this NATS server instead of the embedded one."`
	NKey string `name:"nkey" placeholder:"FILE" type:"existingfile" help:"File with the nkey seed that the ledger uses to connect to the --nats server (default: keys/ledger.nk in the data directory, which is generated if missing)."`
	cli.NATSFlags
	cli.LedgerContextFlag

	Profile string      `enum:"service,local" default:"service" help:"Capacity profile. With \"service\", the ledger is limited only by log size and disk space. With \"local\", it is limited to 10,000 effects and 64 MiB. The default is \"${default}\"."`
	Example exampleName `placeholder:"NAME" help:"Add an example operation, also to an existing ledger. The default example, \"note\", publishes notes as files. The other examples are stripe-payment, stripe-refund, paypal-payout, twilio-sms, resend-email, github-merge, s3-put, s3-delete, kubernetes-delete, x402-settle, x402-payment, card-payment, refund, email and delete-object."`
	// ForTools is set by [background.Create].
	ForTools bool `hidden:""`
}

// Help is called by kong.
func (*InitCmd) Help() string { return view.NATSContextHelp }

// Validate checks that connection flags are given only with --nats. It is called by kong.
func (c *InitCmd) Validate() error {
	if c.NATSContext != "" { // it has not been read yet
		return nil
	}
	if c.NATS == "" && c.NKey != "" {
		return clierr.Usage("--nkey requires --nats", "effectd init --help")
	}
	return c.Check(c.NATS)
}

// Run implements the command.
func (c *InitCmd) Run(e *cli.Env) error {
	o := embedded.InitOptions{Data: c.Data, NATSURL: c.NATS, NKeyFile: c.NKey, NATS: c.Settings(), Profile: c.Profile}
	existing, err := offline.FindExisting(e.Ctx, o)
	if err != nil {
		return err
	}
	isClone := dev.IsClone(c.Data)
	if isClone {
		if err := dev.HideState(c.Data); err != nil {
			return err
		}
	}
	var created embedded.InitResult
	if existing != nil {
		created = existing.InitResult
	} else if created, err = embedded.Init(e.Ctx, o); err != nil {
		return c.withSetupHint(err)
	}
	if c.ForTools && existing == nil {
		if err := background.AllowLargestRecords(created.Data); err != nil {
			return err
		}
	}
	var example string
	var isNewExample bool
	if c.Example != "" {
		example, isNewExample, err = c.Example.add(e.Bundled, created.Data)
		if err != nil {
			return err
		}
	}
	e.Show(struct {
		embedded.InitResult
		Existing     bool `json:"existing,omitzero"`
		ExampleAdded bool `json:"example_added,omitzero"`
	}{created, existing != nil, isNewExample}, func(p *cli.Page) {
		p.Field("ledger", created.LedgerID)
		p.Field("directory", created.Data)
		p.Field("operation", example)
		label := "keys"
		for _, key := range created.Keys {
			p.Row(label, key)
			label = ""
		}
		p.Line("")
		serve := "effectd serve --data " + hint.Quote(created.Data)
		if c.NATS != "" {
			serve += c.FormatFlags(c.NATS, created.NKeyFile)
		}
		if example != "" && !isNewExample {
			p.Line("The directory already has that operation, so the example was not added.")
		}
		if existing != nil && !isNewExample {
			p.Line("The ledger already exists, so nothing was changed. Start the node: " + serve)
			return
		}
		if isClone && !isNewExample {
			p.Line("The ledger uses the rules in that directory. It has no tasks and no record of earlier calls, so every key runs again.")
			p.Line("Start the node: " + serve)
			return
		}
		if example == "" {
			p.Line("Add operation files to " + created.Data + "/operations, then run: " + serve)
			return
		}
		if c.Example != noteExample {
			p.Line("Check the URLs and account details in the operation file. Then write the credentials to " + strings.Join(c.Example.secretPaths(e.Bundled, created.Data), " and ") + ", and make sure that only you can read them (chmod 600). For details, see docs/reference/contracts.md.")
		}
		if existing != nil {
			p.Line("The ledger already exists, so only the example was added. If its node is running, run: effectd policy apply --data " + hint.Quote(created.Data))
		}
		p.Line("Start the node: " + serve)
	})
	if c.ForTools {
		return nil
	}
	return c.noteNATSContexts(e)
}

// noteNATSContexts prints the contexts of the users whose keys are in the directory.
func (c *InitCmd) noteNATSContexts(e *cli.Env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	users, _ := h.Users() // an existing ledger's node reports a faulty list
	users = slices.DeleteFunc(users, func(u events.User) bool { return h.SeedFile(u) == "" || u.Expired(events.InstantOf(e.Now())) })
	if c.NATS == "" {
		view.NoteNodeContexts(e, h, users...)
		return nil
	}
	cfg, _ := h.LoadConfig() // the connection has already used these settings
	view.NoteNATSContexts(e, h, natscontext.Server{URL: c.NATS, Settings: c.Settings().Or(natsconn.Settings{CA: cfg.TLS.CA})}, users...)
	return nil
}

// calloutHint is shown for a timeout as well as for a rejected key, because a callout service need
// not answer.
const calloutHint = "if the server has auth_callout, set its allowed_accounts to your own accounts, without effectd's two, and restart the server"

// withSetupHint wraps err with instructions for setting up an external NATS server to host the
// ledger.
func (c *InitCmd) withSetupHint(err error) error {
	if c.NATS == "" {
		return err
	}
	key := ""
	if c.NKey != "" {
		key = " --nkey " + hint.Quote(c.NKey)
	}
	retry := "effectd init --data " + hint.Quote(c.Data) + c.FormatFlags(c.NATS, c.NKey)
	replicas := fmt.Sprintf("replicas: 1 in %s/effectd.yaml", c.Data)
	switch {
	case c.Creds != "" && (errors.Is(err, site.ErrServer) || errors.Is(err, eventlog.ErrUnavailable)):
		return clierr.Hint(err, `run the script printed by effectd nats-config --nsc, push both accounts to the server with nsc push, then retry:
      %s`, retry)
	case errors.Is(err, site.ErrServer), errors.Is(err, eventlog.ErrUnavailable):
		return clierr.Hint(err, `the keys were generated and will be reused; configure the server with them, then retry:
      effectd nats-config --data %s%s --store STREAMS-DIR > effectd.conf
      nats-server -c effectd.conf
      %s
    if a cluster is still starting, wait for it and retry
    if you run a single server, it can store only one copy of the log, so first set %s
    if the server already has a configuration or runs in operator mode, see --accounts-only and --nsc in effectd nats-config --help
    %s`, hint.Quote(c.Data), key, retry, replicas, calloutHint)
	case errors.Is(err, offline.ErrReplicas):
		return clierr.Hint(err, `use a cluster with at least one server per replica, or set %s if one copy of the log is enough; then retry:
      %s`, replicas, retry)
	case errors.Is(err, offline.ErrAccountLimits):
		return clierr.Hint(err, `%s; then retry:
      %s`, offline.AccountRemedy, retry)
	case errors.Is(err, site.ErrPayload):
		return clierr.Hint(err, `after making this change, reload the servers and retry:
      %s`, retry)
	case errors.Is(err, eventlog.ErrExists):
		return clierr.Hint(err, "another ledger is using this NATS account or has used it before, so nothing was changed; "+
			"use a dedicated account or server")
	}
	return err
}
