package wrap

import (
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/go-json-experiment/json"
)

// partPatterns capture the password or token in a URL or a connection string, and the token after an
// authentication scheme.
var partPatterns = []*regexp.Regexp{
	regexp.MustCompile(`(?:://|^)[^/\s:@]*:([^/\s][^\s]*)@`),
	regexp.MustCompile(`https?://([^/\s:@]+)@`),
	regexp.MustCompile(`(?i)\b(?:bearer|basic|token) +([\w.~+/=-]+)`),
}

// findCredentials returns the credentials inside a secret value, such as the password of a URL or a
// token in a JSON object. It omits the value itself, and words that are also common settings.
func findCredentials(value string) (parts []string) {
	var found []string
	var object map[string]any
	if json.Unmarshal([]byte(value), &object) == nil {
		found = findInJSON("", object)
	} else {
		found = findInText(value)
	}
	for _, part := range found {
		part = strings.TrimSpace(part)
		if part != value && canBeCredential(part) && !commonValue.MatchString(part) && !strippedEdge.MatchString(part) && !slices.Contains(parts, part) {
			parts = append(parts, part)
		}
	}
	return parts
}

func findInJSON(name string, value any) (parts []string) {
	switch value := value.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(value)) {
			parts = append(parts, findInJSON(name, value[name])...)
		}
	case string:
		if credentialSuffix.MatchString(name) {
			parts = append(parts, value[len(authScheme.FindString(value)):])
		}
		parts = append(parts, findInText(value)...)
	}
	return parts
}

func findInText(text string) (parts []string) {
	for _, pattern := range partPatterns {
		for _, m := range pattern.FindAllStringSubmatch(text, -1) {
			decoded, _ := url.PathUnescape(m[1]) // empty on error
			parts = append(parts, m[1], decoded)
		}
	}
	for name, value := range findPairs(text) {
		if credentialSuffix.MatchString(name) && !authScheme.MatchString(value+" ") {
			parts = append(parts, value)
		}
	}
	return parts
}
