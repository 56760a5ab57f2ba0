package datadir

import (
	"regexp"

	"github.com/effectd/effectd/embedded/home"
)

// secretNamePattern matches the usual name of a secret. Providers do not issue secrets of this form.
var secretNamePattern = regexp.MustCompile(`^[A-Z][A-Z0-9]*(_[A-Z0-9]+)+$`)

// SettingsWarnings returns a warning for each doubtful period, and for a client secret that seems to be missing.
func SettingsWarnings(h *home.Home) (warnings []string) {
	for _, r := range h.DoubtfulRetentions() {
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
