package embedded

import (
	context "context"
	aggregate "github.com/effectd/effectd/aggregate"
	operation "github.com/effectd/effectd/aggregate/operation"
	policy "github.com/effectd/effectd/aggregate/policy"
	dispatcher "github.com/effectd/effectd/dispatcher"
	home "github.com/effectd/effectd/embedded/home"
	offline "github.com/effectd/effectd/embedded/internal/offline"
	sentkeys "github.com/effectd/effectd/embedded/internal/sentkeys"
	trust "github.com/effectd/effectd/embedded/internal/trust"
	events "github.com/effectd/effectd/events"
	archive "github.com/effectd/effectd/events/archive"
	eventlog "github.com/effectd/effectd/events/eventlog"
	natsconn "github.com/effectd/effectd/events/natsconn"
	wire "github.com/effectd/effectd/events/wire"
	projector "github.com/effectd/effectd/projector"
	trace "go.opentelemetry.io/otel/trace"
	slog "log/slog"
	time "time"
)

const AccountRemedy = "raise the limits on every server, or lower the stream sizes in effectd.yaml"

func Adopt(ctx context.Context, opts Options) (Recovered, error)                  { panic(0) }
func AdoptWithLoss(ctx context.Context, opts Options) (Recovered, error)          { panic(0) }
func ArchiveStatus(ctx context.Context, opts Options) (s wire.Archive, err error) { panic(0) }

const ArchivingStopped = "archiving has stopped"

type BackupReport struct {
	Seq      uint64         `json:"seq"`
	Time     events.Instant `json:"time"`
	Keyring  string         `json:"keyring"`
	Archived uint64         `json:"archived,omitzero"`
}

func Bootstrap(ctx context.Context, o BootstrapOptions) error { panic(0) }

type BootstrapOptions struct {
	Options
	Create  bool
	Waiting func(reason error)
}

func CheckAnchor(ctx context.Context, opts Options, log eventlog.Log) error { panic(0) }
func CheckBackup(ctx context.Context, location string, root home.RootKeys, end *aggregate.State) (BackupReport, error) {
	panic(0)
}
func CheckMarks(ctx context.Context, opts Options, log eventlog.Log) (err error)       { panic(0) }
func CheckPermissions(ctx context.Context, o Options) (PermissionReport, error)        { panic(0) }
func CheckSeen(ctx context.Context, opts Options, log eventlog.Log) error              { panic(0) }
func CheckServers(ctx context.Context, o Options, contents bool) (ServerReport, error) { panic(0) }
func ConfirmPlace(o PlaceOptions, end *aggregate.State) (ConfirmedPlace, error)        { panic(0) }

type ConfirmedPlace struct {
	Place            string                                  `json:"place"`
	Reason           string                                  `json:"reason,omitzero"`
	HistoryMissing   bool                                    `json:"history_missing"`
	Since            events.Instant                          `json:"since,omitzero"`
	SinceIsUncertain bool                                    `json:"since_is_uncertain,omitzero"`
	Unknown          int                                     `json:"unknown"`
	RestoredRequests int                                     `json:"restored_requests,omitzero"`
	Refused          []events.OperationName                  `json:"refused,omitzero"`
	Until            map[events.OperationName]events.Instant `json:"until,omitempty"`
	AlreadySent      []sentkeys.Summary                      `json:"already_sent,omitzero"`
	HeadKey          string                                  `json:"head_key,omitzero"`
	BackupWithheld   bool                                    `json:"backup_withheld,omitzero"`
	BackupTaken      bool                                    `json:"backup_taken,omitzero"`
	SharedBackup     string                                  `json:"shared_backup,omitzero"`
	Differences      []RuleDifference                        `json:"differences,omitzero"`
}

func EnableArchive(ctx context.Context, opts Options) (Migration, error) { panic(0) }

var ErrAccountLimits error
var ErrAlreadyRestored error
var ErrConfirmed error
var ErrConflictRecorded error
var ErrForked error
var ErrIncomplete error
var ErrLeaderRunning error
var ErrMigrating error
var ErrOutdated error
var ErrOutdatedAnchor error
var ErrPartlyRestored error
var ErrPayload error
var ErrReplicas error
var ErrRestoreUnfinished error
var ErrRulesDiffer error
var ErrServer error
var ErrServerVersion error
var ErrStore error
var ErrTwin error

type Existing struct {
	InitResult
	Anchored events.Position
}

func Exposed(natsURL string) bool                                            { panic(0) }
func FindExisting(ctx context.Context, o InitOptions) (*Existing, error)     { panic(0) }
func ForgetMark(data string, mark string) (isPending func() bool, err error) { panic(0) }
func Init(ctx context.Context, o InitOptions) (InitResult, error)            { panic(0) }

type InitOptions struct {
	Data     string
	NATSURL  string
	NKeyFile string
	NATS     natsconn.Settings
	Profile  string
	Logger   *slog.Logger
}

type InitResult struct {
	LedgerID string   `json:"ledger_id"`
	Data     string   `json:"data"`
	Keys     []string `json:"keys"`
	NKeyFile string   `json:"nkey,omitzero"`
}

func Inspect(ctx context.Context, opts Options, log eventlog.Log, damage error) (Verdict, error) {
	panic(0)
}
func Join(ctx context.Context, o JoinOptions) (JoinResult, error) { panic(0) }

type JoinOptions struct {
	Data     string
	NATSURL  string
	NKeyFile string
	CA       string
	NATS     natsconn.Settings
	Archive  string
	Logger   *slog.Logger
	Progress func(what string, done uint64, total uint64)
}

type JoinResult struct {
	LedgerID string          `json:"ledger_id"`
	Data     string          `json:"data"`
	Checked  events.Position `json:"checked"`
}

func KeepFork(ctx context.Context, opts Options) (Recovered, error) { panic(0) }
func KeyringLacks(h *home.Home, public string) bool                 { panic(0) }
func LetsIn(ctx context.Context, o Options) error                   { panic(0) }
func LoadContracts(h *home.Home) ([]*operation.Contract, error)     { panic(0) }
func LoadKnownContracts(h *home.Home, registered func(OperationVersion) events.Digest) ([]*operation.Contract, error) {
	panic(0)
}
func LoadRetired(h *home.Home, contracts []*operation.Contract, registered func(OperationVersion) events.Digest) ([]home.Retired, error) {
	panic(0)
}

type LogSnapshot struct {
	eventlog.Log
}

type Migration struct {
	LedgerID       string        `json:"ledger_id"`
	Dir            string        `json:"dir"`
	Repeat         bool          `json:"repeat"`
	OldFingerprint events.Digest `json:"old_fingerprint,omitzero"`
	NewFingerprint events.Digest `json:"new_fingerprint"`
	Former         string        `json:"former,omitzero"`
}

func Move(ctx context.Context, opts Options, to string, dir string) (MoveResult, error) { panic(0) }

type MoveResult struct {
	LedgerID string `json:"ledger_id"`
	From     string `json:"from"`
	To       string `json:"to"`
	Seq      uint64 `json:"seq"`
	Copied   bool   `json:"copied"`
}

type Node struct {
	_ []int
}

func (*Node) Live(within time.Duration) error                                  { panic(0) }
func (*Node) Stop(ctx context.Context) error                                   { panic(0) }
func (*Node) Done() <-chan struct{}                                            { panic(0) }
func (*Node) Err() error                                                       { panic(0) }
func (*Node) Reload(ctx context.Context) error                                 { panic(0) }
func (*Node) ApplyRequests(ctx context.Context) error                          { panic(0) }
func (*Node) TakeOver(ctx context.Context) error                               { panic(0) }
func (*Node) Ready() Ready                                                     { panic(0) }
func (*Node) Name() string                                                     { panic(0) }
func (*Node) Writes() bool                                                     { panic(0) }
func (*Node) Acknowledged() uint64                                             { panic(0) }
func (*Node) Distrust(reason string)                                           { panic(0) }
func (*Node) Standing() projector.Standing                                     { panic(0) }
func OpenBackup(ctx context.Context, location string) (*archive.Reader, error) { panic(0) }
func OpenLog(ctx context.Context, opts Options) (log eventlog.Log, release func(), err error) {
	panic(0)
}
func OpenLogAsOwner(ctx context.Context, opts Options) (log eventlog.Log, release func(), err error) {
	panic(0)
}

type OperationVersion struct {
	Name   events.OperationName
	Number int64
}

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
	Progress        func(what string, done uint64, total uint64)
	NoFeed          bool
	NoMetrics       bool
	ShutdownBudget  time.Duration
	FailoverTimeout time.Duration
	Traces          trace.TracerProvider
	_               []int
}

type PermissionReport struct {
	Users   int
	Checked int
	Excess  []string
	Failed  []string
}

type PlaceOptions struct {
	Data        string
	Config      string
	External    bool
	Allow       []events.OperationName
	Show        bool
	AlreadySent string
	NotSent     map[events.OperationName][]string
	TakeBackup  bool
	Rules       string
	EachEntry   func(func(*events.Stored)) error
}

func PrepareKeys(data string, config string) (*home.Home, error) { panic(0) }

const Program = "effectd/0.5.0"

func ReadPolicy(h *home.Home, file string) (*policy.Policy, []*operation.Contract, error) { panic(0) }
func ReadPolicyFor(contracts []*operation.Contract, file string) (*policy.Policy, error)  { panic(0) }

type Ready struct {
	Ready      bool       `json:"ready"`
	Trusted    bool       `json:"trusted"`
	Reason     string     `json:"reason,omitzero"`
	Cause      wire.Cause `json:"cause,omitzero"`
	Remedy     string     `json:"remedy,omitzero"`
	Newer      bool       `json:"newer,omitzero"`
	Standby    bool       `json:"standby,omitzero"`
	NATSURL    string     `json:"nats_url"`
	ConsoleURL string     `json:"console_url"`
	APIURL     string     `json:"api_url,omitzero"`
	MetricsURL string     `json:"metrics_url,omitzero"`
	LedgerID   string     `json:"ledger_id"`
	Data       string     `json:"data"`
}

func Rebuild(ctx context.Context, opts Options) (err error)            { panic(0) }
func Recover(ctx context.Context, o RecoverOptions) (Recovered, error) { panic(0) }
func RecoverFromBackup(ctx context.Context, o RecoverOptions, location string) (Recovered, error) {
	panic(0)
}

type RecoverOptions struct {
	Options
	From       string
	AcceptLoss bool
	Entries    func(ctx context.Context, use func(events.Stored) error) error
	Beside     string
}

type Recovered struct {
	LedgerID       string          `json:"ledger_id"`
	Data           string          `json:"data"`
	From           string          `json:"from"`
	LastGood       events.Position `json:"last_good"`
	Own            uint64          `json:"own"`
	Damaged        string          `json:"damaged,omitzero"`
	Fresh          []string        `json:"fresh,omitzero"`
	Store          events.Digest   `json:"store_fingerprint"`
	DeniedRequests int             `json:"denied_requests,omitzero"`
	Unconfirmed    bool            `json:"unconfirmed,omitzero"`
	Awaits         string          `json:"awaits,omitzero"`
	Unread         string          `json:"unread,omitzero"`
	BackupWithheld bool            `json:"backup_withheld,omitzero"`
	trust.Verdict
	AlreadySent int    `json:"already_sent,omitzero"`
	MissingKey  string `json:"missing_key,omitzero"`
}

const ReplicaRepair = "do not restart any other server; follow \"Repairing a damaged replica\" in docs/operations/runbook.md"

func ReplicaRepairHint() string                                                    { panic(0) }
func RestartWaiting(ctx context.Context, data string) error                        { panic(0) }
func Restore(ctx context.Context, opts Options, location string) (Restored, error) { panic(0) }
func RestoreFiles(ctx context.Context, opts Options, location string) error        { panic(0) }

type Restored struct {
	Recovered
	NKeyFile    string         `json:"nkey,omitzero"`
	Operators   []events.Actor `json:"operators,omitzero"`
	Producers   []events.Actor `json:"producers,omitzero"`
	Approvers   []events.Actor `json:"approvers,omitzero"`
	Auditors    []events.Actor `json:"auditors,omitzero"`
	Secrets     []string       `json:"secrets,omitzero"`
	Files       []string       `json:"files,omitzero"`
	Directories []string       `json:"directories,omitzero"`
	Settings    string         `json:"settings,omitzero"`
	Damage      string         `json:"damage,omitzero"`
	Archive     string         `json:"archive,omitzero"`
}

func RetireFork(ctx context.Context, opts Options) (RetiredFork, error) { panic(0) }

type RetiredFork = offline.RetiredFork

type RuleDifference struct {
	File       string `json:"file"`
	Change     string `json:"change"`
	Outdated   bool   `json:"outdated"`
	ByRevision bool   `json:"by_revision,omitzero"`
}

const RulesFromFiles = "files"
const RulesFromLog = "log"

func SameVersions(contracts []*operation.Contract, registered func(OperationVersion) events.Digest) error {
	panic(0)
}

type SentKeyList = offline.SentKeyList

type ServerReport struct {
	Limits   error
	Replicas []eventlog.Replica
	Contents bool
}

func Start(ctx context.Context, opts Options) (*Node, error) { panic(0) }

type Verdict = trust.Verdict

const Version = "0.5.0"
