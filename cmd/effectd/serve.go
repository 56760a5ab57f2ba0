package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded"
)

// nodeFlags say what a node runs on.
type nodeFlags struct {
	data
	Config string `placeholder:"DIR" type:"path" help:"Directory of operations, policy, secrets and settings (default: the data directory)."`
	Anchor string `placeholder:"DIR" type:"path" help:"Directory of the anchor, best on another disk (default: in the data directory)."`
	NATS   string `name:"nats" placeholder:"URL" help:"Use this NATS server instead of the embedded one; needs --nkey."`
	NKey   string `name:"nkey" placeholder:"FILE" type:"existingfile" help:"File with the nkey seed of the ledger on that server."`
}

func (f *nodeFlags) options(e *env, log *slog.Logger, p *progress) (embedded.Options, error) {
	if (f.NATS == "") != (f.NKey == "") {
		return embedded.Options{}, clierr.Usage("--nats and --nkey go together", "effectd nats-config --help")
	}
	return embedded.Options{Data: f.Data, Config: f.Config, Anchor: f.Anchor, NATSURL: f.NATS, NKeyFile: f.NKey, Logger: log, Progress: p.step}, nil
}

// serveCmd runs the node until a signal, or until it ends by itself.
type serveCmd struct {
	nodeFlags
	Listen  string `default:"127.0.0.1:4222" env:"EFFECTD_LISTEN" placeholder:"HOST:PORT" help:"Where the embedded server listens; port 0 picks a free one (default: ${default})."`
	Console string `placeholder:"HOST:PORT|off" help:"Where the web console, /livez, /readyz and /metrics are served (default: 127.0.0.1:8222, or a free port if that is taken)."`
	Metrics string `placeholder:"HOST:PORT" help:"Serve them on this address, too. Other machines need the token in keys/metrics.token for /metrics."`
	Verbose bool   `short:"v" help:"Log more."`
}

// Run implements the command.
func (c *serveCmd) Run(e *env) error {
	level := slog.LevelInfo
	if c.Verbose {
		level = slog.LevelDebug
	}
	lines := newAsyncLog(e.err)
	defer lines.flush()
	log := slog.New(slog.NewTextHandler(lines, &slog.HandlerOptions{Level: level}))
	bars := newProgress(e.err)
	o, err := c.options(e, log, bars)
	if err != nil {
		return err
	}
	o.Listen = c.Listen
	if sent := e.traces(log); sent != nil {
		o.Traces = sent
		defer endTraces(sent, log)
	}
	switch o.Metrics = c.Metrics; c.Console {
	case "":
		o.Console, o.ConsoleAnyPort = "127.0.0.1:8222", true
	case "off":
	default:
		o.Console = c.Console
	}
	reloads, stop := e.reloadRequests(c.Data) // before the start, so that SIGHUP never kills the node
	defer stop()
	manager := &supervisor{log: log, notify: e.notify}
	watched, unwatched := context.WithCancel(context.WithoutCancel(e.ctx)) // also while it stops
	defer unwatched()
	go manager.watch(watched)

	for first := true; ; first = false {
		node, err := embedded.Start(e.ctx, o)
		bars.end()
		if err != nil && e.ctx.Err() != nil {
			log.Info("stopped while starting; nothing is half done")
			return nil
		}
		if err != nil && strings.Contains(err.Error(), "address already in use") { // the server has no other word for it
			return clierr.Hint(err, "another program listens there, maybe another node: with --listen 127.0.0.1:0 a free port is found, and commands with --data know it")
		}
		if err != nil {
			return err
		}
		if first {
			if c.NATS == "" && embedded.Exposed(node.Ready().NATSURL) {
				log.Warn("users of other machines connect without TLS: what they send can be read and changed on the way; set tls in effectd.yaml")
			}
			e.ready(node.Ready())
		}
		manager.serves(node)
		go e.freeMemory() // a start takes several times what serving does
		if err = e.attend(node, reloads, manager); !errors.Is(err, embedded.ErrConfirmed) {
			return err
		}
		log.Info("the place of the ledger is confirmed: the node starts anew")
		o.Listen = samePort(o.Listen, node.Ready().NATSURL)
	}
}

// attend serves until a signal, or until the node ends by itself.
func (e *env) attend(node *embedded.Node, reloads <-chan os.Signal, manager *supervisor) error {
	ctx, log := e.ctx, manager.log
	for {
		select {
		case <-reloads:
			if err := node.Reload(ctx); err != nil {
				log.Error("reload refused; what was loaded before stays", "err", err)
			} else {
				log.Info("reloaded")
			}
		case <-node.Done():
			if err := node.Stop(context.WithoutCancel(ctx)); err != nil {
				return fmt.Errorf("the node ended by itself: %w", err)
			}
			return nil
		case <-ctx.Done():
			manager.stops()
			log.Info("stopping; once more to stop at once")
			e.exitOnNextSignal()
			return node.Stop(context.WithoutCancel(ctx))
		}
	}
}

// samePort is where a node listened that was to pick a port.
func samePort(listen, served string) string {
	host, _, err := net.SplitHostPort(listen)
	if at, bad := url.Parse(served); err == nil && bad == nil && at.Port() != "" {
		return net.JoinHostPort(host, at.Port())
	}
	return listen
}

// ready prints the one line that says where the node serves.
func (e *env) ready(r embedded.Ready) {
	if e.json {
		e.object(r)
		return
	}
	e.tell("%s", readyWords(r))
}

// readyWords say it in one line.
func readyWords(r embedded.Ready) string {
	text := fmt.Sprintf("effectd serves ledger %s on %s", r.LedgerID, r.NATSURL)
	if r.Standby {
		text += ", standby: another node writes"
	}
	if r.ConsoleURL != "" {
		text += ", console on " + r.ConsoleURL
	}
	if r.MetricsURL != "" {
		text += ", health and metrics on " + strings.TrimSuffix(r.MetricsURL, "/metrics")
	}
	switch { // where it serves is found before a long reason
	case r.Trusted:
	case r.Newer:
		text += ". It only reads: " + plain(r.Reason) + "; " + clierr.StartNewer
	case strings.Contains(r.Reason, "confirm-place"):
		text += ". It only reads: " + plain(r.Reason)
	default:
		text += ". It only reads, since the log is not trusted: " + plain(r.Reason)
	}
	return text
}
