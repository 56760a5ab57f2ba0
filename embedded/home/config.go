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
	"github.com/effectd/effectd/events/base/duration"
	"github.com/effectd/effectd/events/objectstore"
)

// To add a setting:
//
//  1. Add its field to [Config], with its range in Validate and its default in WithDefaults.
//  2. Add its key to template.go.
//  3. Regenerate the reference from the field's comment, as cmd/effectd/internal/e2e/doc.go describes.

// Config is the content of effectd.yaml. [Config.WithDefaults] replaces zero values with defaults.
// The comments of its fields become the tables in docs/reference/configuration.md.
type Config struct {
	// Format is the version of the file format. In a file with a later format, effectd ignores the
	// keys that it does not know.
	Format int `yaml:"format"`
	// Revision numbers the configuration directory's content. With `serve --watch`, a node applies
	// the files when the number is higher than the last one applied. See
	// docs/operations/changing-policy.md#applying-files-by-revision.
	// Values: integer, from 1.
	Revision int64 `yaml:"revision"`
	// Node is the node's name in the log. effectd appends an ID to it.
	// Values: 1 to 64 characters of `a-z 0-9 - _`.
	// Default: the host name.
	Node string `yaml:"node"`
	// Place is a name for the directory's location, for containers whose machine ID or path
	// changes. Give each ledger a unique name. See docs/operations/backups.md#move-a-ledger.
	// Values: one line, up to 256 bytes.
	// Default: the machine and path.
	Place string `yaml:"place"`
	// ShutdownBudget is how long a node that is shutting down waits for sends in progress. The default
	// covers the longest possible `timeout`.
	// Values: duration, 1ms to 1h.
	ShutdownBudget Duration `yaml:"shutdown_budget"`
	// FailoverTimeout is how long the leader may be silent before a standby takes over. Other
	// timeouts between nodes scale with it. Use the same value on every node.
	// Values: duration, 2s to 1h.
	FailoverTimeout Duration `yaml:"failover_timeout"`
	// Replicas is the minimum number of log replicas on an external server. The embedded server
	// keeps one.
	// Values: integer, 1 to 5.
	Replicas int `yaml:"replicas"`
	// Limits are the ledger's resource limits. Like the policy, they take effect only after they
	// have been loaded into the log.
	Limits LimitsConfig `yaml:"limits"`
	// PermitTTL is the maximum lifetime of a permit. An effect that is not sent within that time
	// expires, even if its operation's `expires` is longer.
	// Values: duration, 1s to 8760h.
	// Default: unlimited in a new ledger.
	PermitTTL Duration `yaml:"permit_ttl"`
	// DiskReserve is the free disk space below which new effects are refused.
	// Values: size, at least 1 MiB.
	DiskReserve Size `yaml:"disk_reserve"`
	// Compression is the compression of new, full blocks of the log. `s2` saves space, but slows
	// down startup after a crash. See docs/performance.md#large-ledgers.
	// Values: `none` or `s2`.
	Compression string `yaml:"compression"`
	// ScrubEvery is how often the whole log is reread and checked in the background.
	// Values: duration, 1m to 8760h.
	ScrubEvery Duration `yaml:"scrub_every"`
	// SpoolBytes is the space for results that have not been written to the log yet. Each send in flight
	// reserves 32 KiB.
	// Values: size, at least 1 MiB.
	SpoolBytes Size `yaml:"spool_bytes"`
	// FeedBytes is the size of the feed. The oldest events are dropped.
	// Values: size, at least 1 MiB.
	FeedBytes Size `yaml:"feed_bytes"`
	// FeedAge is how long the feed keeps an event.
	// Values: duration, at least 1m.
	// Default: unlimited.
	FeedAge Duration `yaml:"feed_age"`
	// DenialBytes is the size of the denial stream. The oldest denials are dropped.
	// Values: size, at least 1 MiB.
	DenialBytes Size `yaml:"denial_bytes"`
	// RequestBytes is the size of the request queue.
	// Values: size, at least 1 MiB.
	RequestBytes Size `yaml:"request_bytes"`
	// QueuedPerPrincipal is the number of requests that one producer can queue. Lowering it does not
	// affect an existing queue. See docs/reference/protocol.md#the-size-of-the-queue.
	// Values: integer, 1 to 100,000,000.
	// Default: computed from `request_bytes`; `20000` in a new ledger.
	QueuedPerPrincipal int64 `yaml:"queued_per_principal"`
	// PayloadBytes is the space for protected payloads. When it is full, new protected effects are
	// refused.
	// Values: size, at least 1 MiB.
	// Default: a quarter of `limits.log_bytes`, at least `1GiB`.
	PayloadBytes Size `yaml:"payload_bytes"`
	// PayloadKeep is how long a protected payload is kept after its effect ends.
	// Values: duration, at least 1ms.
	PayloadKeep Duration `yaml:"payload_keep"`
	// PayloadOverwrite is whether an external server erases each expired payload at once, for which
	// it writes up to 8 MiB. See docs/operations/users.md#overwriting.
	// Values: boolean.
	// Default: `false`.
	PayloadOverwrite bool `yaml:"payload_overwrite"`
	// ResponseBytes is the space for kept responses.
	// Values: size, at least 4 MiB.
	ResponseBytes Size `yaml:"response_bytes"`
	// ResponseKeep is how long a response is kept, unless its operation sets `response_keep`.
	// Values: duration, at least 1s.
	ResponseKeep Duration `yaml:"response_keep"`
	// Backup is where the node maintains a backup of the log, protected payloads and queued
	// requests. Put a directory on another disk, preferably on another machine. See
	// docs/operations/backups.md.
	// Values: directory or `s3://` URL.
	Backup string `yaml:"backup"`
	// BackupEvery is how often the backup is updated.
	// Values: duration, 10ms to 24h.
	BackupEvery Duration `yaml:"backup_every"`
	// Archive configures the archive of old entries.
	Archive ArchiveConfig `yaml:"archive"`
	// CheckpointEvents is the number of new events after which the log's head is signed.
	// Values: positive integer.
	CheckpointEvents int64 `yaml:"checkpoint_events"`
	// CheckpointEvery is the time after which a head is signed, if there are new events.
	// Values: duration, 10ms to 24h.
	CheckpointEvery Duration `yaml:"checkpoint_every"`
	// TLS configures encryption for client connections.
	TLS TLSConfig `yaml:"tls"`
	// Console configures the web console.
	Console ConsoleConfig `yaml:"console"`
	// Units specifies how the console and reports display amounts, as in `units: {yen: {currency:
	// JPY, exponent: 0}}`. `exponent` is the number of decimals in a stored amount, from 0 to 18.
	// See docs/guides/console.md#amounts.
	Units *UnitsConfig `yaml:"units"` // a pointer keeps Config comparable
	// API configures the HTTP API.
	API APIConfig `yaml:"api"`
	// Notify configures notifications.
	Notify NotifyConfig `yaml:"notify"`

	limited  bool // whether the file sets at least one limit
	sized    bool // whether the file sets the size or retention of an auxiliary stream
	restored bool // see [Config.IsRestored]

	namedPayloadBytes bool

	namedLimits    LimitsConfig // the limits in the file, without defaults
	namedPermitTTL Duration
	defaultLimits  events.Limits // see [Config.WithDefaultLimits]
	withheldBackup string
	restoredEntry  RestoredEntry
}

// LimitsConfig selects a limits profile and overrides its values (specification section 14).
type LimitsConfig struct {
	// Profile selects the defaults of `effect_records` and `live_bytes`. The profile `service` is
	// limited only by the log and the disk.
	// Values: `local` or `service`.
	// Default: `local`; `init` writes `service`.
	Profile string `yaml:"profile"`
	// EffectRecords is the number of retained effects.
	// Values: integer, 1 to 100,000,000.
	// Default: `10000` with `local`, otherwise unlimited.
	EffectRecords int64 `yaml:"effect_records"`
	// LiveBytes is the total size of the encoded records of retained effects.
	// Values: size, 1 MiB to 1 TiB.
	// Default: `64MiB` with `local`, otherwise unlimited.
	LiveBytes Size `yaml:"live_bytes"`
	// RecordBytes is the size of one record, including its envelope.
	// Values: size, 4 KiB to 256 KiB.
	RecordBytes Size `yaml:"record_bytes"`
	// LogBytes is the size of the log's stream, which does not include archived entries.
	// Values: size, at least 1 MiB.
	// Default: `1GiB`; half of the free disk space in a new ledger on the embedded server.
	LogBytes Size `yaml:"log_bytes"`
	// PreparedPerPrincipal is the number of waiting effects per principal.
	// Values: integer, 1 to 100,000,000.
	PreparedPerPrincipal int64 `yaml:"prepared_per_principal"`
	// RequestsInFlight is the number of concurrent requests per principal. Requests for
	// `effect.changes` have a separate quota of the same size.
	// Values: integer, 1 to 1,048,576.
	RequestsInFlight int64 `yaml:"requests_in_flight"`
}

const (
	kib = 1 << 10
	mib = 1 << 20
	gib = 1 << 30
	tib = 1 << 40

	// maxRecordBytes ensures that the largest event fits in one 512 KiB entry.
	maxRecordBytes = 256 * kib
	minLogBytes    = 1 * mib
	maxRecords     = 100_000_000
)

// Load opens a ledger's directory like [Open], and reads its settings.
func Load(dir, configDir string) (*Home, Config, error) {
	h, err := Open(dir, configDir)
	if err != nil {
		return nil, Config{}, err
	}
	c, err := h.LoadConfig()
	return h, c, err
}

// LoadConfig reads effectd.yaml, if it exists, and applies the defaults.
func (h *Home) LoadConfig() (Config, error) {
	text, err := os.ReadFile(h.ConfigFile())
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return Config{}, fmt.Errorf("read configuration: %w", err)
	}
	c, err := parseConfig(h.ConfigFile(), text, h.parseFile)
	c.ResolvePaths(h.ConfigDir())
	c.Backup = cmp.Or(h.backup, c.Backup)
	// Make the path absolute, because it is recorded in the log for other processes to use.
	if err == nil && c.Archive.Dir != "" && !objectstore.IsURL(c.Archive.Dir) {
		c.Archive.Dir, err = filepath.Abs(c.Archive.Dir)
	}
	if err == nil {
		err = h.applyDefaultLimits(&c)
	}
	if err == nil {
		err = h.withhold(&c)
	}
	return c, err
}

// ResolvePaths joins the relative paths in the settings to a configuration directory.
func (c *Config) ResolvePaths(dir string) {
	for _, file := range []*string{&c.TLS.Cert, &c.TLS.Key, &c.TLS.CA, &c.Backup, &c.Archive.Dir} {
		if *file != "" && !filepath.IsAbs(*file) && !objectstore.IsURL(*file) {
			*file = filepath.Join(dir, *file)
		}
	}
}

// UseBackup makes [Home.LoadConfig] replace the `backup` setting with a location, unless that is
// empty.
func (h *Home) UseBackup(location string) { h.backup = location }

// ParseConfig parses a configuration. For an unknown key or a value of the wrong type, the error
// includes the file, line and key. The file argument is used only in errors.
func ParseConfig(file string, text []byte) (Config, error) {
	return parseConfig(file, text, ParseYAML)
}

func parseConfig(file string, text []byte, parse func(file string, text []byte, into any) error) (Config, error) {
	var c Config
	if err := checkIntegers(file, text); err != nil {
		return Config{}, err
	}
	if err := parse(file, text, &c); err != nil {
		return Config{}, err
	}
	if c.QueuedPerPrincipal < 1 || c.QueuedPerPrincipal > maxRecords {
		if at := findValue(file, text, "queued_per_principal"); at != nil {
			return Config{}, fmt.Errorf("%s:%d:%d: queued_per_principal: must be between 1 and %d", file, at.Line, at.Column, maxRecords)
		}
	}
	if err := c.Validate(); err != nil {
		return Config{}, fmt.Errorf("%s: %w", file, err)
	}
	c.namedLimits, c.namedPermitTTL, c.namedPayloadBytes = c.Limits, c.PermitTTL, c.PayloadBytes != 0
	c.limited = c.Limits != LimitsConfig{} || c.PermitTTL != 0
	c.sized = cmp.Or(c.FeedBytes, c.DenialBytes, c.RequestBytes, c.PayloadBytes, c.ResponseBytes) != 0 || c.FeedAge != 0
	return c.WithDefaults(), nil
}

// NamesLimits reports whether the configuration file explicitly sets at least one ledger limit. If
// it does, any limits that it omits take their default values.
func (c Config) NamesLimits() bool { return c.limited }

// WithDefaultProfile returns the settings of a file as if it named the profile, unless it names one.
func (c Config) WithDefaultProfile(profile string) Config {
	limits := c.namedLimits
	limits.Profile = cmp.Or(limits.Profile, profile)
	c.Limits = c.completeLimits(limits).Limits
	return c.WithDefaults()
}

// Validate checks the configuration and returns a single error that joins all the problems it
// finds.
func (c Config) Validate() error {
	var errs []error
	checkRange := func(key string, v, least, most int64) {
		if v != 0 && (v < least || v > most) {
			errs = append(errs, fmt.Errorf("%s: must be between %d and %d", key, least, most))
		}
	}
	for key, location := range map[string]string{"backup": c.Backup, "archive.dir": c.Archive.Dir} {
		if err := objectstore.CheckURL(location); err != nil && objectstore.IsURL(location) {
			errs = append(errs, fmt.Errorf("%s: %w", key, err))
		}
	}
	if c.Node != "" && !events.ValidToken(c.Node) {
		errs = append(errs, errors.New("node: must be 1 to 64 characters from a-z 0-9 - _"))
	}
	if len(c.Place) > 256 || strings.ContainsFunc(c.Place, unicode.IsControl) {
		errs = append(errs, errors.New("place: must be a single line of at most 256 bytes"))
	}
	if l := c.Limits; l.Profile != "" && l.Profile != ProfileLocal && l.Profile != ProfileService {
		errs = append(errs, errors.New("limits.profile: must be \"local\" or \"service\""))
	}
	if c.Compression != "" && c.Compression != "none" && c.Compression != CompressionS2 {
		errs = append(errs, errors.New("compression: must be \"none\" or \"s2\""))
	}
	checkRange("limits.effect_records", c.Limits.EffectRecords, 1, maxRecords)
	checkRange("limits.live_bytes", int64(c.Limits.LiveBytes), mib, 1<<40)
	checkRange("limits.record_bytes", int64(c.Limits.RecordBytes), 4*kib, maxRecordBytes)
	checkRange("limits.log_bytes", int64(c.Limits.LogBytes), minLogBytes, 1<<50)
	checkRange("limits.prepared_per_principal", c.Limits.PreparedPerPrincipal, 1, maxRecords)
	checkRange("queued_per_principal", c.QueuedPerPrincipal, 1, maxRecords)
	checkRange("response_bytes", int64(c.ResponseBytes), 4*mib, 1<<50)
	checkRange("limits.requests_in_flight", c.Limits.RequestsInFlight, 1, 1<<20)
	for key, v := range map[string]Size{"disk_reserve": c.DiskReserve, "spool_bytes": c.SpoolBytes, "feed_bytes": c.FeedBytes,
		"denial_bytes": c.DenialBytes, "request_bytes": c.RequestBytes, "payload_bytes": c.PayloadBytes} {
		checkRange(key, int64(v), mib, 1<<50)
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
	} {
		if v := time.Duration(d.v); v != 0 && (v < d.least || v > d.most) {
			errs = append(errs, fmt.Errorf("%s: must be between %s and %s", d.key, duration.Format(d.least), duration.Format(d.most)))
		}
	}
	errs = append(errs, c.Notify.validate()...)
	errs = append(errs, c.Units.validate()...)
	errs = append(errs, c.Console.OIDC.validate()...)
	errs = append(errs, c.Archive.validate(), c.API.validate(), c.Console.validate())
	checkRange("revision", c.Revision, 1, events.MaxAmount)
	checkRange("checkpoint_events", c.CheckpointEvents, 1, events.MaxAmount)
	checkRange("replicas", int64(c.Replicas), 1, 5)
	if (c.TLS.Cert == "") != (c.TLS.Key == "") {
		errs = append(errs, errors.New("tls: \"cert\" and \"key\" must be set together"))
	}
	return errors.Join(errs...)
}

// These are the valid values of [LimitsConfig.Profile].
const (
	ProfileLocal   = "local"   // limits the number of records; for development and tests
	ProfileService = "service" // limited only by log size and disk space
)

// DefaultFailoverTimeout is both the default and the minimum value of [Config.FailoverTimeout].
const DefaultFailoverTimeout = 2 * time.Second

// CompressionS2 makes the NATS server compress full log blocks with S2.
const CompressionS2 = "s2"

// WithDefaults returns a copy of c with every zero value replaced by its default.
func (c Config) WithDefaults() Config {
	setDefault(&c.Format, FileFormat)
	c.Node = cmp.Or(c.Node, hostName())
	l := &c.Limits
	l.Profile = cmp.Or(l.Profile, ProfileLocal)
	if l.Profile == ProfileLocal {
		setDefault(&l.EffectRecords, 10_000)
		setDefault(&l.LiveBytes, 64*mib)
	}
	setDefault(&l.RecordBytes, 64*kib)
	setDefault(&l.LogBytes, 1*gib)
	setDefault(&l.PreparedPerPrincipal, 1000)
	setDefault(&l.RequestsInFlight, 1024)
	setDefault(&c.ShutdownBudget, Duration(10*time.Minute))
	setDefault(&c.FailoverTimeout, Duration(DefaultFailoverTimeout))
	setDefault(&c.BackupEvery, Duration(time.Minute))
	setDefault(&c.ScrubEvery, Duration(24*time.Hour))
	setDefault(&c.DiskReserve, 256*mib)
	setDefault(&c.SpoolBytes, 64*mib)
	setDefault(&c.FeedBytes, 1*gib)
	setDefault(&c.DenialBytes, 64*mib)
	setDefault(&c.RequestBytes, 256*mib)
	setDefault(&c.PayloadBytes, 1*gib)
	setDefault(&c.PayloadKeep, Duration(720*time.Hour))
	setDefault(&c.ResponseBytes, 256*mib)
	setDefault(&c.ResponseKeep, Duration(168*time.Hour))
	setDefault(&c.CheckpointEvents, 10_000)
	setDefault(&c.CheckpointEvery, Duration(10*time.Second))
	setDefault(&c.Replicas, 3)
	setDefault(&c.Compression, "none")
	c.Console = c.Console.withDefaults()
	c.Archive = c.Archive.withDefaults()
	c.Notify = c.Notify.withDefaults()
	return c
}

func setDefault[T comparable](v *T, def T) {
	var zero T
	if *v == zero {
		*v = def
	}
}

// LedgerLimits returns the limits in the form that the log records. The permit TTL is zero if the
// file does not set it, because its default depends on the log format in which the ledger was
// created.
func (c Config) LedgerLimits() events.Limits {
	c = c.WithDefaults()
	return events.Limits{
		Profile: c.Limits.Profile, EffectRecords: c.Limits.EffectRecords, LiveBytes: int64(c.Limits.LiveBytes),
		RecordBytes: int64(c.Limits.RecordBytes), LogBytes: int64(c.Limits.LogBytes),
		PreparedPerPrincipal: c.Limits.PreparedPerPrincipal, RequestsInFlight: c.Limits.RequestsInFlight,
		PermitTTLMS: time.Duration(c.PermitTTL).Milliseconds(),
	}
}

// hostName returns the host name, sanitized so that it is valid as a node name.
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
	name = name[:min(len(name), 64)]
	if !events.ValidToken(name) {
		return "node"
	}
	return name
}
