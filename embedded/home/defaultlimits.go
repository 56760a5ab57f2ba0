package home

import (
	"cmp"
	"fmt"
	"path/filepath"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// A data directory can have its own defaults for the limits that effectd.yaml omits: those of a
// restored log, or a log size that suits its disk. They are not written to effectd.yaml, which may be
// read-only or shared with other nodes.

func (h *Home) defaultLimitsFile() string { return filepath.Join(h.dir, "default-limits.json") }

// WithDefaultLimits returns the settings of a file whose omitted limits come from `defaults`, unless
// they are zero there. It replaces the defaults that [Home.LoadConfig] has applied.
func (c Config) WithDefaultLimits(defaults events.Limits) Config {
	c.defaultLimits = defaults
	return c.completeLimits(c.namedLimits)
}

// NamesPermitTTL reports whether the file sets permit_ttl.
func (c Config) NamesPermitTTL() bool { return c.namedPermitTTL != 0 }

// completeLimits returns c with the given limits, and with defaults for those that are zero.
func (c Config) completeLimits(l LimitsConfig) Config {
	d := c.defaultLimits
	l.Profile = cmp.Or(l.Profile, d.Profile)
	if l.Profile == d.Profile { // another profile has its own defaults
		setDefault(&l.EffectRecords, d.EffectRecords)
		setDefault(&l.LiveBytes, Size(d.LiveBytes))
	}
	setDefault(&l.RecordBytes, Size(d.RecordBytes))
	setDefault(&l.LogBytes, Size(d.LogBytes))
	setDefault(&l.PreparedPerPrincipal, d.PreparedPerPrincipal)
	setDefault(&l.RequestsInFlight, d.RequestsInFlight)
	c.Limits, c.PermitTTL = l, cmp.Or(c.namedPermitTTL, Duration(time.Duration(d.PermitTTLMS)*time.Millisecond))
	return c.WithDefaults()
}

// SetDefaultLimits makes the limits that c omits default to the given ones, in every later
// [Home.LoadConfig]. Removing a limit that c names still selects effectd's own default.
func (h *Home) SetDefaultLimits(c Config, d events.Limits) error {
	if c.WithDefaultLimits(d).LedgerLimits() == c.WithDefaultLimits(events.Limits{}).LedgerLimits() {
		return removeFile(h.defaultLimitsFile())
	}
	named := c.namedLimits
	for limit, value := range map[*int64]int64{
		&d.EffectRecords: named.EffectRecords, &d.LiveBytes: int64(named.LiveBytes), &d.RecordBytes: int64(named.RecordBytes),
		&d.LogBytes: int64(named.LogBytes), &d.PreparedPerPrincipal: named.PreparedPerPrincipal,
		&d.RequestsInFlight: named.RequestsInFlight, &d.PermitTTLMS: int64(c.namedPermitTTL),
	} {
		if value != 0 {
			*limit = 0
		}
	}
	return atomicfile.Write(h.defaultLimitsFile(), append(events.CanonicalOf(d), '\n'), fileMode)
}

// applyDefaultLimits completes c from the directory's defaults, if it has any.
func (h *Home) applyDefaultLimits(c *Config) error {
	var defaults events.Limits
	found, err := readJSON(h.defaultLimitsFile(), &defaults)
	if err != nil {
		return fmt.Errorf("%w; write the limits in force to %s, and delete that file", err, h.ConfigFile())
	}
	if found {
		*c = c.WithDefaultLimits(defaults)
	}
	return nil
}
