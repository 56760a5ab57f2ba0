package policy

import (
	"strings"

	"github.com/effectd/effectd/events"
)

// findFalseLineBreak finds a comment that contains a character that editors display as a line break
// but that does not end a Cedar comment. A policy that appears to be on the next line would then be
// commented out.
func findFalseLineBreak(text string) (line int, by string) {
	for i := 0; i < len(text); {
		switch {
		case text[i] == '"':
			for i++; i < len(text) && text[i] != '"'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
			i++
		case strings.HasPrefix(text[i:], "/*"):
			_, rest, _ := strings.Cut(text[i+2:], "*/")
			i = len(text) - len(rest)
		case strings.HasPrefix(text[i:], "//"):
			comment, _, _ := strings.Cut(text[i:], "\n")
			if by := events.Swallowed(comment); by != "" {
				return 1 + strings.Count(text[:i], "\n"), by
			}
			i += len(comment)
		default:
			i++
		}
	}
	return 0, ""
}
