package site

import (
	"cmp"
	"log/slog"
	"os"
	"strings"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/natsconn"
)

// Options configures a node. Zero values select the defaults. Most programs set only Data, Listen
// and Logger.
type Options struct {
	Data string // the data directory
	// Config is the directory that contains operations/, policy.cedar, secrets/ and the user list.
	// It defaults to Data.
	Config string
	// Watch makes the node apply the files in Config whenever "revision" in effectd.yaml is higher
	// than the last revision that was applied, and at no other time.
	Watch bool
	// KeepRules makes the node start with the rules in the log, without loading the files. It is
	// meant for a restart that the owner did not ask for.
	KeepRules bool
	Anchor    string // the anchor's directory; defaults to the last one used, or to one inside Data
	// Marks is the directory of the mark that reveals an older copy in the place of Data, or "off". It
	// defaults to EFFECTD_MARKS, and then to effectd-marks beside the state directory, except in a test binary.
	Marks string
	// Listen is the HOST:PORT address of the embedded server. The default is 127.0.0.1:4222. Port 0
	// selects a free port.
	Listen  string
	NATSURL string // if set, use this external server instead of the embedded one
	// NKeyFile is the seed file of the ledger's user on the external server. It defaults to
	// NATS.Creds.
	NKeyFile string
	// NATS contains additional settings for connecting to the external server. NATS.CA overrides
	// the `tls.ca` setting in effectd.yaml.
	NATS natsconn.Settings
	// Backup overrides the `backup` setting in effectd.yaml.
	Backup string
	// RootKeys encrypt the keyring in the backup. By default, a node reads them from
	// EFFECTD_ROOT_KEY and the related variables. It refuses to write a backup without them.
	RootKeys home.RootKeys
	// Console and Metrics are HOST:PORT addresses that serve health checks and metrics. Console
	// also serves the web console. An empty address disables that listener. If ConsoleAnyPort is
	// set and the Console port is in use, another port is chosen.
	Console        string
	ConsoleAnyPort bool
	Metrics        string
	// API is a HOST:PORT address that serves only the HTTP API and health checks. The Console
	// address also serves the API. A non-loopback address requires the "tls" or "api.url" setting
	// in effectd.yaml.
	API    string
	Logger *slog.Logger
	// Progress is called during a long-running job with the job's name and its progress.
	Progress func(what string, done, total uint64)
	// Notice receives the warnings of a restore while it runs. By default, they are logged.
	Notice func(text string)
	// NoFeed disables publishing to the feed, so that benchmarks can measure its cost.
	NoFeed bool
	// NoMetrics disables metrics and the detection of failing operations, so that benchmarks can
	// measure their cost.
	NoMetrics bool
	// ShutdownBudget is how long a stopping node waits for sends in flight. It overrides shutdown_budget.
	ShutdownBudget time.Duration
	// FailoverTimeout is how long the leader may be silent before a standby takes over. It
	// overrides failover_timeout in effectd.yaml.
	FailoverTimeout time.Duration
	// Traces receives the spans of each effect. If nil, no spans are created, and a request's trace
	// context is propagated unchanged.
	Traces trace.TracerProvider
	// Dev, if set, makes the node behave as `effectd dev` does: it provides the file "token" and the task
	// "default", lets producers add operations of the kind "caller", and applies files as they are saved.
	// Dev receives a notice of each such action or problem.
	Dev func(notice string)
	// OnEntry, if set, is called with each new log entry. It must not block, or keep or modify the entry.
	OnEntry func(*events.Stored)

	Private Private
}

// Private has the options for effectd's own tests and tools. It can change with any release.
type Private struct {
	Step StepHook
	// Adapters replace the built-in adapters of the given kinds.
	Adapters map[string]dispatcher.Adapter
	// Secrets, unless it is nil, replaces all sources of the operations' secrets.
	Secrets map[string]string
	// Tests replace the ledger's clock and the timeout of the last backup before a shutdown.
	Clock              func() ledger.Reading
	FinalBackupTimeout time.Duration
	// These fields are set when [Bootstrap] restores a ledger. With KeepsConfig, nothing is written to
	// the configuration directory.
	IsUnattended, KeepsConfig bool
	// LogFormat is the format of Logger, unless that is the default. See [home.Launch].
	LogFormat string
}

const defaultListen = "127.0.0.1:4222"

func WithDefaults(o Options) Options {
	o.Config = cmp.Or(o.Config, o.Data)
	o.NKeyFile = cmp.Or(o.NKeyFile, o.NATS.Creds)
	o.Listen = cmp.Or(o.Listen, defaultListen)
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

// WithRootKeys reads the root keys from the environment, unless the options have them.
func WithRootKeys(o Options) (_ Options, err error) {
	if o.RootKeys == (home.RootKeys{}) {
		o.RootKeys, err = home.ReadRootKeys(os.Getenv)
	}
	return o, err
}

// AnchorDir returns the directory of the anchor.
func AnchorDir(o Options, h *home.Home) string { return cmp.Or(o.Anchor, h.AnchorDir()) }

// A StepHook is called after each archiving or migration step. Tests return an error from the hook
// to simulate an interruption at that step. A nil StepHook does nothing.
type StepHook func(step string) error

func (h StepHook) CallAfter(step string, err error) error {
	if h == nil || err != nil {
		return err
	}
	return h(step)
}
