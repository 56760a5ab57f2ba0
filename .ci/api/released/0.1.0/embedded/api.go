package embedded

import (
	context "context"
	operation "github.com/effectd/effectd/aggregate/operation"
	policy "github.com/effectd/effectd/aggregate/policy"
	dispatcher "github.com/effectd/effectd/dispatcher"
	home "github.com/effectd/effectd/embedded/home"
	events "github.com/effectd/effectd/events"
	eventlog "github.com/effectd/effectd/events/eventlog"
	projector "github.com/effectd/effectd/projector"
	slog "log/slog"
	time "time"
)

func Adopt(ctx context.Context, opts Options) (r Recovered, err error)      { panic(0) }
func CheckAnchor(ctx context.Context, opts Options, log eventlog.Log) error { panic(0) }
func CheckSeen(ctx context.Context, opts Options, log eventlog.Log) error   { panic(0) }

var ErrReplicas error
var ErrServer error
var ErrStore error
var ErrTwin error

func Exposed(natsURL string) bool                                 { panic(0) }
func Init(ctx context.Context, o InitOptions) (InitResult, error) { panic(0) }

type InitOptions struct {
	Data     string
	NATSURL  string
	NKeyFile string
	Logger   *slog.Logger
}

type InitResult struct {
	LedgerID string   `json:"ledger_id"`
	Data     string   `json:"data"`
	Keys     []string `json:"keys"`
	NKeyFile string   `json:"nkey,omitzero"`
}

func Join(ctx context.Context, o JoinOptions) (r JoinResult, err error) { panic(0) }

type JoinOptions struct {
	Data     string
	NATSURL  string
	NKeyFile string
	CA       string
	Logger   *slog.Logger
	Progress func(what string, done uint64, total uint64)
}

type JoinResult struct {
	LedgerID string          `json:"ledger_id"`
	Data     string          `json:"data"`
	Checked  events.Position `json:"checked"`
}

func LoadContracts(h *home.Home) ([]*operation.Contract, error) { panic(0) }
func LoadRetired(h *home.Home, contracts []*operation.Contract, registered func(OperationVersion) events.Digest) ([]home.Retired, error) {
	panic(0)
}

type Node struct {
	_ []int
}

func (*Node) Reload(ctx context.Context) error   { panic(0) }
func (*Node) TakeOver(ctx context.Context) error { panic(0) }
func (*Node) Acknowledged() uint64               { panic(0) }
func (*Node) Distrust(reason string)             { panic(0) }
func (*Node) Standing() projector.Standing       { panic(0) }
func (*Node) Ready() Ready                       { panic(0) }
func (*Node) Name() string                       { panic(0) }
func (*Node) Writes() bool                       { panic(0) }
func (*Node) Done() <-chan struct{}              { panic(0) }
func (*Node) Err() error                         { panic(0) }
func (*Node) Stop(ctx context.Context) error     { panic(0) }
func OpenLog(ctx context.Context, opts Options) (log eventlog.Log, release func(), err error) {
	panic(0)
}

type OperationVersion struct {
	Name   events.OperationName
	Number int64
}

type Options struct {
	Data           string
	Config         string
	Anchor         string
	Listen         string
	NATSURL        string
	NKeyFile       string
	Logger         *slog.Logger
	Adapters       map[string]dispatcher.Adapter
	Progress       func(what string, done uint64, total uint64)
	NoFeed         bool
	ShutdownBudget time.Duration
}

const Program = "effectd/0.1.0"

func ReadPolicy(h *home.Home, file string) (*policy.Policy, []*operation.Contract, error) { panic(0) }

type Ready struct {
	Ready      bool   `json:"ready"`
	Trusted    bool   `json:"trusted"`
	Reason     string `json:"reason,omitzero"`
	Standby    bool   `json:"standby,omitzero"`
	NATSURL    string `json:"nats_url"`
	ConsoleURL string `json:"console_url"`
	LedgerID   string `json:"ledger_id"`
	Data       string `json:"data"`
}

func Rebuild(ctx context.Context, opts Options) (err error)                  { panic(0) }
func Recover(ctx context.Context, o RecoverOptions) (r Recovered, err error) { panic(0) }

type RecoverOptions struct {
	Options
	From    string
	Entries func(ctx context.Context, use func(events.Stored) error) error
}

type Recovered struct {
	LedgerID string          `json:"ledger_id"`
	Data     string          `json:"data"`
	From     string          `json:"from"`
	LastGood events.Position `json:"last_good"`
	Own      uint64          `json:"own"`
	Damaged  string          `json:"damaged,omitzero"`
	Fresh    []string        `json:"fresh,omitzero"`
	Store    events.Digest   `json:"store_fingerprint"`
}

func SameVersions(contracts []*operation.Contract, registered func(OperationVersion) events.Digest) error {
	panic(0)
}
func Start(ctx context.Context, opts Options) (*Node, error) { panic(0) }

const Version = "0.1.0"
