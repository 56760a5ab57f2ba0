package root

import (
	"cmp"
	"embed"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/agent"
	"github.com/effectd/effectd/cmd/effectd/internal/auditor"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/effects"
	"github.com/effectd/effectd/cmd/effectd/internal/lab"
	"github.com/effectd/effectd/cmd/effectd/internal/node"
	"github.com/effectd/effectd/cmd/effectd/internal/owner"
	"github.com/effectd/effectd/cmd/effectd/internal/tasks"
)

// Commands defines the command line. It has one field per command, in the order of the help output.
// The tag `users` tells the command reference who may run a command, besides its role in
// [cli.RoleByCommand].
type Commands struct {
	JSON bool `name:"json" help:"Print JSON objects, one per line, instead of tables."`

	Demo   lab.DemoCmd    `cmd:"" group:"start" users:"anyone" help:"Run a short demo of effectd's guarantees against a local payment service."`
	Init   node.InitCmd   `cmd:"" group:"start" users:"owner" help:"Create a ledger in a data directory, or on an external NATS server."`
	Serve  node.ServeCmd  `cmd:"" group:"start" users:"owner" help:"Run a node for the ledger in a data directory."`
	Stop   agent.StopCmd  `cmd:"" group:"start" users:"owner" help:"Stop a data directory's node, and wait until it has exited."`
	Doctor node.DoctorCmd `cmd:"" group:"start" users:"owner" help:"Check a data directory and its node, and suggest fixes."`

	Submit   effects.SubmitCmd   `cmd:"" group:"effects" help:"Request an effect: prepare it, admit it, and send it at most once."`
	Prepare  effects.PrepareCmd  `cmd:"" group:"effects" help:"Prepare an effect without admitting or sending it."`
	Admit    effects.AdmitCmd    `cmd:"" group:"effects" help:"Admit a prepared effect, so that it is sent."`
	Withdraw effects.WithdrawCmd `cmd:"" group:"effects" help:"Cancel one of your own effects before it is sent, or give up a step that expired or could be retried."`
	Get      effects.GetCmd      `cmd:"" group:"effects" users:"reader" help:"Show one effect."`
	List     effects.ListCmd     `cmd:"" group:"effects" users:"reader" help:"List effects, newest first."`
	Response effects.ResponseCmd `cmd:"" group:"effects" users:"an operator who is a reader; with return_response, its producer" help:"Show the service's response to an effect, if it was stored."`
	Receipt  effects.ReceiptCmd  `cmd:"" group:"effects" users:"reader" help:"Get proof that an effect was admitted. Anyone with the ledger's public key can verify it."`
	Run      effects.RunCmd      `cmd:"" group:"effects" help:"Show, cancel and finish runs."`
	Denials  effects.DenialsCmd  `cmd:"" group:"effects" users:"operator, auditor" help:"List requests that were denied without being recorded in the log, newest first."`

	Watch   auditor.WatchCmd   `cmd:"" group:"log" help:"Print events as they are appended to the log."`
	History effects.HistoryCmd `cmd:"" group:"log" users:"reader; for the ledger's events: auditor" help:"Show the timeline of an effect or a run, or the ledger's events that match a filter."`
	Replay  auditor.ReplayCmd  `cmd:"" group:"log" users:"for a stopped node: owner" help:"Show the ledger's state at any point in the log, or test another policy against the log."`
	Diff    auditor.DiffCmd    `cmd:"" group:"log" users:"for a stopped node: owner" help:"Show what changed between two points in the log."`
	Verify  auditor.VerifyCmd  `cmd:"" group:"log" users:"for a stopped node: owner; for a file: anyone" help:"Verify the whole log: hash chain, digests, decisions and budgets."`
	Export  auditor.ExportCmd  `cmd:"" group:"log" users:"for a stopped node: owner; for a file: anyone" help:"Export the log exactly as stored, or export one effect's events and proofs as a passport."`
	Witness auditor.WitnessCmd `cmd:"" group:"log" help:"Track the log's signed heads to detect a fork or a rollback."`
	Keys    owner.KeysCmd      `cmd:"" group:"log" help:"Show and rotate the ledger's own keys."`

	Attention   effects.AttentionCmd   `cmd:"" group:"people" users:"operator, auditor" help:"Show the work that is not done, not proceeding normally and not decided. Exits with 1 if there is any."`
	Retry       effects.RetryCmd       `cmd:"" group:"people" help:"Send work that provably did not happen, without its producer."`
	Dismiss     effects.DismissCmd     `cmd:"" group:"people" help:"Silence work that needs attention, by effect ID, step or --cause. For work that was done by hand, use revoke."`
	Pending     effects.PendingCmd     `cmd:"" group:"people" help:"List effects that are waiting for approval, newest first."`
	Approve     effects.ApproveCmd     `cmd:"" group:"people" help:"Approve a pending effect with your signature."`
	Deny        effects.DenyCmd        `cmd:"" group:"people" help:"Deny a pending effect permanently, with your signature. If only the amount is wrong, ask the producer to correct it instead."`
	Task        tasks.Cmd              `cmd:"" group:"people" help:"Open, show and close tasks, which hold the budgets for effects."`
	Report      tasks.ReportCmd        `cmd:"" group:"people" users:"operator, auditor" help:"Show the total amounts spent and reserved, by day, month, task, operation or principal."`
	Pause       effects.PauseCmd       `cmd:"" group:"people" help:"Pause new requests and sends for the whole tenant, or for one operation, task or producer."`
	Resume      effects.ResumeCmd      `cmd:"" group:"people" help:"Lift a pause, so that waiting effects are sent. Pass the same flags that you used to pause. With --operation or --task, also end a hold (hold_after). With --operation, also end the delay between attempts of a once call."`
	Revoke      effects.RevokeCmd      `cmd:"" group:"people" help:"Close any user's step permanently, cancel its effect if that is not sent yet, and reserve its business key."`
	Reconcile   effects.ReconcileCmd   `cmd:"" group:"people" help:"Query the service for the outcome of one unknown effect, or of all of them."`
	Match       effects.MatchCmd       `cmd:"" group:"people" users:"without --settle: auditor" help:"Compare an operation's effects with the service's statement, and settle the unknown ones that it proves."`
	Settle      effects.SettleCmd      `cmd:"" group:"people" help:"Record the outcome of an unknown effect or of a job, with evidence."`
	Correct     effects.CorrectCmd     `cmd:"" group:"people" help:"Correct the cost of a settled effect, or record a return, with your signature. To correct a request, use submit --replace."`
	Acknowledge effects.AcknowledgeCmd `cmd:"" group:"people" help:"Accept the risk of an unknown effect, or close the alarms of a settled one. Its outcome does not change."`
	Ledger      node.LedgerCmd         `cmd:"" group:"people" help:"Inspect and maintain the ledger."`

	Once    effects.OnceCmd `cmd:"" group:"tools" help:"Run a program at most once for a key."`
	Dev     node.DevCmd     `cmd:"" group:"tools" users:"owner" help:"Run a node for development, which creates this project's ledger and its operation files."`
	Guard   agent.GuardCmd  `cmd:"" group:"tools" users:"owner" help:"Stand between an agent and its MCP servers, so that writes are logged and each step runs at most once."`
	MCP     agent.MCPCmd    `cmd:"" name:"mcp" group:"tools" help:"Run a Model Context Protocol server that exposes a task's operations to an agent."`
	Unwrap  agent.UnwrapCmd `cmd:"" group:"tools" users:"owner" help:"Restore the MCP servers in a client's configuration that an earlier version has wrapped."`
	Console node.ConsoleCmd `cmd:"" group:"tools" users:"any user" help:"Open the web console to review unknown effects, pending approvals and past decisions."`

	Operation owner.OperationCmd `cmd:"" group:"owner" help:"List, check, test and retire operations."`
	Policy    owner.PolicyCmd    `cmd:"" group:"owner" help:"Show, check, test and apply the policy."`
	User      owner.UserCmd      `cmd:"" group:"owner" help:"Manage users and their keys, passkeys and tokens."`
	Payload   effects.PayloadCmd `cmd:"" group:"owner" help:"Shred protected payloads."`
	Chaos     lab.ChaosCmd       `cmd:"" group:"owner" users:"anyone" help:"Test an operation by injecting faults at every stage of an effect, and produce a signed report."`

	Join       node.JoinCmd        `cmd:"" group:"node" users:"owner" help:"Create a data directory for a new node, so that it can join a ledger on an external NATS server."`
	NATSConfig owner.NATSConfigCmd `cmd:"" name:"nats-config" group:"node" users:"owner" help:"Print the configuration for an external NATS server."`
	Move       node.MoveCmd        `cmd:"" group:"node" users:"owner" help:"Move a ledger to another directory or machine, and disable the original directory."`
	Recover    node.RecoverCmd     `cmd:"" group:"node" users:"owner" help:"Restore a damaged store from a copy of the log, or a whole ledger from a backup. Works beside a node that is not writing."`
	Rebuild    node.RebuildCmd     `cmd:"" group:"node" users:"owner" help:"Rebuild the projection from the log. The node must be stopped."`
	Archive    node.ArchiveCmd     `cmd:"" group:"node" help:"Move old entries from the log's stream to compressed, signed segments."`
	Monitoring node.MonitoringCmd  `cmd:"" group:"node" users:"anyone" help:"Write Prometheus alert rules and a Grafana dashboard."`
	Bench      lab.BenchCmd        `cmd:"" group:"node" users:"anyone" help:"Measure effects per second on a temporary ledger."`
	Schema     schemaCmd           `cmd:"" group:"node" users:"anyone" help:"Print the JSON Schemas of events, requests and replies, or the OpenAPI or AsyncAPI document."`
	Completion completionCmd       `cmd:"" group:"node" users:"anyone" help:"Print a completion script for bash, zsh or fish."`
	Man        manCmd              `cmd:"" group:"node" users:"anyone" help:"Print the manual page in man(7) format."`
	Version    versionCmd          `cmd:"" group:"node" users:"anyone" help:"Print the version and build information."`

	Complete completeCmd    `cmd:"" hidden:""`
	Launch   node.LaunchCmd `cmd:"" hidden:""`
}

// commandGroups lists the groups of `effectd --help --all` and of the manual page, in the order of the
// README.
var commandGroups = []kong.Group{
	{Key: "start", Title: "Start here:"},
	{Key: "effects", Title: "Effects:"},
	{Key: "log", Title: "Log and audit:"},
	{Key: "people", Title: "Approvals and administration:"},
	{Key: "tools", Title: "Functions, agents and the console:"},
	{Key: "owner", Title: "Operations, policy and users:"},
	{Key: "node", Title: "Nodes, repair and integration:"},
}

// flagGroups lists the groups of a command's flags. Its help shows them in this order, after the flags
// that have no group.
var flagGroups = []kong.Group{
	{Key: "context", Title: "Context flags:"},
	{Key: "attempts", Title: "Flags for retries and corrections:"},
	{Key: "rows", Title: "Flags for files:"},
	{Key: cli.ConnectionGroup, Title: "Connection flags:"},
}

// flagGroupIndex returns the position of a flag's group in [flagGroups], or -1.
func flagGroupIndex(flag *kong.Flag) int {
	return slices.IndexFunc(flagGroups, func(g kong.Group) bool { return flag.Group != nil && flag.Group.Key == g.Key })
}

// NewParser returns a parser that stores the parsed arguments in c. In help output,
// command-specific flags are listed before shared flags.
func NewParser(c any, options ...kong.Option) (*kong.Kong, error) {
	parser, err := kong.New(c, append([]kong.Option{
		kong.Name("effectd"),
		kong.Description("A gateway for actions that cannot be undone. effectd authorizes each effect, sends it at most " +
			"once, and records its outcome. An outcome that cannot be proven is recorded as unknown."),
		kong.ConfigureHelp(kong.HelpOptions{Compact: true, FlagsLast: true, WrapUpperBound: 120}),
		kong.ExplicitGroups(slices.Concat(commandGroups, flagGroups)),
		kong.Vars{"data": cli.DefaultDataDir},
		kong.NamedMapper("location", cli.LocationMapper{}),
		kong.NamedMapper("existinglocation", cli.LocationMapper{MustExist: true}),
		kong.KindMapper(reflect.Int, cli.IntMapper{}),
		kong.KindMapper(reflect.Int64, cli.IntMapper{}),
		kong.TypeMapper(reflect.TypeFor[time.Duration](), cli.DurationMapper{}),
		node.ExampleOption(embed.FS{}), // enough for help; to parse the flag, pass the option with the bundled files
		kong.Help(printHelp),
	}, options...)...)
	if err != nil {
		return nil, fmt.Errorf("cannot build the command-line parser: %w", err)
	}
	for _, command := range parser.Model.Leaves(false) {
		for _, flag := range command.Flags {
			if flagGroupIndex(flag) < 0 {
				flag.Group = nil // drop the group that the flag inherited from its command
			}
		}
	}
	return parser, nil
}

// RestrictToCommand returns a pointer to a struct like [Commands] that has only the named top-level
// command, or all commands if none has that name. This speeds up startup, because even reading the
// tags of every command takes kong longer than running most commands.
func RestrictToCommand(name string) any {
	var flags []reflect.StructField // these precede the commands
	for field := range reflect.TypeFor[Commands]().Fields() {
		if _, isCommand := field.Tag.Lookup("cmd"); !isCommand {
			flags = append(flags, field)
		} else if name == cmp.Or(field.Tag.Get("name"), strings.ToLower(field.Name)) {
			return reflect.New(reflect.StructOf(append(flags, field))).Interface()
		}
	}
	return &Commands{}
}

// ParseCommand returns the command at the start of text and the length of its name. It returns nil
// if text does not start with a command.
func ParseCommand(text string) (*kong.Node, int) {
	words := strings.Split(text, " ")
	parser, err := NewParser(RestrictToCommand(words[1]))
	if err != nil {
		return nil, 0
	}
	node := parser.Model.Node
	length := len(words[0])
	for _, word := range words[1:] {
		i := slices.IndexFunc(node.Children, func(n *kong.Node) bool { return n.Name == word })
		if i < 0 {
			break
		}
		node, length = node.Children[i], length+1+len(word)
	}
	if node.DefaultCmd != nil {
		node = node.DefaultCmd
	}
	if !node.Leaf() {
		return nil, 0
	}
	return node, length
}
