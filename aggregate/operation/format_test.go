package operation

import (
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

// contractWithField returns the source of a contract whose payload has a single field with the
// given schema.
func contractWithField(schema string) []byte {
	return []byte("name: x\nversion: 1\ninput: {type: object, properties: {v: " + schema + "}}\nresource: x\nexposes: [v]\nadapter: {kind: nats}\n")
}

// Strings are validated against the schema's `format` keyword. Because an accepted payload stays in
// the log permanently, these cases must continue to pass when the schema library is upgraded
// (invariant O1).
func TestStringFormatsAreValidated(t *testing.T) {
	table := map[string][2]string{ // valid and invalid values, separated by spaces
		"email":                 {"a@b.example first.last+tag@mail.example", "a a@ @b a@b@c.example a@-b.example"},
		"date-time":             {"2026-01-02T03:04:05Z 2026-01-02T03:04:05.123+01:00", "2026-01-02 2026-13-02T03:04:05Z 2026-02-30T03:04:05Z 2026-01-02T03:04:05 x"},
		"date":                  {"2026-01-02 2024-02-29", "2026-02-29 02.01.2026 2026-1-2"},
		"time":                  {"03:04:05Z 03:04:05.5+02:00", "25:00:00Z 03:04:05 3:04:05Z"},
		"duration":              {"P1D PT5M P1Y2M", "1d PT P"},
		"uri":                   {"https://a.example/b?c=d#e mailto:a@b.example urn:x:y", "/a a.example %zz"},
		"uri-reference":         {"https://a.example /a?b=c a", "%zz \\\\a"},
		"iri":                   {"https://a.example/\u00fc", "/a"},
		"iri-reference":         {"/\u00fc", "\\\\a"},
		"uri-template":          {"https://a.example/{id}", "https://a.example/{id"},
		"uuid":                  {"2eb8aa08-aa98-11ea-b4aa-73b441d16380", "2eb8aa08aa9811eab4aa73b441d16380 x"},
		"ipv4":                  {"127.0.0.1", "127.0.0 256.0.0.1 127.0.0.01 ::1"},
		"ipv6":                  {"::1 2001:db8::1", "127.0.0.1 :: 12345:: ::1%eth0"},
		"hostname":              {"a.example localhost", "a_b -a.example a..b"},
		"json-pointer":          {"/a/0 /a~1b", "a /a~2"},
		"relative-json-pointer": {"0/a 1#", "/a -1"},
		"regex":                 {"^a+$", "a( ["},
		"effect-ref":            {"01JZ8M6B7C8D9E0F1G2H3J4K5M", "01jz8m6b7c8d9e0f1g2h3j4k5m 01JZ8M6B7C8D9E0F1G2H3J4K5 8ZZZZZZZZZZZZZZZZZZZZZZZZZ last"},
	}
	for _, format := range validatedFormats {
		c, err := Propose("x.yaml", contractWithField("{type: string, format: "+format+"}"))
		if err != nil {
			t.Fatal(err)
		}
		for i, verdict := range []string{"accepted", "refused"} {
			for value := range strings.FieldsSeq(table[format][i]) {
				if value == "::" {
					continue // skip the IPv6 unspecified address
				}
				err := c.Validate(mustPayload(t, `{"v":`+string(events.CanonicalOf(value))+`}`))
				if (err == nil) != (verdict == "accepted") {
					t.Errorf("%s of format %s is not %s: %v", value, format, verdict, err)
				}
				if want := strings.Replace("a valid "+format, "a valid "+effectRefFormatName, "an effect ID (26 characters)", 1); err != nil && err.Error() != "payload/v: must be "+want {
					t.Errorf("%s: unexpected error: %s", format, err)
				}
			}
		}
		if table[format][0] == "" || table[format][1] == "" {
			t.Errorf("format %s has no test values", format)
		}
		if err := c.Validate(mustPayload(t, `{}`)); err != nil {
			t.Error(err)
		}
	}
}

// String formats are not validated for a contract in log format 1, so the contract continues to
// accept the payloads that it always has.
func TestLogFormat1IgnoresStringFormats(t *testing.T) {
	for _, schema := range []string{"{type: string, format: email}", "{type: string, format: emial}", "{type: integer, minLength: 3}", "{type: string, contentEncoding: base64}"} {
		c, err := CompileIn(1, "x.yaml", contractWithField(schema))
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Validate(mustPayload(t, `{"v":`+map[bool]string{true: `1`, false: `"?"`}[strings.Contains(schema, "integer")]+`}`)); err != nil {
			t.Errorf("%s: %v", schema, err)
		}
	}
}

// If the schema specifies an encoding for a string, the string is decoded and its content is
// validated.
func TestEncodedContentIsValidated(t *testing.T) {
	c, err := Propose("x.yaml", contractWithField("{type: string, contentEncoding: base64, contentMediaType: application/json, contentSchema: {required: [a]}}"))
	if err != nil {
		t.Fatal(err)
	}
	for value, good := range map[string]bool{"eyJhIjoxfQ==": true, "e30=": false, "YQ==": false, "?": false} {
		if err := c.Validate(mustPayload(t, `{"v":"`+value+`"}`)); (err == nil) != good {
			t.Errorf("%s: %v", value, err)
		}
	}
}

// A schema keyword that has no effect is an error in a proposed contract, but is allowed in a
// contract that is already registered (invariant O2).
func TestProposeRejectsIneffectiveKeywords(t *testing.T) {
	for schema, want := range map[string]string{
		"{type: string, format: emial}":                                  `input.properties.v.format: "emial" is not supported; expected one of date, date-time`,
		"{type: string, format: int64}":                                  `"int64" is not supported`,
		"{type: integer, format: date}":                                  "input.properties.v.format: this keyword has no effect on values of type integer; it applies only to type string",
		"{type: integer, minLength: 3}":                                  "input.properties.v.minLength: this keyword has no effect on values of type integer; it applies only to type string",
		"{type: string, maximum: 3}":                                     "only to type number or integer",
		"{type: [string, 'null'], maxItems: 3}":                          "has no effect on values of type string or null; it applies only to type array",
		"{type: array, required: [a]}":                                   "only to type object",
		"{then: {type: string}}":                                         "has no effect without if",
		"{if: {type: string}}":                                           "has no effect without then or else",
		"{minContains: 2}":                                               "has no effect without contains",
		"{contentSchema: {}}":                                            "has no effect without contentMediaType",
		"{contentMediaType: image/png}":                                  `"image/png" is not supported; expected one of application/json`,
		"{allOf: [{type: string, contentEncoding: base16}]}":             "allOf[0].contentEncoding",
		"{type: string, maxLength: 3, format: email}":                    "",
		"{type: [number, 'null'], maximum: 3}":                           "",
		"{if: {required: [a]}, then: {required: [b]}, description: 'x'}": "",
	} {
		_, err := Propose("x.yaml", contractWithField(schema))
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want) || !strings.HasPrefix(err.Error(), "x.yaml:3:")) {
			t.Errorf("%s: %v, want %s", schema, err, want)
		}
		if _, err := Compile("x.yaml", contractWithField(schema)); err != nil {
			t.Errorf("%s does not compile from the log: %v", schema, err)
		}
	}
	if !slices.IsSorted(validatedFormats) {
		t.Error("formats are not sorted")
	}
}
