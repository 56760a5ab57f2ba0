package agent

import (
	"errors"
	"log/slog"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/mcpserver"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
)

// MCPCmd runs an MCP server that exposes one task's operations to an agent as tools.
type MCPCmd struct {
	cli.Target
	Task    string            `required:"" short:"t" placeholder:"ID" help:"Task to charge the agent's effects to."`
	RunID   string            `name:"run-id" placeholder:"ID" help:"Run that the effects belong to. If several agents share a task, give each agent its own run. The default is mcp-USER-TASK, which shares its steps with the default runs of the user's other tasks."`
	Profile mcpserver.Profile `enum:"strict,ordinary" default:"strict" placeholder:"strict|ordinary" help:"Which operations to expose. \"strict\" exposes an operation only if it is read_only, or has all of these: a finite cost, outcome rules, an idempotency key that the service enforces, and a reconcile query. \"ordinary\" exposes every operation (default: ${default})."`
	Start   bool              `help:"Start the data directory's node in the background whenever the agent needs it and none is running. With --api-token-file, connect to that node's HTTP API."`
	httpFlags
	Verbose bool `short:"v" help:"Enable debug logging."`
}

// Run implements the command.
func (c *MCPCmd) Run(e *cli.Env) error {
	if err := c.check(); err != nil {
		return err
	}
	if c.RunID == "" && e.HasFlag("run-id") {
		return clierr.Usage("--run-id is empty, and the default run does not have the steps of a named run", "give the run that this agent has used, or omit the flag")
	}
	who, restart, err := c.findLedger(e)
	if err != nil && !errors.Is(err, connect.ErrNotRunning) {
		return err
	}
	ledger, err := who.DialPersistently(func(err error) {
		text := err.Error()
		if who.URL != "" { // otherwise the error is about the data directory, and has its own advice
			text += "; if no node is running, start one with effectd serve"
		}
		e.Note("effectd: waiting for the ledger: %s", text)
	})
	if err != nil {
		return err
	}
	defer ledger.Close()
	level := slog.LevelWarn
	if c.Verbose {
		level = slog.LevelDebug
	}
	run, prefix := events.RunID(c.RunID), ""
	if run == "" {
		run, prefix = mcpserver.RunOf(who.Principal, events.TaskID(c.Task)), mcpserver.RunPrefixOf(who.Principal)
	}
	server, err := mcpserver.New(mcpserver.Config{Client: ledger, Task: events.TaskID(c.Task), Run: run, RunPrefix: prefix, Profile: c.Profile,
		BeforeRequest: restart, Version: site.Version, Logger: slog.New(slog.NewTextHandler(e.Err, &slog.HandlerOptions{Level: level}))})
	if err != nil {
		return clierr.Usage(err.Error(), "effectd mcp --help")
	}
	// A failed check is not fatal, because the task may be opened later.
	if err := server.Check(e.Ctx); err != nil && !errors.Is(err, client.ErrUnreachable) {
		refusal, _ := cli.ClassifyError(err)
		e.PrintErrorWithHint(err, refusal)
	}
	if c.HTTP != "" {
		return c.serve(e, server, who)
	}
	return server.Serve(e.Ctx, mcpserver.Stdio(e.In, e.Out))
}

// printMCPReady prints the address of the MCP server.
func printMCPReady(e *cli.Env, url string) {
	e.Show(struct {
		Ready bool   `json:"ready"`
		URL   string `json:"url"`
	}{true, url}, func(*cli.Page) { e.Printf("effectd serves agents on %s", url) })
}
