package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/background"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/cmd/effectd/internal/dev"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// nodeFlags specify a node's directories and NATS server.
type nodeFlags struct {
	cli.DataDirFlag
	Config string `placeholder:"DIR" type:"path" help:"Directory that contains the operation files, policy, secrets and settings (default: the data directory)."`
	Anchor string `placeholder:"DIR" type:"path" help:"Directory for the anchor file, which is used to detect a truncated log. Put it on a separate disk if possible. The data directory remembers it (default: inside the data directory)."`
	NATS   string `name:"nats" placeholder:"URL" help:"Use this NATS server instead of the embedded one. Separate several URLs with commas."`
	NKey   string `name:"nkey" placeholder:"FILE" type:"existingfile" help:"File containing the nkey seed that the ledger uses to connect to the server specified by --nats (default: keys/ledger.nk, if the log is already on an external server)."`
	cli.NATSFlags
	cli.LedgerContextFlag
}

func (f *nodeFlags) options(e *cli.Env, log *slog.Logger, p *cli.Progress) (embedded.Options, error) {
	if h, err := home.Open(f.Data, f.Config); err == nil && h.Elsewhere() && f.NATS != "" && f.NKey+f.Creds == "" {
		f.NKey = h.ExistingLedgerKeyFile()
	}
	if err := f.CheckWithCredentials(f.NATS, f.NKey); err != nil {
		return embedded.Options{}, err
	}
	return embedded.Options{Data: f.Data, Config: f.Config, Anchor: f.Anchor, NATSURL: f.NATS, NKeyFile: f.NKey, NATS: f.Settings(), Logger: log, Progress: p.UpdateBar}, nil
}

// ServeCmd runs the node until the process receives a termination signal or the node fails.
type ServeCmd struct {
	nodeFlags
	Listen  string `default:"127.0.0.1:4222" env:"EFFECTD_LISTEN" placeholder:"HOST:PORT" help:"Address of the embedded NATS server. Port 0 picks a free port (default: ${default})."`
	Console string `placeholder:"HOST:PORT|off" help:"Address of the web console, the HTTP API, /livez, /readyz and /metrics (default: 127.0.0.1:8222 or the address that effectd guard has recorded, or a free port if that is in use)."`
	API     string `name:"api" placeholder:"HOST:PORT" help:"Additional address that serves only the HTTP API, webhooks, /livez and /readyz. A non-loopback address requires \"tls\" or \"api.url\" in effectd.yaml."`
	Metrics string `placeholder:"HOST:PORT" help:"Additional address for /livez, /readyz and /metrics. Reading /metrics requires the bearer token in keys/metrics.token."`
	Watch   bool   `help:"Apply the files in the configuration directory whenever \"revision\" in effectd.yaml is higher than the last revision that was applied."`
	Verbose bool   `short:"v" help:"Enable debug logging."`

	Maintenance bool `help:"Wait for a termination signal without starting a node, so that a container stays up for commands that need a stopped node."`

	Bootstrap bootstrapMode `help:"Prepare an empty data directory: join the ledger on the --nats server, or else restore it from the backup, or else wait. With --bootstrap=create, create a ledger if there is no trace of an earlier one."`

	LogFormat logFormat `enum:"text,json" default:"text" env:"EFFECTD_LOG_FORMAT" placeholder:"text|json" help:"Format of the log messages written to standard error (default: ${default})."`
}

// Run implements the command.
func (c *ServeCmd) Run(e *cli.Env) error {
	cli.UseHugePages()
	level := slog.LevelInfo
	if c.Verbose {
		level = slog.LevelDebug
	}
	lines := newAsyncLog(e.Err, c.LogFormat)
	defer lines.flush()
	log := c.LogFormat.newLogger(lines, level)
	if c.Maintenance {
		log.Warn("in maintenance: no node is running, and nothing is sent")
		<-e.Ctx.Done()
		return nil
	}
	if c.LogFormat != logFormatJSON {
		return c.serve(e, log, cli.NewProgress(e.Err))
	}
	if err := c.serve(e, log, cli.NewProgress(io.Discard)); err != nil {
		return reportErrorToLog(e, log, err)
	}
	return nil
}

func (c *ServeCmd) serve(e *cli.Env, log *slog.Logger, bars *cli.Progress) error {
	o, err := c.options(e, log, bars)
	if err != nil {
		return err
	}
	return c.runNode(e, o, bars, func(r embedded.Ready) { printReady(e, r) })
}

// runNode completes the options, and runs the node. It calls onReady after the first start.
func (c *ServeCmd) runNode(e *cli.Env, o embedded.Options, bars *cli.Progress, onReady func(embedded.Ready)) (err error) {
	log := o.Logger
	if o.RootKeys, err = home.ReadRootKeys(e.Getenv); err != nil {
		return err
	}
	if o.Backup, err = e.BackupFromEnvironment(); err != nil {
		return err
	}
	if h, err := home.Open(c.Data, c.Config); err == nil { // the node reports any error
		for _, w := range datadir.SettingsWarnings(h) {
			log.Warn("possible mistake in the settings", "warning", w)
		}
	}
	o.Listen, o.API, o.Watch = c.Listen, c.API, c.Watch
	o.Marks = cmp.Or(o.Marks, e.Getenv(site.MarksEnv))
	if provider := newTracerProvider(e, log); provider != nil {
		o.Traces = provider
		defer flushTraces(provider, log)
	}
	o.Metrics = c.Metrics
	if c.LogFormat == logFormatJSON {
		o.Private.LogFormat = string(c.LogFormat)
	}
	switch c.Console {
	case "":
		o.Console, o.ConsoleAnyPort = cmp.Or(background.ConsoleAddress(c.Data), "127.0.0.1:8222"), true
	case "off":
	default:
		o.Console = c.Console
	}
	// Register the handler before the node starts, so that SIGHUP never kills the process.
	reloads, stop := e.ReloadRequests(c.Data)
	defer stop()
	manager := &supervisor{log: log, notify: e.Notify}
	// Keep the watchdog running during shutdown.
	watchdogCtx, stopWatchdog := context.WithCancel(context.WithoutCancel(e.Ctx))
	defer stopWatchdog()
	go manager.runWatchdog(watchdogCtx)

	for first := true; ; first = false {
		var node *embedded.Node
		if err = c.Bootstrap.prepare(e, o); err == nil {
			node, err = embedded.Start(e.Ctx, o)
		}
		c.Bootstrap = bootstrapMode{} // a restart must not replace a directory that has disappeared
		// A command, such as doctor, may have taken the directory in the middle of a restart.
		if !first && errors.Is(err, home.ErrLocked) && !cli.IsNodeRunning(c.Data) && wait.For(e.Ctx, 100*time.Millisecond) {
			continue
		}
		// Match the text, because the NATS server has no typed error for a port that is in use.
		isPortTaken := err != nil && strings.Contains(err.Error(), "address already in use")
		if isPortTaken && o.Listen != c.Listen { // any port will do, and another program took this one during the restart
			o.Listen = c.Listen
			continue
		}
		bars.Close()
		if err != nil && e.Ctx.Err() != nil {
			log.Info("stopped cleanly during startup")
			return nil
		}
		if errors.Is(err, home.ErrNotLedger) && dev.IsClone(c.Data) {
			return clierr.Hint(err, "the directory has only rules, and a new ledger runs every key again; if the ledger exists elsewhere, "+
				"pass its directory to --data, and this one to --config; see docs/start/once-production.md")
		}
		if errors.Is(err, syscall.EADDRINUSE) && errors.Is(err, embedded.ErrAPIListen) {
			return clierr.Hint(err, "another program or listener is already using that address; pass --api 127.0.0.1:0 to "+
				"pick a free port")
		}
		if errors.Is(err, syscall.EADDRINUSE) && o.Console != "" && strings.Contains(err.Error(), o.Console) {
			return clierr.Hint(err, "another program is already using that address; pass --console 127.0.0.1:0 to pick a free port")
		}
		if isPortTaken {
			return clierr.Hint(err, "another program, possibly another node, is already using that address; pass --listen 127.0.0.1:0 to pick a free port (other commands find the port automatically through the data directory)")
		}
		if err != nil {
			return err
		}
		if first {
			if h, err := home.Open(c.Data, c.Config); err == nil {
				_ = h.RecordRetention() // a full disk must not stop the node, and the next start tries again
			}
			onReady(node.Ready())
		} else if node.Ready().Trusted {
			log.Info("the node has restarted and trusts its log, so writes can resume")
		}
		manager.notifyReady(node)
		o.KeepRules = node.Ready().Trusted // It has loaded its files, so a restart must not load drafts.
		// Return unused memory to the OS, because startup needs several times more memory than
		// normal operation.
		go e.FreeMemory()
		if err = superviseNode(e, c.Data, node, reloads, manager); !errors.Is(err, embedded.ErrConfirmed) {
			return err
		}
		log.Info("restarting the node, to check again whether it may write")
		o.Listen = withBoundPort(o.Listen, node.Ready().NATSURL)
	}
}

// superviseNode handles reload requests until the command is canceled or the node stops.
func superviseNode(e *cli.Env, dir string, node *embedded.Node, reloads <-chan os.Signal, manager *supervisor) error {
	ctx, log := e.Ctx, manager.log
	for {
		select {
		case first := <-reloads:
			handleSignals(ctx, node, log, first, reloads)
		case <-node.Done():
			if err := node.Stop(context.WithoutCancel(ctx)); err != nil {
				return fmt.Errorf("the node stopped unexpectedly: %w", err)
			}
			return nil
		case <-ctx.Done():
			manager.notifyStopping()
			defer background.ClearStopping(dir)
			if err := background.MarkStopping(context.WithoutCancel(ctx), dir); err != nil {
				log.Warn("cannot record the stop, so effectd stop would now make the node exit immediately", "error", err)
			}
			log.Info("shutting down; send the signal again to exit immediately")
			e.ExitOnNextSignal()
			return stopNode(context.WithoutCancel(ctx), node, log, reloads)
		}
	}
}

// stopNode stops the node. It keeps handling reload requests, because they revoke users and tokens.
func stopNode(ctx context.Context, node *embedded.Node, log *slog.Logger, reloads <-chan os.Signal) error {
	stopped := make(chan error, 1)
	go func() { stopped <- node.Stop(ctx) }()
	for {
		select {
		case first := <-reloads:
			handleSignals(ctx, node, log, first, reloads)
		case err := <-stopped:
			return err
		}
	}
}

// withBoundPort replaces the port in the listen address with the port that the node actually bound,
// so that a restarted node listens on the same port.
func withBoundPort(listen, served string) string {
	host, _, err := net.SplitHostPort(listen)
	if at, bad := url.Parse(served); err == nil && bad == nil && at.Port() != "" {
		return net.JoinHostPort(host, at.Port())
	}
	return listen
}

// printReady prints the addresses on which the node is listening.
func printReady(e *cli.Env, r embedded.Ready) {
	e.Show(r, func(*cli.Page) { e.Printf("%s", formatReadyLine(r)) })
}

// formatReadyLine formats the node's addresses and status as one line.
func formatReadyLine(r embedded.Ready) string {
	// Scripts wait for a line that starts with these words, so they must not change.
	text := fmt.Sprintf("effectd serves ledger %s on %s", r.LedgerID, r.NATSURL)
	if r.Standby {
		text += ", standby: another node is the leader"
	}
	if r.ConsoleURL != "" {
		text += ", console on " + r.ConsoleURL
	}
	if r.APIURL != "" {
		text += ", HTTP API on " + r.APIURL
	}
	if r.MetricsURL != "" {
		text += ", health and metrics on " + strings.TrimSuffix(r.MetricsURL, "/metrics")
	}
	switch { // the reason can be long, so it comes after the addresses
	case r.Trusted:
	case r.Newer:
		text += ". The ledger is read-only: " + cli.Sanitize(r.Reason) + "; " + clierr.StartNewer
	case r.Cause == wire.CauseCopy, r.Cause == wire.CauseGap, r.Cause == wire.CauseOlder:
		text += ". The ledger is read-only: " + cli.Sanitize(r.Reason)
	default:
		text += ". The ledger is read-only because its log is not trusted: " + cli.Sanitize(r.Reason)
	}
	return text
}
