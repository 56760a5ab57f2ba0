package home

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/effectd/effectd/events/base/duration"
)

// ArchiveConfig configures the archive, which stores old entries that are moved out of the log's
// stream.
type ArchiveConfig struct {
	// Dir is where old entries are archived. Every node must be able to read it. For an existing
	// ledger, also run `effectd archive enable`. See docs/operations/capacity.md#archiving.
	// Values: directory or `s3://` URL.
	Dir string `yaml:"dir"`
	// Keep is how long entries stay in the stream.
	// Values: duration or days, 0s to 100 years.
	// Default: `30d`.
	Keep Retention `yaml:"keep"`

	withheld bool // see [ArchiveConfig.IsWithheld]
}

func (c ArchiveConfig) validate() error {
	if c.Dir == "" && c.Keep != 0 {
		return errors.New("archive.dir: required when archive.keep is set")
	}
	return nil
}

func (c ArchiveConfig) withDefaults() ArchiveConfig {
	if c.Dir != "" {
		setDefault(&c.Keep, Retention(30*day))
	}
	return c
}

// A Retention is a duration for which 0s does not select the default.
type Retention time.Duration

const (
	day          = 24 * time.Hour
	maxRetention = 100 * 365 * day
)

// ParseRetention parses a duration of at most 100 years.
func ParseRetention(text string) (time.Duration, error) {
	d, err := duration.Parse(text)
	if err != nil {
		return 0, fmt.Errorf("expected a duration: %w", err)
	}
	if d < 0 || d > maxRetention {
		return 0, errors.New("expected a duration between 0s and 100 years, such as 30d, 12h or 0s")
	}
	return d, nil
}

// UnmarshalYAML parses a retention period. It stores an explicit "0s" as one nanosecond, because
// the zero value would be replaced by the default.
func (r *Retention) UnmarshalYAML(node ast.Node) error {
	d, err := ParseRetention(scalarText(node))
	if err != nil {
		return newValueError(node, err.Error())
	}
	*r = Retention(max(d, 1))
	return nil
}

// MigrationFile returns the path of the file that marks a migration as in progress. The file exists
// while `effectd archive enable` is replacing the log's stream on an external NATS server, and
// remains if that command is interrupted.
func (h *Home) MigrationFile() string { return filepath.Join(h.dir, "archive-enable.json") }
