package words

import (
	"regexp"

	"github.com/effectd/effectd/aggregate/policy"
)

// A type cannot start with a hyphen, which would make it a flag in a command.
var exceptionPattern = regexp.MustCompile(`^([^\s:-][^\s:]{0,199})(?::\s|:?$)`)

// ExceptionType returns the type with which the text of a call's error begins, including the suffix
// "+sent" for an observed send. It returns "untyped" for any other text, and for an empty one.
func ExceptionType(text string) string {
	if m := exceptionPattern.FindStringSubmatch(text); m != nil && policy.Legible(m[1]) == m[1] {
		return m[1]
	}
	return "untyped"
}
