package main

import (
	"errors"
	"log/slog"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/client/mcp"
)

// mcpCmd serves the tools of one task to an agent.
type mcpCmd struct {
	target
	Task    string      `required:"" short:"t" placeholder:"ID" help:"The task whose budget pays."`
	RunID   string      `name:"run-id" placeholder:"ID" help:"The run that the effects belong to (default: mcp-USER-TASK, so that a server that is started again goes on with it). Two agents on one task need two."`
	Profile mcp.Profile `enum:"strict,ordinary" default:"strict" placeholder:"strict|ordinary" help:"Serve operations alone whose contracts can settle every doubt (strict), or all, each with what it does not promise (default: ${default})."`
	httpFlags
	Verbose bool `short:"v" help:"Log more."`
}

// Run implements the command.
func (c *mcpCmd) Run(e *env) error {
	if err := c.check(); err != nil {
		return err
	}
	who, err := c.identity(events.RoleProducer)
	if err != nil && !errors.Is(err, connect.ErrNotRunning) {
		return err
	}
	ledger, err := who.DialPersistently(func(err error) {
		e.note("effectd: waiting for the ledger (%v); if no node is running, start one with effectd serve", err)
	})
	if err != nil {
		return err
	}
	defer ledger.Close()
	level := slog.LevelWarn
	if c.Verbose {
		level = slog.LevelDebug
	}
	run := events.RunID(c.RunID)
	if run == "" {
		run = mcp.RunOf(who.Principal, events.TaskID(c.Task))
	}
	server, err := mcp.New(mcp.Config{Client: ledger, Task: events.TaskID(c.Task), Run: run, Profile: c.Profile, Version: embedded.Version,
		Logger: slog.New(slog.NewTextHandler(e.err, &slog.HandlerOptions{Level: level}))})
	if err != nil {
		return clierr.Usage(err.Error(), "effectd mcp --help")
	}
	if err := server.Check(e.ctx); err != nil && !errors.Is(err, client.ErrUnreachable) { // it may be opened yet
		refusal, _ := classify(err)
		e.refuse(err, refusal)
	}
	if c.HTTP != "" {
		return c.serve(e, server, who)
	}
	return server.Serve(e.ctx, mcp.Stdio(e.in, e.out))
}

// agentsReady prints the one line that says where agents are served.
func (e *env) agentsReady(url string) {
	if e.json {
		e.object(struct {
			Ready bool   `json:"ready"`
			URL   string `json:"url"`
		}{true, url})
		return
	}
	e.tell("effectd serves agents on %s", url)
}
