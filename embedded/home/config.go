package home

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unicode"

	"github.com/effectd/effectd/events"
)

// Config is effectd.yaml. Zero means default; [Config.WithDefaults] fills them in.
type Config struct {
	// Format is that of the file (default: 1). Of a later one, what this program does not know is
	// left out.
	Format int `yaml:"format"`
	// Node names this node in the log (default: the host's name).
	Node string `yaml:"node"`
	// Limits are the bounds of the ledger, proposed to the log as the owner's other files are.
	Limits LimitsConfig `yaml:"limits"`
	// PermitTTL is from issue to expiry of a permit, at most (default 300 s).
	PermitTTL Duration `yaml:"permit_ttl"`
	// ShutdownBudget is what running sends get at a stop (default 30 s).
	ShutdownBudget Duration `yaml:"shutdown_budget"`
	// ScrubEvery is how often the whole log is read again (default 24 h).
	ScrubEvery Duration `yaml:"scrub_every"`
	// DiskReserve is the free space below which no new effect is written (default 256 MiB).
	DiskReserve Size `yaml:"disk_reserve"`
	// SpoolBytes bounds the results that wait for the ledger (default 64 MiB).
	SpoolBytes Size `yaml:"spool_bytes"`
	// FeedBytes bounds the feed, oldest dropped (default 1 GiB).
	FeedBytes Size `yaml:"feed_bytes"`
	// FeedAge is how long the feed keeps an event (default: as long as there is room).
	FeedAge Duration `yaml:"feed_age"`
	// DenialBytes bounds the denials, oldest dropped (default 64 MiB).
	DenialBytes Size `yaml:"denial_bytes"`
	// RequestBytes bounds the intake that waits (default 256 MiB).
	RequestBytes Size `yaml:"request_bytes"`
	// PayloadBytes bounds the protected payloads (default 1 GiB).
	PayloadBytes Size `yaml:"payload_bytes"`
	// PayloadKeep is how long a protected payload outlives its effect's end (default 720 h).
	PayloadKeep Duration `yaml:"payload_keep"`
	// ResponseBytes limits the size of all kept responses (default 256 MiB).
	ResponseBytes Size `yaml:"response_bytes"`
	// ResponseKeep is how long a service's response is kept (default 168 h).
	ResponseKeep Duration `yaml:"response_keep"`
	// CheckpointEvents is after how many events a head of the log is signed (default 10,000).
	CheckpointEvents int64 `yaml:"checkpoint_events"`
	// CheckpointEvery is after how long one is, if there is anything new (default 10 s).
	CheckpointEvery Duration `yaml:"checkpoint_every"`
	// Place is the owner's word for where the directory is, instead of machine and path.
	Place string `yaml:"place"`
	// Console is where people reach the web console.
	Console ConsoleConfig `yaml:"console"`
	// Notify is whom to tell what waits for a person.
	Notify NotifyConfig `yaml:"notify"`
	// Compression is how new blocks of the log are stored: none (default), or s2.
	Compression string `yaml:"compression"`
	// Replicas is the least number of copies of the log on an external server
	// (default 3); the embedded server keeps one.
	Replicas int `yaml:"replicas"`
	// FailoverTimeout is how long the leader of several nodes may be silent before a standby takes
	// over (default 2 s). The other timeouts between nodes grow in proportion.
	FailoverTimeout Duration `yaml:"failover_timeout"`
	// Backup is a directory, best on another machine's disk, that the node keeps a copy of log,
	// protected payloads and waiting requests in (default: none), and BackupEvery how often
	// (default 1 min).
	Backup      string   `yaml:"backup"`
	BackupEvery Duration `yaml:"backup_every"`
	// TLS encrypts the connections of users.
	TLS TLSConfig `yaml:"tls"`

	limited bool // the file names a limit
}

// LimitsConfig is the profile and what differs from it (SPEC 14).
type LimitsConfig struct {
	Profile              string `yaml:"profile"`
	EffectRecords        int64  `yaml:"effect_records"`
	LiveBytes            Size   `yaml:"live_bytes"`
	RecordBytes          Size   `yaml:"record_bytes"`
	LogBytes             Size   `yaml:"log_bytes"`
	PreparedPerPrincipal int64  `yaml:"prepared_per_principal"`
	RequestsInFlight     int64  `yaml:"requests_in_flight"`
}

const (
	kib = 1 << 10
	mib = 1 << 20
	gib = 1 << 30
	tib = 1 << 40

	// maxRecordBytes keeps an event of the largest kind within one entry of 512 KiB.
	maxRecordBytes = 256 * kib
	minLogBytes    = 1 * mib
	maxRecords     = 100_000_000
)

// LoadConfig reads effectd.yaml, which may be missing, and fills in the defaults.
func (h *Home) LoadConfig() (Config, error) {
	text, err := os.ReadFile(h.ConfigFile())
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return Config{}, fmt.Errorf("configuration: %w", err)
	}
	c, err := parseConfig(h.ConfigFile(), text, h.parseFile)
	for _, file := range []*string{&c.TLS.Cert, &c.TLS.Key, &c.TLS.CA, &c.Backup} {
		if *file != "" && !filepath.IsAbs(*file) {
			*file = filepath.Join(h.ConfigDir(), *file)
		}
	}
	return c, err
}

// ParseConfig reads a configuration. An unknown key, or a value of the wrong
// kind, is an error that names file, line and key. file is only a name.
func ParseConfig(file string, text []byte) (Config, error) {
	return parseConfig(file, text, ParseYAML)
}

func parseConfig(file string, text []byte, parse func(file string, text []byte, into any) error) (Config, error) {
	var c Config
	if err := wholeNumbers(file, text); err != nil {
		return Config{}, err
	}
	if err := parse(file, text, &c); err != nil {
		return Config{}, err
	}
	if err := c.Validate(); err != nil {
		return Config{}, fmt.Errorf("%s: %w", file, err)
	}
	c.limited = c.Limits != LimitsConfig{} || c.PermitTTL != 0
	return c.WithDefaults(), nil
}

// NamesLimits says that the file names a limit of the ledger, so that the others are meant
// to have their defaults.
func (c Config) NamesLimits() bool { return c.limited }

// Validate reports every fault at once.
func (c Config) Validate() error {
	var faults []error
	within := func(key string, v, least, most int64) {
		if v != 0 && (v < least || v > most) {
			faults = append(faults, fmt.Errorf("%s: want %d to %d", key, least, most))
		}
	}
	if c.Node != "" && !events.ValidToken(c.Node) {
		faults = append(faults, errors.New("node: want 1 to 64 characters of a-z 0-9 - _"))
	}
	if len(c.Place) > 256 || strings.ContainsFunc(c.Place, unicode.IsControl) {
		faults = append(faults, errors.New("place: want one line of at most 256 bytes"))
	}
	if l := c.Limits; l.Profile != "" && l.Profile != ProfileLocal && l.Profile != ProfileService {
		faults = append(faults, errors.New("limits.profile: want local or service"))
	}
	if c.Compression != "" && c.Compression != "none" && c.Compression != CompressionS2 {
		faults = append(faults, errors.New("compression: want none or s2"))
	}
	within("limits.effect_records", c.Limits.EffectRecords, 1, maxRecords)
	within("limits.live_bytes", int64(c.Limits.LiveBytes), mib, 1<<40)
	within("limits.record_bytes", int64(c.Limits.RecordBytes), 4*kib, maxRecordBytes)
	within("limits.log_bytes", int64(c.Limits.LogBytes), minLogBytes, 1<<50)
	within("limits.prepared_per_principal", c.Limits.PreparedPerPrincipal, 1, maxRecords)
	within("response_bytes", int64(c.ResponseBytes), 4*mib, 1<<50)
	within("limits.requests_in_flight", c.Limits.RequestsInFlight, 1, 1<<20)
	for key, v := range map[string]Size{"disk_reserve": c.DiskReserve, "spool_bytes": c.SpoolBytes, "feed_bytes": c.FeedBytes,
		"denial_bytes": c.DenialBytes, "request_bytes": c.RequestBytes, "payload_bytes": c.PayloadBytes} {
		within(key, int64(v), mib, 1<<50)
	}
	for _, d := range []struct {
		key         string
		v           Duration
		least, most time.Duration
	}{
		{"permit_ttl", c.PermitTTL, time.Second, 365 * 24 * time.Hour},
		{"shutdown_budget", c.ShutdownBudget, time.Millisecond, time.Hour},
		{"failover_timeout", c.FailoverTimeout, DefaultFailoverTimeout, time.Hour},
		{"checkpoint_every", c.CheckpointEvery, 10 * time.Millisecond, 24 * time.Hour},
		{"backup_every", c.BackupEvery, 10 * time.Millisecond, 24 * time.Hour},
		{"scrub_every", c.ScrubEvery, time.Minute, 365 * 24 * time.Hour},
		{"payload_keep", c.PayloadKeep, time.Millisecond, 100 * 365 * 24 * time.Hour},
		{"response_keep", c.ResponseKeep, time.Second, 100 * 365 * 24 * time.Hour},
		{"feed_age", c.FeedAge, time.Minute, 100 * 365 * 24 * time.Hour},
		{"notify.min_age", c.Notify.MinAge, time.Millisecond, 365 * 24 * time.Hour},
	} {
		if v := time.Duration(d.v); v != 0 && (v < d.least || v > d.most) {
			faults = append(faults, fmt.Errorf("%s: want %v to %v", d.key, d.least, d.most))
		}
	}
	faults = append(faults, c.Notify.validate()...)
	if err := c.Console.validate(); err != nil {
		faults = append(faults, err)
	}
	within("checkpoint_events", c.CheckpointEvents, 1, events.MaxAmount)
	within("replicas", int64(c.Replicas), 1, 5)
	if (c.TLS.Cert == "") != (c.TLS.Key == "") {
		faults = append(faults, errors.New("tls: cert and key go together"))
	}
	return errors.Join(faults...)
}

// The profiles of limits.
const (
	ProfileLocal   = "local"   // bounded by records: for one machine and its tests
	ProfileService = "service" // bounded by the log and the disk
)

// DefaultFailoverTimeout is the default, and the minimum, of [Config.FailoverTimeout].
const DefaultFailoverTimeout = 2 * time.Second

// CompressionS2 has the server compress blocks of the log that are full.
const CompressionS2 = "s2"

// WithDefaults replaces every zero by its default.
func (c Config) WithDefaults() Config {
	or(&c.Format, FileFormat)
	c.Node = cmp.Or(c.Node, hostName())
	l := &c.Limits
	l.Profile = cmp.Or(l.Profile, ProfileLocal)
	if l.Profile == ProfileLocal {
		or(&l.EffectRecords, 10_000)
		or(&l.LiveBytes, 64*mib)
	}
	or(&l.RecordBytes, 64*kib)
	or(&l.LogBytes, 1*gib)
	or(&l.PreparedPerPrincipal, 1000)
	or(&l.RequestsInFlight, 1024)
	or(&c.PermitTTL, Duration(300*time.Second))
	or(&c.ShutdownBudget, Duration(30*time.Second))
	or(&c.FailoverTimeout, Duration(DefaultFailoverTimeout))
	or(&c.BackupEvery, Duration(time.Minute))
	or(&c.ScrubEvery, Duration(24*time.Hour))
	or(&c.DiskReserve, 256*mib)
	or(&c.SpoolBytes, 64*mib)
	or(&c.FeedBytes, 1*gib)
	or(&c.DenialBytes, 64*mib)
	or(&c.RequestBytes, 256*mib)
	or(&c.PayloadBytes, 1*gib)
	or(&c.PayloadKeep, Duration(720*time.Hour))
	or(&c.ResponseBytes, 256*mib)
	or(&c.ResponseKeep, Duration(168*time.Hour))
	or(&c.CheckpointEvents, 10_000)
	or(&c.CheckpointEvery, Duration(10*time.Second))
	or(&c.Replicas, 3)
	or(&c.Compression, "none")
	c.Console = c.Console.withDefaults()
	or(&c.Notify.Format, formatJSON)
	or(&c.Notify.On, Names(strings.Join(NotifyKinds(), " ")))
	return c
}

func or[T comparable](v *T, def T) {
	var zero T
	if *v == zero {
		*v = def
	}
}

// LedgerLimits are the limits as the log records them.
func (c Config) LedgerLimits() events.Limits {
	c = c.WithDefaults()
	return events.Limits{
		Profile: c.Limits.Profile, EffectRecords: c.Limits.EffectRecords, LiveBytes: int64(c.Limits.LiveBytes),
		RecordBytes: int64(c.Limits.RecordBytes), LogBytes: int64(c.Limits.LogBytes),
		PreparedPerPrincipal: c.Limits.PreparedPerPrincipal, RequestsInFlight: c.Limits.RequestsInFlight,
		PermitTTLMS: time.Duration(c.PermitTTL).Milliseconds(),
	}
}

// hostName is the host's name as a token.
func hostName() string {
	name, err := os.Hostname()
	if err != nil {
		return "node"
	}
	name = strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' || r == '-' || r == '_' {
			return r
		}
		return '-'
	}, strings.ToLower(name))
	if name = name[:min(len(name), 64)]; !events.ValidToken(name) {
		return "node"
	}
	return name
}
