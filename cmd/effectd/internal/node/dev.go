package node

import (
	"cmp"
	"errors"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/dev"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
)

const anyLoopbackPort = "127.0.0.1:0"

// DevCmd runs a node in development mode.
type DevCmd struct {
	cli.DataDirFlag
	Temporary bool   `help:"Use a new ledger and free ports, print its token, and remove it when the node stops. For tests."`
	Listen    string `placeholder:"HOST:PORT" help:"Loopback address of the embedded NATS server (default: a free port)."`
	Console   string `placeholder:"HOST:PORT" help:"Loopback address of the web console and the HTTP API (default: 127.0.0.1:8222, or a free port if that is in use)."`
}

// Validate is called by kong.
func (c *DevCmd) Validate() error {
	for _, address := range []string{c.Listen, c.Console} {
		if address != "" && site.Exposed("http://"+address) {
			return clierr.Usage(address+" is not a loopback address; to serve other machines, use effectd serve", "effectd dev --help")
		}
	}
	return nil
}

// Run implements the command.
func (c *DevCmd) Run(e *cli.Env) error {
	if err := c.chooseDirectory(e); err != nil {
		return err
	}
	isClone := dev.IsClone(c.Data)
	isNew, err := dev.Prepare(e.Ctx, c.Data)
	if err == nil {
		if isNew && !c.Temporary {
			e.Note("Created a new ledger in %s. It has no record of earlier calls, so every key runs again.", c.Data)
		}
		if isClone {
			e.Note("It uses the rules in that directory. Budgets and approval thresholds are not among them; add yours with effectd task amend default")
		}
		err = c.serve(e)
	}
	if errors.Is(err, home.ErrLocked) {
		return clierr.Hint(err, "if a node is already running there, your programs use it; stop it first, or pass --temporary for a separate ledger")
	}
	return err
}

func (c *DevCmd) chooseDirectory(e *cli.Env) (err error) {
	if c.Temporary {
		if len(e.ConnectionFlags) > 0 {
			return clierr.Usage("--temporary cannot be combined with --data", "omit one of them")
		}
		c.Console = cmp.Or(c.Console, anyLoopbackPort)
		c.Data, err = os.MkdirTemp("", "effectd-dev-")
		e.AddCleanup(func() error { return os.RemoveAll(c.Data) })
		return err
	}
	if e.Getenv("EFFECTD_URL") != "" {
		e.Note("warning: EFFECTD_URL is set, so programs in this environment use that address instead of looking for this node")
	}
	if !e.HasDataFlag() {
		c.Data, err = dev.Discover(c.Data)
	}
	return err
}

func (c *DevCmd) serve(e *cli.Env) error {
	// A test may read only the first line, so the node must never wait for its output.
	out, errs := newAsyncLog(e.Out, logFormatText), newAsyncLog(e.Err, logFormatText)
	out.direct = logFormatText.newLogger(errs, slog.LevelWarn)
	defer out.flush()
	defer errs.flush()
	queued := *e
	queued.Out, queued.Err = out, errs
	var isReady atomic.Bool
	node := ServeCmd{nodeFlags: nodeFlags{DataDirFlag: c.DataDirFlag}, Listen: cmp.Or(c.Listen, anyLoopbackPort), Console: c.Console}
	bars := cli.NewProgress(io.Discard)
	o, err := node.options(e, out.direct, bars)
	if err != nil {
		return err
	}
	if c.Temporary {
		o.Marks = site.NoMarks
	}
	o.Dev = func(notice string) {
		// The ready line of a temporary node comes first, even if both streams go to one pipe.
		if !c.Temporary || isReady.Load() || strings.HasPrefix(notice, "error:") {
			queued.Note("%s", notice)
		}
	}
	running := dev.Processes{}
	o.OnEntry = func(entry *events.Stored) {
		if isReady.Load() {
			printEffectLines(&queued, running.Lines(entry))
		}
	}
	return node.runNode(e, o, bars, func(r embedded.Ready) {
		c.printReady(&queued, r)
		isReady.Store(true)
	})
}

func (c *DevCmd) printReady(e *cli.Env, r embedded.Ready) {
	token := ""
	if c.Temporary {
		saved, _ := os.ReadFile(dev.TokenFile(c.Data)) // the node has reported why there is none
		token = strings.TrimSpace(string(saved))
	}
	switch {
	case e.JSON:
		e.PrintJSON(struct {
			embedded.Ready `json:",inline"`
			Token          string `json:"token,omitzero"`
		}{r, token})
	case !r.Trusted:
		printReady(e, r)
	case c.Temporary:
		e.Printf("effectd serves a temporary ledger in %s, console on %s\nexport EFFECTD_URL=%s EFFECTD_TOKEN=%s", r.Data, r.ConsoleURL, r.APIURL, token)
	default:
		e.Printf("effectd serves ledger %s in %s, console on %s\n%s", r.LedgerID, r.Data, r.ConsoleURL,
			e.AddInheritedFlags("To sign in to the console, run: effectd console"))
	}
}

func printEffectLines(e *cli.Env, lines []dev.Line) {
	for _, l := range lines {
		if e.JSON {
			e.PrintJSON(l)
		} else {
			e.Printf("%s  %s  %s %s  %s", display.Time(l.Time), l.EffectID, l.Operation, cli.Sanitize(l.Key), strings.TrimSuffix(l.Status+"; "+l.Warning, "; "))
		}
	}
}
