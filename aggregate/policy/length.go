package policy

import "strings"

// findLongStatement returns the starting line of the first policy that is longer than
// maxPolicyStatementBytes, or 0 if there is none. Comments and white space do not count toward the
// length.
func findLongStatement(text string) (line int) {
	start, size := 0, 0
	for i := 0; i < len(text); {
		from := i
		switch {
		case strings.HasPrefix(text[i:], "/*"):
			_, rest, _ := strings.Cut(text[i+2:], "*/")
			i = len(text) - len(rest)
			continue
		case strings.HasPrefix(text[i:], "//"):
			_, rest, _ := strings.Cut(text[i:], "\n")
			i = len(text) - len(rest)
			continue
		case strings.IndexByte(" \t\r\n", text[i]) >= 0:
			i++
			continue
		case text[i] == '"':
			for i++; i < len(text) && text[i] != '"'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		}
		i = min(i+1, len(text))
		if size == 0 {
			start = from
		}
		size += i - from
		if size > maxPolicyStatementBytes {
			return 1 + strings.Count(text[:start], "\n")
		}
		if text[from] == ';' {
			size = 0
		}
	}
	return 0
}
