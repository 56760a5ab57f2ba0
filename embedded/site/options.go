package site

import (
	"cmp"
	"log/slog"
	"strings"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/natsconn"
)

// Options is documented as embedded.Options.
type Options struct {
	Data            string
	Config          string
	Watch           bool
	KeepRules       bool
	Anchor          string
	Listen          string
	NATSURL         string
	NKeyFile        string
	NATS            natsconn.Settings
	Backup          string
	RootKeys        home.RootKeys
	Console         string
	ConsoleAnyPort  bool
	Metrics         string
	API             string
	Logger          *slog.Logger
	Adapters        map[string]dispatcher.Adapter
	Progress        func(what string, done, total uint64)
	Notice          func(text string)
	NoFeed          bool
	NoMetrics       bool
	ShutdownBudget  time.Duration
	FailoverTimeout time.Duration
	Traces          trace.TracerProvider
	Dev             func(notice string)
	OnEntry         func(*events.Stored)

	Private Private
}

// Private has the options that only this module can set.
type Private struct {
	Step StepHook
	// Tests replace the ledger's clock and the timeout of the last backup before a shutdown.
	Clock              func() ledger.Reading
	FinalBackupTimeout time.Duration
	// These fields are set when [Bootstrap] restores a ledger. With KeepsConfig, nothing is written to
	// the configuration directory.
	IsUnattended, KeepsConfig bool
}

func WithDefaults(o Options) Options {
	o.Config = cmp.Or(o.Config, o.Data)
	o.NKeyFile = cmp.Or(o.NKeyFile, o.NATS.Creds)
	o.Listen = cmp.Or(o.Listen, "127.0.0.1:4222")
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Private.Clock == nil {
		o.Private.Clock = Now
	}
	if o.Notice == nil {
		logger := o.Logger
		o.Notice = func(text string) { logger.Warn(strings.TrimPrefix(text, "warning: ")) }
	}
	if o.Progress == nil {
		o.Progress = func(string, uint64, uint64) {}
	}
	return o
}

// AnchorDir returns the directory of the anchor.
func AnchorDir(o Options, h *home.Home) string {
	if o.Anchor != "" {
		return o.Anchor
	}
	return h.AnchorDir()
}

// A StepHook is called after each archiving or migration step. Tests return an error from the hook
// to simulate an interruption at that step. A nil StepHook does nothing.
type StepHook func(step string) error

func (h StepHook) CallAfter(step string, err error) error {
	if h == nil || err != nil {
		return err
	}
	return h(step)
}
