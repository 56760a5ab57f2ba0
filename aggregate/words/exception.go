package words

import (
	"regexp"
	"strings"

	"github.com/effectd/effectd/aggregate/policy"
)

// A type cannot start with a hyphen, which would make it a flag in a command.
var exceptionPattern = regexp.MustCompile(`^([^\s:-][^\s:]{0,199})(?::\s|:?$)`)

// The libraries put the status directly after the type.
var statusPattern = regexp.MustCompile(`^: (?:HTTP|SMTP|exit) ([1-9]\d{0,2})\b`)

// ExceptionSubgroup returns [ExceptionType], a slash, and the status in the text, as in "HTTPError+sent/502".
// The status of a text without one is "none".
//
// The status is the number in "HTTP 502", "SMTP 451" or "exit 7" directly after the type's colon.
func ExceptionSubgroup(text string) string {
	name := ExceptionType(text)
	if rest, hasType := strings.CutPrefix(text, name); hasType {
		if m := statusPattern.FindStringSubmatch(rest); m != nil {
			return name + "/" + m[1]
		}
	}
	return name + "/none"
}

// ExceptionType returns the type with which the text of a call's error begins, including the suffix
// "+sent" for an observed send. It returns "untyped" for any other text, and for an empty one.
//
// The type is the text before the first colon, or else the whole text, if that is one word of at
// most 200 characters.
func ExceptionType(text string) string {
	if m := exceptionPattern.FindStringSubmatch(text); m != nil && policy.Legible(m[1]) == m[1] {
		return m[1]
	}
	return "untyped"
}
