package home

import (
	tls "crypto/tls"
	words "github.com/effectd/effectd/aggregate/words"
	natsserver "github.com/effectd/effectd/embedded/natsserver"
	events "github.com/effectd/effectd/events"
	checkpoint "github.com/effectd/effectd/events/checkpoint"
	wire "github.com/effectd/effectd/events/wire"
	ast "github.com/goccy/go-yaml/ast"
	time "time"
)

type APIConfig struct {
	URL string `yaml:"url"`
}

type ArchiveConfig struct {
	Dir  string    `yaml:"dir"`
	Keep Retention `yaml:"keep"`
}

type Basis struct {
	V            int                `json:"v"`
	Config       string             `json:"config,omitzero"`
	Policy       Revision           `json:"policy"`
	Users        Revision           `json:"users"`
	Limits       Revision           `json:"limits,omitzero"`
	Rotated      map[string]string  `json:"rotated,omitempty"`
	LostPasskeys []LostPasskey      `json:"lost_passkeys,omitempty"`
	Tokens       []wire.TokenChange `json:"tokens,omitempty"`
	Inherited    *[]events.Digest   `json:"inherited,omitzero"`
}

type Certificate struct {
	tls.Certificate
	Name     string
	NotAfter time.Time
}

func (*Certificate) PEM() string { panic(0) }

type Config struct {
	Format           int           `yaml:"format"`
	Node             string        `yaml:"node"`
	Limits           LimitsConfig  `yaml:"limits"`
	PermitTTL        Duration      `yaml:"permit_ttl"`
	ShutdownBudget   Duration      `yaml:"shutdown_budget"`
	ScrubEvery       Duration      `yaml:"scrub_every"`
	DiskReserve      Size          `yaml:"disk_reserve"`
	SpoolBytes       Size          `yaml:"spool_bytes"`
	FeedBytes        Size          `yaml:"feed_bytes"`
	FeedAge          Duration      `yaml:"feed_age"`
	DenialBytes      Size          `yaml:"denial_bytes"`
	RequestBytes     Size          `yaml:"request_bytes"`
	PayloadBytes     Size          `yaml:"payload_bytes"`
	PayloadKeep      Duration      `yaml:"payload_keep"`
	ResponseBytes    Size          `yaml:"response_bytes"`
	ResponseKeep     Duration      `yaml:"response_keep"`
	CheckpointEvents int64         `yaml:"checkpoint_events"`
	CheckpointEvery  Duration      `yaml:"checkpoint_every"`
	Place            string        `yaml:"place"`
	Console          ConsoleConfig `yaml:"console"`
	Units            *UnitsConfig  `yaml:"units"`
	API              APIConfig     `yaml:"api"`
	Notify           NotifyConfig  `yaml:"notify"`
	Compression      string        `yaml:"compression"`
	Replicas         int           `yaml:"replicas"`
	FailoverTimeout  Duration      `yaml:"failover_timeout"`
	Backup           string        `yaml:"backup"`
	BackupEvery      Duration      `yaml:"backup_every"`
	Archive          ArchiveConfig `yaml:"archive"`
	TLS              TLSConfig     `yaml:"tls"`
	_                int
}

func (Config) DeclaresProxy() bool                       { panic(0) }
func (Config) NamesLimits() bool                         { panic(0) }
func (Config) Validate() error                           { panic(0) }
func (Config) WithDefaults() Config                      { panic(0) }
func (Config) LedgerLimits() events.Limits               { panic(0) }
func (Config) FromNextStart(file Config) (keys []string) { panic(0) }
func (Config) DisplayUnits() words.Units                 { panic(0) }

type Confirmation struct {
	Allowed        []events.OperationName `json:"allowed,omitzero"`
	HistoryMissing bool                   `json:"history_missing,omitzero"`
	Since          events.Instant         `json:"since,omitzero"`
	HeadKey        string                 `json:"head_key,omitzero"`
}

type ConsoleConfig struct {
	URL string `yaml:"url"`
}

type Duration int64

func (*Duration) UnmarshalYAML(node ast.Node) error { panic(0) }

type Home struct {
	_ int
}

func (*Home) MigrationFile() string                                               { panic(0) }
func (*Home) Basis() (Basis, error)                                               { panic(0) }
func (*Home) Rebase(change func(*Basis)) error                                    { panic(0) }
func (*Home) ConfigName() string                                                  { panic(0) }
func (*Home) LoadConfig() (Config, error)                                         { panic(0) }
func (*Home) CredentialKey(file string) ([]byte, error)                           { panic(0) }
func (*Home) NewerFiles() error                                                   { panic(0) }
func (*Home) HeadKeyFile() string                                                 { panic(0) }
func (*Home) HeadKey() (*checkpoint.Key, error)                                   { panic(0) }
func (*Home) MakeHeadKey() error                                                  { panic(0) }
func (*Home) RenewHeadKey(at events.Instant) (string, error)                      { panic(0) }
func (*Home) FormerHeadKey(renewed string) error                                  { panic(0) }
func (*Home) Joined() bool                                                        { panic(0) }
func (*Home) Reached() (last uint64, err error)                                   { panic(0) }
func (*Home) Reach(seq uint64) error                                              { panic(0) }
func (*Home) LedgerID() events.LedgerID                                           { panic(0) }
func (*Home) Node(c Config) string                                                { panic(0) }
func (*Home) Created() events.Instant                                             { panic(0) }
func (*Home) Elsewhere() bool                                                     { panic(0) }
func (*Home) NoteElsewhere() error                                                { panic(0) }
func (*Home) HoldsFiles() bool                                                    { panic(0) }
func (*Home) HoldsLaw() bool                                                      { panic(0) }
func (*Home) Dir() string                                                         { panic(0) }
func (*Home) KeysDir() string                                                     { panic(0) }
func (*Home) NATSDir() string                                                     { panic(0) }
func (*Home) ProjectionDir() string                                               { panic(0) }
func (*Home) AnchorDir() string                                                   { panic(0) }
func (*Home) TreeDir() string                                                     { panic(0) }
func (*Home) SpoolDir() string                                                    { panic(0) }
func (*Home) UsersFile() string                                                   { panic(0) }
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
func (*Home) LosePasskey(p LostPasskey) error                                    { panic(0) }
func (*Home) KeyChanges() ([]events.KeyChanged, error)                           { panic(0) }
func (*Home) HeadKeys() (keys []checkpoint.Verifier, err error)                  { panic(0) }
func (*Home) RotateHeads() (c events.KeyChanged, err error)                      { panic(0) }
func (*Home) RotatePayloads() (c events.KeyChanged, err error)                   { panic(0) }
func (*Home) NextLedgerKeyFile(file string) string                               { panic(0) }
func (*Home) RotateLedgerKey(file string) error                                  { panic(0) }
func (*Home) FinishLedgerKey(file string) (c events.KeyChanged, err error)       { panic(0) }
func (*Home) KeyFile(t events.Tenant, p events.Principal) (string, error)        { panic(0) }
func (*Home) LedgerKeyFile() (string, error)                                     { panic(0) }
func (*Home) PayloadKeyFile() string                                             { panic(0) }
func (*Home) PayloadKey() ([]byte, error)                                        { panic(0) }
func (*Home) Moved() (*Moved, error)                                             { panic(0) }
func (*Home) StoreMoved() (*Moved, error)                                        { panic(0) }
func (*Home) Leave(m Moved) error                                                { panic(0) }
func (*Home) LeaveStore(m Moved) error                                           { panic(0) }
func (*Home) Arrived() error                                                     { panic(0) }
func (*Home) OperationFiles() (contracts []string, others []string, err error)   { panic(0) }
func (*Home) PlaceFile() string                                                  { panic(0) }
func (*Home) Place(c Config) (was Place, is Place, difference string, err error) { panic(0) }
func (*Home) Settle(c Config, confirmed *Confirmation) error                     { panic(0) }
func (*Home) SettleBeside(c Config, name string, confirmed *Confirmation) error  { panic(0) }
func (*Home) Lose(c Config, since events.Instant) error                          { panic(0) }
func (*Home) Anchored(c Config) error                                            { panic(0) }
func (*Home) Unsaid() bool                                                       { panic(0) }
func (*Home) Retired() ([]Retired, error)                                        { panic(0) }
func (*Home) Retire(r Retired) (undo func() error, err error)                    { panic(0) }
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

type Invitation struct {
	User      events.Actor   `json:"user"`
	PublicKey string         `json:"public_key"`
	InvitedBy string         `json:"invited_by"`
	Until     events.Instant `json:"until"`
}

type LimitsConfig struct {
	Profile              string `yaml:"profile"`
	EffectRecords        int64  `yaml:"effect_records"`
	LiveBytes            Size   `yaml:"live_bytes"`
	RecordBytes          Size   `yaml:"record_bytes"`
	LogBytes             Size   `yaml:"log_bytes"`
	PreparedPerPrincipal int64  `yaml:"prepared_per_principal"`
	RequestsInFlight     int64  `yaml:"requests_in_flight"`
}

type LostPasskey struct {
	User events.Actor `json:"user"`
	ID   string       `json:"credential_id"`
}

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
}

type NotifyConfig struct {
	URL    string   `yaml:"url"`
	Format string   `yaml:"format"`
	On     Names    `yaml:"on"`
	MinAge Duration `yaml:"min_age"`
}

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

func (Place) String() string        { panic(0) }
func (Place) Same(is Place) bool    { panic(0) }
func (Place) Namable(is Place) bool { panic(0) }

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

type Rotation struct {
	User    events.User
	KeyFile string
	_       []int
}

func (*Rotation) Finish() error { panic(0) }
func (*Rotation) Undo() error   { panic(0) }

type Size int64

func (*Size) UnmarshalYAML(node ast.Node) error { panic(0) }

type TLSConfig struct {
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
	CA   string `yaml:"ca"`
}

func (TLSConfig) LoadCertificate() (*Certificate, error) { panic(0) }

type UnitConfig struct {
	Currency string `yaml:"currency"`
	Exponent *int   `yaml:"exponent"`
}

type UnitsConfig map[string]UnitConfig
