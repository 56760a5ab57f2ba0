package datadir

import (
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/duration"
)

// retentionPattern matches a setting for how long data is kept. The parsed settings cannot be used,
// because they do not tell 6m from 360s.
var retentionPattern = regexp.MustCompile(`\b(payload_keep|response_keep|feed_age|keep)["']? *: *["']?([0-9]+m)\b`)

// SettingsWarnings returns a warning for each retention period in effectd.yaml that is given in
// minutes, although its author may have meant months.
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
	return warnings
}
