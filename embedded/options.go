package embedded

import (
	"cmp"
	"log/slog"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/embedded/home"
)

// Options is how a node is run. Zero means default.
type Options struct {
	Data     string // the data directory
	Config   string // operations/, policy.cedar, secrets/, users; default: Data
	Anchor   string // directory of the anchor; default: below Data
	Listen   string // HOST:PORT of the embedded server; default 127.0.0.1:4222, port 0 picks a free one
	NATSURL  string // an external server instead of the embedded one
	NKeyFile string // the seed of the ledger's user on the external server
	// Console and Metrics are each a HOST:PORT of health and metrics, Console of the web console, too;
	// empty for none. With ConsoleAnyPort another port will do if that of Console is taken.
	Console        string
	ConsoleAnyPort bool
	Metrics        string
	Logger         *slog.Logger
	// Adapters replace or add adapters by kind.
	Adapters map[string]dispatcher.Adapter
	// Progress is told of long work: what, and how much of it is done.
	Progress func(what string, done, total uint64)
	// NoFeed leaves the feed as it is: to measure what it costs.
	NoFeed bool
	// NoMetrics counts nothing, and finds no operation that fails: to measure what that costs.
	NoMetrics bool
	// ShutdownBudget is what running sends get on a stop; default 30 s.
	ShutdownBudget time.Duration
	// FailoverTimeout overrides failover_timeout in effectd.yaml: how long the leader of several
	// nodes may be silent before a standby takes over.
	FailoverTimeout time.Duration
	// Traces take the spans of what becomes of each effect. Nil: there are none, and the trace of a
	// request is passed on as it came.
	Traces trace.TracerProvider
}

// tracer makes the spans of a node.
func (o Options) tracer() trace.Tracer {
	if o.Traces == nil {
		return noop.Tracer{}
	}
	return o.Traces.Tracer("github.com/effectd/effectd", trace.WithInstrumentationVersion(Version))
}

func (o Options) withDefaults() Options {
	o.Config = cmp.Or(o.Config, o.Data)
	o.Listen = cmp.Or(o.Listen, "127.0.0.1:4222")
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Progress == nil {
		o.Progress = func(string, uint64, uint64) {}
	}
	return o
}

// anchorDir is where the anchor lies.
func (o Options) anchorDir(h *home.Home) string {
	if o.Anchor != "" {
		return o.Anchor
	}
	return h.AnchorDir()
}

// Ready is what a node says when it serves.
type Ready struct {
	Ready      bool   `json:"ready"`
	Trusted    bool   `json:"trusted"`
	Reason     string `json:"reason,omitzero"`  // why the log is not trusted, and at which position
	Newer      bool   `json:"newer,omitzero"`   // the log is not damaged: a later version of the program has written it
	Standby    bool   `json:"standby,omitzero"` // another node writes
	NATSURL    string `json:"nats_url"`
	ConsoleURL string `json:"console_url"`          // empty: it serves no console
	MetricsURL string `json:"metrics_url,omitzero"` // /readyz and /livez are beside it
	LedgerID   string `json:"ledger_id"`
	Data       string `json:"data"`
}
