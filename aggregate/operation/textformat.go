package operation

import (
	"fmt"
	"regexp"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// Regular expression fragments for formatSyntax. The character classes come from RFCs 3986, 3987
// and 6570.
const (
	uriCharacters          = `A-Za-z0-9\-._~:/?#\[\]@!$&'()*+,;=`
	iriCharacters          = uriCharacters + `\x{A0}-\x{D7FF}\x{E000}-\x{FDCF}\x{FDF0}-\x{FFEF}\x{10000}-\x{10FFFD}`
	orPercentEscapePattern = `|%[0-9A-Fa-f]{2})*$`
	timeOfDayPattern       = `\d\d:\d\d:\d\d(\.\d+)?([Zz]|[+-]\d\d:\d\d)$`
)

// formatSyntax restricts the characters that are allowed in the formats that the schema library
// checks too leniently. On its own, the library accepts a sign in front of each number in a time or
// an IP address, and almost any character in a URI.
var formatSyntax = map[string]string{
	"ipv4":          `^[0-9.]+$`,
	"time":          `^` + timeOfDayPattern,
	"date-time":     `^\d{4}-\d\d-\d\d[Tt]` + timeOfDayPattern,
	"uri":           `^([` + uriCharacters + `]` + orPercentEscapePattern,
	"uri-reference": `^([` + uriCharacters + `]` + orPercentEscapePattern,
	"iri":           `^([` + iriCharacters + `]` + orPercentEscapePattern,
	"iri-reference": `^([` + iriCharacters + `]` + orPercentEscapePattern,
	"uri-template":  `^([{}` + iriCharacters + `]` + orPercentEscapePattern,
}

// formatOverrides returns the strict formats that override the schema library's built-in formats.
// Contracts registered before log format 3 keep the built-in formats, so that they accept the same
// payloads as before.
func (c *compiler) formatOverrides() []*jsonschema.Format {
	if c.format < 3 {
		return nil
	}
	return strictFormats()
}

// strictFormats returns formats that first match a value against the pattern in formatSyntax, and
// then pass it to the schema library's built-in format of the same name.
var strictFormats = sync.OnceValue(func() (formats []*jsonschema.Format) {
	for name, pattern := range formatSyntax {
		syntax, lenient := regexp.MustCompile(pattern), lookupBuiltinFormat(name)
		formats = append(formats, &jsonschema.Format{Name: name, Validate: func(v any) error {
			if s, ok := v.(string); ok && !syntax.MatchString(s) {
				return fmt.Errorf("not a valid %s", name)
			}
			return lenient.Validate(v)
		}})
	}
	return formats
})

// lookupBuiltinFormat returns one of the schema library's built-in formats. The library exposes
// formats only through compiled schemas.
func lookupBuiltinFormat(name string) *jsonschema.Format {
	const url = "urn:effectd:format"
	jc := jsonschema.NewCompiler()
	jc.AssertFormat()
	if err := jc.AddResource(url, map[string]any{"format": name}); err != nil {
		panic(err) // cannot happen, because the schema is a constant
	}
	return jc.MustCompile(url).Format
}
