package policy

import (
	"strings"

	"github.com/effectd/effectd/events"
)

// findMisleadingLineBreak searches the comments in a policy file for a character that editors
// display as a line break, but that Cedar does not treat as one. Such a character is dangerous,
// because a policy that appears to start on the next line is actually still part of the comment.
func findMisleadingLineBreak(text string) (line int, by string) {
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
