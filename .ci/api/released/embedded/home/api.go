package home

import (
	tls "crypto/tls"
	words "github.com/effectd/effectd/aggregate/words"
	natsserver "github.com/effectd/effectd/embedded/natsserver"
	events "github.com/effectd/effectd/events"
	checkpoint "github.com/effectd/effectd/events/checkpoint"
	wire "github.com/effectd/effectd/events/wire"
	projector "github.com/effectd/effectd/projector"
	ast "github.com/goccy/go-yaml/ast"
	nkeys "github.com/nats-io/nkeys"
	time "time"
)

type APIConfig struct {
	URL string `yaml:"url"`
}

func Acquire(dir string) (*Lock, error) { panic(0) }

type ArchiveConfig struct {
	Dir  string    `yaml:"dir"`
	Keep Retention `yaml:"keep"`
	_    int
}

func (ArchiveConfig) IsWithheld() bool { panic(0) }

type Basis struct {
	V            int                `json:"v"`
	Config       string             `json:"config,omitzero"`
	Policy       Revision           `json:"policy"`
	Users        Revision           `json:"users"`
	Limits       Revision           `json:"limits,omitzero"`
	Fetched      bool               `json:"fetched,omitzero"`
	Reapply      bool               `json:"reapply,omitzero"`
	Rotated      map[string]string  `json:"rotated,omitempty"`
	LostPasskeys []LostPasskey      `json:"lost_passkeys,omitempty"`
	Tokens       []wire.TokenChange `json:"tokens,omitempty"`
	Requests     []Request          `json:"requests,omitempty"`
	SharedUsers  string             `json:"shared_users,omitzero"`
	Watched      bool               `json:"watched,omitzero"`
	Withheld     []events.Digest    `json:"withheld,omitempty"`
	Inherited    *[]events.Digest   `json:"inherited,omitzero"`
}

func BeginRestore(o RestoreOptions, fill func(*Home) error) (*Home, error) { panic(0) }

type Certificate struct {
	tls.Certificate
	Name     string
	NotAfter time.Time
}

func (*Certificate) PEM() string                      { panic(0) }
func CheckRestorable(dir string, external bool) error { panic(0) }

const CompressionS2 = "s2"

type Config struct {
	Format           int           `yaml:"format"`
	Revision         int64         `yaml:"revision"`
	Node             string        `yaml:"node"`
	Place            string        `yaml:"place"`
	ShutdownBudget   Duration      `yaml:"shutdown_budget"`
	FailoverTimeout  Duration      `yaml:"failover_timeout"`
	Replicas         int           `yaml:"replicas"`
	Limits           LimitsConfig  `yaml:"limits"`
	PermitTTL        Duration      `yaml:"permit_ttl"`
	DiskReserve      Size          `yaml:"disk_reserve"`
	Compression      string        `yaml:"compression"`
	ScrubEvery       Duration      `yaml:"scrub_every"`
	SpoolBytes       Size          `yaml:"spool_bytes"`
	FeedBytes        Size          `yaml:"feed_bytes"`
	FeedAge          Duration      `yaml:"feed_age"`
	DenialBytes      Size          `yaml:"denial_bytes"`
	RequestBytes     Size          `yaml:"request_bytes"`
	PayloadBytes     Size          `yaml:"payload_bytes"`
	PayloadKeep      Duration      `yaml:"payload_keep"`
	ResponseBytes    Size          `yaml:"response_bytes"`
	ResponseKeep     Duration      `yaml:"response_keep"`
	Backup           string        `yaml:"backup"`
	BackupEvery      Duration      `yaml:"backup_every"`
	Archive          ArchiveConfig `yaml:"archive"`
	CheckpointEvents int64         `yaml:"checkpoint_events"`
	CheckpointEvery  Duration      `yaml:"checkpoint_every"`
	TLS              TLSConfig     `yaml:"tls"`
	Console          ConsoleConfig `yaml:"console"`
	Units            *UnitsConfig  `yaml:"units"`
	API              APIConfig     `yaml:"api"`
	Notify           NotifyConfig  `yaml:"notify"`
	_                int
}

func (Config) DeclaresProxy() bool                            { panic(0) }
func (Config) NamesLimits() bool                              { panic(0) }
func (Config) Validate() error                                { panic(0) }
func (Config) WithDefaults() Config                           { panic(0) }
func (Config) LedgerLimits() events.Limits                    { panic(0) }
func (Config) FromNextStart(file Config) (keys []string)      { panic(0) }
func (Config) IsRestored() bool                               { panic(0) }
func (Config) WithheldBackup() string                         { panic(0) }
func (Config) RestoredEntry() RestoredEntry                   { panic(0) }
func (Config) IsArchiveWithheld() bool                        { panic(0) }
func (Config) Secret(dir string, name string) (string, error) { panic(0) }
func (Config) ReservesVariable(name string) bool              { panic(0) }
func (Config) DisplayUnits() words.Units                      { panic(0) }

const ConfigTemplate = "# effectd configuration. Every key is optional; the commented-out values are the defaults.\n# Changes to limits and permit_ttl take effect when you run effectd policy apply, except that\n# increasing log_bytes requires a restart. All other changes also require a restart.\n# The format version of this file. If it is newer than effectd supports, unknown keys are ignored.\n# format: 1\n# With effectd serve --watch, the files are applied whenever you raise this number.\n# revision: 0\n# This node's name in the log; effectd appends a unique ID to it. Default: the host name.\n# node: node\n# A name for this directory's location. Set it only if the original directory's machine ID or path\n# changes, and never to start a copy. At a new location, the node writes nothing until you confirm it.\n# place:                           # default: the machine ID and the path\n# Ledger limits, which are recorded in the log.\n# limits:\n#   profile: local                 # or service, which is limited only by log size and disk space\n#   effect_records: 10000          # number of retained effects\n#   live_bytes: 64MiB              # total size of their encoded records\n#   record_bytes: 64KiB            # size of one record, including its envelope\n#   log_bytes: 1GiB                # size of the whole log\n#   prepared_per_principal: 1000   # waiting effects per principal\n#   requests_in_flight: 1024       # concurrent requests per principal\n# The maximum lifetime of a permit. Without it, each operation's expires decides.\n# permit_ttl:                      # default: unlimited\n# How long shutdown waits for in-flight sends to finish.\n# shutdown_budget: 30s\n# How often the whole log is read and checked in the background.\n# scrub_every: 24h\n# A signed log head is published after every checkpoint_events events, and also at the\n# checkpoint_every interval if the log has grown.\n# checkpoint_events: 10000\n# checkpoint_every: 10s\n# A continuous backup of the log, protected payloads and queued requests. Use s3://BUCKET/PREFIX,\n# or a directory on another disk, preferably on another machine.\n# backup:                          # default: none\n# backup_every: 1m\n# Old entries are moved from the log's stream to this directory or s3:// URL. Every node must be\n# able to read it. After you set it, stop all nodes and run effectd archive enable.\n# archive:\n#   dir:                           # default: no archive\n#   keep:                          # how long entries stay in the stream; default: 30d\n# New effects are refused when free disk space falls below this.\n# disk_reserve: 256MiB\n# Space for results that are waiting to be written to the log.\n# spool_bytes: 64MiB\n# Size and age limits for the streams other than the log.\n# feed_bytes: 1GiB\n# feed_age:                        # default: no age limit\n# denial_bytes: 64MiB\n# request_bytes: 256MiB\n# payload_bytes: 1GiB              # protected payloads; when full, new protected effects are refused\n# How long a protected payload is kept after its effect has ended.\n# payload_keep: 720h\n# How long responses from services are kept, and how much space they can use. You can read them\n# with the \"effectd response\" command.\n# response_keep: 168h\n# response_bytes: 256MiB\n# The public URL of the web console, if it is behind a proxy or has its own host name. Links use this\n# URL, and passkeys work only there.\n# console:\n#   url:                           # such as https://ledger.example.org; default: the listen address\n#   oidc:                          # single sign-on through an OpenID provider\n#     issuer:                      # such as https://accounts.google.com\n#     client_id:\n#     client_secret:               # the name of a secret, or the value itself\n#     required: false              # whether to turn off the other ways to sign in\n#     trust_email: false           # whether to accept an address without email_verified\n# How the console and reports display each unit. You do not need to list the cents of a currency\n# with two decimal places, such as usd_cents. Any other unlisted unit is displayed as it is stored.\n# units:                           # such as {yen: {currency: JPY, exponent: 0}}\n# The public URL of the HTTP API. If you set it without configuring tls, effectd assumes that a\n# proxy terminates TLS for the node.\n# api:\n#   url:                           # such as https://ledger.example.org; default: the listen address\n# Notifications through a webhook, ntfy or Slack. They never include payloads. To have several\n# receivers, make notify a list.\n# notify:\n#   url:                           # default: no notifications\n#   format: json                   # or ntfy, slack\n#   on: [approval, unknown, refused, distrust, budget, pause, contradicted, unsent, dropped]\n#   min_age:                       # how long an effect waits before you are notified; default: no delay\n#   details: false                 # whether messages show the amount and the resource\n# TLS for client connections. Paths are PEM files relative to this directory, reloaded on SIGHUP.\n# tls:\n#   cert:                          # the embedded server's certificate chain\n#   key:\n#   ca:                            # roots for an external NATS server; default: the system roots\n# Set this to s2 to compress new log blocks to about a fifth of their size once they are full.\n# Startup after a crash then takes about five times as long.\n# compression: none\n# The minimum number of log replicas on an external NATS server.\n# replicas: 3\n# How long a standby waits for an unresponsive leader before taking over. Raise it if your machines\n# can stall for several seconds, but note that requests then wait longer during a failover. Use the\n# same value on every node.\n# failover_timeout: 2s\n"

type Confirmation struct {
	Allowed        []events.OperationName `json:"allowed,omitzero"`
	HistoryMissing bool                   `json:"history_missing,omitzero"`
	Since          events.Instant         `json:"since,omitzero"`
	HeadKey        string                 `json:"head_key,omitzero"`
	AlreadySent    []SentKeys             `json:"already_sent,omitzero"`
}

type ConsoleConfig struct {
	URL  string     `yaml:"url"`
	OIDC OIDCConfig `yaml:"oidc"`
}

func Credential(name string) (string, error) { panic(0) }

const CredentialsEnv = "CREDENTIALS_DIRECTORY"
const DefaultFailoverTimeout time.Duration = 2000000000
const DefaultTenant events.Tenant = "main"

type Duration int64

func (*Duration) UnmarshalYAML(node ast.Node) error { panic(0) }

var ErrExists error
var ErrLastOperator error
var ErrLocked error
var ErrNoKeyFile error
var ErrNoLedgerKey error
var ErrNoSecret error
var ErrNotFetched error
var ErrNotLedger error
var ErrTableTooLong error
var ErrUnfinished error
var ErrUnknownUser error
var ErrUserExists error
var ErrUsersInConfig error

const FileFormat = 1
const FormatNtfy = "ntfy"
const FormatSlack = "slack"

type Home struct {
	_ int
}

func (*Home) AnchorDir() string                                                   { panic(0) }
func (*Home) RememberAnchorDir(dir string) (err error)                            { panic(0) }
func (*Home) MigrationFile() string                                               { panic(0) }
func (*Home) Basis() (Basis, error)                                               { panic(0) }
func (*Home) Rebase(change func(*Basis)) error                                    { panic(0) }
func (*Home) ConfigName() string                                                  { panic(0) }
func (*Home) LoadConfig() (Config, error)                                         { panic(0) }
func (*Home) UseBackup(location string)                                           { panic(0) }
func (*Home) UsersFile() string                                                   { panic(0) }
func (*Home) HasUsersInConfig() bool                                              { panic(0) }
func (*Home) RememberConfigDir(isWatched bool) (err error)                        { panic(0) }
func (*Home) LoadedConfigDir() string                                             { panic(0) }
func (*Home) CheckUnwatched() error                                               { panic(0) }
func (*Home) CheckUserList() error                                                { panic(0) }
func (*Home) HoldsRules() bool                                                    { panic(0) }
func (*Home) IgnoredFiles() (reasons []string)                                    { panic(0) }
func (*Home) FilesDigest() events.Digest                                          { panic(0) }
func (*Home) CredentialKey(file string) ([]byte, error)                           { panic(0) }
func (*Home) NewerFiles() error                                                   { panic(0) }
func (*Home) HeadKeyFile() string                                                 { panic(0) }
func (*Home) HeadKey() (*checkpoint.Key, error)                                   { panic(0) }
func (*Home) MakeHeadKey() error                                                  { panic(0) }
func (*Home) RenewHeadKey(at events.Instant) (string, error)                      { panic(0) }
func (*Home) FormerHeadKey(renewed string) error                                  { panic(0) }
func (*Home) FormerHeadKeys() (keys []*checkpoint.Key)                            { panic(0) }
func (*Home) Joined() bool                                                        { panic(0) }
func (*Home) Reached() (last uint64, err error)                                   { panic(0) }
func (*Home) ReachedEntry() (newest ReachedEntry)                                 { panic(0) }
func (*Home) Reach(seq uint64) error                                              { panic(0) }
func (*Home) ReachEntry(e ReachedEntry) error                                     { panic(0) }
func (*Home) LedgerID() events.LedgerID                                           { panic(0) }
func (*Home) Node(c Config) string                                                { panic(0) }
func (*Home) Created() events.Instant                                             { panic(0) }
func (*Home) Elsewhere() bool                                                     { panic(0) }
func (*Home) NoteElsewhere() error                                                { panic(0) }
func (*Home) HoldsFiles() bool                                                    { panic(0) }
func (*Home) HoldsSettings(c Config) bool                                         { panic(0) }
func (*Home) IsFetched() bool                                                     { panic(0) }
func (*Home) HoldsLaw() bool                                                      { panic(0) }
func (*Home) Dir() string                                                         { panic(0) }
func (*Home) KeysDir() string                                                     { panic(0) }
func (*Home) NATSDir() string                                                     { panic(0) }
func (*Home) ProjectionDir() string                                               { panic(0) }
func (*Home) TreeDir() string                                                     { panic(0) }
func (*Home) SpoolDir() string                                                    { panic(0) }
func (*Home) ConfigDir() string                                                   { panic(0) }
func (*Home) ConfigFile() string                                                  { panic(0) }
func (*Home) PolicyFile() string                                                  { panic(0) }
func (*Home) OperationsDir() string                                               { panic(0) }
func (*Home) RetiredFile() string                                                 { panic(0) }
func (*Home) SecretsDir() string                                                  { panic(0) }
func (*Home) Inherit() (tolerated []error, err error)                             { panic(0) }
func (*Home) Renew() error                                                        { panic(0) }
func (*Home) Invite(i Invitation) (secret string, err error)                      { panic(0) }
func (*Home) Invitation(secret string, at events.Instant) (i Invitation, ok bool) { panic(0) }
func (*Home) UseInvitation(secret string, at events.Instant, use func(Invitation) error) error {
	panic(0)
}
func (*Home) LosePasskey(p LostPasskey) error                              { panic(0) }
func (*Home) KeyChanges() ([]events.KeyChanged, error)                     { panic(0) }
func (*Home) HeadKeys() (keys []checkpoint.Verifier, err error)            { panic(0) }
func (*Home) RotateHeads() (c events.KeyChanged, err error)                { panic(0) }
func (*Home) RotatePayloads() (c events.KeyChanged, err error)             { panic(0) }
func (*Home) NextLedgerKeyFile(file string) string                         { panic(0) }
func (*Home) RotateLedgerKey(file string) error                            { panic(0) }
func (*Home) FinishLedgerKey(file string) (c events.KeyChanged, err error) { panic(0) }
func (*Home) KeyFile(t events.Tenant, p events.Principal) (string, error)  { panic(0) }
func (*Home) ExistingLedgerKeyFile() string                                { panic(0) }
func (*Home) LedgerKeyFile() (string, error)                               { panic(0) }
func (*Home) PayloadKeyFile() string                                       { panic(0) }
func (*Home) PayloadKey() ([]byte, error)                                  { panic(0) }
func (*Home) WritableKeyFile(file string) string                           { panic(0) }
func (*Home) MetricsTokenFile() string                                     { panic(0) }
func (*Home) SeedFiles() (files []string)                                  { panic(0) }
func (*Home) ReplaceKey(kind events.LedgerKey, logged []events.KeyChanged, at events.Instant, choose func() []byte) error {
	panic(0)
}
func (*Home) Moved() (*Moved, error)                                                 { panic(0) }
func (*Home) StoreMoved() (*Moved, error)                                            { panic(0) }
func (*Home) Leave(m Moved) error                                                    { panic(0) }
func (*Home) LeaveStore(m Moved) error                                               { panic(0) }
func (*Home) Arrived() error                                                         { panic(0) }
func (*Home) ConsoleTokenFile() string                                               { panic(0) }
func (*Home) OperationFiles() (contracts []string, others []string, err error)       { panic(0) }
func (*Home) OperationFile(name events.OperationName, version int64) (string, error) { panic(0) }
func (*Home) PlaceFile() string                                                      { panic(0) }
func (*Home) Place(c Config) (was Place, is Place, difference string, err error)     { panic(0) }
func (*Home) Settle(c Config, confirmed *Confirmation) error                         { panic(0) }
func (*Home) SettleBeside(c Config, name string, confirmed *Confirmation) error      { panic(0) }
func (*Home) Lose(c Config, since events.Instant) error                              { panic(0) }
func (*Home) Anchored(c Config) error                                                { panic(0) }
func (*Home) Unsaid() bool                                                           { panic(0) }
func (*Home) HasUnloggedKeys() bool                                                  { panic(0) }
func (*Home) UnloggedKeys() *Confirmation                                            { panic(0) }
func (*Home) QueueRequest(r Request) (id string, err error)                          { panic(0) }
func (*Home) DequeueRequest(id string) (queued bool, err error)                      { panic(0) }
func (*Home) Restoration() (*Restoration, error)                                     { panic(0) }
func (*Home) SetRestoration(r Restoration) error                                     { panic(0) }
func (*Home) LastRestoration() (*Restoration, error)                                 { panic(0) }
func (*Home) UpdateRestoration(change func(*Restoration)) error                      { panic(0) }
func (*Home) TakeBackup() error                                                      { panic(0) }
func (*Home) Retired() ([]Retired, error)                                            { panic(0) }
func (*Home) Retire(r Retired) (undo func() error, err error)                        { panic(0) }
func (*Home) Rotate(t events.Tenant, p events.Principal, publicKey string) (*Rotation, error) {
	panic(0)
}
func (*Home) RotateUntil(t events.Tenant, p events.Principal, publicKey string, until events.Instant) (*Rotation, error) {
	panic(0)
}
func (*Home) ServerConfig(keyFile string, store string) (string, error)     { panic(0) }
func (*Home) ServerLayout(keyFile string) (l natsserver.Layout, err error)  { panic(0) }
func (*Home) KeyFiles(users []events.User) (map[events.Actor]string, error) { panic(0) }
func (*Home) SeedFile(u events.User) string                                 { panic(0) }
func (*Home) CheckVacant() error                                            { panic(0) }
func (*Home) LedgerOfKeys() (events.LedgerID, error)                        { panic(0) }
func (*Home) HasOwnConfigDir() bool                                         { panic(0) }
func (*Home) IssueToken(u events.User, expiresAt events.Instant) (token string, t events.Token, err error) {
	panic(0)
}
func (*Home) RevokeToken(user events.Actor, id string) error                               { panic(0) }
func (*Home) QueueToken(c wire.TokenChange) error                                          { panic(0) }
func (*Home) DequeueToken(c wire.TokenChange) (queued bool, err error)                     { panic(0) }
func (*Home) Users() ([]events.User, error)                                                { panic(0) }
func (*Home) FitsLog(users []events.User) error                                            { panic(0) }
func (*Home) AddUser(n NewUser) (u events.User, keyFile string, err error)                 { panic(0) }
func (*Home) RemoveUser(t events.Tenant, p events.Principal) error                         { panic(0) }
func (*Home) TakeOut(t events.Tenant, p events.Principal) (removed events.User, err error) { panic(0) }
func (*Home) PutBack(u events.User) error                                                  { panic(0) }
func (*Home) SetUsers(users []events.User) error                                           { panic(0) }
func (*Home) SetPolicy(text string) error                                                  { panic(0) }
func (*Home) DeleteKey(removed events.User) error                                          { panic(0) }
func Init(dir string, o InitOptions, establish func(*Home) error) (*Home, error)           { panic(0) }

type InitOptions struct {
	Policy   string
	Now      time.Time
	Tenant   events.Tenant
	External bool
	Joins    events.LedgerID
	Settings string
}

func Inspect(dir string, configDir string) (*Home, error) { panic(0) }

type Invitation struct {
	User       events.Actor   `json:"user"`
	PublicKey  string         `json:"public_key"`
	InvitedBy  string         `json:"invited_by"`
	Until      events.Instant `json:"until"`
	SignInOnly bool           `json:"sign_in_only,omitzero"`
}

const InvitationLife time.Duration = 3600000000000

func IsSecureURL(address string) bool { panic(0) }

type LimitsConfig struct {
	Profile              string `yaml:"profile"`
	EffectRecords        int64  `yaml:"effect_records"`
	LiveBytes            Size   `yaml:"live_bytes"`
	RecordBytes          Size   `yaml:"record_bytes"`
	LogBytes             Size   `yaml:"log_bytes"`
	PreparedPerPrincipal int64  `yaml:"prepared_per_principal"`
	RequestsInFlight     int64  `yaml:"requests_in_flight"`
}

func LoadKey(file string) (nkeys.KeyPair, error)                                { panic(0) }
func LoadServiceKeys(file string) (map[natsserver.Service]nkeys.KeyPair, error) { panic(0) }

type Lock struct {
	_ int
}

func (*Lock) Release() error { panic(0) }

type LostPasskey struct {
	User events.Actor `json:"user"`
	ID   string       `json:"credential_id"`
}

const MaxTable = 2088960

type Moved struct {
	V        int             `json:"v"`
	LedgerID events.LedgerID `json:"ledger_id"`
	To       string          `json:"to"`
	At       events.Instant  `json:"at"`
	Seq      uint64          `json:"seq"`
	SHA256   events.Digest   `json:"sha256"`
}

func (*Moved) Ends(seq uint64, sha events.Digest) bool { panic(0) }
func (*Moved) Error() string                           { panic(0) }

type Names string

func (Names) All() []string                      { panic(0) }
func (*Names) UnmarshalYAML(node ast.Node) error { panic(0) }
func NewScratch() (*Scratch, error)              { panic(0) }

type NewUser struct {
	Tenant     events.Tenant
	Principal  events.Principal
	Role       events.Role
	Operations []string
	PublicKey  string
	ID         string
	NoLog      bool
	ExpiresAt  events.Instant
	Groups     []string
	Email      string
}

const NotifyApproval = "approval"
const NotifyBudget = "budget"

type NotifyConfig struct {
	URL     string   `yaml:"url"`
	Format  string   `yaml:"format"`
	On      Names    `yaml:"on"`
	MinAge  Duration `yaml:"min_age"`
	Groups  Names    `yaml:"groups"`
	Details bool     `yaml:"details"`
	_       int
}

func (*NotifyConfig) UnmarshalYAML(decode func(any) error) (_ error) { panic(0) }
func (NotifyConfig) Receivers() (all []NotifyConfig)                 { panic(0) }

const NotifyContradicted = "contradicted"
const NotifyDistrust = "distrust"
const NotifyDropped = "dropped"

func NotifyKinds() []string { panic(0) }

const NotifyPause = "pause"
const NotifyRefused = "refused"
const NotifyUnknown = "unknown"
const NotifyUnsent = "unsent"

type OIDCConfig struct {
	Issuer       string `yaml:"issuer"`
	ClientID     string `yaml:"client_id"`
	ClientSecret string `yaml:"client_secret"`
	Required     bool   `yaml:"required"`
	TrustEmail   bool   `yaml:"trust_email"`
}

func Open(dir string, configDir string) (*Home, error)     { panic(0) }
func OpenBegun(dir string) (*Home, error)                  { panic(0) }
func OpenKeys(dir string) (*Home, error)                   { panic(0) }
func ParseConfig(file string, text []byte) (Config, error) { panic(0) }
func ParseRetention(text string) (time.Duration, error)    { panic(0) }
func ParseYAML(file string, text []byte, into any) error   { panic(0) }

type Place struct {
	V         int            `json:"v"`
	NodeID    string         `json:"node_id"`
	Name      string         `json:"name,omitzero"`
	Host      string         `json:"host,omitzero"`
	Machine   events.Digest  `json:"machine,omitzero"`
	Path      string         `json:"path"`
	Born      int64          `json:"born,omitzero"`
	Anchor    int64          `json:"anchor,omitzero"`
	Lost      events.Instant `json:"lost,omitzero"`
	Confirmed *Confirmation  `json:"confirmed,omitzero"`
}

func (Place) String() string                                  { panic(0) }
func (Place) DescribeMove(is Place) string                    { panic(0) }
func (Place) Same(is Place) bool                              { panic(0) }
func (Place) Namable(is Place) bool                           { panic(0) }
func Prepare(dir string, o SetupOptions) (h *Home, err error) { panic(0) }

const ProfileLocal = "local"
const ProfileService = "service"

func PublicKeyOf(file string) (string, error) { panic(0) }

type ReachedEntry struct {
	LedgerID events.LedgerID `json:"ledger_id"`
	Seq      uint64          `json:"seq"`
	SHA256   events.Digest   `json:"sha256"`
	Time     events.Instant  `json:"time"`
}

func ReadPolicy(file string) ([]byte, error)                               { panic(0) }
func ReadRootKeys(getenv func(name string) string) (k RootKeys, err error) { panic(0) }
func ReadSecret(file string) (string, error)                               { panic(0) }
func ReadText(file string) ([]byte, error)                                 { panic(0) }

type Request struct {
	ID         string                 `json:"id"`
	User       events.Actor           `json:"user,omitzero"`
	OnlyKey    bool                   `json:"only_key,omitzero"`
	Policy     events.Digest          `json:"policy,omitzero"`
	Operations []events.OperationName `json:"operations,omitempty"`
	Retire     []Retired              `json:"retire,omitempty"`
}

type Restoration struct {
	V         int             `json:"v"`
	LedgerID  events.LedgerID `json:"ledger_id"`
	Backups   []string        `json:"backups"`
	Entry     RestoredEntry   `json:"entry,omitzero"`
	Server    string          `json:"server,omitzero"`
	Finished  bool            `json:"finished,omitzero"`
	Confirmed bool            `json:"confirmed,omitzero"`
	Shared    bool            `json:"shared,omitzero"`
	Taken     bool            `json:"taken,omitzero"`
}

func Restore(dir string, of events.LedgerID, at events.Instant) error { panic(0) }

type RestoreOptions struct {
	Data       string
	Config     string
	LedgerID   events.LedgerID
	Backups    []string
	External   bool
	Now        events.Instant
	KeepConfig bool
}

func RestoreWithConfig(dir string, config string, of events.LedgerID, at events.Instant) error {
	panic(0)
}

type RestoredEntry struct {
	Seq    uint64        `json:"seq"`
	SHA256 events.Digest `json:"sha256"`
}

type Retention int64

func (*Retention) UnmarshalYAML(node ast.Node) error { panic(0) }

type Retired struct {
	Operation events.OperationName `yaml:"operation" json:"operation"`
	Version   int64                `yaml:"version" json:"version"`
}

type Revision struct {
	Number int64         `json:"revision"`
	SHA256 events.Digest `json:"sha256,omitzero"`
}

type RootKeys struct {
	Current  string
	Previous string
	File     string
}

func (RootKeys) Source() string { panic(0) }

type Rotation struct {
	User    events.User
	KeyFile string
	_       []int
}

func (*Rotation) Finish() error { panic(0) }
func (*Rotation) Undo() error   { panic(0) }

type Scratch struct {
	_ int
}

func (*Scratch) Dir() string                         { panic(0) }
func (*Scratch) Remove() error                       { panic(0) }
func ScratchStore() *projector.Scratch               { panic(0) }
func Secret(dir string, name string) (string, error) { panic(0) }

type SentKeys struct {
	Operation       events.OperationName `json:"operation"`
	IdempotencyKeys []string             `json:"idempotency_keys,omitzero"`
	BusinessKeys    []string             `json:"business_keys,omitzero"`
	Remove          bool                 `json:"remove,omitzero"`
	Tenant          events.Tenant        `json:"tenant,omitzero"`
}

func ServiceSettings(free int64) string                                            { panic(0) }
func Setup(dir string, o SetupOptions, establish func(*Home) error) (*Home, error) { panic(0) }

type SetupOptions struct {
	InitOptions
	Config     string
	Creates    events.LedgerID
	Unattended bool
}

type Size int64

func (*Size) UnmarshalYAML(node ast.Node) error { panic(0) }

type TLSConfig struct {
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
	CA   string `yaml:"ca"`
}

func (TLSConfig) LoadCertificate() (*Certificate, error) { panic(0) }

const TakeBackupWarning = "--take-backup stops the original, which must never run again; a separate ledger, such as staging, needs its own backup"

func Token(file string) (string, error)                           { panic(0) }
func Trust(certificates []byte, name string) (*tls.Config, error) { panic(0) }
func TrustFile(file string) (*tls.Config, error)                  { panic(0) }

type UnitConfig struct {
	Currency string `yaml:"currency"`
	Exponent *int   `yaml:"exponent"`
}

type UnitsConfig map[string]UnitConfig

func Unlocked(dir string) error { panic(0) }
