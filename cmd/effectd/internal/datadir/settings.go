package datadir

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/duration"
)

// retentionPattern matches a setting for how long data is kept. The parsed settings cannot be used,
// because they do not tell 6m from 360s.
var retentionPattern = regexp.MustCompile(`\b(payload_keep|response_keep|feed_age|keep)["']? *: *["']?([0-9]+m)\b`)

// secretNamePattern matches the usual name of a secret. Providers do not issue secrets of this form.
var secretNamePattern = regexp.MustCompile(`^[A-Z][A-Z0-9]*(_[A-Z0-9]+)+$`)

// A Retention is a period in effectd.yaml that is given in minutes, although its author may have meant months.
type Retention struct {
	Setting string // such as "payload_keep: 6m"
	Message string
	Deletes bool // data is deleted after the period, and not only archived
}

// DoubtfulRetentions returns the periods that may have been meant as months.
func DoubtfulRetentions(h *home.Home) (all []Retention) {
	text, _ := os.ReadFile(h.ConfigFile()) // loading the settings reports any error
	for i, line := range strings.Split(string(text), "\n") {
		line, _, _ = strings.Cut(line, "#")
		for _, m := range retentionPattern.FindAllStringSubmatch(line, -1) {
			if warning := duration.MinutesWarning(m[2]); warning != "" {
				all = append(all, Retention{m[1] + ": " + m[2], fmt.Sprintf("%s:%d: %s: %s", h.ConfigFile(), i+1, m[1], warning), m[1] != "keep"})
			}
		}
	}
	return all
}

// CheckRetention refuses a doubtful period with which the node has not run before, because its next start
// would delete what is older.
func CheckRetention(h *home.Home) error {
	basis, err := h.Basis()
	if err != nil || basis.Minutes == nil {
		return err
	}
	for _, r := range DoubtfulRetentions(h) {
		if r.Deletes && !slices.Contains(*basis.Minutes, r.Setting) {
			return errors.New(r.Message + "; the value is refused, because older data would be deleted for good")
		}
	}
	return nil
}

// RecordRetention records the doubtful periods with which a node has started.
func RecordRetention(h *home.Home) error {
	settings := []string{}
	for _, r := range DoubtfulRetentions(h) {
		settings = append(settings, r.Setting)
	}
	return h.Rebase(func(b *home.Basis) { b.Minutes = &settings })
}

// SettingsWarnings returns a warning for each doubtful period, and for a client secret that seems to be missing.
func SettingsWarnings(h *home.Home) (warnings []string) {
	for _, r := range DoubtfulRetentions(h) {
		warnings = append(warnings, r.Message)
	}
	if cfg, err := h.LoadConfig(); err == nil && secretNamePattern.MatchString(cfg.Console.OIDC.ClientSecret) {
		if _, err := cfg.Secret(h.SecretsDir(), cfg.Console.OIDC.ClientSecret); err != nil {
			// The warning omits the value, which may be the secret after all.
			warnings = append(warnings, h.ConfigFile()+": console.oidc.client_secret looks like the name of a secret, but no such secret can be read, "+
				"so the name itself is sent to the provider; put the secret in a file of that name in "+h.SecretsDir())
		}
	}
	return warnings
}
