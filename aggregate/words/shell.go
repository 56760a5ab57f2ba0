package words

import (
	"strings"

	"github.com/effectd/effectd/events/base/hint"
)

// ShellWord is [hint.Quote].
func ShellWord(value string) string { return hint.Quote(value) }

// IsPlaceholder reports whether a value is one that effectd's suggested commands have in place of
// the user's own text.
func IsPlaceholder(value string) bool {
	switch strings.TrimSpace(value) {
	case "…", "...", "TEXT", "REF":
		return true
	}
	return false
}
