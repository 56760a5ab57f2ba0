package home

import (
	tls "crypto/tls"
	events "github.com/effectd/effectd/events"
	checkpoint "github.com/effectd/effectd/events/checkpoint"
	ast "github.com/goccy/go-yaml/ast"
	time "time"
)

type Certificate struct {
	tls.Certificate
	Name     string
	NotAfter time.Time
}

func (*Certificate) PEM() string { panic(0) }

type Config struct {
	Node             string       `yaml:"node"`
	Limits           LimitsConfig `yaml:"limits"`
	PermitTTL        Duration     `yaml:"permit_ttl"`
	ShutdownBudget   Duration     `yaml:"shutdown_budget"`
	ScrubEvery       Duration     `yaml:"scrub_every"`
	DiskReserve      Size         `yaml:"disk_reserve"`
	SpoolBytes       Size         `yaml:"spool_bytes"`
	FeedBytes        Size         `yaml:"feed_bytes"`
	FeedAge          Duration     `yaml:"feed_age"`
	DenialBytes      Size         `yaml:"denial_bytes"`
	RequestBytes     Size         `yaml:"request_bytes"`
	PayloadBytes     Size         `yaml:"payload_bytes"`
	PayloadKeep      Duration     `yaml:"payload_keep"`
	CheckpointEvents int64        `yaml:"checkpoint_events"`
	CheckpointEvery  Duration     `yaml:"checkpoint_every"`
	Replicas         int          `yaml:"replicas"`
	TLS              TLSConfig    `yaml:"tls"`
}

func (Config) Validate() error             { panic(0) }
func (Config) WithDefaults() Config        { panic(0) }
func (Config) LedgerLimits() events.Limits { panic(0) }

type Duration int64

func (*Duration) UnmarshalYAML(node ast.Node) error { panic(0) }

type Home struct {
	_ int
}

func (*Home) LoadConfig() (Config, error)                                      { panic(0) }
func (*Home) HeadKeyFile() string                                              { panic(0) }
func (*Home) HeadKey() (*checkpoint.Key, error)                                { panic(0) }
func (*Home) MakeHeadKey() error                                               { panic(0) }
func (*Home) Joined() bool                                                     { panic(0) }
func (*Home) LedgerID() events.LedgerID                                        { panic(0) }
func (*Home) Node(c Config) string                                             { panic(0) }
func (*Home) Created() events.Instant                                          { panic(0) }
func (*Home) Elsewhere() bool                                                  { panic(0) }
func (*Home) HoldsLaw() bool                                                   { panic(0) }
func (*Home) Dir() string                                                      { panic(0) }
func (*Home) KeysDir() string                                                  { panic(0) }
func (*Home) NATSDir() string                                                  { panic(0) }
func (*Home) ProjectionDir() string                                            { panic(0) }
func (*Home) AnchorDir() string                                                { panic(0) }
func (*Home) TreeDir() string                                                  { panic(0) }
func (*Home) SpoolDir() string                                                 { panic(0) }
func (*Home) UsersFile() string                                                { panic(0) }
func (*Home) ConfigDir() string                                                { panic(0) }
func (*Home) ConfigFile() string                                               { panic(0) }
func (*Home) PolicyFile() string                                               { panic(0) }
func (*Home) OperationsDir() string                                            { panic(0) }
func (*Home) RetiredFile() string                                              { panic(0) }
func (*Home) SecretsDir() string                                               { panic(0) }
func (*Home) KeyFile(t events.Tenant, p events.Principal) (string, error)      { panic(0) }
func (*Home) LedgerKeyFile() (string, error)                                   { panic(0) }
func (*Home) PayloadKeyFile() string                                           { panic(0) }
func (*Home) PayloadKey() ([]byte, error)                                      { panic(0) }
func (*Home) OperationFiles() (contracts []string, others []string, err error) { panic(0) }
func (*Home) Retired() ([]Retired, error)                                      { panic(0) }
func (*Home) Retire(r Retired) (undo func() error, err error)                  { panic(0) }
func (*Home) ServerConfig(keyFile string, store string) (string, error)        { panic(0) }
func (*Home) Users() ([]events.User, error)                                    { panic(0) }
func (*Home) AddUser(n NewUser) (u events.User, keyFile string, err error)     { panic(0) }
func (*Home) RemoveUser(t events.Tenant, p events.Principal) error             { panic(0) }

type LimitsConfig struct {
	Profile              string `yaml:"profile"`
	EffectRecords        int64  `yaml:"effect_records"`
	LiveBytes            Size   `yaml:"live_bytes"`
	RecordBytes          Size   `yaml:"record_bytes"`
	LogBytes             Size   `yaml:"log_bytes"`
	PreparedPerPrincipal int64  `yaml:"prepared_per_principal"`
	RequestsInFlight     int64  `yaml:"requests_in_flight"`
}

type NewUser struct {
	Tenant     events.Tenant
	Principal  events.Principal
	Role       events.Role
	Operations []string
	PublicKey  string
}

type Retired struct {
	Operation events.OperationName `yaml:"operation" json:"operation"`
	Version   int64                `yaml:"version" json:"version"`
}

type Size int64

func (*Size) UnmarshalYAML(node ast.Node) error { panic(0) }

type TLSConfig struct {
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
	CA   string `yaml:"ca"`
}

func (TLSConfig) LoadCertificate() (*Certificate, error) { panic(0) }
