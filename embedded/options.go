package embedded

import (
	"cmp"
	"log/slog"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/natsconn"
)

// Options configures a node. Zero values select the defaults.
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
	// RootKeys encrypt the keyring in the backup. Without them, the backup has no keyring.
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
	// Adapters overrides or extends the built-in adapters, keyed by adapter kind.
	Adapters map[string]dispatcher.Adapter
	// Progress is called during a long-running job with the job's name and its progress.
	Progress func(what string, done, total uint64)
	// NoFeed disables publishing to the feed, so that benchmarks can measure its cost.
	NoFeed bool
	// NoMetrics disables metrics and the detection of failing operations, so that benchmarks can
	// measure their cost.
	NoMetrics bool
	// ShutdownBudget is how long a stopping node waits for sends in flight. The default is 30 s.
	ShutdownBudget time.Duration
	// FailoverTimeout is how long the leader may be silent before a standby takes over. It
	// overrides failover_timeout in effectd.yaml.
	FailoverTimeout time.Duration
	// Traces receives the spans of each effect. If nil, no spans are created, and a request's trace
	// context is propagated unchanged.
	Traces trace.TracerProvider

	step stepHook
	// Tests replace the ledger's clock and the timeout of the last backup before a shutdown.
	clock              func() ledger.Reading
	finalBackupTimeout time.Duration
	// These fields are set when [Bootstrap] restores a ledger. With keepsConfig, nothing is written to
	// the configuration directory.
	isUnattended, keepsConfig bool
}

// tracer returns the tracer for the node's spans.
func (o Options) tracer() trace.Tracer {
	if o.Traces == nil {
		return noop.Tracer{}
	}
	return o.Traces.Tracer("github.com/effectd/effectd", trace.WithInstrumentationVersion(Version))
}

func (o Options) withDefaults() Options {
	o.Config = cmp.Or(o.Config, o.Data)
	o.NKeyFile = cmp.Or(o.NKeyFile, o.NATS.Creds)
	o.Listen = cmp.Or(o.Listen, "127.0.0.1:4222")
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.finalBackupTimeout = cmp.Or(o.finalBackupTimeout, finalWriteTimeout)
	if o.clock == nil {
		o.clock = now
	}
	if o.Progress == nil {
		o.Progress = func(string, uint64, uint64) {}
	}
	return o
}

// anchorDir returns the directory of the anchor.
func (o Options) anchorDir(h *home.Home) string {
	if o.Anchor != "" {
		return o.Anchor
	}
	return h.AnchorDir()
}

// Ready is the status that a node reports once it is serving.
type Ready struct {
	Ready   bool `json:"ready"`
	Trusted bool `json:"trusted"`
	// Reason explains why the log is not trusted, and where in the log the problem was found.
	Reason string `json:"reason,omitzero"`
	// Newer is true if the log is intact, but was written by a later version of effectd.
	Newer      bool   `json:"newer,omitzero"`
	Standby    bool   `json:"standby,omitzero"` // another node is the leader
	NATSURL    string `json:"nats_url"`
	ConsoleURL string `json:"console_url"`      // empty if the console is not served
	APIURL     string `json:"api_url,omitzero"` // base URL of the HTTP API, without /v1/
	// MetricsURL is the URL of the metrics endpoint. Its server also serves /readyz and /livez.
	MetricsURL string `json:"metrics_url,omitzero"`
	LedgerID   string `json:"ledger_id"`
	Data       string `json:"data"`
}
