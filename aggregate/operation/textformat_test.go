package operation

import (
	"slices"
	"testing"

	"github.com/effectd/effectd/events"
)

func TestStrictFormats(t *testing.T) {
	cases := map[string]struct{ valid, invalid []string }{
		"ipv4":          {[]string{"1.2.3.4"}, []string{"+1.2.3.4", "1.-0.3.4", "1.2.3.256"}},
		"time":          {[]string{"08:30:06.2+01:00", "08:30:06z"}, []string{"+8:30:06Z", "08:30:06+-1:00", "25:00:00Z"}},
		"date-time":     {[]string{"2026-12-01T08:30:06Z"}, []string{"2026-12-01T+8:30:06Z", "2026-02-30T08:30:06Z"}},
		"uri":           {[]string{"https://[::1]/a%20b?c=d#e", "urn:x:y"}, []string{"https://a.example/b c", "https://a.example/?q=%zz", "https://a.example/ä", "https://a.example/<b>", "/b"}},
		"uri-reference": {[]string{"../b", ""}, []string{"b c"}},
		"iri":           {[]string{"https://a.example/ä"}, []string{"https://a.example/b c"}},
		"iri-reference": {[]string{"ä"}, []string{"ä b"}},
		"uri-template":  {[]string{"https://a.example/{b}"}, []string{"https://a.example/{b c}"}},
	}
	for format, c := range cases {
		text := noteContractSource("1", "{type: string, format: "+format+"}")
		accepts := func(logFormat int, value string) bool {
			contract, err := CompileIn(logFormat, "note.yaml", text)
			if err != nil {
				t.Fatal(err)
			}
			payload, err := ParsePayload(events.CanonicalOf(map[string]string{"n": value}))
			if err != nil {
				t.Fatal(err)
			}
			return contract.Validate(payload) == nil
		}
		for _, value := range slices.Concat(c.valid, c.invalid) {
			if got := accepts(3, value); got != slices.Contains(c.valid, value) {
				t.Errorf("%s accepts %q: %v", format, value, got)
			}
		}
		if !accepts(2, c.invalid[0]) {
			t.Errorf("%s of a contract in format 2 no longer accepts %q", format, c.invalid[0])
		}
	}
}
