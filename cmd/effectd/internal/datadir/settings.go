package datadir

import (
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/duration"
)

// retentionPattern matches a setting for how long data is kept. The parsed settings cannot be used,
// because they do not tell 6m from 360s.
var retentionPattern = regexp.MustCompile(`\b(payload_keep|response_keep|feed_age|keep)["']? *: *["']?([0-9]+m)\b`)

// secretNamePattern matches the usual name of a secret. Providers do not issue secrets of this form.
var secretNamePattern = regexp.MustCompile(`^[A-Z][A-Z0-9]*(_[A-Z0-9]+)+$`)

// SettingsWarnings returns a warning for each retention period in effectd.yaml that is given in
// minutes, although its author may have meant months, and for a client secret that seems to be missing.
func SettingsWarnings(h *home.Home) (warnings []string) {
	text, _ := os.ReadFile(h.ConfigFile()) // loading the settings reports any error
	for i, line := range strings.Split(string(text), "\n") {
		line, _, _ = strings.Cut(line, "#")
		for _, m := range retentionPattern.FindAllStringSubmatch(line, -1) {
			if warning := duration.MinutesWarning(m[2]); warning != "" {
				warnings = append(warnings, fmt.Sprintf("%s:%d: %s: %s", h.ConfigFile(), i+1, m[1], warning))
			}
		}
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
