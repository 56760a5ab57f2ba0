package agent

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/guard"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/local"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/upstream"
	"github.com/effectd/effectd/cmd/effectd/internal/workstation"
)

const (
	guardHelp  = "effectd guard --help"
	guardForms = "effectd guard --all, effectd guard FILE, effectd guard --name NAME -- COMMAND…, or effectd guard --name NAME --url URL"
)

// GuardCmd stands between an MCP client and one of its servers.
type GuardCmd struct {
	Target     []string       `arg:"" optional:"" name:"file-or-command" help:"An MCP client's configuration, such as .mcp.json. With --name, the server's command line, after --."`
	Name       string         `placeholder:"NAME" help:"Name of the server. All sessions with this name share their steps."`
	TrustHints bool           `help:"Treat every tool that its server describes as read-only as a read."`
	ReadOnly   nameList       `placeholder:"TOOL,..." help:"Tools that change nothing. Their calls pass, and are not logged. A name may contain *."`
	Allow      nameList       `placeholder:"TOOL,..." help:"Writes that need no approval. They are still logged, and performed at most once."`
	Ask        nameList       `placeholder:"TOOL,..." help:"Tools that need approval even if --allow matches them. While no guarded server has a tool of this name, every write needs approval."`
	ErrorsFail nameList       `placeholder:"TOOL,..." help:"Tools whose errors prove that the call failed."`
	Hold       *time.Duration `placeholder:"50s" help:"How long a write's call stays open for the approval and the result. The default is 50s, but returns the link at once if the approval page cannot be shown."`
	Data       string         `group:"where" env:"EFFECTD_DATA" placeholder:"DIR" help:"Data directory (default: effectd in $$XDG_STATE_HOME or ~/.local/state)."`
	guardRemoteFlags
	guardFileFlags
}

// Run implements the command.
func (c *GuardCmd) Run(e *cli.Env) error {
	if c.Hold != nil && *c.Hold < 0 {
		return clierr.Usage("--hold must not be negative", guardHelp)
	}
	isRemote := c.URL != "" || c.URLEnv != ""
	if !isRemote && hasAnyValue(c.guardRemoteFlags) {
		return clierr.Usage("the flags for headers and OAuth need --url", guardHelp)
	}
	if !isRemote && c.Name == "" {
		if c.All || len(c.Target) == 1 {
			return c.editFiles(e)
		}
	}
	switch err := guard.CheckName(c.Name); {
	case c.All:
		return clierr.Usage("--all cannot be used together with --name or --url", guardForms)
	case hasAnyValue(c.guardFileFlags):
		return clierr.Usage("--only, --forget, --no-trust-hints, --write and --undo need --all or one file, and no --name or --url", guardForms)
	case c.Name == "":
		return clierr.Usage("--name is missing", guardForms)
	case err != nil:
		return clierr.Usage("--name "+err.Error(), guardHelp)
	case isRemote && len(c.Target) > 0:
		return clierr.Usage("--url cannot be used together with a command", guardForms)
	case isRemote:
		return c.relayRemote(e)
	case len(c.Target) == 0:
		return clierr.Usage("the server's command is missing", guardForms)
	}
	// Some clients expand "~" in an entry's command, but not in its arguments.
	if rest, ok := strings.CutPrefix(c.Target[0], "~/"); ok && e.Getenv("HOME") != "" {
		c.Target[0] = filepath.Join(e.Getenv("HOME"), rest)
	}
	server, err := upstream.Start(c.Target, workstation.Environ(), e.Err)
	if err != nil {
		return clierr.Hint(err, "check the command after --, and the PATH that the MCP client gives it")
	}
	return c.relay(e, server, "")
}

func hasAnyValue(flags any) bool { return !reflect.ValueOf(flags).IsZero() }

func (c *GuardCmd) choices() guard.Choices {
	var ask []string
	for _, tool := range c.Ask {
		ask = append(ask, strings.TrimSpace(tool)) // "a, b" must not leave b allowed
	}
	return guard.Choices{TrustHints: c.TrustHints, ReadOnly: c.ReadOnly, Allow: c.Allow, Ask: ask, ErrorsFail: c.ErrorsFail}
}

// relay guards the server until the session ends. For a remote server, origin is its scheme and host.
func (c *GuardCmd) relay(e *cli.Env, server upstream.Server, origin string) error {
	// The guard withdraws its writes even if the terminal closes, or the client stops reading.
	ctx, stop := signal.NotifyContext(e.Ctx, syscall.SIGHUP)
	defer stop()
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	defer signal.Stop(brokenPipe)
	e.SetGCPercent(50) // a guard is idle most of the time, and a user has many

	data, dataErr := e.StateDir(c.Data)
	directory, err := filepath.Abs(e.ResolvePath("."))
	if err := errors.Join(dataErr, err); err != nil {
		return errors.Join(err, server.Close())
	}
	ledger := &local.Ledger{Node: guardNode(e, data), Name: c.Name}
	var opening sync.WaitGroup
	opening.Go(func() {
		if err := ledger.Open(ctx); err != nil && ctx.Err() == nil {
			e.Note("effectd guard: writes are refused while %v", err)
		}
	})
	defer ledger.Close()
	defer opening.Wait()
	var countUnread func() int
	if e.In == os.Stdin {
		countUnread = func() int { return guard.CountUnread(syscall.Stdout) }
	}
	err = guard.Run(ctx, guard.Config{Name: c.Name, Directory: directory, URL: origin, Hold: c.Hold, OnIdle: e.FreeMemory, Warn: e.Note,
		Choices: c.choices(), CountUnread: countUnread,
		Server: server, Ledger: ledger, Tools: ledger, Approver: local.Approver{Node: ledger.Node}}, e.In, e.Out)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		e.Note("effectd guard: the server %s ended: %v", c.Name, exit)
		return cli.ExitStatus(max(exit.ExitCode(), 1))
	}
	return err
}
