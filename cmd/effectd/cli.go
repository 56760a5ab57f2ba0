package main

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/events"
)

// cli is the command line: one field per command, in the order of its help.
type cli struct {
	JSON bool `name:"json" help:"Print wire objects, one a line, instead of tables."`

	Demo   demoCmd   `cmd:"" group:"start" help:"Show what effectd guarantees, with a real payment service, in seconds."`
	Init   initCmd   `cmd:"" group:"start" help:"Create a ledger in a data directory, or on a NATS server of your own."`
	Serve  serveCmd  `cmd:"" group:"start" help:"Run the ledger of a data directory."`
	Doctor doctorCmd `cmd:"" group:"start" help:"Check a data directory and its node, and say what to do."`

	Submit   submitCmd   `cmd:"" group:"effects" help:"Ask for an effect: bind it, admit it, have it sent once."`
	Prepare  prepareCmd  `cmd:"" group:"effects" help:"Bind an effect and hold it."`
	Admit    admitCmd    `cmd:"" group:"effects" help:"Admit a prepared effect."`
	Withdraw withdrawCmd `cmd:"" group:"effects" help:"End one's own effect before it is sent."`
	Get      getCmd      `cmd:"" group:"effects" help:"Show one effect."`
	List     listCmd     `cmd:"" group:"effects" help:"List effects, newest first."`
	History  historyCmd  `cmd:"" group:"effects" help:"Show what happened to an effect, and when."`
	Response responseCmd `cmd:"" group:"effects" help:"Show the service's response to an effect, if it was kept."`
	Receipt  receiptCmd  `cmd:"" group:"effects" help:"Prove that an effect was admitted, to anybody who has the ledger's public key."`
	Run      runCmd      `cmd:"" group:"effects" help:"Show, cancel and finish runs."`
	Denials  denialsCmd  `cmd:"" group:"effects" help:"List requests that were denied and left nothing in the log, newest first."`
	MCP      mcpCmd      `cmd:"" name:"mcp" group:"effects" help:"Serve the operations of one task to an agent, by the Model Context Protocol."`

	Console     consoleCmd     `cmd:"" group:"people" help:"Open the web console: what is unknown, what waits for approval, who allowed what."`
	Pending     pendingCmd     `cmd:"" group:"people" help:"List what waits for approval, newest first."`
	Approve     approveCmd     `cmd:"" group:"people" help:"Sign that an effect may be sent."`
	Deny        denyCmd        `cmd:"" group:"people" help:"Sign that an effect may not be sent; it ends."`
	Task        taskCmd        `cmd:"" group:"people" help:"Open, show and close tasks: the budgets that effects are paid from."`
	Revoke      revokeCmd      `cmd:"" group:"people" help:"End anybody's effect before it is sent."`
	Reconcile   reconcileCmd   `cmd:"" group:"people" help:"Ask the service about an unknown effect, or about all of them."`
	Settle      settleCmd      `cmd:"" group:"people" help:"State what became of an unknown effect, with evidence."`
	Acknowledge acknowledgeCmd `cmd:"" group:"people" help:"Accept the risk of an unknown effect; it stays unknown."`
	Ledger      ledgerCmd      `cmd:"" group:"people" help:"Show how the ledger stands."`

	Operation operationCmd `cmd:"" group:"owner" help:"List and retire operations."`
	Policy    policyCmd    `cmd:"" group:"owner" help:"Check, try, load and show the policy."`
	User      userCmd      `cmd:"" group:"owner" help:"Add, remove and list users."`
	Payload   payloadCmd   `cmd:"" group:"owner" help:"Shred protected payloads."`
	Chaos     chaosCmd     `cmd:"" group:"owner" help:"Try an operation out against faults at every boundary, and sign a report."`

	Watch   watchCmd   `cmd:"" group:"log" help:"Follow the log as it grows."`
	Verify  verifyCmd  `cmd:"" group:"log" help:"Check the whole log: chain, digests, decisions, budgets."`
	Replay  replayCmd  `cmd:"" group:"log" help:"Show the whole ledger at any point of its log, or what another policy would have decided."`
	Diff    diffCmd    `cmd:"" group:"log" help:"Show what changed between two points of the log."`
	Export  exportCmd  `cmd:"" group:"log" help:"Write the log to a file, exactly as it is stored, or all there is of one effect."`
	Witness witnessCmd `cmd:"" group:"log" help:"Remember the signed heads of the log, and refuse a fork or a rollback."`
	Keys    keysCmd    `cmd:"" group:"log" help:"Show and change the keys of the ledger itself."`

	Join       joinCmd       `cmd:"" group:"node" help:"Make the directory of a further node of a ledger on a NATS server of your own."`
	NATSConfig natsConfigCmd `cmd:"" name:"nats-config" group:"node" help:"Print the configuration for a NATS server of your own."`
	Move       moveCmd       `cmd:"" group:"node" help:"End a ledger in this directory, so that it can go on in another place."`
	Recover    recoverCmd    `cmd:"" group:"node" help:"Fill a damaged store again from a copy of the log, while no node runs."`
	Rebuild    rebuildCmd    `cmd:"" group:"node" help:"Make the projection again from the log, while no node runs."`
	Monitoring monitoringCmd `cmd:"" group:"node" help:"Write alert rules for Prometheus and a dashboard for Grafana."`
	Bench      benchCmd      `cmd:"" group:"node" help:"Measure effects per second on a scratch ledger."`
	Schema     schemaCmd     `cmd:"" group:"node" help:"Print the JSON Schemas of events, requests and replies, or all subjects as AsyncAPI."`
	Completion completionCmd `cmd:"" group:"node" help:"Print what has bash, zsh or fish complete commands and flags."`
	Man        manCmd        `cmd:"" group:"node" help:"Print the manual page, for man(1)."`
	Version    versionCmd    `cmd:"" group:"node" help:"Print the version, and what it was built from."`

	Complete completeCmd `cmd:"" hidden:""`
}

// where is the group of flags that many commands share.
const where = "where"

func groups() []kong.Group {
	return []kong.Group{
		{Key: "start", Title: "Start here:"},
		{Key: "effects", Title: "Effects:"},
		{Key: "people", Title: "Approving and operating:"},
		{Key: "owner", Title: "What may be asked, and by whom:"},
		{Key: "log", Title: "The log:"},
		{Key: "node", Title: "Nodes, repair and integration:"},
		{Key: where, Title: "Which ledger, and as whom:"},
	}
}

// newParser reads the command line into c. Its help shows the flags of a command
// before those that it shares with others.
func newParser(c *cli, options ...kong.Option) (*kong.Kong, error) {
	parser, err := kong.New(c, append(options,
		kong.Name("effectd"),
		kong.Description("Governs external effects: each is bound, admitted once, sent once, and proven or called unknown."),
		kong.ConfigureHelp(kong.HelpOptions{Compact: true, FlagsLast: true, WrapUpperBound: 120}),
		kong.ExplicitGroups(groups()),
		kong.Vars{"data": defaultData},
		kong.KindMapper(reflect.Int, decimals{}),
		kong.KindMapper(reflect.Int64, decimals{}),
		kong.TypeMapper(reflect.TypeFor[time.Duration](), lengths{}),
		kong.TypeMapper(reflect.TypeFor[events.Amounts](), amounts{}),
	)...)
	if err != nil {
		return nil, fmt.Errorf("command line: %w", err)
	}
	for _, command := range parser.Model.Leaves(false) {
		for _, flag := range command.Flags {
			if flag.Group != nil && flag.Group.Key != where {
				flag.Group = nil // it has that of the command
			}
		}
	}
	return parser, nil
}

// onlyCommand limits a parser to the top-level command with the given name, if there is one.
// Building the model of all commands takes longer than most commands take to run.
func onlyCommand(name string) []kong.Option {
	var others []string
	found := false
	for field := range reflect.TypeFor[cli]().Fields() {
		if _, isCommand := field.Tag.Lookup("cmd"); !isCommand {
			continue
		}
		if name == cmp.Or(field.Tag.Get("name"), strings.ToLower(field.Name)) {
			found = true
		} else {
			others = append(others, field.Name)
		}
	}
	if !found {
		return nil
	}
	return []kong.Option{kong.IgnoreFields(`^cli\.(` + strings.Join(others, "|") + `)$`)}
}
